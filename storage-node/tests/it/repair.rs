//! The leader repairs missing and damaged objects, and a restore then has exactly the streams of a model.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use rand::rngs::StdRng;
use rand::{RngExt as _, SeedableRng as _};
use tempfile::TempDir;
use ursula_common::StreamKey;
use ursula_common::clock::SystemClock;
use ursula_common::verb::{Op, Trim};
use ursula_restore::{Backup, Location, Scan, Tracker, owner_of};
use ursula_storage_node::NodeConfig;

use crate::gate::{Gate, Mood};
use crate::world::{BINARY, GROUPS, World, eventually, within};

const ROUNDS_MIN: usize = 4;
const ROUNDS_MAX: usize = 40;

/// The readable bytes of each stream.
pub(crate) type Streams = BTreeMap<StreamKey, Vec<u8>>;

pub(crate) fn config(dir: &Path) -> NodeConfig {
    NodeConfig {
        cores: Some(1),
        groups: Some(GROUPS),
        data_dir: Some(dir.join("data")),
        store: Some(url(dir)),
        segment_bytes: 24 << 20,
        disk_reserve_bytes: 0,
        offload_interval_ms: 20,
        gc_grace_ms: Some(100),
        gc_interval_ms: 300,
        scrub_interval_ms: 0,
        ..NodeConfig::default()
    }
}

fn url(dir: &Path) -> String {
    format!("file://{}", dir.join("objects").display())
}

/// The objects of group 1, the oldest first.
pub(crate) fn objects(dir: &Path) -> Vec<PathBuf> {
    let files = fs::read_dir(dir.join("objects/packs/00000001")).into_iter().flatten().flatten();
    let mut files: Vec<PathBuf> = files.map(|file| file.path()).collect();
    files.sort();
    files
}

/// What a restore would give; `None` if it finds damage.
async fn restorable(dir: &Path) -> Option<Streams> {
    let store = Location { url: url(dir), ..Location::default() }.open().await.ok()?;
    let backup = Backup::read(&store, owner_of(&*store).await.ok()??, None).await.ok()?;
    let all = backup.all().map(|stream| stream.expect("read").1);
    let mut streams: Streams = all.map(|stream| (stream.key().clone(), Vec::new())).collect();
    let (mut scans, mut tracker, mut is_whole) = (Scan::all(&store, &backup), Tracker::default(), true);
    while let Some(scan) = scans.next().await {
        let Scan { group, pieces, damages, .. } = scan.ok()?;
        is_whole &= damages.is_empty();
        for piece in pieces.into_iter().filter_map(|piece| tracker.take(&backup, group, piece).expect("taken")) {
            let stream = backup.stream((group, piece.stream)).expect("read").expect("a stream");
            let trimmed = stream.start().0.saturating_sub(piece.start.0) as usize;
            let bytes = piece.records.iter().flat_map(|record| record.data.iter().copied());
            streams.get_mut(stream.key())?.extend(bytes.skip(trimmed));
        }
    }
    (is_whole && backup.damages.is_empty() && tracker.finish(&backup).expect("finished").is_empty()).then_some(streams)
}

pub(crate) async fn await_backup(dir: &Path, streams: &Streams, what: &str) {
    eventually(what, async || restorable(dir).await.as_ref() == Some(streams)).await;
}

/// Creates, appends to, trims or deletes a stream of group 1.
async fn change(world: &mut World, streams: &mut Streams, random: &mut StdRng) {
    let key = world.key_in(1, &format!("s{}", random.random_range(0..8)));
    let bytes: Vec<u8> = (0..random.random_range(1..300)).map(|_| random.random()).collect();
    // Some blocks are compressed, and others do not shrink.
    let bytes = if bytes[0].is_multiple_of(2) { bytes.repeat(20) } else { bytes };
    if !streams.contains_key(&key) {
        world.create(&key, BINARY).await;
    }
    let content = streams.entry(key.clone()).or_default();
    match random.random_range(0..8) {
        0 => {
            world.delete(&key).await;
            streams.remove(&key);
        }
        1 => {
            let to = world.describe(&key).await.expect("a stream").tail;
            world.submit(Op::Trim(Trim { key, to, cut: None })).await.expect("a trim");
            content.clear();
        }
        _ => {
            content.extend(&bytes);
            world.append(&key, BINARY, bytes).await;
        }
    }
}

/// Deletes an object, cuts it off or flips a bit in it, unless garbage collection was faster.
fn harm(object: &Path, random: &mut StdRng) {
    let (kind, place) = (random.random_range(0..3), random.random::<u32>() as usize);
    let Ok(mut bytes) = fs::read(object) else { return };
    let place = place % bytes.len();
    match kind {
        0 => return drop(fs::remove_file(object)),
        1 => bytes.truncate(place),
        _ => bytes[place] ^= 1,
    }
    fs::write(object, bytes).expect("a file");
}

async fn random_damage(seed: u64) {
    let (dir, mut random) = (TempDir::new().expect("a directory"), StdRng::seed_from_u64(seed));
    let config = NodeConfig { scrub_interval_ms: 1, ..config(dir.path()) };
    let (mut world, mut streams) = (World::configured(config, Arc::new(SystemClock)).await, Streams::new());
    for round in 0..ROUNDS_MAX {
        // Harm can hit only objects that a merge has replaced, which need no repair.
        if round >= ROUNDS_MIN && world.metric("ursula_node_store_repaired_total") > 0.0 {
            break;
        }

        for _ in 0..3 {
            for _ in 0..4 {
                change(&mut world, &mut streams, &mut random).await;
            }
            await_backup(dir.path(), &streams, &format!("an offload; seed {seed}, round {round}")).await;
        }
        let objects = objects(dir.path());
        for _ in 0..random.random_range(1..=2) {
            harm(&objects[random.random::<u32>() as usize % objects.len()], &mut random);
        }
        // Streams change while the repair is due.
        for _ in 0..random.random_range(0..3) {
            change(&mut world, &mut streams, &mut random).await;
        }
        await_backup(dir.path(), &streams, &format!("a repair; seed {seed}, round {round}")).await;
    }
    assert!(world.metric("ursula_node_store_repaired_total") > 0.0, "seed {seed}");
    eventually("no report", async || world.metric("ursula_node_store_damaged_objects") == 0.0).await;
    within(world.node.stop()).await.expect("a stop");
}

#[tokio::test]
#[ignore = "slow"]
async fn a_restore_equals_the_model_after_random_damage() {
    futures_util::future::join_all((0..3).map(random_damage)).await;
}

#[tokio::test]
#[ignore = "nightly"]
async fn nightly_a_restore_equals_the_model_for_more_seeds() {
    for first in (3..43).step_by(4) {
        futures_util::future::join_all((first..first + 4).map(random_damage)).await;
    }
}

#[tokio::test]
#[ignore = "slow"]
async fn an_object_is_repaired_whose_records_exceed_the_limit_of_a_repair() {
    let dir = TempDir::new().expect("a directory");
    let config = NodeConfig {
        scrub_interval_ms: 1,
        store_object_bytes: 1 << 20,
        offload_interval_ms: 3_600_000,
        ..config(dir.path())
    };
    let mut world = World::configured(config, Arc::new(SystemClock)).await;
    let key = world.key_in(1, "repetitive");
    world.create(&key, BINARY).await;
    let records: Vec<Vec<u8>> = (0..20).map(|number| vec![number; 300_000]).collect();
    for record in &records {
        world.append(&key, BINARY, record.clone()).await;
    }
    within(world.node.offload_all()).await.expect("an offload");
    let object = objects(dir.path()).remove(0);
    let mut bytes = fs::read(&object).expect("an object");
    assert!(bytes.len() < 6000, "{} bytes", bytes.len());
    bytes[200] ^= 1;
    fs::write(&object, bytes).expect("a file");
    eventually("a repair", async || world.metric("ursula_node_store_repaired_total") > 0.0).await;
    await_backup(dir.path(), &Streams::from([(key, records.concat())]), "the same backup").await;
}

/// The newest object has a whole stream and the deletion of another one, and no further pack is due.
#[tokio::test]
#[ignore = "slow"]
async fn a_listing_reveals_the_missing_newest_object_of_an_idle_group() {
    let dir = TempDir::new().expect("a directory");
    let mut world = World::configured(config(dir.path()), Arc::new(SystemClock)).await;
    let [old, deleted, new] = ["old", "deleted", "new"].map(|name| world.key_in(1, name));
    world.create(&old, BINARY).await;
    world.create(&deleted, BINARY).await;
    let mut streams = Streams::from([(old, Vec::new()), (deleted.clone(), Vec::new())]);
    await_backup(dir.path(), &streams, "the first streams").await;
    let before = objects(dir.path());
    world.delete(&deleted).await;
    world.create(&new, BINARY).await;
    world.append(&new, BINARY, "content").await;
    streams.remove(&deleted);
    streams.insert(new, b"content".to_vec());
    await_backup(dir.path(), &streams, "the changes").await;
    for object in objects(dir.path()).iter().filter(|object| !before.contains(object)) {
        fs::remove_file(object).expect("an object");
    }
    eventually("a repair", async || world.metric("ursula_node_store_repaired_total") > 0.0).await;
    await_backup(dir.path(), &streams, "the same backup").await;
}

#[tokio::test]
#[ignore = "slow"]
async fn stale_and_failing_listings_cause_no_report_and_no_deletion() {
    let (dir, gate) = (TempDir::new().expect("a directory"), Gate::new());
    let mut world = gate.start_node(NodeConfig { store: None, scrub_interval_ms: 1, ..config(dir.path()) }).await;
    let key = world.key_in(1, "stream");
    world.create(&key, BINARY).await;
    world.append(&key, BINARY, "content").await;
    eventually("a scrub", async || world.metric("ursula_node_store_scrubbed_bytes_total") > 0.0).await;
    let grows = async |name: &str, by: f64| {
        let before = world.metric(name);
        eventually(name, async || {
            assert_eq!(world.metric("ursula_node_store_damaged_objects"), 0.0);
            world.metric(name) >= before + by
        })
        .await;
    };
    gate.set(Mood::Stale);
    grows("ursula_node_store_requests_total{op=\"list\"}", f64::from(4 * (GROUPS + 1))).await;
    gate.set(Mood::Away);
    grows("ursula_node_store_errors_total", 8.0).await;
    assert_eq!(world.metric("ursula_node_store_repaired_total"), 0.0);
    assert_eq!(world.metric("ursula_node_store_orphans_total"), 0.0);
    // On a slow machine, the start of the groups leaves enough packs for a merge, whose inputs are rightly deleted.
    let deletes = world.metric("ursula_node_store_requests_total{op=\"delete\"}");
    assert!(deletes == 0.0 || world.metric("ursula_node_store_merged_total") > 0.0);
}
