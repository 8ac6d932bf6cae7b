//! What a seed determines before the simulation starts.

mod clocks;
mod history;
mod reads;
mod timers;

use std::time::Duration;

use rand::rngs::StdRng;
use rand::seq::IndexedRandom as _;
use rand::{RngExt as _, SeedableRng as _};
use ursula_soak::{DeletionOptions, FeatureOptions, LoadOptions};
use ursula_storage_node::Work;

use crate::choice::{AccidentKind, Choice, Direction, LastingFault, Load, Outage};
use crate::clock;
use crate::nemesis::Kind;
use crate::profile::Setup;
pub(crate) use clocks::WrongClocks;
pub(crate) use timers::OUTAGE;

/// Duration of other faults after an accident, which takes long itself.
const TIME_AFTER_ACCIDENT: Duration = Duration::from_secs(2);
/// The default `op_timeout_ms` of a gateway, which outlasts an election and a slow disk call.
const OP_TIMEOUT_MS: u64 = 10_000;

/// The zones that nodes take in turn.
pub(crate) const ZONES: [&str; 3] = ["a", "b", "c"];

/// The plan of a simulation.
#[derive(Debug, Clone)]
pub struct Plan {
    /// Determines everything.
    pub seed: u64,
    /// Initial nodes of the cluster.
    pub nodes: u64,
    /// Nodes that may join later.
    pub spares: u64,
    /// Whether nodes have zones.
    pub has_zones: bool,
    /// Gateways.
    pub gateways: usize,
    /// Threads of each gateway that serve only lanes.
    pub lane_threads: usize,
    /// Groups with streams.
    pub groups: u32,
    /// Cores of each node.
    pub cores: usize,
    /// Whether the second node has one core more.
    pub has_unequal_cores: bool,
    /// Hot buffer of each core.
    pub ring_bytes: usize,
    /// Size of a segment of the log.
    pub segment_bytes: u64,
    /// Bytes of log after which a checkpoint is due.
    pub checkpoint_log_bytes: u64,
    /// Entries that a checkpoint leaves in the log.
    pub entries_kept: u64,
    /// Memory for log entries.
    pub recent_bytes: usize,
    /// Whether replicas have almost no memory for streams, so that they read, flush and merge tables all the time.
    pub has_tiny_tables: bool,
    /// Whether the first node keeps the cluster at feature level 4 until a fault restarts it.
    pub holds_level: bool,
    /// Whether sectors become unreadable beside each other fault.
    pub has_bad_sectors: bool,
    /// Whether subscriptions begin to sweep with their second open stream.
    pub sweeps_early: bool,
    /// Minimum latency of a message.
    pub latency_min: Duration,
    /// Maximum latency of a message.
    pub latency_max: Duration,
    /// Maximum latency of a disk write.
    pub disk_max: Duration,
    /// Timeout of an op in a gateway.
    pub op_timeout_ms: u64,
    /// The budget of a scan in a gateway.
    pub scan_bytes_max: usize,
    /// An accident before the other faults.
    pub accident: Option<Accident>,
    /// The kinds of faults, if they are named.
    pub(crate) faults: Vec<Kind>,
    /// Duration of the faults.
    pub time: Duration,
    /// The load.
    pub load: LoadOptions,
    /// Offloading, if it is on.
    pub packs: Option<Packs>,
    /// The loss of all nodes at the end, if there is one.
    pub loss: Option<Loss>,
    /// Erasures, if the load has them.
    pub erasures: Option<Erasures>,
}

/// How erasures meet faults.
#[derive(Debug, Clone, Copy)]
pub struct Erasures {
    /// The `erase_deadline_ms` of the nodes.
    pub deadline_ms: u64,
    /// Time before the first fault. A purge needs all nodes, so this decides which of its stages the faults reach.
    pub calm: Duration,
}

/// Disk calls that hang: all of them, or only those of the log.
const HANGING: [&[Work]; 2] = [&[Work::Log, Work::Read, Work::Other], &[Work::Log]];

/// A common accident in a healthy cluster.
#[derive(Debug, Clone, Copy)]
pub enum Accident {
    /// Disk calls hang.
    Hang {
        /// Which disks.
        disks: Disks,
        /// Which calls.
        works: &'static [Work],
        /// How long.
        time: Duration,
    },
    /// Nodes are restored from older copies of their data directories, one after the other.
    OlderCopies,
    /// Clocks of nodes jump, one after the other.
    Clocks,
    /// A node starts with a wrong clock, and must lead.
    WrongClockAtStart(Direction),
    /// Leaders are killed, one after the other.
    Failovers,
    /// Only a node that is unfit to lead has the whole log.
    UnfitSurvivor,
    /// A leader loses data while one follower is unfit to lead, and the other needs a snapshot.
    DamagedLeader,
    /// Bits flip in records that a follower has applied, and has no reason to read again.
    DamagedRecords,
    /// A follower loses its log, and refuses to start.
    LostLog,
    /// A follower misses trims and compaction while a gateway reads from it.
    LaggingFollower,
    /// One fault stays in place, and tokens must go on flowing.
    Lasting(LastingFault),
    /// The tables of one node or two become unreadable, and an operator repairs them.
    UnreadableTables {
        /// The number of these nodes.
        nodes: usize,
    },
    /// The whole cluster is away for five minutes.
    Outage(Outage),
    /// Clocks are wrong by a year, and are corrected.
    CorrectedClocks(WrongClocks),
    /// Shared requests must be cheap, and leadership must settle under them.
    SharedRequests,
}

/// A selection of disks.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Disks {
    /// The disk of the node that leads most groups.
    OfLeader,
    /// The disk of another node.
    OfFollower,
    /// The disks of all nodes.
    All,
}

/// All nodes and their disks are lost. Another cluster restores the streams from the object store.
#[derive(Debug, Clone, Copy)]
pub struct Loss {
    /// Whether clients write meanwhile. Otherwise everything is offloaded before.
    pub under_load: bool,
    /// Whether it is a planned move instead: see `moving.rs`.
    pub is_move: bool,
    /// Nodes of the new cluster.
    pub nodes: u64,
    /// Groups with streams of the new cluster.
    pub groups: u32,
    /// How often the restore is killed and started again.
    pub kills: u32,
    /// Whether PUTs of the lost nodes arrive late.
    pub late_puts: bool,
    /// Whether nodes and the object store have faults during the restore.
    pub faults: bool,
}

/// How bytes are offloaded.
#[derive(Debug, Clone, Copy)]
pub struct Packs {
    /// Offloads after this many bytes.
    pub bytes: u64,
    /// Offloads after this time.
    pub interval: Duration,
    /// Segments of the log that are kept although they are offloaded.
    pub log_segments: u64,
    /// Memory for bytes from the object store.
    pub cache_bytes: usize,
    /// Percentage of calls with a fault.
    pub faults_percent: u32,
    /// Duration of an outage.
    pub away: Duration,
    /// Size of merged objects.
    pub object_bytes: u64,
    /// Whether the first node keeps the cluster at feature level 4 until it restarts, just before the faults.
    pub upgrades: bool,
}

impl Plan {
    /// The plan of a seed, with the profile whose turn it is.
    pub fn of(seed: u64) -> Plan {
        Plan::new(seed, &Choice::default())
    }

    /// The plan of a seed. It is the same whether its profile is named or taken in turn.
    pub fn new(seed: u64, choice: &Choice) -> Plan {
        // Named loads and cases replace drawn ones, and must not change the rest of the plan.
        let mut names = StdRng::seed_from_u64(seed ^ 0x5e70);
        let Setup { loads, accident, faults } = choice.setup(seed, &mut names);

        let mut random = StdRng::seed_from_u64(seed);
        let mut choose = |from: &[u64]| *from.choose(&mut random).expect("there is something to choose from");
        let nodes = choose(&[3, 3, 3, 5]);
        let has_zones = loads.contains(&Load::Zones);
        let latency_min = Duration::from_millis(choose(&[1, 1, 2, 4]));
        let load = LoadOptions {
            seed,
            slots: choose(&[4, 6, 8]) as usize,
            writers: choose(&[3, 4, 6]) as usize,
            followers: choose(&[0, 2, 3]) as usize,
            auditors: 1,
            probes: 2,
            lives: choose(&[0, 1, 1]) as usize,
            keepers: 0,
            lifetimes: 0,
            seekers: 0,
            times: false,
            chats: false,
            forks: loads.contains(&Load::Forks),
            parallel: loads.contains(&Load::Parallel),
            time_of_day: clock::time_of_day,
            offloaded: false,
            records_max: choose(&[40, 100, 1000]) as usize,
            rate: Some(choose(&[30, 60]) as f64),
            // Large records fill segments and memory.
            doublings: choose(&[0, 0, 4, 5]) as u32,
            planned_outage: Duration::ZERO,
            features: None,
            deletions: None,
            mail: false,
            timers: None,
        };
        let mut plan = Plan {
            seed,
            nodes: if has_zones { 5 } else { nodes },
            spares: 1,
            has_zones,
            gateways: choose(&[1, 2, 2]) as usize,
            lane_threads: choose(&[0, 1, 2]) as usize,
            groups: choose(&[1, 1, 2, 2, 3, 3, 8]) as u32,
            cores: choose(&[1, 1, 1, 2, 2, 4]) as usize,
            has_unequal_cores: choose(&[0, 0, 0, 1]) > 0,
            ring_bytes: choose(&[16 << 10, 64 << 10, 1 << 20]) as usize,
            // A snapshot stores up to 1 MiB of a stream in one record.
            segment_bytes: if load.doublings > 0 { 1 << 20 } else { choose(&[256 << 10, 512 << 10]) },
            checkpoint_log_bytes: choose(&[8 << 10, 32 << 10, 1 << 20]),
            entries_kept: choose(&[1, 32, 1000]),
            recent_bytes: choose(&[0, 0, 4 << 10, 1 << 20]) as usize,
            has_tiny_tables: choose(&[0, 1]) > 0,
            holds_level: choose(&[0, 0, 0, 0, 0, 0, 1]) > 0,
            has_bad_sectors: faults.is_empty() && choose(&[0, 0, 0, 0, 0, 0, 0, 0, 1]) > 0,
            sweeps_early: choose(&[0, 1, 1]) > 0,
            latency_min,
            latency_max: latency_min + Duration::from_millis(choose(&[2, 6, 20])),
            disk_max: Duration::from_micros(choose(&[500, 2000, 8000])),
            op_timeout_ms: choose(&[1500, 4000, 10_000]),
            scan_bytes_max: 64 << 20,
            accident: None,
            faults,
            time: Duration::from_secs(choose(&[3, 3, 4, 4, 5, 6, 6, 10])),
            load,
            packs: None,
            loss: None,
            erasures: None,
        };
        let is_move = loads.contains(&Load::Move);
        let needs_loss = loads.contains(&Load::Restore) || is_move || plan.load.forks;
        let needs_store = loads.contains(&Load::Store) || loads.contains(&Load::Chats) || needs_loss;
        plan.packs = (choose(&[0, 1]) > 0 || needs_store).then(|| Packs {
            bytes: choose(&[1 << 10, 8 << 10, 64 << 10]),
            interval: Duration::from_millis(choose(&[50, 200, 1000])),
            log_segments: choose(&[0, 1, 4]),
            cache_bytes: choose(&[64 << 10, 1 << 20, 16 << 20]) as usize,
            faults_percent: choose(&[0, 5, 15]) as u32,
            away: Duration::from_millis(choose(&[0, 500, 3000])),
            object_bytes: 1 << 20,
            upgrades: false,
        });
        if plan.packs.is_some() && (choose(&[0, 0, 1]) > 0 || needs_loss) {
            let faults = choose(&[0, 1]) > 0;
            plan.loss = Some(Loss {
                under_load: choose(&[0, 1]) > 0 && !is_move,
                is_move,
                nodes: if faults { 3 } else { choose(&[1, 2, 3]) },
                groups: choose(&[1, 2, 3, 4]) as u32,
                kills: choose(&[0, 1, 3]) as u32,
                late_puts: choose(&[0, 1]) > 0,
                faults,
            });
        }
        plan.load.keepers = choose(&[0, 1]) as usize;
        // If all nodes are lost under load, only streams with `ack=offloaded` must be complete.
        plan.load.offloaded = match (plan.packs, plan.loss) {
            (None, _) => false,
            (Some(_), Some(loss)) if loss.under_load => true,
            (Some(_), _) => choose(&[1, 0, 0]) > 0,
        };
        if loads.contains(&Load::Features) || loads.contains(&Load::Times) {
            plan.loss = None;
        }
        if let Some(accident) = accident {
            let time = Duration::from_secs(choose(&[40, 40, 60, 120]));
            let works = HANGING[choose(&[0, 1]) as usize];
            let hang = |disks| Accident::Hang { disks, works, time };
            plan.accident = Some(match accident {
                AccidentKind::OlderCopies => Accident::OlderCopies,
                AccidentKind::FollowerDiskHangs => hang(Disks::OfFollower),
                AccidentKind::LeaderDiskHangs => hang(Disks::OfLeader),
                AccidentKind::AllDisksHang => hang(Disks::All),
                AccidentKind::Clocks => Accident::Clocks,
                AccidentKind::WrongClockAtStart => Accident::WrongClockAtStart(choice.case(&mut names)),
                AccidentKind::Failovers => Accident::Failovers,
                AccidentKind::UnfitSurvivor => Accident::UnfitSurvivor,
                AccidentKind::DamagedLeader => Accident::DamagedLeader,
                AccidentKind::DamagedRecords => Accident::DamagedRecords,
                AccidentKind::LostLog => Accident::LostLog,
                AccidentKind::LaggingFollower => Accident::LaggingFollower,
                AccidentKind::UnreadableTables => Accident::UnreadableTables { nodes: names.random_range(1..=2) },
                AccidentKind::Outage => Accident::Outage(choice.case(&mut names)),
                AccidentKind::CorrectedClocks => Accident::CorrectedClocks(WrongClocks::draw(choice, &mut names)),
                AccidentKind::SharedRequests => Accident::SharedRequests,
                AccidentKind::LastingFault => Accident::Lasting(choice.case(&mut names)),
            });
            plan.loss = None;
            plan.time = TIME_AFTER_ACCIDENT;
            // Enough load for an accident, which takes long.
            plan.load =
                LoadOptions { lifetimes: 1, lives: 0, followers: 1, rate: Some(30.0), doublings: 0, ..plan.load };
            if accident == AccidentKind::AllDisksHang {
                plan.load.planned_outage = time;
            } else if accident == AccidentKind::Failovers {
                // An append that waits for the object store would take longer without any failover.
                (plan.op_timeout_ms, plan.load.offloaded) = (OP_TIMEOUT_MS, false);
            } else if matches!(accident, AccidentKind::UnfitSurvivor | AccidentKind::DamagedRecords) {
                // These need two nodes that lead no streams, and that have all of them.
                (plan.nodes, plan.groups) = (3, 1);
            } else if accident == AccidentKind::WrongClockAtStart {
                // One node must have the whole log of all streams.
                plan.nodes = 3;
                plan.groups = 1;
            }
        }
        if loads.contains(&Load::Features) {
            // Gateways publish the first states after 5 s.
            let calm = Duration::from_secs(choose(&[1, 2, 6]));
            let features = Some(FeatureOptions {
                calm,
                steady_clocks: choose(&[0, 1, 1]) > 0,
                small_windows: plan.sweeps_early && choose(&[0, 1]) > 0,
            });
            plan.gateways = choose(&[1, 2, 2, 2]) as usize;
            plan.groups = choose(&[1, 2, 2, 3]) as u32;
            // The other load makes room, so that these seeds do not take much longer.
            let (rate, followers) = (Some(10.0), plan.load.followers.min(1));
            plan.load =
                LoadOptions { features, rate, followers, auditors: 0, probes: 0, lives: 0, keepers: 0, ..plan.load };
        }
        if loads.contains(&Load::Erasures) {
            let calm = Duration::from_millis(choose(&[300, 700, 1500, 3000]));
            plan.erasures = Some(Erasures { deadline_ms: choose(&[1000, 2000, 4000]), calm });
            let offloaded = plan.loss.is_some_and(|loss| loss.under_load);
            let drafts = !plan.holds_level && !loads.contains(&Load::Upgrade);
            plan.load.deletions = Some(DeletionOptions { offloaded, drafts });
            plan.load.mail = plan.loss.is_some();
            // The other load makes room, so that these seeds do not take much longer.
            let (rate, followers) = (plan.load.rate.map(|rate| rate.min(20.0)), plan.load.followers.min(1));
            plan.load = LoadOptions { rate, followers, probes: 0, ..plan.load };
        }
        if loads.contains(&Load::Finding) {
            plan.scan_bytes_max = choose(&[1 << 10, 8 << 10, 64 << 20]) as usize;
            // The other load makes room, so that these seeds do not take much longer.
            let (rate, followers) = (plan.load.rate.map(|rate| rate.min(30.0)), plan.load.followers.min(1));
            plan.load = LoadOptions { seekers: 2, rate, followers, probes: 0, ..plan.load };
        }
        if loads.contains(&Load::Times) {
            plan = plan.with_times();
        }
        if loads.contains(&Load::Chats) {
            plan = plan.with_chats();
        }
        if loads.contains(&Load::Upgrade) && accident.is_none() && !plan.holds_level {
            plan = plan.with_upgrade();
        }
        if loads.contains(&Load::Timers) {
            plan = plan.with_timers();
        }
        if accident == Some(AccidentKind::Outage) {
            plan = plan.with_outage();
        }
        if let Some(Accident::CorrectedClocks(clocks)) = plan.accident {
            plan = plan.with_wrong_clocks(clocks);
        }
        if accident == Some(AccidentKind::LaggingFollower) {
            plan = plan.with_lagging_follower();
        }
        if accident == Some(AccidentKind::DamagedLeader) {
            // A follower soon needs a snapshot, whose bytes only the log has.
            plan = Plan { nodes: 3, groups: 1, checkpoint_log_bytes: 8 << 10, entries_kept: 1, packs: None, ..plan };
            plan.load.offloaded = false;
        }
        if accident == Some(AccidentKind::UnreadableTables) {
            // Tables are in files soon, and the whole replica needs no snapshot from a damaged one.
            plan = Plan { has_tiny_tables: true, holds_level: false, checkpoint_log_bytes: 8 << 10, ..plan };
            plan = Plan { nodes: 3, groups: 1, entries_kept: 1000, ..plan };
            plan.load = LoadOptions { rate: Some(10.0), probes: 1, lifetimes: 0, ..plan.load };
        }
        if accident == Some(AccidentKind::SharedRequests) {
            // On a slow network, a group has too few entries to co-locate.
            let latency = Duration::from_millis(1);
            plan = Plan { latency_min: latency, latency_max: 2 * latency, disk_max: latency, ..plan };
            // Nothing else may cause many syncs, or an election.
            plan = Plan { nodes: 3, groups: 8, has_zones: false, has_tiny_tables: false, packs: None, ..plan };
            plan = Plan { checkpoint_log_bytes: 1 << 20, entries_kept: 1000, recent_bytes: 1 << 20, ..plan };
            plan.load =
                LoadOptions { rate: Some(3.0), probes: 0, lifetimes: 0, keepers: 0, offloaded: false, ..plan.load };
        }
        if accident == Some(AccidentKind::LastingFault) {
            plan.gateways = 3;
            // The other load makes room for the live runs.
            plan.load = LoadOptions { rate: Some(10.0), probes: 1, ..plan.load };
        }
        plan
    }

    /// How many gateways the load uses. With a lasting fault, the last one has only live readers.
    pub(crate) fn loaded_gateways(&self) -> usize {
        self.gateways - usize::from(matches!(self.accident, Some(Accident::Lasting(_))))
    }

    /// Time between the start of the load and the first fault.
    pub(crate) fn calm(&self) -> Duration {
        let of_features = self.load.features.map(|features| features.calm);
        let of_upgrade = self.upgrades().then_some(history::TIME_BEFORE_UPGRADE);
        let of_timers = self.load.timers.map(|_| timers::TIME_BEFORE_FAULTS);
        of_features.max(self.erasures.map(|erasures| erasures.calm)).max(of_upgrade).max(of_timers).unwrap_or_default()
    }

    /// The plan of the new cluster after a loss.
    pub(crate) fn after(&self, loss: Loss) -> Plan {
        let seed = self.seed | 1 << 63;
        let packs = self.packs.map(|packs| Packs { upgrades: false, ..packs });
        Plan {
            seed,
            nodes: loss.nodes,
            groups: loss.groups + u32::from(loss.is_move && loss.groups == self.groups),
            packs,
            // Only a cluster with the latest feature level can take the offsets of new streams.
            holds_level: false,
            loss: None,
            accident: None,
            ..self.clone()
        }
    }

    /// The zone of a node, if nodes have zones.
    pub(crate) fn zone(&self, node: u64) -> Option<&'static str> {
        self.has_zones.then(|| ZONES[(node - 1) as usize % ZONES.len()])
    }

    /// Number of all nodes, including those that may join.
    pub fn machines(&self) -> u64 {
        self.nodes + self.spares
    }
}
