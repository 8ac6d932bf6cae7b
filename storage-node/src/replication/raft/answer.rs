//! Processes the requests of other replicas.

use std::io;
use std::rc::Rc;
use std::task::{Context, Waker};

use bytes::Bytes;
use openraft::alias::VoteOf;
use openraft::async_runtime::WatchReceiver;
use openraft::{LogIdOptionExt, Snapshot};
use tokio::time::Instant;
use ursula_common::task::spawn_local;
use ursula_proto::peer::v1::message::Body;
use ursula_proto::peer::v1::refused::Reason;
use ursula_proto::peer::v1::{Append, Ballot, Transfer, Transferred};
use ursula_proto::raft::v1::Vote;

use super::catch_up::Commit;
use super::codec::{snapshot_meta_from_wire, vote_from_wire, vote_to_wire};
use super::members::alone_in_memory;
use super::messages::{append_from_wire, appended_to_wire, ballot_from_wire, transfer_from_wire, voted_to_wire};
use super::{Replica, StateMachine, TypeConfig};
use crate::replication::peers::{InboundRequest, InboundSnapshot, Responder, SnapshotPart};
use crate::replication::transfer::{IncomingFile, SnapshotData};

/// Requests that a replica may process at a time. The sender retries refused ones.
const REQUESTS_MAX: usize = 256;
/// With a longer backlog a follower ignores the commit index, which every heartbeat repeats. Otherwise a damaged table
/// would fill the queue of its state machine, and it would stop storing entries, which the repair of others needs.
pub(super) const APPLY_BACKLOG_MAX: u64 = 1024;
/// The reply to a deposed leader.
const DEPOSED: &str = "a later leader has removed the replica here";

impl<M: StateMachine> Replica<M> {
    /// Processes a request of another replica. Requests of one sender are processed in the order of these calls.
    pub(crate) fn answer(&self, request: InboundRequest) {
        let InboundRequest { body, reply, .. } = request;
        if self.fenced.get() {
            return reply.refuse(Reason::Unavailable, "the replica may be about to be deleted");
        }
        if Rc::strong_count(&self.requests) > REQUESTS_MAX {
            return reply.refuse(Reason::Busy, "too many requests wait for this replica");
        }
        match body {
            Body::Append(append) => self.append(append, reply),
            Body::Vote(_) | Body::PreVote(_) | Body::Transfer(_) if self.forgotten.get().is_some() => {
                reply.refuse(Reason::Unavailable, "the replica lacks acknowledged entries and does not vote yet");
            }
            Body::Transfer(_) if self.muted.get() => reply.refuse(Reason::Unavailable, "this node should not lead now"),
            Body::Vote(ballot) => self.vote(ballot, reply, false),
            Body::PreVote(ballot) => self.vote(ballot, reply, true),
            Body::Transfer(transfer) => self.transfer(transfer, reply),
            Body::Appended(_) | Body::Voted(_) | Body::Transferred(_) | Body::Refused(_) => {
                reply.refuse(Reason::Unknown, "expected a request, got a reply");
            }
        }
    }

    /// Fences the replica: it refuses all requests of others. Or ends that.
    pub(crate) fn hold(&self, fenced: bool) {
        self.fenced.set(fenced);
    }

    /// Whether this leader precedes the one that removed a replica here. It may still count this node as a member,
    /// although the replica has forgotten its later leader.
    fn is_deposed(&self, leader: &VoteOf<TypeConfig>) -> bool {
        self.forgotten.get().is_some_and(|forgotten| leader.leader_id.term < forgotten.term)
    }

    fn append(&self, append: Append, reply: Responder) {
        let bytes = append.entries.iter().filter_map(|entry| entry.batch.as_ref()).map(Bytes::len).sum();
        let mut request = match append_from_wire(append) {
            Ok(request) => request,
            Err(error) => return reply.refuse(Reason::Unknown, error.to_string()),
        };
        if self.is_deposed(&request.vote) {
            return reply.refuse(Reason::Unavailable, DEPOSED);
        }
        if request.vote.leader_id.term >= self.lead().term {
            let (heard_at, term) = (Instant::now(), request.vote.leader_id.term);
            self.leader_heard_at.set(Some(heard_at));
            // A new leader knows the commit index of its group only when it has committed an entry itself.
            if let Some(commit) = request.leader_commit.filter(|id| id.committed_leader_id().term == term) {
                self.catch_up.set(self.catch_up.get().heard(Commit { index: commit.index, heard_at }));
            }
        }
        let is_batch_due = self.apply_batch.borrow_mut().add(bytes, Instant::now());
        if !is_batch_due || self.apply_backlog() > APPLY_BACKLOG_MAX {
            request.leader_commit = None;
        }
        let raft = self.raft.clone();
        self.spawn_in_order(async move {
            match raft.append_entries(request).await {
                Ok(response) => reply.send(Body::Appended(appended_to_wire(&response))),
                Err(error) => reply.refuse(Reason::Unavailable, error.to_string()),
            }
        });
    }

    /// Entries that are known to be committed, and are not applied.
    pub(super) fn apply_backlog(&self) -> u64 {
        let metrics = self.raft.data_metrics();
        let metrics = metrics.borrow_watched();
        metrics.local_committed.next_index().saturating_sub(metrics.last_applied.next_index())
    }

    fn vote(&self, ballot: Ballot, reply: Responder, is_pre_vote: bool) {
        let request = match ballot_from_wire(ballot) {
            Ok(request) => request,
            Err(error) => return reply.refuse(Reason::Unknown, error.to_string()),
        };
        let raft = self.raft.clone();
        let early_election = self.early_election.clone();
        self.spawn_in_order(async move {
            let voted = if is_pre_vote { raft.pre_vote(request).await } else { raft.vote(request).await };
            if voted.as_ref().is_ok_and(|response| response.vote_granted) {
                early_election.give_way();
            }
            match voted {
                Ok(response) => reply.send(Body::Voted(voted_to_wire(&response))),
                Err(error) => reply.refuse(Reason::Unavailable, error.to_string()),
            }
        });
    }

    fn transfer(&self, transfer: Transfer, reply: Responder) {
        let request = match transfer_from_wire(transfer) {
            Ok(request) => request,
            Err(error) => return reply.refuse(Reason::Unknown, error.to_string()),
        };
        let raft = self.raft.clone();
        self.spawn_in_order(async move {
            match raft.handle_transfer_leader(request).await {
                Ok(Ok(())) => reply.send(Body::Transferred(Transferred {})),
                Ok(Err(error)) => reply.refuse(Reason::Unavailable, error.to_string()),
                Err(error) => reply.refuse(Reason::Unavailable, error.to_string()),
            }
        });
    }

    /// Spawns `work` after its first poll, which puts its request into the queue of openraft. So requests keep their
    /// order.
    fn spawn_in_order(&self, work: impl Future<Output = ()> + 'static) {
        let counted = self.requests.clone();
        let mut work = Box::pin(async move {
            work.await;
            drop(counted);
        });
        if work.as_mut().poll(&mut Context::from_waker(Waker::noop())).is_pending() {
            spawn_local(work);
        }
    }

    /// Receives a snapshot of another replica, one at a time.
    pub(crate) fn install(&self, snapshot: InboundSnapshot) {
        let vote = snapshot.head.vote.map(vote_from_wire);
        let file = if self.fenced.get() {
            Err(io::Error::other("the replica may be about to be deleted"))
        } else if vote.as_ref().is_some_and(|leader| self.is_deposed(leader)) {
            Err(io::Error::other(DEPOSED))
        } else if Rc::strong_count(&self.installing) > 1 {
            Err(io::Error::other("another snapshot is being received"))
        } else {
            self.incoming_file()
        };
        let (raft, counted) = (self.raft.clone(), self.installing.clone());
        spawn_local(async move {
            let InboundSnapshot { head, mut parts, reply, .. } = snapshot;
            let installed = async {
                let file = file?;
                let vote = vote.ok_or(io::ErrorKind::InvalidData)?;
                let meta = snapshot_meta_from_wire(head.meta.ok_or(io::ErrorKind::InvalidData)?)?;
                let snapshot = Snapshot { meta, snapshot: receive(&mut parts, file).await? };
                let done = raft.install_full_snapshot(vote, snapshot).await;
                done.map(|done| vote_to_wire(&done.vote)).map_err(io::Error::other)
            };
            let installed: io::Result<Vote> = installed.await;
            drop(counted);
            // The sender may be gone.
            drop(reply.send(installed.map_err(|error| error.to_string())));
        });
    }

    /// The file for a snapshot until it is complete.
    fn incoming_file(&self) -> io::Result<IncomingFile> {
        let disk = self.disk.as_ref().ok_or_else(alone_in_memory)?;
        IncomingFile::create(&disk.dir, disk.group)
    }
}

async fn receive(
    parts: &mut tokio::sync::mpsc::Receiver<SnapshotPart>,
    mut file: IncomingFile,
) -> io::Result<SnapshotData> {
    loop {
        match parts.recv().await {
            Some(SnapshotPart::Data(chunk)) => file.write(chunk).await?,
            Some(SnapshotPart::End) => return Ok(file.finish()),
            None => return Err(io::Error::other("the sender gave up")),
        }
    }
}
