//! The profiles that seeds take in turn. A profile names what is simulated, and the seed draws everything else.

use clap::ValueEnum;
use rand::RngExt as _;
use rand::rngs::StdRng;
use rand::seq::IndexedRandom as _;

use crate::choice::{AccidentKind, Load};
use crate::nemesis::Kind;

/// A family of simulations that searches one part of the product.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub enum Profile {
    /// Writers and readers of single streams.
    Plain,
    /// An object store.
    Store,
    /// All nodes are lost at the end, and another cluster is restored from the store.
    Restore,
    /// Readers of many streams, states, subscriptions and quotas.
    Features,
    /// Only faults that lose what is not synced.
    Crashes,
    /// Deletions, undeletes and erasures.
    Erasures,
    /// Last messages, filters, searches and lists.
    Finding,
    /// Only faults that cut or slow links.
    Partitions,
    /// Five nodes in three zones.
    Zones,
    /// Appends as lines of one request.
    Parallel,
    /// Timers.
    Timers,
    /// Old messages in many objects.
    Chats,
    /// Erasures beside readers of many streams, states and subscriptions.
    ErasedFeatures,
    /// Only flipped bits, lost tables and restarts.
    Damage,
    /// Reads by time while records leave the log.
    Times,
    /// Chains of forks, and a restore.
    Forks,
    /// Erasures between the passes of a move to another number of groups.
    Moves,
    /// An accident before the other faults.
    Accidents,
}

/// What a profile or the flags name.
#[derive(Debug, Clone, Default)]
pub(crate) struct Setup {
    pub(crate) loads: Vec<Load>,
    pub(crate) accident: Option<AccidentKind>,
    /// Empty if the seed draws the kinds of faults.
    pub(crate) faults: Vec<Kind>,
}

/// The accidents that leave the cluster in a state for further faults, each with its weight. Hanging disks take long.
const ACCIDENTS: [(AccidentKind, u32); 9] = [
    (AccidentKind::LastingFault, 40),
    (AccidentKind::UnreadableTables, 20),
    (AccidentKind::CorrectedClocks, 20),
    (AccidentKind::SharedRequests, 5),
    (AccidentKind::OlderCopies, 1),
    (AccidentKind::Clocks, 1),
    (AccidentKind::FollowerDiskHangs, 1),
    (AccidentKind::LeaderDiskHangs, 1),
    (AccidentKind::AllDisksHang, 1),
];

impl Profile {
    /// The profile whose turn it is.
    pub(crate) fn of(seed: u64) -> Profile {
        let all = Profile::value_variants();
        all[(seed % all.len() as u64) as usize]
    }

    /// Draws a setup. Half of them have a second load, so that features meet each other.
    pub(crate) fn draw(self, random: &mut StdRng) -> Setup {
        let (loads, further_loads) = self.loads();
        let mut loads = loads.to_vec();
        if random.random_ratio(1, 2) {
            loads.extend(further_loads.choose(random));
        }

        let mut accident = None;
        if self == Profile::Accidents {
            let (drawn, _) = ACCIDENTS.choose_weighted(random, |(_, weight)| *weight).expect("there are accidents");
            accident = Some(*drawn);
        }

        Setup { loads, accident, faults: self.faults().to_vec() }
    }

    /// The loads that every seed has, and those of which it may draw one.
    fn loads(self) -> (&'static [Load], &'static [Load]) {
        use Load::*;

        match self {
            Profile::Plain | Profile::Crashes | Profile::Partitions | Profile::Damage => (&[], &[Upgrade]),
            Profile::Store => (&[Store], &[Upgrade, Parallel]),
            Profile::Restore => (&[Restore], &[Upgrade, Finding]),
            Profile::Features => (&[Features], &[Finding, Parallel, Timers]),
            Profile::Erasures => (&[Erasures], &[Upgrade, Restore, Timers]),
            Profile::Finding => (&[Finding], &[Upgrade, Features]),
            Profile::Zones => (&[Zones], &[Upgrade, Finding, Parallel, Erasures, Timers]),
            Profile::Parallel => (&[Parallel], &[Upgrade, Features]),
            Profile::Timers => (&[Timers], &[Upgrade, Restore, Finding, Parallel]),
            Profile::Chats => (&[Chats, Upgrade], &[]),
            Profile::ErasedFeatures => (&[Features, Erasures], &[]),
            Profile::Times => (&[Times], &[Features, Parallel]),
            Profile::Forks => (&[Forks], &[Upgrade, Finding, Parallel, Erasures]),
            Profile::Moves => (&[Move, Erasures], &[Upgrade, Finding, Parallel, Timers, Forks]),
            Profile::Accidents => (&[], &[]),
        }
    }

    fn faults(self) -> &'static [Kind] {
        use Kind::*;

        match self {
            Profile::Crashes => &[PowerLoss, PowerLossOfMost, CrashAtCall, CrashAfterCheckpoint, FailCall, SlowDisk],
            Profile::Partitions => &[OldLeader, PartitionNodes, PartitionGateway, OneWay, Island, Delay, SlowLink],
            Profile::Damage => &[Damage, Kill],
            _ => &[],
        }
    }
}
