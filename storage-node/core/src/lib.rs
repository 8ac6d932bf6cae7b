//! The replicated state machine of one Raft group: `State::apply(command)` returns an answer and effects.
//!
//! Pure: the same commands give the same state, answers and effects on every replica. Time comes with each
//! command. The state holds the metadata of streams; their bytes leave as effects. There is no clock,
//! randomness, file, network or unordered map. The host may keep streams that are not in use in [`Tables`].
//! Queries that may read them belong to the [`View`] of [`State::read`].

mod append;
mod attributes;
mod batch;
mod bucket;
mod by_id;
mod check;
mod cluster;
mod codec;
mod command;
mod content_types;
mod create;
mod entries;
mod expire;
mod find;
mod flush;
mod fork;
mod garbage;
mod import;
mod indexes;
mod loading;
mod maintenance;
mod migrate;
mod offload;
mod pack_metadata;
mod producers;
mod publish;
mod purge;
mod query;
mod quota;
mod recency;
mod renumber;
mod retained;
mod retention;
mod rewind;
mod saga;
mod scan;
mod session;
mod skew;
mod snapshot;
mod soft_delete;
mod state;
mod stored_list;
mod stream;
mod stream_snapshots;
mod stream_timers;
mod streams;
mod tables;
mod timer;
mod timer_order;
mod timer_rotation;
mod traffic;
mod trim;
mod view;
mod work;
mod writes;

pub use batch::{Proposed, decode_batch, encode_batch};
pub use by_id::{StreamBounds, StreamsById};
pub use cluster::change_cluster;
pub use codec::CodecError;
pub use command::{Answer, Command, Destination, Effect, Message, Origin, StreamEvent};
pub use entries::filter_key;
pub use find::FindQuery;
pub use flush::StreamMemory;
pub use garbage::{FOOTPRINT_RANGES_MAX, GROUP_RANGES_MAX, GarbageIndex};
pub use loading::{Loaded, Loader, Needs};
pub use offload::{BucketList, OffloadedStream, PackInventory, StreamNames};
pub use offload::{OffloadLag, OffloadProgress, OffloadTarget, PackPlan, PlannedStream, Replaced, merge_metadata};
pub use pack_metadata::{PackMetadata, StreamMetadata, encode_stream_metadata};
pub use purge::{GroupPurge, Purge, Purges, Requests, StorePurge};
pub use query::{ChangedQuery, Stats, StreamRange};
pub use quota::share::MissingAllotment;
pub use retention::RetentionPreview;
pub use scan::Page;
pub use soft_delete::Deletion;
pub use state::State;
pub use stored_list::{StoredQuery, StoredStream};
pub use streams::Evicted;
pub use tables::{Change, Changes, Cursor, Tables};
pub use timer_order::TimerProgress;
pub use timer_rotation::{TimerBatch, TimerRotation};
pub use ursula_common::SharedMap;
pub use view::View;

#[cfg(test)]
mod tests;
