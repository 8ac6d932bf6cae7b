//! While the disk is full, removes the log segments whose records are all deleted or trimmed. Otherwise a group keeps
//! every segment from its oldest record on, until an offload or a purge.
//!
//! One core does this for the whole node. As in `log_retention.rs`, a checkpoint must have the deletions first.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::rc::Rc;
use std::time::Duration;

use tokio::time::{Instant, sleep};
use tracing::{debug, warn};
use ursula_common::GroupId;
use ursula_stream_core::State;
use ursula_wal::{LogDir, SegmentId};

use super::Core;
use crate::disk::data_dir::DataDir;
use crate::groups::replica::Group;

const INTERVAL: Duration = Duration::from_secs(1);
/// A search reads all indexes. The pause after it is this many times as long.
const PAUSE_FACTOR: u32 = 4;

/// A replica at one moment.
struct Observed {
    streams: State,
    applied: Option<u64>,
    /// See [`RecordIndex::restored`](crate::disk::record_index::RecordIndex::restored).
    restored: u64,
    /// The complete segments up to this one get no more records of the group, and their indexes have all.
    indexed_upto: SegmentId,
}

/// For each segment, the groups that need none of its records.
type Unneeded = BTreeMap<SegmentId, BTreeSet<GroupId>>;

impl Core {
    /// Runs as long as the core.
    pub(super) async fn reclaim_log(self: Rc<Self>, dir: DataDir) {
        let mut pause = INTERVAL;
        loop {
            sleep(pause).await;
            pause = INTERVAL;
            if !dir.is_disk_full() {
                continue;
            }
            match self.reclaim(&dir).await {
                Ok(search) => pause += PAUSE_FACTOR * search,
                Err(error) => warn!(%error, "cannot remove log segments of deleted streams; retrying"),
            }
        }
    }

    /// Returns how long the search took.
    async fn reclaim(&self, dir: &DataDir) -> io::Result<Duration> {
        let segments = dir.log().segments().into_iter();
        let complete: Vec<SegmentId> = segments.filter(|(_, is_complete)| *is_complete).map(|(id, _)| id).collect();
        let mut replicas = BTreeMap::new();
        for id in (0..=self.data_groups).map(GroupId) {
            let complete = complete.clone();
            if let Ok(Some(Some(replica))) = self.directory.on(id, async move |group| observe(&group, &complete)).await
            {
                replicas.insert(id, replica);
            }
        }
        let versions: Vec<_> = replicas.iter().map(|(id, replica)| (*id, replica.applied, replica.restored)).collect();
        let began = Instant::now();
        let log = dir.log().clone();
        let unneeded = dir.blocking(move || Ok(find_unneeded(&log, &complete, &replicas))).await?;
        let search = began.elapsed();
        if unneeded.is_empty() {
            return Ok(search);
        }
        let mut durable = BTreeSet::new();
        for (id, applied, restored) in versions {
            let has_checkpoint = async move |group: Rc<Group>| await_checkpoint(&group, applied, restored).await;
            if self.directory.on(id, has_checkpoint).await == Ok(Some(true)) {
                durable.insert(id);
            }
        }
        // A group without a running replica may need any segment. The log itself keeps segments with live entries.
        let is_unneeded = move |segment, groups: &[GroupId]| {
            let Some(done) = unneeded.get(&segment) else { return false };
            groups.iter().all(|group| done.contains(group) && durable.contains(group))
        };
        let files = dir.clone();
        for segment in dir.blocking(move || files.remove_segments(is_unneeded)).await? {
            debug!(%segment, "a log segment had only deleted records");
        }
        Ok(search)
    }
}

fn observe(group: &Group, complete: &[SegmentId]) -> Option<Observed> {
    let state = group.state.borrow();
    let index = state.record_index()?;
    let is_indexed = |id: &SegmentId| group.replica.is_settled(*id) && index.is_indexed_before(SegmentId(id.0 + 1));
    Some(Observed {
        indexed_upto: complete.iter().copied().rfind(is_indexed)?,
        streams: state.streams().clone(),
        applied: group.replica.applied(),
        restored: index.restored(group.id),
    })
}

/// Whether neither a restart nor the receiver of a snapshot can get a state from before the entry `applied`.
async fn await_checkpoint(group: &Group, applied: Option<u64>, restored: u64) -> bool {
    const POLL: Duration = Duration::from_millis(100);
    const TIMEOUT: Duration = Duration::from_secs(10);
    let began = Instant::now();
    // On a full disk, each group writes checkpoints by itself.
    while group.replica.checkpointed() < applied {
        if began.elapsed() > TIMEOUT {
            return false;
        }
        sleep(POLL).await;
    }
    let state = group.state.borrow();
    state.record_index().is_some_and(|index| index.restored(group.id) == restored && !index.is_held(group.id))
}

/// A segment stays if its index is missing, or if that or a table cannot be read. Blocks.
fn find_unneeded(log: &LogDir, complete: &[SegmentId], replicas: &BTreeMap<GroupId, Observed>) -> Unneeded {
    let mut streams: BTreeMap<_, _> = replicas.iter().map(|(id, replica)| (*id, replica.streams.by_id())).collect();
    let mut unneeded = Unneeded::new();
    for &segment in complete {
        let rows = log.index_ends(segment).unwrap_or_default();
        let are_all_removed =
            rows.iter().all(|(group, stream, end)| match streams.get_mut(group).map(|streams| streams.get(*stream)) {
                Some(Ok(bounds)) => bounds.is_none_or(|bounds| bounds.floor.0 >= *end),
                Some(Err(_)) | None => false,
            });
        if are_all_removed && !rows.is_empty() {
            let indexed = replicas.iter().filter(|(_, replica)| replica.indexed_upto >= segment);
            unneeded.insert(segment, indexed.map(|(id, _)| *id).collect());
        }
    }
    unneeded
}
