//! Undeleting and erasing streams, and the purges that remove erased data from files and objects.

use crate::{Fingerprints, Millis, Offset, PackSet, StreamId, StreamKey};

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
    /// Like [`PurgeStep::End`], with what the purge has found in the object store.
    EndWith(Millis, StoreReport),
    /// Drops the names of removed forks. The state has nothing of removed streams from here on.
    Mark(Millis),
    /// Like [`PurgeStep::Mark`], and the object store must be purged, too.
    MarkWithStore(Millis),
    /// Every object with removed data is replaced.
    Rewritten(Millis),
    /// These objects are deleted.
    Deleted(Millis),
}

/// What a purge has found in the object store.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct StoreReport {
    /// Whether the store keeps versions of deleted objects.
    pub keeps_versions: bool,
    /// The last purge that has [postponed](GarbageStep::Postpone) an object for its own requests; 0 if no object is postponed.
    pub postponed_by: Millis,
}

impl StoreReport {
    /// The report of two nodes together.
    #[must_use]
    pub fn with(self, other: StoreReport) -> StoreReport {
        StoreReport {
            keeps_versions: self.keeps_versions || other.keeps_versions,
            postponed_by: self.postponed_by.max(other.postponed_by),
        }
    }
}

/// The mark of a purge that erases only some names from the object store.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct MarkErasure {
    /// The number of the purge.
    pub purge: Millis,
    /// The names.
    pub erased: Fingerprints,
}

/// A change of the index of garbage.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum GarbageStep {
    /// These packs may have garbage of any stream. Sent by the leader, or by `ursula restore`.
    Suspect(PackSet),
    /// Moves the entries of the erased names to the running purge.
    Select,
    /// The running purge leaves exactly these packs to later ones, because their objects are damaged.
    Postpone(PackSet),
    /// Ends a round of garbage collection.
    EndRound {
        /// The number of rounds that had ended when it began.
        round: u64,
        /// The packs that may still have garbage from before its beginning.
        left: PackSet,
    },
}
