//! What the feeds of all groups and all readers share: which streams are selected, and how far each group has come.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;

use ursula_common::budget::Budget;
use ursula_common::limits::SELECTED_MAX;
use ursula_common::name::is_internal;
use ursula_common::selection::Part;
use ursula_common::{BucketName, ClusterId, CommitPosition, Millis, Selection, StreamKey, StreamName};
use ursula_protocol::follow::events::EventChoice;
use ursula_protocol::follow::{FollowPosition, Origin};

use super::ChangeHub;
use super::feeds::group_id;
use super::framing::PageEvents;
use super::index::SelectionIndex;
use super::selected::{Entry, Frame, Positions, SelectedChanges};
use crate::cluster::view::View;

/// All selections that have readers, and the position and state of the feed of each group.
#[derive(Debug, Default)]
pub(super) struct SelectionTable {
    selected: HashMap<(Selection, EventChoice), Arc<SelectedChanges>>,
    index: SelectionIndex<Arc<SelectedChanges>>,
    /// Counts new selections.
    version: u64,
    /// The version of the selections that the feed of each group has, beginning with group 1.
    groups: Vec<u64>,
    /// The positions of all groups, shared with frames.
    positions: Positions,
    /// When the newest change that a reader received was committed.
    newest: Millis,
    /// Counts starts. Feeds of an earlier start may still be ending.
    run: u64,
}

/// The feed of a group.
#[derive(Debug, Clone, Copy)]
pub(super) struct FeedId {
    pub(super) run: u64,
    /// The index of the group, from 0.
    pub(super) group: usize,
}

/// Where a reader joins the changes of a selection.
pub(super) struct Joined {
    pub(super) changes: Arc<SelectedChanges>,
    /// The next entry of the reader.
    pub(super) next: u64,
    /// The positions from which on entries have the changes. `None` if an entry will tell.
    pub(super) positions: Vec<Option<CommitPosition>>,
}

impl SelectionTable {
    /// Starts with this number of groups. Returns the number of the start if the feeds have to be opened.
    pub(super) fn start(&mut self, groups: usize, now: Millis) -> Option<u64> {
        if self.groups.len() == groups {
            return None;
        }
        self.groups = vec![0; groups];
        self.positions = Arc::new(vec![None; groups]);
        self.newest = now;
        self.run += 1;
        Some(self.run)
    }

    /// Joins the changes of a selection; its first reader makes the feeds include it.
    pub(super) fn join(&mut self, selection: &Selection, choice: &EventChoice, budget: &Budget) -> Joined {
        let key = (selection.clone(), choice.clone());
        let known = self.selected.get(&key).cloned();
        let changes = known.unwrap_or_else(|| {
            self.version += 1;
            let changes = Arc::new(SelectedChanges::new(selection.clone(), choice.clone(), self.version, budget));
            self.index.insert(selection, &changes);
            self.selected.insert(key, changes.clone());
            changes
        });
        let next = changes.end();
        let position = |(served, at): (&u64, &Option<CommitPosition>)| at.filter(|_| *served >= changes.version);
        let positions = self.groups.iter().zip(&*self.positions).map(position).collect();
        Joined { changes, next, positions }
    }

    /// Removes selections without readers. Returns whether any are left.
    pub(super) fn sweep(&mut self) -> bool {
        let unused = self.selected.extract_if(|_, changes| !changes.has_readers());
        for ((selection, _), changes) in unused.collect::<Vec<_>>() {
            self.index.remove_where(&selection, |other| Arc::ptr_eq(other, &changes));
        }
        !self.selected.is_empty()
    }

    /// Forgets the positions, because the feeds end.
    pub(super) fn stop(&mut self) {
        self.groups.clear();
        self.positions = Positions::default();
        self.run += 1;
    }

    /// Counts new selections.
    pub(super) fn version(&self) -> u64 {
        self.version
    }

    pub(super) fn len(&self) -> usize {
        self.selected.len()
    }

    /// The version of the selections, one for each bucket with the selected streams that a group can have, and where its feed
    /// continues. With too many of them, the feed has all changes of their bucket.
    pub(super) fn wanted(&self, group: usize, view: &View) -> (u64, Arc<[Selection]>, Option<CommitPosition>) {
        let mut parts: BTreeMap<&BucketName, Vec<Part>> = BTreeMap::new();
        self.parts_after(0, group, view).for_each(|(bucket, part)| parts.entry(bucket).or_default().push(part.clone()));
        let most = SELECTED_MAX / parts.len().max(1);
        let selections = parts.into_iter().map(|(bucket, parts)| {
            let all = Selection::new(bucket.clone(), parts);
            match all.parts().len() <= most {
                true => all,
                false => Selection::new(bucket.clone(), vec![Part::prefix("")]),
            }
        });
        (self.version, selections.collect(), self.position(group))
    }

    /// Lets an open feed with the selections `open` serve the new ones, if it has all their changes already. Returns their version.
    pub(super) fn extend(&mut self, feed: FeedId, open: &[Selection], view: &View) -> Option<u64> {
        let (served, at) =
            (self.groups.get(feed.group).filter(|_| feed.run == self.run)?, (*self.positions.get(feed.group)?)?);
        let is_open = |(bucket, part)| open.iter().any(|open| open.bucket() == bucket && open.covers(part));
        if !self.parts_after(*served, feed.group, view).all(is_open) {
            return None;
        }
        self.begin(feed, self.version, at);
        Some(self.version)
    }

    /// The parts of the selections after a version that can have streams in a group.
    fn parts_after(&self, version: u64, group: usize, view: &View) -> impl Iterator<Item = (&BucketName, &Part)> {
        let selections =
            self.selected.values().filter(move |changes| changes.version > version).map(|changes| &changes.selection);
        let parts = selections.flat_map(|selection| selection.parts().iter().map(|part| (selection.bucket(), part)));
        parts.filter(move |(bucket, part)| {
            let name = part.is_name.then(|| StreamName::parse(&part.text).ok()).flatten();
            let owner = name.and_then(|name| view.group_of(&StreamKey { bucket: (*bucket).clone(), name }));
            owner.is_none_or(|owner| owner == group_id(group))
        })
    }

    /// Notes where a new feed of a group begins, and the version of its selections.
    pub(super) fn begin(&mut self, feed: FeedId, version: u64, start: CommitPosition) {
        let FeedId { run, group } = feed;
        let Some(served) = self.groups.get_mut(group).filter(|_| run == self.run) else { return };
        let before = std::mem::replace(served, version);
        let at = &mut Arc::make_mut(&mut self.positions)[group];
        let has_gap = at.is_none_or(|at| !at.reaches(&start));
        *at = Some(start);
        for changes in self.selected.values() {
            let is_new = before < changes.version && changes.version <= version;
            if is_new || (has_gap && changes.version <= version) {
                changes.push(Entry::Begins(group, start));
            }
        }
    }

    /// Whether the feeds of all groups have the selections of this version.
    pub(super) fn has(&self, version: u64) -> bool {
        !self.groups.is_empty() && self.groups.iter().all(|served| *served >= version)
    }

    /// The selections that contain a stream. Clients do not see internal ones.
    pub(super) fn selecting(&self, bucket: &str, name: &str) -> Vec<Arc<SelectedChanges>> {
        if is_internal(name) {
            return Vec::new();
        }
        self.index.find(bucket, name)
    }

    /// Passes the events of a page of a group to their readers, with the position after the page.
    pub(super) fn publish(
        &mut self,
        feed: FeedId,
        next: CommitPosition,
        events: Vec<(Arc<SelectedChanges>, PageEvents)>,
        cluster: Option<ClusterId>,
        hub: &ChangeHub,
    ) {
        let FeedId { run, group } = feed;
        if run != self.run {
            return;
        }
        let after = Arc::make_mut(&mut self.positions)[group].replace(next).unwrap_or_default();
        if !events.is_empty() {
            self.newest = self.newest.max(next.time);
        }
        let complete = self.groups.iter().copied().min().unwrap_or_default();
        let mut tokens: HashMap<BucketName, Option<String>> = HashMap::new();
        for (changes, events) in events {
            // An older feed has a part of a new selection at best, and its readers have not compared their positions yet.
            if changes.version > self.groups[group] {
                continue;
            }
            let bucket = changes.selection.bucket();
            let positions = (changes.version <= complete).then(|| self.positions.clone());
            let token = match &positions {
                Some(positions) => tokens
                    .entry(bucket.clone())
                    .or_insert_with(|| token(positions, &Origin { cluster, bucket }))
                    .as_deref(),
                None => None,
            };
            let events = events.finish(hub, &changes, token);
            changes.push(Entry::Events(Arc::new(Frame { group, after, next, positions, events })));
        }
    }

    /// How far the feed of a group has come.
    pub(super) fn position(&self, group: usize) -> Option<CommitPosition> {
        self.positions.get(group).copied().flatten()
    }

    /// The positions of all groups, if the reader has received every entry.
    pub(super) fn positions(&self, changes: &SelectedChanges, next: u64) -> Option<Positions> {
        (changes.end() == next && self.has(changes.version)).then(|| self.positions.clone())
    }

    /// The time that every group should pass, so that clients need not continue at an earlier one.
    pub(super) fn newest(&self) -> Millis {
        self.newest
    }
}

/// The resume token for these positions, if all of them are known.
fn token(positions: &Positions, origin: &Origin<'_>) -> Option<String> {
    let groups = positions.iter().copied().collect::<Option<Vec<_>>>()?;
    Some(FollowPosition { groups, search: None }.text(origin))
}
