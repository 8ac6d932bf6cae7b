//! What the scheduler remembers of each subscription, indexed by the names of streams.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::Arc;

use ursula_common::{BucketName, Millis, Selection};

use super::Counts;
use crate::live::changes::index::SelectionIndex;
use crate::services::subscriptions::check::{Checked, DueDelivery};
use crate::services::subscriptions::store::SubscriptionKey;

struct Watched {
    checked: Checked,
    selection: Arc<Selection>,
    /// The wakes whose deliveries are under way.
    delivering: BTreeSet<String>,
    /// Those whose deliveries ended after the running check began, so that it may take them for due.
    just_ended: BTreeSet<String>,
}

/// All subscriptions of the cluster.
#[derive(Default)]
pub(super) struct WatchedSet {
    all: BTreeMap<SubscriptionKey, Watched>,
    /// Subscriptions with the same selection share an entry of the index.
    by_selection: HashMap<Arc<Selection>, BTreeSet<SubscriptionKey>>,
    index: SelectionIndex<Arc<Selection>>,
    wakes: BTreeSet<(Millis, SubscriptionKey)>,
    failing: usize,
    stuck: usize,
    with_missed_work: usize,
}

impl WatchedSet {
    pub(super) fn get(&self, key: &SubscriptionKey) -> Option<&Checked> {
        self.all.get(key).map(|watched| &watched.checked)
    }

    pub(super) fn keys(&self) -> impl Iterator<Item = &SubscriptionKey> {
        self.all.keys()
    }

    /// Replaces what is known. Returns whether other streams must be followed now.
    pub(super) fn update(&mut self, key: &SubscriptionKey, checked: Checked) -> bool {
        let before = self.take(key);
        let same = before.as_ref().filter(|before| before.checked.linked == checked.linked);
        let selection =
            same.map_or_else(|| Arc::new(checked.linked.selection(&key.bucket)), |same| same.selection.clone());
        let is_new = before.as_ref().is_none_or(|before| before.selection != selection);
        if is_new {
            before.iter().for_each(|before| self.unindex(key, &before.selection));
            if !self.by_selection.contains_key(&selection) {
                self.index.insert(&selection, &selection);
            }
            self.by_selection.entry(selection.clone()).or_default().insert(key.clone());
        }
        self.wakes.extend(checked.waiting_since.map(|at| (at, key.clone())));
        self.failing += usize::from(checked.failure.is_some());
        self.stuck += usize::from(checked.is_stuck);
        self.with_missed_work += usize::from(checked.has_missed_work);
        let (delivering, just_ended) = before.map(|before| (before.delivering, before.just_ended)).unwrap_or_default();
        self.all.insert(key.clone(), Watched { checked, selection, delivering, just_ended });
        is_new
    }

    pub(super) fn remove(&mut self, key: &SubscriptionKey) {
        if let Some(watched) = self.take(key) {
            self.unindex(key, &watched.selection);
        }
    }

    /// The subscriptions whose selections contain a name.
    pub(super) fn selecting(
        &self,
        bucket: &BucketName,
        name: &str,
    ) -> impl Iterator<Item = (&SubscriptionKey, &Checked)> {
        let selections = self.index.find(bucket.as_str(), name).into_iter();
        let keys = selections.filter_map(|selection| self.by_selection.get(&selection)).flatten();
        keys.filter_map(|key| Some((key, self.get(key)?)))
    }

    /// The streams of all subscriptions, in any order.
    pub(super) fn selections(&self) -> impl Iterator<Item = &Selection> {
        self.by_selection.keys().map(|selection| &**selection)
    }

    /// Called after each check, with the deliveries that it found due. Keeps those that should begin.
    pub(super) fn begin_deliveries(&mut self, key: &SubscriptionKey, due: &mut Vec<DueDelivery>) {
        let Some(known) = self.all.get_mut(key) else { return due.clear() };
        let ended = std::mem::take(&mut known.just_ended);
        due.retain(|due| !ended.contains(&due.wake_id) && known.delivering.insert(due.wake_id.clone()));
    }

    pub(super) fn end_delivery(&mut self, key: &SubscriptionKey, wake_id: &str, is_being_checked: bool) {
        if let Some(known) = self.all.get_mut(key) {
            known.delivering.remove(wake_id);
            known.just_ended.extend(is_being_checked.then(|| wake_id.to_owned()));
        }
    }

    /// Called when a check has failed.
    pub(super) fn abandon_check(&mut self, key: &SubscriptionKey) {
        if let Some(known) = self.all.get_mut(key) {
            known.just_ended.clear();
        }
    }

    pub(super) fn counts(&self) -> Counts {
        let oldest_wake = self.wakes.first().map(|(since, _)| *since);
        Counts {
            subscriptions: self.all.len(),
            failing: self.failing,
            stuck: self.stuck,
            with_missed_work: self.with_missed_work,
            running: 0,
            oldest_wake,
        }
    }

    /// Removes everything but the entry of the index.
    fn take(&mut self, key: &SubscriptionKey) -> Option<Watched> {
        let watched = self.all.remove(key)?;
        if let Some(at) = watched.checked.waiting_since {
            self.wakes.remove(&(at, key.clone()));
        }
        self.failing -= usize::from(watched.checked.failure.is_some());
        self.stuck -= usize::from(watched.checked.is_stuck);
        self.with_missed_work -= usize::from(watched.checked.has_missed_work);
        Some(watched)
    }

    fn unindex(&mut self, key: &SubscriptionKey, selection: &Arc<Selection>) {
        let Some(sharing) = self.by_selection.get_mut(selection) else { return };
        sharing.remove(key);
        if sharing.is_empty() {
            self.by_selection.remove(selection);
            self.index.remove(selection);
        }
    }
}
