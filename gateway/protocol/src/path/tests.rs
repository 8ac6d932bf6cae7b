//! The routes of paths.

use proptest::prelude::*;
use ursula_common::Offset;
use ursula_common::name::InvalidName;

use super::*;

#[test]
fn maps_paths_to_streams() {
    let table = [
        ("/v1/stream/a", "default/a"),
        ("/v1/stream/a/b/c", "default/a/b/c"),
        ("/v1/stream/a%2Fb", "default/a/b"),
        ("/v1/stream/a%252Fb", "default/a%2Fb"),
        ("/v1/stream/%F0%9F%98%80%20x", "default/\u{1f600} x"),
        ("/v1/stream/\u{e4}", "default/\u{e4}"),
        ("/v1/stream/a+b", "default/a+b"),
        ("/v1/stream/v1/stream/a", "default/v1/stream/a"),
        ("/logs/a", "logs/a"),
        ("/%6Cogs/a/b", "logs/a/b"),
        ("/default/health", "default/health"),
        ("/logs/x/__ds", "logs/x/__ds"),
        ("/logs/snapshot", "logs/snapshot"),
        ("/logs/bootstrap", "logs/bootstrap"),
        ("/v1/stream/snapshot/a", "default/snapshot/a"),
        ("/logs/a/snapshot/b/c", "logs/a/snapshot/b/c"),
        ("/logs/a/bootstrap/b", "logs/a/bootstrap/b"),
        ("/logs/a/my-snapshot", "logs/a/my-snapshot"),
        ("/logs/a/snapshots/b", "logs/a/snapshots/b"),
        ("/v1/stream/yjs/s/docs/d/.snapshots/1", "default/yjs/s/docs/d/.snapshots/1"),
    ];
    for (path, expected) in table {
        match route(path) {
            Ok(Route::Stream(key)) => assert_eq!(key.to_string(), expected, "{path}"),
            other => panic!("{path}: {other:?}"),
        }
    }
}

#[test]
fn maps_paths_to_buckets_and_probes() {
    assert_eq!(route("/health"), Ok(Route::Health));
    assert_eq!(route("/ready"), Ok(Route::Ready));
    let logs = BucketName::parse("logs").expect("a bucket name");
    assert_eq!(route("/logs"), Ok(Route::Bucket(logs)));
}

#[test]
fn maps_paths_to_snapshots() {
    let key = |name| StreamKey::parse("logs", name).expect("a stream name");
    let at = Offset(Offset::first_of(1).0 + 42);
    let table = [
        ("/logs/a/snapshot", Route::NewestSnapshot(key("a"))),
        ("/logs/a%2Fsnap%73hot", Route::NewestSnapshot(key("a"))),
        ("/logs/snapshot/snapshot", Route::NewestSnapshot(key("snapshot"))),
        ("/logs/a/b/bootstrap", Route::Bootstrap(key("a/b"))),
        ("/logs/a/snapshot/0000000000000001_0000000000000042", Route::Snapshot(key("a"), at.into())),
        ("/logs/a/b/snapshot/0000000000000001%5F0000000000000042", Route::Snapshot(key("a/b"), at.into())),
    ];
    for (path, expected) in table {
        assert_eq!(route(path), Ok(expected), "{path}");
    }
}

#[test]
fn a_state_has_no_state() {
    for (depth, problem) in [(2, InvalidName::ReservedStream), (5000, InvalidName::LongStream)] {
        let path = format!("/logs/{}a", "__ds/state/".repeat(depth));
        assert_eq!(route(&path), Err(problem.into()), "{depth}");
    }
    let key = StreamKey::parse("logs", "a/b").expect("a stream name");
    assert_eq!(route("/logs/__ds/state/a%2Fb"), Ok(Route::State(key)));
}

#[test]
fn refuses_invalid_paths() {
    let table = [
        ("/", ProtocolError::NotFound),
        ("", ProtocolError::NotFound),
        ("*", ProtocolError::NotFound),
        ("/v1", ProtocolError::NotFound),
        ("/v1/", ProtocolError::NotFound),
        ("/v1/streamss/a", ProtocolError::NotFound),
        ("/v1/stream", InvalidName::EmptyStream.into()),
        ("/v1/stream/", InvalidName::EmptyStream.into()),
        ("/logs/", InvalidName::EmptyStream.into()),
        ("/logs/a/", InvalidName::Segment.into()),
        ("/logs//a", InvalidName::Segment.into()),
        ("/logs/a/../b", InvalidName::Segment.into()),
        ("/logs/%2E%2E", InvalidName::Segment.into()),
        ("/logs/a%00", InvalidName::ControlCharacter.into()),
        ("/logs/__ds", ProtocolError::NotFound),
        ("/v1/stream/__ds%2Fjwks.json", InvalidName::ReservedStream.into()),
        ("/logs//snapshot", InvalidName::EmptyStream.into()),
        ("/logs//bootstrap", InvalidName::EmptyStream.into()),
        ("/logs/a//snapshot", InvalidName::Segment.into()),
        ("/logs/a//0123456789abcdef", InvalidName::Segment.into()),
        ("/logs/a//0123456789abcdef/bootstrap", InvalidName::Segment.into()),
        ("/logs/__ds/snapshot", ProtocolError::NotFound),
        ("/logs/a/snapshot/", ProtocolError::SnapshotPath),
        ("/logs/a/snapshot/-1", ProtocolError::SnapshotPath),
        ("/logs/a/snapshot/now", ProtocolError::SnapshotPath),
        ("/logs/a/snapshot/snapshot", ProtocolError::SnapshotPath),
        ("/logs/a/snapshot/bootstrap", ProtocolError::SnapshotPath),
        ("/metrics", InvalidName::ReservedBucket.into()),
        ("/%76%31/stream/a", InvalidName::ReservedBucket.into()),
        ("/UPPER/a", InvalidName::Bucket.into()),
        ("//a", InvalidName::Bucket.into()),
        ("/logs/%", ProtocolError::InvalidPath),
        ("/logs/%4", ProtocolError::InvalidPath),
        ("/logs/a%zz", ProtocolError::InvalidPath),
        ("/logs/a%4z", ProtocolError::InvalidPath),
        ("/logs/%ff", ProtocolError::InvalidPath),
        ("/%C3%28/a", ProtocolError::InvalidPath),
    ];
    for (path, expected) in table {
        assert_eq!(route(path), Err(expected), "{path}");
    }
}

proptest! {
    #[test]
    fn every_name_survives_encoding(name in "[^/\\p{C}]{1,40}") {
        prop_assume!(!matches!(&*name, "." | ".." | "__ds"));
        let path = format!("/logs/{}", percent_encoding::utf8_percent_encode(&name, percent_encoding::NON_ALPHANUMERIC));
        let key = StreamKey::parse("logs", &name).expect("a stream name");
        prop_assert_eq!(route(&path), Ok(Route::Stream(key)));
    }

    #[test]
    fn no_path_panics(path in "(/|%|v1|stream|\\PC|[0-9a-f]){0,40}") {
        _ = route(&path);
    }
}

#[test]
fn the_mount_of_the_official_proxy_serves_the_default_bucket() {
    for name in ["a", "s/a%20b", "a/snapshot", "__ds/state/a", "__ds/subscriptions/a/claim"] {
        assert_eq!(route(&format!("/v1/streams/{name}")).expect(name), route(&format!("/default/{name}")).expect(name));
    }
    assert!(is_mount("/v1/streams") && is_mount("/v1/streams/") && !is_mount("/v1/streams/a"));
}
