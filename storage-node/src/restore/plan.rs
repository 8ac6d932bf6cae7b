//! Assigns the streams of a backup to the groups of a new cluster, and finds those that cannot be restored. Pure.

use std::collections::{BTreeMap, BTreeSet};

use ursula_cold::pack::hash;
use ursula_common::cluster::Cluster;
use ursula_common::placement::SlotTable;
use ursula_common::verb::{ForkLink, Incarnation};
use ursula_common::{ClusterId, FeatureLevel, GroupId, Offset, StreamId, StreamKey};
use ursula_stream_core::StreamMetadata;

use super::Backup;

/// Ids that stay unused, for lost streams that are newer than the newest pack: clients may remember them.
const LOST_IDS: u64 = 1 << 20;

/// The number of incarnation numbers in offsets.
const ROUND: u64 = Offset::NUMBERS - 1;

/// A stream of the old cluster.
pub(super) type Place = (GroupId, StreamId);

/// The plan of a restore.
#[derive(Debug, Clone)]
pub struct Plan {
    /// The new cluster.
    pub cluster: ClusterId,
    /// The number of groups with streams.
    pub data_groups: u32,
    /// The streams of each new group, with their new ids.
    pub groups: BTreeMap<GroupId, Vec<StreamMetadata>>,
    /// The first id for streams that are created after the restore.
    pub next_stream: StreamId,
    /// Streams that cannot be restored.
    pub skipped: Vec<SkippedStream>,
    /// The new group and id of each restored stream.
    pub(super) places: BTreeMap<Place, Place>,
    /// The feature level of the new cluster.
    level: FeatureLevel,
    /// See [`Plan::renumber`].
    is_renumbered: bool,
}

/// A stream that cannot be restored.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SkippedStream {
    /// The group in the old cluster.
    pub group: GroupId,
    /// The stream.
    pub key: StreamKey,
    /// The reason.
    pub why: String,
}

impl Plan {
    /// Plans a restore without damaged streams. Offsets stay as they are: see [`Plan::renumber`].
    pub fn new(backup: &Backup, damaged: &BTreeSet<(GroupId, StreamId)>, target: &Cluster) -> Plan {
        let mut plan = Plan {
            cluster: target.id,
            data_groups: target.data_groups(),
            groups: (1..=target.data_groups()).map(|group| (GroupId(group), Vec::new())).collect(),
            next_stream: StreamId(backup.next_stream.0 + LOST_IDS),
            skipped: Vec::new(),
            places: BTreeMap::new(),
            level: target.feature_level,
            is_renumbered: false,
        };
        let mut kept = plan.choose(backup, damaged);
        let snapshots = choose_snapshots(&mut kept);
        plan.give_places(&kept, &target.slots);
        plan.connect(&kept, &snapshots);
        plan
    }

    /// Gives the offsets of all streams other incarnation numbers, so that those of lost records are refused. The same
    /// cluster gets the same numbers.
    ///
    /// # Panics
    /// If the new cluster has no feature level: its nodes would refuse the offsets of restored records, too.
    pub fn renumber(&mut self) {
        assert!(self.level >= FeatureLevel::FIRST, "invariant: all nodes know former offsets");
        self.is_renumbered = true;
        let random = short_hash(&self.cluster.to_string());
        let images = self.groups.values_mut().flatten();
        images.filter(|image| !image.key().name.is_companion()).for_each(|image| image.renumber(random));
    }

    /// An id of the plan: the same for the same plan, so that an interrupted run can continue.
    pub fn import(&self, backup: &Backup) -> u64 {
        let mut text = format!("{} {}", backup.cluster, self.cluster);
        for (group, cut) in &backup.groups {
            let newest = cut.history.objects.last().map(|object| object.head.id);
            text += &format!(" {group} {newest:?}");
        }
        for (from, to) in &self.places {
            text += &format!(" {from:?} {to:?}");
        }
        if self.is_renumbered {
            text += " renumbered";
        }
        short_hash(&text)
    }

    /// The number of restored streams, including deleted ones with forks.
    pub fn streams(&self) -> usize {
        self.places.len()
    }

    /// Whether the plan has a stream of the old cluster.
    pub fn restores(&self, group: GroupId, stream: StreamId) -> bool {
        self.places.contains_key(&(group, stream))
    }

    /// Chooses the streams to restore, by old group and id. Forks need their source.
    fn choose<'a>(
        &mut self,
        backup: &'a Backup,
        damaged: &BTreeSet<(GroupId, StreamId)>,
    ) -> BTreeMap<Place, &'a StreamMetadata> {
        let all = backup
            .groups
            .iter()
            .flat_map(|(group, cut)| cut.streams.iter().map(move |(id, image)| ((*group, *id), image)));
        let (bad, good): (Vec<_>, Vec<_>) = all.partition(|(place, _)| damaged.contains(place));
        for ((group, _), image) in bad {
            self.skip(group, image, "bytes of it are damaged or missing".to_owned());
        }
        let depth = |image: &StreamMetadata| image.fork().map_or(0, |link| link.depth);
        let mut good: Vec<(Place, &StreamMetadata)> = good;
        good.sort_by_key(|(_, image)| depth(image));
        let mut sources: BTreeMap<Incarnation, &StreamMetadata> = BTreeMap::new();
        let mut kept: BTreeMap<Place, &StreamMetadata> = BTreeMap::new();
        for (place, image) in &good {
            let link = image.fork();
            let source = link.and_then(|link| sources.get(&link.incarnation()));
            match (link, source) {
                (Some(link), None) => {
                    self.skip(place.0, image, format!("it is a fork of {}, which is not restored", link.source));
                }
                (Some(ForkLink { at, source: name, .. }), Some(source)) if source.tail() < *at => {
                    let why = format!("it is a fork of {name} at {at}, which is restored up to {}", source.tail());
                    self.skip(place.0, image, why);
                }
                _ => {
                    sources.insert(image.incarnation(), image);
                    kept.insert(*place, image);
                }
            }
        }
        // Deleted streams without restored forks are left out, forks of forks first.
        let mut needed: BTreeSet<Incarnation> = BTreeSet::new();
        for (place, image) in good.iter().rev().filter(|(place, _)| kept.contains_key(place)).collect::<Vec<_>>() {
            match image.is_live() || needed.contains(&image.incarnation()) {
                true => needed.extend(image.fork().map(ForkLink::incarnation)),
                false => drop(kept.remove(place)),
            }
        }
        kept
    }

    fn skip(&mut self, group: GroupId, image: &StreamMetadata, why: String) {
        // Only forks could read a hidden stream.
        if image.is_live() {
            self.skipped.push(SkippedStream { group, key: image.key().clone(), why });
        }
    }

    fn give_places(&mut self, kept: &BTreeMap<Place, &StreamMetadata>, slots: &SlotTable) {
        let first = self.next_stream.0;
        let mut next: BTreeMap<GroupId, u64> = BTreeMap::new();
        for (place, image) in kept {
            let group = slots.group_of(image.key());
            let next = next.entry(group).or_insert(first);
            self.places.insert(*place, (group, StreamId(*next)));
            *next += 1;
        }
        // The new incarnation numbers begin half a round after those of the old cluster, so the first new streams
        // share none with recent or lost streams.
        let next = next.values().copied().max().unwrap_or(first);
        let half = first - LOST_IDS + ROUND / 2;
        self.next_stream = StreamId(next + (half + ROUND - next % ROUND) % ROUND);
    }

    /// Assigns new ids, updates the links between forks and sources, and sets the chosen snapshots.
    fn connect(&mut self, kept: &BTreeMap<Place, &StreamMetadata>, snapshots: &BTreeMap<Place, Vec<u64>>) {
        let ids: BTreeMap<Incarnation, StreamId> =
            kept.iter().filter_map(|(place, image)| Some((image.incarnation(), self.places.get(place)?.1))).collect();
        let mut forks: BTreeMap<Incarnation, Vec<_>> = BTreeMap::new();
        for image in kept.values() {
            if let (Some(link), Some(id)) = (image.fork(), ids.get(&image.incarnation())) {
                forks.entry(link.incarnation()).or_default().push((*id, *image));
            }
        }
        for (place, image) in kept {
            let Some((group, id)) = self.places.get(place) else { continue };
            let mut new = (*image).clone();
            if let Some(source) = image.fork().and_then(|link| ids.get(&link.incarnation())) {
                new.set_source(*source);
            }
            new.set_forks(forks.remove(&image.incarnation()).unwrap_or_default().into_iter());
            new.set_snapshots(snapshots.get(place).map_or(&[], Vec::as_slice));
            if new.key().name.is_companion() {
                new.make_permanent();
            } else if self.level >= FeatureLevel::FIRST {
                new.record_former();
            }
            new.relocate(*id, 0);
            self.groups.entry(*group).or_default().push(new);
        }
        // Sorted by id, as packs require.
        self.groups.values_mut().for_each(|images| images.sort_by_key(StreamMetadata::id));
    }
}

fn short_hash(text: &str) -> u64 {
    hash(text.as_bytes()).first_chunk().map_or(0, |bytes| u64::from_le_bytes(*bytes))
}

/// Chooses the complete snapshots of each stream: stream and snapshots were offloaded at different moments. Drops uploads
/// that are no snapshot then.
fn choose_snapshots(kept: &mut BTreeMap<Place, &StreamMetadata>) -> BTreeMap<Place, Vec<u64>> {
    let is_upload = |image: &StreamMetadata| image.key().name.is_companion();
    let uploads = kept.values().filter(|image| is_upload(image)).map(|image| (image.key(), *image));
    let uploads: BTreeMap<&StreamKey, &StreamMetadata> = uploads.collect();
    let is_whole = |key: StreamKey, bytes| uploads.get(&key).is_some_and(|upload| upload.is_whole(bytes));
    let (mut chosen, mut named) = (BTreeMap::new(), BTreeSet::new());
    for (place, image) in kept.iter() {
        let companion = |upload| image.key().companion(upload);
        let uploads = image.restorable_snapshots(|upload, bytes| is_whole(companion(upload), bytes));
        named.extend(uploads.iter().map(|upload| companion(*upload)));
        if !uploads.is_empty() {
            chosen.insert(*place, uploads);
        }
    }
    kept.retain(|_, image| !is_upload(image) || named.contains(image.key()));
    chosen
}
