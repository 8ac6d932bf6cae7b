//! The timers of a stream: the requests that set, cancel, renew and list them, and their responses.

mod listing;
mod new_timer;
mod parts;

use bytes::Bytes;
use http::Response;

use crate::{response, status};
pub use listing::listed;
pub use new_timer::NewTimer;
pub use parts::TimerParts;
pub(crate) use parts::id;

/// The timer is set, by this request or by an earlier one with its key.
pub fn set(is_new: bool) -> Response<Bytes> {
    response::new(status::created(is_new), Bytes::new())
}

/// The timer is cancelled or renewed.
pub fn changed() -> Response<Bytes> {
    response::new(status::NO_CONTENT, Bytes::new())
}

#[cfg(test)]
mod tests;
