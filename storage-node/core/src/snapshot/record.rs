//! The records of a snapshot. Persisted: field numbers are never reused or changed.

mod saga;

use prost::{Message, Oneof};
use ursula_common::wire;

pub(super) use saga::{BucketSaga, Caller, CollectSaga, ForkSaga, QuotaChange, Saga};

/// One record.
#[derive(Clone, PartialEq, Message)]
pub(super) struct Record {
    #[prost(oneof = "Kind", tags = "1, 2, 3, 4, 5, 6, 7, 8, 9, 10, 11, 12, 14, 15, 16, 17, 18, 19, 20, 21, 22")]
    pub(super) kind: Option<Kind>,
}

/// The content of a record.
#[derive(Clone, PartialEq, Oneof)]
pub(super) enum Kind {
    #[prost(message, tag = "1")]
    Head(Head),
    #[prost(message, tag = "2")]
    Bucket(Bucket),
    #[prost(message, tag = "3")]
    Stream(Stream),
    #[prost(message, tag = "4")]
    Session(Session),
    #[prost(message, tag = "5")]
    Saga(Saga),
    #[prost(message, tag = "6")]
    Released(Fork),
    #[prost(message, tag = "7")]
    Dropped(wire::BucketStep),
    #[prost(message, tag = "8")]
    Cluster(wire::cluster::Cluster),
    #[prost(message, tag = "9")]
    Packs(Packs),
    #[prost(message, tag = "10")]
    Pack(wire::packs::Pack),
    #[prost(message, tag = "11")]
    Removed(Removed),
    #[prost(message, tag = "12")]
    Replaced(Replaced),
    #[prost(message, tag = "14")]
    Import(Import),
    #[prost(message, tag = "15")]
    End(End),
    /// Like `Cluster`, with a feature level, which releases without levels would ignore.
    #[prost(message, tag = "16")]
    ClusterWithLevel(wire::cluster::Cluster),
    #[prost(message, tag = "17")]
    Purges(super::purge::PurgeRecord),
    #[prost(message, tag = "18")]
    Summary(super::summary::Summary),
    #[prost(message, tag = "19")]
    Upkeep(super::upkeep::UpkeepRecord),
    #[prost(message, tag = "20")]
    GarbageIndex(super::garbage::IndexRecord),
    #[prost(message, tag = "21")]
    Garbage(super::garbage::EntryRecord),
    #[prost(message, tag = "22")]
    SameBuckets(wire::Empty),
}

/// The first record.
#[derive(Clone, PartialEq, Message)]
pub(super) struct Head {
    #[prost(uint32, tag = "1")]
    pub(super) group: u32,
    #[prost(uint32, tag = "2")]
    pub(super) data_groups: u32,
    #[prost(uint64, tag = "3")]
    pub(super) now: u64,
    #[prost(uint64, tag = "4")]
    pub(super) next_stream: u64,
    #[prost(uint64, tag = "5")]
    pub(super) last_saga: u64,
    #[prost(bool, tag = "6")]
    pub(super) evicts_producers: bool,
    #[prost(bool, tag = "7")]
    pub(super) bucket_settings_enabled: bool,
    #[prost(bool, tag = "9")]
    pub(super) max_snapshots_enabled: bool,
    #[prost(bool, tag = "10")]
    pub(super) exempts_internal_streams: bool,
    #[prost(bool, tag = "11")]
    pub(super) writes_stopped: bool,
    #[prost(uint64, tag = "12")]
    pub(super) last_stamp: u64,
    #[prost(uint64, tag = "13")]
    pub(super) skew_ms: u64,
    #[prost(uint64, tag = "14")]
    pub(super) skew_since: u64,
    #[prost(bool, tag = "15")]
    pub(super) is_final_pack: bool,
    #[prost(bool, tag = "16")]
    pub(super) has_level_five: bool,
}

/// A bucket; its streams follow.
#[derive(Clone, PartialEq, Message)]
pub(super) struct Bucket {
    #[prost(string, tag = "1")]
    pub(super) name: String,
    #[prost(uint64, tag = "2")]
    pub(super) order: u64,
    #[prost(bool, tag = "3")]
    pub(super) busy: bool,
    #[prost(uint32, tag = "4")]
    pub(super) ack: u32,
    /// Like `limits`, only in the meta group.
    #[prost(bool, tag = "5")]
    pub(super) is_public: bool,
    #[prost(message, optional, tag = "6")]
    pub(super) limits: Option<wire::BucketLimits>,
    /// Not in the meta group.
    #[prost(message, repeated, tag = "7")]
    pub(super) shares: Vec<Share>,
    /// Only in the meta group.
    #[prost(message, repeated, tag = "8")]
    pub(super) pools: Vec<Pool>,
    #[prost(uint32, optional, tag = "9")]
    pub(super) keep_deleted: Option<u32>,
    #[prost(uint32, optional, tag = "10")]
    pub(super) default_ttl: Option<u32>,
}

/// What a group may use of a quota.
#[derive(Clone, Copy, PartialEq, Message)]
pub(super) struct Share {
    /// As in [`wire::encode_quota`].
    #[prost(uint32, tag = "1")]
    pub(super) quota: u32,
    #[prost(uint64, tag = "2")]
    pub(super) order: u64,
    #[prost(uint64, tag = "3")]
    pub(super) allotted: u64,
    #[prost(bool, tag = "4")]
    pub(super) is_reusable: bool,
}

/// What all groups may use of a quota.
#[derive(Clone, PartialEq, Message)]
pub(super) struct Pool {
    /// As in [`wire::encode_quota`].
    #[prost(uint32, tag = "1")]
    pub(super) quota: u32,
    #[prost(uint32, repeated, tag = "2")]
    pub(super) uncounted: Vec<u32>,
    #[prost(message, repeated, tag = "3")]
    pub(super) held: Vec<Held>,
    #[prost(uint64, tag = "4")]
    pub(super) version: u64,
    #[prost(uint64, tag = "5")]
    pub(super) collection: u64,
}

/// What one group may use of a quota, as the meta group knows it.
#[derive(Clone, Copy, PartialEq, Message)]
pub(super) struct Held {
    #[prost(uint32, tag = "1")]
    pub(super) group: u32,
    #[prost(uint64, tag = "2")]
    pub(super) amount: u64,
    #[prost(uint64, tag = "3")]
    pub(super) order: u64,
    #[prost(bool, tag = "4")]
    pub(super) is_settled: bool,
}

/// A stream of the last bucket.
#[derive(Clone, PartialEq, Message)]
pub(super) struct Stream {
    #[prost(string, tag = "1")]
    pub(super) name: String,
    #[prost(uint64, tag = "2")]
    pub(super) id: u64,
    #[prost(uint64, tag = "3")]
    pub(super) tail: u64,
    #[prost(uint64, tag = "4")]
    pub(super) touched: u64,
    #[prost(uint64, tag = "5")]
    pub(super) indexed: u64,
    #[prost(string, tag = "6")]
    pub(super) content_type: String,
    #[prost(message, optional, tag = "7")]
    pub(super) lifetime: Option<wire::Lifetime>,
    #[prost(bool, tag = "8")]
    pub(super) closed: bool,
    /// 0 live, 1 deleted, 2 expired.
    #[prost(uint32, tag = "9")]
    pub(super) presence: u32,
    #[prost(string, optional, tag = "10")]
    pub(super) stream_seq: Option<String>,
    #[prost(message, optional, tag = "11")]
    pub(super) closed_by: Option<wire::Producer>,
    #[prost(message, repeated, tag = "12")]
    pub(super) producers: Vec<Producer>,
    #[prost(message, optional, tag = "13")]
    pub(super) fork: Option<ForkLink>,
    #[prost(message, repeated, tag = "14")]
    pub(super) forks: Vec<Fork>,
    #[prost(message, optional, tag = "15")]
    pub(super) offload: Option<StreamOffload>,
    #[prost(message, optional, tag = "16")]
    pub(super) retained: Option<Retained>,
    /// In the order of their offsets.
    #[prost(message, repeated, tag = "17")]
    pub(super) snapshots: Vec<Snapshot>,
    /// Oldest first.
    #[prost(message, repeated, tag = "18")]
    pub(super) former: Vec<wire::reply::Former>,
    /// For a kept stream.
    #[prost(uint64, optional, tag = "19")]
    pub(super) deleted_at: Option<u64>,
    #[prost(uint64, tag = "20")]
    pub(super) kept_until: u64,
    #[prost(uint64, tag = "21")]
    pub(super) created: u64,
    /// Earlier versions have only `touched`.
    #[prost(uint64, optional, tag = "22")]
    pub(super) appended: Option<u64>,
    #[prost(string, optional, tag = "23")]
    pub(super) attributes: Option<String>,
    /// Whether its time to live came from its bucket.
    #[prost(bool, tag = "24")]
    pub(super) has_default_ttl: bool,
    #[prost(message, optional, boxed, tag = "25")]
    pub(super) timers: Option<Box<super::timers::TimersRecord>>,
    #[prost(uint64, tag = "26")]
    pub(super) check: u64,
    /// Oldest first.
    #[prost(message, repeated, tag = "27")]
    pub(super) inherited: Vec<wire::reply::Inherited>,
}

/// A snapshot of a stream; the bytes are in the stream `<name>//<upload>`.
#[derive(Clone, PartialEq, Message)]
pub(super) struct Snapshot {
    #[prost(uint64, tag = "1")]
    pub(super) at: u64,
    #[prost(fixed64, tag = "2")]
    pub(super) upload: u64,
    #[prost(string, tag = "3")]
    pub(super) content_type: String,
    #[prost(uint64, tag = "4")]
    pub(super) bytes: u64,
    /// 32 bytes.
    #[prost(bytes = "vec", tag = "5")]
    pub(super) digest: Vec<u8>,
    /// 0 once metadata in packs names the snapshot.
    #[prost(uint64, tag = "6")]
    pub(super) since: u64,
    /// Only for a stream with a number of snapshots. In other streams all but the last are retired.
    #[prost(bool, tag = "7")]
    pub(super) is_retired: bool,
}

/// What is retained of a stream that was trimmed or has a retention.
#[derive(Clone, PartialEq, Message)]
pub(super) struct Retained {
    #[prost(uint64, tag = "1")]
    pub(super) earliest: u64,
    #[prost(message, optional, tag = "2")]
    pub(super) retention: Option<wire::Retention>,
    #[prost(uint64, tag = "3")]
    pub(super) run_at: u64,
    #[prost(uint64, tag = "4")]
    pub(super) run_time: u64,
    /// The offset of each mark.
    #[prost(uint64, repeated, tag = "5")]
    pub(super) ends: Vec<u64>,
    /// The time of each mark.
    #[prost(uint64, repeated, tag = "6")]
    pub(super) times: Vec<u64>,
    #[prost(uint64, tag = "7")]
    pub(super) packed_floor: u64,
    #[prost(uint64, tag = "8")]
    pub(super) bound_pack: u64,
    #[prost(uint64, tag = "9")]
    pub(super) next_bound_at: u64,
    #[prost(uint64, tag = "10")]
    pub(super) next_bound_pack: u64,
}

/// A replaced object that may still be in the store.
#[derive(Clone, PartialEq, Message)]
pub(super) struct Replaced {
    #[prost(message, required, tag = "1")]
    pub(super) object: wire::packs::Pack,
    #[prost(uint64, tag = "2")]
    pub(super) at: u64,
    #[prost(uint64, tag = "3")]
    pub(super) newest: u64,
}

/// The offload state of a stream; present once offload is enabled.
#[derive(Clone, PartialEq, Message)]
pub(super) struct StreamOffload {
    #[prost(uint64, tag = "1")]
    pub(super) end: u64,
    #[prost(uint64, tag = "2")]
    pub(super) pack: u64,
    #[prost(uint64, tag = "3")]
    pub(super) ticket: u64,
    #[prost(uint64, tag = "4")]
    pub(super) changed: u64,
    #[prost(bool, tag = "5")]
    pub(super) recorded: bool,
    #[prost(uint64, repeated, tag = "6")]
    pub(super) footprint: Vec<u64>,
}

/// An idempotent producer.
#[derive(Clone, PartialEq, Message)]
pub(super) struct Producer {
    #[prost(message, required, tag = "1")]
    pub(super) last: wire::Producer,
    #[prost(uint64, tag = "2")]
    pub(super) at: u64,
}

/// The source of a fork.
#[derive(Clone, PartialEq, Message)]
pub(super) struct ForkLink {
    #[prost(message, required, tag = "1")]
    pub(super) source: wire::Key,
    #[prost(uint64, tag = "2")]
    pub(super) source_id: u64,
    #[prost(uint64, tag = "3")]
    pub(super) anchor: u64,
    #[prost(uint64, tag = "4")]
    pub(super) sub_offset: u64,
    #[prost(uint64, tag = "5")]
    pub(super) at: u64,
    #[prost(uint32, tag = "6")]
    pub(super) depth: u32,
}

/// A fork, as its source knows it. A released fork has only `key` and `id`.
#[derive(Clone, PartialEq, Message)]
pub(super) struct Fork {
    #[prost(message, required, tag = "1")]
    pub(super) key: wire::Key,
    #[prost(uint64, tag = "2")]
    pub(super) id: u64,
    #[prost(uint64, tag = "3")]
    pub(super) anchor: u64,
    #[prost(uint64, tag = "4")]
    pub(super) at: u64,
    /// 0 for the first offset of the source.
    #[prost(uint64, tag = "5")]
    pub(super) from: u64,
}

#[derive(Clone, PartialEq, Message)]
pub(super) struct Session {
    #[prost(fixed64, tag = "1")]
    pub(super) id: u64,
    #[prost(uint64, tag = "2")]
    pub(super) floor: u64,
    #[prost(uint64, tag = "3")]
    pub(super) last: u64,
    #[prost(message, repeated, tag = "4")]
    pub(super) results: Vec<SessionResult>,
}

/// The answer to an op: either `outcome` or `pending`.
#[derive(Clone, PartialEq, Message)]
pub(super) struct SessionResult {
    #[prost(uint64, tag = "1")]
    pub(super) seq: u64,
    #[prost(message, optional, tag = "2")]
    pub(super) outcome: Option<wire::reply::Outcome>,
    /// The saga that the op waits for.
    #[prost(uint64, optional, tag = "3")]
    pub(super) pending: Option<u64>,
}

/// Present once offload is enabled.
#[derive(Clone, PartialEq, Message)]
pub(super) struct Packs {
    #[prost(uint64, tag = "1")]
    pub(super) changes: u64,
    #[prost(uint64, tag = "2")]
    pub(super) group_changed: u64,
    #[prost(bool, tag = "3")]
    pub(super) have_times: bool,
}

/// A removed stream whose removal is not in packs yet.
#[derive(Clone, PartialEq, Message)]
pub(super) struct Removed {
    #[prost(uint64, tag = "1")]
    pub(super) ticket: u64,
    #[prost(uint64, tag = "2")]
    pub(super) stream: u64,
}

/// An import of another cluster's streams, running or ended.
#[derive(Clone, PartialEq, Message)]
pub(super) struct Import {
    #[prost(fixed64, tag = "1")]
    pub(super) import: u64,
    #[prost(fixed64, tag = "2")]
    pub(super) attempt: u64,
    #[prost(bool, tag = "3")]
    pub(super) ended: bool,
    /// Packs that came with the import, until it has ended.
    #[prost(message, repeated, tag = "4")]
    pub(super) packs: Vec<wire::packs::Pack>,
}

/// The last record.
#[derive(Clone, PartialEq, Message)]
pub(super) struct End {
    /// Number of streams.
    #[prost(uint64, tag = "1")]
    pub(super) streams: u64,
}
