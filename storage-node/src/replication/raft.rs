//! Replicates the commands of one group with Raft. Types of openraft stay in this module.
//!
//! Knows nothing of streams: committed batches of commands go to a [`StateMachine`], and its answers go back to the
//! proposer.
//!
//! openraft is pinned to an exact version, because its interface changes even between patch versions. A node has few groups with
//! large batches, because openraft commits ten times as many proposals with one group as with 64.

mod answer;
mod apply_batches;
mod catch_up;
mod channels;
mod checkpoints;
#[allow(dead_code, reason = "what only the log on disk reads and writes")]
pub(crate) mod codec;
mod config;
mod disk;
mod early_election;
mod log;
mod machine;
mod members;
mod messages;
mod network;
mod orders;
mod retention;
mod runtime;
mod storage;
mod types;

use std::cell::{Cell, RefCell};
use std::io;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::LocalBoxFuture;
use openraft::alias::LeaderIdOf;
use openraft::async_runtime::WatchReceiver;
use openraft::errors::{ClientWriteError, Fatal, RaftError};
use openraft::{Config, Instant as _, LinearizerOption, RaftLogReader, ServerState};
use tokio::time::{Instant, sleep, timeout};
use tracing::error;
use ursula_common::task::spawn_local;
use ursula_common::{Error, GroupId, NodeId};
use ursula_stream_core::{Answer, Command, Proposed};
use ursula_wal::{RecoveredGroup, SegmentId};

pub(crate) use machine::damaged;

use crate::disk::checkpoint::StateParts;
use crate::disk::data_dir::{DataDir, Tombstone};
use crate::disk::journal::Journal;
use crate::disk::record_index::{GroupIndex, LoggedEntry, RecordIndex};
use crate::disk::tables::Tables;
use crate::replication::peers::Peers;
use crate::replication::transfer::Ranges;
use apply_batches::ApplyBatch;
use catch_up::CatchUp;
use checkpoints::Disk;
use config::{CONFIRM_TIMEOUT, READ_LEASE, config};
use disk::DiskLog;
use early_election::EarlyElection;
use log::MemoryLog;
use machine::Machine;
use network::Network;
use storage::LogStorage;
use types::{Batch, TypeConfig};

type Raft<M> = openraft::Raft<TypeConfig, Machine<M>>;

/// Applies committed commands. Called on the core of the group, never concurrently.
pub(crate) trait StateMachine: 'static {
    /// What [`StateMachine::prepare`] has worked out.
    type Prepared;
    /// A state from a checkpoint or a snapshot.
    type Decoded: Send + 'static;

    /// Does everything for an entry that may block, without a visible change. [`StateMachine::apply`] follows at once.
    ///
    /// # Errors
    /// If the replica cannot go on.
    async fn prepare(this: &RefCell<Self>, commands: &[Command]) -> io::Result<Self::Prepared>;

    /// Applies the commands of one entry in order, and returns one answer for each.
    ///
    /// With a log on disk `entry` is the position of their bytes; bodies are slices of it.
    fn apply(&mut self, commands: Vec<Command>, prepared: Self::Prepared, entry: Option<&LoggedEntry>) -> Vec<Answer>;

    /// Takes a snapshot of the current state, which is cheap. The future returns its encoding, and its tables unless that has all
    /// streams.
    fn freeze(this: &Rc<RefCell<Self>>) -> LocalBoxFuture<'static, io::Result<(StateParts, Option<Tables>)>>;

    /// Decodes a snapshot. `tables` are its own, or empty. Blocks.
    ///
    /// # Errors
    /// If the bytes are not a state of a known version, or a table fails.
    fn decode(state: Bytes, tables: Tables) -> io::Result<Self::Decoded>;

    /// The stream bytes that a state refers to.
    fn unoffloaded_ranges(state: &Self::Decoded) -> Ranges;

    /// Replaces the state with that of a snapshot.
    fn restore(&mut self, state: Self::Decoded, places: GroupIndex);
}

/// The replica of one group on this node.
pub(crate) struct Replica<M: StateMachine> {
    raft: Raft<M>,
    state: Rc<RefCell<M>>,
    /// The log and the checkpoint. Without a data directory there are none: the replica is the only member of its group, and commands
    /// go directly to the state. A log would end with the process, as the state does, and no other replica needs one.
    disk: Option<Disk>,
    /// The last leadership that this replica began to transfer. Another leader may be elected at once, so its lease proves nothing.
    transferred: Rc<Cell<Option<LeaderIdOf<TypeConfig>>>>,
    /// While this is set, the replica sends nothing that would keep or win leadership.
    muted: Rc<Cell<bool>>,
    /// When the leader last sent a request.
    leader_heard_at: Cell<Option<Instant>>,
    early_election: Rc<EarlyElection>,
    catch_up: Cell<CatchUp>,
    apply_batch: RefCell<ApplyBatch>,
    /// The entry that the log must reach before the replica votes: it lacks entries that were acknowledged here.
    forgotten: Rc<Cell<Option<Tombstone>>>,
    /// While fenced, the replica refuses all requests of others: it may be about to be deleted.
    fenced: Cell<bool>,
    /// The references count requests of others that are being processed, plus one.
    requests: Rc<()>,
    /// The references count snapshots that are being received, plus one.
    installing: Rc<()>,
    /// See [`Replica::set_unoffloaded_bytes`].
    unoffloaded_bytes: Cell<u64>,
}

/// Where a replica keeps its log.
#[expect(clippy::large_enum_variant, reason = "it is made once for each replica")]
pub(crate) enum Storage {
    Memory,
    Disk { dir: DataDir, journal: Journal, record_index: RecordIndex, tables: Tables, found: RecoveredGroup },
}

/// Interval of checks whether the log is long enough. Every change of metrics would wake a watcher far more often.
const RESTORE_VOTE_INTERVAL: Duration = Duration::from_millis(50);

/// Lets a replica vote and stand for election again once its log has reached the position in its tombstone.
async fn restore_vote<M: StateMachine>(raft: Raft<M>, forgotten: Rc<Cell<Option<Tombstone>>>) {
    while let Some(wanted) = forgotten.get() {
        let last = raft.with_raft_state(|state| state.log_ids.last().copied()).await;
        let Ok(last) = last else { return };
        if last.is_some_and(|last| (last.committed_leader_id().term, last.index()) >= (wanted.term, wanted.last)) {
            forgotten.set(None);
            raft.runtime_config().elect(true);
        } else {
            sleep(RESTORE_VOTE_INTERVAL).await;
        }
    }
}

impl<M: StateMachine> Replica<M> {
    /// Starts the replica. It takes part in its group once it is a member; see [`Replica::initialize`]. Needs the
    /// local task set of a core.
    ///
    /// # Errors
    /// If openraft refuses the configuration, or the storage cannot be read.
    pub(crate) async fn start(
        group: GroupId,
        state: Rc<RefCell<M>>,
        storage: Storage,
        peers: Peers,
    ) -> io::Result<Self> {
        let (mut log, machine, disk) = match storage {
            Storage::Memory => (LogStorage::Memory(MemoryLog::default()), Machine::in_memory(state.clone()), None),
            Storage::Disk { dir, journal, record_index, tables, found } => {
                let log = DiskLog::open(group, journal, dir.sizes(), found).await?;
                let disk = Disk {
                    group,
                    dir,
                    record_index,
                    log,
                    tables,
                    written: Rc::default(),
                    released_before: Rc::default(),
                };
                let machine = Machine::open(state.clone(), disk.clone()).await?;
                (LogStorage::Disk(disk.log.clone()), machine, Some(disk))
            }
        };
        let forgotten = disk.as_ref().and_then(|disk| disk.dir.forgotten(group));
        let node = peers.node();
        let was_here = log.read_vote().await?.is_some();
        let config = Config { enable_elect: forgotten.is_none(), ..config(group) };
        let config = Arc::new(config.validate().map_err(io::Error::other)?);
        let muted = Rc::new(Cell::new(false));
        let network = Network { group, peers, muted: muted.clone() };
        let raft = Raft::new(node.0, config, network, log, machine).await.map_err(io::Error::other)?;
        let (requests, installing, forgotten) = (Rc::new(()), Rc::new(()), Rc::new(Cell::new(forgotten)));
        if forgotten.get().is_some() {
            spawn_local(restore_vote(raft.clone(), forgotten.clone()));
        }
        let (fenced, leader_heard_at) = (Cell::new(false), Cell::default());
        Ok(Replica {
            raft,
            state,
            disk,
            transferred: Rc::default(),
            muted,
            leader_heard_at,
            early_election: Rc::default(),
            // A new replica is a learner until its leader knows that it has caught up, or its group is new.
            catch_up: Cell::new(if was_here { CatchUp::Waiting } else { CatchUp::Done }),
            apply_batch: RefCell::default(),
            forgotten,
            fenced,
            requests,
            installing,
            unoffloaded_bytes: Cell::default(),
        })
    }

    /// Waits until this replica leads its group.
    #[cfg(test)]
    pub(crate) async fn wait_for_leadership(&self) -> io::Result<()> {
        let leads = |metrics: &openraft::RaftMetrics<TypeConfig>| metrics.current_leader == Some(metrics.id);
        self.raft.wait(None).metrics(leads, "this node leads").await.map(drop).map_err(io::Error::other)
    }

    #[cfg(test)]
    pub(crate) async fn propose(&self, commands: Vec<Command>) -> Result<Vec<Answer>, Error> {
        self.commit(commands.into()).await
    }

    /// Commits the commands as one entry, applies them, and returns one answer for each.
    ///
    /// # Errors
    /// [`Error::NotLeader`] if nothing was proposed, [`Error::OutcomeUnknown`] if the replica stopped or was deposed
    /// meanwhile.
    pub(crate) async fn commit(&self, proposed: Proposed) -> Result<Vec<Answer>, Error> {
        // Nothing would read a log in memory, and consensus with itself would take a third of the instructions of an append.
        if self.disk.is_none() {
            self.confirm_leadership().await?;
            let commands = proposed.into_commands();
            let prepared = M::prepare(&self.state, &commands).await.map_err(|_| Error::NOT_HERE)?;
            return Ok(self.state.borrow_mut().apply(commands, prepared, None));
        }

        // A damaged log stops a leader. Gateways would retry an unknown outcome here for ever.
        if self.has_stopped() {
            return Err(self.not_leader());
        }

        let write = self.raft.client_write(Batch::new(proposed));
        let written = if self.is_alone() {
            write.await
        } else {
            tokio::select! {
                biased;
                written = write => written,
                // The next leader may commit the entry, and this replica may not learn that for a long time.
                () = self.deposed() => return Err(Error::OutcomeUnknown),
            }
        };
        match written {
            Ok(response) => Ok(response.data.into_inner()),
            Err(RaftError::APIError(ClientWriteError::ForwardToLeader(_))) => Err(self.not_leader()),
            Err(RaftError::APIError(ClientWriteError::LogEntryDiscarded(_))) => Err(Error::OutcomeUnknown),
            // Expected when the replica stops.
            Err(RaftError::Fatal(Fatal::Stopped)) => Err(Error::OutcomeUnknown),
            Err(failed) => {
                error!(error = %failed, "a proposal failed");
                Err(Error::OutcomeUnknown)
            }
        }
    }

    /// Waits until the log of the core is idle, or its current write takes long. An entry proposed earlier would not
    /// be written sooner, and ops that arrive meanwhile would need another entry.
    pub(crate) async fn log_idle(&self) {
        if let Some(disk) = &self.disk {
            disk.log.wait_idle(!self.is_alone()).await;
        }
    }

    /// Waits for proof that no other replica led the group when this was called. Then the local state has every
    /// acknowledged command.
    ///
    /// # Errors
    /// [`Error::NotLeader`] if another replica may lead.
    pub(crate) async fn confirm_leadership(&self) -> Result<(), Error> {
        if self.leads_in_memory() {
            return Ok(());
        }
        let confirmed = async {
            // Without a lease, this sends heartbeats and waits for their replies.
            let read = self.raft.get_read_linearizer(LinearizerOption::new(Some(READ_LEASE), true)).await.ok()?;
            let ready = read.await_ready(&self.raft).await.ok()?;
            // Until its first entry is committed, a leader can be deposed within its lease: see `docs/adr/0010-own-read-lease.md`.
            (ready.applied()?.committed_leader_id() == ready.noop_log_id().committed_leader_id()).then_some(())
        };
        let confirmed =
            if self.is_alone() { confirmed.await } else { timeout(CONFIRM_TIMEOUT, confirmed).await.ok().flatten() };
        confirmed.ok_or_else(|| self.not_leader())
    }

    /// Returns a check that needs no messages: whether the state applied here has every acknowledged command. It holds
    /// while this replica leads, has applied an entry of its own term, and has a lease.
    ///
    /// The check fails with [`Error::NotLeader`].
    pub(crate) fn prover(&self) -> impl Fn() -> Result<(), Error> + use<M> {
        let (raft, transferred) = (self.raft.clone(), self.transferred.clone());
        move || {
            let term = raft.server_metrics().borrow_watched().vote.leader_id.term;
            let applied = raft.data_metrics().borrow_watched().last_applied;
            let own_term = applied.is_some_and(|id| id.committed_leader_id().term == term);
            let leads = quorum_age(&raft, transferred.get()).is_some_and(|age| age < READ_LEASE);
            if own_term && leads { Ok(()) } else { Err(not_leader(&raft)) }
        }
    }

    /// Whether this replica is the only member.
    pub(crate) fn is_alone(&self) -> bool {
        let server = self.raft.server_metrics();
        let server = server.borrow_watched();
        server.membership_config.membership().nodes().count() == 1
    }

    /// Whether this replica is in memory and leads: then no other replica exists.
    fn leads_in_memory(&self) -> bool {
        self.disk.is_none() && self.led_term().is_some()
    }

    fn has_stopped(&self) -> bool {
        self.raft.server_metrics().borrow_watched().state == ServerState::Shutdown
    }

    /// Waits until this replica is deposed. Never returns if it does not lead now.
    async fn deposed(&self) {
        let mut server = self.raft.server_metrics();
        let led = {
            let now = server.borrow_watched();
            (now.state == ServerState::Leader).then_some(now.vote.leader_id)
        };
        if led.is_none() {
            return std::future::pending().await;
        }
        loop {
            if server.changed().await.is_err() {
                return std::future::pending().await;
            }
            let now = server.borrow_watched();
            if now.state != ServerState::Leader || Some(now.vote.leader_id) != led {
                return;
            }
        }
    }

    fn not_leader(&self) -> Error {
        not_leader(&self.raft)
    }

    /// Stops the replica.
    pub(crate) async fn stop(&self) {
        // The only error is that the task has ended already.
        let _ = self.raft.shutdown().await;
    }

    /// Starts a checkpoint if one is due, and purges the log as far as the last checkpoint allows. Does nothing in
    /// memory.
    pub(crate) async fn run_maintenance(&self) {
        let Some(disk @ Disk { group, log, record_index, .. }) = &self.disk else { return };
        // The receiver of a snapshot needs the entries after it, however long the transfer takes.
        let checkpointed = self.checkpointed().filter(|_| !record_index.is_held(*group));
        if log.checkpoint_due() {
            self.checkpoint().await;
        }
        let Some(checkpointed) = checkpointed.filter(|index| *index >= log.first()) else { return };
        let first_kept = self.first_kept(disk).min(checkpointed + 1);
        if first_kept > log.first() {
            // Fails only if the replica has stopped.
            let _ = self.raft.trigger().purge_log(first_kept - 1).await;
        }
    }

    /// The last applied entry, if there is a log on disk.
    pub(crate) fn applied(&self) -> Option<u64> {
        let Some(Disk { log, .. }) = &self.disk else { return None };
        log.applied()
    }

    /// The last entry in the checkpoint.
    pub(crate) fn checkpointed(&self) -> Option<u64> {
        self.raft.metrics().borrow_watched().snapshot.map(|id| id.index)
    }

    /// The last checkpoint of this process knows that the segments before this one are released.
    pub(crate) fn checkpointed_release(&self) -> u64 {
        self.disk.as_ref().map_or(0, |disk| disk.released_before.get())
    }

    /// Starts a checkpoint.
    pub(crate) async fn checkpoint(&self) {
        // Fails only if the replica has stopped.
        let _ = self.raft.trigger().snapshot().await;
    }

    /// Purges all entries up to a segment that the checkpoint covers, even if lagging replicas need them.
    pub(crate) async fn purge(&self, segment: SegmentId) {
        let Some(Disk { log, .. }) = &self.disk else { return };
        let last = log.last_in(segment).zip(self.checkpointed()).map(|(last, covered)| last.min(covered));
        if let Some(upto) = last {
            let _ = self.raft.trigger().purge_log(upto).await;
        }
    }

    /// The segment of the oldest entry, if there is one.
    pub(crate) fn oldest_entry(&self) -> Option<SegmentId> {
        let Some(Disk { log, .. }) = &self.disk else { return None };
        log.oldest()
    }

    /// Whether entries of this group or bytes of its streams may be in a segment.
    pub(crate) fn needs_segment(&self, segment: SegmentId) -> bool {
        let Some(Disk { group, log, record_index, .. }) = &self.disk else { return false };
        [log.oldest(), record_index.oldest().get(group).copied()].into_iter().flatten().any(|oldest| oldest <= segment)
    }

    /// Whether all entries of this group up to the end of a segment are applied.
    pub(crate) fn is_settled(&self, segment: SegmentId) -> bool {
        self.oldest_unapplied().is_none_or(|unapplied| unapplied > segment)
    }

    /// The segment with the first entry of this group that is not applied yet.
    pub(crate) fn oldest_unapplied(&self) -> Option<SegmentId> {
        let Some(Disk { log, .. }) = &self.disk else { return None };
        let next = log.applied().map_or(0, |index| index + 1);
        log.place(next).map(|place| place.segment)
    }
}

/// The time since this leader sent the newest request that a quorum has acknowledged. `None` if it does not lead, or gives that up.
fn quorum_age<M: StateMachine>(raft: &Raft<M>, transferred: Option<LeaderIdOf<TypeConfig>>) -> Option<Duration> {
    let server = raft.server_metrics();
    let server = server.borrow_watched();
    let membership = server.membership_config.membership();
    // openraft itself replaces a leader that is no longer a member.
    let leads = server.state == ServerState::Leader && membership.get_node(&server.id).is_some();
    if !leads || transferred == Some(server.vote.leader_id) {
        return None;
    }
    if membership.get_joint_config().iter().flatten().all(|voter| *voter == server.id) {
        return Some(Duration::ZERO);
    }
    raft.data_metrics().borrow_watched().last_quorum_acked.map(|sent| sent.elapsed())
}

/// The error that this replica does not lead, with the known leader. An isolated replica may still believe that it
/// leads, which does not help the caller.
fn not_leader<M: StateMachine>(raft: &Raft<M>) -> Error {
    let server = raft.server_metrics();
    let server = server.borrow_watched();
    let leader = server.current_leader.filter(|id| *id != server.id).map(NodeId);
    Error::NotLeader { leader, term: server.vote.leader_id.term }
}

#[cfg(test)]
mod tests;
