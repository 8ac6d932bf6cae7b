//! Redaction, with a crash or a failure at each of its calls: needed bytes stay readable, and another attempt removes the rest.

use std::collections::BTreeMap;
use std::io::ErrorKind;

use crc32c::crc32c;
use ursula_common::{Millis, Offset, StreamId};

use super::crash::kept;
use super::life::Rng;
use super::*;
use crate::io::fault::{Call, Fault};

/// In everything that must disappear.
const SECRET: &str = "secret";
/// Stream 0 is erased, and stream 1 is trimmed to here.
const TRIMMED: u64 = 3000;

/// A log whose entries are purged, and whose records are in indexes.
struct Written {
    needed: Vec<NeededBytes>,
    /// Each record, and its bytes if it is needed.
    records: Vec<(SegmentId, Extent, Option<Bytes>)>,
}

fn write(io: &FaultIo, rng: &mut Rng) -> Written {
    let (log, _) = open(io, 0).unwrap();
    let (mut appender, mut writer) = log.writer(0);
    let (mut records, mut tails) = (Vec::new(), [0; 4]);
    let mut rows: BTreeMap<SegmentId, BTreeMap<u64, Vec<Extent>>> = BTreeMap::new();
    for index in 0..150 {
        // The first segments become spare files.
        let stream = if index < 60 { 0 } else { rng.below(4) };
        let offset = tails[stream as usize];
        let is_needed = stream > 1 || stream == 1 && offset >= TRIMMED;
        let room = if stream == 1 && !is_needed { TRIMMED - offset } else { u64::MAX };
        let text = if is_needed { format!("{stream} {offset};") } else { SECRET.to_owned() };
        let data: Bytes = text.bytes().cycle().take(room.min(100 + rng.below(900)) as usize).collect();
        let at = appender.append_parts(G, index, &[SECRET.as_bytes(), &data]);
        let (segment, at) = match rng.below(5) {
            0 => {
                let slice = appender.slice(G, StreamId(stream), Offset(offset), &data);
                (slice.segment, slice.at)
            }
            _ => (at.segment, at.at + SECRET.len() as u32),
        };
        let extent = Extent { offset, at, len: data.len() as u32, crc: crc32c(&data), time: Millis(1000 + index) };
        tails[stream as usize] = extent.end();
        rows.entry(segment).or_default().entry(stream).or_default().push(extent);
        records.push((segment, extent, is_needed.then_some(data)));
        writer.write(appender.take().unwrap()).unwrap();
    }
    appender.put(G, Metadata::Purged { index: 149 }, b"purged");
    appender.seal_before(log.next_segment_id());
    appender.put(G, Metadata::Vote, b"vote");
    writer.write(appender.take().unwrap()).unwrap();
    let mut newest: BTreeMap<u64, RowRef> = BTreeMap::new();
    for (segment, streams) in rows {
        let row = |(stream, extents): (&u64, &Vec<Extent>)| NewRow {
            group: G,
            stream: StreamId(*stream),
            prev: newest.get(stream).copied(),
            extents: extents.clone(),
        };
        let refs = log.write_index(segment, &streams.iter().map(row).collect::<Vec<_>>()).unwrap();
        newest.extend(streams.into_keys().zip(refs));
    }
    while log.summarize().unwrap() {}
    assert!(!log.remove_before(records[59].0).unwrap().is_empty());
    let needed = |(stream, newest)| NeededBytes {
        group: G,
        stream: StreamId(stream),
        from: if stream == 1 { TRIMMED } else { 0 },
        newest,
    };
    Written { needed: newest.into_iter().skip(1).map(needed).collect(), records }
}

/// Does what a storage node does.
fn redact(log: &LogDir, written: &Written) -> std::io::Result<()> {
    let mut redaction = log.begin_redaction()?;
    let (mut appender, mut writer) = log.writer(0);
    appender.put(G, Metadata::Vote, b"vote");
    writer.write(appender.take().unwrap()).map_err(std::io::Error::other)?;
    let mut needed = written.needed.clone();
    needed.sort_by_key(|needed| std::cmp::Reverse(needed.newest.segment));
    redaction.keep(G, Box::new(needed.into_iter().map(Ok)));
    while redaction.step(&|_| Vec::new())? {}
    Ok(())
}

fn files_with_secret(io: &FaultIo) -> Vec<String> {
    let has_secret = |path: &&std::path::PathBuf| String::from_utf8_lossy(&io.contents(path).unwrap()).contains(SECRET);
    io.files().iter().filter(has_secret).map(|path| path.display().to_string()).collect()
}

/// Opens the log, and reads all needed bytes.
fn reopen(io: &FaultIo, salt: u64, written: &Written) -> LogDir {
    let (log, found) = open(io, salt).unwrap();
    assert!(found.damage.is_empty(), "{:?}", found.damage);
    assert_eq!(found.groups[&G].purged, Some((149, Bytes::from_static(b"purged"))));
    for (segment, extent, data) in written.records.iter().filter(|(.., data)| data.is_some()) {
        assert_eq!(&log.read_part(*segment, extent.at, extent.len, extent.crc).ok(), data);
    }
    log
}

#[test]
fn only_needed_bytes_stay_and_late_readers_see_no_damage() {
    for seed in 0..10 {
        let io = FaultIo::new(1 << 30);
        let written = write(&io, &mut Rng(seed));
        assert!(files_with_secret(&io).iter().any(|name| name.contains("spare")));
        let log = reopen(&io, 2, &written);
        redact(&log, &written).unwrap();
        assert_eq!(files_with_secret(&io), [""; 0]);
        for (segment, extent, _) in written.records.iter().filter(|(.., data)| data.is_none()) {
            assert!(matches!(log.read_part(*segment, extent.at, extent.len, extent.crc), Err(ReadError::Gone(_))));
        }
        while log.summarize().unwrap() {}
        drop(log);
        (3..5).for_each(|salt| drop(reopen(&io, salt, &written)));
    }
}

#[test]
#[ignore = "slow"]
fn a_crash_or_a_failure_at_any_call_loses_nothing() {
    let start = FaultIo::new(1 << 30);
    let written = write(&start, &mut Rng(1));
    for (call, fault) in (0..).flat_map(|call| [Fault::Crash, Fault::Fail(ErrorKind::Other)].map(|it| (call, it))) {
        let io = start.copy();
        let log = reopen(&io, 2, &written);
        let failing = io.calls() + call;
        io.watch(move |number, _: Call, _: &Path| (number == failing).then_some(fault));
        let outcome = redact(&log, &written);
        if io.calls() <= failing {
            return assert!(outcome.is_ok() && call > 50, "{outcome:?} after {call} calls");
        }
        drop(log);
        io.unwatch();
        let ways = kept(call);
        match ways[call as usize % ways.len()] {
            Some(keep) => io.power_loss(keep),
            None => io.kill(),
        }
        assert!(outcome.is_err() || files_with_secret(&io).is_empty(), "{fault:?} at call {call} was ignored");
        redact(&reopen(&io, 3 + call % 2, &written), &written).unwrap();
        assert_eq!(files_with_secret(&io), [""; 0], "{fault:?} at call {call}");
    }
}

#[test]
fn damaged_needed_bytes_get_no_valid_checksum() {
    let io = FaultIo::new(1 << 30);
    let written = write(&io, &mut Rng(1));
    let log = reopen(&io, 3, &written);
    let (segment, extent, _) = written.records.iter().find(|(.., data)| data.is_some()).unwrap();
    io.flip(&Path::new(DIR).join(segment::file_name(*segment)), 8 * u64::from(extent.at));
    let error = redact(&log, &written).unwrap_err();
    assert_eq!((error.kind(), GroupDamage::of(&error).unwrap().group), (ErrorKind::InvalidData, G));
}

#[test]
fn a_damaged_or_missing_index_names_its_group() {
    let flip = |io: &FaultIo, index: &Path| io.flip(index, 8 * (io.contents(index).unwrap().len() as u64 - 1));
    for harm in [flip, FaultIo::lose] {
        let io = FaultIo::new(1 << 30);
        let written = write(&io, &mut Rng(1));
        let log = reopen(&io, 3, &written);
        for index in io.files().iter().filter(|path| path.extension().is_some_and(|it| it == "index")) {
            harm(&io, index);
        }
        assert_eq!(GroupDamage::of(&redact(&log, &written).unwrap_err()).unwrap().group, G);
    }
}

#[test]
fn unreadable_bytes_are_damage_only_while_they_are_needed() {
    let io = FaultIo::new(1 << 30);
    let mut written = write(&io, &mut Rng(1));
    let log = reopen(&io, 2, &written);
    let needed = written.records.iter().filter(|(.., data)| data.is_some());
    let (segment, extent, _) = needed.clone().nth(needed.count() / 2).unwrap().clone();
    let path = Path::new(DIR).join(segment::file_name(segment));
    io.break_sector(&path, 0);
    redact(&log, &written).unwrap();
    assert_eq!(files_with_secret(&io), [""; 0]);
    drop(log);

    let log = reopen(&io, 4, &written);
    io.break_sector(&path, extent.at.into());
    let error = redact(&log, &written).unwrap_err();
    assert_eq!(GroupDamage::of(&error).map(|damage| damage.group), Some(G));
    drop(log);
    written.needed.clear();
    redact(&open(&io, 6).unwrap().0, &written).unwrap();
}
