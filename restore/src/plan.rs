//! Assigns the streams of a backup to the groups of a new cluster, and finds those that cannot be restored.

mod choice;
mod future_times;
mod ids;

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::ops::Range;
use std::sync::Arc;

use ursula_cold::history::Object;
use ursula_cold::pack::{hash, hash_pieces};
use ursula_common::cluster::Cluster;
use ursula_common::placement::SlotTable;
use ursula_common::{BucketName, ClusterId, GroupId, Offset, Slot, StreamId, StreamKey};
use ursula_stream_core::StreamMetadata;

use crate::error::BackupError;
use crate::source::streams::Summary;
use crate::source::{Backup, Source};
use crate::temporary::scratch::{Scratch, StreamAddress, address_key, address_of};
use crate::temporary::stream_map::StreamMap;
pub(crate) use future_times::{FutureTimes, Rewind};
pub(crate) use ids::Ids;

/// Ids that stay unused, for lost streams that are newer than the newest pack: clients may remember them.
const LOST_IDS: u64 = 1 << 20;

/// The number of incarnation numbers in offsets.
const ROUND: u64 = Offset::NUMBERS - 1;

/// Kinds of keys, which begin with an old address: whether a fork can be restored; a restored fork, after the address of its source; a source
/// of such forks; an upload that is a restored snapshot; where a shortened fork begins.
const IS_RESTORABLE: u8 = 0;
const FORK: u8 = 1;
const SOURCE: u8 = 2;
const SNAPSHOT: u8 = 3;
const BEGINNING: u8 = 4;

/// The plan of a restore.
#[derive(Debug, Clone)]
pub struct Plan {
    /// The new cluster.
    pub cluster: ClusterId,
    /// The number of groups with streams.
    pub data_groups: u32,
    /// The number of streams of each new group.
    pub groups: BTreeMap<GroupId, usize>,
    /// The first id for streams that are created after the restore.
    pub next_stream: StreamId,
    /// Streams that cannot be restored.
    pub skipped: Vec<SkippedStream>,
    /// Forks that are restored without their beginning, because their sources have given it up.
    pub shortened: Vec<SkippedStream>,
    /// The size of a step of the import.
    pub(crate) step_bytes: usize,
    /// The buckets with restored streams.
    pub(crate) buckets: BTreeSet<BucketName>,
    backup: Backup,
    damaged: BTreeSet<StreamAddress>,
    /// The plan that includes the damaged streams. The others keep the ids that it gives them, so that the copy which has found
    /// the damage continues.
    whole: Option<Arc<Plan>>,
    scratch: Arc<Scratch>,
    /// For the old address of each restored stream: its new group, its new id, and 1 if it is an upload.
    new_addresses: Arc<StreamMap<3>>,
    /// For each new address: the old group and id.
    old_addresses: Arc<StreamMap<2>>,
    /// The random number of [`Plan::renumber`].
    renumbering: Option<u64>,
    ids: Ids,
    slots: SlotTable,
    /// Whether it only routes bytes, those of all known streams: see [`Plan::provisional`].
    is_provisional: bool,
}

/// A stream that cannot be restored, or not completely.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SkippedStream {
    /// The group in the old cluster.
    pub group: GroupId,
    /// The stream.
    pub key: StreamKey,
    /// The reason.
    pub why: String,
}

/// Where the bytes of a stream go.
pub(crate) struct Route {
    pub(crate) to: StreamAddress,
    /// The offsets in the new cluster whose bytes packs must have.
    pub(crate) offsets: Range<Offset>,
    renumbering: Option<u64>,
}

impl Route {
    /// What an offset of the stream becomes.
    pub(crate) fn translate(&self, offset: Offset) -> Offset {
        translate(offset, self.renumbering)
    }
}

impl Plan {
    /// Which streams a restore into a cluster would give it.
    ///
    /// # Errors
    /// If a temporary file fails.
    pub fn preview(Source { backup, damaged, .. }: &Source, target: &Cluster) -> Result<Plan, BackupError> {
        Plan::new(backup, damaged, target, Ids::Consecutive)
    }

    /// Plans a restore without damaged streams. Offsets stay as they are: see [`Plan::renumber`].
    pub(crate) fn new(
        backup: &Backup,
        damaged: &BTreeSet<StreamAddress>,
        target: &Cluster,
        ids: Ids,
    ) -> Result<Plan, BackupError> {
        let needs_whole = !damaged.is_empty() && matches!(ids, Ids::Consecutive);
        let whole = needs_whole.then(|| Plan::new(backup, &BTreeSet::new(), target, Ids::Consecutive)).transpose()?;

        let mut plan = Plan {
            damaged: damaged.clone(),
            whole: whole.map(Arc::new),
            is_provisional: false,
            ..Plan::provisional(backup, target, ids)
        };
        plan.choose()?;
        plan.give_places()?;
        Ok(plan)
    }

    /// The plan for a pass over a backup that still changes. It needs fixed ids, and reads no stream.
    pub(crate) fn provisional(backup: &Backup, target: &Cluster, ids: Ids) -> Plan {
        Plan {
            cluster: target.id,
            data_groups: target.data_groups(),
            groups: (1..=target.data_groups()).map(|group| (GroupId(group), 0)).collect(),
            next_stream: StreamId(backup.next_stream.0 + LOST_IDS),
            skipped: Vec::new(),
            shortened: Vec::new(),
            step_bytes: 2 << 20,
            buckets: BTreeSet::new(),
            backup: backup.clone(),
            damaged: BTreeSet::new(),
            whole: None,
            scratch: Arc::default(),
            new_addresses: Arc::default(),
            old_addresses: Arc::default(),
            renumbering: None,
            ids,
            slots: target.slots.clone(),
            is_provisional: true,
        }
    }

    pub(crate) fn is_copied_ahead(&self) -> bool {
        matches!(self.ids, Ids::Fixed { .. })
    }

    pub(crate) fn is_provisional(&self) -> bool {
        self.is_provisional
    }

    /// Gives the offsets of all streams other incarnation numbers, so that those of lost records are refused. The same
    /// cluster gets the same numbers.
    pub(crate) fn renumber(&mut self) {
        self.renumbering = Some(short(hash(self.cluster.to_string().as_bytes())));
    }

    /// An id of the records that the new packs get. A copy continues only with packs of the same id, so it keeps nothing that
    /// was trimmed or deleted in the meantime. Merges in the old store do not change it. A copy with fixed ids follows its
    /// source, so only another source does.
    pub(crate) fn copy_id(&self, rewind: Option<Rewind>) -> io::Result<u64> {
        let options = format!("{} {} {:?} {rewind:?}", self.backup.cluster, self.cluster, self.renumbering);
        if let Ids::Fixed { stride, source } = &self.ids {
            return Ok(short(hash(format!("{options} {stride} {source}").as_bytes())));
        }

        let describe = |(old, new): (StreamAddress, [u64; 3])| {
            let image = self.backup.record(&self.summary(old)?)?;
            // Copies of a data directory have the same cluster and the same ids, but not the same times.
            Ok(format!(" {old:?} {new:?} {:?} {:?}", image.start()..image.tail(), image.appended()))
        };

        let streams = self.whole().new_addresses.scan(None).map(|entry| entry.and_then(describe));
        hash_pieces([Ok(options)].into_iter().chain(streams)).map(short)
    }

    fn whole(&self) -> &Plan {
        self.whole.as_deref().unwrap_or(self)
    }

    /// The number of restored streams, including deleted ones with forks.
    pub fn streams(&self) -> usize {
        self.groups.values().sum()
    }

    /// The new group and id of a stream of the old cluster; `None` unless it is restored.
    fn address(&self, old: StreamAddress) -> io::Result<Option<StreamAddress>> {
        Ok(self.new_addresses.get(old)?.map(|[group, id, _]| to_address(group, id)))
    }

    /// Where the bytes of a stream of the old cluster go; `None` unless it is restored.
    pub(crate) fn route(&self, old: StreamAddress) -> io::Result<Option<Route>> {
        if let Some(id) = self.ids.of(old).filter(|_| self.is_provisional) {
            let group = |slot: Slot| self.slots.groups()[slot.0 as usize];
            let route = |Summary { slot, offsets, .. }| Route { to: (group(slot), id), offsets, renumbering: None };
            return Ok(self.backup.summary(old)?.map(route));
        }

        let Some([group, id, is_upload]) = self.new_addresses.get(old)? else { return Ok(None) };
        let Summary { offsets, .. } = self.summary(old)?;

        let renumbering = self.renumbering.filter(|_| is_upload == 0);
        let offsets = translate(offsets.start, renumbering)..translate(offsets.end, renumbering);
        Ok(Some(Route { to: to_address(group, id), offsets, renumbering }))
    }

    /// Whether a stream without a route may get one in a later pass.
    pub(crate) fn may_return(&self, old: StreamAddress) -> io::Result<bool> {
        Ok(self.is_provisional && !self.backup.is_removed(old)?)
    }

    /// Whether a copy of a stream from an offset on has bytes that an erasure may concern.
    pub(crate) fn must_scrub(&self, old: StreamAddress, copied_from: Offset) -> io::Result<bool> {
        match self.backup.summary(old)? {
            Some(summary) => Ok(summary.offsets.start > copied_from),
            None => self.backup.is_removed(old),
        }
    }

    /// The address that a stream of the new cluster has in the old one.
    pub(crate) fn old_address(&self, new: StreamAddress) -> io::Result<Option<StreamAddress>> {
        if let Some(old) = self.ids.old_address(new.1) {
            return Ok(Some(old));
        }

        match (self.old_addresses.get(new)?, &self.whole) {
            (Some([group, id]), _) => Ok(Some(to_address(group, id))),
            (None, Some(whole)) => whole.old_address(new),
            (None, None) => Ok(None),
        }
    }

    /// The old addresses of all restored streams.
    pub(crate) fn old_addresses(&self) -> impl Iterator<Item = io::Result<StreamAddress>> + use<> {
        self.new_addresses.scan(None).map(|entry| entry.map(|(old, _)| old))
    }

    /// The name of a restored stream.
    pub(crate) fn key(&self, old: StreamAddress) -> io::Result<StreamKey> {
        self.backup.key(&self.summary(old)?)
    }

    fn summary(&self, old: StreamAddress) -> io::Result<Summary> {
        self.backup.summary(old)?.ok_or(io::ErrorKind::InvalidData.into())
    }

    /// The objects of the backup. Those of a group are in order, and the groups take turns, so that all new groups have work.
    pub(crate) fn objects(&self) -> Vec<Object> {
        let of_groups = self.backup.groups.values().flat_map(|cut| cut.history.objects.iter().enumerate());
        let mut objects: Vec<(usize, &Object)> = of_groups.collect();

        objects.sort_by_key(|(round, _)| *round);
        objects.into_iter().map(|(_, object)| *object).collect()
    }

    /// The streams of a new group by their ids, as packs require, with their old addresses.
    pub(crate) fn images(
        &self,
        group: GroupId,
    ) -> impl Iterator<Item = io::Result<(StreamAddress, StreamMetadata)>> + use<> {
        let plan = self.clone();
        self.old_addresses.scan(Some(group)).map(move |entry| {
            let ((_, id), [old_group, old_id]) = entry?;
            let old = to_address(old_group, old_id);
            Ok((old, plan.connected(old, id)?))
        })
    }

    /// Gives a stream the offsets that it has in the new cluster.
    fn renumbered(&self, mut image: StreamMetadata) -> StreamMetadata {
        if let Some(random) = self.renumbering.filter(|_| !image.key().name.is_companion()) {
            image.renumber(random);
        }
        image
    }

    fn give_places(&mut self) -> io::Result<()> {
        let first = self.next_stream.0;
        let after_groups = (GroupId(self.backup.data_groups() + 1), StreamId(0));
        let mut taken = self.whole().groups.clone();
        let most_taken = taken.values().max().map_or(0, |most| *most as u64);
        let mut next = self.ids.of(after_groups).map_or(first + most_taken, |id| id.0);

        for stream in self.backup.summaries() {
            let (old @ (old_group, old_id), summary) = stream?;
            if !self.is_restored(old, &summary)? {
                continue;
            }
            let key = self.backup.key(&summary)?;
            let group = self.slots.group_of(&key);
            *self.groups.entry(group).or_default() += 1;

            let known = self.whole.as_ref().map(|whole| whole.address(old)).transpose()?.flatten();
            let id = self.ids.of(old).or(known.map(|(_, id)| id)).unwrap_or_else(|| {
                let taken = taken.entry(group).or_default();
                *taken += 1;
                StreamId(first + *taken as u64 - 1)
            });

            next = next.max(id.0 + 1);
            self.new_addresses.put(old, [group.0.into(), id.0, key.name.is_companion().into()])?;
            self.old_addresses.put((group, id), [old_group.0.into(), old_id.0])?;
            self.buckets.insert(key.bucket);
        }
        // The new incarnation numbers begin half a round after those of the old cluster, so the first new streams
        // share none with recent or lost streams.
        let half = first - LOST_IDS + ROUND / 2;
        self.next_stream = StreamId(next + (half + ROUND - next % ROUND) % ROUND);
        Ok(())
    }

    /// A stream with its new id, the new ids of its source and its forks, and its chosen snapshots.
    fn connected(&self, old: StreamAddress, id: StreamId) -> io::Result<StreamMetadata> {
        let mut image = self.backup.stream(old)?.ok_or(io::ErrorKind::InvalidData)?;
        let source = image.fork().map(|link| self.backup.source(link)).transpose()?.flatten();
        if let Some((_, source)) =
            source.map(|(group, source)| self.address((group, source.id()))).transpose()?.flatten()
        {
            image.set_source(source);
        }
        let mut forks = Vec::new();
        for fork in self
            .scratch
            .has(SOURCE, &address_key(old))?
            .then(|| self.scratch.scan(FORK, &address_key(old)))
            .into_iter()
            .flatten()
        {
            let fork = address_of(&fork?.0)?;
            forks.extend(self.address(fork)?.map(|(_, id)| id).zip(self.backup.stream(fork)?));
        }
        image.set_forks(forks.into_iter());
        if image.fork().is_some()
            && let Some(begin) = self.scratch.get(BEGINNING, &address_key(old))?
        {
            let begin = begin.first_chunk().ok_or(io::ErrorKind::InvalidData)?;
            image.trim(Offset(u64::from_be_bytes(*begin)));
        }
        image.set_snapshots(&Vec::from_iter(self.snapshots(&image)?.into_iter().map(|(upload, _)| upload)));
        if image.key().name.is_companion() {
            image.make_permanent();
        } else {
            image.record_former();
        }
        image.relocate(id, 0);
        Ok(self.renumbered(image))
    }
}

fn translate(offset: Offset, renumbering: Option<u64>) -> Offset {
    renumbering.map_or(offset, |random| StreamMetadata::renumbered_offset(offset, random))
}

fn to_address(group: u64, id: u64) -> StreamAddress {
    (GroupId(group as u32), StreamId(id))
}

fn short(hash: [u8; 32]) -> u64 {
    hash.first_chunk().map_or(0, |bytes| u64::from_le_bytes(*bytes))
}
