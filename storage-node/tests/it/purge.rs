//! Deleted and trimmed data leaves the object store by its deadline, also as a small part of an object in an idle group.

use std::collections::BTreeSet;
use std::sync::Arc;

use tempfile::TempDir;
use ursula_common::clock::SystemClock;
use ursula_common::compression::compress;
use ursula_common::config::Settings as _;
use ursula_common::verb::{Op, Trim};
use ursula_storage_node::NodeConfig;
use ursula_tests::{Matches, noise};

use crate::repair::{Streams, await_backup, config};
use crate::world::{BINARY, World, eventually, within};

#[tokio::test]
#[ignore = "slow"]
async fn removes_deleted_bytes_and_names_by_the_deadline() {
    let dir = TempDir::new().expect("a directory");
    let start = async |config: NodeConfig| World::configured(config, Arc::new(SystemClock)).await;
    // The node starts without a store, so that the first pack has all streams except the last.
    let mut world = start(NodeConfig { store: None, ..config(dir.path()) }).await;
    let [other, deleted, trimmed, empty] =
        ["other", "SECRET-name", "trimmed", "SECRET-empty"].map(|name| world.key_in(1, name));
    let contents = [(&other, noise(7, 10_000)), (&deleted, b"SECRET-1".repeat(25)), (&trimmed, b"SECRET-2".repeat(25))];
    let mut streams: Streams = contents.map(|(key, content)| (key.clone(), content)).into();
    for (key, content) in &streams {
        world.create(key, BINARY).await;
        world.append(key, BINARY, content.clone()).await;
    }
    within(world.node.stop()).await.expect("a stop");
    let mut world = start(config(dir.path())).await;
    await_backup(dir.path(), &streams, "the first pack").await;
    world.create(&empty, BINARY).await;
    streams.insert(empty.clone(), Vec::new());
    await_backup(dir.path(), &streams, "a pack with only a name").await;

    let search = |text| Matches::of(text, &dir.path().join("objects"));
    for text in ["SECRET-1", "SECRET-2"] {
        assert_eq!(search(text).compressed.len(), 1, "{text} is in a compressed block");
    }

    for key in [&deleted, &empty] {
        world.delete(key).await;
        streams.remove(key);
    }
    let to = world.describe(&trimmed).await.expect("a stream").tail;
    world.submit(Op::Trim(Trim { key: trimmed.clone(), to, cut: None })).await.expect("a trim");
    streams.insert(trimmed, Vec::new());
    let with_secrets = || {
        let Matches { stored, compressed } = search("SECRET");
        stored.into_iter().chain(compressed).collect::<BTreeSet<_>>().len()
    };
    let pending =
        |world: &World| ["objects", "bytes"].map(|what| world.metric(&format!("ursula_node_store_garbage_{what}")));
    // A block begins with the number of its records and their lengths.
    let block = compress(&[vec![1, 200, 1], b"SECRET-1".repeat(25)].concat()).expect("it shrinks");
    eventually("pending garbage", async || pending(&world) == [2.0, 2.0 * block.len() as f64]).await;
    eventually("its age", async || world.metric("ursula_node_store_garbage_age_seconds") > 1.0).await;
    assert_eq!(with_secrets(), 2, "nothing is rewritten long before the deadline");

    within(world.node.stop()).await.expect("a stop");
    let world = start(NodeConfig { gc_deadline_ms: Some(2000), ..config(dir.path()) }).await;
    eventually("a store without the secrets", async || with_secrets() == 0).await;
    eventually("nothing pending", async || pending(&world) == [0.0, 0.0]).await;
    assert_eq!(world.metric("ursula_node_store_merged_total"), 2.0, "each object is rewritten once");
    await_backup(dir.path(), &streams, "all other streams").await;
}

#[test]
fn refuses_a_deadline_within_the_grace_period() {
    let config = |gc_deadline_ms| NodeConfig { gc_grace_ms: Some(1 << 40), gc_deadline_ms, ..NodeConfig::default() };
    assert!(config(Some(1 << 40)).check().expect_err("it cannot be met").contains("gc_deadline_ms"));
    assert_eq!(config(None).check(), Ok(()));
    assert_eq!(config(None).gc_deadline_ms(), 1 << 41);
}
