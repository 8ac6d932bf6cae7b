//! Routes streams to groups, and requests to the cores that own the groups.

use std::io;
use std::rc::Rc;
use std::sync::{Arc, OnceLock};

use tokio::sync::{mpsc, oneshot};
use ursula_common::placement::SlotTable;
use ursula_common::task::spawn_local;
use ursula_common::verb::{Op, OpResult, StreamInfo};
use ursula_common::{Error, GroupId, Offset, StreamId, StreamKey};
use ursula_wal::SegmentId;

use crate::cluster::remote_groups::{RecordResult, RemoteGroups};
use crate::disk::data_dir::Tombstone;
use crate::groups::proposal::{Proposal, ReplyTo};
use crate::groups::replica::Group;
use crate::replication::peers::{InboundRequest, InboundSnapshot};
use crate::runtime::core_of;

/// Capacity of the mailbox of a core. A lane frame is one request, with up to `FRAME_BYTES_MAX` of bodies.
pub(crate) const MAILBOX_REQUESTS_MAX: usize = 128;

/// A request to a core.
pub(crate) enum Request {
    /// Propose ops to groups of this core.
    Propose(Vec<Proposal>),
    /// Answer Raft messages of another node.
    Peers(Vec<InboundRequest>),
    /// Start the receiver of a link, which has this core answer requests without the mailbox.
    Link(Box<dyn FnOnce(Answer) + Send>),
    /// Install a snapshot from another node.
    Install(InboundSnapshot),
    /// Run a closure on a group. A core without a replica of the group drops it.
    Run(GroupId, Box<dyn FnOnce(Rc<Group>) + Send>),
    /// Start the replica of a group, unless it runs.
    Host(GroupId, oneshot::Sender<Result<(), Error>>),
    /// Stop the replica of a group and delete its data.
    Forget(Tombstone, oneshot::Sender<Result<(), Error>>),
    /// Seal the segment that the core writes, if it is before this one.
    Seal(SegmentId, oneshot::Sender<io::Result<()>>),
}

/// Answers a Raft message for a group of the calling core.
pub(crate) type Answer = Box<dyn Fn(InboundRequest)>;

/// Handle to all cores. Cheap to clone.
#[derive(Clone)]
pub(crate) struct Directory(Arc<Inner>);

struct Inner {
    slots: SlotTable,
    groups: u32,
    remote_groups: OnceLock<RemoteGroups>,
    cores: Vec<mpsc::Sender<Request>>,
}

impl Directory {
    /// `groups` is the number of groups with streams, without the meta group.
    pub(crate) fn new(groups: u32, cores: Vec<mpsc::Sender<Request>>) -> Directory {
        Directory(Arc::new(Inner { slots: SlotTable::spread(groups), groups, remote_groups: OnceLock::new(), cores }))
    }

    /// Whether the cluster has this group.
    pub(crate) fn has(&self, group: GroupId) -> bool {
        group.0 <= self.0.groups
    }

    /// Number of cores.
    pub(crate) fn cores(&self) -> usize {
        self.0.cores.len()
    }

    /// The group of a stream.
    pub(crate) fn group_of(&self, key: &StreamKey) -> GroupId {
        self.0.slots.group_of(key)
    }

    /// The core that owns a group, even if the group has no replica here.
    pub(crate) fn core_of(&self, group: GroupId) -> usize {
        core_of(group, self.cores())
    }

    /// Sends a request to the core of a group; waits while its mailbox is full.
    ///
    /// # Errors
    /// [`Error::NotLeader`] if the group does not exist, [`Error::Unavailable`] if its core has stopped.
    pub(crate) async fn send(&self, group: GroupId, request: Request) -> Result<(), Error> {
        if !self.has(group) {
            return Err(Error::NOT_HERE);
        }
        self.0.cores[self.core_of(group)].send(request).await.map_err(|_| Error::Unavailable)
    }

    /// Runs `work` on the core of a group and returns its result. Returns `None` if the group has no replica here, or
    /// if its core stops first.
    ///
    /// # Errors
    /// Those of [`Directory::send`].
    pub(crate) async fn on<T: Send + 'static>(
        &self,
        group: GroupId,
        work: impl AsyncFnOnce(Rc<Group>) -> T + Send + 'static,
    ) -> Result<Option<T>, Error> {
        let (reply, result) = oneshot::channel();
        let work = |group| drop(spawn_local(async move { drop(reply.send(work(group).await)) }));
        self.send(group, Request::Run(group, Box::new(work))).await?;
        Ok(result.await.ok())
    }

    /// Completes all segments before this one.
    ///
    /// # Errors
    /// If the log has failed, or the node stops.
    pub(crate) async fn seal_before(&self, segment: SegmentId) -> io::Result<()> {
        for core in &self.0.cores {
            let (reply, sealed) = oneshot::channel();
            // A stopped core drops the request.
            drop(core.send(Request::Seal(segment, reply)).await);
            sealed.await.map_err(io::Error::other)??;
        }
        Ok(())
    }

    /// Sends Raft messages of another node to a core; waits while its mailbox is full.
    pub(crate) async fn ask(&self, core: usize, questions: Vec<InboundRequest>) {
        // A stopped core drops the messages. That sends a refusal for each.
        drop(self.0.cores[core].send(Request::Peers(questions)).await);
    }

    /// Calls `start` on a core, unless that has stopped.
    pub(crate) async fn start_link(&self, core: usize, start: impl FnOnce(Answer) + Send + 'static) {
        drop(self.0.cores[core].send(Request::Link(Box::new(start))).await);
    }

    /// Sends a snapshot from another node to the core of its group; waits while its mailbox is full.
    pub(crate) async fn install(&self, snapshot: InboundSnapshot) {
        drop(self.0.cores[self.core_of(snapshot.group)].send(Request::Install(snapshot)).await);
    }

    /// Sets the client for groups that are led on other nodes.
    pub(crate) fn connect(&self, remote_groups: RemoteGroups) {
        // Set once for the life of a node.
        let _ = self.0.remote_groups.set(remote_groups);
    }

    /// Proposes an op to the leader of a group, on this or another node, and waits for the result.
    pub(crate) async fn propose(&self, group: GroupId, op: Op) -> OpResult {
        match (self.propose_here(group, op.clone()).await, self.0.remote_groups.get()) {
            (Err(Error::NotLeader { leader, .. }), Some(remote_groups)) => {
                remote_groups.propose(group, &op, leader).await
            }
            (outcome, _) => outcome,
        }
    }

    /// Proposes an op to a group that this node leads, and waits for the result.
    pub(crate) async fn propose_here(&self, group: GroupId, op: Op) -> OpResult {
        let (reply, answer) = oneshot::channel();
        let proposal = Proposal::new(group, op, ReplyTo::Task(reply));
        self.send(group, Request::Propose(vec![proposal])).await?;
        answer.await.unwrap_or(Err(Error::OutcomeUnknown))
    }

    /// The record of one stream incarnation that contains `at`, up to `until`, from this or another node.
    ///
    /// # Errors
    /// If the incarnation is gone, or its group does not answer.
    pub(crate) async fn record(&self, key: &StreamKey, id: StreamId, at: Offset, until: Offset) -> RecordResult {
        let group = self.group_of(key);
        match (self.record_here(group, key, id, (at, until)).await, self.0.remote_groups.get()) {
            (Err(Error::NotLeader { leader, .. }), Some(remote_groups)) => {
                remote_groups.record(group, key, id, (at, until), leader).await
            }
            (found, _) => found,
        }
    }

    /// Like [`Directory::record`], but only from a group that this node leads.
    ///
    /// # Errors
    /// If the incarnation is gone, or this node does not lead the group.
    pub(crate) async fn record_here(
        &self,
        group: GroupId,
        key: &StreamKey,
        id: StreamId,
        (at, until): (Offset, Offset),
    ) -> RecordResult {
        let (key, directory) = (key.clone(), self.clone());
        let find = async move |group: Rc<Group>| {
            // Only the leader certainly knows the stream.
            group.replica.confirm_leadership().await?;
            let info = group.info(&key, Some(id), group.now()).await?;
            directory.record_of(&group, &key, &info, at, Some(until)).await
        };
        self.on(group, find).await?.unwrap_or(Err(Error::NOT_HERE))
    }

    /// The start of the record that contains `at`, and its bytes up to `until`. `group` owns the stream; a fork may
    /// have inherited the record from another group.
    ///
    /// # Errors
    /// If the group that holds the record does not answer.
    pub(crate) async fn record_of(
        &self,
        group: &Group,
        key: &StreamKey,
        info: &StreamInfo,
        at: Offset,
        until: Option<Offset>,
    ) -> RecordResult {
        match info.fork.as_ref().filter(|fork| at < fork.at) {
            Some(fork) => {
                let until = until.map_or(fork.at, |until| until.min(fork.at));
                self.record(&fork.source, fork.source_id, at, until).await
            }
            None => group.record_at(key, info, at, until).await,
        }
    }
}
