//! What the gateway that wakes workers remembers of each subscription. It never blocks or reads anything.

use std::collections::{BTreeSet, HashMap};
use std::sync::Arc;
use std::sync::atomic::Ordering;

use ursula_common::{BucketName, Millis, Selection};
use ursula_subscriptions::{Due, State, Status};

use super::Subscriptions;
use super::delivery::DueDelivery;
use super::store::SubscriptionKey;
use super::tails::Linked;
use crate::live::changes::index::SelectionIndex;

/// What a check found.
pub(super) struct Checked {
    linked: Linked,
    is_idle: bool,
    is_failing: bool,
    /// When the wake began that waits for a worker.
    since: Option<Millis>,
    due: Option<Millis>,
    /// The delivery that is due now.
    pub(super) delivery: Option<DueDelivery>,
}

impl Checked {
    pub(super) fn new(state: &State, delivery: Option<DueDelivery>) -> Checked {
        Checked {
            linked: Linked::of(state),
            is_idle: state.wake.is_none(),
            is_failing: state.status() == Status::RequestError,
            since: state.wake.as_ref().filter(|wake| wake.until.is_none()).map(|wake| Millis(wake.since)),
            // While a delivery is under way, its end is what comes next.
            due: state.due().filter(|_| delivery.is_none()).map(|due| match due {
                Due::Delivery(at) | Due::Expiry(at) => at,
            }),
            delivery,
        }
    }
}

struct Watched {
    checked: Checked,
    selection: Arc<Selection>,
    /// The wake whose delivery is under way.
    delivering: Option<String>,
}

/// All subscriptions of the cluster.
pub(super) struct WatchedSet {
    hub: Subscriptions,
    all: HashMap<SubscriptionKey, Watched>,
    /// Subscriptions with the same selection share an entry of the index.
    by_selection: HashMap<Arc<Selection>, BTreeSet<SubscriptionKey>>,
    index: SelectionIndex<Arc<Selection>>,
    deadlines: BTreeSet<(Millis, SubscriptionKey)>,
    wakes: BTreeSet<(Millis, SubscriptionKey)>,
    failing: usize,
}

impl WatchedSet {
    pub(super) fn new(hub: Subscriptions) -> WatchedSet {
        WatchedSet {
            hub,
            all: HashMap::new(),
            by_selection: HashMap::new(),
            index: SelectionIndex::default(),
            deadlines: BTreeSet::new(),
            wakes: BTreeSet::new(),
            failing: 0,
        }
    }

    pub(super) fn contains(&self, key: &SubscriptionKey) -> bool {
        self.all.contains_key(key)
    }

    /// Replaces what is known. Returns whether other streams must be followed now.
    pub(super) fn update(&mut self, key: &SubscriptionKey, checked: Checked) -> bool {
        let delivering = self.all.get_mut(key).and_then(|known| known.delivering.take());
        let selection = Arc::new(checked.linked.selection(&key.bucket));
        let is_new = self.all.get(key).is_none_or(|known| known.selection != selection);
        self.remove(key);
        if !self.by_selection.contains_key(&selection) {
            self.index.insert(&selection, &selection);
        }
        self.by_selection.entry(selection.clone()).or_default().insert(key.clone());
        self.deadlines.extend(checked.due.map(|at| (at, key.clone())));
        self.wakes.extend(checked.since.map(|at| (at, key.clone())));
        self.failing += usize::from(checked.is_failing);
        self.all.insert(key.clone(), Watched { checked, selection, delivering });
        self.report();
        is_new
    }

    pub(super) fn remove(&mut self, key: &SubscriptionKey) {
        let Some(Watched { checked, selection, .. }) = self.all.remove(key) else { return };
        if let Some(sharing) = self.by_selection.get_mut(&selection) {
            sharing.remove(key);
            if sharing.is_empty() {
                self.by_selection.remove(&selection);
                self.index.remove(&selection);
            }
        }
        for (set, at) in [(&mut self.deadlines, checked.due), (&mut self.wakes, checked.since)] {
            if let Some(at) = at {
                set.remove(&(at, key.clone()));
            }
        }
        self.failing -= usize::from(checked.is_failing);
        self.report();
    }

    /// Lets a subscription be checked again at this time.
    pub(super) fn retry(&mut self, key: &SubscriptionKey, at: Millis) {
        // Also for one that is not known yet.
        self.deadlines.insert((at, key.clone()));
    }

    /// The subscriptions that link a stream and have no wake, or may have none.
    pub(super) fn idle_with(
        &self,
        bucket: &BucketName,
        name: &str,
        may_be_idle: impl Fn(&SubscriptionKey) -> bool,
    ) -> Vec<SubscriptionKey> {
        let selections = self.index.find(bucket.as_str(), name);
        let keys = selections.iter().filter_map(|selection| self.by_selection.get(selection)).flatten();
        let is_idle = |key: &&SubscriptionKey| {
            let Some(Watched { checked, .. }) = self.all.get(*key) else { return false };
            (checked.is_idle || may_be_idle(key)) && checked.linked.contains(name)
        };
        keys.filter(is_idle).cloned().collect()
    }

    /// The streams of all subscriptions.
    pub(super) fn selections(&self) -> impl Iterator<Item = &Selection> {
        self.by_selection.keys().map(|selection| &**selection)
    }

    pub(super) fn next_due(&self) -> Option<Millis> {
        self.deadlines.first().map(|(at, _)| *at)
    }

    pub(super) fn take_due(&mut self, now: Millis) -> Vec<SubscriptionKey> {
        let mut due = Vec::new();
        while let Some((at, key)) = self.deadlines.pop_first() {
            if at > now {
                self.deadlines.insert((at, key));
                break;
            }
            due.push(key);
        }
        due
    }

    /// Notes a delivery. Returns `false` if it is under way already.
    pub(super) fn deliver(&mut self, key: &SubscriptionKey, wake_id: &str) -> bool {
        let Some(known) = self.all.get_mut(key) else { return false };
        let is_new = known.delivering.as_deref() != Some(wake_id);
        known.delivering = Some(wake_id.to_owned());
        is_new
    }

    /// Notes the end of a delivery.
    pub(super) fn delivered(&mut self, key: &SubscriptionKey, wake_id: &str) {
        if let Some(known) = self.all.get_mut(key) {
            known.delivering.take_if(|delivering| delivering == wake_id);
        }
    }

    fn report(&self) {
        let metrics = &self.hub.0.metrics.subscriptions;
        metrics.known.set(self.all.len() as f64);
        metrics.failing.set(self.failing as f64);
        let oldest = self.wakes.first().map_or(0, |(since, _)| since.0);
        self.hub.0.oldest_wake.store(oldest, Ordering::Relaxed);
    }
}

impl Drop for WatchedSet {
    fn drop(&mut self) {
        self.all.clear();
        self.wakes.clear();
        self.failing = 0;
        self.report();
        self.hub.0.metrics.subscriptions.checks.set(0.0);
    }
}
