//! The messages for undeleting, erasing and purging.

use prost::Message;

use super::Key;
use super::field::{fields, message};
use crate::{Millis, StreamKind, verb};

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
}

fields! {
    verb::PurgeStep as PurgeStep: step_into_wire, step_from_wire;
}

fn step_into_wire(step: verb::PurgeStep) -> PurgeStep {
    let (step, Millis(purge)) = match step {
        verb::PurgeStep::Begin => (1, Millis(0)),
        verb::PurgeStep::End(purge) => (2, purge),
        verb::PurgeStep::Mark(purge) => (3, purge),
        verb::PurgeStep::MarkWithStore(purge) => (4, purge),
        verb::PurgeStep::Rewritten(purge) => (5, purge),
        verb::PurgeStep::Deleted(purge) => (6, purge),
    };
    PurgeStep { step, purge }
}

fn step_from_wire(PurgeStep { step, purge }: PurgeStep) -> Option<verb::PurgeStep> {
    Some(match (step, Millis(purge)) {
        (1, Millis(0)) => verb::PurgeStep::Begin,
        (2, purge) => verb::PurgeStep::End(purge),
        (3, purge) => verb::PurgeStep::Mark(purge),
        (4, purge) => verb::PurgeStep::MarkWithStore(purge),
        (5, purge) => verb::PurgeStep::Rewritten(purge),
        (6, purge) => verb::PurgeStep::Deleted(purge),
        _ => return None,
    })
}
