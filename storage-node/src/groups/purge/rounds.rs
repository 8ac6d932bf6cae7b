//! Leads purges, at the leader of the meta group: begins them, takes all nodes through the stages, and ends them. A new leader
//! repeats the stages of the running purge; what is done is not done again.

use std::collections::BTreeSet;
use std::rc::Rc;
use std::time::Duration;

use futures_util::future::join_all;
use tokio::time::{Instant, sleep, timeout};
use tracing::info;
use ursula_common::backoff::Backoff;
use ursula_common::verb::{Op, PurgeStep, StoreReport};
use ursula_common::{Fingerprints, GroupId, Millis, NodeId};
use ursula_proto::admin::v1::{PurgeReply, PurgeRequest, PurgeStage};
use ursula_proto::admin_client;
use ursula_stream_core::{Purge, Purges};

use super::{Purger, PurgerParts};
use crate::groups::replica::Group;

/// Interval of the checks whether a purge is due.
const IDLE_PAUSE: Duration = Duration::from_millis(500);
/// Pause between the questions to all nodes; doubled while a stage lasts.
const POLL: Backoff = Backoff::from_millis(50, 1000);
const ANSWER_TIMEOUT: Duration = Duration::from_secs(2);
/// The most sentences about what a purge waits for.
const SENTENCES_MAX: usize = 16;

/// Runs as long as the node.
pub(super) async fn run(purger: Purger) {
    let mut paused_until = Instant::now();
    loop {
        match read_purges(&purger).await {
            Some(Purges { running: Some(purge), .. }) => {
                if let Some(work) = lead(&purger, purge).await {
                    paused_until = Instant::now() + purger.deadlines().pause(work);
                    continue;
                }
            }
            Some(purges) if is_due(&purger, &purges, paused_until) => {
                if propose(&purger, PurgeStep::Begin).await {
                    continue;
                }
            }
            Some(_) | None => {}
        }
        purger.progress().waiting_for.clear();
        sleep(IDLE_PAUSE).await;
    }
}

fn is_due(purger: &Purger, purges: &Purges, paused_until: Instant) -> bool {
    let now = purger.progress().now;
    purger.deadlines().is_due(purges, now, paused_until <= Instant::now())
}

/// Updates what the node reports about purges. Returns them if it leads the meta group.
async fn read_purges(purger: &Purger) -> Option<Purges> {
    let PurgerParts { directory, metrics, .. } = &purger.0.parts;
    let read = async |meta: Rc<Group>| (meta.state.borrow().streams().purges(), meta.now(), meta.replica.leads());
    let (purges, now, leads) = directory.on(GroupId::META, read).await.ok().flatten().unwrap_or_default();
    purger.progress().now = now;
    purger.progress().purges = purges;
    let pending = purger.pending_erasures().unwrap_or_default();
    metrics.erasures_pending.set(pending.count as f64);
    metrics.erasures_overdue_seconds.set(pending.left_ms.min(0).unsigned_abs() as f64 / 1000.0);
    metrics.purged_at.set(purges.done.0 as f64 / 1000.0);
    leads.then_some(purges)
}

async fn propose(purger: &Purger, step: PurgeStep) -> bool {
    purger.0.parts.directory.propose_here(GroupId::META, Op::Purge(step)).await.is_ok()
}

/// Ends a purge, unless this node loses the leadership. Returns how long its rewriting took.
async fn lead(purger: &Purger, purge: Purge) -> Option<Duration> {
    finish(purger, purge, PurgeStage::Settle).await?;
    finish(purger, purge, PurgeStage::Mark).await?;
    let began = Instant::now();
    finish(purger, purge, PurgeStage::Clean).await?;
    let work = began.elapsed();
    // Twice, because a node that has answered can get an old snapshot from one that answers later.
    let mut report = StoreReport::default();
    for _ in 0..2 {
        report = report.with(finish(purger, purge, PurgeStage::Delete).await?);
    }

    let end = PurgeStep::EndWith(purge.number, report);
    propose(purger, end).await.then(|| {
        info!(erasures = purge.requests.count, "a purge has removed deleted and erased data");
        work
    })
}

/// Asks all nodes until they have finished a stage. Returns `None` if this node no longer leads that purge.
async fn finish(purger: &Purger, purge: Purge, stage: PurgeStage) -> Option<StoreReport> {
    let read = async move |meta: Rc<Group>| {
        let state = meta.state.borrow();
        let erased = state.streams().erased_names().map(Fingerprints::encode).unwrap_or_default();
        (state.streams().purges().running == Some(purge)).then_some(erased)
    };
    let erased = purger.0.parts.directory.on(GroupId::META, read).await.ok().flatten().flatten()?;

    let with_store = purge.requests.count > 0 || !erased.is_empty();
    let request = &PurgeRequest { purge: purge.number.0, stage: stage.into(), with_store, erased };
    let mut backoff = POLL;
    loop {
        read_purges(purger).await.filter(|purges| purges.running == Some(purge))?;
        let cluster = purger.0.parts.controller.cluster()?;
        let replies =
            join_all(cluster.members().map(|node| async move { (node, ask(purger, node, request.clone()).await) }))
                .await;
        let groups = cluster.groups.keys().copied().filter(|group| *group != GroupId::META);
        let reports = replies.iter().filter_map(|(_, reply)| reply.as_ref()).map(report_of);
        let report = reports.fold(StoreReport::default(), StoreReport::with);

        let waiting_for = waiting_for(stage, groups, replies);
        if waiting_for.is_empty() {
            return Some(report);
        }
        purger.progress().waiting_for = waiting_for;
        sleep(backoff.next_limit()).await;
    }
}

fn report_of(reply: &PurgeReply) -> StoreReport {
    StoreReport { keeps_versions: reply.keeps_versions, postponed_by: Millis(reply.postponed_by) }
}

async fn ask(purger: &Purger, node: NodeId, request: PurgeRequest) -> Option<PurgeReply> {
    let hosting = purger.0.parts.controller.hosting();
    if node == hosting.identity().node {
        return Some(purger.work(request).await);
    }
    let mut client = admin_client(hosting.channel(node)?);
    timeout(ANSWER_TIMEOUT, client.purge(request)).await.ok()?.ok().map(tonic::Response::into_inner)
}

/// What keeps a stage from being finished, as sentences.
fn waiting_for(
    stage: PurgeStage,
    groups: impl Iterator<Item = GroupId>,
    replies: Vec<(NodeId, Option<PurgeReply>)>,
) -> Vec<String> {
    let (mut sentences, mut finished) = (Vec::new(), BTreeSet::new());
    for (node, reply) in replies {
        match reply {
            Some(reply) => {
                finished.extend(reply.finished);
                sentences.extend(reply.pending.iter().map(|pending| format!("node {node}: {pending}")));
            }
            // The groups need no particular node to begin their work in the object store.
            None if stage == PurgeStage::Settle => {}
            None => {
                sentences.insert(0, format!("node {node} does not answer: start it, or remove it from the cluster"))
            }
        }
    }
    if sentences.is_empty() {
        let open = groups.filter(|group| !finished.contains(&group.0));
        sentences.extend(open.map(|group| format!("group {group} has no leader, or waits for the source of a fork")));
    }
    sentences.truncate(SENTENCES_MAX);
    sentences
}
