//! What is remembered, selected and forgotten.

use std::time::Duration;

use ursula_common::selection::Part;
use ursula_common::{BucketName, Selection};

use super::*;

fn key(name: &str) -> StreamKey {
    StreamKey::parse("default", name).expect("a name")
}

fn all() -> [Selection; 1] {
    [Selection::new(BucketName::default_bucket(), vec![Part::prefix("")])]
}

fn at(index: u64) -> CommitPosition {
    CommitPosition { index, time: Millis(index * 10) }
}

/// Changes after entry 4, which was applied at 40 ms. The entry with index `i` has the time `10 * i`.
fn recent() -> RecentChanges {
    RecentChanges::new(Some(at(4)), Instant::now() + Duration::from_secs(1))
}

/// Applies an entry that appends `bytes` to the end of each stream in turn.
fn append(changes: &mut RecentChanges, index: u64, records: &[(&str, u64, u64)]) {
    changes.begin(index, Millis(index * 10 - 10));
    for (name, from, to) in records {
        let stream = StreamId(u64::from(name.as_bytes()[0]));
        changes.appended(stream, (Offset(*from), Offset(*to)), Some(&key(name)), Millis(index * 10));
    }
    changes.finish(Millis(index * 10));
}

fn ends(selected: &Selected) -> Vec<(String, u64, Vec<u64>)> {
    let run = |run: &StreamChanges| {
        (run.key.name.to_string(), run.start.0, run.records.iter().map(|(end, _)| end.0).collect())
    };
    selected.streams.iter().map(run).collect()
}

#[tokio::test]
async fn selects_changes_after_a_position() {
    let mut changes = recent();
    append(&mut changes, 5, &[("a", 0, 3), ("b", 0, 1)]);
    append(&mut changes, 6, &[]);
    append(&mut changes, 7, &[("a", 3, 5)]);
    let both = [("a".to_owned(), 0, vec![3, 5]), ("b".to_owned(), 0, vec![1])];
    for after in [at(4), CommitPosition::at(Millis(41)), CommitPosition::at(Millis(50))] {
        let selected = changes.after(&after, &all(), u64::MAX, u64::MAX).expect("known");
        assert_eq!((ends(&selected), selected.next), (both.to_vec(), at(7)), "{after:?}");
    }
    for after in [at(5), at(6), CommitPosition::at(Millis(51))] {
        assert_eq!(ends(&changes.after(&after, &all(), 1, u64::MAX).expect("known")), [("a".to_owned(), 3, vec![5])]);
    }
    assert_eq!(changes.after(&at(7), &all(), 1, u64::MAX), Some(Selected { streams: vec![], next: at(7) }));
    // Other entries may have the time of the last unknown one.
    assert_eq!(changes.after(&at(3), &all(), 1, u64::MAX), None);
    assert_eq!(changes.after(&CommitPosition::at(Millis(40)), &all(), 1, u64::MAX), None);
    let only_b = [Selection::new(BucketName::default_bucket(), vec![Part::name("b")])];
    let selected = changes.after(&at(4), &only_b, u64::MAX, u64::MAX).expect("known");
    assert_eq!((ends(&selected), selected.next), (vec![("b".to_owned(), 0, vec![1])], at(7)));
    let elsewhere = [Selection::new(BucketName::parse("other").expect("a name"), vec![Part::prefix("")])];
    assert!(changes.after(&at(4), &elsewhere, 1, u64::MAX).expect("known").streams.is_empty());
}

#[tokio::test]
async fn a_lagging_replica_repeats_nothing() {
    let mut changes = recent();
    append(&mut changes, 5, &[("a", 0, 1)]);
    for after in [at(6), CommitPosition::at(Millis(61))] {
        assert_eq!(changes.after(&after, &all(), u64::MAX, u64::MAX), Some(Selected { streams: vec![], next: after }));
    }
}

#[tokio::test]
async fn pages_end_with_whole_entries() {
    let mut changes = recent();
    append(&mut changes, 5, &[("a", 0, 10), ("b", 0, 10), ("c", 0, 10)]);
    append(&mut changes, 6, &[("a", 10, 20)]);
    let selected = changes.after(&at(4), &all(), 5, u64::MAX).expect("known");
    assert_eq!((selected.streams.len(), selected.next), (3, at(5)));
    let selected = changes.after(&at(5), &all(), 5, u64::MAX).expect("known");
    assert_eq!((ends(&selected), selected.next), (vec![("a".to_owned(), 10, vec![20])], at(6)));
}

#[tokio::test]
async fn a_page_ends_where_the_reader_joins_its_feed() {
    let mut changes = recent();
    append(&mut changes, 5, &[("a", 0, 1)]);
    append(&mut changes, 8, &[("a", 1, 2)]);
    for until in [5, 7] {
        let selected = changes.after(&at(4), &all(), u64::MAX, until).expect("known");
        assert_eq!(ends(&selected), [("a".to_owned(), 0, vec![1])]);
        assert_eq!(selected.next, CommitPosition { index: until, time: Millis(50) });
    }
    assert_eq!(changes.after(&at(4), &all(), u64::MAX, 8).expect("known").next, at(8));
    assert_eq!(changes.after(&at(8), &all(), u64::MAX, 9).expect("known").next, at(8));
}

#[tokio::test]
async fn long_runs_of_a_stream_are_split() {
    let mut changes = recent();
    let large = RUN_BYTES / 2 + 1;
    append(&mut changes, 5, &[("a", 0, large), ("a", large, 2 * large), ("a", 2 * large, 2 * large + 5)]);
    let selected = changes.after(&at(4), &all(), u64::MAX, u64::MAX).expect("known");
    let expected = [("a".to_owned(), 0, vec![large]), ("a".to_owned(), large, vec![2 * large, 2 * large + 5])];
    assert_eq!(ends(&selected), expected);
}

#[tokio::test]
async fn a_later_trim_is_reported_before_the_records_that_are_left() {
    let mut changes = recent();
    append(&mut changes, 5, &[("a", 2, 4), ("a", 4, 6)]);
    let mut run = changes.after(&at(4), &all(), u64::MAX, u64::MAX).expect("known").streams.remove(0);
    run.trim(Offset(2).into());
    assert_eq!((run.trimmed, run.records.len()), (None, 2));
    run.trim(Offset(4).into());
    assert_eq!(
        (run.trimmed, run.start, run.records),
        (Some(Offset(4).into()), Offset(4), vec![(Offset(6), Millis(50))])
    );
}

#[tokio::test]
async fn forgets_the_oldest_changes() {
    let mut changes = recent();
    for index in 5..=CHANGES_MAX as u64 + 10 {
        append(&mut changes, index, &[("a", index, index + 1)]);
    }
    assert_eq!(changes.len(), CHANGES_MAX);
    assert_eq!(changes.range().map(|(start, _)| start), Some(at(10)));
    assert_eq!(changes.after(&at(9), &all(), u64::MAX, u64::MAX), None);
    let left = changes.after(&at(10), &all(), u64::MAX, u64::MAX).expect("known");
    assert_eq!(left.streams[0].records.len(), CHANGES_MAX);
}

#[tokio::test]
async fn events_belong_to_their_incarnation() {
    let mut changes = recent();
    changes.begin(5, Millis(40));
    let now = Millis(50);
    let (old, new) = (StreamId(1), StreamId(2));
    changes.appended(old, (Offset(0), Offset(2)), Some(&key("a")), now);
    changes.happened(key("a"), old, StreamEvent::Deleted(Offset(2).into()), now);
    changes.happened(key("a"), new, StreamEvent::Created(Offset(7).into()), now);
    // The first content of a stream does not come from an append.
    changes.appended(new, (Offset(7), Offset(9)), None, now);
    changes.happened(key("a"), new, StreamEvent::Closed(Offset(9).into()), now);
    changes.appended(StreamId(3), (Offset(0), Offset(9)), Some(&key("a").companion(4)), now);
    changes.appended(StreamId(4), (Offset(0), Offset(9)), None, now);
    changes.finish(now);
    let streams = changes.after(&at(4), &all(), u64::MAX, u64::MAX).expect("known").streams;
    let ended = StreamChanges {
        records: vec![(Offset(2), now)],
        deleted: Some(Offset(2).into()),
        ..StreamChanges::new(key("a"), old)
    };
    let begun = StreamChanges {
        created: Some(Offset(7).into()),
        start: Offset(7),
        records: vec![(Offset(9), now)],
        closed: Some(Offset(9).into()),
        ..StreamChanges::new(key("a"), new)
    };
    assert_eq!(streams, [ended, begun]);
}

#[tokio::test]
async fn a_replaced_state_starts_again() {
    let mut changes = recent();
    append(&mut changes, 5, &[("a", 0, 3)]);
    changes.restart();
    assert_eq!((changes.range(), changes.after(&at(5), &all(), 1, u64::MAX)), (None, None));
    append(&mut changes, 9, &[("a", 3, 4)]);
    let start = CommitPosition { index: 8, time: Millis(80) };
    assert_eq!(changes.range(), Some((start, at(9))));
}

#[tokio::test(start_paused = true)]
async fn changes_are_kept_while_a_client_could_continue_with_them() {
    let mut changes = recent();
    let last = 4 + CHANGES_MAX as u64;
    (5..=last).for_each(|index| append(&mut changes, index, &[("a", index, index + 1)]));
    tokio::time::sleep(Duration::from_secs(86_400)).await;
    assert!(!changes.is_unused() && changes.after(&at(4), &all(), 1, u64::MAX).is_some());
    append(&mut changes, last + 1, &[("b", 0, 1)]);
    assert!(changes.is_unused());
    changes.keep(Instant::now() + Duration::from_secs(1));
    (last + 2..=2 * last).for_each(|index| append(&mut changes, index, &[("b", index, index + 1)]));
    assert!(!changes.is_unused(), "a gateway has asked just now");
    tokio::time::sleep(Duration::from_secs(1)).await;
    assert!(changes.is_unused());
}

#[tokio::test]
async fn an_erasure_drops_only_the_changes_of_its_streams() {
    let mut changes = recent();
    append(&mut changes, 5, &[("ada/secret", 0, 1), ("bob/1", 0, 1)]);
    append(&mut changes, 6, &[("bob/1", 1, 2)]);
    changes.begin(7, Millis(60));
    changes.note_erasure(&key("ada/secret"));
    // A mass erasure marks the changes before the purge comes.
    (0..=CHANGES_MAX).for_each(|number| changes.note_erasure(&key(&format!("other/{number}"))));
    assert!(changes.erased.len() <= CHANGES_MAX);
    changes.finish(Millis(70));
    assert!(changes.after(&at(4), &all(), u64::MAX, u64::MAX).is_some(), "readers still get the deletion");
    changes.forget_erased();
    assert!(!format!("{changes:?}").contains("secret"));

    let of = |bucket: &str, part: Part| [Selection::new(BucketName::parse(bucket).expect("a name"), vec![part])];
    for (selections, expected) in [
        (of("other", Part::prefix("")), vec![]),
        (of("default", Part::prefix("bob/")), vec![("bob/1".to_owned(), 0, vec![1, 2])]),
        (of("default", Part::name("bob/1")), vec![("bob/1".to_owned(), 0, vec![1, 2])]),
    ] {
        assert_eq!(changes.after_erased(at(4), &selections), at(4));
        assert_eq!(ends(&changes.after(&at(4), &selections, u64::MAX, u64::MAX).expect("known")), expected);
    }
    for part in
        ["", "ad", "ada/", "ada/s", "ada/secret"].map(Part::prefix).into_iter().chain([Part::name("ada/secret")])
    {
        let selections = of("default", part);
        assert_eq!(changes.after(&at(4), &selections, u64::MAX, u64::MAX), None, "{selections:?}");
        assert_eq!(changes.after_erased(at(4), &selections), at(5));
        assert!(changes.after(&at(5), &selections, u64::MAX, u64::MAX).is_some());
    }
}

#[tokio::test]
async fn a_new_stream_with_an_erased_name_keeps_its_changes() {
    let mut changes = recent();
    append(&mut changes, 5, &[("a", 0, 1)]);
    changes.note_erasure(&key("a"));
    append(&mut changes, 6, &[("a", 7, 8)]);
    changes.forget_erased();
    let start = changes.after_erased(at(4), &all());
    assert_eq!(
        ends(&changes.after(&start, &all(), u64::MAX, u64::MAX).expect("known")),
        [("a".to_owned(), 7, vec![8])]
    );
}

#[test]
fn the_events_of_an_ended_stream_keep_their_checks() {
    let offset = |at, check| ClientOffset { at: Offset(at), check: Check(check) };
    let events = [offset(8, 2), offset(4, 1), offset(12, 3)];
    let [created, trimmed, deleted] = events.map(Some);

    let run = StreamChanges { created, trimmed, deleted, ..StreamChanges::new(key("a"), StreamId(1)) };

    assert_eq!(events.map(|event| run.lineage_of_events().show(event.at)), events);
}
