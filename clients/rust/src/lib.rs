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

mod address;
mod attributes;
mod bucket;
mod client;
mod deleted;
mod erasure;
mod error;
mod event;
mod exact;
mod filter;
mod find;
mod many;
mod message;
mod offset;
mod reader;
pub mod request;
#[cfg(test)]
mod scripted;
mod snapshot;
mod state;
mod stream;
mod subscription;
mod time;
mod timer;
mod tls;
mod token;
mod transport;
mod writer;

pub use attributes::{Attributes, TaggedAttributes};
pub use bucket::{Ack, BucketOptions, BucketSettings};
pub use client::{Client, ClientBuilder, Names, base_url};
pub use deleted::{DeletedPage, DeletedStream, UndeleteOptions};
pub use erasure::{Erase, Erasure, SelectedStream};
pub use error::{ConflictError, Error, ErrorKind};
pub use event::{Event, EventData};
pub use filter::Filter;
pub use find::{Folder, Found, Last, LastOptions, List, Search, SearchProgress, StreamDetails};
pub use many::{Follow, ManyEvents};
pub use offset::{Offset, Position};
pub use reader::{Content, ContentKind, Contents, Events};
pub use snapshot::{Snapshot, SnapshotInfo};
pub use state::{Difference, PathPart, State};
pub use stream::{CreateOptions, Created, Folded, Info, Properties, Settings, Stream, TrimOptions};
pub use subscription::{
    DeadLetter, DeadLetters, EndOnError, ErrorPolicy, LastDeadLetter, Leases, LinkedStream, RetryOnError, Subscription,
    SubscriptionInfo, SubscriptionOptions,
};
pub use timer::{PendingTimer, Timer, Timers};
pub use tls::TlsProblem;
pub use writer::{Progress, Writer, WriterOptions};

/// The largest append, in bytes.
pub const APPEND_BYTES_MAX: usize = 16 << 20;
/// The offset of the start of every stream.
pub(crate) const START: &str = "0000000000000000_0000000000000000";
