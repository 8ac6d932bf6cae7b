//! Limits that several crates must agree on. Sizes are in bytes.
//!
//! The sizes of appends and pages are no settings, because a stream that was written under one value must be readable under every
//! other.

use std::time::Duration;

/// The longest bucket name.
pub const BUCKET_NAME_BYTES_MAX: usize = 64;
/// The longest stream name, after percent-decoding.
pub const STREAM_NAME_BYTES_MAX: usize = 1024;
/// The longest content type.
pub const CONTENT_TYPE_BYTES_MAX: usize = 256;
/// The longest `Producer-Id`.
pub const PRODUCER_ID_BYTES_MAX: usize = 256;
/// The longest `Stream-Seq`.
pub const STREAM_SEQ_BYTES_MAX: usize = 256;
/// The largest producer epoch and sequence number: 2^53 - 1, the largest integer that JavaScript clients represent
/// exactly.
pub const PRODUCER_NUMBER_MAX: u64 = (1 << 53) - 1;
/// The longest sliding time to live and the longest retention: 100 years, in seconds.
pub const TTL_SECONDS_MAX: u64 = 100 * 366 * 24 * 3600;
/// The longest time for which a bucket keeps deleted streams: 10 years, in seconds.
pub const KEEP_DELETED_SECONDS_MAX: u32 = 10 * 366 * 24 * 3600;
/// The largest retention in bytes: 2^53 - 1, for JavaScript clients.
pub const RETENTION_BYTES_MAX: u64 = (1 << 53) - 1;
/// The most snapshots that a stream can retain. The record of a stream names them all, and is in each of its packs.
pub const SNAPSHOTS_MAX: u8 = 100;
/// The largest quota of a bucket: 2^53 - 1, for JavaScript clients.
pub const BUCKET_LIMIT_MAX: u64 = (1 << 53) - 1;
/// The longest `Stream-Expires-At`: a date with nanoseconds and a zone takes 35 bytes.
pub const EXPIRES_AT_BYTES_MAX: usize = 64;
/// The largest body of one create or append, as stored.
pub const APPEND_BYTES_MAX: usize = 16 << 20;
/// Lines in one request that appends to many streams. They fit into one frame of a lane.
pub const LINES_MAX: usize = 1000;
/// The longest of these lines.
pub const LINE_BYTES_MAX: usize = 1 << 20;
/// A page of a read ends at the first record boundary at or after this many bytes.
pub const PAGE_BYTES_MAX: usize = 4 << 20;
/// The same for a page with which a tail catches up.
pub const TAIL_PAGE_BYTES: usize = 256 << 10;
/// Names in one page of a listing of streams.
pub const LIST_ITEMS_MAX: u32 = 1000;
/// Names and prefixes that a reader follows on one connection.
pub const SELECTED_MAX: usize = 4096;
/// Streams that a group looks at for one page of a list.
pub const SEARCHED_STREAMS_MAX: usize = 10_000;
/// The largest attributes of a stream, as stored.
pub const ATTRIBUTES_BYTES_MAX: usize = 4 << 10;
/// The largest patch of attributes, as sent. It has room for escapes, and for removing all fields and setting as many others.
pub const ATTRIBUTE_PATCH_BYTES_MAX: usize = 16 << 10;
/// The deepest nesting of objects and arrays in attributes.
pub const ATTRIBUTES_DEPTH_MAX: usize = 16;
/// Pending timers of a stream. Like the next limit it is small, because each pack of the stream repeats them.
pub const TIMERS_MAX: usize = 16;
/// The ids, data, patches and conditions of all pending timers of a stream, as stored.
pub const TIMERS_BYTES_MAX: usize = 4 << 10;
/// The longest id of a timer.
pub const TIMER_ID_BYTES_MAX: usize = 128;
/// The longest idempotency key of a change of a timer. A stream stores only a hash.
pub const TIMER_KEY_BYTES_MAX: usize = 2048;
/// Idempotency keys that a stream remembers, beside those of its pending timers.
pub const TIMER_KEYS_MAX: usize = 64;
/// The longest `after_ms` and `idle_ms`: 100 years.
pub const TIMER_MS_MAX: u64 = TTL_SECONDS_MAX * 1000;
/// The shortest `idle_ms`. A stream that keeps being written costs an op in each such period.
pub const TIMER_IDLE_MS_MIN: u64 = 100;
/// Conditions and texts in one filter.
pub const FILTER_TERMS_MAX: usize = 16;
/// The longest condition or text in a filter.
pub const FILTER_TERM_BYTES_MAX: usize = 1024;
/// The longest chain of forks.
pub const FORK_DEPTH_MAX: u32 = 64;

/// Producers that a stream remembers, however long they are silent.
pub const PRODUCERS_MAX: usize = 4096;
/// Producers that a stream remembers if they appended within [`PRODUCER_ACTIVE`]: enough for a document that 10,000
/// browser tabs edit each day.
pub const PRODUCERS_ACTIVE_MAX: usize = 16_384;
/// See [`PRODUCERS_ACTIVE_MAX`].
pub const PRODUCER_ACTIVE: Duration = Duration::from_secs(24 * 3600);
/// Producers that are evicted at a time. A stream may exceed its limit by as many.
pub const PRODUCERS_EVICTED: usize = 256;
/// How long a producer must be silent before it makes room for another one, in a group with replicas that do not know
/// eviction.
pub const PRODUCER_IDLE: Duration = Duration::from_secs(7 * 24 * 3600);
/// Live forks of one stream.
pub const FORKS_MAX: usize = 100_000;

/// Gateway sessions that one group remembers.
pub const SESSIONS_MAX: usize = 4096;
/// Results that a group remembers for one session. This bounds the distance between the oldest unacknowledged op of a
/// gateway and its newest one.
pub const SESSION_RESULTS_MAX: usize = 8192;
/// How long a session can be silent before the group forgets it. A jump of the clock counts for at most a hundredth.
pub const SESSION_IDLE: Duration = Duration::from_secs(15 * 60);

/// How long a storage node lets an op wait for news about a quota. A gateway sends an op again only if it can wait for as
/// long.
pub const QUOTA_WAIT: Duration = Duration::from_secs(2);

/// Streams in one pack, removed ones included.
pub const PACK_STREAMS_MAX: usize = 65_536;

/// Objects that one op can replace or confirm as deleted.
pub const MERGED_OBJECTS_MAX: usize = 1024;

/// Nodes that a cluster can have in its lifetime, removed ones included.
pub const NODES_MAX: usize = 1024;
/// Voting replicas of one group.
pub const REPLICAS_MAX: usize = 7;
/// The longest address of a node: a DNS name, a colon and a port.
pub const ADDRESS_BYTES_MAX: usize = 260;

/// Bytes of ops in one frame of a lane. A single larger op is sent alone.
pub const FRAME_BYTES_MAX: usize = 1 << 20;
/// Ops in one frame of a lane.
pub const FRAME_OPS_MAX: usize = 1024;
/// The largest gRPC message: a frame with the largest append and its metadata.
pub const MESSAGE_BYTES_MAX: usize = APPEND_BYTES_MAX + FRAME_BYTES_MAX;
/// A stream knows the age and the size of what it retains to within its limit divided by this number.
pub const RETENTION_PARTS: u64 = 32;
/// Interval at which gateways report their traffic to storage nodes.
pub const TRAFFIC_REPORT_INTERVAL: std::time::Duration = std::time::Duration::from_secs(5);
/// The most rows of a table of the busiest buckets, streams or subjects.
pub const TOP_ROWS_MAX: usize = 50;
/// Interval at which gateways report the activity of their folds to storage nodes.
pub const FOLD_REPORT_INTERVAL: std::time::Duration = std::time::Duration::from_secs(5);
/// The most folds of a bucket.
pub const FOLDS_MAX: usize = 100;
/// The deepest nesting of arrays and objects in a message. Common parsers accept 127 levels, and a page adds one around
/// all messages.
pub const JSON_DEPTH_MAX: usize = 126;

/// Clocks agree if they differ by at most this. Times to live are whole seconds, and a comparison is accurate to half the
/// round trip.
pub const CLOCKS_DIFFER_MS_MAX: u64 = 5000;
/// The time of a group that is ahead of the clocks runs slower by this part, so that they catch up with it.
pub const SKEW_DECAY_PART: u64 = 100;
