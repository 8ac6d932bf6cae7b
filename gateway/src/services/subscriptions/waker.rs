//! Wakes the workers of all subscriptions of the cluster: feeds the scheduler with events, and executes its actions.

use std::panic::AssertUnwindSafe;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use futures_util::FutureExt;
use tokio::sync::{mpsc, watch};
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep_until, timeout};
use tracing::{debug, info, warn};
use ursula_common::backoff::Backoff;
use ursula_common::{GroupId, Millis};
use ursula_subscriptions::SubscriptionError;

use super::backlog::Backlogs;
use super::check::{Checked, News};
use super::delivery::Deliverer;
use super::feeds::{self, Followed};
use super::scheduler::{Action, Counts, Event, Scheduler, Task};
use super::store::Store;
use super::webhooks::Webhooks;
use super::{RequestError, check, registry};
use crate::cluster::Cluster;
use crate::metrics::Metrics;

/// Events of feeds that wait. A feed with more is not read.
const FEED_EVENTS_MAX: usize = 64;
/// Dead letters that one check moves. New work waits for its wake meanwhile.
const LETTERS_PER_CHECK: usize = 32;
/// How long the start waits for a node that does not answer.
const START_TIMEOUT: Duration = Duration::from_secs(1);

/// The part of a gateway that wakes workers while it is elected.
pub(super) struct Waker {
    cluster: Cluster,
    store: Arc<Store>,
    backlogs: Arc<Backlogs>,
    metrics: Arc<Metrics>,
    deliverer: Deliverer,
    /// When the oldest wake began that no worker has taken; 0 without one.
    oldest_wake: AtomicU64,
}

/// Resets the metrics when the role ends.
struct Reset<'a>(&'a Waker);

impl Drop for Reset<'_> {
    fn drop(&mut self) {
        self.0.publish(&Counts::default());
        self.0.backlogs.withdraw_all();
    }
}

impl Waker {
    pub(super) fn new(
        cluster: Cluster,
        store: Arc<Store>,
        backlogs: Arc<Backlogs>,
        metrics: Arc<Metrics>,
        webhooks: Arc<dyn Webhooks>,
    ) -> Waker {
        let deliverer = Deliverer::new(cluster.clone(), store.clone(), webhooks);
        Waker { cluster, store, backlogs, metrics, deliverer, oldest_wake: AtomicU64::new(0) }
    }

    /// Runs until the future is dropped, which ends all its tasks.
    pub(super) async fn run(self: Arc<Waker>) {
        let mut backoff = Backoff::NODES;
        let groups = loop {
            match self.cluster.data_groups().await {
                Ok(groups) => break groups,
                Err(_) => backoff.wait().await,
            }
        };
        // Feeds of idle groups begin only where the position of the group is known.
        let _ = timeout(START_TIMEOUT, self.cluster.keep_changes(Millis::default())).await;
        let _reset = Reset(&self);
        let (sender, mut feed_events) = mpsc::channel(FEED_EVENTS_MAX);
        let (followed, mut tasks, mut follows) = (watch::Sender::default(), JoinSet::new(), JoinSet::new());
        let (mut scheduler, actions) = Scheduler::start();
        self.execute(actions, &scheduler, &mut tasks, &followed);
        for group in (1..=groups as u32).map(GroupId) {
            follows.spawn(feeds::follow(self.cluster.clone(), group, followed.subscribe(), sender.clone()));
        }
        loop {
            let due = scheduler.next_due();
            let event = tokio::select! {
                Some(event) = feed_events.recv() => Event::Feed(event),
                Some(Ok(event)) = tasks.join_next() => event,
                () = sleep_until(due.unwrap_or_else(Instant::now)), if due.is_some() => Event::Due,
            };
            let actions = scheduler.step(event, self.store.moment());
            self.execute(actions, &scheduler, &mut tasks, &followed);
            self.publish(&scheduler.counts());
        }
    }

    /// Updates the metrics that change without an event.
    pub(super) fn report(&self) {
        let age = match self.oldest_wake.load(Ordering::Relaxed) {
            0 => Duration::ZERO,
            since => self.store.now().since(Millis(since)),
        };
        self.metrics.subscriptions.oldest_wake.set(age.as_secs_f64());
        self.metrics.subscriptions.webhooks.set(self.deliverer.webhooks_in_flight() as f64);
    }

    /// Each task ends with an event, also after a panic: otherwise its subscription would never be checked again.
    fn execute(
        self: &Arc<Waker>,
        actions: Vec<Action>,
        scheduler: &Scheduler,
        tasks: &mut JoinSet<Event>,
        followed: &watch::Sender<Followed>,
    ) {
        for action in actions {
            let waker = self.clone();
            match action {
                Action::Start(task) => {
                    let now = self.store.moment();
                    let news = match &task {
                        Task::Check(key) | Task::Review(key) => scheduler.news(key, now),
                        Task::ListBuckets | Task::Search(_) | Task::Measure(_) => News::unknown(now),
                    };

                    tasks.spawn(async move {
                        let result = AssertUnwindSafe(waker.perform(&task, news)).catch_unwind().await;
                        if let Ok(Err(error)) = &result {
                            debug!(?task, %error, "a task of subscriptions is tried again");
                        }
                        result.ok().and_then(Result::ok).unwrap_or(Event::Failed(task))
                    });
                }
                Action::Deliver(key, due) => drop(tasks.spawn(async move {
                    let _ = AssertUnwindSafe(waker.deliverer.deliver(&key, &due)).catch_unwind().await;
                    Event::Delivered(key, due.wake_id)
                })),
                Action::Follow(streams) => drop(followed.send_replace(streams)),
                Action::Announce(key, Some(reason)) => {
                    warn!(bucket = %key.bucket, subscription = %key.id, reason, "a subscription has the status failed");
                }
                Action::Announce(key, None) => {
                    info!(bucket = %key.bucket, subscription = %key.id, "a subscription is active again");
                }
            }
        }
    }

    async fn perform(&self, task: &Task, news: News) -> Result<Event, RequestError> {
        Ok(match task {
            Task::ListBuckets => Event::Listed(registry::buckets(&self.cluster).await?),
            Task::Search(bucket) => Event::Searched(bucket.clone(), registry::search(&self.cluster, bucket).await?),
            Task::Check(key) => {
                let checked = match check::check(&self.store, key, news).await {
                    Err(RequestError::Refused(lost @ SubscriptionError::Lost(_))) => {
                        return Ok(Event::Checked(key.clone(), Some(Box::new(Checked::lost(&lost)))));
                    }
                    checked => checked?,
                };
                // The result is a record in the log, which causes the next check.
                let letters = checked.iter().flat_map(|(state, _)| state.dead_letters(self.store.now()));
                let letters = Vec::from_iter(letters.take(LETTERS_PER_CHECK));
                if !letters.is_empty() {
                    self.deliverer.move_dead_letters(key, &letters).await?;
                }
                Event::Checked(key.clone(), checked.map(|(_, checked)| Box::new(checked)))
            }
            Task::Review(key) => {
                if let Some(state) = check::review(&self.store, key, news).await? {
                    self.deliverer.write_missed_letters(key, &state).await?;
                }
                Event::Reviewed(key.clone())
            }
            Task::Measure(key) => {
                let backlog = check::measure(&self.store, &self.backlogs, key).await?;
                self.backlogs.publish(key, backlog);

                let is_outdated = backlog.is_some_and(|backlog| backlog.is_reused);
                if is_outdated { Event::Failed(task.clone()) } else { Event::Measured(key.clone()) }
            }
        })
    }

    fn publish(&self, counts: &Counts) {
        let metrics = &self.metrics.subscriptions;
        metrics.known.set(counts.subscriptions as f64);
        metrics.failing.set(counts.failing as f64);
        metrics.stuck.set(counts.stuck as f64);
        metrics.with_missed_work.set(counts.with_missed_work as f64);
        metrics.checks.set(counts.running as f64);
        self.oldest_wake.store(counts.oldest_wake.map_or(0, |since| since.0), Ordering::Relaxed);
    }
}
