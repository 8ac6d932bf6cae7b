//! The machine of a storage node: the node, and what survives its crash.

use std::io;
use std::ops::Range;
use std::path::PathBuf;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use rand::RngExt as _;
use rand::rngs::StdRng;
use tokio::time::sleep;
use ursula_cold::store::Store;
use ursula_storage_node::{Formation, Node, NodeConfig, Platform, Runtime, Sizes, Work, serve_on};
use ursula_wal::io::FaultIo;
use ursula_wal::io::fault::{Keep, Part};

use crate::clock::SimulatedClock;
use crate::network;
use crate::objects::Objects;
use crate::plan::{Accident, Plan};

/// Limits records of the log to 240 KiB.
const SECTION_BYTES: usize = 64 << 10;
/// Interval between checks of the metrics.
pub(crate) const LOOK_EVERY: Duration = Duration::from_millis(500);
const UNPACKED: &str = "ursula_node_offload_lag_streams{";
const PACK_GETS: &str = "ursula_node_pack_gets_total";
const SYNCS: &str = "ursula_node_log_sync_seconds_count";
const FRAMES: [&str; 2] = ["ursula_node_frame_ops_count", "ursula_node_peer_frame_messages_count"];
/// Capacity of its disk.
const DISK_BYTES: u64 = 256 << 20;
/// One of this many reads fails once, which no node may take for damage.
const READS_PER_PASSING_ERROR: u64 = 17;
/// Duration of a slow call, in milliseconds: enough to offload a segment and to remove it.
const SLOW_CALL_MS: Range<u64> = 1000..8000;

/// When hanging disk calls return, and until when single calls are slow, in microseconds of simulated time.
#[derive(Default)]
struct Hangs {
    log_until_us: AtomicU64,
    read_until_us: AtomicU64,
    other_until_us: AtomicU64,
    slow_until_us: AtomicU64,
    /// The latest end of a hang that a call has met.
    last_return_us: AtomicU64,
}

impl Hangs {
    fn until(&self, work: Work) -> &AtomicU64 {
        match work {
            Work::Log => &self.log_until_us,
            Work::Read => &self.read_until_us,
            Work::Other => &self.other_until_us,
        }
    }

    /// How long a new call hangs.
    fn left(&self, work: Work) -> Duration {
        let now = turmoil::sim_elapsed().unwrap_or_default();
        let until_us = self.until(work).load(Ordering::Relaxed);
        self.last_return_us.fetch_max(until_us, Ordering::Relaxed);
        Duration::from_micros(until_us).saturating_sub(now)
    }

    /// How much longer a new call takes because it alone is slow. Other calls overtake it.
    fn delay(&self, work: Work) -> Duration {
        let now = turmoil::sim_elapsed().unwrap_or_default();
        let one_in = match work {
            // Writes of the log are sequential, so a slow one is a hang.
            Work::Log => return Duration::ZERO,
            Work::Read => 3,
            Work::Other => 200,
        };
        let may_be_slow = now < Duration::from_micros(self.slow_until_us.load(Ordering::Relaxed));
        let is_slow = may_be_slow && rand::random_ratio(1, one_in);
        Duration::from_millis(if is_slow { rand::random_range(SLOW_CALL_MS) } else { 0 })
    }
}

/// What a process has spent since its start.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Cost {
    /// Syncs of its logs.
    pub(crate) syncs: u64,
    /// Frames from gateways, and those with requests to other nodes.
    pub(crate) frames: u64,
}

/// The files of a machine at one moment.
pub(crate) struct Files(Vec<(PathBuf, Vec<u8>)>);

/// A machine with its disk and clock.
pub(crate) struct Machine {
    pub(crate) host: String,
    pub(crate) disk: FaultIo,
    pub(crate) clock: Arc<SimulatedClock>,
    disk_max_us: Arc<AtomicU64>,
    log_us: Arc<AtomicU64>,
    hangs: Arc<Hangs>,
    pub(crate) config: NodeConfig,
    sizes: Sizes,
    /// The object store, if offloading is on.
    objects: Option<Arc<Objects>>,
    /// Streams of led groups that are not fully offloaded.
    unpacked: AtomicU64,
    /// Set if the plan counts it.
    cost: Option<Mutex<Cost>>,
    ended: Mutex<Option<io::Result<()>>>,
    /// The `feature_level_max` of the next start.
    held_level: Mutex<Option<u32>>,
}

impl Machine {
    pub(crate) fn new(plan: &Plan, host: String, id: u64, objects: Arc<Objects>) -> Arc<Machine> {
        let cores = plan.cores + usize::from(plan.has_unequal_cores && id == 2);
        let mut config = NodeConfig {
            node_id: id,
            zone: plan.zone(id).map(Into::into),
            data_dir: Some(PathBuf::from("/data")),
            segment_bytes: plan.segment_bytes,
            disk_reserve_bytes: 0,
            // Damage must be found by the reads and restarts under test.
            log_scrub_bytes_per_second: 0,
            cores: Some(cores),
            groups: Some(plan.groups),
            hot_bytes: Some(plan.ring_bytes * cores),
            ..NodeConfig::default()
        };
        if let Some(packs) = plan.packs {
            config.offload_bytes = packs.bytes;
            config.offload_interval_ms = packs.interval.as_millis() as u64;
            config.store_object_bytes = packs.object_bytes;
            let grace_ms = 20 * config.offload_interval_ms;
            config.gc_grace_ms = Some(grace_ms);
            config.gc_interval_ms = 2 * grace_ms;
            config.log_retain_bytes = Some(packs.log_segments * plan.segment_bytes);
            config.cache_bytes = packs.cache_bytes;
        }
        if let Some(erasures) = plan.erasures {
            config.erase_deadline_ms = erasures.deadline_ms;
        }
        if matches!(plan.accident, Some(Accident::UnreadableTables { .. })) {
            config.log_scrub_bytes_per_second = 1 << 20;
        }
        let mut sizes = Sizes {
            checkpoint_log_bytes: plan.checkpoint_log_bytes,
            entries_kept: plan.entries_kept,
            recent_bytes: plan.recent_bytes,
            section_bytes: SECTION_BYTES,
            has_twin: true,
            ..Sizes::default()
        };
        if plan.has_tiny_tables {
            (config.table_cache_bytes, sizes.changed_bytes_min, sizes.block_bytes) = (0, 1500, 100);
            sizes.batch_streams = 2;
            sizes.page_streams = 40;
        }
        let is_steady = plan.load.lifetimes > 0 || plan.has_steady_clocks();
        let clock = if is_steady { SimulatedClock::steady() } else { SimulatedClock::default() };
        let machine = Machine {
            host,
            disk: FaultIo::new(DISK_BYTES),
            clock: Arc::new(clock),
            disk_max_us: Arc::default(),
            log_us: Arc::default(),
            hangs: Arc::default(),
            config,
            sizes,
            objects: plan.packs.map(|_| objects),
            unpacked: AtomicU64::new(0),
            cost: matches!(plan.accident, Some(Accident::SharedRequests)).then(Mutex::default),
            ended: Mutex::default(),
            held_level: Mutex::new(plan.first_level().filter(|_| id == 1)),
        };
        machine.set_disk_max(plan.disk_max);
        machine.disk.fail_reads(READS_PER_PASSING_ERROR);
        Arc::new(machine)
    }

    /// Sets the maximum latency of disk calls.
    pub(crate) fn set_disk_max(&self, time: Duration) {
        self.disk_max_us.store(time.as_micros() as u64, Ordering::Relaxed);
        self.log_us.store(0, Ordering::Relaxed);
    }

    /// Sets the latency of writes to the log; other calls keep theirs.
    pub(crate) fn set_log(&self, time: Duration) {
        self.log_us.store(time.as_micros() as u64, Ordering::Relaxed);
    }

    /// Makes new disk calls hang until `end`.
    pub(crate) fn hang(&self, works: &[Work], end: Duration) {
        works.iter().for_each(|work| self.hangs.until(*work).store(end.as_micros() as u64, Ordering::Relaxed));
    }

    /// Whether a call waits for the end of a hang.
    pub(crate) fn has_hanging_call(&self, now: Duration) -> bool {
        now < Duration::from_micros(self.hangs.last_return_us.load(Ordering::Relaxed))
    }

    /// Makes some of the disk calls slow that begin before `end`.
    pub(crate) fn slow_calls(&self, end: Duration) {
        self.hangs.slow_until_us.fetch_max(end.as_micros() as u64, Ordering::Relaxed);
    }

    /// Copies the files of a stopped machine.
    pub(crate) fn copy_files(&self) -> Files {
        let files = self.disk.files().into_iter();
        Files(files.filter_map(|path| self.disk.contents(&path).map(|bytes| (path, bytes))).collect())
    }

    /// Replaces the files of a stopped machine.
    pub(crate) fn replace_files(&self, Files(files): &Files) {
        // Otherwise names that were not synced would come back.
        self.disk.power_loss(Keep { sectors: Part::All, names: Part::All });
        self.disk.files().iter().for_each(|path| self.disk.lose(path));
        files.iter().for_each(|(path, bytes)| self.disk.plant(path, bytes));
    }

    /// Fills the disk, or makes room again.
    pub(crate) fn set_disk_full(&self, full: bool) {
        self.disk.set_capacity(if full { 0 } else { DISK_BYTES });
    }

    /// The result of a node that ended on its own. Returned once.
    pub(crate) fn take_result(&self) -> Option<io::Result<()>> {
        self.end().take()
    }

    /// Streams that wait for an offload, as last reported by this leader.
    pub(crate) fn unpacked(&self) -> u64 {
        self.unpacked.load(Ordering::Relaxed)
    }

    fn end(&self) -> MutexGuard<'_, Option<io::Result<()>>> {
        self.ended.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Runs the node. Never fails: records the result instead.
    pub(crate) async fn run(self: Arc<Self>) {
        let ended = self.serve().await;
        // A node that cannot start again would keep the lag that it had as a leader.
        self.unpacked.store(0, Ordering::Relaxed);
        *self.end() = Some(ended);
    }

    /// Starts a node on the disk of this machine.
    pub(crate) async fn start(&self, config: &NodeConfig) -> io::Result<Node> {
        let (disk_max_us, log_us, hangs) = (self.disk_max_us.clone(), self.log_us.clone(), self.hangs.clone());
        let takes = move |work| {
            let time = rand::random_range(50..=disk_max_us.load(Ordering::Relaxed).max(51));
            let log = if work == Work::Log { log_us.load(Ordering::Relaxed) } else { 0 };
            hangs.left(work) + hangs.delay(work) + Duration::from_micros(time.max(log))
        };
        self.clock.start_process();
        let platform = Platform {
            clock: self.clock.clone(),
            io: Arc::new(self.disk.clone()),
            runtime: Runtime::Tasks(Arc::new(takes)),
            connect: Arc::new(network::connect),
            sizes: self.sizes,
            store: self.objects.clone().map(|objects| objects as Arc<dyn Store>),
        };
        Node::start_on(config, Formation::Member, platform).await
    }

    async fn serve(&self) -> io::Result<()> {
        let feature_level_max = self.held_level.lock().unwrap_or_else(PoisonError::into_inner).take();
        let node = self.start(&NodeConfig { feature_level_max, ..self.config.clone() }).await?;
        let listener = network::listen().await?;
        tokio::select! {
            ended = serve_on(node.clone(), network::incoming(listener), std::future::pending()) => ended,
            never = self.look_at(&node), if self.objects.is_some() || self.cost.is_some() => never,
        }
    }

    /// The cost at the last look at the metrics.
    pub(crate) fn cost(&self) -> Cost {
        self.cost.as_ref().map(|cost| *cost.lock().unwrap_or_else(PoisonError::into_inner)).unwrap_or_default()
    }

    /// Records the node's metrics.
    async fn look_at(&self, node: &Node) -> io::Result<()> {
        let mut counted_gets = 0;
        loop {
            sleep(LOOK_EVERY).await;
            let metrics = node.render_metrics();
            self.unpacked.store(sum(&metrics, UNPACKED), Ordering::Relaxed);
            if let Some(cost) = &self.cost {
                let frames = FRAMES.iter().map(|name| sum(&metrics, name)).sum();
                *cost.lock().unwrap_or_else(PoisonError::into_inner) = Cost { syncs: sum(&metrics, SYNCS), frames };
            }

            let gets = sum(&metrics, PACK_GETS);
            for _ in counted_gets..gets {
                tracing::debug!(situation = "gets_for_readers", "a reader has fetched a part of a pack");
            }
            counted_gets = gets;
        }
    }
}

/// The sum of a metric over its labels.
fn sum(metrics: &str, name: &str) -> u64 {
    let lines = metrics.lines().filter(|line| line.starts_with(name));
    lines.filter_map(|line| line.rsplit(' ').next()?.parse::<f64>().ok()).sum::<f64>() as u64
}

/// Draws which unsynced changes of a disk survive a power loss.
pub(crate) fn kept_by_power_loss(random: &mut StdRng) -> Keep {
    let mut part = || match random.random_range(0..4) {
        0 => Part::None,
        1 => Part::All,
        _ => Part::Random(random.random()),
    };
    Keep { sectors: part(), names: part() }
}
