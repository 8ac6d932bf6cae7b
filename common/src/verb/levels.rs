//! The feature level that each op needs.

use super::{Lifetime, Op, PurgeStep};
use crate::{Check, FeatureLevel};

impl Op {
    /// The level that the cluster needs before a gateway sends this op, and before a leader proposes it.
    pub fn feature_level(&self) -> FeatureLevel {
        match self {
            Op::Cluster(op) => op.change.feature_level(),
            Op::Create(create) if create.trimmed_bytes > 0 => FeatureLevel::FIFTH,
            Op::Append(append) if append.expected_check != Check::NONE => FeatureLevel::FIFTH,
            Op::BeginLevelFive => FeatureLevel::FIFTH,
            Op::RecordClock(_) => FeatureLevel::CLOCKS,
            Op::RequestErasure(_) | Op::MarkErasure(_) | Op::Garbage(_) => FeatureLevel::GARBAGE,
            Op::Purge(PurgeStep::EndWith(..)) => FeatureLevel::GARBAGE,
            Op::Upkeep(_) | Op::EraseUnchanged(_) => FeatureLevel::UPKEEP,
            Op::ChangeTimer(_) | Op::FireTimer(_) => FeatureLevel::UPKEEP,
            Op::Create(create) if create.lifetime == Lifetime::NoDefault => FeatureLevel::UPKEEP,
            Op::ConfigureBucket(configure) if configure.change.default_ttl.is_some() => FeatureLevel::UPKEEP,
            Op::StopWrites | Op::ResumeWrites | Op::OffloadAll | Op::MergePacksKeepingMore(_) => FeatureLevel::FIRST,
            Op::Undelete(_) | Op::Erase(_) | Op::RequestPurge | Op::Purge(_) => FeatureLevel::FIRST,
            Op::PatchAttributes(_) => FeatureLevel::FIRST,
            Op::Create(create) if create.attributes.is_some() => FeatureLevel::FIRST,
            Op::ConfigureBucket(configure) if configure.change.keep_deleted.is_some() => FeatureLevel::FIRST,
            Op::CreateBucket(..)
            | Op::ConfigureBucket(_)
            | Op::DeleteBucket(_)
            | Op::Create(_)
            | Op::Append(_)
            | Op::Delete(_)
            | Op::Trim(_)
            | Op::PublishSnapshot(_)
            | Op::RemoveSnapshot(_)
            | Op::Touch(_)
            | Op::Expire
            | Op::InstallBucket(_)
            | Op::InstallLimitedBucket(_)
            | Op::DropBucket(_)
            | Op::AcquireFork(_)
            | Op::ReleaseFork(_)
            | Op::AskAllotment(_)
            | Op::CollectAllotment(_)
            | Op::SetAllotment(_)
            | Op::RefuseForQuota(_)
            | Op::SagaStep(_)
            | Op::EnableOffload
            | Op::CommitPack(_)
            | Op::MergePacks(_)
            | Op::ConfirmDeleted(_)
            | Op::EvictProducers
            | Op::EnableBucketSettings
            | Op::EnablePackTimes
            | Op::EnableMaxSnapshots
            | Op::ExemptInternalStreams
            | Op::BeginImport(_)
            | Op::Import(_)
            | Op::EndImport(_) => FeatureLevel::NONE,
        }
    }
}
