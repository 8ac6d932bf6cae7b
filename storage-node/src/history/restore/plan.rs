//! Assigns the streams of a backup to the groups of a new cluster, and finds those that cannot be restored.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::ops::Range;
use std::sync::Arc;

use ursula_cold::history::Object;
use ursula_cold::pack::{Version, hash, hash_pieces};
use ursula_common::cluster::Cluster;
use ursula_common::placement::SlotTable;
use ursula_common::verb::ForkLink;
use ursula_common::{BucketName, ClusterId, FeatureLevel, GroupId, Offset, StreamId, StreamKey};
use ursula_stream_core::StreamMetadata;

use super::future_times::Rewind;
use super::place_map::PlaceMap;
use super::scratch::{Place, Scratch, place_key, place_of};
use super::streams::Summary;
use super::{Backup, BackupError};

/// Ids that stay unused, for lost streams that are newer than the newest pack: clients may remember them.
const LOST_IDS: u64 = 1 << 20;

/// The number of incarnation numbers in offsets.
const ROUND: u64 = Offset::NUMBERS - 1;

/// Kinds of keys, which begin with an old place: whether a fork can be restored; a restored fork, after the place of its source; a source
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
    /// The size of a step of the import. It must fit into a record of the log.
    pub step_bytes: usize,
    /// The buckets with restored streams.
    pub(super) buckets: BTreeSet<BucketName>,
    /// The size of the records of the restored streams.
    payload_bytes: u64,
    backup: Backup,
    damaged: BTreeSet<Place>,
    scratch: Arc<Scratch>,
    /// For the old place of each restored stream: its new group, its new id, and 1 if it is an upload.
    new_places: Arc<PlaceMap<3>>,
    /// For each new place: the old group and id.
    old_places: Arc<PlaceMap<2>>,
    /// The feature level of the new cluster.
    level: FeatureLevel,
    /// The random number of [`Plan::renumber`].
    renumbering: Option<u64>,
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
pub(super) struct Route {
    pub(super) to: Place,
    /// The offsets in the new cluster whose bytes packs must have.
    pub(super) offsets: Range<Offset>,
    renumbering: Option<u64>,
}

impl Route {
    /// What an offset of the stream becomes.
    pub(super) fn translate(&self, offset: Offset) -> Offset {
        translate(offset, self.renumbering)
    }
}

impl Plan {
    /// Plans a restore without damaged streams. Offsets stay as they are: see [`Plan::renumber`].
    ///
    /// # Errors
    /// If a temporary file fails.
    pub fn new(
        backup: &Backup,
        damaged: &BTreeSet<(GroupId, StreamId)>,
        target: &Cluster,
    ) -> Result<Plan, BackupError> {
        let mut plan = Plan {
            cluster: target.id,
            data_groups: target.data_groups(),
            groups: (1..=target.data_groups()).map(|group| (GroupId(group), 0)).collect(),
            next_stream: StreamId(backup.next_stream.0 + LOST_IDS),
            skipped: Vec::new(),
            shortened: Vec::new(),
            step_bytes: 2 << 20,
            buckets: BTreeSet::new(),
            payload_bytes: 0,
            backup: backup.clone(),
            damaged: damaged.clone(),
            scratch: Arc::default(),
            new_places: Arc::default(),
            old_places: Arc::default(),
            level: target.feature_level,
            renumbering: None,
        };
        plan.choose()?;
        plan.give_places(&target.slots)?;
        Ok(plan)
    }

    /// Gives the offsets of all streams other incarnation numbers, so that those of lost records are refused. The same
    /// cluster gets the same numbers.
    ///
    /// # Panics
    /// If the new cluster has no feature level: its nodes would refuse the offsets of restored records, too.
    pub fn renumber(&mut self) {
        assert!(self.level >= FeatureLevel::FIRST, "invariant: all nodes know former offsets");
        self.renumbering = Some(short(hash(self.cluster.to_string().as_bytes())));
    }

    /// An id of the plan: the same for the same plan, so that an interrupted run can continue.
    ///
    /// # Errors
    /// If a temporary file fails.
    pub fn import(&self) -> Result<u64, BackupError> {
        let mut text = format!("{} {}", self.backup.cluster, self.cluster);
        for (group, cut) in &self.backup.groups {
            let newest = cut.history.objects.last().map(|object| object.head.id);
            text += &format!(" {group} {newest:?}");
        }
        let pair = |(old, [group, id, _]): (Place, [u64; 3])| format!(" {old:?} {:?}", to_place(group, id));
        let places = self.new_places.scan(None).map(|entry| entry.map(pair));
        let end = self.renumbering.map(|_| Ok(" renumbered".to_owned()));
        Ok(short(hash_pieces([Ok(text)].into_iter().chain(places).chain(end))?))
    }

    /// An id of the records that the new packs get. A copy continues only with packs of the same id, so it keeps nothing that
    /// was trimmed or deleted in the meantime. Merges in the old store do not change it.
    pub(super) fn copy_id(&self, rewind: Option<Rewind>) -> io::Result<u64> {
        let options = format!("{} {} {:?} {rewind:?}", self.backup.cluster, self.cluster, self.renumbering);
        let describe = |(old, new): (Place, [u64; 3])| {
            let image = self.backup.record(&self.summary(old)?)?;
            // Copies of a data directory have the same cluster and the same ids, but not the same times.
            Ok(format!(" {old:?} {new:?} {:?} {:?}", image.start()..image.tail(), image.appended()))
        };

        let streams = self.new_places.scan(None).map(|entry| entry.and_then(describe));
        hash_pieces([Ok(options)].into_iter().chain(streams)).map(short)
    }

    /// The number of restored streams, including deleted ones with forks.
    pub fn streams(&self) -> usize {
        self.groups.values().sum()
    }

    /// The size of all records, if the backup is compressed and the new cluster cannot store them that way.
    pub fn expanded_bytes(&self) -> Option<u64> {
        (self.backup.is_compressed && self.pack_version() < Version::V3).then_some(self.payload_bytes)
    }

    /// The feature level of the new cluster.
    pub(super) fn feature_level(&self) -> FeatureLevel {
        self.level
    }

    /// The newest format that the level of the new cluster allows. A level never falls, and that of a new cluster rises
    /// from none to its final one in a single step.
    pub(super) fn pack_version(&self) -> Version {
        if self.level >= FeatureLevel::UPKEEP { Version::V3 } else { Version::V2 }
    }

    /// The new group and id of a stream of the old cluster; `None` unless it is restored.
    fn place(&self, old: Place) -> io::Result<Option<Place>> {
        Ok(self.new_places.get(old)?.map(|[group, id, _]| to_place(group, id)))
    }

    /// Where the bytes of a stream of the old cluster go; `None` unless it is restored.
    pub(super) fn route(&self, old: Place) -> io::Result<Option<Route>> {
        let Some([group, id, is_upload]) = self.new_places.get(old)? else { return Ok(None) };
        let Summary { offsets, .. } = self.summary(old)?;

        let renumbering = self.renumbering.filter(|_| is_upload == 0);
        let offsets = translate(offsets.start, renumbering)..translate(offsets.end, renumbering);
        Ok(Some(Route { to: to_place(group, id), offsets, renumbering }))
    }

    /// The old places of all restored streams.
    pub(super) fn old_places(&self) -> impl Iterator<Item = io::Result<Place>> + use<> {
        self.new_places.scan(None).map(|entry| entry.map(|(old, _)| old))
    }

    /// The name of a restored stream.
    pub(super) fn key(&self, old: Place) -> io::Result<StreamKey> {
        self.backup.key(&self.summary(old)?)
    }

    fn summary(&self, old: Place) -> io::Result<Summary> {
        self.backup.summary(old)?.ok_or(io::ErrorKind::InvalidData.into())
    }

    /// The objects of the backup. Those of a group are in order, and the groups take turns, so that all new groups have work.
    pub(super) fn objects(&self) -> Vec<Object> {
        let of_groups = self.backup.groups.values().flat_map(|cut| cut.history.objects.iter().enumerate());
        let mut objects: Vec<(usize, &Object)> = of_groups.collect();

        objects.sort_by_key(|(turn, _)| *turn);
        objects.into_iter().map(|(_, object)| *object).collect()
    }

    /// The streams of a new group by their ids, as packs require.
    pub(super) fn images(&self, group: GroupId) -> impl Iterator<Item = io::Result<StreamMetadata>> {
        self.old_places.scan(Some(group)).map(|entry| {
            let ((_, id), [old_group, old_id]) = entry?;
            self.connected(to_place(old_group, old_id), id)
        })
    }

    /// Gives a stream the offsets that it has in the new cluster.
    fn renumbered(&self, mut image: StreamMetadata) -> StreamMetadata {
        if let Some(random) = self.renumbering.filter(|_| !image.key().name.is_companion()) {
            image.renumber(random);
        }
        image
    }

    /// Notes what the live streams need, and which of them cannot be restored. Only forks could read a hidden one.
    fn choose(&mut self) -> io::Result<()> {
        let mut skipped = Vec::new();
        for stream in self.backup.summaries() {
            let (place @ (group, _), summary) = stream?;
            if summary.is_independent && !self.damaged.contains(&place) {
                continue;
            }
            let image = self.backup.record(&summary)?;
            match self.obstacle(group, &image)? {
                _ if !image.is_live() => {}
                Some(why) => {
                    let order = (!self.damaged.contains(&(group, image.id()))).then(|| depth(&image));
                    skipped.push((order, SkippedStream { group, key: image.key().clone(), why }));
                }
                None => {
                    self.shorten(group, &image)?;
                    self.note_needs((group, image))?;
                }
            }
        }
        // The causes come before their consequences.
        skipped.sort_by_key(|(order, _)| *order);
        self.skipped = skipped.into_iter().map(|(_, skipped)| skipped).collect();
        Ok(())
    }

    /// Why a stream cannot be restored. Forks need their source.
    fn obstacle(&self, group: GroupId, image: &StreamMetadata) -> io::Result<Option<String>> {
        if self.damaged.contains(&(group, image.id())) {
            return Ok(Some("bytes of it are damaged or missing".to_owned()));
        }
        let Some(link @ ForkLink { at, source: name, .. }) = image.fork() else { return Ok(None) };
        let source = self.backup.source(link)?.filter(|(_, source)| depth(source) < link.depth);
        Ok(match source {
            Some((group, source)) if self.is_restorable(group, &source)? => (source.tail() < *at)
                .then(|| format!("it is a fork of {name} at {at}, which is restored up to {}", source.tail())),
            Some(_) | None => Some(format!("it is a fork of {name}, which is not restored")),
        })
    }

    /// Remembers the answer for forks, so that a chain is followed once.
    fn is_restorable(&self, group: GroupId, image: &StreamMetadata) -> io::Result<bool> {
        let key = place_key((group, image.id()));
        if image.fork().is_none() {
            return Ok(self.obstacle(group, image)?.is_none());
        }
        if let Some(known) = self.scratch.get(IS_RESTORABLE, &key)? {
            return Ok(known == [1]);
        }
        let is_restorable = self.obstacle(group, image)?.is_none();
        self.scratch.put(IS_RESTORABLE, &key, &[is_restorable.into()]).map(|()| is_restorable)
    }

    /// Notes where a restorable fork must begin, if its sources lack what it has inherited. Groups offload at different moments,
    /// so packs can have a fork whose deletion has already released its source. Restores up to 0.4.0 left such forks, too.
    fn shorten(&mut self, group: GroupId, image: &StreamMetadata) -> io::Result<()> {
        let (mut begin, mut end) = (image.earliest(), image.tail());
        let mut next = image.fork().cloned();
        while let Some(link) = next.filter(|link| begin < link.at) {
            let (_, source) = self.backup.source(&link)?.ok_or(io::ErrorKind::InvalidData)?;
            end = end.min(link.at);
            begin = begin.max(source.first_needed().min(end));
            next = source.fork().cloned();
        }
        if begin == image.earliest() {
            return Ok(());
        }

        let why =
            format!("it is a fork, and its sources no longer have its first {} bytes", begin.0 - image.earliest().0);
        self.shortened.push(SkippedStream { group, key: image.key().clone(), why });
        self.scratch.put(BEGINNING, &place_key((group, image.id())), &begin.0.to_be_bytes())
    }

    /// Notes the snapshots of a restored stream, and its sources as far as they are not noted yet.
    fn note_needs(&self, (mut group, mut image): (GroupId, StreamMetadata)) -> io::Result<()> {
        for (_, upload) in self.snapshots(&image)? {
            self.scratch.put(SNAPSHOT, &place_key(upload), &[])?;
        }
        while let Some((source_group, source)) =
            image.fork().map(|link| self.backup.source(link)).transpose()?.flatten()
        {
            let source_key = place_key((source_group, source.id()));
            self.scratch.put(FORK, &[&source_key[..], &place_key((group, image.id()))].concat(), &[])?;
            if self.scratch.has(SOURCE, &source_key)? {
                break;
            }
            self.scratch.put(SOURCE, &source_key, &[])?;
            (group, image) = (source_group, source);
        }
        Ok(())
    }

    /// The complete snapshots of a stream, with the places of their uploads: both were offloaded at different moments.
    fn snapshots(&self, image: &StreamMetadata) -> io::Result<Vec<(u64, Place)>> {
        let mut whole = self.backup.whole_uploads(image)?;
        whole.retain(|_, (group, upload)| !self.damaged.contains(&(*group, upload.id())));
        let chosen = image.restorable_snapshots(|upload, _| whole.contains_key(&upload));
        Ok(chosen.into_iter().map(|upload| (upload, (whole[&upload].0, whole[&upload].1.id()))).collect())
    }

    /// Leaves out deleted streams without restored forks, and uploads that are no snapshot.
    fn is_restored(&self, old: Place, summary: &Summary) -> io::Result<bool> {
        if summary.is_independent {
            return Ok(!self.damaged.contains(&old));
        }
        let image = self.backup.record(summary)?;
        match image.key().name.is_companion() {
            true => self.scratch.has(SNAPSHOT, &place_key(old)),
            false if image.is_live() => self.is_restorable(old.0, &image),
            false => self.scratch.has(SOURCE, &place_key(old)),
        }
    }

    fn give_places(&mut self, slots: &SlotTable) -> io::Result<()> {
        let first = self.next_stream.0;
        for stream in self.backup.summaries() {
            let (old @ (old_group, old_id), summary) = stream?;
            if !self.is_restored(old, &summary)? {
                continue;
            }
            let key = self.backup.key(&summary)?;
            let group = slots.group_of(&key);
            let count = self.groups.entry(group).or_default();
            let id = StreamId(first + *count as u64);
            *count += 1;
            self.payload_bytes += summary.offsets.end.0.saturating_sub(summary.offsets.start.0);
            self.new_places.put(old, [group.0.into(), id.0, key.name.is_companion().into()])?;
            self.old_places.put((group, id), [old_group.0.into(), old_id.0])?;
            self.buckets.insert(key.bucket);
        }
        // The new incarnation numbers begin half a round after those of the old cluster, so the first new streams
        // share none with recent or lost streams.
        let next = first + self.groups.values().copied().max().unwrap_or_default() as u64;
        let half = first - LOST_IDS + ROUND / 2;
        self.next_stream = StreamId(next + (half + ROUND - next % ROUND) % ROUND);
        Ok(())
    }

    /// A stream with its new id, the new ids of its source and its forks, and its chosen snapshots.
    fn connected(&self, old: Place, id: StreamId) -> io::Result<StreamMetadata> {
        let mut image = self.backup.stream(old)?.ok_or(io::ErrorKind::InvalidData)?;
        let source = image.fork().map(|link| self.backup.source(link)).transpose()?.flatten();
        if let Some((_, source)) = source.map(|(group, source)| self.place((group, source.id()))).transpose()?.flatten()
        {
            image.set_source(source);
        }
        let mut forks = Vec::new();
        for fork in self
            .scratch
            .has(SOURCE, &place_key(old))?
            .then(|| self.scratch.scan(FORK, &place_key(old)))
            .into_iter()
            .flatten()
        {
            let fork = place_of(&fork?.0)?;
            forks.extend(self.place(fork)?.map(|(_, id)| id).zip(self.backup.stream(fork)?));
        }
        image.set_forks(forks.into_iter());
        if image.fork().is_some()
            && let Some(begin) = self.scratch.get(BEGINNING, &place_key(old))?
        {
            let begin = begin.first_chunk().ok_or(io::ErrorKind::InvalidData)?;
            image.trim(Offset(u64::from_be_bytes(*begin)));
        }
        image.set_snapshots(&Vec::from_iter(self.snapshots(&image)?.into_iter().map(|(upload, _)| upload)));
        if image.key().name.is_companion() {
            image.make_permanent();
        } else if self.level >= FeatureLevel::FIRST {
            image.record_former();
        }
        // Only keys are left here. They need feature level 3, like the timers themselves.
        if self.level < FeatureLevel::UPKEEP {
            assert!(image.timers().is_empty(), "invariant: pending timers are restored only with their feature level");
            image.forget_timers();
        }
        image.relocate(id, 0);
        Ok(self.renumbered(image))
    }
}

fn translate(offset: Offset, renumbering: Option<u64>) -> Offset {
    renumbering.map_or(offset, |random| StreamMetadata::renumbered_offset(offset, random))
}

fn to_place(group: u64, id: u64) -> Place {
    (GroupId(group as u32), StreamId(id))
}

fn depth(image: &StreamMetadata) -> u32 {
    image.fork().map_or(0, |link| link.depth)
}

fn short(hash: [u8; 32]) -> u64 {
    hash.first_chunk().map_or(0, |bytes| u64::from_le_bytes(*bytes))
}
