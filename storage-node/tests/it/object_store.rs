//! A node with an object store: bytes are offloaded and leave the log, and reads stay the same.

use std::collections::HashSet;
use std::fs;
use std::path::Path;
use std::sync::Arc;

use tempfile::TempDir;
use ursula_cold::store::DirectoryStore;
use ursula_common::clock::SystemClock;
use ursula_common::{Error, Offset, StreamKey};
use ursula_proto::admin::v1::DescribeRequest;
use ursula_proto::admin_client;
use ursula_storage_node::{Formation, Node, NodeConfig, Platform};
use ursula_tests::noise;
use ursula_wal::FaultIo;

use crate::gate::{Gate, Mood};
use crate::world::{BINARY, GROUPS, Range, World, append, appended, eventually, key, within};

const SEGMENT_BYTES: u64 = 24 << 20;
/// Log bytes that the node retains.
const LOG_BYTES: u64 = 2 * SEGMENT_BYTES;
/// The retained segment, those being written, and those that wait for a checkpoint.
const SEGMENTS_MAX: usize = 6;

fn config(dir: &Path) -> NodeConfig {
    NodeConfig {
        cores: Some(1),
        groups: Some(GROUPS),
        hot_bytes: Some(2 << 20),
        data_dir: Some(dir.join("data")),
        store: Some(format!("file://{}", dir.join("objects").display())),
        segment_bytes: SEGMENT_BYTES,
        disk_reserve_bytes: 0,
        log_retain_bytes: Some(LOG_BYTES),
        offload_bytes: 1 << 20,
        offload_interval_ms: 20,
        checkpoint_bytes: 1 << 20,
        log_retain_entries: 1,
        ..NodeConfig::default()
    }
}

async fn start(config: NodeConfig) -> World {
    World::configured(config, Arc::new(SystemClock)).await
}

/// Bytes that reveal their stream and position, and do not shrink.
fn record(stream: usize, number: usize, len: usize) -> Vec<u8> {
    noise((stream as u64) << 40 | number as u64, len)
}

async fn fill(world: &mut World, keys: &[StreamKey], contents: &mut [Vec<u8>], count: usize, len: usize) {
    for number in 0..count {
        for (stream, key) in keys.iter().enumerate() {
            let record = record(stream, number + contents[stream].len(), len);
            world.append(key, BINARY, record.clone()).await;
            contents[stream].extend(record);
        }
    }
}

async fn check(world: &World, keys: &[StreamKey], contents: &[Vec<u8>]) {
    for (key, content) in keys.iter().zip(contents) {
        assert!(world.content(key, 0).await == *content, "{key} is whole");
    }
}

fn files(dir: &Path, folder: &str, ending: &str) -> usize {
    let files = fs::read_dir(dir.join("data").join(folder)).expect("a folder").flatten();
    files.filter(|file| file.path().extension().is_some_and(|is| is == ending)).count()
}

async fn packed(world: &World) {
    eventually("packs with everything", async || world.metric("ursula_node_offload_lag_streams") == 0.0).await;
}

#[tokio::test]
#[ignore = "slow"]
async fn a_small_disk_retains_less_of_the_log_and_accepts_more_than_its_size() {
    let dir = TempDir::new().expect("a directory");
    // Two segments are reserved, and three and a half remain.
    let disk_bytes = 11 * SEGMENT_BYTES / 2;
    let config = NodeConfig { log_retain_bytes: Some(4 << 30), data_dir: Some("/data".into()), ..config(dir.path()) };
    let store = Arc::new(DirectoryStore::open(dir.path().join("objects")).expect("a store"));
    let io = Arc::new(FaultIo::new(disk_bytes));
    let platform = Platform { io, store: Some(store), ..Platform::system(Arc::new(SystemClock)) };
    let mut world = World::around(Node::start_on(&config, Formation::Alone, platform).await.expect("a node")).await;
    let (stream, mut content) = (key("long"), Vec::new());
    world.create(&stream, BINARY).await;
    while content.len() as u64 <= disk_bytes {
        let record = record(0, content.len() >> 20, 2 << 20);
        eventually("room on the disk", async || {
            let answer = world.submit(append(&stream, BINARY, record.clone())).await;
            assert!(matches!(answer, Ok(_) | Err(Error::DiskFull)), "{answer:?}");
            answer.is_ok()
        })
        .await;
        content.extend(record);
        packed(&world).await;
    }
    check(&world, &[stream], &[content]).await;
    within(world.node.stop()).await.expect("a stop");
}

#[tokio::test]
#[ignore = "slow"]
async fn reads_offloaded_bytes_after_they_leave_the_log() {
    let dir = TempDir::new().expect("a directory");
    let keys: Vec<StreamKey> = (0..6).map(|i| key(&format!("stream-{i}"))).collect();
    let mut contents = vec![Vec::new(); keys.len()];
    let mut world = start(config(dir.path())).await;
    for key in &keys {
        world.create(key, BINARY).await;
    }
    // Two blocks whose bytes occur only once, and are stored as they are.
    let block = noise(u64::MAX, 100 << 10);
    let damaged = key("damaged");
    world.create(&damaged, BINARY).await;
    // The test damages the first block of each pack, so both appends must be in one pack. Ops of one frame share a log entry.
    let (group, mut lane) = (world.group_of(&damaged), world.lane(1).await);
    lane.send(&[0, 1].map(|seq| (seq, group, append(&damaged, BINARY, block.clone())))).await;
    for _ in 0..2 {
        appended(lane.answer().await.expect("an answer").1);
    }
    drop(lane);
    // This stream is written only at the beginning, so nothing of it stays in the log.
    fill(&mut world, &keys, &mut contents, 3, 100 << 10).await;
    let rest = keys.len() - 1;
    fill(&mut world, &keys[..rest], &mut contents[..rest], 90, 512 << 10).await;
    packed(&world).await;
    eventually("a log without what is in packs", async || files(dir.path(), "log", "log") <= SEGMENTS_MAX).await;
    check(&world, &keys, &contents).await;
    assert!(world.metric("ursula_node_pack_gets_total") > 0.0, "read from packs");
    assert!(world.metric("ursula_node_store_request_seconds_count") >= world.metric("ursula_node_packs_total"));
    assert!(world.metric("ursula_node_store_request_seconds_sum") > 0.0);

    within(world.node.stop()).await.expect("a stop");
    let mut world = start(config(dir.path())).await;
    check(&world, &keys, &contents).await;
    fill(&mut world, &keys, &mut contents, 3, 1000).await;
    check(&world, &keys, &contents).await;
    packed(&world).await;
    check(&world, &keys, &contents).await;

    // Damages the first of the two blocks in all objects.
    within(world.node.stop()).await.expect("a stop");
    assert!(rot(dir.path(), &block) > 0);
    let world = start(config(dir.path())).await;
    let first = world.describe(&damaged).await.expect("a stream").tail.0 - 2 * block.len() as u64;
    let [from, until] = [1000, block.len() as u64].map(|at| Offset(first + at));
    let lost = world.read(&damaged, Range::from(from.0)).await.map(drop);
    assert_eq!(lost, Err(Error::HistoryDamaged { from: from.into(), until: until.into(), is_lost: false }));
    assert!(world.content(&damaged, until.0).await == block, "what comes after it");
    check(&world, &keys, &contents).await;

    // The log cannot repair the object. The report outlasts the leader, and ends when nothing needs the lost bytes.
    let is_reported = async |world: &World| {
        let status = admin_client(world.node.channel()).describe(DescribeRequest {}).await.expect("a status");
        let mut reports = status.into_inner().hosted.into_iter().flat_map(|group| group.damaged_objects);
        reports.any(|report| report.contains(&format!("cannot be stored again: bytes of stream {damaged}")))
    };
    eventually("a report", async || is_reported(&world).await).await;
    within(world.node.stop()).await.expect("a stop");
    let mut world = start(config(dir.path())).await;
    eventually("a report without a read", async || is_reported(&world).await).await;
    eventually("a metric", async || world.metric("ursula_node_store_damaged_objects") == 1.0).await;
    world.delete(&damaged).await;
    eventually("a repair", async || world.metric("ursula_node_store_repaired_total") == 1.0).await;
    assert!(!is_reported(&world).await);
    check(&world, &keys, &contents).await;
}

#[tokio::test]
#[ignore = "slow"]
async fn keeps_bytes_in_the_log_until_they_are_offloaded() {
    let (dir, gate) = (TempDir::new().expect("a directory"), Gate::new());
    let start = async |log_bytes: u64| {
        gate.start_node(NodeConfig { store: None, log_retain_bytes: Some(log_bytes), ..config(dir.path()) }).await
    };
    let (keys, mut contents) = ([key("stream")], [Vec::new()]);
    let records_of_a_segment = (SEGMENT_BYTES >> 20) as usize;
    let mut world = start(100 * SEGMENT_BYTES).await;
    world.create(&keys[0], BINARY).await;
    fill(&mut world, &keys, &mut contents, records_of_a_segment + 1, 1 << 20).await;
    let offloaded = contents[0].len();
    eventually("packs with everything", async || world.metric("ursula_node_store_bytes") > offloaded as f64).await;
    gate.set(Mood::Away);
    fill(&mut world, &keys, &mut contents, 2 * records_of_a_segment, 1 << 20).await;
    within(world.node.stop()).await.expect("a stop");

    // Now the first two segments exceed what is retained, and the node decides about both at once.
    let has_segment = |number: u64| dir.path().join(format!("data/log/{number:016}.log")).exists();
    assert!((1..=4).all(has_segment));
    let world = start(LOG_BYTES).await;
    eventually("a log without the offloaded segment", async || !has_segment(1)).await;
    assert!(world.content(&keys[0], offloaded as u64).await == contents[0][offloaded..], "the log has the rest");
    gate.set(Mood::Open);
    eventually("a log without the second segment", async || !has_segment(2)).await;
    check(&world, &keys, &contents).await;
}

/// Flips a bit in the first copy of these bytes in each object; returns the number of changed objects.
fn rot(dir: &Path, bytes: &[u8]) -> usize {
    let groups = fs::read_dir(dir.join("objects/packs")).expect("there are packs").flatten();
    let files = groups.flat_map(|group| fs::read_dir(group.path()).expect("a folder").flatten());
    // Each copy contains a whole probe of the object. A search at every position would take a minute.
    let (stride, probe_bytes) = (bytes.len() / 2, 32);
    let probes: HashSet<&[u8]> = bytes.windows(probe_bytes).collect();
    let rotten = files.filter(|file| {
        let mut object = fs::read(file.path()).expect("an object");
        let found = object
            .chunks(stride)
            .position(|chunk| chunk.get(..probe_bytes).is_some_and(|probe| probes.contains(probe)));
        found.is_some_and(|chunk| {
            object[chunk * stride] ^= 1;
            fs::write(file.path(), object).is_ok()
        })
    });
    rotten.count()
}

/// Total size of the files in a directory.
fn disk_bytes(dir: &Path) -> u64 {
    let bytes = |entry: fs::DirEntry| match entry.metadata() {
        Ok(data) if data.is_dir() => disk_bytes(&entry.path()),
        // A file may be deleted while they are counted.
        data => data.map_or(0, |data| data.len()),
    };
    fs::read_dir(dir).map_or(0, |entries| entries.flatten().map(bytes).sum())
}

/// As in `ursula dev`: the store is a folder of the data directory, and offloaded bytes leave the log.
#[tokio::test]
#[ignore = "slow"]
async fn offloads_to_a_folder_of_the_data_directory() {
    let dir = TempDir::new().expect("a directory");
    // A directory that had no store before.
    let before = NodeConfig { store: None, log_retain_bytes: None, hot_bytes: Some(512 << 20), ..config(dir.path()) };
    let config = NodeConfig { store: Some("local".to_owned()), gc_grace_ms: Some(100), ..before.clone() };
    assert_eq!(config.log_retain_bytes(), 4 * SEGMENT_BYTES);
    let keys: Vec<StreamKey> = (0..3).map(|i| key(&format!("stream-{i}"))).collect();
    let mut contents = vec![Vec::new(); keys.len()];
    let mut world = start(before).await;
    for key in &keys {
        world.create(key, BINARY).await;
    }
    fill(&mut world, &keys, &mut contents, 20, 1 << 20).await;
    within(world.node.stop()).await.expect("a stop");
    let mut world = start(config.clone()).await;
    check(&world, &keys, &contents).await;
    fill(&mut world, &keys, &mut contents, 40, 1 << 20).await;
    packed(&world).await;
    // Retained segments, one being written, and three prepared ones.
    let log_bytes = (4 + 1 + 3) * SEGMENT_BYTES;
    let most = contents.iter().map(|content| content.len() as u64).sum::<u64>() + log_bytes + (16 << 20);
    eventually("little that is there twice", async || disk_bytes(dir.path()) <= most).await;
    within(world.node.stop()).await.expect("a stop");

    let world = start(config).await;
    check(&world, &keys, &contents).await;
    assert!(world.metric("ursula_node_pack_gets_total") > 0.0, "read from the folder");
    assert!(dir.path().join("data/store/cluster").exists());
}

/// Writes until another pack was stored.
async fn another_pack(world: &mut World, keys: &[StreamKey], contents: &mut [Vec<u8>], count: usize, len: usize) {
    packed(world).await;
    let before = world.metric("ursula_node_packs_total");
    fill(world, keys, contents, count, len).await;
    eventually("another pack", async || world.metric("ursula_node_packs_total") > before).await;
}

/// Sizes of all packs.
fn objects(dir: &Path) -> Vec<u64> {
    let groups = fs::read_dir(dir.join("objects/packs")).expect("there are packs");
    let files = groups.flat_map(|group| fs::read_dir(group.expect("a folder").path()).expect("a folder"));
    // An object may be deleted while they are counted.
    files.filter_map(|file| Some(file.ok()?.metadata().ok()?.len())).collect()
}

/// Small objects are merged, deleted streams leave the store, and the rest reads the same, also after a restart.
#[tokio::test]
#[ignore = "slow"]
async fn compaction_merges_objects_and_drops_deleted_records() {
    let dir = TempDir::new().expect("a directory");
    let config = NodeConfig { gc_grace_ms: Some(100), gc_interval_ms: 300, ..config(dir.path()) };
    let mut world = start(config.clone()).await;
    let keys: Vec<StreamKey> = (0..4).map(|stream| key(&format!("s{stream}"))).collect();
    let mut contents = vec![Vec::new(); keys.len()];
    for key in &keys {
        world.create(key, BINARY).await;
    }
    while world.metric("ursula_node_store_merged_total") == 0.0 {
        another_pack(&mut world, &keys, &mut contents, 4, 20_000).await;
    }
    let groups = GROUPS as usize + 1;
    packed(&world).await;
    eventually("few objects", async || objects(dir.path()).len() <= 10 * groups).await;
    check(&world, &keys, &contents).await;
    for key in &keys[1..] {
        world.delete(key).await;
    }
    let left = contents[0].len() as u64;
    eventually("a store without what was deleted", async || objects(dir.path()).iter().sum::<u64>() < left + left / 2)
        .await;
    check(&world, &keys[..1], &contents[..1]).await;
    within(world.node.stop()).await.expect("a stop");
    let world = start(config).await;
    check(&world, &keys[..1], &contents[..1]).await;
}

/// Orphans are deleted, but nothing in a prefix that belongs to another cluster.
#[tokio::test]
#[ignore = "slow"]
async fn collects_orphans_but_not_in_a_prefix_of_another_cluster() {
    let dir = TempDir::new().expect("a directory");
    let config = NodeConfig { gc_grace_ms: Some(100), gc_interval_ms: 300, ..config(dir.path()) };
    let mut world = start(config.clone()).await;
    let keys = [key("stream")];
    let mut contents = [Vec::new()];
    world.create(&keys[0], BINARY).await;
    let (group, one, nonce) = (world.group_of(&keys[0]).0, 1, 0xaa);
    let folder = dir.path().join(format!("objects/packs/{group:08x}"));
    // Other groups may add more objects.
    while fs::read_dir(&folder).map_or(0, Iterator::count) < 3 {
        another_pack(&mut world, &keys, &mut contents, 1, 1000).await;
    }
    let orphan = folder.join(format!("{one:016x}-{one:016x}-{nonce:016x}"));
    fs::write(&orphan, "of a leader that was deposed").expect("written");
    eventually("one that is removed", async || world.metric("ursula_node_store_orphans_total") > 0.0).await;
    assert!(!orphan.exists());
    check(&world, &keys, &contents).await;

    within(world.node.stop()).await.expect("a stop");
    fs::write(dir.path().join("objects/cluster"), format!("ursula 1 {one:032x}\n")).expect("written");
    fs::write(&orphan, "of the other cluster").expect("written");
    // No reply waits for an offload, so the refusal comes from the garbage collection.
    let world = start(config).await;
    let lists_of_the_start = world.metric("ursula_node_store_requests_total{op=\"list\"}");
    assert_eq!(lists_of_the_start, f64::from(GROUPS + 1), "each group has compared its log with the store");

    eventually("a store that is refused", async || world.metric("ursula_node_store_failing") == 1.0).await;
    assert_eq!(
        world.metric("ursula_node_store_requests_total{op=\"list\"}"),
        lists_of_the_start,
        "it is not searched for orphans"
    );
    assert!(orphan.exists());
}
