//! The flags that name what is simulated, and the names of loads, accidents and their cases.

use clap::ValueEnum;
use clap::builder::{PossibleValue, PossibleValuesParser};
use rand::rngs::StdRng;
use rand::seq::IndexedRandom as _;

use crate::nemesis::Kind;
use crate::profile::{Profile, Setup};

/// What the flags name. The seed draws everything else.
#[derive(Debug, Clone, Default, clap::Args)]
pub struct Choice {
    /// The profile of all seeds. Without --profile, --load and --accident, the seeds take all profiles in turn.
    #[arg(long, value_enum, conflicts_with_all = ["loads", "accident"])]
    profile: Option<Profile>,
    /// Exactly these loads, instead of a profile.
    #[arg(long = "load", value_name = "LOAD", value_enum, value_delimiter = ',')]
    loads: Vec<Load>,
    /// An accident before the other faults.
    #[arg(long, value_enum)]
    accident: Option<AccidentKind>,
    /// The case of the accident, instead of one that the seed draws.
    #[arg(long = "case", alias = "lasting", value_name = "CASE", value_parser = case_names(), value_delimiter = ',')]
    cases: Vec<String>,
    /// Only these kinds of faults, instead of those that the seed draws.
    #[arg(long, value_enum, value_delimiter = ',')]
    faults: Vec<Kind>,
}

/// A part of the load, or of the cluster that it needs.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub(crate) enum Load {
    /// Only writers and readers of single streams, which every simulation has.
    Plain,
    /// An object store, also if the seed draws none.
    Store,
    /// An object store, the loss of all nodes at the end, and a restore.
    Restore,
    /// An object store, a copy that follows it, and at the end a move to a cluster with another number of groups.
    Move,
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
    /// With a store and no accident: small objects, and feature level 4 until just before the faults.
    Upgrade,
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
    /// A follower loses its log, and refuses to start.
    LostLog,
    /// A follower misses trims and compaction while a gateway reads from it.
    LaggingFollower,
    /// One fault stays in place, and tokens must go on flowing.
    LastingFault,
    /// The tables of one node or two become unreadable, and an operator repairs them.
    UnreadableTables,
    /// The whole cluster is away for five minutes, and idle timers must mark only the dead run.
    Outage,
    /// The clocks of one node, of all nodes or of a single server are wrong by a year, and are corrected.
    CorrectedClocks,
    /// Eight groups get shared requests, whose syncs and frames are counted. Then a leader is killed or drained.
    SharedRequests,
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

/// What is away when clients cannot write at all.
#[derive(Debug, Clone, Copy, ValueEnum)]
pub enum Outage {
    /// All nodes are killed.
    Nodes,
    /// All processes are killed, and the nodes are back long before the gateways.
    LateGateways,
    /// All gateways are killed.
    Gateways,
    /// No node or gateway reaches another.
    Network,
    /// The nodes reach only the gateways.
    Quorum,
}

/// The nodes whose clocks are wrong.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub(crate) enum Scope {
    /// The leading one of three nodes has a wrong clock.
    OneNode,
    /// Three nodes and the gateways have wrong clocks.
    AllNodes,
    /// The only node and the gateways have wrong clocks.
    SingleServer,
}

/// How a clock is wrong.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub enum Direction {
    /// The wrong clocks are ahead.
    Ahead,
    /// The wrong clocks are behind.
    Behind,
}

/// How a clock becomes wrong, and right again.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub(crate) enum ClockChange {
    /// The clocks of running processes are stepped.
    Steps,
    /// The processes restart with another time.
    Restarts,
}

impl Choice {
    /// The loads, the accident and the faults of a seed.
    pub(crate) fn setup(&self, seed: u64, random: &mut StdRng) -> Setup {
        let has_profile = self.loads.is_empty() && self.accident.is_none();
        let mut setup = if has_profile {
            self.profile.unwrap_or(Profile::of(seed)).draw(random)
        } else {
            Setup { loads: self.loads.clone(), accident: self.accident, faults: Vec::new() }
        };

        if !self.faults.is_empty() {
            setup.faults.clone_from(&self.faults);
        }
        setup
    }

    /// The case of this type that the flags name, or else a random one.
    pub(crate) fn case<T: ValueEnum>(&self, random: &mut StdRng) -> T {
        let drawn = T::value_variants().choose(random).expect("there are cases").clone();
        let named = self.cases.iter().find_map(|name| T::from_str(name, false).ok());
        named.unwrap_or(drawn)
    }

    /// A named case that the named accident does not have.
    pub fn foreign_case(&self) -> Option<&str> {
        let own = match self.accident? {
            AccidentKind::LastingFault => names::<LastingFault>(),
            AccidentKind::Outage => names::<Outage>(),
            AccidentKind::WrongClockAtStart => names::<Direction>(),
            AccidentKind::CorrectedClocks => [names::<Scope>(), names::<Direction>(), names::<ClockChange>()].concat(),
            _ => Vec::new(),
        };

        self.cases.iter().map(String::as_str).find(|case| !own.iter().any(|known| known.matches(case, false)))
    }

    /// The flags that name the same.
    pub fn flags(&self) -> Vec<String> {
        let mut flags = Vec::new();
        flags.extend(self.profile.iter().map(|profile| flag("profile", profile)));
        flags.extend(self.loads.iter().map(|load| flag("load", load)));
        flags.extend(self.accident.iter().map(|accident| flag("accident", accident)));
        flags.extend(self.cases.iter().map(|case| format!("--case={case}")));
        flags.extend(self.faults.iter().map(|kind| flag("faults", kind)));
        flags
    }
}

fn flag(name: &str, value: &impl ValueEnum) -> String {
    format!("--{name}={}", value.to_possible_value().expect("no value is hidden").get_name())
}

fn names<T: ValueEnum>() -> Vec<PossibleValue> {
    T::value_variants().iter().filter_map(T::to_possible_value).collect()
}

fn case_names() -> PossibleValuesParser {
    let all =
        [names::<LastingFault>(), names::<Outage>(), names::<Scope>(), names::<Direction>(), names::<ClockChange>()];
    PossibleValuesParser::new(all.concat())
}
