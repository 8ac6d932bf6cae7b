//! Detects outdated copies of data directories, for example after a rollback. Such a copy lacks votes and entries that
//! the node acknowledged.
//!
//! Other nodes remember the starts of each directory and how many entries of a group each replica had. So a copy is
//! detected before a replica on it answers a request. The replica gets its vote back when its log is as long as that
//! of its leader.
//!
//! Withholding the vote after every restart would stop a group whose leader fails meanwhile. Refusing the directory would leave
//! one copy less until an operator acts.

use std::collections::BTreeMap;
use std::io;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use futures_util::future::join_all;
use parking_lot::{Mutex, MutexGuard};
use tokio::sync::watch;
use tokio::time::{Instant, sleep, timeout, timeout_at};
use tonic::Status;
use tonic::metadata::MetadataMap;
use tracing::{error, warn};
use ursula_common::{GroupId, NodeId};
use ursula_proto::admin::v1::{DescribeRequest, GroupStatus, NodeStatus, Role};
use ursula_proto::survey::RECOVERS;
use ursula_proto::{Handshake, Start, Starts, admin_client, refusal};
use ursula_wal::RecoveredGroup;

use super::Peers;
use crate::disk::data_dir::{DataDir, StartComparison, Tombstone};
use crate::replicas::Refusals;
use crate::runtime::random;

/// How long a former member waits for another node to accept it before it starts its replicas.
const ACCEPT_TIMEOUT: Duration = Duration::from_millis(if cfg!(test) { 300 } else { 3000 });
/// Longest wait for the status of another node.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(1);
/// How long a reported leader is valid.
const LEADERS_VALID_FOR: Duration = Duration::from_secs(1);
/// How long the reported progress of a replica is valid. It does not change before that replica has started, and the
/// groups of a node start one after the other.
const PROGRESS_VALID_FOR: Duration = Duration::from_secs(10);
/// A voter follows its leader if it replied within this time: less than the election of another leader takes.
const FOLLOWS_MS: u64 = 1000;

/// The state of the detection, on nodes with a data directory.
pub(super) struct CopyDetector {
    dir: DataDir,
    /// Ends the process when set.
    end: watch::Sender<bool>,
    acceptance: watch::Sender<Acceptance>,
    /// Held from a comparison to the reaction. Otherwise the next comparison could let replicas start in between, and the
    /// process would end for no reason.
    merges: Mutex<()>,
    /// Why the process was ended.
    end_reason: OnceLock<String>,
    /// Until then replicas wait for another node to accept this one.
    accept_deadline: Instant,
    /// Whether any replica was started.
    has_replicas: AtomicBool,
    /// Groups whose replica must recover entries from its leader.
    recoveries: Mutex<BTreeMap<GroupId, Recovery>>,
    statuses: tokio::sync::Mutex<Option<(Instant, Statuses)>>,
}

/// What a replica must recover, and the text that reports it.
#[derive(Clone)]
struct Recovery {
    until: Tombstone,
    message: Arc<str>,
}

type Statuses = Arc<Vec<(NodeId, NodeStatus)>>;

/// How other nodes reacted to the introductions of this one.
#[derive(Default)]
struct Acceptance {
    accepted: bool,
    /// Nodes that remember a later start of the directory, with their refusals.
    refused: BTreeMap<NodeId, String>,
}

impl Peers {
    /// Starts the detection. `dir` is the data directory of this node; `end` ends the process.
    pub(crate) fn track_starts(&self, dir: DataDir, end: watch::Sender<bool>) {
        let (acceptance, has_replicas) = (watch::channel(Acceptance::default()).0, AtomicBool::new(false));
        let (recoveries, statuses) = (Mutex::default(), tokio::sync::Mutex::default());
        let accept_deadline = Instant::now() + ACCEPT_TIMEOUT;
        // Called once.
        let _ = self.0.starts.set(CopyDetector {
            dir,
            end,
            acceptance,
            merges: Mutex::default(),
            end_reason: OnceLock::new(),
            accept_deadline,
            has_replicas,
            recoveries,
            statuses,
        });
    }

    /// Why the process ends, if the other nodes have shown that it must not run.
    pub(crate) fn end_reason(&self) -> Option<String> {
        self.0.starts.get()?.end_reason.get().cloned()
    }

    /// The start of this process, as counted in its data directory.
    pub(super) fn start(&self) -> Option<Start> {
        self.0.starts.get()?.dir.start()
    }

    /// Adds the known starts to the metadata of a call.
    pub(crate) fn write_starts(&self, metadata: &mut MetadataMap) {
        if self.0.starts.get().is_some() {
            self.known_starts().write(metadata);
        }
    }

    /// The start counters of this node and its peers.
    pub(super) fn known_starts(&self) -> Starts {
        self.0.starts.get().map(|detector| detector.dir.starts()).unwrap_or_default()
    }

    /// Refuses a caller if a later process was started with its data directory.
    pub(crate) fn check_start(&self, caller: &Handshake) -> Result<(), Status> {
        let known = self.0.starts.get().and_then(|detector| detector.dir.start_of(caller.from_incarnation));
        match known.zip(caller.start) {
            Some((known, start)) if known.number >= start.number && known.random != start.random => {
                Err(self.refuse_start(caller, known))
            }
            _ => Ok(()),
        }
    }

    /// Merges the starts that a caller reports. New ones are stored before the caller gets a reply.
    pub(crate) async fn merge_caller_starts(&self, caller: &Handshake, metadata: &MetadataMap) -> Result<(), Status> {
        self.merge_later_starts(caller, Starts::read(metadata)).await
    }

    /// Merges the starts that a caller reports during a call.
    pub(crate) async fn merge_later_starts(&self, caller: &Handshake, reported: Starts) -> Result<(), Status> {
        match self.merge_starts(NodeId(caller.from), caller.from_incarnation, reported).await {
            Some(known) => Err(self.refuse_start(caller, known)),
            None => Ok(()),
        }
    }

    /// Merges the starts of a node that accepted a call of this one.
    ///
    /// # Errors
    /// If the data directory of that node is an outdated copy.
    pub(super) async fn merge_callee_starts(
        &self,
        node: NodeId,
        directory: u64,
        reported: &MetadataMap,
    ) -> Result<(), String> {
        match self.merge_starts(node, directory, Starts::read(reported)).await {
            Some(known) => Err(outdated(node.0, directory, known)),
            None => Ok(()),
        }
    }

    /// Records a refusal if its reason was the start of this process.
    pub(super) fn note_refused_start(&self, node: NodeId, status: &Status) {
        if let Some(detector) = self.0.starts.get()
            && !Starts::read(status.metadata()).seen.is_empty()
        {
            detector.acceptance.send_modify(|acceptance| {
                acceptance.refused.insert(node, status.message().to_owned());
            });
        }
    }

    fn refuse_start(&self, caller: &Handshake, known: Start) -> Status {
        let message = outdated(caller.from, caller.from_incarnation, known);
        self.log_refusal(caller.from, &message);
        let mut status = refusal(message);
        Starts { own: Vec::new(), seen: [(caller.from_incarnation, known)].into() }.write(status.metadata_mut());
        status
    }

    /// Merges reported starts. If the directory of the other node is an outdated copy, returns the start that it
    /// lacks.
    async fn merge_starts(&self, node: NodeId, directory: u64, reported: Starts) -> Option<Start> {
        let (dir, peers) = (&self.0.starts.get()?.dir, self.clone());
        dir.blocking(move || Ok(peers.compare_and_react(node, directory, &reported))).await.ok()?
    }

    /// The reaction belongs to the blocking call, because the task that waits for it may be late or cancelled.
    fn compare_and_react(&self, node: NodeId, directory: u64, reported: &Starts) -> Option<Start> {
        let detector = self.0.starts.get()?;
        let _one = detector.merges.lock();
        let members = self.read().peers.values().map(|peer| peer.address.incarnation()).collect();
        let StartComparison { forgotten, forgotten_there } =
            detector.dir.compare_starts(directory, reported, &members, random());
        // Callers with an earlier start must be checked again.
        self.write().version += 1;
        if let Some(start) = forgotten {
            detector.continue_from(node, start);
        }
        if forgotten_there.is_none() {
            detector.acceptance.send_modify(|acceptance| {
                acceptance.accepted = true;
                acceptance.refused.remove(&node);
            });
        }
        forgotten_there
    }

    /// Waits until the replica of a group may start with what was recovered from its log. Either no other node
    /// remembers more, or the replica gets no vote until it has everything.
    ///
    /// # Errors
    /// If entries are missing and no leader can tell how many.
    pub(crate) async fn check_recovered(&self, group: GroupId, recovered: &RecoveredGroup) -> io::Result<()> {
        let Some(detector) = self.0.starts.get() else { return Ok(()) };
        // A damaged replica does not start anyway.
        if self.read().peers.is_empty() || recovered.damage.is_some() {
            return Ok(());
        }
        detector.wait_accepted().await?;
        // Set before the check: an outdated copy that is detected later ends the process.
        detector.has_replicas.store(true, Ordering::SeqCst);
        if let Some(doubt) = detector.evidence(group, recovered, self).await? {
            let statuses = detector.statuses(self, LEADERS_VALID_FOR).await;
            let leaders = leaders_of(&statuses, group);
            let Some((leader, status)) = leaders.iter().find(|(node, status)| is_followed(status, *node, self.node()))
            else {
                return Err(io::Error::other(format!(
                    "the data directory {} is an outdated copy ({doubt}). The replica recovers as soon as a majority of \
                     the others has a leader: start the other nodes. If they cannot be started, see \"Outdated copies\" in \
                     docs/reference/cluster.md",
                    detector.dir.name()
                )));
            };
            let until = Tombstone { group: group.0, term: status.term, last: status.last };
            let dir = detector.dir.clone();
            dir.clone().blocking(move || dir.write_tombstone(until)).await?;
            warn!(%group, %leader, "the replica is outdated ({doubt}): it has no vote until it has recovered");
            let message = format!(
                "group {group} {RECOVERS}: the data directory {} is an outdated copy ({doubt})",
                detector.dir.name()
            );
            detector.recoveries().insert(group, Recovery { until, message: message.into() });
        }
        Ok(())
    }

    /// Lists a started replica among the refusals while it recovers entries.
    pub(crate) fn report_recovery(&self, group: GroupId, refused: &watch::Sender<Refusals>) {
        let Some(recovery) = self.0.starts.get().and_then(|detector| detector.recoveries().remove(&group)) else {
            return;
        };
        refused.send_modify(|refused| drop(refused.insert(group, recovery.message.clone())));
        let (peers, refused) = (Arc::downgrade(&self.0), refused.clone());
        self.0.workers.next().spawn(async move {
            loop {
                sleep(LEADERS_VALID_FOR).await;
                let Some(peers) = peers.upgrade().map(Peers) else { return };
                let Some(detector) = peers.0.starts.get() else { return };
                let statuses = detector.statuses(&peers, LEADERS_VALID_FOR).await;
                if statuses.iter().any(|(_, status)| has_recovered(status, &recovery.until, peers.node())) {
                    break;
                }
            }
            // Another refusal, such as damage, may have replaced this one.
            refused.send_if_modified(|refused| {
                let is_this = refused.get(&group).is_some_and(|message| *message == recovery.message);
                is_this && refused.remove(&group).is_some()
            });
        });
    }
}

impl CopyDetector {
    /// Called if this directory is an outdated copy. It continues after the start that another node remembers.
    fn continue_from(&self, node: NodeId, start: Start) {
        let path = self.dir.name();
        warn!(
            "the data directory {path} is an outdated copy: node {node} remembers that it had counted to {}. Its replicas \
             recover from the others, and have no vote until then. If the newest directory still exists, stop this node and \
             restore that directory",
            start.number
        );
        if self.has_replicas.load(Ordering::SeqCst) {
            error!("replicas run on the outdated copy already: the process ends. Start it again");
            self.end_process(
                "the data directory is an outdated copy: start the node again, and it recovers from the other nodes",
            );
        }
        // After the check, because replicas may start once no refusal is left.
        self.acceptance.send_replace(Acceptance::default());
    }

    fn end_process(&self, reason: &str) {
        self.end_reason.get_or_init(|| reason.to_owned());
        self.end.send_replace(true);
    }

    /// Ends the process beside a member below the floor. No replica starts, so that release can have the directory back.
    fn check_releases(&self, statuses: &Statuses) -> io::Result<()> {
        let mut members = statuses.iter().filter(|(node, status)| status.node == node.0 && !status.cluster.is_empty());
        let checked = members.try_for_each(|(_, status)| status.check_release());

        checked.inspect_err(|reason| self.end_process(reason)).map_err(io::Error::other)
    }

    fn recoveries(&self) -> MutexGuard<'_, BTreeMap<GroupId, Recovery>> {
        self.recoveries.lock()
    }

    /// Waits for a limited time until another node accepts this one. If none answers, none can count a vote of this
    /// one.
    async fn wait_accepted(&self) -> io::Result<()> {
        let mut acceptance = self.acceptance.subscribe();
        if self.dir.identity().is_member() || !acceptance.borrow().refused.is_empty() {
            let accepted = acceptance.wait_for(|acceptance| acceptance.accepted && acceptance.refused.is_empty());
            let _ = timeout_at(self.accept_deadline, accepted).await;
        }
        match self.acceptance.borrow().refused.values().next() {
            Some(message) => Err(io::Error::other(format!(
                "the data directory {} is not accepted by the other nodes: {message}",
                self.dir.name()
            ))),
            None => Ok(()),
        }
    }

    /// The evidence that the replica of a group lacks entries or votes, if there is any.
    async fn evidence(&self, group: GroupId, recovered: &RecoveredGroup, peers: &Peers) -> io::Result<Option<String>> {
        if let Some(doubt) = self.dir.doubted(group) {
            return Ok(Some(doubt));
        }
        // A new replica lacks nothing.
        if recovered.vote.is_none() && recovered.purged.is_none() && recovered.entries.is_empty() {
            return Ok(None);
        }
        let (statuses, me) = (self.statuses(peers, PROGRESS_VALID_FOR).await, peers.node());
        self.check_releases(&statuses)?;

        let matched = |(_, status): &(NodeId, &GroupStatus)| {
            status.progress.iter().find(|progress| progress.node == me.0).map(|progress| progress.matched)
        };
        let Some(remembered) = leaders_of(&statuses, group).iter().filter_map(matched).max() else { return Ok(None) };
        let purged = recovered.purged.as_ref().map(|(index, _)| *index);
        let last = purged.max(recovered.entries.last().map(|(index, _)| *index));
        // Entries of a removed replica are known to be missing.
        let forgotten = self.dir.forgotten(group).map(|forgotten| forgotten.last);
        if Some(remembered) <= last.max(forgotten).or(Some(0)) {
            return Ok(None);
        }
        let dir = self.dir.clone();
        let compare = move || {
            let last = last.max(dir.checkpointed(group)).unwrap_or(0);
            let doubt =
                format!("its leader remembers entry {remembered} of group {group} here, and the last entry is {last}");
            if remembered > last {
                dir.doubt(group, doubt.clone());
            }
            Ok((remembered > last).then_some(doubt))
        };
        self.dir.blocking(compare).await
    }

    /// The status of the other nodes, at most `max_age` old.
    async fn statuses(&self, peers: &Peers, max_age: Duration) -> Statuses {
        let mut cached = self.statuses.lock().await;
        if let Some((at, statuses)) = &*cached
            && at.elapsed() < max_age
        {
            return statuses.clone();
        }
        let channels: Vec<_> =
            peers.read().peers.iter().filter_map(|(node, peer)| Some((*node, peer.calls.clone()?))).collect();
        let describe = |(node, channel)| async move {
            let status = timeout(ANSWER_TIMEOUT, admin_client(channel).describe(DescribeRequest {})).await;
            Some((node, status.ok()?.ok()?.into_inner()))
        };
        let statuses: Statuses =
            Arc::new(join_all(channels.into_iter().map(describe)).await.into_iter().flatten().collect());
        *cached = Some((Instant::now(), statuses.clone()));
        statuses
    }
}

fn outdated(node: u64, directory: u64, known: Start) -> String {
    format!(
        "node {node} runs on an outdated copy of its data directory {directory:016x}, which had counted to {}: at the address \
         of the node it recovers by itself; a copy beside the original must be stopped",
        known.number
    )
}

/// The nodes that report to lead a group, with their status of it.
fn leaders_of(statuses: &[(NodeId, NodeStatus)], group: GroupId) -> Vec<(NodeId, &GroupStatus)> {
    let leads = |status: &&GroupStatus| status.group == group.0 && status.role() == Role::Leader;
    statuses.iter().filter_map(|(node, status)| Some((*node, status.hosted.iter().find(leads)?))).collect()
}

/// Whether another node reports that the replica on `me` has recovered, or leads.
fn has_recovered(status: &NodeStatus, missing: &Tombstone, me: NodeId) -> bool {
    let Some(group) = status.hosted.iter().find(|hosted| hosted.group == missing.group) else { return false };
    let has = group.progress.iter().any(|progress| progress.node == me.0 && progress.matched >= missing.last);
    group.role() == Role::Leader && has || group.leader == Some(me.0) && group.term > missing.term
}

/// Whether a quorum follows a leader at this moment. `me` does not count: it may have forgotten a later leader.
pub(crate) fn is_followed(status: &GroupStatus, leader: NodeId, me: NodeId) -> bool {
    let follows = |node: &u64| {
        let progress = status.progress.iter().find(|progress| progress.node == *node);
        let silent = progress.and_then(|progress| progress.silent_ms);
        *node != me.0 && (*node == leader.0 || silent.is_some_and(|silent| silent <= FOLLOWS_MS))
    };
    let followers = |nodes: &Vec<u64>| nodes.iter().filter(|node| follows(node)).count();
    !status.voters.is_empty() && status.voters.iter().all(|voters| followers(&voters.nodes) > voters.nodes.len() / 2)
}
