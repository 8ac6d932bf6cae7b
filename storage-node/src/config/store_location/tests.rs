//! Valid and invalid values of the setting `store`.

use std::path::{Path, PathBuf};

use ursula_cold::store::{Encryption, S3Options};
use ursula_common::config::Settings as _;

use super::StoreLocation;
use crate::config::{Formation, NodeConfig};

fn config(store: &str) -> NodeConfig {
    NodeConfig { data_dir: Some(PathBuf::from("/data")), store: Some(store.to_owned()), ..NodeConfig::default() }
}

fn s3(config: &NodeConfig) -> S3Options {
    match StoreLocation::of(config) {
        Ok(Some(StoreLocation::S3(options))) => options,
        other => panic!("not a bucket: {other:?}"),
    }
}

#[test]
fn parses_bucket_and_prefix() {
    let plain = s3(&config("s3://bucket"));
    assert_eq!((plain.bucket.as_str(), plain.prefix, plain.encryption), ("bucket", None, Encryption::OfBucket));
    assert_eq!(s3(&config("s3://bucket/")).prefix, None);
    for url in ["s3://bucket/of/mine", "s3://bucket/of/mine/"] {
        let below = s3(&config(url));
        assert_eq!(
            (below.bucket.as_str(), below.prefix.map(|prefix| prefix.to_string())),
            ("bucket", Some("of/mine".into()))
        );
    }
    let key = |text: &str| NodeConfig { store_encryption: Some(text.to_owned()), ..config("s3://bucket") };
    assert_eq!(s3(&key("sse-s3")).encryption, Encryption::S3);
    assert_eq!(s3(&key("sse-kms")).encryption, Encryption::Kms(None));
    assert_eq!(s3(&key("sse-kms:mine")).encryption, Encryption::Kms(Some("mine".into())));
    let directory = StoreLocation::of(&config("file:///objects"));
    assert!(matches!(directory, Ok(Some(StoreLocation::Directory(path))) if path == Path::new("/objects")));
    let local = StoreLocation::of(&config("local"));
    assert!(matches!(local, Ok(Some(StoreLocation::Directory(path))) if path == Path::new("/data/store")));
    assert!(matches!(StoreLocation::of(&config("none")), Ok(None)));
    assert!(matches!(StoreLocation::of(&NodeConfig::default()), Ok(None)));
}

#[test]
fn refuses_invalid_places_and_names_the_valid_forms() {
    for (store, says) in [
        ("bucket", "must be s3://BUCKET, s3://BUCKET/PREFIX or file:///DIRECTORY"),
        ("s3://", "must be s3://BUCKET, s3://BUCKET/PREFIX or file:///DIRECTORY"),
        ("http://bucket", "must be s3://BUCKET, s3://BUCKET/PREFIX or file:///DIRECTORY"),
        ("s3://bucket/Of Mine", "the prefix in store: \"Of Mine\" is not a valid object name"),
        ("file://objects", "must name a directory with an absolute path"),
    ] {
        let refused = config(store).check().expect_err(store);
        assert!(refused.contains(says), "{store}: {refused}");
    }
    let secret = NodeConfig { store_encryption: Some("aes".into()), ..config("s3://bucket") };
    assert!(secret.check().expect_err("no such way").contains("must be sse-s3, sse-kms or sse-kms:KEY"));
    let nowhere = NodeConfig { data_dir: None, ..config("s3://bucket") };
    assert_eq!(nowhere.check(), Err("store needs data_dir".to_owned()));
    assert_eq!(config("s3://bucket").check(), Ok(()));
    let nowhere = NodeConfig { data_dir: None, ..config("local") };
    assert_eq!(nowhere.check(), Err("store needs data_dir".to_owned()));
    assert_eq!(NodeConfig { data_dir: None, ..config("none") }.check(), Ok(()));
}

#[test]
fn a_local_store_retains_little_log() {
    let local = config("local");
    assert_eq!((local.log_retain_bytes(), local.gc_grace_ms()), (4 * local.segment_bytes, 60_000));
    let remote = config("s3://bucket");
    assert_eq!((remote.log_retain_bytes(), remote.gc_grace_ms()), (4 << 30, 3_600_000));
    let said = NodeConfig { log_retain_bytes: Some(1 << 30), gc_grace_ms: Some(5), ..local };
    assert_eq!((said.log_retain_bytes(), said.gc_grace_ms()), (1 << 30, 5));
}

#[test]
fn nodes_on_loopback_can_share_a_directory() {
    assert!(StoreLocation::for_node(&config("file:///objects"), Formation::Member).is_ok());
    assert!(StoreLocation::for_node(&config("local"), Formation::Member).is_err());
}

#[tokio::test]
async fn refuses_a_directory_in_a_cluster() {
    for store in ["file:///objects", "local"] {
        let reachable = NodeConfig { listen: ([0, 0, 0, 0], 4438).into(), ..config(store) };
        let refused = StoreLocation::open(&reachable, Formation::Member).await.expect_err("a directory of one node");
        assert!(refused.contains("which the other nodes of a cluster do not have"), "{refused}");
    }
}
