//! What the packs of a cluster say about its streams, without their bytes.

mod extract;
mod follow;
mod point;
pub(crate) mod scan;
mod split;
pub(crate) mod streams;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use bytes::Bytes;
use futures_util::{StreamExt, stream};
use ursula_cold::history::{Heads, History, Object};
use ursula_cold::pack::{Pack, PackId};
use ursula_cold::store::{Store, StoreError};
use ursula_common::cluster::Cluster;
use ursula_common::verb::{Ack, BucketSettings};
use ursula_common::{BucketName, ClusterId, FeatureLevel, GroupId, Millis, StreamId};
use ursula_storage_node::NodeConfig;
use ursula_stream_core::PackMetadata;

use crate::error::BackupError;
use crate::store::Location;
pub use extract::{ExtractError, Extraction};
pub use scan::{MissingBytes, Objects, Scan, Tracker};
pub use split::Split;
use streams::{Catalogue, ObjectId, Shrunk};

/// The most objects whose records are read concurrently.
const READS_MAX: usize = 8;

/// What a restore copies from.
#[derive(Debug, Clone)]
pub struct Source {
    /// The store of the old cluster.
    pub store: Arc<dyn Store>,
    /// Its URL. A copy that is made ahead continues only from the same one.
    pub url: String,
    /// Its content.
    pub backup: Backup,
    /// The streams that are left out, because bytes of them are missing.
    pub damaged: BTreeSet<(GroupId, StreamId)>,
}

/// Damage in a store.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Damage {
    /// The group.
    pub group: GroupId,
    /// The first and the last affected pack.
    pub packs: (u64, u64),
    /// The damage and the object.
    pub what: String,
}

/// The packs of one group.
#[derive(Debug, Clone, Default)]
pub struct GroupCut {
    /// The chain of its packs.
    pub history: History,
    /// The number of its streams.
    pub streams: usize,
    /// Whether its writes were stopped when its newest pack was made.
    pub writes_stopped: bool,
    /// Whether its packs have everything that was acknowledged before that stop.
    is_final: bool,
    /// The id of its next stream when its newest pack was made.
    next_stream: StreamId,
}

/// The packs of a cluster.
#[derive(Debug, Clone)]
pub struct Backup {
    /// The cluster.
    pub cluster: ClusterId,
    /// Its groups, including the meta group if it has packs.
    pub groups: BTreeMap<GroupId, GroupCut>,
    /// Its buckets, according to the newest pack of the meta group that has them.
    pub buckets: BTreeMap<BucketName, BucketSettings>,
    /// The number of that pack.
    buckets_pack: u64,
    /// Buckets with `Bucket-Ack: offloaded` in any pack of another group.
    offloaded: BTreeSet<BucketName>,
    /// All stream ids in packs are lower.
    pub next_stream: StreamId,
    /// Whether the offsets of a stream have a check.
    has_checks: bool,
    /// When the last stream was created or appended to.
    pub(crate) last_commit: Millis,
    /// Missing packs and unreadable records. What only they contained is lost.
    pub damages: Vec<Damage>,
    /// Whether the store is the destination of a restore that has not written all its packs. Then it is no backup.
    pub is_unfinished_copy: bool,
    /// If compaction has removed the state of the wanted time: the next time that may have it.
    next_point: Option<Millis>,
    /// Its nodes, groups and feature level, according to the newest pack of the meta group.
    layout: Option<Arc<Cluster>>,
    /// Its streams: see `source/streams.rs`.
    catalogue: Arc<Catalogue>,
    heads: Heads,
    /// The objects whose metadata the catalogue has.
    read_objects: BTreeMap<(GroupId, ObjectId), PackId>,
}

/// How far [`Backup::read_counting`] has come.
#[derive(Debug, Default)]
pub struct ReadCounts {
    opened: AtomicU64,
    metadata: AtomicU64,
}

impl ReadCounts {
    /// A line for the operator.
    pub fn line(&self) -> String {
        let opened = self.opened.load(Ordering::Relaxed);
        let metadata = self.metadata.load(Ordering::Relaxed);
        format!("opened {opened} objects, and read the metadata of {metadata}")
    }
}

impl Backup {
    /// Reads everything except the bytes of streams, optionally as of a time.
    ///
    /// # Errors
    /// If the store fails. Damage is part of the result.
    pub async fn read(store: &Arc<dyn Store>, cluster: ClusterId, at: Option<Millis>) -> Result<Backup, BackupError> {
        Backup::read_counting(store, cluster, at, &ReadCounts::default()).await
    }

    /// The same, with counts for a display of progress.
    ///
    /// # Errors
    /// If the store fails.
    pub async fn read_counting(
        store: &Arc<dyn Store>,
        cluster: ClusterId,
        at: Option<Millis>,
        counts: &ReadCounts,
    ) -> Result<Backup, BackupError> {
        Backup::read_with(Heads::default(), store, cluster, at, counts).await
    }

    async fn read_with(
        heads: Heads,
        store: &Arc<dyn Store>,
        cluster: ClusterId,
        at: Option<Millis>,
        counts: &ReadCounts,
    ) -> Result<Backup, BackupError> {
        let mut backup = Backup {
            cluster,
            groups: BTreeMap::new(),
            buckets: BTreeMap::new(),
            buckets_pack: 0,
            offloaded: BTreeSet::new(),
            next_stream: StreamId(1),
            has_checks: false,
            last_commit: Millis(0),
            damages: Vec::new(),
            is_unfinished_copy: false,
            next_point: None,
            catalogue: Arc::default(),
            layout: None,
            heads,
            read_objects: BTreeMap::new(),
        };

        for (group, history) in backup.heads.read(store, cluster, at, &counts.opened).await? {
            let next_stream = backup.read_group(&**store, group, &history, counts, &mut |_| Ok(())).await?;
            if let Some(at) = at {
                let next = backup.next_point(&**store, (group, next_stream), &history, at).await?;
                backup.next_point = backup.next_point.max(next);
            }
            if at.is_none() || !history.objects.is_empty() || !history.missing.is_empty() {
                backup.groups.entry(group).or_default().history = history;
            }
        }
        Ok(backup)
    }

    /// Reads the metadata of a chain, as far as that is not known. The streams with ids below the result existed when its newest
    /// pack was made, or before.
    async fn read_group(
        &mut self,
        store: &dyn Store,
        group: GroupId,
        history: &History,
        counts: &ReadCounts,
        shrunk: Shrunk<'_>,
    ) -> Result<StreamId, BackupError> {
        for missing in &history.missing {
            self.damages.push(Damage { group, packs: (missing.first, missing.last), what: missing.why.clone() });
        }

        let is_unread = |object: &&Object| !self.has_read(group, ObjectId::of(object.head.id));
        let newest_first: Vec<Object> = history.objects.iter().rev().filter(is_unread).copied().collect();
        // Otherwise all of them are older than what is known.
        let mut is_newest = newest_first.first() == history.objects.last();

        let read = |object: Object| async move { (object.head.id, metadata(store, &object).await) };
        let mut all = stream::iter(newest_first).map(read).buffered(READS_MAX);
        let mut next_stream = StreamId(0);
        while let Some((id, images)) = all.next().await {
            counts.metadata.fetch_add(1, Ordering::Relaxed);

            match images.and_then(|records| decode(id, records)) {
                Ok(images) => {
                    next_stream = next_stream.max(images.next_stream);
                    if std::mem::take(&mut is_newest) {
                        self.take_newest(&images);
                    }
                    self.add_buckets(id, &images);
                    self.add_streams(id, images, &mut *shrunk)?;
                    self.read_objects.insert((group, ObjectId::of(id)), id);
                }
                Err(
                    error @ (StoreError::Unavailable(_)
                    | StoreError::Denied(_)
                    | StoreError::NoPlace(_)
                    | StoreError::Foreign(_)),
                ) => return Err(error.into()),
                Err(error) => self.damages.push(damage(id, error.to_string())),
            }
        }

        self.next_stream = self.next_stream.max(next_stream);
        Ok(next_stream)
    }

    /// Takes what only the newest pack of a group says.
    fn take_newest(&mut self, images: &PackMetadata) {
        if images.group == GroupId::META {
            self.layout.clone_from(&images.cluster);
        }
        self.is_unfinished_copy |= images.unfinished_copy.is_some();

        let cut = self.groups.entry(images.group).or_default();
        (cut.writes_stopped, cut.is_final) = (images.writes_stopped, images.is_final);
        cut.next_stream = images.next_stream;
    }

    fn add_buckets(&mut self, id: PackId, images: &PackMetadata) {
        if id.group != GroupId::META {
            let offloaded = images.buckets.iter().filter(|(_, settings)| settings.ack == Ack::Offloaded);
            self.offloaded.extend(offloaded.map(|(bucket, _)| bucket.clone()));
        } else if !images.omits_buckets && id.last >= self.buckets_pack {
            self.buckets.clone_from(&images.buckets);
            self.buckets_pack = id.last;
        }
    }

    /// When the ops of a bucket are acknowledged. The packs of the meta group may not know it yet.
    pub fn ack(&self, bucket: &BucketName) -> Ack {
        let of_other_groups = if self.offloaded.contains(bucket) { Ack::Offloaded } else { Ack::Quorum };
        self.buckets.get(bucket).map_or(of_other_groups, |settings| settings.ack)
    }

    /// The settings of a single server with this store that takes these streams. What a data directory
    /// remembers is as in the old server, so that its settings fit the new directory.
    pub fn server_config(&self, store: &Location) -> NodeConfig {
        let mut config = store.config();
        let Some(layout) = &self.layout else {
            config.groups = self.groups.keys().next_back().map(|last| last.0.max(1));
            return config;
        };
        config.groups = Some(layout.data_groups());
        // The level may have risen after the newest pack of the meta group.
        config.feature_level_max = Some(layout.feature_level.max(self.feature_level()).0);
        if let Some(node) = layout.nodes.keys().next().filter(|_| layout.nodes.len() == 1) {
            config.node_id = node.0;
        }
        config
    }

    /// The feature level that the new cluster needs.
    pub fn feature_level(&self) -> FeatureLevel {
        if self.has_checks { FeatureLevel::FIFTH } else { FeatureLevel::FLOOR }
    }

    /// The time of the newest pack.
    pub fn made(&self) -> Option<Millis> {
        self.groups.values().filter_map(|cut| cut.history.made()).max()
    }

    /// Whether the writes of all groups were stopped when their newest packs were made.
    pub fn is_stopped(&self) -> bool {
        self.groups.values().all(|cut| cut.writes_stopped)
    }

    /// The groups without any pack. Such a group has never had a stream, or its objects are missing.
    pub fn absent_groups(&self) -> Vec<GroupId> {
        let highest_present = self.groups.keys().next_back().map_or(0, |group| group.0);
        let highest = self.layout.as_ref().map_or(highest_present, |layout| layout.data_groups());

        (0..=highest).map(GroupId).filter(|group| !self.groups.contains_key(group)).collect()
    }

    /// The stored size of all objects.
    pub fn bytes(&self) -> u64 {
        self.groups.values().flat_map(|group| &group.history.objects).map(|object| object.bytes).sum()
    }

    /// The number of streams, including deleted ones with forks.
    pub fn streams(&self) -> usize {
        self.groups.values().map(|group| group.streams).sum()
    }
}

fn damage(id: PackId, what: String) -> Damage {
    Damage { group: id.group, packs: (id.first, id.last), what }
}

/// The encoded metadata of the streams of an object.
async fn metadata(store: &dyn Store, object: &Object) -> Result<Bytes, StoreError> {
    let pack = Pack::open_sized(store, object.head.id, object.bytes).await?;
    pack.records(store).await
}

pub(crate) fn decode(id: PackId, records: Bytes) -> Result<PackMetadata, StoreError> {
    let reason = "its records are inconsistent, or of a later version";
    let damaged = |_| StoreError::Damaged { name: id.name(), reason: reason.to_owned() };
    PackMetadata::decode(records).map_err(damaged).and_then(|images| match images.group == id.group {
        true => Ok(images),
        false => Err(StoreError::Damaged { name: id.name(), reason: format!("it speaks of group {}", images.group) }),
    })
}
