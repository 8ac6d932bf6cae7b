//! The settings of a storage node.

mod limits;
mod risks;
mod store_location;
mod zone_name;

use std::net::SocketAddr;
use std::ops::RangeInclusive;
use std::path::PathBuf;

use ursula_common::FeatureLevel;
use ursula_common::config::{Setting, Settings};
use ursula_common::logs::LogFormat;
use ursula_common::operations_token::OperationsToken;
use ursula_common::resources::Resources;
use ursula_common::{Zone, cluster_settings, workers};
use ursula_tls::ClusterTls;

use crate::platform::Sizes;
pub use store_location::StoreLocation;
pub use zone_name::ZoneName;

cluster_settings! {
    /// The settings of a storage node.
    pub struct NodeConfig, NodeFlags;

    "Identity, addresses and logs" {
        /// Id of this node in its cluster, at least 1. Ignored with `peers`.
        node_id: u64 = 1, flag "NODE_ID";
        /// gRPC address of a node of the cluster; repeat the flag for all nodes, also for this one.
        ///
        /// The nodes then [form the cluster](../operate/cluster.md#creating-a-cluster), join it and replace lost disks
        /// by themselves. At most 99. Needs `data_dir`.
        peers: Vec<String> = Vec::new(), flag "HOST:PORT" as "peer";
        /// Permits a list of two `peers`, which keep a single replica of each stream.
        without_replication: bool = false, flag "BOOLEAN";
        /// Zone of this node, such as its rack or availability zone. The replicas of a group are placed in different zones.
        ///
        /// 1 to 63 letters, digits, `-`, `_` or `.`; empty for none. See [zones](cluster.md#zones).
        zone: ZoneName, flag "ZONE";
        /// Address for gateways, other nodes and operators (gRPC).
        ///
        /// Beyond loopback, it needs `cluster_tls = "required"` or `without_tls`.
        listen: SocketAddr = SocketAddr::from(([127, 0, 0, 1], 4438)), flag "ADDRESS";
        /// Permits plain connections beyond loopback. Every program that reaches `listen` then has full access.
        without_tls: bool = false, flag "BOOLEAN";
        /// Whether gateways, and nodes of other zones, compress the appends that they send to this node.
        ///
        /// Turn it off on all nodes if tenants can see [metrics or traffic](security.md#compression-between-processes).
        link_compression: bool = true, flag "BOOLEAN";
        /// Address for `/metrics`, `/health` and `/ready`.
        ///
        /// Also serves `/settings` (without secrets), `/process` and `/log`. `PUT /log?filter=debug` changes the log filter
        /// until the next restart. Beyond loopback, these three need `operations_token_file`.
        operations_listen: SocketAddr = SocketAddr::from(([127, 0, 0, 1], 4439)), flag "ADDRESS";
        /// File with the operations token, at least 16 characters.
        ///
        /// Requests to the operations address then need the header `Authorization: Bearer <token>`, except for
        /// `/health` and `/ready`. A changed file is used within 10 s.
        operations_token_file: PathBuf, flag "FILE";
        /// Highest feature level to which the cluster may rise.
        ///
        /// At least 4. It allows a [rollback](../operate/upgrades.md#feature-level) after an upgrade.
        feature_level_max: u32, default "no limit", flag "LEVEL";
        /// Format of log lines.
        ///
        /// `text`, or `json` with one object per line.
        log_format: LogFormat = LogFormat::Text, flag "FORMAT";
        /// Collector of traces (OTLP over gRPC), such as `http://127.0.0.1:4317`. Gateways decide what is traced.
        otlp_endpoint: String;
    }

    "Log on disk" {
        /// Directory for all data of the node. A storage node needs it, or `in_memory`.
        ///
        /// A node with a new directory and no `peers` waits for `ursula cluster init` or `add-node`; see
        /// [clusters](../operate/cluster.md). With a directory, an acknowledged write is on the disks of a majority.
        data_dir: PathBuf, flag "DIRECTORY";
        /// Keeps everything in memory instead, until the process ends. The node is then a cluster of its own.
        in_memory: bool = false, flag "BOOLEAN";
        /// Size of a log file, 24 MiB to 1 GiB.
        ///
        /// Some spare files are kept ready beside those in use.
        segment_bytes: u64 = 64 << 20, flag "BYTES";
        /// Free disk space below which appends are refused with `disk_full`.
        ///
        /// Room for merges of [tables](../operate/production.md#many-streams) comes on top: the size of the largest
        /// group's tables, and an eighth of all tables. Spare log files do not count as free space. Reads, deletes and
        /// elections continue.
        disk_reserve_bytes: u64 = 1 << 30, flag "BYTES";
        /// Log bytes after which a group writes a checkpoint, at least 65536.
        ///
        /// The group waits for four times the size of its last checkpoint if that is more. A smaller value makes
        /// restarts shorter and writes more.
        checkpoint_bytes: u64 = Sizes::default().checkpoint_log_bytes, flag "BYTES";
        /// Log entries that each group keeps for lagging replicas, at least 1.
        ///
        /// Fewer if they exceed eight times `checkpoint_bytes`. For an absent replica the leader keeps up to 32 times
        /// as many, while they are smaller than a snapshot. Purges, `log_retain_bytes` and a nearly full disk remove
        /// them sooner. A replica that lags further behind gets a snapshot. Each entry costs 16 bytes of memory.
        log_retain_entries | entries_kept: u64 = Sizes::default().entries_kept, flag "LOG_RETAIN_ENTRIES";
        /// Average rate at which complete log files, and the tables of each group, are read in the background to find damage; 0 turns that off.
        ///
        /// A whole log file is read at a time. At the default, a pass over 4 GiB takes about 70 minutes.
        /// A restart continues the pass.
        log_scrub_bytes_per_second: u64 = 1 << 20, flag "BYTES";
    }

    "Cores and memory" {
        /// Threads that own groups and serve connections, 1 to 256.
        ///
        /// May differ between nodes, and from one start to the next. See
        /// [processors](../operate/production.md#processors).
        cores: usize, default "three quarters of the processors, at most one for each 128 MiB of memory; in a cluster rounded down to a power of two, and at most half of `groups`", flag "CORES";
        /// Number of groups that hold streams, 1 to 256, on all cores together. Fixed for the life of a cluster.
        ///
        /// A data directory with another number is refused. See [number of groups](cluster.md#number-of-groups).
        groups: u32, default "as in the data directory; in a new one 8, or `cores` for a single process", flag "GROUPS";
        /// Memory of the whole process, at least 256 MiB. The default of each budget is a part of it.
        ///
        /// A lower [limit of the process](deployments.md#limits-of-the-process) takes precedence.
        memory_bytes: usize, default "the limit of the container, or the memory of the machine", flag "BYTES";
        /// Memory for the newest bytes of streams (the hot buffer), on all cores together.
        ///
        /// With `data_dir`, older bytes are read from the log. Without it, appends are refused with `memory_full` when the
        /// buffer is full, and the minimum is 32 MiB per core, so that the largest append fits.
        hot_bytes | ring_bytes: usize, default "with `data_dir` 16777216 per core, else half of the memory, up to 2 GiB", flag "BYTES";

        /// Memory for the metadata of streams in use, and for the filters and indexes of the tables.
        ///
        /// Without `data_dir`, the [tables](../operate/production.md#many-streams) themselves are in memory, too, and
        /// come on top. New streams are then refused with `memory_full` once the tables take an eighth of the memory.
        table_cache_bytes: usize = limits::table_cache_bytes(), default "an eighth of the memory, up to 256 MiB", flag "BYTES";
    }

    "Object store" {
        /// Object store for the history of streams: s3://BUCKET, s3://BUCKET/PREFIX or none; on one machine also
        /// file:///DIRECTORY, and for `ursula dev` local.
        ///
        /// The same for all nodes of a cluster, and for no other cluster. Nodes can share a directory only if they
        /// `listen` on a loopback address. `local` is the folder `store` of `data_dir`. Needs `data_dir`. Without a
        /// store, everything stays in the log. Credentials and permissions: [object store](../operate/object-store.md).
        store: String, flag "URL";
        /// URL of an S3-compatible server that is not AWS.
        store_endpoint: String, flag "URL";
        /// Region of the S3 bucket, if the environment does not name it.
        store_region: String, flag "STORE_REGION";
        /// Whether requests name the S3 bucket in the path instead of the host.
        store_path_style: bool = false, flag "BOOLEAN";
        /// Server-side encryption of objects: sse-s3, sse-kms or sse-kms:KEY. Without it, the default of the bucket.
        store_encryption: String, flag "STORE_ENCRYPTION";
        /// Log bytes that stay on disk after they were offloaded, so that they can be read without the store.
        ///
        /// At least four times `segment_bytes`. A disk without room for that beside `disk_reserve_bytes` retains less.
        log_retain_bytes | log_bytes: u64, default "4294967296; with the store `local` four times `segment_bytes`", flag "BYTES";
        /// A group offloads when this many bytes wait, 64 KiB to 64 MiB.
        offload_bytes | pack_bytes: u64 = 8 << 20, flag "BYTES";
        /// Longest time between two offloads of a group that has bytes waiting.
        ///
        /// Offloads start at once while a client waits for one (`Bucket-Ack: offloaded`).
        offload_interval_ms | pack_interval_ms: u64 = 5000, flag "MILLISECONDS";
        /// Memory for offloads in progress, of all groups together; at least three times `offload_bytes`.
        offload_memory_bytes | pack_memory_bytes: usize = 64 << 20, flag "BYTES";
        /// Memory for data read from the store, at least 16 MiB.
        cache_bytes: usize = limits::cache_bytes(), default "an eighth of the memory, at least 16 MiB; without a limit of memory up to 256 MiB", flag "BYTES";
        /// Concurrent reads from the store for clients, 2 to 1024; one bucket gets at most half of them.
        ///
        /// The bucket with the fewest reads in progress comes next.
        store_reads_max | store_gets_max: usize = 64, flag "STORE_READS_MAX";
        /// Compaction merges small objects into objects of this size, 1 MiB to 512 MiB.
        ///
        /// A merge needs twice this memory. A node runs one at a time, or up to 8 for erasures.
        store_object_bytes: u64 = limits::store_object_bytes(), default "a 32nd of the memory, 8 to 64 MiB", flag "BYTES";
        /// Grace period before a replaced object is deleted.
        ///
        /// `ursula restore --at` reaches back as far.
        gc_grace_ms | store_grace_ms: u64, default "3600000; with the store `local` 60000", flag "MILLISECONDS";
        /// Interval of the garbage collection of orphaned and superseded objects.
        gc_interval_ms | store_clean_ms: u64 = 86_400_000, flag "MILLISECONDS";
        /// Deleted and trimmed data leaves the object store and the disks within this time; more than `gc_grace_ms`.
        ///
        /// An object with such data is rewritten about once in this time.
        gc_deadline_ms: u64, default "2592000000, or twice `gc_grace_ms` if that is more", flag "MILLISECONDS";
        /// Erased data leaves the object store and the disks within this time; at least 1000.
        ///
        /// An erasure shortens `gc_grace_ms` to a quarter of this, and so ends earlier restore points.
        erase_deadline_ms: u64 = 86_400_000, flag "MILLISECONDS";
        /// The scrub reads and verifies every object once in this time, with at most 4 MiB/s for each node; 0 turns it off.
        scrub_interval_ms: u64 = 2_592_000_000, flag "MILLISECONDS";
    }
}

/// Most entries of `peers`. The last two digits of a node id are its position in that list.
pub(crate) const PEERS_MAX: usize = 99;
/// Most groups of a cluster. Each has its own log entries and timers, so more groups cost throughput.
const GROUPS_MAX: u32 = 256;
/// Groups of a new cluster by default.
const GROUPS: u32 = 8;
/// Smallest share of a core in the hot buffer without a log on disk: an append of the largest size must fit.
const HOT_BYTES_MIN: usize = 32 << 20;
/// Default size of the hot buffer for each core with a log on disk: what live readers are about to read. The file cache of the
/// system has older bytes, and gives way when other programs need the memory.
const HOT_BYTES_LOGGED: usize = 16 << 20;
/// A log file must hold the largest entry, and positions in it have 32 bits.
const SEGMENT_BYTES: RangeInclusive<u64> = 24 << 20..=1 << 30;

const OFFLOAD_BYTES: RangeInclusive<u64> = 64 << 10..=64 << 20;
/// An offload needs its bytes twice while a pack is built, and the largest record on top.
const OFFLOAD_MEMORY_FACTOR: u64 = 3;
/// Positions in an object have 32 bits, and compaction holds two objects in memory.
const STORE_OBJECT_BYTES: RangeInclusive<u64> = 1 << 20..=512 << 20;
const CACHE_BYTES_MIN: usize = 16 << 20;
/// At least one read for each of two buckets; at most as many sockets as are reasonable.
const STORE_READS: RangeInclusive<usize> = 2..=1024;
/// The log is trimmed by whole files, and some files are always in use.
const LOG_SEGMENTS_MIN: u64 = 4;
/// Default of [`NodeConfig::log_retain_bytes`] with a remote store.
const LOG_RETAIN_BYTES: u64 = 4 << 30;
/// Defaults of [`NodeConfig::gc_grace_ms`] with a remote store, and with one on the disk of the log.
const GC_GRACE_MS: u64 = 3_600_000;
const LOCAL_GC_GRACE_MS: u64 = 60_000;
/// Default of [`NodeConfig::gc_deadline_ms`]: 30 days.
const GC_DEADLINE_MS: u64 = 2_592_000_000;
/// Smaller checkpoints would cost more writes than they save.
const CHECKPOINT_BYTES_MIN: u64 = 64 << 10;

impl NodeConfig {
    /// The value of [`store`](NodeConfig::store) that turns offloading off where it is on by default.
    pub const STORE_NONE: &str = "none";
    /// The value of [`store`](NodeConfig::store) that names a folder of [`data_dir`](NodeConfig::data_dir).
    pub const STORE_LOCAL: &str = "local";

    /// Whether the history of streams is offloaded.
    pub fn has_store(&self) -> bool {
        self.store.as_deref().is_some_and(|store| store != Self::STORE_NONE)
    }

    /// The cores that are set, or else all that the process can use.
    pub(crate) fn cores(&self) -> usize {
        self.cores.unwrap_or_else(limits::usable_cores)
    }

    /// Gives `cores` its default, which depends on the formation and on `groups`.
    pub fn choose_cores(&mut self, formation: Formation) {
        let default = match formation {
            Formation::Alone => limits::usable_cores(),
            Formation::Member => limits::cores_of_member(limits::usable_cores(), self.new_groups(formation)),
        };
        self.cores.get_or_insert(default);
    }

    /// The size of the hot buffer, on all cores together.
    pub fn hot_bytes(&self) -> usize {
        let default = match self.data_dir {
            Some(_) => HOT_BYTES_LOGGED * self.cores(),
            None => Resources::of_process().memory_part(2).max(HOT_BYTES_MIN * self.cores()),
        };
        self.hot_bytes.unwrap_or(default)
    }

    /// Log bytes that stay on disk after they were offloaded. A local store is on the same disk, so a second copy of its bytes
    /// would make nothing faster.
    pub fn log_retain_bytes(&self) -> u64 {
        let default = if self.has_local_store() { LOG_SEGMENTS_MIN * self.segment_bytes } else { LOG_RETAIN_BYTES };
        self.log_retain_bytes.unwrap_or(default)
    }

    /// Grace period before a replaced object is deleted. It is short in a local store, where the object takes disk space.
    pub fn gc_grace_ms(&self) -> u64 {
        self.gc_grace_ms.unwrap_or(if self.has_local_store() { LOCAL_GC_GRACE_MS } else { GC_GRACE_MS })
    }

    /// The time within which deleted and trimmed data leaves the object store.
    pub fn gc_deadline_ms(&self) -> u64 {
        self.gc_deadline_ms.unwrap_or(GC_DEADLINE_MS.max(self.gc_grace_ms().saturating_mul(2)))
    }

    /// Groups of a node without data. A node that is alone leads all of them, and gains nothing from more groups than threads.
    pub(crate) fn new_groups(&self, formation: Formation) -> u32 {
        let default = if formation == Formation::Alone { self.cores() as u32 } else { GROUPS };
        self.groups.unwrap_or(default)
    }

    /// The zone of the node, or why its name is invalid.
    pub(crate) fn zone(&self) -> Result<Option<Zone>, String> {
        // Kubernetes sets the variable of a missing label to the empty text.
        self.zone.as_ref().filter(|name| **name != ZoneName::from("")).map(ZoneName::parse).transpose()
    }

    fn check_peers(&self) -> Result<(), String> {
        if self.peers.len() > PEERS_MAX {
            return Err(format!("peers must have at most {PEERS_MAX} addresses"));
        }
        if !self.peers.is_empty() && self.data_dir.is_none() {
            return Err("peers needs data_dir".to_owned());
        }
        for (position, address) in self.peers.iter().enumerate() {
            ursula_proto::check_host_and_port("peers", address)?;
            if self.peers[..position].contains(address) {
                return Err(format!("peers: \"{address}\" is given twice"));
            }
        }
        Ok(())
    }

    /// Whether the store is a directory, which may be on the disk of `data_dir`.
    pub(crate) fn has_directory_store(&self) -> bool {
        self.has_local_store() || self.store.as_deref().is_some_and(|url| url.starts_with("file://"))
    }

    fn has_local_store(&self) -> bool {
        self.store.as_deref() == Some(Self::STORE_LOCAL)
    }
}

/// How a node comes to belong to a cluster.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Formation {
    /// It is a cluster of its own.
    Alone,
    /// It goes on with the cluster that its data directory belongs to, or waits to be claimed by one.
    Member,
}

impl Settings for NodeConfig {
    const ENV_PREFIX: &'static str = "URSULA_NODE_";
    const TABLES: &'static [(&'static str, &'static [Setting])] = &[("", NodeConfig::SETTINGS)];

    fn check(&self) -> Result<(), String> {
        let rules = [
            (self.node_id > 0, "node_id must be at least 1".to_owned()),
            (
                self.feature_level_max.is_none_or(|level| FeatureLevel(level) >= FeatureLevel::FLOOR),
                format!(
                    "feature_level_max must be at least {0}: set it to {0} to keep the way back to {1} open, or remove it",
                    FeatureLevel::FLOOR,
                    ursula_proto::OLDEST_PEER
                ),
            ),
            ((1..=workers::COUNT_MAX).contains(&self.cores()), format!("cores must be 1 to {}", workers::COUNT_MAX)),
            (
                self.groups.is_none_or(|groups| (1..=GROUPS_MAX).contains(&groups)),
                format!("groups must be 1 to {GROUPS_MAX}"),
            ),
            (
                SEGMENT_BYTES.contains(&self.segment_bytes),
                format!("segment_bytes must be {} (24 MiB) to {} (1 GiB)", SEGMENT_BYTES.start(), SEGMENT_BYTES.end()),
            ),
            (
                self.checkpoint_bytes >= CHECKPOINT_BYTES_MIN,
                format!("checkpoint_bytes must be at least {CHECKPOINT_BYTES_MIN}"),
            ),
            (self.log_retain_entries >= 1, "log_retain_entries must be at least 1".to_owned()),
            (
                self.data_dir.is_some() || self.hot_bytes() / self.cores().max(1) >= HOT_BYTES_MIN,
                format!("hot_bytes must be at least {HOT_BYTES_MIN} (32 MiB) for each core without data_dir"),
            ),
            (
                !self.in_memory || self.data_dir.is_none(),
                "in_memory contradicts data_dir: remove one of them".to_owned(),
            ),
            (!self.has_store() || self.data_dir.is_some(), "store needs data_dir".to_owned()),
            (
                self.log_retain_bytes() >= LOG_SEGMENTS_MIN * self.segment_bytes,
                format!("log_retain_bytes must be at least {LOG_SEGMENTS_MIN} times segment_bytes"),
            ),
            (
                OFFLOAD_BYTES.contains(&self.offload_bytes),
                format!("offload_bytes must be {} (64 KiB) to {} (64 MiB)", OFFLOAD_BYTES.start(), OFFLOAD_BYTES.end()),
            ),
            (self.offload_interval_ms >= 1, "offload_interval_ms must be at least 1".to_owned()),
            (
                self.offload_memory_bytes as u64 >= OFFLOAD_MEMORY_FACTOR * self.offload_bytes,
                format!("offload_memory_bytes must be at least {OFFLOAD_MEMORY_FACTOR} times offload_bytes"),
            ),
            (self.cache_bytes >= CACHE_BYTES_MIN, format!("cache_bytes must be at least {CACHE_BYTES_MIN} (16 MiB)")),
            (
                STORE_READS.contains(&self.store_reads_max),
                format!("store_reads_max must be {} to {}", STORE_READS.start(), STORE_READS.end()),
            ),
            (
                STORE_OBJECT_BYTES.contains(&self.store_object_bytes),
                format!(
                    "store_object_bytes must be {} (1 MiB) to {} (512 MiB)",
                    STORE_OBJECT_BYTES.start(),
                    STORE_OBJECT_BYTES.end()
                ),
            ),
            (self.erase_deadline_ms >= 1000, "erase_deadline_ms must be at least 1000".to_owned()),
            (self.gc_interval_ms >= 1, "gc_interval_ms must be at least 1".to_owned()),
            (
                self.gc_deadline_ms.is_none_or(|deadline| deadline > self.gc_grace_ms()),
                format!(
                    "gc_deadline_ms must be more than gc_grace_ms, {}: replaced objects stay that long",
                    self.gc_grace_ms()
                ),
            ),
        ];
        rules.into_iter().find(|(holds, _)| !holds).map_or(Ok(()), |(_, rule)| Err(rule))?;
        self.zone()?;
        self.check_peers()?;
        self.cluster_tls().check()?;
        StoreLocation::of(self).map(drop)
    }

    fn memory_bytes(&self) -> Option<usize> {
        self.memory_bytes
    }

    fn check_files(&self) -> Result<(), String> {
        if let Some(path) = self.data_dir.as_ref().filter(|path| path.is_file()) {
            return Err(format!("data_dir {} is a file, and must be a directory", path.display()));
        }

        ClusterTls::load(&self.cluster_tls())?;
        OperationsToken::load(self.operations_token_file.as_deref())?;
        Ok(())
    }

    fn check_risks(&self) -> Result<(), String> {
        self.refuse_risks()
    }

    fn warnings(&self) -> Vec<String> {
        Resources::of_process().memory_warning(&self.memory_budgets()).into_iter().collect()
    }
}
