//! Sizes the pages of a long response by the speed of its client. A slow client then holds only what it is about to
//! receive, and a fast one gets the largest pages.

use std::time::Duration;

use tokio::time::Instant;
use ursula_common::limits::PAGE_BYTES_MAX;

use super::{Page, SMALL_PAGE_BYTES};

/// A page has what its client receives in this time.
const PAGE_TIME: Duration = Duration::from_secs(1);

/// The last page of a response, and when the client began to receive it.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Pace {
    bytes: usize,
    since: Instant,
}

impl Pace {
    /// The client begins to receive this page now.
    pub(crate) fn of(page: &Page) -> Pace {
        Pace { bytes: page.next.0.saturating_sub(page.start.0) as usize, since: Instant::now() }
    }

    /// The size of the next page, when the client has received the last one.
    pub(crate) fn next_bytes(self) -> usize {
        // The last page may have been short for another reason, and says little if the buffers of the system took it.
        let bytes = self.bytes.max(SMALL_PAGE_BYTES) as u128;
        let in_page_time = bytes * PAGE_TIME.as_micros() / self.since.elapsed().as_micros().max(1);
        in_page_time.clamp(SMALL_PAGE_BYTES as u128, PAGE_BYTES_MAX as u128) as usize
    }
}
