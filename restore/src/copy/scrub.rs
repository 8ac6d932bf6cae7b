//! Takes out of a copy what its source has removed meanwhile. A source does not say which removals are erasures, so all count,
//! and so do trims of the logs of subscriptions, which have names, and of sources, which keep the text of their forks. Other trimmed
//! bytes are garbage for the new cluster.

use std::io;

use futures_util::{StreamExt, TryStreamExt, stream};
use tokio::task::JoinSet;
use tracing::debug;
use ursula_cold::pack::{Pack, PackId, Packed, Row};
use ursula_cold::store::StoreError;
use ursula_common::packs::PackRef;
use ursula_common::{GroupId, Offset, PackSet};
use ursula_storage_node::offline::{Floors, without_garbage};
use ursula_stream_core::{FOOTPRINT_RANGES_MAX, GROUP_RANGES_MAX};

use super::Copier;
use crate::error::BackupError;
use crate::store::REQUESTS_MAX;
use crate::temporary::scratch::StreamAddress;

impl Copier {
    /// Notes that the packs of a stream may have bytes that must not stay.
    pub(crate) fn suspect(&mut self, old: StreamAddress) -> io::Result<()> {
        if let Some(copied) = self.copied.get(old)? {
            self.unscrubbed.extend(copied.footprint.ranges().flatten().map(|pack| (copied.group, pack)));
        }
        Ok(())
    }

    /// Whether packs may still have such bytes.
    pub(crate) fn needs_scrub(&self) -> bool {
        !self.unscrubbed.is_empty()
    }

    /// Rewrites as many suspected packs as fit into the memory of a stage, which keeps a pass short.
    pub(crate) async fn scrub(&mut self) -> Result<(), BackupError> {
        let mut chosen = Vec::new();
        let mut bytes = 0;
        while bytes < self.options.stage_bytes
            && let Some((group, number)) = self.unscrubbed.pop_first()
        {
            let Some(pack) = self.packs.find(group, number) else { continue };
            bytes += pack.bytes;
            chosen.push((group, pack));
        }

        let scrubs = stream::iter(chosen).map(|(group, pack)| self.scrub_one(group, pack));
        let replaced: Vec<Option<(GroupId, PackRef)>> = scrubs.buffer_unordered(REQUESTS_MAX).try_collect().await?;

        for (group, pack) in replaced.into_iter().flatten() {
            self.packs.replace(group, pack);
        }
        Ok(())
    }

    /// With the last plan: suspects the streams that are not restored.
    pub(crate) fn suspect_unrestored(&mut self) -> io::Result<()> {
        for entry in self.copied.all() {
            let (old, _) = entry?;
            if self.plan.route(old)?.is_none() {
                self.suspect(old)?;
            }
        }
        Ok(())
    }

    /// After [`Copier::finish`]: the packs of a group that may have garbage.
    pub(crate) fn garbage(&self, group: GroupId) -> PackSet {
        let unscrubbed = self.unscrubbed.range((group, 0)..=(group, u64::MAX)).map(|(_, pack)| *pack..=*pack);
        let trimmed = self.groups.get(&group).into_iter().flat_map(|new| new.trimmed.ranges());

        PackSet::from_iter(unscrubbed.chain(trimmed)).limited(GROUP_RANGES_MAX)
    }

    /// Returns the pack that has replaced this one, if it needed that.
    async fn scrub_one(&self, group: GroupId, old: PackRef) -> Result<Option<(GroupId, PackRef)>, BackupError> {
        let store = self.packs.store();
        let old_id = PackId::of(group, &old);
        let rows = Pack::open_sized(&*store, old_id, old.bytes).await?.all_rows(&*store).await?;

        let floors = self.floors(group, &rows)?;
        if rows.iter().all(|row| floors.get(&row.stream).is_some_and(|floor| *floor <= row.start)) {
            return Ok(None);
        }
        debug!(situation = "scrubbed_copies", object = %old_id, "a copy loses what its source has removed");

        let id = PackId { nonce: rand::random(), ..old_id };
        let cluster = self.plan.cluster;
        let rewrite = async move {
            let Packed { body, hash, .. } = without_garbage(&*store, cluster, id, &[old], floors).await?;
            let new = PackRef { nonce: id.nonce, bytes: body.len() as u64, hash, ..old };

            store.put(&id.name(), body).await?;
            store.delete(&old_id.name()).await?;
            Ok::<_, StoreError>(new)
        };
        // A task uses another processor, and its set cancels it with the copy.
        let mut task = JoinSet::new();
        task.spawn(rewrite);
        let new = task.join_all().await.remove(0)?;

        self.forget_dropped(group, old.last, &rows)?;
        Ok(Some((group, new)))
    }

    /// The first needed offset of each of these streams that is not removed.
    fn floors(&self, group: GroupId, rows: &[Row]) -> io::Result<Floors> {
        let mut floors = Floors::new();

        for row in rows {
            let Some(old) = self.plan.old_address((group, row.stream))? else { continue };
            let floor = match self.plan.route(old)? {
                Some(route) => Some(route.offsets.start),
                None => self.plan.may_return(old)?.then_some(Offset::ZERO),
            };
            floors.extend(floor.map(|floor| (row.stream, floor)));
        }
        Ok(floors)
    }

    /// Takes a rewritten pack out of the footprints of the streams whose rows it has lost.
    fn forget_dropped(&self, group: GroupId, pack: u64, rows: &[Row]) -> io::Result<()> {
        let floors = self.floors(group, rows)?;
        let other_packs = PackSet::from_iter([1..=pack - 1, pack + 1..=PackSet::END]);

        for row in rows.iter().filter(|row| floors.get(&row.stream).is_none_or(|floor| *floor >= row.end)) {
            let Some(old) = self.plan.old_address((group, row.stream))? else { continue };
            let Some(mut copied) = self.copied.get(old)? else { continue };

            copied.footprint = copied.footprint.intersection(&other_packs).limited(FOOTPRINT_RANGES_MAX);
            self.copied.put(old, &copied)?;
        }
        Ok(())
    }
}
