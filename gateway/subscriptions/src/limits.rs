//! How much a subscription holds. The head of its state, and the records of each decision, must fit into an append.

use ursula_common::limits::APPEND_BYTES_MAX;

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
/// Deleted streams that leave the state in one decision.
pub(crate) const AT_ONCE_MAX: usize = 8192;
/// Streams that one decision counts as missed, and those whose cursors it marks.
pub(crate) const REVIEWED_MAX: usize = 1024;
/// Dead letters of missed work that wait for their append.
pub(crate) const MISSED_LETTERS_MAX: usize = 4096;
/// A stream that gets more work during its lease keeps its place for so many further leases. So the steps of a run
/// follow each other, and a busy stream still gives way.
pub(crate) const CONTINUATIONS_MAX: u8 = 4;
/// The average length of names up to which a set of streams is limited by their number, and not by their bytes.
pub(crate) const AVERAGE_NAME_BYTES: usize = NAME_BYTES_MAX / LINKS_MAX;

/// The numbers of streams at which a subscription tidies up. Tests use small ones.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Sizes {
    /// Cursors of processed streams are removed in batches of this size.
    pub batch: usize,
    /// With more open streams, the idle ones lose their cursors and are no longer listed.
    pub open: usize,
    /// Streams with work and without a cursor that a gateway keeps in memory once idle streams are omitted. As many can
    /// be ahead of the window. Up to this number, all stalled streams are in memory.
    pub window: usize,
    /// Cursors of streams that were processed ahead of the window.
    pub ahead: usize,
    /// With more streams that have a cursor and work, a sweep takes up no further stream.
    pub pending: usize,
    /// With so many stalled streams, no other stream is handed out.
    pub stalled: usize,
    /// Deleted streams with work whose positions are remembered for an undelete.
    pub kept: usize,
    /// A larger state is written in several records.
    pub record_bytes: usize,
    /// Whether missed work is counted. That needs feature level 5.
    pub counts_missed: bool,
}

impl Default for Sizes {
    fn default() -> Sizes {
        Sizes {
            batch: 1024,
            open: LINKS_MAX,
            window: 8192,
            ahead: 131_072,
            pending: 32_768,
            stalled: 1_000_000,
            kept: 8192,
            record_bytes: APPEND_BYTES_MAX - (1 << 20),
            counts_missed: true,
        }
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
