//! Which segments of the log are needed for bytes of streams.

use std::path::Path;
use std::sync::Arc;

use tokio::sync::watch;
use tokio::task::LocalSet;
use ursula_wal::{FaultIo, LogDir, Options, ReadError};

use super::*;
use crate::disk::journal::read_error;
use crate::runtime::Runtime;

const G: GroupId = GroupId(1);
const H: GroupId = GroupId(2);

fn record_index() -> RecordIndex {
    let options = Options { segment_bytes: 64 << 10, record_bytes_max: 8 << 10, groups_max: 4, ..Options::default() };
    let io = Arc::new(FaultIo::new(1 << 30));
    let (dir, _) = LogDir::open(io, Path::new("log"), options).expect("a log");
    RecordIndex::new(
        Journal::start(
            Runtime::default(),
            dir,
            0,
            watch::channel(false).0,
            Box::new(|_, _| ()),
            metrics::Histogram::noop(),
        )
        .expect("a journal"),
    )
}

/// Appends a record to a stream.
fn add(record_index: &RecordIndex, group: GroupId, stream: u64, offset: u64) -> u64 {
    let record = Record { time: Millis(1_000_000 + offset), data: vec![7; 5000].into() };
    record_index.copy(group, StreamId(stream), Offset(offset), &[record]);
    offset + 5000
}

async fn run(test: impl Future<Output = ()>) {
    LocalSet::new().run_until(test).await;
}

async fn index(record_index: &RecordIndex) {
    record_index.journal().sync().await.expect("a disk");
    while record_index
        .index_oldest(|segment| record_index.journal().dir().is_complete(segment))
        .await
        .expect("an index")
    {}
}

#[tokio::test]
async fn each_group_needs_the_segment_with_its_oldest_bytes() {
    run(async {
        let record_index = record_index();
        let mut at = add(&record_index, G, 1, 0);
        for _ in 0..40 {
            at = add(&record_index, G, 1, at);
        }
        add(&record_index, H, 2, 0);
        let segment = record_index.journal().current_segment();
        assert!(segment > SegmentId(3));
        assert_eq!(record_index.oldest(), [(G, SegmentId(1)), (H, segment)].into());
        index(&record_index).await;
        assert_eq!(record_index.oldest(), [(G, SegmentId(1)), (H, segment)].into());
        record_index.remove(G, StreamId(1));
        record_index.drop_removed().await.expect("a table");
        assert_eq!(record_index.oldest(), [(H, segment)].into());
    })
    .await;
}

#[tokio::test]
async fn keeps_segments_of_a_snapshot_that_is_still_arriving() {
    run(async {
        let record_index = record_index();
        let arrived = record_index.staging();
        let other = record_index.staging();
        add(&arrived, G, 1, 0);
        assert_eq!(record_index.oldest(), [(G, SegmentId(1))].into());
        for stream in 2..40 {
            add(&record_index, G, stream, 0);
        }
        add(&other, H, 1, 0);
        let here = record_index.journal().current_segment();
        record_index.restore(G, None);
        assert_eq!(record_index.oldest(), [(G, SegmentId(1)), (H, here)].into());
        record_index.journal().sync().await.expect("a disk");
        let places = arrived.places(G);
        drop(other);
        record_index.restore(G, Some(places));
        drop(arrived);
        assert_eq!(record_index.oldest(), [(G, SegmentId(1))].into());
        record_index.remove(G, StreamId(1));
        record_index.drop_removed().await.expect("a table");
        assert_eq!(record_index.oldest(), [].into());
    })
    .await;
}

/// A checkpoint may refer to segments that were removed later, for streams that have ended since.
#[tokio::test]
async fn ignores_positions_in_removed_segments() {
    run(async {
        let record_index = record_index();
        for stream in 0..40 {
            add(&record_index, G, stream, 0);
        }
        record_index.journal().sync().await.expect("a disk");
        let places = record_index.places(G);
        let dir = record_index.journal().dir().clone();
        assert_eq!(dir.remove_before(SegmentId(2)).expect("a removal"), [SegmentId(1)]);
        record_index.restore(G, Some(places));
        index(&record_index).await;
        // The remaining records are in the current segment.
        let writing = record_index.journal().current_segment();
        let unindexed = record_index.places(G).unindexed;
        assert_eq!(unindexed.into_keys().collect::<Vec<_>>(), [writing]);
    })
    .await;
}

#[tokio::test]
async fn release_frees_old_segments_and_keeps_newer_ones() {
    run(async {
        let record_index = record_index();
        // The first stream ends early, the second continues, the third begins late.
        add(&record_index, G, 1, 0);
        let mut at = 0;
        for _ in 0..40 {
            at = add(&record_index, G, 2, at);
        }
        add(&record_index, G, 3, 0);
        add(&record_index, H, 1, 0);
        index(&record_index).await;
        let (last, upto) = (record_index.journal().current_segment(), SegmentId(2));
        assert_eq!(record_index.unindexed_groups(last), [G, H].into());
        assert_eq!(record_index.unindexed_groups(upto), [].into());
        let hold = record_index.hold(G);
        assert!(!record_index.release(G, upto), "a hold prevents the release");
        assert_eq!(record_index.oldest(), [(G, SegmentId(1)), (H, last)].into());
        drop(hold);
        assert!(record_index.release(G, upto));
        assert_eq!(record_index.oldest(), [(G, SegmentId(3)), (H, last)].into());
        let streams = |record_index: &RecordIndex| {
            record_index
                .places(G)
                .stored(false)
                .expect("read")
                .streams
                .into_iter()
                .map(|(id, _)| id)
                .collect::<BTreeSet<_>>()
        };
        assert_eq!(streams(&record_index), [StreamId(2), StreamId(3)].into());
        let found = record_index.read(G, StreamId(2), Offset(0), Offset(at), 1).await.expect("the log");
        assert_eq!(found.records.len(), 1, "it goes with its segment, not before");
        let dir = record_index.journal().dir().clone();
        dir.remove_before(SegmentId(3)).expect("a removal");
        let found = record_index.read(G, StreamId(2), Offset(0), Offset(at), 1).await.expect("the log");
        assert_eq!(found, Found::default(), "it is not here");
        let found = record_index.read(G, StreamId(2), Offset(at - 5000), Offset(at), 1).await.expect("the log");
        assert_eq!(found.records.len(), 1);
        // Up to the current segment: newer records in it stay.
        assert!(record_index.release(G, SegmentId(last.0 - 1)));
        assert_eq!(record_index.oldest(), [(G, last), (H, last)].into());
    })
    .await;
}

/// The body of a fork is copied when its source has answered. By then, the entries with its next records can be in older segments.
#[tokio::test]
async fn keeps_records_in_order_after_a_copy_to_a_later_segment() {
    run(async {
        let (record_index, stream) = (record_index(), StreamId(1));
        let bytes = Bytes::from_static(b"second");
        let logged = record_index.journal().slice(G, stream, Offset(5000), &bytes);
        for other in 2..40 {
            add(&record_index, G, other, 0);
        }
        let at = add(&record_index, G, 1, 0);
        let entry = LoggedEntry { index: 1, segment: logged.segment, at: logged.at, bytes: bytes.clone() };
        record_index.add(G, stream, Offset(at), &Record { time: Millis(1_000_001), data: bytes }, &entry);
        let end = add(&record_index, G, 1, at + 6);
        for is_indexed in [false, true] {
            let found = record_index.read(G, stream, Offset(0), Offset(end), usize::MAX).await.expect("the records");
            let sizes: Vec<usize> = found.records.iter().map(|record| record.data.len()).collect();
            assert_eq!(sizes, [5000, 6, 5000], "indexed: {is_indexed}");
            let hit = record_index.find_time(G, stream, Offset(0), Millis(1)).await.expect("a search");
            assert_eq!(hit.and_then(|hit| hit.at), Some(Offset(0)));
            (40..80).for_each(|other| _ = add(&record_index, H, other + 100 * u64::from(is_indexed), 0));
            index(&record_index).await;
        }
    })
    .await;
}

/// Earlier releases left the first record of a stream in a later segment than its second one.
#[tokio::test]
async fn reads_a_displaced_record_and_those_after_it() {
    for (segments_indexed, has_gap) in [(0, false), (0, true), (1, true), (10, false), (10, true)] {
        run(async {
            let record_index = record_index();
            let roll = |first: u64| (first..first + 20).for_each(|other| _ = add(&record_index, H, other, 0));
            add(&record_index, G, 1, 5000);
            roll(0);
            add(&record_index, G, 1, 0);
            if !has_gap {
                roll(20);
            }
            add(&record_index, G, 1, 10_000);
            roll(40);
            let journal = record_index.journal();
            journal.sync().await.expect("a disk");
            for _ in 0..segments_indexed {
                record_index.index_oldest(|segment| journal.dir().is_complete(segment)).await.expect("an index");
            }
            for from in [0, 5000, 10_000] {
                let found = record_index.read(G, StreamId(1), Offset(from), Offset(15_000), 1).await.expect("a record");
                let times: Vec<Millis> = found.records.iter().map(|record| record.time).collect();
                assert_eq!(
                    (found.start, times),
                    (Offset(from), vec![Millis(1_000_000 + from)]),
                    "{segments_indexed} {has_gap}"
                );
            }
        })
        .await;
    }
}

/// A search would take records with unknown times for later ones, and begin too early.
#[tokio::test]
async fn times_in_a_removed_segment_are_an_error_except_for_a_checkpoint() {
    run(async {
        let record_index = record_index();
        (0..40).for_each(|stream| _ = add(&record_index, G, stream, 0));
        record_index.journal().sync().await.expect("a disk");
        let (dir, mut places) = (record_index.journal().dir(), record_index.places(G).stored(false).expect("read"));
        assert_eq!(dir.remove_before(SegmentId(2)).expect("a removal"), [SegmentId(1)]);
        let (segment, streams) = &mut places.unindexed[0];
        let extents = &mut streams[0].1;
        extents[0].time = Millis(0);
        let error = migrate::recover(dir, G, *segment, extents.iter_mut()).expect_err("no times");
        assert!(matches!(read_error(&error), Some(ReadError::Gone(SegmentId(1)))), "{error}");
        recover_times(dir, G, &mut places).expect("the other times");
    })
    .await;
}
