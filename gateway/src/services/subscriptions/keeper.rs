//! Wakes the workers of all subscriptions of the cluster, in one gateway at a time.
//!
//! ```text
//! feeds: names of changed streams -> which idle subscriptions link them? -> check: state and ends of streams -> wake
//! deadlines of leases and retries ---------------------------------------------^
//! ```
//!
//! A check reads everything that it needs, so news and deadlines are only hints. While a wake is under way, changes of streams
//! cause no check.

use std::collections::{BTreeMap, BTreeSet, HashMap, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::{mpsc, watch};
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, sleep_until, timeout};
use tracing::{debug, warn};
use ursula_common::limits::SELECTED_MAX;
use ursula_common::selection::Part;
use ursula_common::{BucketName, Error, GroupId, Millis, Selection, StreamName};

use super::delivery::Delivered;
use super::feeds::{self, FeedEvent, Followed};
use super::registry::{self, Registered};
use super::store::{KIND, SubscriptionKey};
use super::watched::{Checked, WatchedSet};
use super::{RequestError, Subscriptions};

/// Subscriptions that are checked at a time.
const CHECKS_MAX: usize = 256;
/// Reports of feeds that wait. A feed with more is not read.
const NEWS_MAX: usize = 64;
/// Feeds are opened again this time after a new subscription, with all that came meanwhile.
const SELECT_PAUSE: Duration = Duration::from_millis(20);
/// Pause before a failed check or search is repeated.
const RETRY_PAUSE: Duration = Duration::from_secs(1);

/// A finished task.
enum Done {
    Checked(SubscriptionKey, Result<Option<Box<Checked>>, RequestError>),
    Delivered(SubscriptionKey, Delivered),
    Found(Result<Registered, Error>),
}

struct Keeper {
    hub: Subscriptions,
    watched: WatchedSet,
    /// Subscriptions that should be checked, each once.
    waiting: VecDeque<SubscriptionKey>,
    is_waiting: BTreeSet<SubscriptionKey>,
    checking: BTreeSet<SubscriptionKey>,
    tasks: JoinSet<Done>,
    buckets: BTreeSet<BucketName>,
    followed: watch::Sender<Followed>,
    /// When the feeds should get the streams of new subscriptions.
    select_at: Option<Instant>,
    /// The version that the feed of each group has.
    opened: BTreeMap<GroupId, u64>,
    /// Subscriptions and buckets by the version that includes them first.
    new: Vec<(u64, Option<SubscriptionKey>)>,
    /// Whether subscriptions are searched, and must be searched again afterwards.
    is_searching: bool,
    search_again: bool,
    /// Whether the search should check known subscriptions too.
    check_all: bool,
}

/// Runs until the task is aborted.
pub(super) async fn run(hub: Subscriptions) {
    let groups = loop {
        match hub.0.cluster.data_groups().await {
            Ok(groups) => break groups,
            Err(_) => sleep(RETRY_PAUSE).await,
        }
    };
    // Feeds of idle groups begin only where the position of the group is known. A node that does not answer must not delay
    // the others.
    let _ = timeout(RETRY_PAUSE, hub.0.cluster.keep_changes(Millis::default())).await;
    let (news, mut reports) = mpsc::channel(NEWS_MAX);
    let followed = watch::Sender::new(Followed::default());
    let mut follows = JoinSet::new();
    let mut keeper = Keeper::new(hub, followed.clone());
    keeper.select();
    for group in 1..=groups as u32 {
        follows.spawn(feeds::follow(keeper.hub.0.cluster.clone(), GroupId(group), followed.subscribe(), news.clone()));
    }
    keeper.search();
    loop {
        keeper.start_checks();
        let due = keeper.next_due();
        let select_at = keeper.select_at;
        tokio::select! {
            Some(report) = reports.recv() => keeper.take(report),
            Some(done) = keeper.tasks.join_next(), if !keeper.tasks.is_empty() => match done {
                Ok(done) => keeper.finish(done),
                Err(error) => warn!(%error, "a task of subscriptions failed"),
            },
            () = sleep_until(due.unwrap_or_else(Instant::now)), if due.is_some() => keeper.expire(),
            () = sleep_until(select_at.unwrap_or_else(Instant::now)), if select_at.is_some() => keeper.select(),
        }
    }
}

impl Keeper {
    fn new(hub: Subscriptions, followed: watch::Sender<Followed>) -> Keeper {
        Keeper {
            watched: WatchedSet::new(hub.clone()),
            hub,
            waiting: VecDeque::new(),
            is_waiting: BTreeSet::new(),
            checking: BTreeSet::new(),
            tasks: JoinSet::new(),
            buckets: BTreeSet::new(),
            followed,
            select_at: None,
            opened: BTreeMap::new(),
            new: Vec::new(),
            is_searching: false,
            search_again: false,
            check_all: false,
        }
    }

    /// Notes that a subscription should be checked.
    fn wait(&mut self, key: SubscriptionKey) {
        if self.is_waiting.insert(key.clone()) {
            self.waiting.push_back(key);
        }
    }

    fn start_checks(&mut self) {
        // Those that are being checked wait for the result.
        for _ in 0..self.waiting.len() {
            if self.checking.len() >= CHECKS_MAX {
                break;
            }
            let Some(key) = self.waiting.pop_front() else { break };
            if self.checking.contains(&key) {
                self.waiting.push_back(key);
                continue;
            }
            self.is_waiting.remove(&key);
            self.checking.insert(key.clone());
            let hub = self.hub.clone();
            self.tasks.spawn(async move {
                let checked = hub.check(&key).await;
                Done::Checked(key, checked)
            });
        }
        self.hub.0.metrics.subscriptions.checks.set(self.checking.len() as f64);
    }

    fn take(&mut self, news: FeedEvent) {
        match news {
            FeedEvent::Changed(names) => {
                for (bucket, name) in names {
                    self.changed(&bucket, &name);
                }
            }
            FeedEvent::Opened { group, version, has_gap } => {
                let before = self.opened.insert(group, version).unwrap_or_default();
                if has_gap {
                    self.check_all = true;
                    self.search();
                    return;
                }
                let new = self.new.iter().filter(|(since, _)| (before + 1..=version).contains(since));
                for (_, key) in new.cloned().collect::<Vec<_>>() {
                    match key {
                        Some(key) => self.wait(key),
                        None => self.search(),
                    }
                }
                let complete = self.opened.values().min().copied().unwrap_or_default();
                self.new.retain(|(since, _)| *since > complete);
            }
        }
    }

    fn changed(&mut self, bucket: &str, name: &str) {
        let Ok(bucket) = BucketName::parse(bucket) else { return };
        let Ok(stream) = StreamName::parse(name) else { return };
        if let Some(key) = registry::subscription(&bucket, &stream) {
            self.wait(key);
        } else if registry::is_bucket(&bucket, &stream) {
            self.search();
        } else if !stream.is_internal() {
            // A check that is running may find an idle subscription, and may not have seen this change.
            let may_be_idle = |key: &SubscriptionKey| self.checking.contains(key);
            for key in self.watched.idle_with(&bucket, name, may_be_idle) {
                self.wait(key);
            }
        }
    }

    fn finish(&mut self, done: Done) {
        match done {
            Done::Checked(key, checked) => {
                self.checking.remove(&key);
                match checked {
                    Ok(None) => self.watched.remove(&key),
                    Ok(Some(checked)) => self.checked(key, *checked),
                    Err(error) => {
                        debug!(bucket = %key.bucket, subscription = %key.id, %error, "a subscription cannot be checked");
                        self.watched.retry(&key, self.hub.0.clock.now().after(RETRY_PAUSE));
                    }
                }
            }
            Done::Delivered(key, Delivered { wake_id }) => {
                self.watched.delivered(&key, &wake_id);
                self.wait(key);
            }
            Done::Found(found) => self.found(found),
        }
    }

    fn checked(&mut self, key: SubscriptionKey, mut checked: Checked) {
        let delivery = checked.delivery.take();
        if self.watched.update(&key, checked) {
            self.note_new(Some(key.clone()));
        }
        if let Some(due) = delivery
            && self.watched.deliver(&key, &due.wake_id)
        {
            let hub = self.hub.clone();
            self.tasks.spawn(async move {
                let delivered = hub.deliver(&key, due).await;
                Done::Delivered(key, delivered)
            });
        }
    }

    /// Lets the feeds include a new subscription, or without one a new bucket.
    fn note_new(&mut self, key: Option<SubscriptionKey>) {
        self.new.push((self.followed.borrow().version + 1, key));
        self.select_at.get_or_insert_with(|| Instant::now() + SELECT_PAUSE);
    }

    /// Tells the feeds which streams to follow.
    fn select(&mut self) {
        self.select_at = None;
        let default = BucketName::default_bucket();
        let mut parts: HashMap<&BucketName, Vec<Part>> = HashMap::from([(&default, vec![registry::part()])]);
        for bucket in &self.buckets {
            parts.entry(bucket).or_default().push(Part::prefix(StreamName::internal_prefix(KIND)));
        }
        self.watched.selections().for_each(|selection| {
            parts.entry(selection.bucket()).or_default().extend_from_slice(selection.parts());
        });
        let most = SELECTED_MAX / parts.len().max(1);
        let selections = parts.into_iter().map(|(bucket, parts)| {
            let all = Selection::new(bucket.clone(), parts);
            match all.parts().len() <= most {
                true => all,
                false => Selection::new(bucket.clone(), vec![Part::prefix("")]),
            }
        });
        let selections: Arc<[Selection]> = selections.collect();
        self.followed.send_modify(|followed| {
            *followed = Followed { version: followed.version + 1, selections };
        });
    }

    /// Searches all subscriptions.
    fn search(&mut self) {
        self.search_after(Duration::ZERO);
    }

    fn search_after(&mut self, pause: Duration) {
        if self.is_searching {
            self.search_again = true;
            return;
        }
        (self.is_searching, self.search_again) = (true, false);
        let hub = self.hub.clone();
        self.tasks.spawn(async move {
            sleep(pause).await;
            Done::Found(registry::search(&hub).await)
        });
    }

    fn found(&mut self, found: Result<Registered, Error>) {
        self.is_searching = false;
        match found {
            Ok(Registered { buckets, keys }) => {
                let is_new = buckets.iter().any(|bucket| !self.buckets.contains(bucket));
                self.buckets = buckets;
                if is_new {
                    self.note_new(None);
                }
                let check_all = std::mem::take(&mut self.check_all);
                let wanted = keys.into_iter().filter(|key| check_all || !self.watched.contains(key));
                for key in wanted.collect::<Vec<_>>() {
                    self.wait(key);
                }
                if self.search_again {
                    self.search();
                }
            }
            Err(error) => {
                debug!(%error, "subscriptions cannot be listed");
                self.search_after(RETRY_PAUSE);
            }
        }
    }

    fn next_due(&self) -> Option<Instant> {
        let now = self.hub.0.clock.now();
        self.watched.next_due().map(|at| Instant::now() + at.since(now))
    }

    fn expire(&mut self) {
        let now: Millis = self.hub.0.clock.now();
        for key in self.watched.take_due(now) {
            self.wait(key);
        }
    }
}
