//! Restore points: the times of which a store still has the state. Compaction removes older ones.

use std::sync::Arc;

use futures_util::{StreamExt, stream};
use ursula_cold::history::{History, Object};
use ursula_cold::store::Store;
use ursula_common::Millis;

use super::{Backup, READS_MAX, decode, metadata};
use crate::error::BackupError;
use crate::temporary::scratch::StreamAddress;

impl Backup {
    /// `None` if this is the state of the time that it was read for. Otherwise the earliest later time of which all groups
    /// have their state.
    ///
    /// # Errors
    /// If the store fails.
    pub async fn earliest_point(&self, store: &Arc<dyn Store>) -> Result<Option<Millis>, BackupError> {
        let Some(mut at) = self.next_point else { return Ok(None) };
        // Each time is that of a later object.
        while let Some(later) = Backup::read(store, self.cluster, Some(at)).await?.next_point {
            at = later;
        }
        Ok(Some(at))
    }

    /// `None` if the chain of a group has the state of `at`. Otherwise a later time, before which it has none. The streams with ids below
    /// `next_stream` existed at that time, or before.
    pub(crate) async fn next_point(
        &self,
        store: &dyn Store,
        (group, next_stream): StreamAddress,
        history: &History,
        at: Millis,
    ) -> Result<Option<Millis>, BackupError> {
        // A merged object has the time of its last pack. Its first ones may be from before `at`.
        let is_range = |next: &&Object| next.head.id.first < next.head.id.last && history.made() != Some(at);
        if let Some(next) = history.later.first().filter(is_range) {
            return Ok(Some(next.head.made));
        }
        if history.objects.iter().all(|object| object.head.merged.is_none()) {
            return Ok(None);
        }
        // A merge after `at` has dropped the streams that were deleted in between. Only their deletions show that they existed.
        let read = |object: Object| async move { (object.head, metadata(store, &object).await) };
        let newest_first: Vec<Object> = history.later.iter().rev().copied().collect();
        let mut later = stream::iter(newest_first).map(read).buffered(READS_MAX);
        while let Some((head, records)) = later.next().await {
            let removed = match records.and_then(|records| decode(head.id, records)) {
                Ok(metadata) => metadata.removed,
                Err(error) if error.defective().is_none() => return Err(error.into()),
                // Damage after the wanted time is a reason to restore that time.
                Err(_) => continue,
            };
            for id in removed.into_iter().filter(|id| *id < next_stream) {
                if !self.knows((group, id))? {
                    return Ok(Some(head.made.max(Millis(at.0 + 1))));
                }
            }
        }
        Ok(None)
    }
}
