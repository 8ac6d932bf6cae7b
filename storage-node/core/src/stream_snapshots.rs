//! The snapshots of one stream: those that readers get, and retired ones that a restore may still need. Only streams
//! with a snapshot have this state. Knows nothing about commands.
//!
//! A restore finds a stream and its companions each as of its last pack, which is not the same moment. A
//! snapshot is restorable once packs have both metadata of the stream that names the snapshot, and the whole
//! companion. While no snapshot of readers is restorable, the last restorable one of the retired stays, because the
//! stream may begin there.

use ursula_common::Offset;
use ursula_common::verb::SnapshotInfo;

/// Largest number of retired snapshots: the last restorable one, and one that becomes restorable next, however
/// many are published meanwhile.
pub(crate) const RETIRED_MAX: usize = 2;

/// The snapshots of one stream, in the order of their offsets; see the module. Between commands, readers get at least one
/// of them.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct StreamSnapshots(Vec<PublishedSnapshot>);

/// A published snapshot.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct PublishedSnapshot {
    pub(crate) info: SnapshotInfo,
    /// The change of the stream by which it named the snapshot. 0 once metadata in packs names it, and for a
    /// snapshot from before offload was enabled.
    pub(crate) since: u64,
    /// Readers do not get it any more: it was replaced or removed.
    pub(crate) is_retired: bool,
}

impl StreamSnapshots {
    /// `None` unless readers get one of these.
    pub(crate) fn new(all: Vec<PublishedSnapshot>) -> Option<StreamSnapshots> {
        all.iter().any(|known| !known.is_retired).then_some(StreamSnapshots(all))
    }

    /// All snapshots, in the order of their offsets.
    pub(crate) fn iter(&self) -> impl DoubleEndedIterator<Item = &PublishedSnapshot> {
        self.0.iter()
    }

    /// The snapshots that readers get, oldest first.
    pub(crate) fn visible(&self) -> impl DoubleEndedIterator<Item = &PublishedSnapshot> {
        self.0.iter().filter(|known| !known.is_retired)
    }

    /// Packs have the metadata of the stream as of this change.
    pub(crate) fn metadata_packed(&mut self, as_of: u64) {
        self.0.iter_mut().filter(|known| known.since <= as_of).for_each(|known| known.since = 0);
    }

    /// Adds a snapshot, and retires what it replaces: another one at its offset, those from which no reader can
    /// continue, because the stream begins at `earliest`, and the oldest ones beyond `max`.
    pub(crate) fn add(&mut self, published: PublishedSnapshot, earliest: Offset, max: usize) {
        let at = published.info.at;
        self.retire(at, earliest);
        let place = self.0.partition_point(|known| known.info.at <= at);
        self.0.insert(place, published);
        let surplus = self.visible().count().saturating_sub(max);
        self.0.iter_mut().filter(|known| !known.is_retired).take(surplus).for_each(|known| known.is_retired = true);
    }

    /// Retires the snapshot at an offset, and those from which no reader can continue. Returns whether readers get another
    /// one.
    pub(crate) fn retire(&mut self, at: Offset, earliest: Offset) -> bool {
        for known in self.0.iter_mut().filter(|known| known.info.at == at || known.info.at < earliest) {
            known.is_retired = true;
        }
        self.visible().next().is_some()
    }

    /// The uploads of retired snapshots that a restore does not need.
    pub(crate) fn unneeded(&self, is_restorable: impl Fn(&PublishedSnapshot) -> bool) -> Vec<u64> {
        let retired: Vec<_> = self.iter().filter(|known| known.is_retired).collect();
        if retired.is_empty() {
            return Vec::new();
        }
        let from = match self.visible().any(&is_restorable) {
            true => retired.len(),
            false => retired.iter().rposition(|known| is_restorable(known)).unwrap_or(0),
        };
        let needed = from..from + RETIRED_MAX;
        let unneeded = retired.iter().enumerate().filter(|(place, _)| !needed.contains(place));
        unneeded.map(|(_, known)| known.info.upload).collect()
    }

    /// Forgets the snapshots with these uploads.
    pub(crate) fn forget(&mut self, uploads: &[u64]) {
        self.0.retain(|known| !uploads.contains(&known.info.upload));
    }

    /// The offsets of all snapshots. Their order must stay.
    pub(crate) fn offsets_mut(&mut self) -> impl Iterator<Item = &mut Offset> {
        self.0.iter_mut().map(|known| &mut known.info.at)
    }
}
