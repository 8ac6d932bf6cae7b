//! Which log segments are removed.

use std::path::Path;
use std::sync::Arc;

use ursula_common::clock::SystemClock;
use ursula_common::{Offset, StreamId};
use ursula_wal::{Appender, FaultIo, Metadata, Writer};

use super::*;
use crate::config::NodeConfig;
use crate::platform::Platform;

const CORES: usize = 2;
/// A group of the first core, and one of the second.
const G: GroupId = GroupId(2);
const H: GroupId = GroupId(1);

struct World {
    io: FaultIo,
    dir: DataDir,
    ends: Vec<(Appender, Writer)>,
}

impl World {
    fn new() -> World {
        World::on(FaultIo::new(1 << 30))
    }

    fn on(io: FaultIo) -> World {
        let platform = Platform { io: Arc::new(io.clone()), ..Platform::system(Arc::new(SystemClock)) };
        let config =
            NodeConfig { cores: Some(CORES), groups: Some(4), segment_bytes: 24 << 20, ..NodeConfig::default() };
        let config = NodeConfig { disk_reserve_bytes: 0, ..config };
        let (dir, _) = DataDir::open(&platform, Path::new("data"), &config, crate::Formation::Member, || 7)
            .expect("a data directory");
        let ends = (0..CORES as u32).map(|core| dir.log().writer(core)).collect();
        World { io, dir, ends }
    }

    /// Appends bytes of streams until a segment is full.
    fn fill(&mut self, group: GroupId) {
        let (appender, writer) = &mut self.ends[core_of(group, CORES)];
        for _ in 0..2 {
            appender.slice(group, StreamId(1), Offset(0), &vec![1; 8 << 20]);
        }
        writer.write(appender.take().expect("a batch")).expect("a disk");
    }

    fn put(&mut self, group: GroupId) {
        let (appender, writer) = &mut self.ends[core_of(group, CORES)];
        appender.put(group, Metadata::Vote, b"me");
        writer.write(appender.take().expect("a batch")).expect("a disk");
    }

    fn segments(&self) -> Vec<u64> {
        self.dir.log().segments().into_iter().map(|(id, _)| id.0).collect()
    }

    async fn left(&self) -> Vec<u64> {
        self.dir.run_maintenance().await.expect("a disk");
        self.segments()
    }

    fn needs(&self, oldest: &[(GroupId, u64)]) -> LogNeeds {
        let oldest = oldest.iter().map(|(group, segment)| (*group, SegmentId(*segment))).collect();
        LogNeeds { until: self.dir.log().next_segment_id(), unknown: BTreeSet::new(), oldest, has_all_replicas: true }
    }
}

#[tokio::test]
#[ignore = "slow"]
async fn an_idle_core_does_not_block_log_removal() {
    let mut world = World::new();
    world.put(H);
    (0..3).for_each(|_| world.fill(G));
    assert_eq!(world.segments(), [1, 2, 3, 4]);
    // Streams of the second core begin in its only segment, which is older than all segments of the first core.
    world.dir.need(1, world.needs(&[(H, 1)]));
    assert_eq!(world.left().await, [1, 2, 3, 4], "the first core has not reported yet");
    world.dir.need(0, world.needs(&[(G, 3)]));
    assert_eq!(world.left().await, [1, 3, 4]);
    world.dir.need(0, world.needs(&[]));
    assert_eq!(world.left().await, [1, 4]);
}

#[tokio::test]
#[ignore = "slow"]
async fn keeps_new_segments_and_those_of_unstarted_groups() {
    let mut world = World::new();
    (0..3).for_each(|_| world.fill(G));
    assert_eq!(world.segments(), [1, 2, 3]);
    world.dir.need(1, world.needs(&[]));
    world.dir.need(0, LogNeeds { unknown: [G].into(), ..world.needs(&[]) });
    assert_eq!(world.left().await, [1, 2, 3]);
    world.dir.need(0, LogNeeds { until: SegmentId(2), ..world.needs(&[]) });
    assert_eq!(world.left().await, [2, 3]);
    world.dir.need(0, world.needs(&[]));
    assert_eq!(world.left().await, [3]);
}

/// When the log is opened again, it reads only segments that no checkpoint covers.
#[tokio::test]
#[ignore = "slow"]
async fn summarizes_full_segments() {
    let mut world = World::new();
    (0..3).for_each(|_| world.fill(G));
    world.dir.run_maintenance().await.expect("a disk");
    let summaries = world.io.files().into_iter().filter(|file| file.extension().is_some_and(|end| end == "summary"));
    assert_eq!(summaries.count(), 2);
}

#[tokio::test]
#[ignore = "slow"]
async fn keeps_the_damage_that_hides_a_replica_until_its_repair() {
    let mut world = World::new();
    world.put(G);
    let io = world.io.clone();
    drop(world);
    let segment = io.files().into_iter().find(|file| file.extension().is_some_and(|end| end == "log")).unwrap();
    io.break_sector(&segment, 4096);
    for _ in 0..2 {
        let mut world = World::on(io.clone());
        assert!(world.dir.damage_that_may_hide(G).is_some());
        world.put(H);
        world.dir.need(0, LogNeeds { has_all_replicas: false, ..world.needs(&[]) });
        assert!(world.left().await.contains(&1));
        let removed = world.dir.remove_segments(|_, _| true).expect("a disk");
        assert!(!removed.contains(&SegmentId(1)), "also on a full disk");
    }
    let world = World::on(io);
    world.dir.need(0, world.needs(&[]));
    assert!(!world.left().await.contains(&1));
}
