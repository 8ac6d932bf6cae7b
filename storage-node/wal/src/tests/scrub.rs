//! The scrub finds damage in complete segments of an open log, and names the groups that it may affect.

use super::*;

const H: GroupId = GroupId(2);

/// An open log with entries of two groups in several segments. `H` is forgotten after its entry `forget_after`.
fn written(forget_after: Option<u64>) -> (FaultIo, LogDir, Vec<(GroupId, Location)>) {
    let io = FaultIo::new(1 << 30);
    let (log, _) = open(&io, 2).unwrap();
    let (mut appender, mut writer) = log.writer(0);
    let mut places = Vec::new();
    for index in 0..40 {
        places.push((G, appender.append(G, index, &[index as u8; 600])));
        if forget_after.is_none_or(|last| index <= last) {
            places.push((H, appender.append(H, index, &[index as u8; 300])));
        }
        if forget_after == Some(index) {
            appender.forget_group(H);
        }
        writer.write(appender.take().unwrap()).unwrap();
    }
    (io, log, places)
}

fn path(segment: SegmentId) -> std::path::PathBuf {
    Path::new(DIR).join(segment::file_name(segment))
}

#[test]
fn finds_each_flipped_byte_of_the_entries_of_complete_segments() {
    let (io, log, places) = written(None);
    assert!(log.segments().iter().filter(|(_, is_complete)| *is_complete).count() >= 2);
    for (group, Location { segment, at, len }) in places {
        let start = at - record::HEADER_BYTES;
        for byte in (start..at + len).step_by(13) {
            let bit = u64::from(byte) * 8 + u64::from(byte % 8);
            io.flip(&path(segment), bit);
            let expected = match (log.is_complete(segment), byte < at) {
                (false, _) => vec![],
                (true, true) => vec![(G, start), (H, start)],
                (true, false) => vec![(group, start)],
            };
            assert_eq!(Vec::from_iter(log.scrub(segment).unwrap()), expected, "byte {byte} of segment {segment}");
            io.flip(&path(segment), bit);
        }
        assert_eq!(log.scrub(segment).unwrap(), DamagedGroups::new());
    }
}

#[test]
fn ignores_records_of_a_forgotten_replica() {
    let (io, log, places) = written(Some(2));
    let (group, Location { segment, at, .. }) = places[1];
    assert!(group == H && log.is_complete(segment));
    io.flip(&path(segment), u64::from(at) * 8);
    assert_eq!(log.scrub(segment).unwrap(), DamagedGroups::new());
}

#[test]
fn a_short_or_missing_file_affects_all_its_groups() {
    let (io, log, places) = written(None);
    let segment = places[0].1.segment;
    let affected = || Vec::from_iter(log.scrub(segment).unwrap().into_keys());
    io.plant(&path(segment), &io.contents(&path(segment)).unwrap()[..8000]);
    assert_eq!(affected(), [G, H]);
    io.lose(&path(segment));
    assert_eq!(affected(), [G, H]);
}
