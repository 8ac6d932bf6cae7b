//! Transfers of snapshots between the logs of two nodes.

use std::sync::Arc;

use bytes::Bytes;
use tempfile::TempDir;
use tokio::sync::watch;
use tokio::task::LocalSet;
use ursula_common::clock::SystemClock;
use ursula_common::record::end_of;
use ursula_common::verb::{Append, Create, Lifetime, Op, Retention};
use ursula_common::{Check, ContentType, GroupId, Millis, Offset, Record, StreamId, StreamKey};
use ursula_stream_core::{Command, Effect, State};

use super::*;
use crate::config::NodeConfig;
use crate::disk::data_dir::DataDir;
use crate::disk::journal::Journal;
use crate::disk::record_index::RecordIndex;
use crate::disk::tables::Tables;
use crate::platform::Platform;
use crate::runtime::Runtime;

const GROUP: GroupId = GroupId(1);

/// The data directory and the log of a node.
struct Node {
    _path: TempDir,
    dir: DataDir,
    record_index: RecordIndex,
}

fn node() -> Node {
    let path = TempDir::new().expect("a directory");
    let config = NodeConfig { segment_bytes: 24 << 20, disk_reserve_bytes: 0, ..NodeConfig::default() };
    let platform = Platform::system(Arc::new(SystemClock));
    let (dir, _) =
        DataDir::open(&platform, path.path(), &config, crate::Formation::Member, || 7).expect("a data directory");
    let failed = watch::channel(false).0;
    let journal = Journal::start(
        Runtime::default(),
        dir.log().clone(),
        0,
        failed,
        Box::new(|_, _| ()),
        metrics::Histogram::noop(),
    )
    .expect("a log");
    Node { _path: path, dir, record_index: RecordIndex::new(journal) }
}

/// A state with `streams`, whose bytes are in the log of `node`.
fn state(node: &Node, streams: &[Vec<Record>]) -> State {
    let mut state = State::new(GROUP, 1);
    let mut effects = Vec::new();
    for (number, records) in streams.iter().enumerate() {
        let key = StreamKey::parse("default", &format!("stream-{number}")).expect("a name");
        let content_type = Some(ContentType::parse("application/octet-stream"));
        let create = Create {
            key: key.clone(),
            content_type: content_type.clone(),
            lifetime: Lifetime::Forever,
            closed: false,
            body: Bytes::new(),
            fork: None,
            numbered: true,
            trimmed_bytes: 0,
            attributes: None,
            retention: Retention::default(),
        };
        state.apply(Command { at: Millis(1), origin: None, op: Op::Create(create) }, &mut effects).expect("applied");
        for Record { time, data } in records {
            let append = Append {
                key: key.clone(),
                content_type: content_type.clone(),
                body: data.clone(),
                close: false,
                producer: None,
                stream_seq: None,
                expected_offset: None,
                expected_check: Check::NONE,
            };
            let mut appended = Vec::new();
            state.apply(Command { at: *time, origin: None, op: Op::Append(append) }, &mut appended).expect("applied");
            for effect in appended {
                if let Effect::Appended { stream, at, bytes } = effect {
                    node.record_index.copy(GROUP, stream, at, &[Record { time: *time, data: bytes }]);
                }
            }
        }
    }
    state
}

fn record(data: &'static [u8]) -> Record {
    Record { time: Millis(5), data: Bytes::from_static(data) }
}

fn outgoing(from: &Node, state: &State) -> Outgoing {
    let source = Source {
        state: state.read(|state| state.encode()).expect("read").into(),
        tables: None,
        ranges: Box::new(state.by_id().unoffloaded_ranges()),
    };
    Outgoing::new(GROUP, move || Ok(source), from.record_index.clone(), from.record_index.hold(GROUP), 1 << 20)
}

async fn content(record_index: &RecordIndex, stream: StreamId, end: u64) -> Vec<Record> {
    let (mut records, mut at) = (Vec::new(), 0);
    while at < end {
        let found = record_index.read(GROUP, stream, Offset(at), Offset(end), 100_000).await.expect("bytes");
        assert!(!found.records.is_empty(), "bytes at {at} of stream {}", stream.0);
        at = end_of(Offset(at), &found.records).0;
        records.extend(found.records);
    }
    records
}

/// Receives a snapshot in chunks that do not match its sections.
async fn receive(node: &Node, mut from: Outgoing) -> SnapshotData {
    let mut file = IncomingFile::create(&node.dir, GROUP).expect("a file");
    while let Some(section) = from.next().await.expect("a section") {
        for chunk in section.chunks(70_001) {
            file.write(Bytes::copy_from_slice(chunk)).await.expect("a write");
        }
    }
    file.finish()
}

async fn run(test: impl Future<Output = ()>) {
    LocalSet::new().run_until(test).await;
}

#[tokio::test]
async fn transfers_every_record() {
    run(async {
        let (from, to) = (node(), node());
        let record = |stream: usize, i: usize| Record {
            time: Millis((stream * 300 + i) as u64 * 70),
            data: vec![(stream * 31 + i) as u8; 1 + (i * 7919) % 60_000].into(),
        };
        let streams: Vec<Vec<Record>> = (0..3).map(|stream| (1..300).map(|i| record(stream, i)).collect()).collect();
        let state = state(&from, &streams);
        let outgoing = outgoing(&from, &state);
        let Installed { state: arrived, arrived: places, .. } =
            install(GROUP, &to.record_index, &Tables::default(), receive(&to, outgoing).await)
                .await
                .expect("installed");
        assert_eq!(arrived, state.read(|state| state.encode()).expect("read"));
        to.record_index.restore(GROUP, Some(places.places(GROUP)));
        for range in state.by_id().unoffloaded_ranges().flatten() {
            let number = range.stream.0 as usize - 1;
            assert_eq!(content(&to.record_index, range.stream, range.end.0).await, streams[number]);
        }
    })
    .await;
}

#[tokio::test]
async fn transfers_a_group_without_stream_bytes() {
    run(async {
        let (from, to) = (node(), node());
        let state = state(&from, &[vec![], vec![]]);
        let outgoing = outgoing(&from, &state);
        let Installed { state: arrived, arrived: places, .. } =
            install(GROUP, &to.record_index, &Tables::default(), receive(&to, outgoing).await)
                .await
                .expect("installed");
        assert_eq!(
            (arrived, places.oldest()),
            (Bytes::from(state.read(|state| state.encode()).expect("read")), [].into())
        );
    })
    .await;
}

#[tokio::test]
async fn refuses_damaged_and_truncated_snapshots() {
    run(async {
        let (from, to) = (node(), node());
        let state = state(&from, &[vec![record(b"a record"), record(b"another")]]);
        let mut outgoing = outgoing(&from, &state);
        let mut whole = Vec::new();
        while let Some(section) = outgoing.next().await.expect("a section") {
            whole.extend_from_slice(&section);
        }
        let take = async |bytes: Vec<u8>| {
            let mut file = IncomingFile::create(&to.dir, GROUP).expect("a file");
            file.write(bytes.into()).await.expect("a write");
            install(GROUP, &to.record_index, &Tables::default(), file.finish()).await
        };
        assert!(take(whole.clone()).await.is_ok());
        for len in 0..whole.len() {
            assert!(take(whole[..len].to_vec()).await.is_err(), "{len} of {} bytes", whole.len());
        }
        for at in 0..whole.len() {
            let mut flipped = whole.clone();
            flipped[at] ^= 1 << (at % 8);
            assert!(take(flipped).await.is_err(), "a bit of byte {at}");
        }
    })
    .await;
}

#[tokio::test]
async fn deletes_the_temporary_file_with_the_snapshot() {
    run(async {
        let (from, to) = (node(), node());
        let state = state(&from, &[vec![record(b"a record")]]);
        let files = || std::fs::read_dir(to._path.path().join("checkpoints")).expect("a directory").count();
        let snapshot = receive(&to, outgoing(&from, &state)).await;
        assert_eq!(files(), 1);
        drop(snapshot);
        assert_eq!(files(), 0);
    })
    .await;
}
