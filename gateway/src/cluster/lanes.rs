//! Sends ops to the storage nodes, and retries them until they are answered.
//!
//! Ops are numbered in a session of their group, not of a node. An op without an answer is sent again under its
//! number, to the leader of that moment, and is applied once. A dispatcher owns sessions and one lane to each node,
//! and sends all queued ops in one frame. With [threads for lanes](LaneThreads) there is one on each. The groups of a
//! core have the same dispatcher, so that their ops still share frames and syncs.
//!
//! A lane keeps its order, so a few large appends can delay all ops behind them for seconds. While that much is pending,
//! the ops of quiet buckets take a bypass: a further dispatcher, with its own sessions and lanes.

mod backlog;
mod batch;
mod lane;
mod session;
mod submit;
mod threads;
mod window;

use std::collections::{BTreeMap, HashMap};
use std::sync::{Arc, LazyLock};
use std::time::Duration;

use futures_util::StreamExt;
use futures_util::stream::{BoxStream, SelectAll};
use metrics::Gauge;
use tokio::runtime::Handle;
use tokio::sync::{Notify, mpsc};
use tokio::task::yield_now;
use tokio::time::{Instant, MissedTickBehavior, interval};
use tokio_stream::wrappers::WatchStream;
use ursula_common::budget::{Budget, Limits};
use ursula_common::limits::{FRAME_OPS_MAX, SESSION_RESULTS_MAX};
use ursula_common::task::spawn;
use ursula_common::verb::Op;
use ursula_common::wire::reply;
use ursula_common::{Error, GroupId, NodeId};
use ursula_proto::v1;

use crate::cluster::jitter::Jitter;
use crate::cluster::view::{Connect, SharedView, View};
use crate::metrics::Metrics;
use backlog::Backlog;
use lane::{Lane, LaneEvent, QueueSpace};
use session::{ReplyKind, Session};
use submit::Submitted;
pub use threads::LaneThreads;
use threads::own_client;
use window::LaneId;

/// The memory of the ops of one bucket in a session: enough for two entries. Further ops of the bucket wait in the budget, so
/// that a stalled group leaves memory for the others.
const SESSION_BYTES_MAX: usize = 8 << 20;
/// Ops of one bucket in a session; at most half as many are in flight.
const SESSION_OPS_MAX: usize = 2 * SESSION_RESULTS_MAX;
/// A thread that is never idle sends its ops after this many yields. Each lets up to 61 tasks run.
const YIELDS_MAX: usize = 4;
/// Interval of probes, retries and reconnects while ops are pending.
const TICK: Duration = Duration::from_millis(10);
/// Ticks between two checks of the deadlines.
const DEADLINE_TICKS: u32 = 5;

/// A handle to all lanes of a gateway. Cheap to clone; the lanes close with the last handle.
#[derive(Debug, Clone)]
pub(crate) struct Lanes {
    queues: Arc<[LazyQueue]>,
    bypass: Arc<LazyQueue>,
    budget: Budget,
    pending_ops: Gauge,
}

/// The way to a dispatcher. Bounded by the budget of the lanes.
type Queue = mpsc::UnboundedSender<Submitted>;
/// A dispatcher starts with its first op. Most gateways never use the bypass.
type LazyQueue = LazyLock<Queue, Box<dyn FnOnce() -> Queue + Send>>;

/// Ops that wait for something outside their group have a session of their own. A group answers a session in log
/// order, so they would delay the others.
pub(crate) type SessionKey = (GroupId, SessionClass);

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) enum SessionClass {
    /// The group decides alone.
    Local,
    /// The bucket has a quota of streams or stored bytes: the group may have to ask what is left of it.
    Limited,
    /// May wait for other groups or for the object store.
    Remote,
}

impl SessionClass {
    /// The class of an op in a bucket that does not wait for the object store.
    pub(crate) fn of(op: &Op) -> SessionClass {
        match op {
            Op::Create(create) if create.fork.is_some() => SessionClass::Remote,
            Op::CreateBucket(..) | Op::ConfigureBucket(_) | Op::DeleteBucket(_) => SessionClass::Remote,
            _ => SessionClass::Local,
        }
    }
}

impl Lanes {
    /// Starts to send ops to the nodes in `views`. `bytes_max` limits the bytes of all pending ops.
    /// `leaderless` is notified when a group has had no leader for a while.
    pub(crate) fn start(
        views: SharedView,
        threads: Option<LaneThreads>,
        bytes_max: usize,
        leaderless: Arc<Notify>,
        jitter: Jitter,
        metrics: Arc<Metrics>,
    ) -> Lanes {
        let budget = Budget::with_limits(Limits::elastic(bytes_max).with_part(SESSION_BYTES_MAX));
        let dispatcher = |runtime: Option<Handle>, connect: Option<Arc<Connect>>| -> LazyQueue {
            let (views, budget, leaderless) = (views.clone(), budget.clone(), leaderless.clone());
            let (jitter, metrics) = (jitter.clone(), metrics.clone());
            LazyLock::new(Box::new(move || {
                let _runtime = runtime.as_ref().map(Handle::enter);
                let (queue, ops) = mpsc::unbounded_channel();
                spawn(Dispatcher::new(views, connect, budget, leaderless, jitter, metrics).run(ops));
                queue
            }))
        };

        let queues: Arc<[LazyQueue]> = match threads {
            Some(LaneThreads { runtimes, connect }) => {
                runtimes.into_iter().map(|runtime| dispatcher(Some(runtime), Some(connect.clone()))).collect()
            }
            None => Arc::new([dispatcher(None, None)]),
        };
        LazyLock::force(&queues[0]);

        let bypass = Arc::new(dispatcher(None, None));
        Lanes { queues, bypass, budget, pending_ops: metrics.window_ops.clone() }
    }

    /// Updates the metric of the memory of pending ops.
    pub(crate) fn report(&self, metrics: &Metrics) {
        metrics.window_bytes.set(self.budget.used() as f64);
    }
}

/// What the dispatcher handles besides new ops and ticks.
enum Event {
    /// The view of the cluster has changed.
    View,
    Lane(LaneId, LaneEvent),
    /// A lane can take another frame.
    QueueSpace,
}

type Events = BoxStream<'static, Event>;

struct Dispatcher {
    views: SharedView,
    view: Arc<View>,
    /// Set if the lanes have connections of their own.
    connect: Option<Arc<Connect>>,
    sessions: Vec<Session>,
    /// The places for ops in each session.
    places: Vec<Budget>,
    by_key: BTreeMap<SessionKey, usize>,
    by_id: HashMap<u64, usize>,
    lanes: BTreeMap<NodeId, Lane>,
    events: SelectAll<Events>,
    space: Arc<QueueSpace>,
    budget: Budget,
    leaderless: Arc<Notify>,
    jitter: Jitter,
    metrics: Arc<Metrics>,
    ticks: u32,
}

impl Dispatcher {
    fn new(
        views: SharedView,
        connect: Option<Arc<Connect>>,
        budget: Budget,
        leaderless: Arc<Notify>,
        jitter: Jitter,
        metrics: Arc<Metrics>,
    ) -> Dispatcher {
        let space = Arc::<QueueSpace>::default();
        // Also delivers the view that is already known.
        let news = WatchStream::new(views.subscribe()).map(|_| Event::View).boxed();
        let events = [news, space.clone().events()].into_iter().collect();
        Dispatcher {
            views,
            view: Arc::default(),
            connect,
            sessions: Vec::new(),
            places: Vec::new(),
            by_key: BTreeMap::new(),
            by_id: HashMap::new(),
            lanes: BTreeMap::new(),
            events,
            space,
            budget,
            leaderless,
            jitter,
            metrics,
            ticks: 0,
        }
    }

    async fn run(mut self, mut ops: mpsc::UnboundedReceiver<Submitted>) {
        let mut tick = interval(TICK);
        tick.set_missed_tick_behavior(MissedTickBehavior::Delay);
        let mut taken = Vec::new();
        loop {
            tokio::select! {
                biased;
                _ = tick.tick(), if self.needs_ticks() => self.tick(Instant::now()),
                Some(event) = self.events.next() => match event {
                    Event::View => self.follow_view(),
                    Event::Lane(lane, event) => self.handle_lane_event(lane, event),
                    Event::QueueSpace => {}
                },
                count = ops.recv_many(&mut taken, FRAME_OPS_MAX) => if count == 0 {
                    return;
                },
            }
            // With nothing in flight an op leaves at once.
            if self.lanes.values().any(Lane::has_in_flight) {
                wait_for_producers(&ops).await;
            }
            let space = FRAME_OPS_MAX - taken.len();
            taken.extend(std::iter::from_fn(|| ops.try_recv().ok()).take(space));
            let now = Instant::now();
            taken.drain(..).for_each(|submitted| self.push(submitted, now));
            self.flush();
        }
    }

    /// Whether timers are needed: an op is pending, or a lane is not open.
    fn needs_ticks(&self) -> bool {
        self.budget.reservations() > 0 || self.lanes.values().any(|lane| !lane.is_open())
    }

    fn push(&mut self, Submitted { to: key, bucket, batch, ops }: Submitted, now: Instant) {
        let index = *self.by_key.entry(key).or_insert_with(|| {
            let backlog = if key.1 == SessionClass::Remote { Backlog::unlimited() } else { Backlog::new(now) };
            let session = Session::new(key.0, backlog, self.jitter.clone());
            self.by_id.insert(session.id().0, self.sessions.len());
            self.sessions.push(session);
            self.places.push(Budget::with_limits(Limits::elastic_for_one(SESSION_OPS_MAX)));
            self.sessions.len() - 1
        });

        let Some(places) = self.places[index].share_if_any(bucket.as_ref()).try_reserve(ops.len()) else {
            return ops.into_iter().for_each(|pending| pending.reply.send(Err(Error::Overloaded)));
        };
        batch.hold_places(places);

        let session = &mut self.sessions[index];
        for pending in ops {
            session.backlog.push(&bucket, pending, &mut session.window);
        }
        if session.target().is_none() {
            self.follow_leader(index, now);
            self.sessions[index].search_if_silent(now);
        }
        self.enqueue(index);
    }

    /// Queues a session at the lane of its target if it has ops to send.
    fn enqueue(&mut self, index: usize) {
        let session = &mut self.sessions[index];
        session.backlog.fill(&mut session.window);

        let Some(node) = session.target().filter(|_| session.window.next_unsent().is_some()) else { return };
        if let Some(lane) = self.lanes.get_mut(&node) {
            lane.enqueue(index, session);
        }
    }

    fn follow_leader(&mut self, index: usize, now: Instant) {
        if let Some(again) = self.sessions[index].follow_leader(&self.view, now) {
            self.metrics.leaders_followed.increment(1);
            self.metrics.resent_moved.increment(again as u64);
            self.enqueue(index);
        }
    }

    fn follow_view(&mut self) {
        let now = Instant::now();
        self.view = self.views.get();
        let changed = |(node, lane): (&NodeId, &Lane)| {
            self.view.link(*node).is_none_or(|link| !link.is(&lane.link)).then_some(*node)
        };
        for node in self.lanes.iter().filter_map(changed).collect::<Vec<_>>() {
            self.lanes.remove(&node);
            for session in &mut self.sessions {
                session.queued.take_if(|queued| *queued == node);
            }
            self.requeue_ops_of(node, now);
        }
        for (node, link) in self.view.links() {
            self.lanes.entry(node).or_insert_with(|| Lane::new(node, link.clone(), now));
        }
        self.open_lanes(now);
        for index in 0..self.sessions.len() {
            self.follow_leader(index, now);
            if self.view.placement(self.sessions[index].group).is_none() {
                self.sessions[index].backlog.fail_all();
                self.sessions[index].window.fail_unapplied();
            }
        }
    }

    fn handle_lane_event(&mut self, id: LaneId, event: LaneEvent) {
        let Some(lane) = self.lanes.get_mut(&id.node).filter(|lane| lane.is(id)) else { return };
        let now = Instant::now();
        match event {
            LaneEvent::Opened => {
                lane.opened();
                for index in 0..self.sessions.len() {
                    self.sessions[index].clear_suspect(id.node);
                    self.follow_leader(index, now);
                }
            }
            LaneEvent::Replies(batch) => {
                if !batch.sessions.is_empty() {
                    lane.link.count_response();
                }
                lane.update_credit(&batch);
                batch.sessions.into_iter().for_each(|replies| self.handle_replies(id, replies, now));
            }
            LaneEvent::WrongNode | LaneEvent::Lost => {
                lane.close(now);
                if let LaneEvent::WrongNode = event
                    && let Some(link) = self.views.reconnect(id.node)
                {
                    lane.link = link;
                }
                self.requeue_ops_of(id.node, now);
            }
        }
    }

    fn handle_replies(&mut self, lane: LaneId, replies: v1::SessionReplies, now: Instant) {
        // Replies for an unknown session are ignored.
        let Some(&index) = self.by_id.get(&replies.session) else { return };
        let group = self.sessions[index].group;
        for v1::SequencedReply { seq, outcome } in replies.replies {
            let decoded = reply::decode(&outcome);
            if let Ok(Err(Error::NotLeader { leader, term })) = decoded {
                self.views.observe_leader(group, lane.node, leader, term);
            }
            // A malformed reply would be malformed again after a retry.
            let kind = decoded.map_or(ReplyKind::Final(Err(Error::OutcomeUnknown)), ReplyKind::of);
            let action = self.sessions[index].handle_reply(lane, seq, kind, now);
            if action.retried {
                self.metrics.resent_undone.increment(1);
            }
            if action.not_leader {
                self.view = self.views.get();
                self.metrics.resent_not_leader.increment(self.sessions[index].mark_not_leader(lane.node, now) as u64);
                self.follow_leader(index, now);
            }
            if action.clears_suspect {
                self.follow_leader(index, now);
            }
            if action.found_leader {
                let term = self.views.confirm_leader(group, lane.node);
                self.view = self.views.get();
                self.metrics
                    .resent_moved
                    .increment(self.sessions[index].probe_found_leader(lane.node, term, now) as u64);
            }
        }
        self.enqueue(index);
    }

    /// Requeues the ops that are in flight at a node, for that node or another one.
    fn requeue_ops_of(&mut self, node: NodeId, now: Instant) {
        for index in 0..self.sessions.len() {
            self.metrics.resent_lane_lost.increment(self.sessions[index].mark_not_leader(node, now) as u64);
            self.follow_leader(index, now);
        }
    }

    fn tick(&mut self, now: Instant) {
        self.ticks = self.ticks.wrapping_add(1);
        if self.ticks.is_multiple_of(DEADLINE_TICKS) {
            self.sessions.iter_mut().for_each(|session| session.check_times(now));
        }
        let silent = self.lanes.iter().filter(|(_, lane)| lane.open_timed_out(now)).map(|(node, _)| *node);
        for node in silent.collect::<Vec<_>>() {
            self.lanes.entry(node).and_modify(|lane| lane.close(now));
            self.requeue_ops_of(node, now);
        }
        self.open_lanes(now);
        for index in 0..self.sessions.len() {
            self.maintain_session(index, now);
        }
    }

    /// Reopens closed lanes that have waited long enough.
    fn open_lanes(&mut self, now: Instant) {
        for (node, lane) in self.lanes.iter_mut().filter(|(_, lane)| lane.is_due_to_open(now)) {
            let own = self.connect.as_ref().and_then(|connect| own_client(&**connect, &self.view, *node));
            let client = own.unwrap_or_else(|| lane.link.client());
            self.events.push(lane.open(client, now, &self.space, &self.metrics));
        }
    }

    fn maintain_session(&mut self, index: usize, now: Instant) {
        let session = &mut self.sessions[index];
        if session.window.len() == 0 && session.target().is_some() {
            return;
        }
        session.search_if_silent(now);
        if session.is_leaderless(now) {
            self.leaderless.notify_one();
        }
        if session.take_backoff_elapsed(now) {
            self.follow_leader(index, now);
        }
        if let Some(node) = self.sessions[index].next_probe(&self.view, now)
            && let Some(lane) = self.lanes.get_mut(&node)
            && let Some(id) = lane.send_probe(&mut self.sessions[index], &self.space)
        {
            self.metrics.scouts.increment(1);
            self.sessions[index].probe_sent(id, now);
        }
        self.enqueue(index);
    }

    fn flush(&mut self) {
        let now = Instant::now();
        for lane in self.lanes.values_mut() {
            for ops in lane.flush(&mut self.sessions, &self.space, now) {
                self.metrics.frame_ops.record(ops as f64);
            }
        }
    }
}

/// Lets the ready tasks of this thread run for as long as they submit ops, so that these join the frame.
async fn wait_for_producers(ops: &mpsc::UnboundedReceiver<Submitted>) {
    for _ in 0..YIELDS_MAX {
        let queued = ops.len();
        yield_now().await;
        if ops.len() == queued {
            return;
        }
    }
}

#[cfg(test)]
mod tests;
