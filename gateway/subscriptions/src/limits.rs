//! How much a subscription holds. Its state is one record of the log at times, so all parts together must fit into an append.

/// Streams that a subscription can link by name.
pub const LINKS_MAX: usize = 32_768;
/// Bytes of their names.
pub(crate) const NAME_BYTES_MAX: usize = 4 << 20;
/// Streams in a short list.
pub const SHORT_LIST_MAX: usize = 256;
/// Streams of one subscription that have a wake of their own at a time, however long their names are.
pub(crate) const STREAM_LEASES_MAX: usize = 1024;
/// The same for workers, while the names of a stream and its holder together have the average length.
pub(crate) const WORKER_LEASES_MAX: usize = 8192;
/// Leases in one request.
pub(crate) const RENEWALS_MAX: usize = 1024;
/// Streams of one subscription that its webhook is called for at a time, not counting those that wait for a retry.
pub(crate) const STREAM_WEBHOOKS_MAX: usize = 64;
/// Dead letters that wait to be handled again.
pub(crate) const REPLAYS_MAX: usize = 1024;
/// The average length of names up to which a set of streams is limited by their number, and not by their bytes.
pub(crate) const AVERAGE_NAME_BYTES: usize = NAME_BYTES_MAX / LINKS_MAX;

/// The numbers of streams at which a subscription tidies up. Tests use small ones.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Sizes {
    /// Cursors of processed streams are removed in batches of this size.
    pub batch: usize,
    /// With more open streams, a subscription begins to sweep.
    pub open: usize,
    /// Streams with work and without a cursor that a gateway keeps in memory during a sweep.
    pub window: usize,
    /// With more streams that have a cursor and work, a sweep takes up no further stream.
    pub pending: usize,
    /// Streams whose attempts are remembered.
    pub stalled: usize,
    /// Deleted streams with work whose positions are remembered for an undelete.
    pub kept: usize,
}

impl Default for Sizes {
    fn default() -> Sizes {
        Sizes { batch: 1024, open: LINKS_MAX, window: 8192, pending: 32_768, stalled: 16_384, kept: 8192 }
    }
}

/// Counts streams and the bytes of their names.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct Tally {
    pub(crate) streams: usize,
    pub(crate) name_bytes: usize,
}

impl Tally {
    pub(crate) fn add(&mut self, name: &str) {
        self.streams += 1;
        self.name_bytes += name.len();
    }

    pub(crate) fn subtract(&mut self, name: &str) {
        self.streams -= 1;
        self.name_bytes -= name.len();
    }

    /// Whether there are more streams than this, or more bytes than so many average names have.
    pub(crate) fn exceeds(&self, streams: usize) -> bool {
        self.streams > streams || self.name_bytes > streams * AVERAGE_NAME_BYTES
    }
}
