//! Reads and writes the checkpoint of a replica, with the files of its tables.

use std::cell::Cell;
use std::io;
use std::rc::Rc;

use bytes::Bytes;
use openraft::alias::SnapshotMetaOf;
use tokio::sync::Mutex;
use ursula_common::GroupId;
use ursula_wal::File;

use super::disk::DiskLog;
use super::types::TypeConfig;
use super::{StateMachine, codec};
use crate::disk::checkpoint::{self, Checkpoint, Draft, StateParts};
use crate::disk::data_dir::{DataDir, read_all};
use crate::disk::record_index::{GroupIndex, RecordIndex, recover_times};
use crate::disk::tables::Tables;
use crate::replication::transfer::{Outgoing, Source};

/// The last applied entry and the members.
type Meta = SnapshotMetaOf<TypeConfig>;

/// The log and the checkpoint of a group with a data directory.
#[derive(Clone)]
pub(super) struct Disk {
    pub(super) group: GroupId,
    pub(super) dir: DataDir,
    pub(super) record_index: RecordIndex,
    pub(super) log: DiskLog,
    /// Empty tables in the store of the replica.
    pub(super) tables: Tables,
    /// The last entry of the last checkpoint that was written. Held while one is written.
    pub(super) written: Rc<Mutex<u64>>,
    /// See [`Replica::checkpointed_release`](super::Replica::checkpointed_release).
    pub(super) released_before: Rc<Cell<u64>>,
}

impl Disk {
    /// The content of the checkpoint, if there is one.
    pub(super) async fn read_checkpoint<M: StateMachine>(&self) -> io::Result<Option<(Meta, M::Decoded, GroupIndex)>> {
        let (dir, group, empty) = (self.dir.clone(), self.group, self.tables.clone());
        let log = self.record_index.journal().dir().clone();
        let read = move || {
            let named = |error| io::Error::other(format!("{}: {error}", dir.checkpoint_path(group).display()));
            let checkpoint = dir.open_checkpoint(group)?.map(|file| decode(&*file)).transpose().map_err(named)?;
            let Some(Checkpoint { meta, state, tables, mut places }) = checkpoint else {
                return Ok((Vec::new(), None));
            };
            recover_times(&log, group, &mut places)?;
            let (files, state) = (checkpoint::files(&tables, &places), M::decode(state, empty.open(&tables)?)?);
            Ok((files, Some((meta, state, GroupIndex::open(places, empty)?))))
        };
        let (files, found) = self.dir.blocking(read).await?;
        let found = found
            .map(|(meta, state, places)| Ok::<_, io::Error>((codec::decode_snapshot_meta(meta)?, state, places)))
            .transpose()?;
        let covered = found.as_ref().and_then(|(meta, ..)| meta.last_log_id).map(|id| id.index);
        if let Some(index) = covered {
            // Entries that are kept for other members make no checkpoint due.
            self.log.checkpointed(index, 0);
        }
        // Without the checkpoint that the log needs, the tables stay for an operator who restores it.
        if covered >= self.log.purged() {
            self.tables.store().set_durable(&files);
        }
        Ok(found)
    }

    /// Replaces the checkpoint, unless that is newer. The bytes in the log that it refers to are on disk.
    pub(super) async fn write_checkpoint(
        &self,
        meta: &Meta,
        (state, tables): (StateParts, Option<Tables>),
        places: GroupIndex,
    ) -> io::Result<()> {
        let (mut written, index) = (self.written.lock().await, meta.last_log_id.map_or(0, |id| id.index));
        if index < *written {
            return Ok(());
        }
        let (dir, group, store) = (self.dir.clone(), self.group, self.tables.store().clone());
        let meta: Bytes = codec::encode_snapshot_meta(meta).into();
        let released_before = places.chains.spans.first;
        let write = move || {
            let stored = places.stored(tables.is_some())?;
            let draft =
                Draft { meta, state, tables: tables.as_ref().map_or(Ok(Vec::new()), Tables::save)?, places: stored };
            store.commit(&checkpoint::files(&draft.tables, &draft.places), || {
                dir.write_checkpoint(group, |put| draft.write(put))
            })
        };
        let bytes = self.dir.blocking(write).await?;
        *written = index;
        self.released_before.set(released_before);
        self.log.checkpointed(index, bytes);
        Ok(())
    }

    /// The checkpoint as a snapshot for another replica, if there is one.
    pub(super) async fn outgoing<M: StateMachine>(&self) -> io::Result<Option<(Meta, Outgoing)>> {
        let hold = self.record_index.hold(self.group);
        // The file decides: a checkpoint that is still being written does not count.
        let (dir, group, empty) = (self.dir.clone(), self.group, self.tables.clone());
        let open = move || {
            let Some(file) = dir.open_checkpoint(group)? else { return Ok(None) };
            Checkpoint::read_meta(&*file).map(|meta| Some((meta, file)))
        };
        let Some((meta, file)) = self.dir.blocking(open).await? else { return Ok(None) };
        let source = move || {
            let Checkpoint { state, tables, places, .. } = decode(&*file)?;
            let tables = empty.open(&tables)?;
            let ranges = M::unoffloaded_ranges(&M::decode(state.clone(), tables.clone())?);
            Ok(Source { state, tables: places.tables.map(|_| tables), ranges })
        };
        let outgoing = Outgoing::new(group, source, self.record_index.clone(), hold, self.dir.sizes().section_bytes);
        Ok(Some((codec::decode_snapshot_meta(meta)?, outgoing)))
    }
}

fn decode(file: &dyn File) -> io::Result<Checkpoint> {
    Checkpoint::decode(read_all(file)?.into())
}
