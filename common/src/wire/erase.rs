//! The messages for undeleting, erasing and purging.

use prost::Message;

use super::Key;
use super::field::{fields, message};
use crate::{Fingerprints, Millis, PackSet, StreamKind, verb};

message! {
    Incarnation = verb::Incarnation {
        key: Key = 1 (message, required),
        id: u64 = 2 (uint64),
    } if |incarnation| matches!(incarnation.key.name.kind(), StreamKind::Client | StreamKind::Companion)
}

message! {
    EraseUnchanged = verb::EraseUnchanged {
        stream: Incarnation = 1 (message, required),
        attributes_tag: Option<u64> = 2 (fixed64, optional),
        tail: Option<u64> = 3 (uint64, optional),
    }
}

/// The message for [`verb::PurgeStep`].
#[derive(Clone, Copy, PartialEq, Message)]
pub struct PurgeStep {
    /// The number of the step.
    #[prost(uint32, tag = 1)]
    pub step: u32,
    /// The number of the purge.
    #[prost(uint64, tag = 2)]
    pub purge: u64,
    /// See [`verb::StoreReport`].
    #[prost(bool, tag = 3)]
    pub keeps_versions: bool,
    /// See [`verb::StoreReport`].
    #[prost(uint64, tag = 4)]
    pub postponed_by: u64,
}

/// The message for [`verb::Op::RequestErasure`].
#[derive(Clone, PartialEq, Message)]
pub struct RequestErasure {
    /// See [`Fingerprints::encode`].
    #[prost(uint32, repeated, tag = 1)]
    pub erased: Vec<u32>,
}

message! {
    MarkErasure = verb::MarkErasure {
        purge: u64 = 1 (uint64),
        erased: Vec<u32> = 2 (uint32, repeated),
    }
}

/// The message for [`verb::GarbageStep`].
#[derive(Clone, PartialEq, Message)]
pub struct GarbageStep {
    /// The number of the step.
    #[prost(uint32, tag = 1)]
    pub step: u32,
    /// See [`PackSet::encode`].
    #[prost(uint64, repeated, tag = 2)]
    pub packs: Vec<u64>,
    /// The number of a round.
    #[prost(uint64, tag = 3)]
    pub round: u64,
}

fields! {
    verb::PurgeStep as PurgeStep: step_into_wire, step_from_wire;
    verb::GarbageStep as GarbageStep: garbage_into_wire, garbage_from_wire;
    Fingerprints as Vec<u32>: |erased| erased.encode(), |numbers| Fingerprints::decode(&numbers);
}

fn step_into_wire(step: verb::PurgeStep) -> PurgeStep {
    let (step, Millis(purge)) = match step {
        verb::PurgeStep::Begin => (1, Millis(0)),
        verb::PurgeStep::End(purge) => (2, purge),
        verb::PurgeStep::Mark(purge) => (3, purge),
        verb::PurgeStep::MarkWithStore(purge) => (4, purge),
        verb::PurgeStep::Rewritten(purge) => (5, purge),
        verb::PurgeStep::Deleted(purge) => (6, purge),
        verb::PurgeStep::EndWith(Millis(purge), verb::StoreReport { keeps_versions, postponed_by }) => {
            return PurgeStep { step: 7, purge, keeps_versions, postponed_by: postponed_by.0 };
        }
    };
    PurgeStep { step, purge, ..PurgeStep::default() }
}

fn step_from_wire(PurgeStep { step, purge, keeps_versions, postponed_by }: PurgeStep) -> Option<verb::PurgeStep> {
    let report = verb::StoreReport { keeps_versions, postponed_by: Millis(postponed_by) };

    Some(match (step, Millis(purge)) {
        (1, Millis(0)) => verb::PurgeStep::Begin,
        (2, purge) => verb::PurgeStep::End(purge),
        (3, purge) => verb::PurgeStep::Mark(purge),
        (4, purge) => verb::PurgeStep::MarkWithStore(purge),
        (5, purge) => verb::PurgeStep::Rewritten(purge),
        (6, purge) => verb::PurgeStep::Deleted(purge),
        (7, purge) => verb::PurgeStep::EndWith(purge, report),
        _ => return None,
    })
}

fn garbage_into_wire(step: verb::GarbageStep) -> GarbageStep {
    let empty = GarbageStep::default();
    match step {
        verb::GarbageStep::Suspect(packs) => GarbageStep { step: 1, packs: packs.encode(), ..empty },
        verb::GarbageStep::Select => GarbageStep { step: 2, ..empty },
        verb::GarbageStep::EndRound { round, left } => GarbageStep { step: 3, packs: left.encode(), round },
        verb::GarbageStep::Postpone(packs) => GarbageStep { step: 4, packs: packs.encode(), ..empty },
    }
}

fn garbage_from_wire(GarbageStep { step, packs, round }: GarbageStep) -> Option<verb::GarbageStep> {
    let packs = PackSet::decode(&packs)?;
    Some(match step {
        1 => verb::GarbageStep::Suspect(packs),
        2 => verb::GarbageStep::Select,
        3 => verb::GarbageStep::EndRound { round, left: packs },
        4 => verb::GarbageStep::Postpone(packs),
        _ => return None,
    })
}
