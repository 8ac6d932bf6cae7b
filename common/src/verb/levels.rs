//! The feature level that each op needs.

use super::Op;
use crate::{Check, FeatureLevel};

impl Op {
    /// The level that the cluster needs before a gateway sends this op, and before a leader proposes it.
    pub fn feature_level(&self) -> FeatureLevel {
        match self {
            Op::Create(create) if create.trimmed_bytes > 0 => FeatureLevel::FIFTH,
            Op::Append(append) if append.expected_check != Check::NONE => FeatureLevel::FIFTH,
            Op::BeginLevelFive | Op::CountTraffic(_) | Op::ChangeRetention(_) => FeatureLevel::FIFTH,
            _ => FeatureLevel::FLOOR,
        }
    }
}
