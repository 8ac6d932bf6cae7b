//! When snapshots are due.

use ursula_common::verb::{ForkLink, Lifetime, Retention, SnapshotInfo};
use ursula_common::{ContentType, Lineage, Millis, Offset, Stamp, StreamId, StreamKey};

use super::*;
use crate::services::folds::origin::digest;

fn stream(earliest: u64, tail: u64, retention: Retention) -> StreamInfo {
    StreamInfo {
        id: StreamId(1),
        content_type: ContentType::parse("application/json"),
        earliest: Offset(earliest),
        tail: Offset(tail),
        closed: false,
        lifetime: Lifetime::Forever,
        retention,
        snapshot: None,
        fork: None,
        offloaded: None,
        former: Vec::new(),
        created: Default::default(),
        appended: Default::default(),
        timers: 0,
        attributes: None,
        lineage: Lineage::default(),
    }
}

fn with_snapshot(stream: StreamInfo, at: u64, bytes: u64, fold: &str) -> StreamInfo {
    let content_type = ContentType::parse(&format!("application/json; fold={fold}"));
    let snapshot = SnapshotInfo { at: Offset(at), upload: 1, content_type, bytes, digest: [0; 32] };
    StreamInfo { snapshot: Some(Box::new(snapshot)), ..stream }
}

#[test]
fn a_snapshot_is_due_before_its_base_is_gone_and_never_for_a_client() {
    let (own, other) = (&*digest("count"), &*digest("sum"));
    let plain = |tail| stream(0, tail, Retention::default());
    let by_bytes = |tail| stream(0, tail, Retention { max_bytes: Some(40), ..Retention::default() });
    let by_age = |tail, age| stream(0, tail, Retention { max_age: Some(age), ..Retention::default() });
    let source = StreamKey::parse("default", "source").unwrap();
    let link = ForkLink { source, source_id: StreamId(0), anchor: Offset(9), sub_offset: 0, at: Offset(9), depth: 1 };
    let fork = |earliest| StreamInfo { fork: Some(link.clone()), ..stream(earliest, 9, Retention::default()) };
    let large_fork = |age_ms| StreamInfo {
        fork: Some(link.clone()),
        appended: Stamp::at(Millis(age_ms)),
        ..stream(9, 999, Retention { snapshot: true, ..Retention::default() })
    };
    let rows = [
        (plain(99), Due::No),
        (plain(100), Due::Now),
        (with_snapshot(plain(399), 100, 300, own), Due::No),
        (with_snapshot(plain(400), 100, 300, own), Due::Now),
        (with_snapshot(plain(100), 100, 300, other), Due::Now),
        (with_snapshot(plain(9999), 1, 1, "\"balance\""), Due::No),
        (by_bytes(9), Due::No),
        (by_bytes(10), Due::Now),
        (with_snapshot(by_bytes(20), 10, 300, own), Due::Now),
        (by_age(0, 60), Due::No),
        (by_age(1, 60), Due::After(Duration::from_secs(15))),
        (by_age(1, u64::MAX), Due::After(DELAY_MAX)),
        (with_snapshot(by_age(1, 60), 1, 1, own), Due::No),
        (large_fork(59_999), Due::IfComplete),
        (large_fork(60_000), Due::Now),
        (fork(0), Due::No),
        (fork(9), Due::IfComplete),
        (with_snapshot(fork(9), 9, 1, own), Due::No),
    ];
    for (info, expected) in rows {
        assert_eq!(due(&info, own, 100), expected, "{info:?}");
    }
}
