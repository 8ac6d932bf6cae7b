//! Converts the message for an op: exactly one of its kinds.

use super::field::Field;
use super::op::Kind;
use super::{
    BucketConfig, ConfirmDeleted, CountTraffic, Create, Empty, Op, RequestErasure, decode_quota, encode_quota,
};
use crate::verb::{self, Ack};
use crate::{BucketName, Error, Millis};

impl From<verb::Op> for Op {
    fn from(op: verb::Op) -> Op {
        let kind = match op {
            verb::Op::CreateBucket(name, Ack::Quorum) => Kind::CreateBucket(name.into_wire()),
            verb::Op::CreateBucket(name, ack) => {
                Kind::CreateBucketWith(BucketConfig { bucket: name.into_wire(), ack: ack.into_wire() })
            }
            verb::Op::ConfigureBucket(configure) => Kind::ConfigureBucket(configure.into_wire()),
            verb::Op::DeleteBucket(name) => Kind::DeleteBucket(name.into_wire()),
            verb::Op::CountTraffic(buckets) => Kind::CountTraffic(CountTraffic { buckets: buckets.into_wire() }),
            verb::Op::PatchAttributes(patch) => Kind::PatchAttributes(patch.into_wire()),
            verb::Op::Create(create) if create.trimmed_bytes > 0 => Kind::CreateTrimmed(create.into_wire()),
            verb::Op::Create(create) if create.attributes.is_some() => Kind::CreateWithAttributes(create.into_wire()),
            verb::Op::Create(create) if create.retention.max_snapshots.is_some() => {
                Kind::CreateWithSnapshots(create.into_wire())
            }
            verb::Op::Create(create) => Kind::Create(create.into_wire()),
            verb::Op::Append(append) => Kind::Append(append.into_wire()),
            verb::Op::Delete(key) => Kind::Delete(key.into_wire()),
            verb::Op::Undelete(stream) => Kind::Undelete(stream.into_wire()),
            verb::Op::Erase(stream) => Kind::Erase(stream.into_wire()),
            verb::Op::EraseUnchanged(erase) => Kind::EraseUnchanged(erase.into_wire()),
            verb::Op::ChangeTimer(change) => Kind::ChangeTimer(Box::new((*change).into_wire())),
            verb::Op::FireTimer(fire) => Kind::FireTimer(fire.into_wire()),
            verb::Op::RecordClock(clock) => Kind::RecordClock(clock.0),
            verb::Op::Maintenance(streams) => Kind::Maintenance(streams.into()),
            verb::Op::RequestPurge => Kind::RequestPurge(Empty {}),
            verb::Op::Purge(step) => Kind::Purge(step.into_wire()),
            verb::Op::RequestErasure(erased) => Kind::RequestErasure(RequestErasure { erased: erased.into_wire() }),
            verb::Op::MarkErasure(mark) => Kind::MarkErasure(mark.into_wire()),
            verb::Op::Garbage(step) => Kind::Garbage(step.into_wire()),
            verb::Op::Touch(key) => Kind::Touch(key.into_wire()),
            verb::Op::Trim(trim) => Kind::Trim(trim.into_wire()),
            verb::Op::ChangeRetention(change) => Kind::ChangeRetention(change.into_wire()),
            verb::Op::PublishSnapshot(publish) => Kind::PublishSnapshot(publish.into_wire()),
            verb::Op::RemoveSnapshot(remove) => Kind::RemoveSnapshot(remove.into_wire()),
            verb::Op::Expire => Kind::Expire(Empty {}),
            verb::Op::InstallBucket(step) => Kind::InstallBucket(step.into_wire()),
            verb::Op::InstallLimitedBucket(step) => Kind::InstallLimitedBucket(step.into_wire()),
            verb::Op::AskAllotment(ask) => Kind::AskAllotment(ask.into_wire()),
            verb::Op::CollectAllotment(collect) => Kind::CollectAllotment(collect.into_wire()),
            verb::Op::SetAllotment(set) => Kind::SetAllotment(set.into_wire()),
            verb::Op::RefuseForQuota(quota) => Kind::RefuseForQuota(encode_quota(quota)),
            verb::Op::DropBucket(step) => Kind::DropBucket(step.into_wire()),
            verb::Op::AcquireFork(acquire) => Kind::AcquireFork(acquire.into_wire()),
            verb::Op::ReleaseFork(fork_ref) => Kind::ReleaseFork(fork_ref.into_wire()),
            verb::Op::SagaStep(step) => Kind::SagaStep(step.into_wire()),
            verb::Op::Cluster(op) => Kind::Cluster((*op).into()),
            verb::Op::EnableOffload => Kind::EnableOffload(Empty {}),
            verb::Op::BeginLevelFive => Kind::BeginLevelFive(Empty {}),
            verb::Op::EvictProducers => Kind::EvictProducers(Empty {}),
            verb::Op::EnableBucketSettings => Kind::EnableBucketSettings(Empty {}),
            verb::Op::EnablePackTimes => Kind::EnablePackTimes(Empty {}),
            verb::Op::ExemptInternalStreams => Kind::ExemptInternalStreams(Empty {}),
            verb::Op::EnableMaxSnapshots => Kind::EnableMaxSnapshots(Empty {}),
            verb::Op::CommitPack(commit) => Kind::CommitPack((*commit).into()),
            verb::Op::MergePacks(merge) => Kind::MergePacks((*merge).into_wire()),
            verb::Op::MergePacksKeepingMore(merge) => Kind::MergePacksKeepingMore((*merge).into_wire()),
            verb::Op::ConfirmDeleted(packs) => Kind::ConfirmDeleted(ConfirmDeleted { packs: packs.into_wire() }),
            verb::Op::BeginImport(run) => Kind::BeginImport(run.into_wire()),
            verb::Op::Import(import) => Kind::Import((*import).into_wire()),
            verb::Op::EndImport(end) => Kind::EndImport(end.into_wire()),
            verb::Op::StopWrites => Kind::StopWrites(Empty {}),
            verb::Op::ResumeWrites => Kind::ResumeWrites(Empty {}),
            verb::Op::OffloadAll => Kind::OffloadAll(Empty {}),
        };
        Op { kind: Some(kind) }
    }
}

impl TryFrom<Op> for verb::Op {
    type Error = Error;

    fn try_from(op: Op) -> Result<verb::Op, Error> {
        Ok(match op.kind.ok_or(Error::Malformed)? {
            Kind::CreateBucket(name) => verb::Op::CreateBucket(BucketName::from_wire(name)?, Ack::Quorum),
            Kind::CreateBucketWith(BucketConfig { bucket, ack }) => {
                verb::Op::CreateBucket(BucketName::from_wire(bucket)?, Ack::from_wire(ack)?)
            }
            Kind::ConfigureBucket(configure) => verb::Op::ConfigureBucket(Field::from_wire(configure)?),
            Kind::DeleteBucket(name) => verb::Op::DeleteBucket(BucketName::from_wire(name)?),
            Kind::CountTraffic(CountTraffic { buckets }) => verb::Op::CountTraffic(Field::from_wire(buckets)?),
            Kind::CreateTrimmed(Create { trimmed_bytes: 0, .. })
            | Kind::Create(Create { trimmed_bytes: 1.., .. })
            | Kind::CreateWithSnapshots(Create { trimmed_bytes: 1.., .. })
            | Kind::CreateWithAttributes(Create { trimmed_bytes: 1.., .. }) => return Err(Error::Malformed),
            Kind::CreateTrimmed(create) => verb::Op::Create(Field::from_wire(create)?),
            Kind::Create(create) => verb::Op::Create(with_snapshots(create, false)?),
            Kind::CreateWithSnapshots(create) => verb::Op::Create(with_snapshots(create, true)?),
            Kind::CreateWithAttributes(Create { attributes: None, .. }) => return Err(Error::Malformed),
            Kind::CreateWithAttributes(create) => verb::Op::Create(Field::from_wire(create)?),
            Kind::PatchAttributes(patch) => verb::Op::PatchAttributes(Field::from_wire(patch)?),
            Kind::Append(append) => verb::Op::Append(Field::from_wire(append)?),
            Kind::Delete(key) => verb::Op::Delete(Field::from_wire(key)?),
            Kind::Undelete(stream) => verb::Op::Undelete(Field::from_wire(stream)?),
            Kind::Erase(stream) => verb::Op::Erase(Field::from_wire(stream)?),
            Kind::EraseUnchanged(erase) => verb::Op::EraseUnchanged(Field::from_wire(erase)?),
            Kind::ChangeTimer(change) => verb::Op::ChangeTimer(Box::new(Field::from_wire(*change)?)),
            Kind::FireTimer(fire) => verb::Op::FireTimer(Field::from_wire(fire)?),
            Kind::RecordClock(clock) => verb::Op::RecordClock(Millis(clock)),
            Kind::Maintenance(0) => return Err(Error::Malformed),
            Kind::Maintenance(streams) => verb::Op::Maintenance(streams.try_into().map_err(|_| Error::Malformed)?),
            Kind::RequestPurge(Empty {}) => verb::Op::RequestPurge,
            Kind::Purge(step) => verb::Op::Purge(Field::from_wire(step)?),
            Kind::RequestErasure(RequestErasure { erased }) => verb::Op::RequestErasure(Field::from_wire(erased)?),
            Kind::MarkErasure(mark) => verb::Op::MarkErasure(Field::from_wire(mark)?),
            Kind::Garbage(step) => verb::Op::Garbage(Field::from_wire(step)?),
            Kind::Touch(key) => verb::Op::Touch(Field::from_wire(key)?),
            Kind::Trim(trim) => verb::Op::Trim(Field::from_wire(trim)?),
            Kind::ChangeRetention(change) => verb::Op::ChangeRetention(Field::from_wire(change)?),
            Kind::PublishSnapshot(publish) => verb::Op::PublishSnapshot(Field::from_wire(publish)?),
            Kind::RemoveSnapshot(remove) => verb::Op::RemoveSnapshot(Field::from_wire(remove)?),
            Kind::Expire(Empty {}) => verb::Op::Expire,
            Kind::InstallBucket(step) => verb::Op::InstallBucket(Field::from_wire(step)?),
            Kind::InstallLimitedBucket(step) => verb::Op::InstallLimitedBucket(Field::from_wire(step)?),
            Kind::AskAllotment(ask) => verb::Op::AskAllotment(Field::from_wire(ask)?),
            Kind::CollectAllotment(collect) => verb::Op::CollectAllotment(Field::from_wire(collect)?),
            Kind::SetAllotment(set) => verb::Op::SetAllotment(Field::from_wire(set)?),
            Kind::RefuseForQuota(quota) => verb::Op::RefuseForQuota(decode_quota(quota)?),
            Kind::DropBucket(step) => verb::Op::DropBucket(Field::from_wire(step)?),
            Kind::AcquireFork(acquire) => verb::Op::AcquireFork(Field::from_wire(acquire)?),
            Kind::ReleaseFork(fork_ref) => verb::Op::ReleaseFork(Field::from_wire(fork_ref)?),
            Kind::SagaStep(step) => verb::Op::SagaStep(Field::from_wire(step)?),
            Kind::Cluster(op) => verb::Op::Cluster(Box::new(op.try_into()?)),
            Kind::EnableOffload(Empty {}) => verb::Op::EnableOffload,
            Kind::BeginLevelFive(Empty {}) => verb::Op::BeginLevelFive,
            Kind::EvictProducers(Empty {}) => verb::Op::EvictProducers,
            Kind::EnableBucketSettings(Empty {}) => verb::Op::EnableBucketSettings,
            Kind::EnablePackTimes(Empty {}) => verb::Op::EnablePackTimes,
            Kind::ExemptInternalStreams(Empty {}) => verb::Op::ExemptInternalStreams,
            Kind::EnableMaxSnapshots(Empty {}) => verb::Op::EnableMaxSnapshots,
            Kind::CommitPack(commit) => verb::Op::CommitPack(Box::new(commit.try_into()?)),
            Kind::MergePacks(merge) => verb::Op::MergePacks(Box::new(Field::from_wire(merge)?)),
            Kind::MergePacksKeepingMore(merge) => verb::Op::MergePacksKeepingMore(Box::new(Field::from_wire(merge)?)),
            Kind::ConfirmDeleted(deleted) => verb::Op::ConfirmDeleted(deleted.try_into()?),
            Kind::BeginImport(run) => verb::Op::BeginImport(Field::from_wire(run)?),
            Kind::Import(import) => verb::Op::Import(Box::new(Field::from_wire(import)?)),
            Kind::EndImport(end) => verb::Op::EndImport(Field::from_wire(end)?),
            Kind::StopWrites(Empty {}) => verb::Op::StopWrites,
            Kind::ResumeWrites(Empty {}) => verb::Op::ResumeWrites,
            Kind::OffloadAll(Empty {}) => verb::Op::OffloadAll,
        })
    }
}

/// Decodes a create without attributes that names a number of snapshots, or none. All replicas must agree on that.
fn with_snapshots(create: Create, expected: bool) -> Result<verb::Create, Error> {
    let create: verb::Create = Field::from_wire(create)?;
    let is_expected = create.retention.max_snapshots.is_some() == expected && create.attributes.is_none();
    if is_expected { Ok(create) } else { Err(Error::Malformed) }
}
