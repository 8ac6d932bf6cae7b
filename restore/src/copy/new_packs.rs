//! Builds and stores the packs of the new groups, many at a time. Must not choose their content.
//!
//! A pack has the hash of the one before, but only in its trailer. So the packs of one group are filled and uploaded in parallel,
//! and the store can have a pack without its predecessor.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use futures_util::{StreamExt, TryStreamExt, stream};
use tokio::sync::oneshot;
use tokio::task::JoinSet;
use ursula_cold::pack::{self, Block, Builder, Head, Link, PackId, Packed, References};
use ursula_cold::store::{Store, StoreError};
use ursula_common::packs::PackRef;
use ursula_common::{ClusterId, GroupId, Millis, Offset, StreamId};

use super::resume::Leftovers;
use crate::store::REQUESTS_MAX;
use crate::temporary::scratch::StreamAddress;

/// What a part counts beside its bytes.
const PART_BYTES: u64 = 256;

/// A new group that has begun to import.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct ImportTarget {
    /// Its newest pack.
    pub(crate) newest: Option<PackRef>,
}

/// The packs of all new groups. Dropping it cancels the uploads.
pub(crate) struct NewPacks {
    store: Arc<dyn Store>,
    cluster: ClusterId,
    /// The time of the next packs.
    pub(crate) now: Millis,
    chains: BTreeMap<GroupId, Chain>,
    in_flight: JoinSet<Result<Upload, StoreError>>,
    in_flight_bytes: u64,
    /// A larger pack is built alone.
    in_flight_bytes_max: u64,
}

/// The packs of one group.
struct Chain {
    next: u64,
    /// The last pack that was begun, once it is built.
    last: oneshot::Receiver<Option<Link>>,
    stored: BTreeMap<u64, PackRef>,
}

struct Upload {
    group: GroupId,
    memory_bytes: u64,
    /// `None` if the pack before it has failed, which has the error.
    pack: Option<PackRef>,
}

/// Consecutive records of a stream in a new pack.
pub(crate) struct NewRow {
    /// The address of the stream in the old cluster.
    pub(crate) old: StreamAddress,
    /// The previous pack of the stream.
    pub(crate) prev: Option<u64>,
    /// At least one.
    pub(crate) parts: Vec<Part>,
}

/// Records from one block of the backup. Offsets are those of the new cluster.
pub(crate) struct Part {
    pub(crate) source: PackId,
    pub(crate) block: Block,
    pub(crate) stored: Bytes,
    pub(crate) wanted: Range<Offset>,
    pub(crate) treatment: Treatment,
}

#[derive(Clone, Copy)]
pub(crate) enum Treatment {
    /// The new pack gets the whole block as it is stored.
    Verbatim,
    /// It gets the wanted records, with commit times up to this one.
    Recode { latest: Millis },
}

impl NewPacks {
    pub(crate) fn new(store: Arc<dyn Store>, cluster: ClusterId, now: Millis, in_flight_bytes_max: u64) -> NewPacks {
        let (chains, in_flight) = (BTreeMap::new(), JoinSet::new());
        NewPacks { store, cluster, now, chains, in_flight, in_flight_bytes: 0, in_flight_bytes_max }
    }

    /// Adds a group, with the packs that an earlier attempt has stored for it.
    pub(crate) fn add_group(&mut self, group: GroupId, target: ImportTarget, earlier: &Leftovers) {
        let own = target.newest.map(|pack| Link { id: PackId::of(group, &pack), hash: pack.hash });
        let newest = earlier.last_link.or(own);
        let (built, last) = oneshot::channel();
        let _ = built.send(newest);

        let next = newest.map_or(1, |link| link.id.last + 1);
        let stored = earlier.kept.iter().map(|pack| (pack.last, *pack)).collect();
        self.chains.insert(group, Chain { next, last, stored });
    }

    /// Begins the next pack of a group as soon as there is memory for it.
    ///
    /// # Errors
    /// Those of earlier packs.
    pub(crate) async fn begin(
        &mut self,
        group: GroupId,
        rows: BTreeMap<StreamId, NewRow>,
        metadata: Vec<u8>,
    ) -> Result<(), StoreError> {
        let parts = rows.values().flat_map(|row| &row.parts);
        let memory_bytes = parts.map(Part::memory_bytes).sum::<u64>() + metadata.len() as u64;
        while !self.has_room_for(memory_bytes) {
            self.complete_one().await?;
        }

        let chain = self.chains.get_mut(&group).expect("invariant: the group was added");
        let id = PackId { group, first: chain.next, last: chain.next, nonce: rand::random() };
        let head = Head { cluster: self.cluster, id, made: self.now, as_of: 0, prev: None, merged: None };
        let (built, last) = oneshot::channel();
        let before = std::mem::replace(&mut chain.last, last);
        let store = self.store.clone();
        chain.next += 1;

        self.in_flight_bytes += memory_bytes;
        self.in_flight.spawn(async move {
            let builder = fill(Builder::new(head), rows)?;
            let Ok(prev) = before.await else { return Ok(Upload { group, memory_bytes, pack: None }) };

            let Packed { body, hash, .. } = builder.following(prev).finish(&metadata);
            let _ = built.send(Some(Link { id, hash }));

            let pack = PackRef { first: id.first, last: id.last, nonce: id.nonce, bytes: body.len() as u64, hash };
            store.put(&id.name(), body).await?;
            Ok(Upload { group, memory_bytes, pack: Some(pack) })
        });
        Ok(())
    }

    fn has_room_for(&self, memory_bytes: u64) -> bool {
        let fits = self.in_flight_bytes + memory_bytes <= self.in_flight_bytes_max;
        self.in_flight.is_empty() || (fits && self.in_flight.len() < REQUESTS_MAX)
    }

    /// Waits until the store has every pack that was begun.
    pub(crate) async fn complete(&mut self) -> Result<(), StoreError> {
        while !self.in_flight.is_empty() {
            self.complete_one().await?;
        }
        Ok(())
    }

    async fn complete_one(&mut self) -> Result<(), StoreError> {
        let Some(ended) = self.in_flight.join_next().await else { return Ok(()) };
        let Upload { group, memory_bytes, pack } =
            ended.map_err(|error| StoreError::Unavailable(error.to_string()))??;

        self.in_flight_bytes -= memory_bytes;
        let chain = self.chains.get_mut(&group).expect("invariant: the group was added");
        chain.stored.extend(pack.map(|pack| (pack.last, pack)));
        Ok(())
    }

    /// Checks that the store still has all packs. Another attempt of the restore deletes those that it cannot use, and its
    /// requests may arrive late.
    pub(crate) async fn confirm(&self) -> Result<(), StoreError> {
        let groups = stream::iter(self.chains.keys().copied()).map(|group| self.confirm_group(group));
        groups.buffer_unordered(REQUESTS_MAX).try_collect().await
    }

    async fn confirm_group(&self, group: GroupId) -> Result<(), StoreError> {
        let listed = pack::list(&*self.store, &PackId::folder(group)).await?;
        let ids = self.stored(group).into_iter().map(|pack| PackId::of(group, &pack));

        // A listing can be stale.
        for unlisted in ids.filter(|id| listed.binary_search_by_key(id, |(listed, _)| *listed).is_err()) {
            self.store.size(&unlisted.name()).await?;
        }
        Ok(())
    }

    pub(crate) fn store(&self) -> Arc<dyn Store> {
        self.store.clone()
    }

    /// The number of the next pack of a group.
    pub(crate) fn next(&self, group: GroupId) -> u64 {
        self.chains[&group].next
    }

    /// A pack that the store has.
    pub(crate) fn find(&self, group: GroupId, number: u64) -> Option<PackRef> {
        self.chains.get(&group)?.stored.get(&number).copied()
    }

    /// Notes an object that has replaced the pack with its number.
    pub(crate) fn replace(&mut self, group: GroupId, pack: PackRef) {
        let chain = self.chains.get_mut(&group).expect("invariant: the group was added");
        chain.stored.insert(pack.last, pack);
    }

    /// The packs of a group that the store has, in order.
    pub(crate) fn stored(&self, group: GroupId) -> Vec<PackRef> {
        self.chains.get(&group).into_iter().flat_map(|chain| chain.stored.values().copied()).collect()
    }
}

impl Part {
    /// About the most that it needs until its pack is built, and in that pack.
    pub(crate) fn memory_bytes(&self) -> u64 {
        let bytes = match self.treatment {
            Treatment::Verbatim => self.stored.len(),
            Treatment::Recode { .. } => self.block.decoded_bytes(),
        };
        bytes as u64 + PART_BYTES
    }

    fn add_to(&self, builder: &mut Builder) -> Result<(), StoreError> {
        if self.block.is_gap() {
            builder.add_gap(self.wanted.end, self.block.time);
            return Ok(());
        }

        let Treatment::Recode { latest } = self.treatment else {
            builder.copy_block(&self.block, &self.stored, self.wanted.end);
            return Ok(());
        };

        let (mut start, mut reached) = (self.block.start, self.wanted.start);
        for mut record in self.block.decode(&self.stored).unwrap_or_default() {
            let end = Offset(start.0 + record.data.len() as u64);
            if start == reached && end <= self.wanted.end {
                record.time = record.time.min(latest);
                builder.push(record);
                reached = end;
            }
            start = end;
        }

        if reached < self.wanted.end {
            let reason = "a block does not have the records that its tables name".to_owned();
            return Err(StoreError::Damaged { name: self.source.name(), reason });
        }
        Ok(())
    }
}

fn fill(mut builder: Builder, rows: BTreeMap<StreamId, NewRow>) -> Result<Builder, StoreError> {
    for (stream, NewRow { prev, parts, .. }) in rows {
        builder.begin_row(stream, parts[0].wanted.start, prev, References::default());
        for part in parts {
            part.add_to(&mut builder)?;
        }
        builder.end_row();
    }
    Ok(builder)
}
