//! Finds a second history of a group in a store, which a server on an outdated copy of its directory has written. A chain
//! has only one of them, so a restore would silently lack the other. Must not take the upload of a deposed leader for a
//! history: the chain has all its bytes, too.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use ursula_cold::history::Object;
use ursula_cold::pack::{Head, PackId};
use ursula_cold::store::Store;
use ursula_common::{GroupId, Millis};
use ursula_storage_node::offline::{PackContent, intact_blocks};

use super::{Backup, GroupCut, ReadCounts};
use crate::error::BackupError;

/// The most packs of a group that are compared with its chain; the newest ones.
const COMPARED_MAX: usize = 16;
/// A pack with fewer bytes was not full, so it has every stream that waited for it.
const FULL_BYTES_MIN: u64 = 64 << 10;

/// Two histories of a group, each named by its newest pack.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Split {
    /// The one that was written first.
    pub earlier: Head,
    /// The other one.
    pub later: Head,
}

impl Backup {
    /// The groups with two histories. Damage hides them.
    ///
    /// # Errors
    /// If the store or a temporary file fails.
    pub async fn splits(&self, store: &dyn Store) -> Result<Vec<Split>, BackupError> {
        let is_whole = |group: &GroupId| self.damages.iter().all(|damage| damage.group != *group);

        let mut splits = Vec::new();
        for (group, cut) in self.groups.iter().filter(|(group, _)| is_whole(group)) {
            splits.extend(self.split_of(store, *group, cut).await?);
        }
        Ok(splits)
    }

    /// Reads the backup again, with the histories that end in these packs.
    ///
    /// # Errors
    /// If the store fails.
    pub async fn with_histories(
        self,
        store: &Arc<dyn Store>,
        at: Option<Millis>,
        newest: impl IntoIterator<Item = PackId>,
    ) -> Result<Backup, BackupError> {
        let heads = self.heads.ending_with(newest);
        Backup::read_with(heads, store, self.cluster, at, &ReadCounts::default()).await
    }

    async fn split_of(&self, store: &dyn Store, group: GroupId, cut: &GroupCut) -> Result<Option<Split>, BackupError> {
        let Some(own) = cut.history.later.last().or(cut.history.objects.last()) else { return Ok(None) };
        let strays = self.heads.strays(group, &cut.history);

        let rival_of = |stray: &Object| {
            let number = stray.head.id.last;
            cut.history.objects.iter().find(|object| (object.head.id.first..=object.head.id.last).contains(&number))
        };
        let pairs: Vec<_> = strays.iter().rev().filter_map(|stray| Some((stray, rival_of(stray)?))).collect();

        for (stray, rival) in pairs.into_iter().take(COMPARED_MAX) {
            if self.contradicts(store, cut, stray, rival).await? {
                let other = newest_successor(stray, &strays);
                let (earlier, later) = if other.made <= own.head.made { (other, own.head) } else { (own.head, other) };
                return Ok(Some(Split { earlier, later }));
            }
        }
        Ok(None)
    }

    /// Whether a pack outside the chain has bytes that the chain does not have. `rival` has its number in the chain.
    async fn contradicts(
        &self,
        store: &dyn Store,
        cut: &GroupCut,
        stray: &Object,
        rival: &Object,
    ) -> Result<bool, BackupError> {
        let content = PackContent::read(store, stray).await?;
        if content.ranges().any(|(stream, _)| stream >= cut.next_stream) {
            return Ok(true);
        }
        let Some(blocks) = intact_blocks(store, rival).await? else { return Ok(false) };

        let (mut streams, mut bytes) = (BTreeSet::new(), 0);
        for index in 0..blocks.count() {
            let Ok(piece) = blocks.decode(index).await else { return Ok(false) };
            if content.contradicts(piece.stream, piece.start, &piece.records) {
                return Ok(true);
            }
            streams.insert(piece.stream);
            bytes += piece.end.0 - piece.start.0;
        }
        if bytes >= FULL_BYTES_MIN {
            return Ok(false);
        }

        // In one history, the later of two packs with a number lacks only bytes that were removed in between.
        for (stream, range) in content.ranges().filter(|(stream, _)| !streams.contains(stream)) {
            if self.summary((stray.head.id.group, stream))?.is_some_and(|summary| summary.offsets.start < range.end) {
                return Ok(true);
            }
        }
        Ok(false)
    }
}

/// The end of the history that a pack belongs to. `strays` are in the order of their numbers.
fn newest_successor(pack: &Object, strays: &[Object]) -> Head {
    let mut successors = BTreeMap::from([(pack.head.id, pack.head)]);
    for stray in strays {
        if stray.head.prev.is_some_and(|prev| successors.contains_key(&prev.id)) {
            successors.insert(stray.head.id, stray.head);
        }
    }
    successors.into_values().max_by_key(|head| (head.id.last, head.as_of, head.made)).unwrap_or(pack.head)
}
