//! Work on all streams within one command, as releases before feature level 3 did it. Old logs have such commands. A group
//! does the same [in batches](crate::maintenance) from its first `Maintenance` on.

use std::ops::Bound;

use ursula_common::selection::Part;
use ursula_common::verb::{ClusterQuota, Reply};
use ursula_common::{BucketName, Millis, StreamKey, StreamName};

use crate::State;
use crate::soft_delete::{self, Deletion};
use crate::streams::{Reading, Streams, Walk, present};

/// Streams that are changed in memory before they move to a table.
const PIECE_STREAMS: usize = if cfg!(test) { 2 } else { 1024 };

/// Puts every stream into the queue for packs.
pub(crate) fn queue_all_streams(state: &mut State) {
    for bucket in state.buckets.clone().keys() {
        state.change_each(bucket, |streams, from| streams.all(bucket, from), State::mark_changed);
    }
}

/// Applies a new setting of a bucket to the streams that it keeps.
pub(crate) fn reschedule_all_streams(state: &mut State, bucket: &BucketName, seconds: Option<u32>) {
    let all = Part::prefix("");
    state.change_each(
        bucket,
        |streams, from| present(streams.walk_soft_deleted(bucket, &all, from, Millis(0))),
        |state, key| {
            let stream = state.stream(key).filter(|stream| stream.is_live(state.now, state.skew));
            if let Some(Deletion { at, .. }) = stream.and_then(|stream| stream.deletion()) {
                soft_delete::rename(state, key, key, |stream| stream.set_deletion(Some(Deletion::new(at, seconds))));
            }
        },
    );
}

/// Takes the server's own streams out of the quotas.
pub(crate) fn exempt_internal_streams(state: &mut State) -> Reply {
    if std::mem::replace(&mut state.counting.exempts_internal, true) {
        return Reply::Done;
    }

    for (name, bucket) in state.buckets.clone().keys().zip(state.buckets.values_mut()) {
        for quota in ClusterQuota::ALL {
            if let Some(share) = bucket.shares.get_mut(quota) {
                share.release(share.used.saturating_sub(state.counting.used(quota, &state.streams, name)));
            }
        }
    }
    Reply::Done
}

impl State {
    /// Changes any number of streams of a bucket in the order of their names, in bounded memory. `walk` begins at a name.
    fn change_each(
        &mut self,
        bucket: &BucketName,
        walk: impl for<'a> Fn(&'a Streams, Bound<&str>) -> Walk<'a>,
        mut change: impl FnMut(&mut State, &StreamKey),
    ) {
        let mut last: Option<StreamName> = None;
        while self.check_reads().is_ok() {
            let from = last.as_ref().map_or(Bound::Unbounded, |last| Bound::Excluded(last.as_str()));
            let names: Vec<StreamName> = walk(&self.streams, from).take(PIECE_STREAMS).map(|(name, _)| name).collect();
            last = names.last().cloned();
            let is_last = names.len() < PIECE_STREAMS;
            names.into_iter().for_each(|name| change(self, &StreamKey { bucket: bucket.clone(), name }));
            if is_last {
                return;
            }
            if self.streams.reader.reading.get() == Reading::Allowed && self.spill().is_err() {
                return;
            }
        }
    }
}
