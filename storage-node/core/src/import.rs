//! Import: a restore fills this group with the streams of another cluster, from the metadata in their packs.
//! The group serves no clients until all streams are there. A group that ever had streams of its own cannot
//! import. Reads no pack: the restoring process does, and sends what it finds.

use std::collections::BTreeSet;
use std::mem;
use std::sync::Arc;

use ursula_common::packs::PackRef;
use ursula_common::verb::{EndImport, Import as More, ImportRun, ImportStatus, Op, Reply, TimerClock};
use ursula_common::{Error, GroupId, StreamId};

use crate::offload::Packs;
use crate::stream::{Presence, Stream};
use crate::{State, StreamMetadata, pack_metadata};

/// The state of an import, running or ended.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Import {
    pub(crate) run: ImportRun,
    pub(crate) ended: bool,
    /// Packs that came with the import. They join the catalogue when it ends.
    pub(crate) packs: Vec<PackRef>,
}

/// Ops that a group accepts during an import: the steps of the import, those of new buckets and of quotas, and the format
/// of packs.
pub(crate) fn is_allowed_during_import(op: &Op) -> bool {
    matches!(
        op,
        Op::BeginImport(_)
            | Op::Import(_)
            | Op::EndImport(_)
            | Op::InstallBucket(_)
            | Op::InstallLimitedBucket(_)
            | Op::CollectAllotment(_)
            | Op::ExemptInternalStreams
            | Op::EnablePackTimes
            | Op::ResumeWrites
    )
}

impl State {
    /// Whether an import is running, so that the group serves no clients.
    pub fn is_importing(&self) -> bool {
        self.import.as_ref().is_some_and(|import| !import.ended)
    }

    /// Checks that the group serves clients.
    ///
    /// # Errors
    /// [`Error::Restoring`] during an import.
    pub fn check_open(&self) -> Result<(), Error> {
        if self.is_importing() { Err(Error::Restoring) } else { Ok(()) }
    }

    /// Whether the group refuses every import, because clients have created streams in it.
    pub fn had_own_streams(&self) -> bool {
        self.group != GroupId::META && self.import.is_none() && !self.is_new()
    }

    /// Whether an import has ended, so that the group refuses every other one.
    pub fn is_restored(&self) -> bool {
        self.import.as_ref().is_some_and(|import| import.ended)
    }

    /// `None` if the group has never begun an import.
    pub fn import_status(&self) -> Option<ImportStatus> {
        let Import { run, ended, .. } = **self.import.as_ref()?;
        let (streams, next_stream) = (self.stream_count as u64, StreamId(self.next_stream));

        Some(ImportStatus { run, is_ended: ended, streams, next_stream })
    }

    /// Whether the group never had a stream, or a reference on one.
    pub(crate) fn is_new(&self) -> bool {
        let is_empty = self.stream_count == 0 && self.sagas.running.is_empty() && self.released_forks.is_empty();
        is_empty && self.next_stream == 1
    }

    /// The running import, if `run` is its latest attempt.
    fn importing(&mut self, run: ImportRun) -> Result<&mut Import, Error> {
        let known = self.import.as_deref_mut().filter(|known| !known.ended && known.run == run);
        known.ok_or_else(|| refused(self.group, "a later attempt to restore it has begun"))
    }
}

/// Begins an import, and discards the streams of an earlier attempt. An import that has ended stays as it is.
pub(crate) fn begin(state: &mut State, run: ImportRun) -> Result<Reply, Error> {
    match &state.import {
        Some(known) if known.ended && known.run.import == run.import => return Ok(Reply::Done),
        Some(known) if !known.ended => {}
        None if state.is_new() => {}
        Some(_) | None => {
            return Err(refused(state.group, "it has, or had, streams of its own: restore into a new cluster"));
        }
    }
    state.buckets.values_mut().for_each(|bucket| bucket.shares.clear());
    (state.stream_count, state.next_stream) = (0, 1);
    state.forget_streams();
    let packs = state.packs.get_or_insert_with(Box::<Packs>::default);
    let (newest, pack_times) = (packs.catalogue.newest().copied(), packs.have_times);
    state.import = Some(Box::new(Import { run, ended: false, packs: Vec::new() }));
    Ok(Reply::ImportBegun { newest, pack_times })
}

/// Takes in streams and packs. A repeated command changes nothing.
pub(crate) fn import(state: &mut State, more: More) -> Result<Reply, Error> {
    let More { run, packs, records } = more;
    if packs.is_empty() && records.is_empty() {
        return Ok(state.import_status().map_or(Reply::Done, Reply::ImportStatus));
    }

    let newest = state.packs.as_ref().map_or(0, |packs| packs.catalogue.next() - 1);
    let known = &state.importing(run)?.packs;
    let mut last = known.last().map_or(newest, |pack| pack.last);
    let new: Vec<PackRef> = packs.into_iter().filter(|pack| !known.contains(pack)).collect();
    for pack in &new {
        if pack.first != last + 1 || pack.last >= 1 << 62 {
            return Err(Error::Malformed);
        }
        last = pack.last;
    }
    let images = match records.is_empty() {
        true => Vec::new(),
        false => pack_metadata::decode(records).map_err(|_| Error::Malformed)?.streams,
    };
    let ids: BTreeSet<StreamId> = images.iter().map(StreamMetadata::id).collect();
    if ids.len() != images.len() || !images.iter().all(|image| fits(state, image, last)) {
        return Err(Error::Malformed);
    }
    state.importing(run)?.packs.extend(new);
    // `fits` has found exactly the streams with lower ids.
    let first_new = state.next_stream;
    for StreamMetadata { key, stream } in images {
        state.next_stream = state.next_stream.max(stream.id.0 + 1);
        if stream.id.0 >= first_new {
            let mut stream = Arc::unwrap_or_clone(stream);
            // No client could read the stream, so its sliding time to live starts again. An absolute time
            // stays, and so does the time of a snapshot.
            if !key.name.is_companion() {
                stream.touched = state.now;
            }
            if let Some(timers) = stream.timers_mut() {
                // Packs lack the last renewals.
                timers.postpone(state.now);
                // The lost cluster may have ordered them by a clock that was ahead.
                timers.reindex(TimerClock { now: state.now, available_since: state.now }, state.skew);
            }
            stream.indexed = stream.due_at().unwrap_or_default();
            state.insert_unchanged(&key, stream);
        }
    }
    // Quotas of a restored bucket are set, and its streams counted, after the import.
    state.buckets.values_mut().for_each(|bucket| bucket.shares.cover());
    Ok(Reply::Done)
}

/// Whether a stream can be taken in, with bytes in packs up to `last`: it is completely offloaded, its bucket
/// exists, and its name and id are free or already belong to it.
fn fits(state: &State, image: &StreamMetadata, last: u64) -> bool {
    let StreamMetadata { key, stream } = image;
    let is_whole = stream.offload.as_ref().is_some_and(|offload| {
        let is_offloaded = offload.end == stream.tail && offload.ticket == 0 && stream.is_recorded();
        let has_bytes = if offload.pack > 0 { stream.own_start() < offload.end } else { offload.end <= stream.floor() };
        is_offloaded && offload.pack <= last && has_bytes
    });
    let is_free = state.stream(key).map_or(stream.id.0 >= state.next_stream, |known| known.id == stream.id);
    is_whole && is_free && state.buckets.contains_key(&key.bucket) && refs_fit(stream)
}

fn refs_fit(stream: &Stream) -> bool {
    let Some(rare) = &stream.rare else { return stream.presence == Presence::Live };
    let forks = rare.forks.values().all(|start| start.anchor <= start.at && start.at <= stream.tail);
    forks && rare.fork.as_ref().is_none_or(|link| link.anchor <= link.at && link.at <= stream.tail)
}

/// Ends the import if everything has arrived. The group serves clients from now on.
pub(crate) fn end(state: &mut State, end: EndImport) -> Result<Reply, Error> {
    let EndImport { run, streams, next_stream } = end;
    if state.import.as_ref().is_some_and(|known| known.ended && known.run.import == run.import) {
        return Ok(Reply::Done);
    }
    let is_all = state.stream_count as u64 == streams && next_stream.0 < 1 << 62;
    let import = state.importing(run)?;
    if !is_all {
        return Err(Error::Malformed);
    }
    import.ended = true;
    let new = mem::take(&mut import.packs);
    if let Some(packs) = &mut state.packs {
        let catalogue = Arc::make_mut(&mut packs.catalogue);
        for pack in new {
            catalogue.push(pack);
        }
        // A restore gives streams no footprint if it has seen a lower feature level.
        if let Some(index) = &mut packs.garbage {
            index.untracked = catalogue.next();
        }
    }
    state.next_stream = state.next_stream.max(next_stream.0);
    let unflushed: Vec<_> = state.changed_streams().map(|(key, _)| key).collect();
    for key in &unflushed {
        state.streams.post(key);
    }
    state.mark_group_changed();
    Ok(Reply::Done)
}

fn refused(group: GroupId, why: &str) -> Error {
    Error::ClusterRefused { reason: format!("group {group} cannot be restored: {why}").into() }
}
