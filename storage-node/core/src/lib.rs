//! The replicated state machine of one Raft group: `State::apply(command)` returns an answer and effects.
//!
//! Pure: the same commands give the same state, answers and effects on every replica. Time comes with each
//! command. The state holds the metadata of streams; their bytes leave as effects. There is no clock,
//! randomness, file, network or unordered map.

mod append;
mod attributes;
mod batch;
mod bucket;
mod check;
mod cluster;
mod codec;
mod command;
mod create;
mod expire;
mod find;
mod fork;
mod import;
mod keep;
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
mod saga;
mod session;
mod snapshot;
mod state;
mod stream;
mod stream_snapshots;
mod streams;
mod trim;
mod writes;

pub use batch::{Proposed, decode_batch, encode_batch, encode_proposed};
pub use cluster::change_cluster;
pub use codec::CodecError;
pub use command::{Answer, Command, Destination, Effect, Message, Origin, StreamEvent};
pub use find::FindQuery;
pub use keep::{Deletion, StoredPage, StoredQuery, StoredStream};
pub use offload::{OffloadLag, OffloadProgress, OffloadTarget, PackPlan, PlannedStream, Replaced, merge_metadata};
pub use offload::{OffloadedStream, PackInventory};
pub use pack_metadata::{PackMetadata, StreamMetadata, encode_stream_metadata};
pub use purge::{GroupPurge, Purge, Purges, Requests, StorePurge};
pub use query::{ChangedStreams, Stats, StreamRange};
pub use quota::share::MissingAllotment;
pub use snapshot::snapshot_time;
pub use state::State;

#[cfg(test)]
mod tests;
