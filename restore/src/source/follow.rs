//! Keeps a [`Backup`] up to date while its cluster serves. Must not miss a removal, or the copy would bring a stream back.
//!
//! Usually it lists only the newest packs of each group, and takes them as their leaders have written them. If compaction has
//! deleted one of them before, it lists everything. The merged objects may have lost records of removals by then, so it also
//! reads each object that has replaced a known one, and looks for streams that are no longer there. It also looks when a pack turns out
//! to be an orphan: without the index of garbage, no pack records the removal of a stream that only an orphan had.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use tracing::debug;
use ursula_cold::history::{History, Object};
use ursula_cold::pack::PackId;
use ursula_cold::store::Store;
use ursula_common::{GroupId, PackSet};

use super::streams::{ObjectId, Shrunk};
use super::{Backup, ReadCounts};
use crate::error::BackupError;

impl Backup {
    /// Reads what the store has got since the last time, and returns the packs that are new in each group. With `lists_all` it also
    /// learns of all objects that have replaced others.
    pub(crate) async fn update(
        &mut self,
        store: &Arc<dyn Store>,
        lists_all: bool,
        shrunk: Shrunk<'_>,
    ) -> Result<BTreeMap<GroupId, PackSet>, BackupError> {
        let counts = ReadCounts::default();
        let groups = (0..=self.data_groups()).map(GroupId).collect();

        let continued = match lists_all || !self.damages.is_empty() {
            true => None,
            false => self.heads.read_newest(store, self.cluster, groups).await?,
        };
        let has_listed_all = continued.is_none();
        let histories = match continued {
            Some(histories) => histories,
            None => self.heads.read(store, self.cluster, None, &counts.opened).await?,
        };

        self.damages.clear();
        let mut added = BTreeMap::new();
        let mut has_forgotten = false;
        for (group, history) in histories {
            has_forgotten |= self.forget_replaced(group, &history);
            added.insert(group, self.new_packs(group, &history));
            self.read_group(&**store, group, &history, &counts, &mut *shrunk).await?;
            self.groups.entry(group).or_default().history = history;
        }

        if (has_listed_all || has_forgotten) && self.damages.is_empty() {
            debug!(situation = "copies_with_replaced_objects", "a copy looks for streams that left with their objects");
            self.hide_dropped_streams()?;
        }
        Ok(added)
    }

    /// Whether writes are stopped in all groups, and the packs have everything that was acknowledged.
    pub fn is_final(&self) -> bool {
        let is_final = |group| self.groups.get(&GroupId(group)).is_some_and(|cut| cut.is_final);
        self.layout.is_some() && self.damages.is_empty() && (0..=self.data_groups()).all(is_final)
    }

    /// The number of its groups with streams.
    pub(crate) fn data_groups(&self) -> u32 {
        let last = self.groups.keys().next_back().map_or(0, |group| group.0);
        self.layout.as_ref().map_or(last, |layout| layout.data_groups())
    }

    /// Whether an object is in the chain of its group, and the catalogue has its metadata.
    pub(crate) fn has_read(&self, group: GroupId, source: ObjectId) -> bool {
        self.read_objects.contains_key(&(group, source))
    }

    /// Forgets the objects that have left a chain. Those that have their packs now are read, even if they were before: a chain can
    /// go back from a merged object to its parts, whose records were passed over. Returns whether there were any.
    fn forget_replaced(&mut self, group: GroupId, history: &History) -> bool {
        let current: BTreeSet<PackId> = history.objects.iter().map(|object| object.head.id).collect();
        let replaced = self.read_objects.values().filter(|id| id.group == group && !current.contains(id));
        let packs: PackSet = replaced.map(|id| id.first..=id.last).collect();

        self.read_objects.retain(|_, id| id.group != group || !packs.overlaps(id.first..=id.last));
        !packs.is_empty()
    }

    /// The newest known pack may not be the one that was committed.
    fn new_packs(&self, group: GroupId, history: &History) -> PackSet {
        let newest = self.groups.get(&group).and_then(|cut| cut.history.objects.last()).map(|object| object.head.id);
        let is_new = |object: &&Object| newest.is_none_or(|it| object.head.id != it && object.head.id.last >= it.last);

        history.objects.iter().filter(is_new).map(|object| object.head.id.first..=object.head.id.last).collect()
    }

    /// Hides each stream whose record came from an object that has left the chain, unless another one has given a record since.
    fn hide_dropped_streams(&mut self) -> Result<(), BackupError> {
        for stream in self.summaries() {
            let (address, summary) = stream?;
            if !self.has_read(address.0, summary.source) {
                self.hide(address, &summary)?;
            }
        }
        Ok(())
    }
}
