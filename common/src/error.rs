//! Why an op or a read failed, as the tiers report it to each other.
//!
//! Every error answers two questions: may the client send the same request again ([`Error::retry`]), and was anything
//! applied ([`Error::outcome`])? The edges translate errors to statuses of HTTP and gRPC.

use std::sync::Arc;

use crate::{ClientOffset, ContentType, NodeId};

/// Whether a failed request changed anything.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Outcome {
    /// Nothing was applied.
    NotApplied,
    /// The request may or may not have been applied.
    Unknown,
}

/// Whether the same request can succeed later.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Retry {
    /// No: the request fails again until something else changes.
    Never,
    /// Yes, after a while.
    Later,
    /// Yes, but the request may be applied twice unless it is idempotent.
    OnlyIfIdempotent,
}

/// Why a request failed.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum Error {
    /// No bucket has this name.
    #[error("the bucket does not exist: create it with PUT /<bucket>")]
    BucketNotFound,
    /// The bucket has streams.
    #[error("the bucket is not empty: delete its streams first, and erase the deleted ones that it keeps")]
    BucketNotEmpty,
    /// The bucket is being created or removed.
    #[error("the bucket is being created or removed by another request: try again")]
    BucketBusy,
    /// A bucket of this name exists with other settings.
    #[error(
        "a bucket of this name exists with other settings: send the same ones, or change them with PATCH /<bucket>"
    )]
    BucketExists,
    /// The bucket should acknowledge offloaded ops, but there is no object store.
    #[error("Bucket-Ack: offloaded needs an object store: set `store` on every storage node, or omit the header")]
    StoreMissing,
    /// The bucket has as many streams as its quota allows.
    #[error("the bucket has as many streams as Bucket-Max-Streams allows: delete streams, or raise the quota")]
    StreamQuotaExceeded,
    /// The data does not fit into the quota of stored bytes.
    #[error("the bucket has no room for this within Bucket-Max-Bytes: delete or trim streams, or raise the quota")]
    ByteQuotaExceeded,
    /// The default bucket always exists.
    #[error("the default bucket cannot be deleted: delete its streams instead")]
    BucketProtected,
    /// No stream has this name, or it has expired.
    #[error("the stream does not exist: create it with PUT")]
    StreamNotFound,
    /// The stream was deleted, but its forks still need its bytes.
    #[error("the stream was deleted, but forks still use its data: delete the forks, or choose another name")]
    StreamGone,
    /// A stream of this name exists with other settings.
    #[error("a stream of this name exists with other settings: send the same settings, or choose another name")]
    StreamExists {
        /// Its tail.
        tail: ClientOffset,
        /// Whether it is closed.
        closed: bool,
    },
    /// The bucket does not keep such a stream.
    #[error(
        "the bucket keeps no such deleted stream: GET /<bucket>/__ds/deleted lists them, and Bucket-Keep-Deleted says for \
         how long they are kept"
    )]
    NotKept,
    /// An undeleted stream cannot have its name.
    #[error("another stream has this name: undelete under another name with the parameter `as`, or delete that stream")]
    NameInUse,
    /// The stream cannot be erased yet.
    #[error("forks inherit the content of the stream: erase them too with forks=true")]
    HasForks,
    /// The attributes would exceed their limit.
    #[error("the attributes would have more than 4096 bytes: remove fields, or append large values to the stream")]
    AttributesTooLarge,
    /// The attributes do not meet the condition of the request.
    #[error("the attributes have changed since the ETag in If-Match: read them, then decide whether to change them")]
    AttributesMismatch,
    /// The timers of the stream would exceed a limit.
    #[error("a stream can have 16 pending timers with 4096 bytes in all: cancel one, or give it less data")]
    TooManyTimers,
    /// A renewal names no pending idle timer.
    #[error("the stream has no pending timer with this id and with idle_ms: it may have fired or been cancelled")]
    TimerNotFound,
    /// The condition of a new timer does not hold.
    #[error("the attributes of the stream do not have the values in `while`: change them first, or set no timer")]
    TimerConditionUnmet,
    /// A new timer could never fire.
    #[error("the stream expires before the timer is due: choose a time before its Stream-Expires-At")]
    TimerAfterExpiry,
    /// The stream refuses appends.
    #[error("the stream is closed and accepts no more appends: append to another stream")]
    StreamClosed {
        /// Its final offset.
        tail: ClientOffset,
        /// The epoch and the last sequence number of the append's producer, if the stream knows it. They tell whether a
        /// copy of the append was stored before the close.
        producer: Option<(u64, u64)>,
    },
    /// The type of the body differs from the type of the stream.
    #[error("the stream has the type {expected}: send this Content-Type")]
    ContentTypeMismatch {
        /// The type of the stream.
        expected: ContentType,
    },
    /// A newer epoch of the producer is known.
    #[error(
        "a newer instance of the producer exists, or the producer was evicted after a long silence: stop, or start again with a Producer-Epoch greater than {current}"
    )]
    StaleEpoch {
        /// The newest known epoch.
        current: u64,
    },
    /// A new epoch does not start with sequence number 0.
    #[error("a new producer epoch must start with Producer-Seq 0")]
    EpochStart,
    /// The previous append of the producer is missing.
    #[error("an earlier append of this producer is missing: send Producer-Seq {expected} before {received}")]
    ProducerGap {
        /// The next sequence number of the producer.
        expected: u64,
        /// The sequence number in the request.
        received: u64,
    },
    /// `Stream-Seq` is not greater than the last one.
    #[error("Stream-Seq must be greater than that of the last append, compared by bytes")]
    StreamSeqConflict {
        /// The tail.
        tail: ClientOffset,
    },
    /// The tail is not the expected offset.
    #[error(
        "the stream ends at {tail}, not at the expected offset: read the new records, then decide whether to append"
    )]
    OffsetMismatch {
        /// The tail.
        tail: ClientOffset,
    },
    /// The stream cannot remember another producer.
    #[error("the stream has reached its limit of active producers: reuse a Producer-Id, or try again later")]
    TooManyProducers,
    /// The offset is before the retained bytes, or belongs to a deleted stream of the same name.
    #[error(
        "the data at this offset was removed, or the offset belongs to a deleted stream of this name: read from {earliest}{}",
        or_from_snapshot(.snapshot)
    )]
    OffsetGone {
        /// The earliest retained offset.
        earliest: ClientOffset,
        /// The offset of the newest snapshot, which replaces everything before it. Only reads know this.
        snapshot: Option<ClientOffset>,
    },
    /// The offset is inside a message.
    #[error(
        "the offset is beyond the end, or within a message or an append: a read can begin at -1, and a snapshot needs the \
         end of an append"
    )]
    OffsetInvalid,
    /// The stream would exceed the largest offset.
    #[error("the stream has reached its maximum length: continue in another stream")]
    StreamFull,
    /// The stream has no snapshot, or none at this offset.
    #[error(
        "the stream has no snapshot, or none at this offset: request the newest one, or read the stream from its beginning"
    )]
    SnapshotNotFound,
    /// A newer snapshot exists.
    #[error("the stream has a newer snapshot, at {newest}: read that one, or publish a newer one")]
    SnapshotStale {
        /// The offset of the newest snapshot.
        newest: ClientOffset,
    },
    /// The snapshot at this offset does not meet the condition of the request.
    #[error(
        "the snapshot at this offset does not meet the condition of the request: read it, then decide whether to replace it"
    )]
    SnapshotMismatch {
        /// SHA-256 of the existing snapshot.
        current: Option<[u8; 32]>,
    },
    /// The snapshot at this offset has other bytes.
    #[error("another snapshot exists at this offset: send its ETag as If-Match to replace it")]
    SnapshotDiffers,
    /// The upload is missing or incomplete.
    #[error("the uploaded snapshot is incomplete: send it again")]
    SnapshotIncomplete,
    /// The source of the fork does not exist.
    #[error("the stream to fork does not exist: check Stream-Forked-From")]
    ForkSourceNotFound,
    /// The source of the fork was deleted.
    #[error("the stream to fork was deleted: fork another stream")]
    ForkSourceGone,
    /// The type of the fork differs from the type of its source.
    #[error("a fork has the type of its source, {expected}: omit Content-Type or send this one")]
    ForkContentTypeMismatch {
        /// The type of the source.
        expected: ContentType,
    },
    /// The fork offset is not an offset of the source.
    #[error(
        "Stream-Fork-Offset is not an offset of the source, which ends at {tail}: send one that the source returned"
    )]
    ForkOffsetInvalid {
        /// The tail of the source.
        tail: ClientOffset,
    },
    /// The sub-offset is after the end of the source.
    #[error("Stream-Fork-Sub-Offset is after the end of the source, or counts over 64 MiB of JSON: send a smaller one")]
    ForkSubOffsetInvalid,
    /// The source has too many live forks, or the chain of forks is too long.
    #[error("the stream has too many forks, or its chain of forks is too long: delete forks, or fork another stream")]
    TooManyForks,

    /// A change of the cluster breaks a rule. Only operators see this error.
    #[error("{reason}")]
    ClusterRefused {
        /// The rule, and what to do.
        reason: Arc<str>,
    },

    /// The memory for stream data is full. Reads continue.
    #[error("the server's memory for stream data is full: delete streams, or raise hot_bytes")]
    MemoryFull,
    /// The disk of the log is nearly full. Reads continue.
    #[error("the disk of a storage node has less than `disk_reserve_bytes` free: enlarge it, or delete streams")]
    DiskFull,
    /// The object store is failing, and a read needs its packs, or ops in the bucket wait for it.
    #[error(
        "the object store is unavailable, and the request reads history or its bucket acknowledges only offloaded data: \
         nothing was applied, try again later"
    )]
    StoreUnavailable,
    /// Not every storage node is known to support the request.
    #[error(
        "this request needs a higher feature level, and a server is not upgraded, has a lower `feature_level_max` or \
         cannot be reached: nothing was applied, try again when `ursula cluster status` shows no such server"
    )]
    UpgradePending,
    /// The part of a quota that the group may use is used, and the rest is not known yet.
    #[error(
        "the bucket is near a quota, and a storage node that may have the rest of it does not answer: nothing was applied, \
         try again in a moment"
    )]
    QuotaPending,
    /// The streams of the group are being restored.
    #[error("the streams are being restored from a backup: try again when `ursula restore` has finished")]
    Restoring,
    /// An operator has stopped writes. Reads continue.
    #[error("an operator has stopped writes to this cluster: nothing was applied, try again later")]
    WritesStopped,
    /// Stored bytes of the stream are damaged in the object store, and no other copy exists.
    #[error(
        "stored data of this stream is damaged from {from} on: continue at {until}; other streams are not affected, and \
         details are in the logs of the storage nodes"
    )]
    HistoryDamaged {
        /// The offset of the read.
        from: ClientOffset,
        /// Where readable bytes begin again, as far as is known.
        until: ClientOffset,
        /// Whether an operator has accepted the loss, so that these bytes never return.
        is_lost: bool,
    },
    /// A queue on the way is full.
    #[error("the server is busy: try again in a moment")]
    Overloaded,
    /// No storage node that could apply the request was reached.
    #[error("no storage node can serve the request now: nothing was applied, try again in a moment")]
    Unavailable,
    /// The request was sent, and no reply arrived.
    #[error("the request may have been applied: read the stream before you send the request again")]
    OutcomeUnknown,
    /// Another node leads the group, or there is no leader.
    #[error("this node does not lead the group: send the request to the leader")]
    NotLeader {
        /// The leader, as far as the node knows.
        leader: Option<NodeId>,
        /// The term of that leader, or else the newest term that the node has seen; 0 if it has no replica of the
        /// group.
        term: u64,
    },
    /// The op was applied or refused before, and its result is no longer remembered.
    #[error(
        "an earlier attempt was processed, but its result is no longer known: read the stream before you send the request again"
    )]
    ResultForgotten,
    /// A message of another tier cannot be decoded.
    #[error("a message between gateway and storage node cannot be decoded: run the same version on all of them")]
    Malformed,
}

impl Error {
    /// The reply of a node without a replica of the group.
    pub const NOT_HERE: Error = Error::NotLeader { leader: None, term: 0 };

    /// A stable identifier for programs.
    pub fn code(&self) -> &'static str {
        match self {
            Error::BucketNotFound => "bucket_not_found",
            Error::BucketNotEmpty => "bucket_not_empty",
            Error::BucketBusy => "bucket_busy",
            Error::BucketProtected => "bucket_protected",
            Error::BucketExists => "bucket_exists",
            Error::StoreMissing => "store_missing",
            Error::StreamQuotaExceeded | Error::ByteQuotaExceeded => "quota_exceeded",
            Error::StreamNotFound => "stream_not_found",
            Error::StreamGone => "stream_gone",
            Error::StreamExists { .. } | Error::NameInUse => "stream_exists",
            Error::NotKept => "deleted_stream_not_found",
            Error::HasForks => "stream_has_forks",
            Error::AttributesTooLarge => "attributes_too_large",
            Error::AttributesMismatch => "attributes_mismatch",
            Error::TooManyTimers => "too_many_timers",
            Error::TimerNotFound => "timer_not_found",
            Error::TimerConditionUnmet => "timer_condition_unmet",
            Error::TimerAfterExpiry => "timer_after_expiry",
            Error::StreamClosed { .. } => "stream_closed",
            Error::ContentTypeMismatch { .. } => "content_type_mismatch",
            Error::StaleEpoch { .. } => "producer_epoch_stale",
            Error::EpochStart => "producer_epoch_start",
            Error::ProducerGap { .. } => "producer_gap",
            Error::StreamSeqConflict { .. } => "stream_seq_conflict",
            Error::OffsetMismatch { .. } => "offset_mismatch",
            Error::TooManyProducers => "too_many_producers",
            Error::OffsetGone { .. } => "offset_gone",
            Error::OffsetInvalid => "offset_invalid",
            Error::StreamFull => "stream_full",
            Error::SnapshotNotFound => "snapshot_not_found",
            Error::SnapshotStale { .. } => "snapshot_stale",
            Error::SnapshotMismatch { .. } => "snapshot_mismatch",
            Error::SnapshotDiffers => "snapshot_differs",
            Error::SnapshotIncomplete => "snapshot_incomplete",
            Error::ForkSourceNotFound => "fork_source_not_found",
            Error::ForkSourceGone => "fork_source_gone",
            Error::ForkContentTypeMismatch { .. } => "fork_content_type_mismatch",
            Error::ForkOffsetInvalid { .. } => "fork_offset_invalid",
            Error::ForkSubOffsetInvalid => "fork_sub_offset_invalid",
            Error::TooManyForks => "too_many_forks",
            Error::ClusterRefused { .. } => "cluster_refused",
            Error::MemoryFull => "memory_full",
            Error::DiskFull => "disk_full",
            Error::StoreUnavailable => "store_away",
            Error::UpgradePending => "upgrade_pending",
            Error::QuotaPending => "quota_pending",
            Error::Restoring => "restoring",
            Error::WritesStopped => "writes_stopped",
            Error::HistoryDamaged { .. } => "history_damaged",
            Error::Overloaded => "overloaded",
            Error::Unavailable => "unavailable",
            Error::OutcomeUnknown => "outcome_unknown",
            Error::NotLeader { .. } => "not_leader",
            Error::ResultForgotten => "result_forgotten",
            Error::Malformed => "malformed_message",
        }
    }

    /// Whether anything was applied.
    pub fn outcome(&self) -> Outcome {
        match self {
            Error::OutcomeUnknown | Error::ResultForgotten => Outcome::Unknown,
            _ => Outcome::NotApplied,
        }
    }

    /// Whether the same request may succeed later.
    pub fn retry(&self) -> Retry {
        match self {
            Error::BucketBusy
            | Error::MemoryFull
            | Error::DiskFull
            | Error::StoreUnavailable
            | Error::UpgradePending
            | Error::QuotaPending
            | Error::Restoring
            | Error::WritesStopped
            | Error::Overloaded
            | Error::Unavailable
            | Error::NotLeader { .. }
            | Error::SnapshotIncomplete
            | Error::TooManyProducers => Retry::Later,
            Error::OutcomeUnknown | Error::ResultForgotten => Retry::OnlyIfIdempotent,
            _ => Retry::Never,
        }
    }
}

fn or_from_snapshot(snapshot: &Option<ClientOffset>) -> String {
    snapshot.map_or_else(String::new, |at| format!(", or begin with the snapshot at {at}"))
}
