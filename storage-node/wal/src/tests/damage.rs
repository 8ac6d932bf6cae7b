//! Which groups damage affects: as few as can be proved, and never fewer.

use super::*;

const H: GroupId = GroupId(2);
const OTHER: GroupId = GroupId(3);

/// Two groups of one writer in two segments, and a group of another writer.
fn written() -> (FaultIo, Vec<Location>) {
    let io = FaultIo::new(1 << 30);
    let (log, _) = open(&io, 1).unwrap();
    let ends = [log.writer(0), log.writer(1)];
    let [(mut a, mut a_end), (mut b, mut b_end)] = ends;
    let mut places = Vec::new();
    for index in 0..14 {
        a.put(H, Metadata::Vote, &[index as u8]);
        places.push(a.append(G, index, &[index as u8; 1000]));
        b.append(OTHER, index, b"other");
        a_end.write(a.take().unwrap()).unwrap();
        b_end.write(b.take().unwrap()).unwrap();
    }
    places.push(a.append(H, 0, b"h"));
    a_end.write(a.take().unwrap()).unwrap();
    assert!(a.mark_idle() && b.mark_idle());
    a_end.write(a.take().unwrap()).unwrap();
    b_end.write(b.take().unwrap()).unwrap();
    drop((log, a, a_end, b, b_end));
    io.kill();
    (io, places)
}

fn flip(io: &FaultIo, segment: SegmentId, at: u32) {
    io.flip(&Path::new(DIR).join(segment::file_name(segment)), u64::from(at) * 8);
}

fn damaged(found: &Recovered) -> Vec<GroupId> {
    found.groups.iter().filter(|(_, group)| group.damage.is_some()).map(|(id, _)| *id).collect()
}

#[test]
fn a_damaged_payload_affects_its_group() {
    let (io, places) = written();
    flip(&io, places[3].segment, places[3].at);
    for salt in [2, 3] {
        let (_, found) = open(&io, salt).unwrap();
        let damage = Damage { segment: places[3].segment, at: places[3].at - 40, group: Some(G) };
        assert_eq!(found.damage, [damage]);
        assert_eq!(damaged(&found), [G]);
        assert_eq!(found.groups[&G].damage, Some(damage));
    }
}

#[test]
fn a_damaged_header_affects_all_groups_of_its_writer() {
    let (io, places) = written();
    // In the open segment, where no later record restates what was lost.
    let last = places[13];
    flip(&io, last.segment, last.at - 20);
    let (_, found) = open(&io, 2).unwrap();
    assert_eq!(found.damage, [Damage { segment: last.segment, at: last.at - 40, group: None }]);
    assert_eq!(damaged(&found), [G, H]);
    assert_eq!(found.groups[&OTHER].entries.len(), 14);
}

#[test]
fn lost_records_do_not_affect_a_group_that_was_restated() {
    let (io, places) = written();
    let first = places[2];
    assert_ne!(first.segment, places[13].segment);
    flip(&io, first.segment, first.at - 20);
    let (log, found) = open(&io, 2).unwrap();
    // H had no entries when the next segment restated it. G had some, and it is unknown which of them are
    // valid.
    assert_eq!(damaged(&found), [G]);
    assert_eq!(payloads(&log, &found.groups[&H]), [(0, "h".into())]);
    assert_eq!(found.groups[&H].vote, Some(vec![13].into()));
}

#[test]
fn a_damaged_seal_of_a_shortened_segment_is_not_taken_for_a_cut() {
    let (io, places) = written();
    // The next process seals and shortens the last segments. Its own segment proves that they are complete.
    let (log, found) = open(&io, 2).unwrap();
    let (segment, seal) = found.torn.into_iter().find(|(segment, _)| *segment == places[14].segment).unwrap();
    let (mut appender, mut writer) = log.writer(0);
    appender.append(OTHER, 14, b"other");
    writer.write(appender.take().unwrap()).unwrap();
    drop((log, appender, writer));
    io.kill();
    let file = Path::new(DIR).join(segment::file_name(segment));
    let bytes = io.contents(&file).unwrap();
    assert!(bytes.len() < options(3).segment_bytes as usize);

    for at in seal..seal + 40 {
        let io = io.copy();
        flip(&io, segment, at);
        let (_, found) = open(&io, 3).unwrap();
        assert_eq!(found.damage, [Damage { segment, at: seal, group: None }]);
        assert_eq!(damaged(&found), [G, H]);
        assert_eq!(found.groups[&OTHER].entries.len(), 15);
    }
    for len in segment::HEADER_BYTES..seal + 40 {
        let io = io.copy();
        io.plant(&file, &bytes[..len as usize]);
        assert!(matches!(open(&io, 3), Err(OpenError::Truncated { .. })), "{len} bytes");
    }
}

#[test]
fn damage_to_purged_entries_is_only_listed() {
    let (io, places) = written();
    let (log, _) = open(&io, 2).unwrap();
    let (mut appender, mut writer) = log.writer(0);
    appender.put(G, Metadata::Purged { index: 5 }, b"");
    writer.write(appender.take().unwrap()).unwrap();
    drop((log, appender, writer));
    flip(&io, places[3].segment, places[3].at);
    let (log, found) = open(&io, 3).unwrap();
    assert_eq!(damaged(&found), []);
    assert_eq!(found.damage.len(), 1);
    assert_eq!(payloads(&log, &found.groups[&G]).len(), 8);
    assert!(matches!(log.read(places[3]), Err(ReadError::Damaged { .. })));
}

#[test]
fn lists_the_loss_of_all_records_of_a_group() {
    let (io, places) = written();
    let only = places[14];
    flip(&io, only.segment, only.at - 20);
    let (_, found) = open(&io, 2).unwrap();
    assert_eq!(found.damage.len(), 1);
    assert_eq!(damaged(&found), [G, H]);
}

#[test]
fn a_damaged_group_can_be_forgotten_and_return() {
    let (io, places) = written();
    flip(&io, places[3].segment, places[3].at);
    let (log, found) = open(&io, 2).unwrap();
    assert_eq!(damaged(&found), [G]);
    let (mut appender, mut writer) = log.writer(1);
    appender.forget_group(G);
    writer.write(appender.take().unwrap()).unwrap();
    drop((log, appender, writer));
    let (log, found) = open(&io, 3).unwrap();
    assert_eq!(damaged(&found), []);
    assert!(!found.groups.contains_key(&G));
    let (mut appender, mut writer) = log.writer(0);
    appender.append(G, 50, b"new");
    writer.write(appender.take().unwrap()).unwrap();
    drop((log, appender, writer));
    let (log, found) = open(&io, 4).unwrap();
    assert_eq!(payloads(&log, &found.groups[&G]), [(50, "new".into())]);
}

#[test]
#[should_panic(expected = "group 1 is damaged: forget it before it is written again")]
fn refuses_to_write_a_damaged_group() {
    let (io, places) = written();
    flip(&io, places[3].segment, places[3].at);
    let (log, _) = open(&io, 2).unwrap();
    log.writer(0).0.put(G, Metadata::Vote, b"");
}

#[test]
#[should_panic(expected = "group 1 has a writer already")]
fn a_group_has_one_writer() {
    let (log, _) = open(&FaultIo::new(1 << 30), 1).unwrap();
    let (mut one, mut two) = (log.writer(0).0, log.writer(1).0);
    one.append(G, 0, b"");
    two.append(G, 1, b"");
}

#[test]
#[should_panic(expected = "entry 5 of group 1 does not follow 1")]
fn entries_must_be_consecutive() {
    let (log, _) = open(&FaultIo::new(1 << 30), 1).unwrap();
    let mut appender = log.writer(0).0;
    appender.append(G, 0, b"");
    appender.append(G, 5, b"");
}

#[test]
#[should_panic(expected = "a batch of the log was left out")]
fn refuses_to_leave_out_a_batch() {
    let (log, _) = open(&FaultIo::new(1 << 30), 1).unwrap();
    let (mut appender, mut writer) = log.writer(0);
    appender.append(G, 0, b"");
    writer.write(appender.take().unwrap()).unwrap();
    appender.append(G, 1, b"");
    drop(appender.take());
    appender.append(G, 2, b"");
    let _ = writer.write(appender.take().unwrap());
}

/// Nothing in the segment follows its last batch, but a newer segment proves that this batch was synced.
#[test]
fn detects_damage_to_the_end_of_a_complete_segment() {
    let (io, places) = written();
    let last = *places.iter().rfind(|at| at.segment == places[0].segment).unwrap();
    for (at, group, hit) in [(last.at, Some(G), vec![G]), (last.at - 20, None, vec![G])] {
        let io = io.copy();
        flip(&io, last.segment, at);
        let (_, found) = open(&io, 2).unwrap();
        assert_eq!(found.damage, [Damage { segment: last.segment, at: last.at - 40, group }]);
        assert_eq!(damaged(&found), hit);
        assert_eq!(found.torn.iter().find(|(segment, _)| *segment == last.segment), None);
    }
}

#[test]
fn allocates_no_hole_for_a_lost_purge() {
    let io = FaultIo::new(1 << 30);
    let (log, _) = open(&io, 1).unwrap();
    let (mut appender, mut writer) = log.writer(0);
    let far = 1 << 50;
    let first = appender.append(G, 0, b"zero");
    appender.put(G, Metadata::Purged { index: far }, b"");
    appender.append(G, far + 1, b"far");
    writer.write(appender.take().unwrap()).unwrap();
    appender.mark_idle();
    writer.write(appender.take().unwrap()).unwrap();
    drop((log, appender, writer));
    io.kill();
    // The purge follows the four bytes and their padding.
    flip(&io, first.segment, first.at + 8);
    let (_, found) = open(&io, 2).unwrap();
    assert_eq!(damaged(&found), [G]);
}

/// Its records and the seal are in one batch, and no later batch in the segment proves that this one was
/// synced.
#[test]
fn detects_damage_to_the_batch_that_fills_a_segment() {
    let io = FaultIo::new(1 << 30);
    let (log, _) = open(&io, 1).unwrap();
    let (mut appender, mut writer) = log.writer(0);
    let (stream, offset) = (ursula_common::StreamId(1), ursula_common::Offset(0));
    let slices: Vec<_> = (0..14).map(|_| appender.slice(G, stream, offset, &[1; 1000])).collect();
    writer.write(appender.take().unwrap()).unwrap();
    assert_eq!(log.segments().len(), 2);
    drop((log, appender, writer));
    io.kill();
    flip(&io, slices[9].segment, slices[9].at);
    let (_, found) = open(&io, 2).unwrap();
    assert_eq!(found.damage, [Damage { segment: SegmentId(1), at: slices[9].at - 40, group: Some(G) }]);
    assert_eq!(found.groups[&G].slices.len(), 14);
}
