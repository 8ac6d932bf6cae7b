//! Copies the bytes of a backup into packs of a new cluster. Memory is bounded: after each round everything is
//! stored.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::io;
use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use futures_util::{StreamExt, TryStreamExt, stream};
use ursula_cold::pack::{self, Builder, Head, Link, PackId, Packed, Version};
use ursula_cold::store::{Store, StoreError};
use ursula_common::limits::PACK_STREAMS_MAX;
use ursula_common::packs::PackRef;
use ursula_common::{ClusterId, GroupId, Millis, Offset, Record, StreamId};
use ursula_stream_core::{StreamMetadata, encode_stream_metadata};

use super::future_times::Rewind;
use super::place_map::PlaceMap;
use super::spool::Spool;
use super::{BackupError, Piece, Plan};
use crate::runtime;

/// The memory for the decoded records of one round.
pub(super) const ROUND_BYTES: u64 = if cfg!(test) { 4 << 20 } else { 192 << 20 };
/// The payload of a pack.
const PACK_BYTES: usize = 64 << 20;
/// Groups whose packs are built and stored concurrently.
const GROUPS_MAX: usize = 4;
/// The stream records in one step of an import. A node copies most of its memtable for each step, so small steps are
/// expensive.
const STEP_STREAMS: usize = 4096;
/// The stream records in a pack.
const PACK_STREAMS: usize = 16 << 10;

/// Copies the streams of a plan.
pub struct Copier<'a> {
    store: Arc<dyn Store>,
    plan: &'a Plan,
    groups: BTreeMap<GroupId, NewPacks>,
    held: u64,
    /// The stream records of all import steps.
    steps: Spool,
    rewind: Option<Rewind>,
}

/// A new group that has begun to import.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ImportTarget {
    /// Its newest pack.
    pub newest: Option<PackRef>,
    /// The format of packs that all its replicas can read.
    pub version: Version,
}

/// The packs of one new group.
struct NewPacks {
    group: GroupId,
    version: Version,
    now: Millis,
    prev: Option<Link>,
    next: u64,
    made: Vec<PackRef>,
    /// Records for the next packs.
    parts: BTreeMap<StreamId, (Offset, Vec<Record>)>,
    /// The newest pack of each stream.
    newest: Arc<PlaceMap<1>>,
    /// Where its import steps are.
    steps: Vec<Range<u64>>,
}

impl<'a> Copier<'a> {
    /// Copies to the groups that have begun to import.
    pub fn new(
        store: Arc<dyn Store>,
        plan: &'a Plan,
        begun: BTreeMap<GroupId, ImportTarget>,
        now: Millis,
    ) -> Copier<'a> {
        let newest_packs = Arc::<PlaceMap<1>>::default();
        let packs = |(group, ImportTarget { newest, version }): (GroupId, ImportTarget)| {
            let prev = newest.map(|newest| Link { id: PackId::of(group, &newest), hash: newest.hash });
            let next = newest.map_or(1, |newest| newest.last + 1);
            (
                group,
                NewPacks {
                    group,
                    version,
                    now,
                    prev,
                    next,
                    made: Vec::new(),
                    parts: BTreeMap::new(),
                    steps: Vec::new(),
                    newest: newest_packs.clone(),
                },
            )
        };
        Copier {
            store,
            plan,
            groups: begun.into_iter().map(packs).collect(),
            held: 0,
            steps: Spool::default(),
            rewind: None,
        }
    }

    /// Takes the times after a time back to it.
    #[must_use]
    pub(super) fn with_rewind(self, rewind: Option<Rewind>) -> Copier<'a> {
        Copier { rewind, ..self }
    }

    /// Deletes the packs of an earlier attempt. They count in no group, because none has ended its import.
    ///
    /// # Errors
    /// Those of the store.
    pub async fn clear(&self) -> Result<(), StoreError> {
        for packs in self.groups.values() {
            for (id, _) in pack::list(&*self.store, &PackId::folder(packs.group)).await? {
                if id.first >= packs.next {
                    self.store.delete(&id.name()).await?;
                }
            }
        }
        Ok(())
    }

    /// Adds records of a stream of the old cluster.
    ///
    /// # Errors
    /// If a temporary file fails.
    pub fn take(&mut self, group: GroupId, mut piece: Piece) -> Result<(), BackupError> {
        let Some(((group, id), start)) = self.plan.translate((group, piece.stream), piece.start)? else {
            return Ok(());
        };
        let Some(packs) = self.groups.get_mut(&group) else { return Ok(()) };
        if let Some(Rewind { to, has_commit_times: true }) = self.rewind {
            for record in &mut piece.records {
                record.time = record.time.min(to);
            }
        }
        match packs.parts.entry(id) {
            Entry::Vacant(slot) => {
                slot.insert((start, piece.records));
            }
            Entry::Occupied(part) => part.into_mut().1.extend(piece.records),
        }
        Ok(())
    }

    /// Called after all records of a part were added, with its [`Scan::memory_bytes`](super::Scan::memory_bytes).
    ///
    /// # Errors
    /// Those of the store.
    pub async fn after_part(&mut self, memory_bytes: u64) -> Result<(), BackupError> {
        self.held += memory_bytes;
        if self.held < ROUND_BYTES { Ok(()) } else { self.flush().await }
    }

    async fn flush(&mut self) -> Result<(), BackupError> {
        let (store, cluster) = (self.store.clone(), self.plan.cluster);
        let data_groups = self.plan.data_groups;
        let unstored = self.groups.values_mut().filter(|packs| !packs.parts.is_empty());
        let store_all = unstored.map(|packs| {
            let store = store.clone();
            async move {
                let records = encode_stream_metadata(packs.group, data_groups, StreamId(1), &[]);
                packs.store_parts(&*store, cluster, records).await
            }
        });
        stream::iter(store_all).buffer_unordered(GROUPS_MAX).try_collect::<Vec<()>>().await?;
        self.held = 0;
        Ok(())
    }

    /// Stores the rest, and the records of all streams in the last packs, so that the new store is restorable itself.
    ///
    /// # Errors
    /// Those of the store, or if a temporary file fails.
    pub async fn finish(&mut self) -> Result<(), BackupError> {
        self.flush().await?;
        let Plan { cluster, data_groups, next_stream, .. } = *self.plan;
        for (group, packs) in &mut self.groups {
            for some in images(self.plan, *group, packs.newest.clone(), self.rewind) {
                let some = some?;
                for step in some.chunks(STEP_STREAMS).flat_map(|step| encode_steps(self.plan, *group, step)) {
                    packs.steps.push(self.steps.push(&step)?);
                }
                let records = encode_stream_metadata(*group, data_groups, next_stream, &some);
                packs.store(&*self.store, cluster, Vec::new(), records).await?;
            }
        }
        Ok(())
    }

    /// The import steps of a group, after [`Copier::finish`]: its packs, and then its streams.
    pub fn steps(&self, group: GroupId) -> impl Iterator<Item = Result<(Vec<PackRef>, Bytes), BackupError>> {
        self.groups.get(&group).into_iter().flat_map(move |packs| {
            let streams = packs.steps.iter().map(|step| Ok((Vec::new(), self.steps.get(step)?)));
            packs.made.chunks(STEP_STREAMS).map(|packs| Ok((packs.to_vec(), Bytes::new()))).chain(streams)
        })
    }
}

/// Splits stream records into steps of limited size.
fn encode_steps(plan: &Plan, group: GroupId, images: &[StreamMetadata]) -> Vec<Bytes> {
    let next = images.last().map_or(StreamId(1), |last| StreamId(last.id().0 + 1));
    let records = encode_stream_metadata(group, plan.data_groups, next, images);
    if records.len() <= plan.step_bytes || images.len() == 1 {
        return vec![records.into()];
    }
    let (first, second) = images.split_at(images.len() / 2);
    [encode_steps(plan, group, first), encode_steps(plan, group, second)].concat()
}

/// The streams of a new group with their newest packs, as many at a time as fit into a pack.
fn images(
    plan: &Plan,
    group: GroupId,
    newest: Arc<PlaceMap<1>>,
    rewind: Option<Rewind>,
) -> impl Iterator<Item = io::Result<Vec<StreamMetadata>>> {
    let mut all = plan.images(group).map(move |image| {
        let mut image = image?;
        let [pack] = newest.get((group, image.id()))?.unwrap_or([0]);
        image.relocate(image.id(), pack);
        if let Some(Rewind { to, has_commit_times }) = rewind {
            image.rewind_durations(to);
            if has_commit_times {
                image.rewind_commit_times(to);
            }
        }
        Ok(image)
    });
    std::iter::from_fn(move || {
        Some(all.by_ref().take(PACK_STREAMS).collect::<io::Result<Vec<_>>>())
            .filter(|some| !some.as_ref().is_ok_and(Vec::is_empty))
    })
}

impl NewPacks {
    async fn store_parts(
        &mut self,
        store: &dyn Store,
        cluster: ClusterId,
        records: Vec<u8>,
    ) -> Result<(), BackupError> {
        let mut rows = Vec::new();
        let mut bytes = 0;
        for (id, (start, parts)) in std::mem::take(&mut self.parts) {
            bytes += parts.iter().map(|record| record.data.len()).sum::<usize>();
            rows.push((id, start, parts));
            if bytes >= PACK_BYTES || rows.len() >= PACK_STREAMS_MAX {
                bytes = 0;
                self.store(store, cluster, std::mem::take(&mut rows), records.clone()).await?;
            }
        }
        if rows.is_empty() { Ok(()) } else { self.store(store, cluster, rows, records).await }
    }

    async fn store(
        &mut self,
        store: &dyn Store,
        cluster: ClusterId,
        rows: Vec<(StreamId, Offset, Vec<Record>)>,
        records: Vec<u8>,
    ) -> Result<(), BackupError> {
        let id = PackId { group: self.group, first: self.next, last: self.next, nonce: runtime::random() };
        let head = Head { cluster, id, made: self.now, as_of: 0, prev: self.prev, merged: None };
        let ids: Vec<StreamId> = rows.iter().map(|(id, ..)| *id).collect();
        let with_prev =
            |(id, start, parts)| Ok((id, start, self.newest.get((self.group, id))?.map(|[pack]| pack), parts));
        let rows = rows.into_iter().map(with_prev).collect::<io::Result<Vec<_>>>()?;
        let version = self.version;
        let built = tokio::spawn(async move {
            let mut builder = Builder::new(version, head);
            for (id, start, prev, parts) in &rows {
                builder.add(*id, *start, *prev, parts);
            }
            builder.finish(&records)
        });
        let Packed { body, hash, .. } = built.await.map_err(|error| StoreError::Unavailable(error.to_string()))?;
        let bytes = body.len() as u64;
        store.put(&id.name(), body).await?;
        self.made.push(PackRef { first: id.first, last: id.last, nonce: id.nonce, bytes, hash });
        for stream in ids {
            self.newest.put((self.group, stream), [id.last])?;
        }
        (self.prev, self.next) = (Some(Link { id, hash }), self.next + 1);
        Ok(())
    }
}
