//! Kinds of faults. Important ones are listed several times.

use clap::ValueEnum;
use rand::RngExt as _;
use rand::rngs::StdRng;
use rand::seq::IndexedRandom as _;

use crate::plan::Plan;

/// Size of a small selection.
const FEW: usize = 4;

/// A kind of fault.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub(crate) enum Kind {
    Kill,
    PowerLoss,
    PowerLossOfMost,
    CrashAtCall,
    CrashAfterCheckpoint,
    FailCall,
    PartitionNodes,
    Isolate,
    PartitionGateway,
    OneWay,
    OldLeader,
    Delay,
    SlowLink,
    SlowDisk,
    FullDisk,
    Clock,
    Island,
    JumpIsolatedClocks,
    KillGateway,
    Drain,
    Members,
    Damage,
    /// Unless it is named: only where nodes have zones, and there always.
    LoseZone,
    /// Unless it is named: only with the load `times`, and there always.
    SlowCalls,
    /// Unless it is named: only in a ninth of the seeds, and there beside each other fault.
    UnreadableSectors,
    /// Only if it is named: all gateways restart with clocks that stay 4 s ahead.
    GatewayClocksAhead,
}

impl Kind {
    pub(super) const ALL: [Kind; 38] = [
        Kind::Kill,
        Kind::PowerLoss,
        Kind::PowerLoss,
        Kind::PowerLossOfMost,
        Kind::PowerLossOfMost,
        Kind::CrashAtCall,
        Kind::CrashAtCall,
        Kind::CrashAtCall,
        Kind::CrashAfterCheckpoint,
        Kind::CrashAfterCheckpoint,
        Kind::FailCall,
        Kind::FailCall,
        Kind::PartitionNodes,
        Kind::PartitionNodes,
        Kind::PartitionNodes,
        Kind::Isolate,
        Kind::PartitionGateway,
        Kind::OneWay,
        Kind::OldLeader,
        Kind::OldLeader,
        Kind::OldLeader,
        Kind::Delay,
        Kind::Delay,
        Kind::SlowLink,
        Kind::SlowDisk,
        Kind::FullDisk,
        Kind::Clock,
        Kind::Island,
        Kind::Island,
        Kind::JumpIsolatedClocks,
        Kind::JumpIsolatedClocks,
        Kind::KillGateway,
        Kind::Drain,
        Kind::Members,
        Kind::Members,
        Kind::Damage,
        Kind::Damage,
        Kind::Damage,
    ];

    /// The kinds of a simulation, unless they are named: all in a quarter of simulations, about half in another quarter, else a few.
    /// Fewer kinds meet each other more often (Groce et al.: Swarm Testing).
    pub(super) fn some(random: &mut StdRng, plan: &Plan) -> Vec<Kind> {
        if !plan.faults.is_empty() {
            return plan.faults.clone();
        }
        let kinds: Vec<&[Kind]> = Kind::ALL.chunk_by(PartialEq::eq).collect();
        let count = match random.random_range(0..4) {
            0 => kinds.len(),
            1 => kinds.len() / 2,
            _ => random.random_range(1..=FEW),
        };
        let mut some: Vec<Kind> = kinds.sample(random, count).copied().flatten().copied().collect();
        if plan.has_zones {
            some.extend(vec![Kind::LoseZone; some.len().div_ceil(3)]);
        }
        if plan.load.times {
            some.extend(vec![Kind::SlowCalls; some.len()]);
        }
        some
    }
}
