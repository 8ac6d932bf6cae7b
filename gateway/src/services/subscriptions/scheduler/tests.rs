//! The scheduler in a small cluster whose tasks, deliveries and feeds are delayed, reordered and cut at random.

use std::collections::VecDeque;

use rand::rngs::StdRng;
use rand::{RngExt as _, SeedableRng};
use ursula_subscriptions::{Config, Delivery, State, SubscriptionId};

use super::*;

const GROUPS: usize = 2;
const BUCKETS: [&str; 2] = ["one", "two"];
/// The first two have the same selection.
const PATTERNS: [&str; 3] = ["a/*/x", "a/*/y", "b/*"];
const STREAMS: [&str; 3] = ["a/1/x", "a/1/y", "b/1"];

struct Subscription {
    /// The index of its pattern, and of its only stream.
    pattern: usize,
    has_work: bool,
    /// The wake, and whether it was delivered.
    wake: Option<(String, bool)>,
}

#[derive(Default)]
struct Feed {
    /// What the feed was last opened with.
    followed: Option<Followed>,
    events: VecDeque<FeedEvent>,
}

struct World {
    random: StdRng,
    now: Instant,
    scheduler: Scheduler,
    subscriptions: BTreeMap<SubscriptionKey, Subscription>,
    buckets: BTreeSet<BucketName>,
    followed: Followed,
    feeds: [Feed; GROUPS],
    /// Tasks that have not read yet, deliveries that have not arrived, and results on their way to the scheduler.
    started: Vec<Task>,
    deliveries: Vec<(SubscriptionKey, String)>,
    results: Vec<(Option<Task>, Event)>,
    history: Vec<Task>,
    wakes: u64,
}

fn key(bucket: &str, id: &str) -> SubscriptionKey {
    SubscriptionKey {
        bucket: BucketName::parse(bucket).expect("a name"),
        id: SubscriptionId::parse(id).expect("an id"),
    }
}

impl World {
    fn new(seed: u64) -> World {
        let (scheduler, actions) = Scheduler::start();
        let mut world = World {
            random: StdRng::seed_from_u64(seed),
            now: Instant::now(),
            scheduler,
            subscriptions: BTreeMap::new(),
            buckets: BTreeSet::new(),
            followed: Followed::default(),
            feeds: Default::default(),
            started: Vec::new(),
            deliveries: Vec::new(),
            results: Vec::new(),
            history: Vec::new(),
            wakes: 0,
        };
        world.execute(actions);
        world
    }

    fn execute(&mut self, actions: Vec<Action>) {
        for action in actions {
            match action {
                Action::Start(task) => {
                    let mut running =
                        self.started.iter().chain(self.results.iter().filter_map(|(task, _)| task.as_ref()));
                    assert!(running.all(|other| *other != task), "{task:?} runs twice");
                    self.history.push(task.clone());
                    self.started.push(task);
                }
                Action::Deliver(key, due) => self.deliveries.push((key, due.wake_id)),
                Action::Follow(followed) => self.followed = followed,
                Action::Announce(..) => {}
            }
        }
    }

    fn tell(&mut self, event: Event) {
        let actions = self.scheduler.step(event, self.now);
        self.execute(actions);
    }

    /// A stream has changed. Its feed reports that only if it follows the stream at this moment.
    fn change(&mut self, bucket: &BucketName, name: &str) {
        let feed = &mut self.feeds[name.bytes().map(usize::from).sum::<usize>() % GROUPS];
        let mut selections = feed.followed.iter().flat_map(|followed| followed.selections.iter());
        if selections.any(|selection| selection.bucket() == bucket && selection.contains(name)) {
            let change = Change { bucket: bucket.to_string(), name: name.to_owned(), end: None, has_grown: true };
            feed.events.push_back(FeedEvent::Changed(vec![change]));
        }
    }

    fn log(&mut self, key: &SubscriptionKey) {
        self.change(&key.bucket, KIND.name(key.id.as_str()).expect("a name").as_str());
    }

    fn create(&mut self, key: &SubscriptionKey, pattern: usize) {
        if self.buckets.insert(key.bucket.clone()) {
            let name = ursula_common::InternalKind::SubscribedBucket.name(key.bucket.as_str()).expect("a name");
            self.change(&BucketName::default_bucket(), name.as_str());
        }
        self.subscriptions.insert(key.clone(), Subscription { pattern, has_work: false, wake: None });
        self.log(key);
    }

    fn append(&mut self, bucket: &BucketName, stream: usize) {
        let linking =
            self.subscriptions.iter_mut().filter(|(key, found)| key.bucket == *bucket && found.pattern == stream);
        linking.for_each(|(_, found)| found.has_work = true);
        self.change(bucket, STREAMS[stream]);
    }

    fn check(&mut self, key: &SubscriptionKey) -> Option<Box<Checked>> {
        let found = self.subscriptions.get_mut(key)?;
        let begins = found.has_work && found.wake.is_none();
        if begins {
            self.wakes += 1;
            found.wake = Some((self.wakes.to_string(), false));
        }
        let body = format!(r#"{{"type":"pull-wake","wake_stream":"w","pattern":"{}"}}"#, PATTERNS[found.pattern]);
        let config = Config::parse(body.as_bytes()).expect("a configuration");
        let state = State::new(config, Millis(0), &[0; 32]);
        let delivery = found.wake.clone().filter(|(_, is_delivered)| !is_delivered).map(|(wake_id, _)| {
            let (url, callback_token) = (String::new(), String::new());
            let delivery = Delivery::Webhook {
                url,
                authorization: None,
                wake_id: wake_id.clone(),
                generation: 0,
                streams: Vec::new(),
                callback_token,
            };
            DueDelivery { wake_id, delivery }
        });
        let is_idle = found.wake.is_none();
        if begins {
            self.log(key);
        }
        Some(Box::new(Checked {
            linked: state.linked(),
            is_idle,
            failure: None,
            is_stuck: false,
            has_missed_work: false,
            waiting_since: None,
            due_in: None,
            leases: state.leases.clone(),
            deliveries: Vec::from_iter(delivery),
        }))
    }

    /// Lets one thing happen that is under way. Returns whether there was any.
    fn advance(&mut self, may_fail: bool) -> bool {
        let is_outdated = |feed: &Feed| feed.followed.as_ref().is_none_or(|own| own.version != self.followed.version);
        let mut choices = Vec::new();
        for (kind, count) in [self.started.len(), self.deliveries.len(), self.results.len()].into_iter().enumerate() {
            choices.extend((0..count).map(|index| (kind, index)));
        }
        choices.extend((0..GROUPS).filter(|group| !self.feeds[*group].events.is_empty()).map(|group| (3, group)));
        choices.extend((0..GROUPS).filter(|group| is_outdated(&self.feeds[*group])).map(|group| (4, group)));
        choices.extend(self.scheduler.next_due().map(|_| (5, 0)));
        if choices.is_empty() {
            return false;
        }
        let (kind, index) = choices[self.random.random_range(..choices.len())];
        match kind {
            0 => {
                let task = self.started.swap_remove(index);
                let event = match &task {
                    _ if may_fail && self.random.random_bool(0.1) => Event::Failed(task.clone()),
                    Task::ListBuckets => Event::Listed(self.buckets.iter().cloned().collect()),
                    Task::Search(bucket) => {
                        let keys = self.subscriptions.keys().filter(|key| key.bucket == *bucket);
                        Event::Searched(bucket.clone(), keys.cloned().collect())
                    }
                    Task::Check(key) => Event::Checked(key.clone(), self.check(key)),
                    Task::Review(key) => Event::Reviewed(key.clone()),
                    Task::Measure(key) => Event::Measured(key.clone()),
                };
                self.results.push((Some(task), event));
            }
            1 => {
                let (key, wake_id) = self.deliveries.swap_remove(index);
                let wake = self.subscriptions.get_mut(&key).and_then(|found| found.wake.as_mut());
                if let Some((_, is_delivered)) = wake.filter(|(id, _)| *id == wake_id) {
                    assert!(!std::mem::replace(is_delivered, true), "{wake_id} is delivered twice");
                    self.log(&key);
                }
                self.results.push((None, Event::Delivered(key, wake_id)));
            }
            2 => {
                let (_, event) = self.results.swap_remove(index);
                self.tell(event);
            }
            3 => {
                let event = self.feeds[index].events.pop_front().expect("an event");
                self.tell(Event::Feed(event));
            }
            4 => {
                let has_gap = self.feeds[index].followed.replace(self.followed.clone()).is_none();
                let (group, version) = (GroupId(index as u32), self.followed.version);
                self.feeds[index].events.push_back(FeedEvent::Opened { group, version, has_gap });
            }
            _ => {
                self.now = self.scheduler.next_due().map_or(self.now, |due| due.max(self.now));
                self.tell(Event::Due);
            }
        }
        true
    }

    fn settle(&mut self) {
        assert!((0..100_000).any(|_| !self.advance(false)), "the scheduler never rests");
    }

    /// A client does something, or a feed loses its position.
    fn disturb(&mut self) {
        let key = key(BUCKETS[self.random.random_range(..2usize)], ["s", "t"][self.random.random_range(..2usize)]);
        let index = self.random.random_range(..STREAMS.len());
        match self.random.random_range(0..20) {
            0..4 => self.create(&key, index),
            4 => {
                self.subscriptions.remove(&key);
                self.log(&key);
            }
            5 => self.feeds[index % GROUPS].followed = None,
            6..14 => self.append(&key.bucket, index),
            _ => {
                let woken =
                    self.subscriptions.get_mut(&key).filter(|found| found.wake.as_ref().is_some_and(|wake| wake.1));
                if let Some(found) = woken {
                    (found.wake, found.has_work) = (None, false);
                    self.log(&key);
                }
            }
        }
    }
}

#[test]
fn all_work_is_delivered_once_in_any_order_of_events() {
    for seed in 0..500 {
        let mut world = World::new(seed);
        for _ in 0..4 {
            for _ in 0..world.random.random_range(5..60) {
                match world.random.random_bool(0.35) {
                    true => world.disturb(),
                    false => _ = world.advance(true),
                }
            }
            world.settle();
            for (key, found) in &world.subscriptions {
                let is_woken = found.wake.as_ref().is_some_and(|(_, is_delivered)| *is_delivered);
                assert_eq!(found.has_work, is_woken, "seed {seed}: {key:?}");
            }
            assert_eq!(world.scheduler.counts().subscriptions, world.subscriptions.len(), "seed {seed}");
        }
    }
}

#[test]
fn a_new_bucket_and_a_message_cause_no_work_for_other_subscriptions() {
    let mut world = World::new(0);
    world.create(&key("one", "s"), 0);
    world.settle();
    world.history.clear();
    let new = key("two", "s");
    world.create(&new, 0);
    world.append(&new.bucket, 0);
    world.append(&key("one", "s").bucket, 1);
    world.settle();
    let tasks: BTreeSet<Task> = world.history.into_iter().collect();
    let of_new = [Task::Check, Task::Review, Task::Measure].map(|task| task(new.clone()));
    assert_eq!(tasks, BTreeSet::from_iter(of_new.into_iter().chain([Task::Search(new.bucket)])));
}

#[test]
fn removals_cause_one_review_and_no_check() {
    let mut world = World::new(0);
    world.create(&key("one", "s"), 0);
    world.settle();
    world.history.clear();

    let removal = |_| Change { bucket: "one".to_owned(), name: STREAMS[0].to_owned(), end: None, has_grown: false };
    world.tell(Event::Feed(FeedEvent::Changed((0..3).map(removal).collect())));
    world.settle();
    assert_eq!(world.history, [Task::Review(key("one", "s")), Task::Measure(key("one", "s"))]);
}

#[test]
fn a_limited_number_of_tasks_runs_at_a_time() {
    let mut world = World::new(0);
    (0..2 * queue::RUNNING_MAX).for_each(|number| world.create(&key("one", &number.to_string()), 0));
    let keys = world.subscriptions.keys().cloned().collect();
    world.tell(Event::Searched(key("one", "s").bucket, keys));
    assert_eq!(world.started.len(), queue::RUNNING_MAX);
    world.settle();
    assert_eq!(world.scheduler.counts().subscriptions, 2 * queue::RUNNING_MAX);
}
