//! Reads and copies an object whose records are a thousand times its size.

use ursula_cold::pack::Pack;

use super::*;
use crate::source::scan::PART_BYTES;

const RECORD_BYTES: u64 = 256 << 10;
const RECORDS: u64 = 64;

/// One object with all records of the stream `runs`.
async fn shrunk() -> (Old, Backup) {
    let mut old = Old::new();
    old.create("runs", None);
    for number in 0..RECORDS {
        old.append("runs", &format!("{number:04}").repeat(RECORD_BYTES as usize / 4));
    }
    old.pack(1 << 30).await;
    let backup = Backup::read(&old.store, OLD, None).await.expect("it is whole");
    assert!(backup.bytes() * 1000 < RECORDS * RECORD_BYTES, "{} bytes", backup.bytes());
    (old, backup)
}

async fn parts(old: &Old, backup: &Backup) -> Vec<Scan> {
    let mut objects = Scan::all(&old.store, backup);
    let mut parts = Vec::new();
    while let Some(part) = objects.next().await {
        parts.push(part.expect("it can be read"));
    }
    parts
}

#[tokio::test]
async fn an_object_is_decoded_in_small_parts_that_each_show_progress() {
    let (old, backup) = shrunk().await;
    let parts = parts(&old, &backup).await;
    for part in &parts {
        let payload: u64 = part.pieces.iter().map(|piece| piece.end.0 - piece.start.0).sum();
        assert!(payload <= PART_BYTES + RECORD_BYTES, "{payload} bytes");
        assert!(part.bytes > 0);
    }
    assert_eq!(parts.iter().map(|part| part.bytes).sum::<u64>(), backup.bytes());
}

#[tokio::test]
async fn a_copy_has_bounded_memory() {
    let (old, backup) = shrunk().await;
    let written = old.records.values().flatten().map(|(_, record)| record.clone()).collect::<Vec<_>>();

    let (store, ..) = restored(&old, &backup).await;
    let copy = Backup::read(&store, NEW, None).await.expect("it is whole");
    assert!(contents(&store, &copy).await[&key("runs")] == written, "other records or times");
    for object in &copy.groups[&GroupId(1)].history.objects {
        let pack = Pack::open(&*store, object.head.id).await.expect("a pack");
        assert!(pack.bytes() <= STAGE_BYTES + 2 * RECORD_BYTES, "{} bytes were in memory", pack.bytes());
    }
}

#[tokio::test]
async fn a_damaged_block_loses_only_its_own_records() {
    let (old, backup) = shrunk().await;
    let group = old.slots.group_of(&key("runs"));
    let object = backup.groups[&group].history.objects[0];
    let name = object.head.id.name();
    let mut body = old.store.get(&name, 0..object.bytes).await.expect("it is there").to_vec();
    body[1000] ^= 1;
    old.store.delete(&name).await.expect("deleted");
    old.store.put(&name, body.into()).await.expect("stored");
    let parts = parts(&old, &backup).await;
    assert_eq!(parts.iter().flat_map(|part| &part.damages).count(), 1);
    let mut tracker = Tracker::default();
    for piece in parts.into_iter().flat_map(|part| part.pieces) {
        tracker.take(&backup, group, piece).expect("read");
    }
    let lost = tracker.finish(&backup).expect("read");
    let sizes: Vec<u64> = lost.iter().flat_map(|lost| &lost.ranges).map(|range| range.end.0 - range.start.0).collect();
    assert_eq!(sizes, [RECORD_BYTES]);
}

#[tokio::test]
async fn blocks_after_the_recorded_tail_are_no_gap() {
    let (mut old, mut backup) = shrunk().await;
    for _ in 0..3 {
        old.append("runs", &"later".repeat(20_000));
    }
    old.pack(1 << 30).await;
    backup.groups = Backup::read(&old.store, OLD, None).await.expect("it is whole").groups;
    assert_eq!(contents(&old.store, &backup).await[&key("runs")].len() as u64, RECORDS);

    let (store, ..) = restored(&old, &backup).await;
    let copy = Backup::read(&store, NEW, None).await.expect("it is whole");
    assert_eq!(contents(&store, &copy).await[&key("runs")].len() as u64, RECORDS);
}
