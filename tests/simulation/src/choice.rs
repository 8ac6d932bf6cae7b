//! The load, the faults and the accident of a simulation, by name. Without names, the last digits of the seed choose them.

use std::ops::Range;

use clap::ValueEnum;

use crate::nemesis::Kind;

/// Seeds with these last digits have [`Load::Features`], unless they end with a restore.
const FEATURE_DIGITS: [u64; 3] = [4, 7, 9];
/// Seeds with this last digit have [`Load::Zones`].
const ZONE_DIGIT: u64 = 5;
/// Seeds with these last two digits have [`Load::Finding`].
const FINDING_DIGITS: Range<u64> = 35..50;
/// Seeds with these last two digits have [`Load::Parallel`].
const PARALLEL_DIGITS: Range<u64> = 50..65;
/// Seeds with these last two digits have [`Load::Times`].
const TIMES_DIGITS: Range<u64> = 56..59;
/// Seeds with these last two digits have [`Load::Erasures`].
const ERASURE_DIGITS: Range<u64> = 65..95;
/// Seeds with these last two digits have [`Load::Chats`] and [`Load::OldPacks`].
const CHAT_DIGITS: [u64; 5] = [16, 18, 23, 28, 96];
/// Seeds with these last two digits have [`Load::Timers`].
const TIMER_DIGITS: [u64; 8] = [11, 12, 15, 41, 52, 83, 98, 99];
/// Seeds with these last two digits have [`Load::Forks`].
const FORK_DIGITS: [u64; 4] = [40, 62, 70, 81];
/// Seeds whose last two digits are a multiple of this have [`Load::OldPacks`], but not the long ones with features.
const OLD_PACKS_EVERY: u64 = 3;
/// Seeds with these last two digits start with [`AccidentKind::LastingFault`].
const LASTING_DIGITS: Range<u64> = 30..34;
/// Seeds with these last two digits start with [`AccidentKind::UnreadableTables`].
const UNREADABLE_DIGITS: Range<u64> = 20..22;
/// Seeds with these last two digits have only [`AccidentKind::CorrectedClocks`].
const CORRECTION_DIGITS: [u64; 2] = [13, 61];

/// Every 200th seed starts with an accident.
const ACCIDENT_EVERY: u64 = 200;
/// The first seed with an accident.
const ACCIDENT_FIRST: u64 = 100;
/// The accidents that these seeds take in turn.
const ACCIDENTS: [AccidentKind; 5] = [
    AccidentKind::OlderCopies,
    AccidentKind::FollowerDiskHangs,
    AccidentKind::LeaderDiskHangs,
    AccidentKind::Clocks,
    AccidentKind::AllDisksHang,
];

/// What the flags name. The seed draws everything else.
#[derive(Debug, Clone, Default, clap::Args)]
pub struct Choice {
    /// The load. Without --load and --accident, the last digits of the seed choose both.
    #[arg(long = "load", value_name = "LOAD", value_enum, value_delimiter = ',')]
    pub(crate) loads: Vec<Load>,
    /// An accident before the other faults.
    #[arg(long, value_enum)]
    pub(crate) accident: Option<AccidentKind>,
    /// The fault of the accident lasting-fault. Without it, the seeds take all in turn.
    #[arg(long, value_enum)]
    pub(crate) lasting: Option<LastingFault>,
    /// Only these kinds of faults, instead of those that the seed draws.
    #[arg(long, value_enum, value_delimiter = ',')]
    pub(crate) faults: Vec<Kind>,
}

/// A part of the load, or of the cluster that it needs.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub(crate) enum Load {
    /// Only writers and readers of single streams, which every simulation has.
    Plain,
    /// An object store, also if the seed draws none.
    Store,
    /// Five nodes and a spare one in three zones.
    Zones,
    /// Readers of many streams, states, subscriptions and quotas.
    Features,
    /// Last messages, filters, searches and lists.
    Finding,
    /// Deletions, undeletes and erasures.
    Erasures,
    /// Reads by time and offset of records that leave the log for the object store, with slow disk calls.
    Times,
    /// Appends as lines of one request; with features, also leases for single streams.
    Parallel,
    /// With a store and no accident: small objects, and feature level 2 until just before the faults.
    OldPacks,
    /// Reads of old messages of chats that span many objects.
    Chats,
    /// Timers that are set, replaced, cancelled, renewed and replayed.
    Timers,
    /// Chains of forks with trims, deletions and undeletes; an object store, and a restore at the end.
    Forks,
}

/// A common accident in a healthy cluster.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub(crate) enum AccidentKind {
    /// Nodes get older copies of their data directories, one after the other.
    OlderCopies,
    /// The disk of a follower hangs.
    FollowerDiskHangs,
    /// The disk of a leader hangs.
    LeaderDiskHangs,
    /// All disks hang.
    AllDisksHang,
    /// Clocks of nodes jump, one after the other.
    Clocks,
    /// A node starts with a wrong clock, and must lead.
    WrongClockAtStart,
    /// Leaders are killed, one after the other.
    Failovers,
    /// Only a node that is unfit to lead has the whole log.
    UnfitSurvivor,
    /// A leader loses data while one follower is unfit to lead, and the other needs a snapshot.
    DamagedLeader,
    /// Bits flip in records that a follower has applied, and has no reason to read again.
    DamagedRecords,
    /// A follower misses trims and compaction while a gateway reads from it.
    LaggingFollower,
    /// One fault stays in place, and tokens must go on flowing.
    LastingFault,
    /// The tables of one node become unreadable, with odd seeds those of two, and an operator repairs them.
    UnreadableTables,
    /// The whole cluster is away for five minutes, and idle timers must mark only the dead run.
    Outage,
    /// The clocks of one node, of all nodes or of a single server are wrong by a year, and are corrected.
    CorrectedClocks,
}

/// A single fault that stays in place. Its node is the one that leads most groups.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub enum LastingFault {
    /// The node is killed.
    Crash,
    /// All its messages wait once, for half a second.
    Pause,
    /// It is cut off from all hosts.
    SilentNode,
    /// Messages to it are lost.
    DeafNode,
    /// Messages from it are lost.
    MuteNode,
    /// It is cut off from one other node.
    NodeFromNode,
    /// It reaches only the gateways.
    NodeFromNodes,
    /// It reaches only the other nodes.
    NodeFromGateways,
    /// Its messages to the gateways are lost.
    MuteToGateways,
    /// A gateway reaches no node.
    GatewayFromNodes,
    /// The node and a gateway reach only each other and clients.
    Island,
    /// Syncs of its log are slow.
    SlowDisk,
    /// Syncs of its log hang.
    HungDisk,
}

impl Choice {
    pub(crate) fn lasting_fault(&self, seed: u64) -> LastingFault {
        let all = LastingFault::value_variants();
        self.lasting.unwrap_or(all[seed as usize % all.len()])
    }

    /// The loads and the accident of a seed.
    pub(crate) fn of(&self, seed: u64) -> (Vec<Load>, Option<AccidentKind>) {
        if !self.loads.is_empty() || self.accident.is_some() {
            return (self.loads.clone(), self.accident);
        }
        let has_features = FEATURE_DIGITS.contains(&(seed % 10));
        let has_chats = CHAT_DIGITS.contains(&(seed % 100));
        let loads = [
            (Load::Zones, seed % 10 == ZONE_DIGIT),
            (Load::Features, has_features),
            (Load::Finding, FINDING_DIGITS.contains(&(seed % 100))),
            (Load::Erasures, ERASURE_DIGITS.contains(&(seed % 100))),
            (Load::Parallel, PARALLEL_DIGITS.contains(&(seed % 100))),
            (Load::Times, TIMES_DIGITS.contains(&(seed % 100))),
            (Load::OldPacks, has_chats || !has_features && (seed % 100).is_multiple_of(OLD_PACKS_EVERY)),
            (Load::Chats, has_chats),
            (Load::Timers, TIMER_DIGITS.contains(&(seed % 100))),
            (Load::Forks, FORK_DIGITS.contains(&(seed % 100))),
        ];
        let accident = ACCIDENTS[(seed / ACCIDENT_EVERY) as usize % ACCIDENTS.len()];
        let loads = loads.into_iter().filter_map(|(load, is_chosen)| is_chosen.then_some(load));
        if LASTING_DIGITS.contains(&(seed % 100)) {
            return (loads.collect(), Some(AccidentKind::LastingFault));
        }
        if UNREADABLE_DIGITS.contains(&(seed % 100)) {
            return (loads.collect(), Some(AccidentKind::UnreadableTables));
        }
        if CORRECTION_DIGITS.contains(&(seed % 100)) {
            return (Vec::new(), Some(AccidentKind::CorrectedClocks));
        }
        (loads.collect(), (seed % ACCIDENT_EVERY == ACCIDENT_FIRST).then_some(accident))
    }

    /// The flags that name the same.
    pub fn flags(&self) -> Vec<String> {
        let loads = self.loads.iter().map(|load| flag("load", load));
        let accident = self.accident.iter().map(|accident| flag("accident", accident));
        let lasting = self.lasting.iter().map(|fault| flag("lasting", fault));
        loads.chain(accident).chain(lasting).chain(self.faults.iter().map(|kind| flag("faults", kind))).collect()
    }
}

fn flag(name: &str, value: &impl ValueEnum) -> String {
    format!("--{name}={}", value.to_possible_value().expect("no value is hidden").get_name())
}
