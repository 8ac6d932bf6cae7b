//! The HTTP dialect as pure functions: from the parts of a request to verbs, and from replies to status, headers and
//! body.
//!
//! Has no sockets, runtimes, clocks or randomness: time and jitter are arguments. A request passes these steps:
//!
//! 1. [`parse`] reads everything but the body.
//! 2. [`AppendParts::store`] and [`CreateParts::store`] check the body and convert it to its stored form (snapshots are
//!    stored unchanged). `into_op` makes the verb.
//! 3. [`respond`], [`records`], [`multipart`] and [`sse`] render replies; [`error`] and [`rejection`] render failures.
//!
//! The modules have three layers, which `tests/tests/tree/tidy/layers.rs` lists: headers, queries, paths and errors; one module for
//! each feature, with its parser and its responses; and the router.

mod access;
mod append;
mod at;
pub mod attributes;
pub mod body;
mod bootstrap;
mod bucket;
pub mod console;
mod content;
pub mod control;
mod cors;
mod create;
pub mod cursor;
pub mod deletion;
mod describe;
mod encoding;
pub mod erasure;
mod etag;
mod exists;
mod filter;
pub mod fold;
mod fold_name;
pub mod follow;
pub mod headers;
pub mod health;
mod json_check;
pub mod list;
pub mod multi_append;
pub mod multipart;
mod namesake;
pub mod otlp;
mod parameters;
mod path;
mod query;
mod quota;
mod read;
pub mod records;
mod refuse;
mod rejection;
mod request;
pub mod respond;
mod response;
pub mod retention;
mod router;
pub mod search;
mod snapshot;
pub mod sse;
mod status;
pub mod timers;
pub mod top;

pub use access::{header_token, take_query_token};
pub use append::{AppendOp, AppendParts, Stored};
pub use at::in_seconds;
pub use body::StoredBody;
pub use bootstrap::{Bootstrap, BootstrapForm, JsonParts};
pub use bucket::{BucketsParts, CreateBucketParts, ListParts};
pub use content::Format;
pub use control::{ControlAction, ControlParts};
pub use cors::{AllowedHosts, Cors, RequestOrigin, preflight};
pub use create::CreateParts;
pub use encoding::{Coding, codings};
pub use etag::IfNoneMatch;
pub use exists::{name_reserved, stream_exists};
pub use filter::Filter;
pub use filter::joined::{JOINED_BYTES_MAX, Joined};
pub use follow::{FollowFrom, FollowParts};
pub use json_check::JsonCheck;
pub use namesake::Namesake;
pub use parameters::asks_for_messages;
pub use path::{ControlRoute, ROUTES, Route, WorkerAction, route};
pub use query::PARAMETERS;
pub use quota::add_quotas;
pub use read::{Live, ReadParts, Reconnect, Until, accepts_events};
pub use refuse::{Refusal, error, missing_stream_or_state, rejection};
pub use rejection::ProtocolError;
pub use rejection::quota::{Quota, QuotaOwner, QuotaUnit};
pub use request::Request;
pub use router::{check_host, delete_with_body, parse};
pub use snapshot::{PublishParts, SnapshotParts, WantedSnapshot};
pub use status::{Context, is_throttled, status_number};

#[cfg(test)]
mod tests;
