//! The hot buffer: ranges, record boundaries, budget and eviction.

use super::*;

const GROUP: GroupId = GroupId(1);
const STREAM: StreamId = StreamId(7);
const TIME: Millis = Millis(1_700_000_000_000);

/// A buffer with one stream of `records`, and all record boundaries.
fn stored(records: &[&[u8]]) -> (HotBuffer, Vec<u64>) {
    let mut hot = HotBuffer::new(usize::MAX);
    let mut at = 0;
    let mut bounds = vec![0];
    for record in records {
        hot.append(GROUP, STREAM, Offset(at), TIME, record);
        at += record.len() as u64;
        bounds.push(at);
    }
    (hot, bounds)
}

fn bodies(records: &[Record]) -> Vec<Bytes> {
    records.iter().map(|record| record.data.clone()).collect()
}

fn bytes(range: &Range) -> Vec<u8> {
    range.pieces.concat()
}

#[test]
fn reads_end_at_record_boundaries() {
    let (hot, _) = stored(&[b"one", b"three", b"x"]);
    let read = |from, max| hot.read(GROUP, STREAM, Offset(from), None, max, Ends::Last);
    assert_eq!((bytes(&read(0, 1)), read(0, 1).next), (b"one".to_vec(), Offset(3)));
    assert_eq!((bytes(&read(0, 3)), read(0, 3).next), (b"one".to_vec(), Offset(3)));
    assert_eq!((bytes(&read(0, 4)), read(0, 4).next), (b"onethree".to_vec(), Offset(8)));
    assert_eq!((bytes(&read(4, 100)), read(4, 100).next), (b"hreex".to_vec(), Offset(9)));
    assert_eq!(read(9, 100), Range { next: Offset(9), ..Range::default() });
    assert_eq!(read(50, 100), Range { next: Offset(50), ..Range::default() });
}

#[test]
fn reads_whole_records_from_any_record() {
    let records: Vec<Vec<u8>> = (0..700u32).map(|i| vec![i as u8; (i as usize * 37) % 900 + 1]).collect();
    let slices: Vec<&[u8]> = records.iter().map(Vec::as_slice).collect();
    let (hot, bounds) = stored(&slices);
    let end = *bounds.last().expect("an end");
    for first in (0..records.len()).step_by(7) {
        let from = Offset(bounds[first]);
        assert_eq!(bodies(&hot.records(GROUP, STREAM, from, Offset(end))), records[first..]);
        // Up to the first record that ends there or later.
        for last in [first, (first + 100).min(records.len() - 1)] {
            for until in [bounds[last] + 1, bounds[last + 1]] {
                assert_eq!(bodies(&hot.records(GROUP, STREAM, from, Offset(until))), records[first..=last]);
            }
        }
    }
    assert!(hot.records(GROUP, STREAM, Offset(end), Offset(end + 1)).is_empty());
    assert!(hot.records(GROUP, StreamId(8), Offset(0), Offset(end)).is_empty());
}

#[test]
fn until_may_end_inside_a_record() {
    let (hot, _) = stored(&[b"one", b"three"]);
    let range = hot.read(GROUP, STREAM, Offset(1), Some(Offset(5)), 100, Ends::Last);
    assert_eq!((bytes(&range), range.next), (b"neth".to_vec(), Offset(5)));
}

#[test]
fn reads_every_range_across_chunks() {
    let records: Vec<Vec<u8>> = (0..700u32).map(|i| vec![i as u8; (i as usize * 37) % 900 + 1]).collect();
    let slices: Vec<&[u8]> = records.iter().map(Vec::as_slice).collect();
    let (hot, bounds) = stored(&slices);
    let whole = records.concat();
    for from in (0..whole.len()).step_by(1013) {
        for max in [1, 300, 70_000, whole.len()] {
            let range = hot.read(GROUP, STREAM, Offset(from as u64), None, max, Ends::Last);
            let next = range.next.0 as usize;
            assert_eq!(bytes(&range), whole[from..next]);
            assert!(bounds.contains(&range.next.0));
            assert!(next >= (from + max).min(whole.len()));
        }
        let (start, end) = hot.record_at(GROUP, STREAM, Offset(from as u64)).expect("stored");
        let index = bounds.iter().position(|bound| *bound == start.0).expect("a boundary");
        assert!(start.0 <= from as u64 && (from as u64) < end.0 && bounds[index + 1] == end.0);
    }
}

#[test]
fn a_stream_may_begin_at_any_offset() {
    let mut hot = HotBuffer::new(usize::MAX);
    hot.append(GROUP, STREAM, Offset(100), TIME, b"own");
    assert_eq!(hot.read(GROUP, STREAM, Offset(0), None, 10, Ends::Last).pieces, Vec::<Bytes>::new());
    assert_eq!(bytes(&hot.read(GROUP, STREAM, Offset(100), None, 10, Ends::Last)), b"own");
}

#[test]
fn counts_stored_and_freed_bytes() {
    let mut hot = HotBuffer::new(110_000);
    for i in 0..100u64 {
        hot.append(GROUP, STREAM, Offset(i * 500), TIME, &[0; 500]);
    }
    let (used, budget) = hot.usage();
    assert!((50_000..=budget).contains(&used), "used {used}");
    // The list of chunks counts too: it has room for at least four, of which one may be used.
    let mut small = HotBuffer::new(budget);
    small.append(GROUP, STREAM, Offset(0), TIME, b"x");
    assert!(small.usage().0 >= STREAM_OVERHEAD_BYTES + 4 * size_of::<Chunk>(), "{:?}", small.usage());
    assert!(!hot.reserve(60_000) && hot.reserve(20_000) && !hot.reserve(20_000));
    hot.release(20_000);
    assert!(hot.reserve(20_000));
    hot.remove(GROUP, STREAM);
    assert_eq!(hot.usage().0, 0);
}

#[test]
#[should_panic(expected = "no gap")]
fn panics_on_a_gap_in_stored_bytes() {
    let (mut hot, _) = stored(&[b"abc"]);
    hot.append(GROUP, STREAM, Offset(4), TIME, b"d");
}

#[test]
fn evicts_the_oldest_bytes_first() {
    let other = StreamId(8);
    let mut hot = HotBuffer::evicting(256 << 10);
    for i in 0..4096u64 {
        hot.append(GROUP, STREAM, Offset(i * 300), TIME, &[i as u8; 300]);
        hot.append(GROUP, other, Offset(i * 10), TIME, &[i as u8; 10]);
        hot.evict();
        let (used, budget) = hot.usage();
        assert!(used <= budget, "{used} bytes after {i}");
        let last = hot.read(GROUP, STREAM, Offset(i * 300), None, 300, Ends::Last);
        assert_eq!(bytes(&last), [i as u8; 300], "what came last is there");
    }
    assert_eq!(hot.read(GROUP, STREAM, Offset(0), None, 1, Ends::Last), Range { next: Offset(0), ..Range::default() });
    assert_eq!(hot.record_at(GROUP, STREAM, Offset(0)), None);
    hot.remove(GROUP, STREAM);
    hot.remove(GROUP, other);
    assert_eq!(hot.usage().0, 0);
}

#[test]
fn an_evicted_stream_continues_at_its_tail() {
    let mut hot = HotBuffer::evicting(2048);
    hot.append(GROUP, STREAM, Offset(0), TIME, &[1; 600]);
    hot.append(GROUP, StreamId(8), Offset(0), TIME, &[2; 600]);
    hot.evict();
    assert_eq!(hot.record_at(GROUP, STREAM, Offset(0)), None);
    hot.append(GROUP, STREAM, Offset(600), TIME, b"more");
    let range = hot.read(GROUP, STREAM, Offset(600), None, 100, Ends::Last);
    assert_eq!((bytes(&range), range.next), (b"more".to_vec(), Offset(604)));
    assert_eq!(hot.record_at(GROUP, STREAM, Offset(599)), None);
}

#[test]
fn eviction_order_drops_removed_streams() {
    let mut hot = HotBuffer::evicting(1 << 20);
    hot.append(GROUP, STREAM, Offset(0), TIME, b"stays");
    for i in 0..10 * STALE_CHUNKS_MAX as u64 {
        hot.append(GROUP, StreamId(100 + i), Offset(0), TIME, b"goes");
        hot.remove(GROUP, StreamId(100 + i));
    }
    let evictable = hot.evictable.as_ref().expect("it evicts");
    assert_eq!(evictable.live, 1);
    assert!(evictable.chunks.len() <= STALE_CHUNKS_MAX + 2, "{}", evictable.chunks.len());
    assert!(evictable.chunks.contains(&(GROUP, STREAM, 0)));
}

#[test]
fn a_full_buffer_refuses_nothing_with_a_log() {
    let mut hot = HotBuffer::evicting(1000);
    hot.append(GROUP, STREAM, Offset(0), TIME, &[1; 2000]);
    assert!(hot.reserve(5000));
}

/// Records of many sizes, several of which have the same time, and a pause of a year.
fn timed() -> (HotBuffer, Vec<(Offset, RecordEnd)>) {
    let (mut hot, mut at, mut time, mut all) = (HotBuffer::new(usize::MAX), Offset(50), TIME, Vec::new());
    for i in 0..600u64 {
        time.0 += match i {
            300 => 365 * 24 * 3600 * 1000,
            _ => i % 3 * 40,
        };
        let record = vec![i as u8; (i as usize * 37) % 900 + 1];
        hot.append(GROUP, STREAM, at, time, &record);
        let end = Offset(at.0 + record.len() as u64);
        all.push((at, RecordEnd { end, time }));
        at = end;
    }
    (hot, all)
}

#[test]
fn lists_records_with_their_times() {
    let (hot, all) = timed();
    let ends = |from: Offset, until, max, ends| hot.read(GROUP, STREAM, from, until, max, ends).ends;
    for (first, (start, record)) in all.iter().enumerate().step_by(7) {
        let found = ends(*start, None, 5000, Ends::All);
        let expected: Vec<RecordEnd> = all[first..first + found.len()].iter().map(|(_, end)| *end).collect();
        assert_eq!(found, expected);
        assert_eq!(ends(*start, None, 5000, Ends::Last), expected[expected.len() - 1..]);
        // A record that is cut off ends there.
        let until = Offset(record.end.0 - 1).max(Offset(start.0 + 1));
        assert_eq!(ends(*start, Some(until), 5000, Ends::All), [RecordEnd { end: until, ..*record }]);
        assert_eq!(hot.records(GROUP, STREAM, *start, record.end)[0].time, record.time);
    }
}

#[test]
fn finds_records_by_time() {
    let (mut hot, all) = timed();
    let find = |hot: &HotBuffer, time| hot.find_time(GROUP, STREAM, time).expect("a stream");
    let scan = |time| all.iter().find(|(_, record)| record.time >= time).map(|(start, _)| *start);
    for (_, RecordEnd { time, .. }) in &all {
        for time in [time.0 - 1, time.0, time.0 + 1].map(Millis) {
            assert_eq!(find(&hot, time), TimeHit { start: Offset(50), at: scan(time) });
        }
    }
    assert_eq!(hot.find_time(GROUP, StreamId(8), TIME), None);
    hot.trim(GROUP, STREAM, Offset(100_000));
    let hit = find(&hot, Millis(0));
    assert!(hit.at == Some(hit.start) && hit.start > Offset(50) && !hit.is_final(Offset(50)), "{hit:?}");
    assert!(find(&hot, Millis(u64::MAX)).is_final(Offset(50)), "everything before is earlier, too");
}
