//! The state machine as openraft drives it.

use std::cell::RefCell;
use std::io;
use std::rc::Rc;
use std::time::Duration;

use futures_util::future::LocalBoxFuture;
use futures_util::{Stream, TryStreamExt};
use openraft::alias::{LogIdOf, SnapshotMetaOf, SnapshotOf, StoredMembershipOf};
use openraft::storage::{EntryResponder, RaftStateMachine};
use openraft::{EntryPayload, OptionalSend, RaftSnapshotBuilder, Snapshot, StoredMembership};
use tokio::time::sleep;
use tracing::error;
use ursula_wal::io::is_shortage;

use super::StateMachine;
use super::checkpoints::Disk;
use super::types::{Answers, Batch, TypeConfig};
use crate::disk::checkpoint::StateParts;
use crate::disk::record_index::{GroupIndex, LoggedEntry};
use crate::disk::tables::Tables;
use crate::replication::transfer::{self, Installed, SnapshotData};

/// Bytes of a received state in one section of its checkpoint.
const SECTION_BYTES: usize = 256 << 10;
/// Pause after a checkpoint has failed, before the next one can begin.
const FAILED_PAUSE: Duration = Duration::from_secs(1);

/// A state machine with the last applied entry and the members.
pub(crate) struct Machine<M> {
    state: Rc<RefCell<M>>,
    disk: Option<Disk>,
    applied: Option<LogIdOf<TypeConfig>>,
    membership: StoredMembershipOf<TypeConfig>,
}

impl<M: StateMachine> Machine<M> {
    pub(super) fn in_memory(state: Rc<RefCell<M>>) -> Machine<M> {
        Machine { state, disk: None, applied: None, membership: StoredMembership::default() }
    }

    /// Restores the state machine from the last checkpoint, if there is one.
    ///
    /// # Errors
    /// If the checkpoint cannot be read or is older than the log.
    pub(super) async fn open(state: Rc<RefCell<M>>, disk: Disk) -> io::Result<Machine<M>> {
        let classify = |error: io::Error| if is_shortage(&error) { error } else { damaged(&error.to_string()) };
        let checkpoint = disk.read_checkpoint::<M>().await.map_err(classify)?;
        let mut machine = Machine { disk: Some(disk), ..Machine::in_memory(state) };
        if let Some((meta, state, places)) = checkpoint {
            machine.state.borrow_mut().restore(state, places);
            machine.continue_after(meta);
        }
        let purged = machine.disk.as_ref().and_then(|disk| disk.log.purged());
        if machine.applied.map(|id| id.index) < purged {
            let path = machine.disk.as_ref().map(|disk| disk.dir.checkpoint_path(disk.group));
            let path = path.unwrap_or_default();
            return Err(damaged(&format!("{} is missing, or older than its log", path.display())));
        }
        Ok(machine)
    }

    fn continue_after(&mut self, meta: SnapshotMetaOf<TypeConfig>) {
        self.set_applied(meta.last_log_id);
        self.membership = meta.last_membership;
    }

    fn set_applied(&mut self, applied: Option<LogIdOf<TypeConfig>>) {
        self.applied = applied;
        if let Some(disk) = &self.disk {
            disk.log.apply(applied.map(|id| id.index));
        }
    }

    fn meta(&self) -> SnapshotMetaOf<TypeConfig> {
        SnapshotMetaOf::<TypeConfig> { last_log_id: self.applied, last_membership: self.membership.clone() }
    }

    async fn apply_batch(&mut self, id: LogIdOf<TypeConfig>, batch: &Batch) -> io::Result<Answers> {
        let (index, commands) = (id.index, batch.commands()?);
        let prepared = M::prepare(&self.state, &commands).await?;
        self.set_applied(Some(id));
        let stored = self.disk.as_ref().map(|disk| {
            let place = disk.log.place(index).expect("invariant: what is applied is in the log");
            let bytes = batch.encoded().clone();
            // The batch is the end of the entry.
            LoggedEntry { index, segment: place.segment, at: place.at + place.len - bytes.len() as u32, bytes }
        });
        Ok(Answers::new(self.state.borrow_mut().apply(commands, prepared, stored.as_ref())))
    }
}

impl<M: StateMachine> RaftStateMachine<TypeConfig> for Machine<M> {
    type SnapshotData = SnapshotData;
    type SnapshotBuilder = Builder;

    async fn applied_state(
        &mut self,
    ) -> Result<(Option<LogIdOf<TypeConfig>>, StoredMembershipOf<TypeConfig>), io::Error> {
        Ok((self.applied, self.membership.clone()))
    }

    async fn apply<S>(&mut self, mut entries: S) -> Result<(), io::Error>
    where
        S: Stream<Item = Result<EntryResponder<TypeConfig>, io::Error>> + Unpin + OptionalSend,
    {
        while let Some((entry, responder)) = entries.try_next().await? {
            let answers = match entry.payload {
                EntryPayload::Blank => Answers::default(),
                EntryPayload::Normal(batch) => self.apply_batch(entry.log_id, &batch).await?,
                EntryPayload::Membership(membership) => {
                    self.membership = StoredMembership::new(Some(entry.log_id), membership);
                    Answers::default()
                }
            };
            self.set_applied(Some(entry.log_id));
            if let Some(responder) = responder {
                responder.send(answers);
            }
        }
        Ok(())
    }

    async fn get_snapshot_builder(&mut self) -> Builder {
        let disk = self.disk.clone().expect("invariant: only replicas with a log on disk take snapshots");
        let content = Some((M::freeze(&self.state), disk.record_index.places(disk.group)));
        Builder { meta: self.meta(), disk, content }
    }

    async fn install_snapshot(
        &mut self,
        meta: &SnapshotMetaOf<TypeConfig>,
        snapshot: SnapshotData,
    ) -> Result<(), io::Error> {
        let disk = self.disk.as_ref().ok_or(io::ErrorKind::Unsupported)?;
        let report = damage_reporter(disk);
        // Holds the bytes that arrived until the state refers to them.
        let Installed { state, tables, arrived } =
            transfer::install(disk.group, &disk.record_index, &disk.tables, snapshot).await.inspect_err(&report)?;
        let (places, bytes, own) =
            (arrived.places(disk.group), state.clone(), tables.clone().unwrap_or_else(|| disk.tables.clone()));
        let decoded = disk.dir.blocking(move || M::decode(bytes, own)).await.inspect_err(&report)?;
        let parts: StateParts = Box::new(move |put| state.chunks(SECTION_BYTES).try_for_each(put));
        disk.write_checkpoint(meta, (parts, tables), places.clone()).await.inspect_err(&report)?;
        self.state.borrow_mut().restore(decoded, places);
        drop(arrived);
        self.continue_after(meta.clone());
        Ok(())
    }

    async fn get_current_snapshot(&mut self) -> Result<Option<SnapshotOf<TypeConfig, SnapshotData>>, io::Error> {
        let Some(disk) = &self.disk else { return Ok(None) };
        let report = damage_reporter(disk);
        let outgoing = disk.outgoing::<M>().await.inspect_err(report)?;
        Ok(outgoing.map(|(meta, outgoing)| Snapshot { meta, snapshot: SnapshotData::Outgoing(outgoing) }))
    }
}

/// See [`StateMachine::freeze`].
type Frozen = LocalBoxFuture<'static, io::Result<(StateParts, Option<Tables>)>>;

/// Takes a snapshot: writes a checkpoint.
pub(crate) struct Builder {
    meta: SnapshotMetaOf<TypeConfig>,
    disk: Disk,
    content: Option<(Frozen, GroupIndex)>,
}

impl RaftSnapshotBuilder<TypeConfig> for Builder {
    type SnapshotData = SnapshotData;

    async fn build_snapshot(&mut self) -> Result<SnapshotOf<TypeConfig, SnapshotData>, io::Error> {
        let Builder { meta, disk, content } = self;
        if let Some((state, places)) = content.take() {
            let report = damage_reporter(disk);
            // The checkpoint refers to bytes that may not be on disk yet.
            disk.log.sync().await?;
            // An error would stop the replica, which still has its log. It ignores a snapshot without entries.
            if let Err(error) = async { disk.write_checkpoint(meta, state.await?, places).await }.await {
                error!(group = %disk.group, %error, "cannot write a checkpoint; retrying");
                disk.tables.store().count_failed_checkpoint();
                report(&error);
                sleep(FAILED_PAUSE).await;
                return Ok(Snapshot { meta: Default::default(), snapshot: SnapshotData::Omitted });
            }
        }
        Ok(Snapshot { meta: meta.clone(), snapshot: SnapshotData::Omitted })
    }
}

/// Reports those errors of this replica that mean damage.
fn damage_reporter(disk: &Disk) -> impl Fn(&io::Error) + use<> {
    let journal = disk.record_index.journal().pinned();
    let group = disk.group;
    move |error| journal.report_damage(group, error)
}

/// The error for damaged files of a group. The node adds the remedy.
pub(crate) fn damaged(what: &str) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, what)
}
