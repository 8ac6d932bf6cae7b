//! Names of soft-deleted streams: streams that were deleted and can be undeleted. A soft-deleted stream is stored as
//! `\x01<name>\x01<id>`, which frees its name.
//!
//! These names sort before all others, so lists skip them with one seek. A name can belong to different streams in consecutive
//! packs, and merges and restores give it to the stream in the later pack.

use super::{StreamKey, StreamName};
use crate::StreamId;

/// No name of a client has a control character. So soft-deleted streams come before all others, in the order of their
/// names.
const MARK: char = '\x01';

/// Comes after the names of all soft-deleted streams, and not after any other name.
pub const FIRST_NAME: &str = " ";

/// The beginning of the stored names of the soft-deleted streams whose names began with `text`, or with `is_name` were
/// `text`.
pub fn soft_deleted_prefix(text: &str, is_name: bool) -> String {
    if is_name { format!("{MARK}{text}{MARK}") } else { format!("{MARK}{text}") }
}

/// Splits the name of a soft-deleted stream into its former name and its id.
pub(super) fn split(name: &str) -> Option<(&str, &str)> {
    name.strip_prefix(MARK)?.split_once(MARK)
}

impl StreamName {
    /// The name under which the stream with this name and id is kept.
    pub fn soft_deleted(&self, id: StreamId) -> StreamName {
        StreamName(format!("{MARK}{}{MARK}{:016x}", self.owner(), id.0).into())
    }

    /// Whether this is the name of a soft-deleted stream.
    pub fn is_soft_deleted(&self) -> bool {
        self.0.starts_with(MARK)
    }

    pub(super) fn parse_soft_deleted(name: &str) -> Option<StreamName> {
        let (former, id) = split(name)?;
        let kept = StreamName::parse(former).ok()?.soft_deleted(StreamId(u64::from_str_radix(id, 16).ok()?));
        (kept.as_str() == name).then_some(kept)
    }
}

impl StreamKey {
    /// See [`StreamName::soft_deleted`].
    pub fn soft_deleted(&self, id: StreamId) -> StreamKey {
        StreamKey { bucket: self.bucket.clone(), name: self.name.soft_deleted(id) }
    }

    /// The key as text for people.
    pub fn label(&self) -> String {
        if self.name.is_soft_deleted() { format!("{} (deleted)", self.owner()) } else { self.to_string() }
    }
}
