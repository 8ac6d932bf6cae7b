//! Undeleting and erasing streams, and the purges that remove erased data from files and objects.

use crate::{Millis, Offset, StreamId, StreamKey};

/// One of the streams that have or had a name.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct Incarnation {
    /// The name that clients know.
    pub key: StreamKey,
    /// The stream.
    pub id: StreamId,
}

/// Erases a stream that was selected by its attributes or its age. Fails with
/// [`AttributesMismatch`](crate::Error::AttributesMismatch) if either has changed.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct EraseUnchanged {
    /// The stream.
    pub stream: Incarnation,
    /// Must equal the [tag](crate::Attributes::tag) of its attributes, or of empty ones.
    pub attributes_tag: Option<u64>,
    /// Must equal its tail. Not the time of its last append, about which replicas can disagree after an upgrade.
    pub tail: Option<Offset>,
}

/// Progress of a purge. Its number is the time at which it began, made unique. A step of an earlier purge changes nothing.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum PurgeStep {
    /// Begins a purge for all requests so far, unless one is running (meta group).
    Begin,
    /// Ends this purge (meta group).
    End(Millis),
    /// Drops the names of removed forks. The state has nothing of removed streams from here on.
    Mark(Millis),
    /// Like [`PurgeStep::Mark`], and the object store must be purged, too.
    MarkWithStore(Millis),
    /// Every object with removed data is replaced.
    Rewritten(Millis),
    /// These objects are deleted.
    Deleted(Millis),
}
