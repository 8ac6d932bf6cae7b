//! Decides which subscription is checked when, as a pure function from events to actions. `waker.rs` executes them.
//!
//! ```text
//! feeds: names of changed streams -> which idle subscriptions link them? -> check -> deliver
//! deadlines of leases, pauses and retries -----------------------------------^
//! changed streams and checks -> a moment later -> review: was work removed, or could it be?
//!                            -> some seconds later -> measure the backlog
//! ```
//!
//! One event too many does no harm, and none may be missing. While a wake is under way, changes of its streams cause no check.
//! A check gets the [`News`] of its subscription, and reads only what they say has changed.

mod queue;
mod watched;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use tokio::time::Instant;
use ursula_common::limits::SELECTED_MAX;
use ursula_common::selection::Part;
use ursula_common::{BucketName, GroupId, Millis, Selection, StreamName};

use super::check::{Checked, DueDelivery, News};
use super::feeds::{Change, FeedEvent, Followed};
use super::registry;
use super::store::{KIND, SubscriptionKey};
use queue::TaskQueue;
use watched::WatchedSet;

/// Feeds are opened again this time after a new subscription, with all that came meanwhile.
const SELECT_PAUSE: Duration = Duration::from_millis(20);
/// Pause before a failed task is repeated.
const RETRY_PAUSE: Duration = Duration::from_secs(1);

/// A review waits this long, so that it covers many changes, and most work is done by then.
const REVIEW_DELAY: Duration = Duration::from_secs(1);
/// The same for the measurement of a backlog.
const MEASURE_DELAY: Duration = Duration::from_secs(3);

/// Work that reads the cluster. It never runs twice at the same time.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Task {
    /// Lists the buckets that ever had subscriptions.
    ListBuckets,
    /// Lists the subscriptions of a bucket.
    Search(BucketName),
    Check(SubscriptionKey),
    /// Looks for missed work.
    Review(SubscriptionKey),
    /// Measures the backlog for the metrics.
    Measure(SubscriptionKey),
}

/// What the scheduler learns.
#[derive(Debug)]
pub(super) enum Event {
    Feed(FeedEvent),
    Listed(Vec<BucketName>),
    Searched(BucketName, Vec<SubscriptionKey>),
    /// Without a result the subscription does not exist.
    Checked(SubscriptionKey, Option<Box<Checked>>),
    Reviewed(SubscriptionKey),
    Measured(SubscriptionKey),
    /// Also if the result is outdated.
    Failed(Task),
    /// The delivery of the wake with this id has ended.
    Delivered(SubscriptionKey, String),
    /// The time of [`Scheduler::next_due`] has come.
    Due,
}

/// What the scheduler wants done.
#[derive(Debug)]
pub(super) enum Action {
    Start(Task),
    Deliver(SubscriptionKey, Box<DueDelivery>),
    /// Opens all feeds again.
    Follow(Followed),
    /// Logs that a subscription has failed for this reason, or without one that it has recovered.
    Announce(SubscriptionKey, Option<String>),
}

/// Numbers for metrics.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct Counts {
    pub(super) subscriptions: usize,
    pub(super) failing: usize,
    pub(super) stuck: usize,
    pub(super) with_missed_work: usize,
    pub(super) running: usize,
    /// When the oldest wake began that no worker has taken.
    pub(super) oldest_wake: Option<Millis>,
}

/// What the gateway that wakes workers knows about all subscriptions of the cluster.
#[derive(Default)]
pub(super) struct Scheduler {
    watched: WatchedSet,
    queue: TaskQueue,
    buckets: BTreeSet<BucketName>,
    /// The version of the followed streams, and when the next one is due.
    version: u64,
    select_at: Option<Instant>,
    /// The version that the feed of each group has.
    opened: BTreeMap<GroupId, u64>,
    /// Tasks that must run again when a feed has this version: it did not follow their streams before.
    uncovered: Vec<(u64, Task)>,
    /// What the feeds have told about each watched subscription, and when one was last opened.
    news: BTreeMap<SubscriptionKey, News>,
    last_opened: Option<Instant>,
}

impl Scheduler {
    /// A scheduler that knows nothing yet, and its first actions.
    pub(super) fn start() -> (Scheduler, Vec<Action>) {
        let mut scheduler = Scheduler::default();
        scheduler.queue.enqueue(Task::ListBuckets);
        let mut actions = vec![Action::Follow(scheduler.select())];
        actions.extend(scheduler.queue.start().map(Action::Start));
        (scheduler, actions)
    }

    pub(super) fn step(&mut self, event: Event, now: Instant) -> Vec<Action> {
        let mut actions = Vec::new();
        match event {
            Event::Feed(FeedEvent::Changed(changes)) => changes.iter().for_each(|change| self.on_change(change, now)),
            Event::Feed(FeedEvent::Opened { group, version, has_gap }) => {
                self.last_opened = Some(now);
                self.on_opened(group, version, has_gap);
            }
            Event::Listed(buckets) => {
                self.queue.finish(&Task::ListBuckets);
                buckets.into_iter().for_each(|bucket| self.on_bucket(bucket, now));
            }
            Event::Searched(bucket, keys) => {
                self.queue.finish(&Task::Search(bucket));
                let unknown = keys.into_iter().filter(|key| self.watched.get(key).is_none());
                unknown.for_each(|key| self.queue.enqueue(Task::Check(key)));
            }
            Event::Checked(key, checked) => self.on_checked(key, checked, now, &mut actions),
            Event::Reviewed(key) => self.queue.finish(&Task::Review(key)),
            Event::Measured(key) => self.queue.finish(&Task::Measure(key)),
            Event::Failed(task) => {
                if let Task::Check(key) = &task {
                    self.watched.abandon_check(key);
                }
                self.queue.finish(&task);
                self.queue.schedule(task, Some(now + RETRY_PAUSE));
            }
            Event::Delivered(key, wake_id) => {
                let task = Task::Check(key.clone());
                self.watched.end_delivery(&key, &wake_id, self.queue.is_running(&task));
                self.queue.enqueue(task);
            }
            Event::Due => {
                self.queue.enqueue_due(now);
                if self.select_at.take_if(|at| *at <= now).is_some() {
                    actions.push(Action::Follow(self.select()));
                }
            }
        }
        actions.extend(self.queue.start().map(Action::Start));
        actions
    }

    pub(super) fn next_due(&self) -> Option<Instant> {
        self.queue.next_due().into_iter().chain(self.select_at).min()
    }

    pub(super) fn counts(&self) -> Counts {
        Counts { running: self.queue.running(), ..self.watched.counts() }
    }

    /// What a check of a subscription must read. Before a feed was opened, it may have missed anything.
    pub(super) fn news(&self, key: &SubscriptionKey, now: Instant) -> News {
        match (self.news.get(key), self.last_opened) {
            (Some(news), Some(opened)) => {
                News { log_since: news.log_since.max(opened), streams_since: news.streams_since.max(opened), ..*news }
            }
            _ => News::unknown(now),
        }
    }

    fn on_change(&mut self, Change { bucket, name, end, has_grown }: &Change, now: Instant) {
        let (Ok(bucket), Ok(stream)) = (BucketName::parse(bucket), StreamName::parse_stored(name)) else { return };
        if let Some(key) = registry::subscription(&bucket, &stream) {
            match (self.news.get_mut(&key), end) {
                (Some(news), Some(_)) => news.log_end = *end,
                (Some(news), None) => *news = News::unknown(now),
                (None, _) => {}
            }
            self.queue.enqueue(Task::Check(key));
        } else if let Some(bucket) = registry::bucket(&bucket, &stream) {
            self.on_bucket(bucket, now);
        } else if stream.kind().is_visible() {
            for (key, checked) in self.watched.selecting(&bucket, name) {
                if let Some(news) = self.news.get_mut(key) {
                    news.streams_since = now;
                }

                let is_linked = checked.linked.contains(name);
                if is_linked {
                    schedule_follow_ups(&mut self.queue, key, now);
                }

                let task = Task::Check(key.clone());
                // A running check may find the subscription idle or with other links, and may not have seen this change.
                let can_wake = checked.is_idle && is_linked && !checked.leases.has_stream(name);
                if *has_grown && (can_wake || self.queue.is_running(&task)) {
                    self.queue.enqueue(task);
                }
            }
        }
    }

    fn on_opened(&mut self, group: GroupId, version: u64, has_gap: bool) {
        let before = self.opened.insert(group, version).unwrap_or_default();
        if has_gap {
            self.queue.enqueue(Task::ListBuckets);
            self.watched.keys().for_each(|key| self.queue.enqueue(Task::Check(key.clone())));
        }
        let covered = self.uncovered.iter().filter(|(since, _)| (before + 1..=version).contains(since));
        covered.for_each(|(_, task)| self.queue.enqueue(task.clone()));
        // The first opening of any other group has a gap.
        let complete = self.opened.values().min().copied().unwrap_or_default();
        self.uncovered.retain(|(since, _)| *since > complete);
    }

    fn on_bucket(&mut self, bucket: BucketName, now: Instant) {
        let task = Task::Search(bucket.clone());
        if self.buckets.insert(bucket) {
            self.cover(task.clone(), now);
        }
        self.queue.enqueue(task);
    }

    fn on_checked(
        &mut self,
        key: SubscriptionKey,
        checked: Option<Box<Checked>>,
        now: Instant,
        actions: &mut Vec<Action>,
    ) {
        let task = Task::Check(key.clone());
        self.queue.finish(&task);
        self.queue.schedule(task.clone(), checked.as_ref().and_then(|checked| checked.due_in).map(|time| now + time));
        let Some(mut checked) = checked else {
            // That ends its series.
            self.queue.schedule_once(Task::Measure(key.clone()), now + MEASURE_DELAY);
            self.news.remove(&key);
            return self.watched.remove(&key);
        };
        schedule_follow_ups(&mut self.queue, &key, now);
        if checked.failure.is_some() != self.watched.get(&key).is_some_and(|before| before.failure.is_some()) {
            actions.push(Action::Announce(key.clone(), checked.failure.clone()));
        }
        let mut deliveries = std::mem::take(&mut checked.deliveries);
        if self.watched.update(&key, *checked) {
            self.news.insert(key.clone(), News::unknown(now));
            self.cover(task, now);
        }
        self.watched.begin_deliveries(&key, &mut deliveries);
        actions.extend(deliveries.into_iter().map(|due| Action::Deliver(key.clone(), Box::new(due))));
    }

    /// Lets the feeds include the streams of a new bucket or subscription, and repeats its task then.
    fn cover(&mut self, task: Task, now: Instant) {
        self.uncovered.push((self.version + 1, task));
        self.select_at.get_or_insert(now + SELECT_PAUSE);
    }

    /// The next version of the followed streams.
    fn select(&mut self) -> Followed {
        let default = BucketName::default_bucket();
        let mut parts: BTreeMap<&BucketName, Vec<Part>> = BTreeMap::from([(&default, vec![registry::part()])]);
        for bucket in &self.buckets {
            parts.entry(bucket).or_default().push(Part::prefix(KIND.prefix()));
        }
        for selection in self.watched.selections() {
            parts.entry(selection.bucket()).or_default().extend_from_slice(selection.parts());
        }
        let most = SELECTED_MAX / parts.len();
        let selections = parts.into_iter().map(|(bucket, parts)| {
            let all = Selection::new(bucket.clone(), parts);
            match all.parts().len() <= most {
                true => all,
                false => Selection::new(bucket.clone(), vec![Part::prefix("")]),
            }
        });
        let selections = selections.collect();
        self.version += 1;
        Followed { version: self.version, selections }
    }
}

/// Plans what follows each change of a subscription or of its streams.
fn schedule_follow_ups(queue: &mut TaskQueue, key: &SubscriptionKey, now: Instant) {
    queue.schedule_once(Task::Review(key.clone()), now + REVIEW_DELAY);
    queue.schedule_once(Task::Measure(key.clone()), now + MEASURE_DELAY);
}

#[cfg(test)]
mod tests;
