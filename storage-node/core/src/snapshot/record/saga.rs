//! The records of sagas. Persisted: field numbers are never reused or changed.

use prost::Message;
use ursula_common::wire;

/// A saga: exactly one of `fork`, `release`, `bucket` and `collect` is set.
#[derive(Clone, PartialEq, Message)]
pub(in crate::snapshot) struct Saga {
    #[prost(uint64, tag = "1")]
    pub(in crate::snapshot) id: u64,
    #[prost(message, optional, tag = "2")]
    pub(in crate::snapshot) caller: Option<Caller>,
    #[prost(message, optional, tag = "3")]
    pub(in crate::snapshot) fork: Option<ForkSaga>,
    #[prost(message, optional, tag = "4")]
    pub(in crate::snapshot) release: Option<wire::ForkRef>,
    #[prost(message, optional, tag = "5")]
    pub(in crate::snapshot) bucket: Option<BucketSaga>,
    #[prost(message, optional, tag = "6")]
    pub(in crate::snapshot) collect: Option<CollectSaga>,
}

/// The op that waits for a saga.
#[derive(Clone, PartialEq, Message)]
pub(in crate::snapshot) struct Caller {
    #[prost(fixed64, tag = "1")]
    pub(in crate::snapshot) session: u64,
    #[prost(uint64, tag = "2")]
    pub(in crate::snapshot) seq: u64,
}

/// A fork that waits for its source.
#[derive(Clone, PartialEq, Message)]
pub(in crate::snapshot) struct ForkSaga {
    #[prost(message, required, tag = "1")]
    pub(in crate::snapshot) create: wire::Create,
    #[prost(uint64, tag = "2")]
    pub(in crate::snapshot) fork_id: u64,
}

/// A bucket that is created or removed.
#[derive(Clone, PartialEq, Message)]
pub(in crate::snapshot) struct BucketSaga {
    #[prost(string, tag = "1")]
    pub(in crate::snapshot) bucket: String,
    /// 0 create, 1 remove, 2 restore, 3 change.
    #[prost(uint32, tag = "2")]
    pub(in crate::snapshot) phase: u32,
    #[prost(uint64, tag = "3")]
    pub(in crate::snapshot) order: u64,
    #[prost(uint32, repeated, tag = "4")]
    pub(in crate::snapshot) waiting: Vec<u32>,
    #[prost(bool, tag = "5")]
    pub(in crate::snapshot) refused: bool,
    #[prost(uint32, tag = "6")]
    pub(in crate::snapshot) ack: u32,
    #[prost(bool, tag = "7")]
    pub(in crate::snapshot) is_limited: bool,
    #[prost(uint32, optional, tag = "8")]
    pub(in crate::snapshot) keep_deleted: Option<u32>,
    #[prost(uint32, optional, tag = "9")]
    pub(in crate::snapshot) default_ttl: Option<u32>,
}

/// Unused parts of a quota that groups give back.
#[derive(Clone, PartialEq, Message)]
pub(in crate::snapshot) struct CollectSaga {
    #[prost(string, tag = "1")]
    pub(in crate::snapshot) bucket: String,
    /// As in [`wire::encode_quota`].
    #[prost(uint32, tag = "2")]
    pub(in crate::snapshot) quota: u32,
    #[prost(uint64, tag = "3")]
    pub(in crate::snapshot) order: u64,
    #[prost(uint32, repeated, tag = "4")]
    pub(in crate::snapshot) waiting: Vec<u32>,
    #[prost(uint64, tag = "5")]
    pub(in crate::snapshot) version: u64,
    /// Absent if a group needs more.
    #[prost(message, optional, tag = "6")]
    pub(in crate::snapshot) change: Option<QuotaChange>,
}

/// A change of quotas.
#[derive(Clone, Copy, PartialEq, Message)]
pub(in crate::snapshot) struct QuotaChange {
    /// Some groups have not counted before.
    #[prost(bool, tag = "1")]
    pub(in crate::snapshot) is_count: bool,
    /// The quota that follows.
    #[prost(uint32, optional, tag = "2")]
    pub(in crate::snapshot) next: Option<u32>,
}
