//! Requests for what this library has no method for. [`Client::send`](crate::Client::send) adds the token and retries them.

pub use crate::transport::request::{Repeat, Request, Response, encoded, path_of};
pub use crate::write::lines::{LINE_BYTES_MAX, LINES_MAX, Line, LineProducer, StoredLines};
