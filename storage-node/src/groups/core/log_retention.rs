//! Removes old log segments whose bytes are offloaded, beyond the part of the log that is retained. A disk that is
//! too small for that part retains less.
//!
//! This takes two steps. First, all bytes of a group in a segment must be offloaded, as of an applied entry. Then a
//! checkpoint must include that entry: a replica that installs it as a snapshot, or a node that starts with it, must
//! not look for removed bytes in the log. See `docs/adr/0015-packs-hold-stream-records.md`.

use std::collections::BTreeMap;
use std::io;

use tracing::info;
use ursula_common::{GroupId, StreamId};
use ursula_stream_core::State;
use ursula_wal::SegmentId;

use super::{Core, Hosted, Log};
use crate::disk::journal::is_damage;
use crate::history::object_store::ObjectStore;

/// Above this percentage of the retained size the core requests checkpoints. Below it, regular checkpoints suffice.
const URGENT_PERCENT: u64 = 125;
/// Segments that retained ones leave free on a small disk, for appends until the next offload and checkpoint. At most
/// half of the space of the log.
const HEADROOM_SEGMENTS: u64 = 16;

/// Segments that can be removed soon, for one core.
#[derive(Debug, Default)]
pub(super) struct LogPurger {
    ready: BTreeMap<GroupId, Ready>,
    /// Whether it was logged that the disk is too small for the retained size.
    logged_small_disk: bool,
}

/// A group that needs nothing up to a segment, because its bytes there are offloaded.
#[derive(Debug, Clone, Copy)]
struct Ready {
    upto: SegmentId,
    as_of: AsOf,
}

/// The state for which something was checked.
#[derive(Debug, Clone, Copy)]
struct AsOf {
    /// Index of the last applied entry.
    applied: u64,
    /// See [`RecordIndex::restored`](crate::disk::record_index::RecordIndex::restored): a snapshot may add bytes to old segments.
    restored: u64,
}

/// A group that may need nothing in old segments.
struct Candidate {
    as_of: AsOf,
    /// A copy of the state; `None` if everything is offloaded.
    streams: Option<State>,
    /// The segment with the first entry that was not applied. Such entries can still add bytes to streams.
    unapplied: Option<SegmentId>,
}

impl Candidate {
    fn has_applied(&self, segment: SegmentId) -> bool {
        self.unapplied.is_none_or(|unapplied| unapplied > segment)
    }
}

impl LogPurger {
    /// Releases segments that are ready, then looks for more.
    ///
    /// # Errors
    /// If the index of a segment cannot be read.
    async fn trim(&mut self, log: &Log, hosted: &[Hosted], object_store: &ObjectStore) -> io::Result<()> {
        let segments = log.dir.log().segments();
        let (wanted, fitting) = (object_store.log_bytes() / log.dir.log().segment_bytes(), fitting_segments(log));
        let kept = wanted.min(fitting) as usize;
        let old = &segments[..segments.len().saturating_sub(kept)];
        // New entries go to the current segment.
        let current = log.journal.current_segment();
        let Some(upto) = old.iter().map(|(segment, _)| *segment).rfind(|segment| *segment < current) else {
            return Ok(());
        };
        if fitting < wanted && !std::mem::replace(&mut self.logged_small_disk, true) {
            let retained_bytes = fitting * log.dir.log().segment_bytes();
            info!(
                retained_bytes,
                "the disk has no room for `log_retain_bytes`: offloaded segments are removed earlier"
            );
        }
        let count = segments.len() as u64;
        let is_urgent = count > fitting || count * 100 > kept as u64 * URGENT_PERCENT;
        for Hosted { group, .. } in hosted {
            let Some(Ready { upto, as_of }) = self.ready.get(&group.id).copied() else { continue };
            if as_of.restored != log.record_index.restored(group.id) {
                self.ready.remove(&group.id);
            } else if group.replica.checkpointed().is_none_or(|index| index < as_of.applied) {
                if is_urgent {
                    group.replica.checkpoint().await;
                }
            } else if log.record_index.release(group.id, upto) {
                group.replica.purge(upto).await;
                self.ready.remove(&group.id);
            }
        }
        self.look(log, hosted, upto).await
    }

    async fn look(&mut self, log: &Log, hosted: &[Hosted], upto: SegmentId) -> io::Result<()> {
        let journal = log.journal.pinned();
        let oldest = log.record_index.oldest();
        let mut open: BTreeMap<GroupId, Candidate> = BTreeMap::new();
        for Hosted { group, .. } in hosted.iter().filter(|hosted| !self.ready.contains_key(&hosted.group.id)) {
            let begins = [oldest.get(&group.id).copied(), group.replica.oldest_entry()];
            if begins.iter().flatten().any(|begin| *begin <= upto)
                && let (Some(applied), Some(lag)) =
                    (group.replica.applied(), group.state.borrow().streams().offload_lag())
            {
                let streams = (lag.bytes > 0).then(|| group.state.borrow().streams().clone());
                let as_of = AsOf { applied, restored: log.record_index.restored(group.id) };
                let unapplied = group.replica.oldest_unapplied();
                open.insert(group.id, Candidate { as_of, streams, unapplied });
            }
        }
        let segments = log.dir.log().segments().into_iter().map(|(segment, _)| segment);
        for segment in segments.filter(|segment| *segment <= upto) {
            let unindexed = log.record_index.unindexed_groups(segment);
            open.retain(|group, candidate| !unindexed.contains(group) && candidate.has_applied(segment));
            let dir = log.dir.log().clone();
            if open.is_empty() {
                break;
            }
            let failures;
            (open, failures) = match log.dir.blocking(move || dir.index_ends(segment)).await {
                Ok(ends) => log.dir.blocking(move || Ok(without_needs(open, &ends))).await?,
                Err(error) if is_damage(&error) => {
                    without_users(open, &error, |group| oldest.get(&group).is_some_and(|oldest| *oldest <= segment))
                }
                Err(error) => return Err(error),
            };
            for (group, error) in failures {
                journal.report_damage(group, &error);
            }
            let ready = |candidate: &Candidate| Ready { upto: segment, as_of: candidate.as_of };
            self.ready.extend(open.iter().map(|(group, candidate)| (*group, ready(candidate))));
        }
        Ok(())
    }
}

/// The candidates that have offloaded these rows of an index, and the errors of those whose tables cannot be read. Blocks.
fn without_needs(
    mut open: BTreeMap<GroupId, Candidate>,
    ends: &[(GroupId, StreamId, u64)],
) -> (BTreeMap<GroupId, Candidate>, Vec<(GroupId, io::Error)>) {
    let mut failures = Vec::new();
    open.retain(|group, candidate| {
        let Some(mut streams) = candidate.streams.as_ref().map(State::by_id) else { return true };
        let is_needed = |(_, stream, end): &(GroupId, StreamId, u64)| {
            let bounds = streams.get(*stream).map_err(|error| failures.push((*group, error)));
            bounds.map_or(true, |bounds| bounds.is_some_and(|bounds| bounds.offload_start.0 < *end))
        };
        !ends.iter().filter(|(other, ..)| other == group).any(is_needed)
    });
    (open, failures)
}

/// The candidates that can do without a damaged index, and its error for each of the others.
fn without_users(
    mut open: BTreeMap<GroupId, Candidate>,
    damage: &io::Error,
    may_have_rows: impl Fn(GroupId) -> bool,
) -> (BTreeMap<GroupId, Candidate>, Vec<(GroupId, io::Error)>) {
    let mut failures = Vec::new();
    open.retain(|group, candidate| {
        let needs_index = candidate.streams.is_some() && may_have_rows(*group);
        if needs_index {
            failures.push((*group, io::Error::new(io::ErrorKind::InvalidData, damage.to_string())));
        }
        !needs_index
    });
    (open, failures)
}

/// How many segments the disk can retain without refusing appends; any number before its space is known.
fn fitting_segments(log: &Log) -> u64 {
    let Some(space) = log.dir.space() else { return u64::MAX };
    let bytes = space.used.saturating_add(space.free).saturating_sub(log.dir.log().reserved_bytes());
    let segments = bytes / log.dir.log().segment_bytes();
    segments - segments.div_ceil(2).min(HEADROOM_SEGMENTS)
}

impl Core {
    /// Adapts the reserve of the disk to the size of the tables.
    pub(super) fn reserve_room(&self) {
        if let Some(log) = &self.log {
            self.tables.reserve_room(log.dir.log());
        }
    }

    /// Removes the log segments that are no longer needed. Without an object store it only tells the replicas what
    /// their snapshots cost.
    pub(super) async fn trim(&self, purger: &mut LogPurger, hosted: &[Hosted]) -> io::Result<()> {
        for Hosted { group, .. } in hosted.iter().filter(|hosted| hosted.group.id != GroupId::META) {
            // Without a store, a snapshot has every byte of every stream. Entries then always count as cheaper.
            let lag = group.state.borrow().streams().offload_lag();
            group.replica.set_unoffloaded_bytes(lag.map_or(u64::MAX, |lag| lag.bytes));
        }
        match (&self.log, &self.object_store) {
            (Some(log), Some(object_store)) => purger.trim(log, hosted, object_store).await,
            _ => Ok(()),
        }
    }
}
