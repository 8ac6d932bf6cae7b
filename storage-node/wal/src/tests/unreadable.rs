//! An unreadable sector is damage wherever it is: never the end of the log, and no obstacle after a repair.

use std::path::PathBuf;

use super::*;

/// Writes entries, without a proof of the sync of the last one.
fn write(log: &LogDir, count: u64) -> Vec<Location> {
    let (mut appender, mut writer) = log.writer(0);
    let mut places = Vec::new();
    for index in 0..count {
        places.push(appender.append(G, index, &[7; 1000]));
        writer.write(appender.take().unwrap()).unwrap();
    }
    places
}

fn written(count: u64) -> (FaultIo, Vec<Location>) {
    let io = FaultIo::new(1 << 30);
    let places = write(&open(&io, 2).unwrap().0, count);
    io.kill();
    (io, places)
}

fn path(segment: SegmentId) -> PathBuf {
    Path::new(DIR).join(segment::file_name(segment))
}

#[test]
fn each_unreadable_entry_is_damage_until_its_group_is_repaired() {
    for count in 12..24 {
        let (whole, places) = written(count);
        for place in places {
            let io = whole.copy();
            io.break_sector(&path(place.segment), (place.at + place.len - 1).into());
            for salt in [4, 6] {
                let (_, found) = open(&io, salt).unwrap();
                assert!(found.groups[&G].damage.is_some(), "{place:?} of {count} entries, process {salt}");
            }
            {
                let (log, _) = open(&io, 8).unwrap();
                let (mut appender, mut writer) = log.writer(0);
                appender.forget_group(G);
                appender.append(G, 0, b"new");
                writer.write(appender.take().unwrap()).unwrap();
            }
            let (log, found) = open(&io, 10).unwrap();
            assert_eq!(found.groups[&G].damage, None);
            assert_eq!(payloads(&log, &found.groups[&G]), [(0, "new".into())]);
        }
    }
}

#[test]
fn the_loss_of_all_that_a_process_wrote_is_no_missing_segment() {
    let (io, places) = written(2);
    {
        let (log, _) = open(&io, 4).unwrap();
        let (mut appender, mut writer) = log.writer(0);
        appender.append(G, 2, b"later");
        writer.write(appender.take().unwrap()).unwrap();
    }
    io.break_sector(&path(places[0].segment), places[0].at.into());
    assert!(open(&io, 6).unwrap().1.groups[&G].damage.is_some());
}

#[test]
fn unused_space_and_passing_errors_cost_nothing() {
    let (io, places) = written(2);
    io.break_sector(&path(places[0].segment), 15_000);
    io.fail_reads(2);
    let (log, found) = open(&io, 4).unwrap();
    assert_eq!(found.damage, []);
    assert_eq!(payloads(&log, &found.groups[&G]).len(), 2);
}

#[test]
fn an_unreadable_header_is_no_blank_one() {
    let (io, places) = written(2);
    io.break_sector(&path(places[0].segment), 0);
    assert!(open(&io, 4).unwrap_err().is_damage());
}

#[test]
fn the_scrub_finds_an_unreadable_sector() {
    let io = FaultIo::new(1 << 30);
    let (log, _) = open(&io, 2).unwrap();
    let place = write(&log, 20)[5];
    io.break_sector(&path(place.segment), place.at.into());
    assert_eq!(Vec::from_iter(log.scrub(place.segment).unwrap().into_keys()), [G]);
}
