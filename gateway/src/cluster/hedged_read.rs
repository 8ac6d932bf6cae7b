//! Hedged reads: requests that change nothing go to the leader first, and to other replicas when the leader fails, is
//! silent or was deposed. A node that sends signs of progress is not silent, however long the read takes.
//!
//! A read may run on two nodes at once and may accept a replica that lags, so it needs neither the numbered session
//! nor the leader probes of `lanes/session.rs`, which must apply each op exactly once.
//!
//! Stored bytes never change, so any replica may serve a range. Only a leader with a lease makes statements about the tail, which
//! include 404, 410 and empty pages. A read is hedged only after a delay, so that a slow disk does not double the reads.

use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use futures_util::StreamExt;
use futures_util::future::BoxFuture;
use futures_util::stream::FuturesUnordered;
use parking_lot::Mutex;
use tokio::time::{Instant, sleep_until, timeout, timeout_at};
use ursula_common::verb::ReadFrom;
use ursula_common::{Error, GroupId, NodeId};

use crate::cluster::jitter::Jitter;
use crate::cluster::link::{NodeLink, RangeRequest, ReadRange, ReportedInfo};
use crate::cluster::progress::Progress;
use crate::cluster::view::{SharedView, View};
use crate::metrics::Metrics;
use crate::timing::{self, Phase};

/// Hedge delay: a node that is silent for this long does not stop the read from going to another node.
const HEDGE_DELAY: Duration = Duration::from_millis(500);
/// Nodes that execute the read at the same time.
const IN_FLIGHT_MAX: usize = 2;
/// Pause after every replica has failed. It doubles while no replica is reachable, since thousands of readers may
/// retry at once.
const RETRY_PAUSE: std::ops::Range<Duration> = Duration::from_millis(20)..Duration::from_millis(50);
const BACKOFF_DOUBLINGS_MAX: u32 = 3;

/// A replica that a read is sent to.
#[derive(Debug, Clone)]
pub(crate) struct ReadCandidate {
    pub(crate) node: NodeId,
    pub(crate) link: NodeLink,
    /// Whether the node is the believed leader. Another node may return what it has applied.
    is_leader: bool,
    /// The believed leader, if it is another node.
    leader: Option<NodeLink>,
    progress: Arc<Mutex<Progress>>,
}

impl ReadCandidate {
    /// Records a sign of progress from the node.
    pub(super) fn record_progress(&self) {
        self.progress.lock().record_sign(self.node, Instant::now());
    }

    /// Reads at the leader, or accepts what another replica has applied. Such a replica refuses a request that does
    /// not name the stream incarnation and the start offset; then the leader is asked for both, since it can answer
    /// that even if it cannot read its own bytes.
    pub(super) async fn read(self, mut request: RangeRequest) -> Result<ReadRange, Error> {
        request.applied_is_enough &= !self.is_leader;
        let answer = self.link.read(request.clone(), || self.record_progress()).await;
        let is_refused = request.applied_is_enough && matches!(answer, Err(Error::NotLeader { .. }));
        // Replicas cannot search for a time.
        let is_refused = is_refused && request.target.inherited.is_none() && !matches!(request.from, ReadFrom::Time(_));
        let Some(leader) = self.leader.as_ref().filter(|_| is_refused) else {
            return answer;
        };
        let Ok(Ok(info)) = timeout(HEDGE_DELAY, leader.describe(request.target.clone(), false)).await else {
            return answer;
        };
        // The replica may still have bytes that were trimmed.
        request.from = ReadFrom::At(info.start_of(request.from)?);
        request.target.inherited = Some(info.id);
        let range = self.link.read(request, || self.record_progress()).await?;
        let is_confirmed = range.info.confirmed().is_some();
        Ok(ReadRange { info: ReportedInfo::new(info, is_confirmed), ..range })
    }
}

/// One read from one group, retried until a node answers it.
pub(super) struct GroupRead<'a, T> {
    pub(super) views: &'a SharedView,
    pub(super) group: GroupId,
    /// Counts from the start, and from each sign of progress.
    pub(super) timeout: Duration,
    pub(super) progress: Arc<Mutex<Progress>>,
    pub(super) jitter: &'a Jitter,
    pub(super) metrics: &'a Metrics,
    pub(super) call: &'a (dyn Fn(ReadCandidate) -> BoxFuture<'a, Result<T, Error>> + Sync),
}

impl<T> GroupRead<'_, T> {
    /// Returns the first conclusive answer.
    ///
    /// # Errors
    /// The error of the leader, [`Error::HistoryDamaged`] if no replica has the bytes that the store lost, or
    /// at the deadline [`Error::StoreUnavailable`] if a node reported that, else [`Error::Unavailable`].
    pub(super) async fn answer(&self) -> Result<T, Error> {
        let mut cause = Error::Unavailable;
        let began = Instant::now();
        {
            let mut asking = pin!(self.ask(&mut cause));
            let mut silent_since = Some(began);
            while let Some(since) = silent_since {
                if let Ok(answer) = timeout_at(since + self.timeout, &mut asking).await {
                    return answer;
                }
                silent_since = self.progress.lock().last().filter(|sign| *sign > since);
            }
        }

        if cause == Error::StoreUnavailable {
            timing::explain(Phase::Store, began.elapsed());
        }
        Err(cause)
    }

    async fn ask(&self, cause: &mut Error) -> Result<T, Error> {
        let mut round = Round::default();
        let mut running = FuturesUnordered::new();
        let mut next_at = Instant::now();
        let mut led_term = self.views.get().led_term(self.group);
        loop {
            tokio::select! {
                biased;
                Some((node, answer)) = running.next(), if !running.is_empty() => {
                    round.running.retain(|other| *other != node);
                    self.progress.lock().end_attempt(node);
                    next_at = match answer {
                        Err(Error::NotLeader { leader, term }) => {
                            self.metrics.reads_not_leader.increment(1);
                            self.views.observe_leader(self.group, node, leader, term);
                            round.rounds_unreachable = 0;
                            round.refused(node);
                            Instant::now()
                        }
                        Err(Error::Unavailable) => {
                            self.metrics.reads_unreachable.increment(1);
                            round.refused(node);
                            Instant::now()
                        }
                        // Another replica may have the bytes in its log, or the store may return in time.
                        Err(Error::StoreUnavailable) => {
                            *cause = Error::StoreUnavailable;
                            round.refused(node);
                            Instant::now()
                        }
                        // Another replica may still have the bytes that the store lost.
                        Err(damaged @ Error::HistoryDamaged { .. }) => {
                            round.rounds_unreachable = 0;
                            round.damaged = Some(damaged);
                            round.refused(node);
                            Instant::now()
                        }
                        answer => return answer,
                    };
                }
                () = reached(next_at), if running.len() < IN_FLIGHT_MAX => {
                    let now = Instant::now();
                    let last_sign = self.progress.lock().last_of_running();
                    if let Some(sign) = last_sign.filter(|sign| now < *sign + HEDGE_DELAY) {
                        next_at = sign + HEDGE_DELAY;
                        continue;
                    }
                    let view = self.views.get();
                    let Some(candidate) = round.next(&view, self.group, &self.progress)? else {
                        if let Some(damaged) = round.damaged.take_if(|_| running.is_empty()) {
                            return Err(damaged);
                        }
                        // Every replica has failed or is still executing the read.
                        let doublings = round.rounds_unreachable.min(BACKOFF_DOUBLINGS_MAX);
                        let pause = self.jitter.within(&RETRY_PAUSE) * (1 << doublings);
                        round.begin_next();
                        next_at = now + if running.is_empty() { pause } else { HEDGE_DELAY };
                        continue;
                    };
                    if !running.is_empty() {
                        self.metrics.reads_hedged.increment(1);
                    }
                    next_at = now + HEDGE_DELAY;
                    running.push(self.attempt(candidate));
                }
                // The read need not wait for the silent predecessor.
                term = self.views.elected_after(self.group, led_term) => {
                    led_term = term;
                    round.refused.clear();
                    next_at = Instant::now();
                }
            }
        }
    }

    /// Asks one node, for as long as the route to it stays.
    async fn attempt(&self, candidate: ReadCandidate) -> (NodeId, Result<T, Error>) {
        let node = candidate.node;
        let via = candidate.link.via();
        tokio::select! {
            biased;
            answer = (self.call)(candidate) => (node, answer),
            () = self.views.rerouted(node, via) => (node, Err(Error::Unavailable)),
        }
    }
}

/// Returns at `time`, and at once if `time` has passed: a timer would wait for the next millisecond.
async fn reached(time: Instant) {
    if time > Instant::now() {
        sleep_until(time).await;
    }
}

/// The nodes tried since the last time that all replicas were tried.
#[derive(Debug, Default)]
struct Round {
    running: Vec<NodeId>,
    refused: Vec<NodeId>,
    /// The error of a node that found the history damaged.
    damaged: Option<Error>,
    /// Completed rounds.
    number: usize,
    /// Completed rounds since a node was reachable.
    rounds_unreachable: u32,
}

impl Round {
    fn refused(&mut self, node: NodeId) {
        self.refused.push(node);
    }

    fn begin_next(&mut self) {
        self.refused.clear();
        self.number += 1;
        self.rounds_unreachable += 1;
    }

    /// The next replica that is not tried in this round, the leader first.
    fn next(
        &mut self,
        view: &View,
        group: GroupId,
        progress: &Arc<Mutex<Progress>>,
    ) -> Result<Option<ReadCandidate>, Error> {
        let placement = view.placement(group).ok_or(Error::Unavailable)?;
        let order = placement.candidates(self.number).into_iter();
        let mut left = order.filter(|node| !self.running.contains(node) && !self.refused.contains(node));
        let found = left.find_map(|node| Some((node, view.link(node)?.clone())));
        Ok(found.map(|(node, link)| {
            self.running.push(node);
            let leader = placement.leader.filter(|leader| *leader != node);
            let leader = leader.and_then(|leader| view.link(leader).cloned());
            ReadCandidate { node, link, is_leader: placement.leader == Some(node), leader, progress: progress.clone() }
        }))
    }
}
