//! Converts the messages for undeleting, erasing and purging.

use super::field::{fields, messages};
use super::{GarbageStep, PurgeStep};
use crate::{Fingerprints, Millis, PackSet, StreamKind, verb};

messages! {
    Incarnation = verb::Incarnation { key, id }
        if |incarnation| matches!(incarnation.key.name.kind(), StreamKind::Client | StreamKind::Companion);

    EraseUnchanged = verb::EraseUnchanged { stream, attributes_tag, tail };

    MarkErasure = verb::MarkErasure { purge, erased };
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
