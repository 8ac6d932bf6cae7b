//! A client for Ursula, a server for append-only event streams over HTTP.
//!
//! - [`Client`] knows the server, the token and the bucket. [`Stream`] is a handle of one stream, with appends that
//!   return when they are stored, also under a condition.
//! - [`Writer`] stores each message once, in order, or returns an error.
//! - [`Events`] reads a stream, and follows it through lost connections, restarts and trimmed history.
//! - [`ManyEvents`] follows many streams on one connection.
//! - [`Stream::last`], [`Client::streams`], [`Client::search`] and a [`Filter`] find messages and streams.
//! - [`Subscription`] hands each new message of many streams to one of several workers.
//! - [`Timer`] lets the server change a stream later, exactly once.
//! - [`State`] folds the messages of a stream into a value, at any position.
//!
//! Depends on the protocol only, not on code of the server.

// Each folder uses only those before it: `transport`, `write`, `read`, `admin`, `work`. They add the methods of the handles in
// `client` and `stream`.
mod admin;
mod client;
mod read;
pub mod request;
#[cfg(test)]
mod scripted;
mod stream;
mod subscription;
mod transport;
mod work;
mod write;

pub use admin::bucket::{Ack, BucketOptions, BucketSettings, BucketUsage};
pub use admin::claims::{Claims, Grant, Permission, Scope, TokenLimits};
pub use admin::deleted::{DeletedPage, DeletedStream, UndeleteOptions};
pub use admin::erasure::{Erase, Erasure, SelectedStream};
pub use admin::removal::TrimOptions;
pub use admin::retention::{ChangedStream, RetentionChange};
pub use admin::subscription::SubscriptionOptions;
pub use admin::subscription::info::{
    Backlog, DeadLetter, DeadLetters, LastDeadLetter, Leases, LinkedStream, SubscriptionInfo,
};
pub use client::{Client, ClientBuilder, base_url};
pub use read::contents::{Content, Contents};
pub use read::event::{Event, EventData};
pub use read::events::Events;
pub use read::filter::Filter;
pub use read::folded::Folded;
pub use read::found::Found;
pub use read::info::{Info, Properties};
pub use read::last::{Last, LastOptions};
pub use read::list::{Folder, List, StreamDetails};
pub use read::many::{Follow, ManyEvents};
pub use read::names::Names;
pub use read::search::{Search, SearchProgress};
pub use read::snapshot::{Snapshot, SnapshotInfo};
pub use read::state::{Difference, PathPart, State};
pub use stream::{Settings, Stream};
pub use subscription::{EndOnError, ErrorPolicy, RetryOnError, Subscription};
pub use transport::content::ContentKind;
pub use transport::error::{ConflictError, Error, ErrorKind, TlsProblem};
pub use transport::offset::Offset;
pub use transport::position::Position;
pub use write::attributes::{Attributes, TaggedAttributes};
pub use write::create::{CreateOptions, Created};
pub use write::timer::{PendingTimer, Timer, Timers};
pub use write::writer::{Progress, Writer, WriterOptions};

/// The largest append, in bytes.
pub const APPEND_BYTES_MAX: usize = 16 << 20;
/// The offset of the start of every stream.
pub(crate) const START: &str = "0000000000000000_0000000000000000";
