//! Pages of streams and of forks, and their memory.

use std::sync::Arc;
use std::time::Duration;

use metrics::Counter;
use tokio::time::Instant;
use ursula_common::Millis;
use ursula_proto::v1;

use super::*;
use crate::tests::{FakeNode, Stored, quiet};

const TEXT: &str = "text/plain";

struct World {
    node: FakeNode,
    pages: PageReader,
}

impl World {
    fn new() -> World {
        let node = FakeNode::new();
        let cluster = Cluster::start(
            vec![node.seed()],
            Arc::new(ursula_proto::remote),
            None,
            1,
            Duration::from_secs(1),
            usize::MAX,
            crate::tests::metrics(),
        );
        World { node, pages: PageReader::new(cluster, 64 << 20, Duration::from_secs(1), Counter::noop()) }
    }

    async fn read(&self, name: &str, from: ReadFrom) -> Result<Page, Error> {
        self.pages.read(&key(name), from, false).await
    }

    /// A fork of `source` that begins at `at`.
    fn fork(&self, name: &str, source: &str, at: u64, depth: u32) -> Arc<Stored> {
        let (bucket, source) = ("default".to_owned(), source.to_owned());
        let fork = v1::Fork { bucket, name: source, source_id: 1, anchor: at, sub_offset: 0, at, depth };
        self.node.store_fork(name, TEXT, fork)
    }
}

fn key(name: &str) -> StreamKey {
    StreamKey::parse("default", name).expect("a name")
}

fn at(offset: usize) -> ReadFrom {
    ReadFrom::At(Offset(offset as u64))
}

fn bytes(page: &Page) -> Vec<u8> {
    page.pieces.concat()
}

#[tokio::test(start_paused = true)]
async fn a_fork_begins_with_its_inherited_bytes() {
    let world = World::new();
    let (a, b) = (world.node.store("a", TEXT), world.fork("b", "a", 4, 1));
    let (c, d, e) = (world.fork("c", "b", 7, 2), world.fork("d", "c", 5, 3), world.fork("e", "d", 7, 4));
    for (stored, record) in [(&a, "aaaaAAAA"), (&b, "bbbB"), (&c, "cccc"), (&d, "dd"), (&e, "e")] {
        stored.append(record.as_bytes());
        stored.append(b"+");
    }
    // The fourth fork was made inside the inherited part of its source.
    for (name, whole) in [("b", "aaaabbbB+"), ("c", "aaaabbbcccc+"), ("d", "aaaabdd+"), ("e", "aaaabdde+")] {
        for from in 0..=whole.len() {
            let page = world.read(name, at(from)).await.expect("a page");
            assert_eq!(bytes(&page), whole.as_bytes()[from..], "{name} from {from}");
            assert_eq!((page.start.0, page.next.0), (from as u64, whole.len() as u64));
            assert!(page.up_to_date() && !page.closed());
        }
    }
    d.close();
    assert!(world.read("d", ReadFrom::Start).await.expect("a page").closed());
    let now = world.read("d", ReadFrom::Now).await.expect("a page");
    assert_eq!((now.start, now.next, now.pieces.len(), now.closed()), (Offset(8), Offset(8), 0, true));
}

/// The fake node uses offsets as commit times.
#[tokio::test(start_paused = true)]
async fn finds_inherited_records_by_time() {
    let world = World::new();
    let time = |time: u64| ReadFrom::Time(Millis(time));
    let (a, b, c) = (world.node.store("a", TEXT), world.fork("b", "a", 9, 1), world.fork("c", "b", 15, 2));
    for stored in [&a, &b, &c] {
        (0..4).for_each(|_| stored.append(b"abc"));
    }
    // The last one was forked inside the inherited part of its source.
    world.fork("d", "c", 7, 3).append(b"own");
    for (name, starts, tail) in [
        ("a", &[0, 3, 6, 9][..], 12),
        ("b", &[0, 3, 6, 9, 12, 15, 18], 21),
        ("c", &[0, 3, 6, 9, 12, 15, 18, 21, 24], 27),
        ("d", &[0, 3, 6, 7], 10),
    ] {
        for wanted in 0..30 {
            let page = world.read(name, time(wanted)).await.expect("a page");
            let expected = starts.iter().copied().find(|start| *start >= wanted).unwrap_or(tail);
            assert_eq!((page.start.0, page.next.0), (expected, tail), "{name} from {wanted}");
            assert!(page.up_to_date());
        }
    }
    c.trim(13);
    assert_eq!(world.read("c", time(2)).await.expect("a page").start, Offset(13), "where it begins now");
}

#[tokio::test(start_paused = true)]
async fn limits_pages_that_span_fork_sources() {
    const LEN: usize = 100_000;
    let world = World::new();
    let source = world.node.store("source", TEXT);
    let records: Vec<Vec<u8>> = (0..130u8).map(|i| vec![i; LEN]).collect();
    records[..70].iter().for_each(|record| source.append(record));
    // The fork begins inside a record.
    let forked = world.fork("fork", "source", 65 * LEN as u64 + 7, 1);
    records[70..].iter().for_each(|record| forked.append(record));
    let top = world.fork("top", "fork", 85 * LEN as u64 + 7, 2);
    (0..30).for_each(|_| top.append(&records[0]));
    let whole = [&records[..65].concat(), &records[65][..7], &records[70..].concat()].concat();
    let whole_top = [&whole[..85 * LEN + 7], &vec![0; 30 * LEN]].concat();
    for (name, whole) in [("fork", whole), ("top", whole_top)] {
        let (mut read, mut pages) = (0, 0);
        while read < whole.len() {
            let page = world.read(name, at(read)).await.expect("a page");
            assert_eq!(page.start.0 as usize, read);
            let bytes = bytes(&page);
            assert!(bytes == whole[read..read + bytes.len()], "{name} from {read}");
            assert!(bytes.len() < PAGE_BYTES_MAX + LEN, "a page of {}", bytes.len());
            read += bytes.len();
            pages += 1;
            assert_eq!((page.next.0 as usize, page.up_to_date()), (read, read == whole.len()));
        }
        assert_eq!(pages, whole.len().div_ceil(PAGE_BYTES_MAX));
    }
}

#[tokio::test(start_paused = true)]
async fn reading_a_fork_without_its_inherited_bytes_fails() {
    let world = World::new();
    let source = world.node.store("source", TEXT);
    source.append(b"short");
    world.fork("fork", "source", 10, 1).append(b"own");
    assert_eq!(world.read("fork", at(0)).await.expect_err("bytes are missing"), Error::Unavailable);
    assert_eq!(bytes(&world.read("fork", at(10)).await.expect("its own bytes")), b"own");
    source.replace();
    source.append(b"0123456789");
    assert_eq!(world.read("fork", at(0)).await.expect_err("another stream"), Error::StreamNotFound);
}

#[tokio::test(start_paused = true)]
async fn malformed_responses_are_errors() {
    let world = World::new();
    let stored = world.node.store("stream", TEXT);
    stored.append(b"bytes");
    let headless = v1::ReadChunk { pieces: vec![Bytes::from_static(b"bytes")], ..Default::default() };
    let nameless = v1::ReadChunk {
        head: Some(v1::ReadHead { info: None, start: 0, next: 5, proven: true, store_us: 0 }),
        ..headless.clone()
    };
    for (chunks, expected) in
        [(vec![], Error::Unavailable), (vec![headless], Error::Malformed), (vec![nameless], Error::Malformed)]
    {
        *stored.scripted.lock() = Some(chunks);
        assert_eq!(world.read("stream", at(0)).await.expect_err("no page"), expected);
    }
    *stored.scripted.lock() = None;
    assert_eq!(bytes(&world.read("stream", at(0)).await.expect("a page")), b"bytes");
    assert_eq!(world.read("unknown", at(0)).await.expect_err("no stream"), Error::StreamNotFound);
}

#[tokio::test(start_paused = true)]
async fn pages_share_one_memory_budget() {
    let mut world = World::new();
    let timeout = Duration::from_secs(3);
    // Room for two of the largest pages, of which a bucket gets one and a half.
    world.pages = PageReader::new(world.pages.cluster.clone(), 2 * PAGE_BYTES_MAX, timeout, Counter::noop());
    let world = Arc::new(world);
    let (small, large) = (world.node.store("small", TEXT), world.node.store("large", TEXT));
    small.append(b"small");
    large.append(&vec![b'x'; PAGE_BYTES_MAX]);
    // Small pages return the memory that they do not need.
    let mut held = Vec::new();
    for _ in 0..100 {
        held.push(world.read("small", at(0)).await.expect("a page"));
    }
    held.push(world.read("large", at(0)).await.expect("a page"));
    let started = Instant::now();
    assert_eq!(world.read("small", at(0)).await.expect_err("no room"), Error::Overloaded);
    assert_eq!(started.elapsed().as_secs(), timeout.as_secs());

    let waiting = tokio::spawn({
        let world = world.clone();
        async move { world.read("large", at(0)).await }
    });
    quiet().await;
    assert!(!waiting.is_finished());
    drop(held);
    assert_eq!(bytes(&waiting.await.expect("no panic").expect("a page")).len(), PAGE_BYTES_MAX);
}

#[tokio::test(start_paused = true)]
async fn hundreds_of_stalled_clients_leave_room_for_further_reads() {
    let world = World::new();
    let stored = world.node.store("history", TEXT);
    (0..300).for_each(|_| stored.append(&[b'x'; 16 << 10]));

    let mut held = Vec::new();
    for _ in 0..300 {
        held.push(world.read("history", at(0)).await.expect("a page"));
    }
    assert_eq!((held[0].bytes(), held[299].bytes()), (PAGE_BYTES_MAX, SMALL_PAGE_BYTES));
}

#[tokio::test(start_paused = true)]
async fn large_records_do_not_take_the_memory_of_other_buckets() {
    let world = World::new();
    world.node.store("large", TEXT).append(&vec![b'x'; 15 << 20]);

    let pages = futures_util::future::join_all((0..5).map(|_| world.read("large", at(0)))).await;
    assert_eq!(pages.iter().flatten().count(), 3, "three quarters of 64 MiB");
    assert_eq!(world.pages.bytes(), 45 << 20);
    assert!(world.pages.reserve(&BucketName::parse("quiet").expect("a name"), PAGE_BYTES_MAX).await.is_ok());
}

#[tokio::test(start_paused = true)]
async fn the_next_page_has_what_the_client_receives_in_a_second() {
    let world = World::new();
    world.node.store("stream", TEXT).append(&vec![b'x'; 1 << 20]);
    let page = world.read("stream", at(0)).await.expect("a page");

    for (milliseconds, next_bytes) in
        [(0, PAGE_BYTES_MAX), (500, 2 << 20), (4000, 256 << 10), (60_000, SMALL_PAGE_BYTES)]
    {
        let pace = Pace::of(&page);
        tokio::time::advance(Duration::from_millis(milliseconds)).await;
        assert_eq!(pace.next_bytes(), next_bytes);
    }
}

#[tokio::test(start_paused = true)]
async fn a_read_without_an_offset_follows_a_trim_between_its_calls() {
    for from in [ReadFrom::Time(Millis(1)), ReadFrom::Start, at(0)] {
        for earliest in [6, 12] {
            let world = World::new();
            let (source, fork) = (world.node.store("a", TEXT), world.fork("b", "a", 9, 1));
            ["abc", "def", "ghi"].iter().for_each(|record| source.append(record.as_bytes()));
            ["jkl", "mno"].iter().for_each(|record| fork.append(record.as_bytes()));
            source.fall_silent(true);
            let trim = async {
                quiet().await;
                fork.trim(earliest);
                source.fall_silent(false);
            };
            let (page, ()) = tokio::join!(world.read("b", from), trim);
            let expected = match (from, earliest) {
                (ReadFrom::At(_), 12) => Err(Error::OffsetGone { earliest: Offset(12).into(), snapshot: None }),
                // It had begun before the trim.
                (ReadFrom::Start | ReadFrom::At(_), 6) => Ok(b"abcdefghijklmno".to_vec()),
                _ => Ok(b"abcdefghijklmno"[earliest as usize..].to_vec()),
            };
            assert_eq!(page.map(|page| bytes(&page)), expected, "{from:?}, trimmed to {earliest}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_page_keeps_a_known_trim_that_a_follower_has_not_applied() {
    let world = World::new();
    let stored = world.node.store("stream", TEXT);
    stored.append(b"gone");
    stored.append(b"kept");
    stored.trim(4);
    let mut span = world.pages.span(&key("stream"), ReadFrom::Start, None, false).await.expect("a span");
    let mut continued = world.read("stream", at(4)).await.expect("a page");
    stored.append(b"more");
    let answer_as_follower = |start: u64, record: &'static str| {
        let info = v1::StreamInfo { earliest: 0, ..stored.info() };
        let head = v1::ReadHead { info: Some(info), start, next: start + 4, proven: false, store_us: 0 };
        let chunk = v1::ReadChunk { head: Some(head), pieces: vec![record.into()], records: Vec::new() };
        *stored.scripted.lock() = Some(vec![chunk]);
    };

    answer_as_follower(4, "kept");
    let first = world.pages.read_span(&mut span, Extent::of(Format::Content)).await.expect("a page");
    assert_eq!(first.head(ReadFrom::Start, None).earliest, Offset(4));

    answer_as_follower(8, "more");
    continued.append(world.read("stream", at(8)).await.expect("a page"));
    assert_eq!(continued.head(ReadFrom::Start, None).earliest, Offset(4));
}
