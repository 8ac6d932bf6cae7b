//! Requests and replies of the storage tier, as plain data. A verb has the same name at every hop.
//!
//! An [`Op`] changes state: it travels on a lane, becomes part of a Raft entry, and the state machine decides it when
//! the entry is applied. All other requests only read.

mod bucket;
mod erase;
mod find;
mod fork;
mod import;
mod info;
mod levels;
mod quota;
mod retention;
mod senders;
mod snapshot;
mod timer;
mod usage;

use std::sync::Arc;

use bytes::Bytes;

use crate::cluster::ClusterOp;
use crate::packs::PackRef;
use crate::{
    AttributePatch, Attributes, BucketName, Check, ClientOffset, ContentType, Error, Fingerprints, Millis, Offset,
    SagaId, StreamId, StreamKey,
};

pub use bucket::{BucketChange, BucketLimits, BucketSettings, ConfigureBucket};
pub use erase::{EraseUnchanged, GarbageStep, Incarnation, MarkErasure, PurgeStep, StoreReport};
pub use find::{ListEntry, ListOrder, ListPart, ListPosition, Sieve};
pub use fork::{AcquireFork, ForkCut, ForkFrom, ForkLink, ForkPoint, ForkRef};
pub use import::{EndImport, Import, ImportRun, ImportStatus};
pub use info::{ReadFrom, StreamInfo};
pub use quota::{Allotment, AskAllotment, ClusterQuota, CollectAllotment, SetAllotment};
pub use retention::{ChangeRetention, Lifetime, Retention, RetentionChange};
pub use senders::Sender;
pub use snapshot::{PublishSnapshot, RemoveSnapshot, SnapshotCondition, SnapshotInfo};
pub use timer::{
    ChangeTimer, FireTimer, ListedTimer, Timer, TimerChange, TimerClock, TimerFired, TimerList, TimerTime,
};
pub use usage::{BucketTraffic, BucketUsage, Traffic};

/// A change of state. The first ops come from clients, the others from groups, leaders and operators.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Op {
    /// Creates a bucket (meta group).
    CreateBucket(BucketName, Ack),
    /// Creates a bucket with settings, or changes those of a bucket (meta group).
    ConfigureBucket(ConfigureBucket),
    /// Removes an empty bucket (meta group).
    DeleteBucket(BucketName),
    /// Adds to the totals of buckets (meta group).
    CountTraffic(Vec<BucketTraffic>),
    /// Creates a stream, or a fork of one.
    Create(Create),
    /// Appends to a stream, closes it, or both.
    Append(Append),
    /// Changes the attributes of a stream.
    PatchAttributes(PatchAttributes),
    /// Sets, cancels or renews a timer of a stream.
    ChangeTimer(Box<ChangeTimer>),
    /// Fires a timer. Proposed by the leader to its own group.
    FireTimer(FireTimer),
    /// Deletes a stream. Its bucket may keep it for a time.
    Delete(StreamKey),
    /// Gives a soft-deleted stream its name back.
    Undelete(Incarnation),
    /// Removes a stream without forks at once, also a kept one.
    Erase(Incarnation),
    /// Like [`Op::Erase`], if the stream is still as the gateway has selected it.
    EraseUnchanged(EraseUnchanged),
    /// Asks for a purge of everything that was removed before (meta group).
    RequestPurge,
    /// Records the progress of a purge. Proposed by the leader to its own group.
    Purge(PurgeStep),
    /// Like [`Op::RequestPurge`], but the object store only has to lose the removed streams with these names.
    RequestErasure(Fingerprints),
    /// Like [`PurgeStep::MarkWithStore`], for the streams with some names. Proposed by the leader to its own group.
    MarkErasure(MarkErasure),
    /// Changes the index of garbage, and begins it if the group has none.
    Garbage(GarbageStep),
    /// Removes the beginning of a stream.
    Trim(Trim),
    /// Gives a stream another lifetime or retention.
    ChangeRetention(Box<ChangeRetention>),
    /// Makes an upload the snapshot of a stream.
    PublishSnapshot(PublishSnapshot),
    /// Removes the snapshot of a stream.
    RemoveSnapshot(RemoveSnapshot),
    /// Renews the sliding time to live of a stream after a read.
    Touch(StreamKey),
    /// Removes expired streams. Proposed by the leader to its own group.
    Expire,
    /// Does a batch of the work that concerns any number of streams: at most this many, and at least 1. From then on
    /// no other op does more. Proposed by the leader to its own group.
    Maintenance(u16),
    /// The time of the clocks, while that of the group is ahead of it. Proposed by the leader to its own group.
    RecordClock(Millis),
    /// Announces a bucket to a group that holds streams. Sent by the meta group.
    InstallBucket(BucketStep),
    /// Like [`Op::InstallBucket`], for a bucket with quotas: the group needs an [`Allotment`] before it can add anything.
    InstallLimitedBucket(BucketStep),
    /// Removes a bucket from a group, unless the group has streams in it. Sent by the meta group.
    DropBucket(BucketStep),
    /// Takes a reference on the source of a fork. Sent by the group of the fork.
    AcquireFork(AcquireFork),
    /// Releases a reference. Sent by the group of the fork.
    ReleaseFork(ForkRef),
    /// Asks for a larger part of a quota (meta group). Sent by the leader of another group.
    AskAllotment(AskAllotment),
    /// Takes back the unused part of an allotment. Sent by the meta group.
    CollectAllotment(CollectAllotment),
    /// Changes an allotment as the meta group has decided. Proposed by the leader to its own group.
    SetAllotment(SetAllotment),
    /// Refuses an op that does not fit into a quota, in place of the op: a retried op then gets the same answer. Proposed by
    /// the leader to its own group.
    RefuseForQuota(ClusterQuota),
    /// The reply of another group to a step of a saga. Proposed by the leader to its own group.
    SagaStep(SagaStep),
    /// Changes the cluster (meta group).
    Cluster(Box<ClusterOp>),
    /// Starts to track the bytes that are not offloaded. Proposed by the leader to its own group.
    EnableOffload,
    /// Commits a pack that is in the object store. Proposed by the leader to its own group.
    CommitPack(Box<CommitPack>),
    /// Replaces committed objects by one that has their records. Proposed by the leader to its own group.
    MergePacks(Box<MergePacks>),
    /// Like [`Op::MergePacks`], with a higher limit of replaced objects, for a grace period of days.
    MergePacksKeepingMore(Box<MergePacks>),
    /// Confirms that replaced objects were deleted from the object store. Proposed by the leader to its own group.
    ConfirmDeleted(Vec<PackRef>),
    /// Lets streams evict silent producers instead of refusing new ones. Proposed by the leader to its own group, once
    /// every replica knows this op.
    EvictProducers,
    /// Lets the meta group accept [`Op::ConfigureBucket`]. Proposed by its leader, once every node knows these ops.
    EnableBucketSettings,
    /// Lets packs contain commit times. Proposed by the leader to its own group, once every replica can read such packs.
    EnablePackTimes,
    /// Confirms that every node knows streams with several snapshots: [`Retention::max_snapshots`]. Proposed by the leader
    /// of the meta group.
    EnableMaxSnapshots,
    /// Takes the server's own streams out of the quotas of their buckets. Proposed by the leader to its own group, once every
    /// replica knows this op.
    ExemptInternalStreams,
    /// Starts the rules of feature level 5: new streams get a [`Check`], and deleted and expired sources of forks keep their
    /// attributes, by which an erasure finds them. Proposed by the leader.
    BeginLevelFive,
    /// Starts or restarts the import of streams from packs of another cluster. Sent by `ursula restore`.
    BeginImport(ImportRun),
    /// Imports streams, and packs with their bytes. Sent by `ursula restore`.
    Import(Box<Import>),
    /// Ends the import: the group serves clients from now on. Sent by `ursula restore`.
    EndImport(EndImport),
    /// Makes the group refuse the changes of clients. Sent by `ursula cluster stop-writes`.
    StopWrites,
    /// Undoes [`Op::StopWrites`]. Sent by `ursula cluster resume-writes`.
    ResumeWrites,
    /// Is answered when packs have everything before it, and refused unless writes are stopped. Sent by
    /// `ursula cluster stop-writes`.
    OffloadAll,
}

/// A pack that is in the object store, and its content.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CommitPack {
    /// The object, which must cover the next pack number of the group.
    pub pack: PackRef,
    /// The change number that the pack was planned at; see [`PackedStream`].
    pub as_of: u64,
    /// The streams in the pack, in ascending order of `ticket`.
    pub streams: Vec<PackedStream>,
}

/// The content of a pack for one stream, which may have been removed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct PackedStream {
    /// The place of the stream in the queue for the next pack. A stream gets a new one each time it enters the queue,
    /// so an equal number proves that no other pack came between.
    pub ticket: u64,
    /// The stream. If it was removed while the pack was made, a later pack must record that.
    pub stream: StreamId,
    /// Bytes after the offloaded ones that were trimmed before the pack was planned, and are not in the pack.
    pub skipped: u64,
    /// Bytes in the pack, which follow the skipped ones.
    pub bytes: u64,
    /// If the pack has the record of the stream: where its retained bytes began at that time; 0 if all were retained.
    pub floor: Offset,
    /// Whether the pack has the record of the stream and the record names snapshots.
    pub named: bool,
}

impl PackedStream {
    /// The content of a pack for a removed stream.
    pub fn removed(ticket: u64, stream: StreamId) -> PackedStream {
        PackedStream { ticket, stream, skipped: 0, bytes: 0, floor: Offset::ZERO, named: false }
    }
}

/// An object that compaction made of others.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct MergePacks {
    /// The objects to replace: all committed ones in the range of `object`.
    pub replaced: Vec<PackRef>,
    /// The new object.
    pub object: PackRef,
}

/// When an op on a stream of a bucket is acknowledged.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum Ack {
    /// When a majority of the replicas has stored the op.
    #[default]
    Quorum,
    /// When the op is offloaded: then acknowledged data survives the loss of every node.
    Offloaded,
}

impl Ack {
    /// The name in requests and responses.
    pub fn as_str(self) -> &'static str {
        match self {
            Ack::Quorum => "quorum",
            Ack::Offloaded => "offloaded",
        }
    }
}

/// One step of a saga that creates or removes a bucket, from the meta group to another group.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct BucketStep {
    /// The bucket.
    pub bucket: BucketName,
    /// Increases with each step. A step with a smaller order than the last one for its bucket was delayed, and changes
    /// nothing.
    pub order: u64,
    /// For a new bucket: when its ops are acknowledged.
    pub ack: Ack,
    /// See [`BucketSettings::keep_deleted`].
    pub keep_deleted: Option<u32>,
    /// See [`BucketSettings::default_ttl`].
    pub default_ttl: Option<u32>,
}

impl Op {
    /// The stream that a client changes; `None` for ops on buckets and internal ops.
    pub fn stream_key(&self) -> Option<&StreamKey> {
        match self {
            Op::Create(create) => Some(&create.key),
            Op::Append(append) => Some(&append.key),
            Op::Delete(key) | Op::Undelete(Incarnation { key, .. }) | Op::Erase(Incarnation { key, .. }) => Some(key),
            Op::EraseUnchanged(erase) => Some(&erase.stream.key),
            Op::PatchAttributes(patch) => Some(&patch.key),
            Op::ChangeTimer(change) => Some(&change.key),
            Op::Trim(trim) => Some(&trim.key),
            Op::ChangeRetention(change) => Some(&change.stream.key),
            Op::PublishSnapshot(publish) => Some(&publish.key),
            Op::RemoveSnapshot(remove) => Some(&remove.key),
            _ => None,
        }
    }

    /// The number of stream bytes in this op.
    pub fn body_bytes(&self) -> usize {
        match self {
            Op::Create(create) => create.body.len(),
            Op::Append(append) => append.body.len(),
            Op::ChangeTimer(op) => match &op.change {
                TimerChange::Set(timer) => timer.body.len(),
                TimerChange::Cancel(_) | TimerChange::Renew(_) => 0,
            },
            Op::FireTimer(fire) => fire.body.len(),
            _ => 0,
        }
    }
}

/// Creates a stream, or a fork of one.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Create {
    /// The stream to create.
    pub key: StreamKey,
    /// The type; `None` means the default, or for a fork the type of its source.
    pub content_type: Option<ContentType>,
    /// The lifetime. `Forever` means the default of the bucket, or for a fork the lifetime of its source.
    pub lifetime: Lifetime,
    /// The retention; for a fork, no limits means that of its source.
    pub retention: Retention,
    /// Whether the stream is closed at once.
    pub closed: bool,
    /// The first content, in stored form; may be empty.
    pub body: Bytes,
    /// The source, for a fork.
    pub fork: Option<Box<ForkFrom>>,
    /// Whether the offsets of the stream begin with a number of its incarnation. Some stored ops lack this,
    /// and must have the same result whenever they are applied again.
    pub numbered: bool,
    /// The stream begins as if this many bytes had been appended and trimmed. Excludes a body and a fork.
    pub trimmed_bytes: u64,
    /// The first attributes. An existing stream keeps its own, and a fork inherits none.
    pub attributes: Option<Attributes>,
}

/// Changes the attributes of a stream.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PatchAttributes {
    /// The stream.
    pub key: StreamKey,
    /// The change.
    pub patch: AttributePatch,
    /// Must equal the [tag](Attributes::tag) of the attributes.
    pub expected_tag: Option<u64>,
}

/// Removes the bytes of a stream before an offset.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Trim {
    /// The stream.
    pub key: StreamKey,
    /// The new beginning, unless the stream begins later already.
    pub to: Offset,
    /// The start of the record that contains `to`, because a stream begins with a whole record. The leader fills this
    /// in before it proposes the op, like [`AcquireFork::cut`]. Not needed if `to` is the tail.
    pub cut: Option<ForkCut>,
}

/// Appends to a stream, closes it, or both.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Append {
    /// The stream.
    pub key: StreamKey,
    /// The type of the body. It must match the type of the stream, unless the body is empty.
    pub content_type: Option<ContentType>,
    /// The bytes, in stored form; empty only with `close`.
    pub body: Bytes,
    /// Whether this append closes the stream.
    pub close: bool,
    /// The place of this append in the sequence of a producer.
    pub producer: Option<Producer>,
    /// Must be greater than the value of the last accepted append, compared by bytes.
    pub stream_seq: Option<Arc<str>>,
    /// Must equal the tail.
    pub expected_offset: Option<Offset>,
    /// The check that came with that offset. The stream must [accept](crate::Lineage::accepts) it.
    pub expected_check: Check,
}

/// A producer, and the position of an append in its sequence.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Producer {
    /// The id of the producer.
    pub id: Arc<str>,
    /// Increases with each restart of the producer.
    pub epoch: u64,
    /// Numbers its appends within an epoch, from 0.
    pub seq: u64,
}

/// The reply of another group to one step of a saga.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SagaStep {
    /// The saga.
    pub saga: SagaId,
    /// The number of the outgoing message that the reply belongs to.
    pub message: u32,
    /// The reply.
    pub outcome: Result<Reply, Error>,
}

/// The reply to an [`Op`].
pub type OpResult = Result<Reply, Error>;

// An op and its result are each moved about ten times, so a large variant belongs in a box.
const _: () = assert!(size_of::<Op>() <= 200);
const _: () = assert!(size_of::<OpResult>() <= 96);

/// The result of an accepted [`Op`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Reply {
    /// The bucket exists; `true` if this op created it.
    Bucket(bool),
    /// The settings of the bucket after a change.
    BucketSettings(BucketSettings),
    /// The allotment of the group.
    Allotment(Allotment),
    /// No group had an unused part of the quota: this much is left of it.
    QuotaLeft(u64),
    /// The stream exists.
    Created(Created),
    /// The append is stored.
    Appended(Appended),
    /// The reference was taken.
    ForkAcquired(Box<ForkPoint>),
    /// The new beginning of the stream.
    Trimmed(Offset),
    /// The snapshot exists.
    SnapshotPublished {
        /// Whether this op published it.
        new: bool,
        /// Its offset.
        at: Offset,
    },
    /// The [tag](Attributes::tag) of the changed attributes. Not their text: sessions remember replies, also after an erasure.
    AttributesPatched(u64),
    /// The timer is as the op wants it; `false` if the idempotency key was known, so that nothing has changed.
    TimerChanged(bool),
    /// A timer has fired.
    TimerFired(TimerFired),
    /// The number of the request. Purges with a higher number cover it.
    PurgeRequested(Millis),
    /// The op has no other result.
    Done,
    /// The import has started.
    ImportBegun {
        /// The newest pack of the group, which the packs of the import must follow.
        newest: Option<PackRef>,
        /// Whether the packs can contain commit times.
        pack_times: bool,
    },
    /// The group has begun an import at some time.
    ImportStatus(ImportStatus),
}

/// The stream after a create.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Created {
    /// Whether this op created the stream; `false` if it existed with the same configuration.
    pub new: bool,
    /// Its tail.
    pub tail: Offset,
    /// The check of the tail.
    pub check: Check,
    /// Whether it is closed.
    pub closed: bool,
    /// Its type, which a fork may have inherited.
    pub content_type: ContentType,
}

impl Created {
    /// The tail as clients get it.
    pub fn end(&self) -> ClientOffset {
        ClientOffset { at: self.tail, check: self.check }
    }
}

/// The stream after an append.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Appended {
    /// The tail after the append.
    pub tail: Offset,
    /// The check of the tail.
    pub check: Check,
    /// Whether the stream is closed.
    pub closed: bool,
    /// Whether the producer had sent the append before, so that this one changed nothing.
    pub duplicate: bool,
    /// Epoch and highest accepted sequence number of the producer, if the append named one.
    pub producer: Option<(u64, u64)>,
}

impl Appended {
    /// The tail as clients get it.
    pub fn end(&self) -> ClientOffset {
        ClientOffset { at: self.tail, check: self.check }
    }
}
