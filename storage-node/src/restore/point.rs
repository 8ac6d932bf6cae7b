//! Restore points: the times of which a store still has the state. Compaction removes older ones.

use std::sync::Arc;

use futures_util::{StreamExt, stream};
use ursula_cold::history::{History, Object};
use ursula_cold::store::{Store, StoreError};
use ursula_common::Millis;

use super::{Backup, Gathered, READS_MAX, records};

impl Backup {
    /// `None` if this is the state of the time that it was read for. Otherwise the earliest later time of which all groups
    /// have their state.
    ///
    /// # Errors
    /// If the store fails.
    pub async fn earliest_point(&self, store: &Arc<dyn Store>) -> Result<Option<Millis>, StoreError> {
        let Some(mut at) = self.next_point else { return Ok(None) };
        // Each time is that of a later object.
        while let Some(later) = Backup::read(store, self.cluster, Some(at)).await?.next_point {
            at = later;
        }
        Ok(Some(at))
    }
}

/// `None` if the chain of a group has the state of `at`. Otherwise a later time, before which it has none.
pub(super) async fn next(
    store: &dyn Store,
    history: &History,
    gathered: &Gathered,
    at: Millis,
) -> Result<Option<Millis>, StoreError> {
    // A merged object has the time of its last pack. Its first ones may be from before `at`.
    let is_range = |next: &&Object| next.head.id.first < next.head.id.last && history.made() != Some(at);
    if let Some(next) = history.later.first().filter(is_range) {
        return Ok(Some(next.head.made));
    }
    if history.objects.iter().all(|object| object.head.merged.is_none()) {
        return Ok(None);
    }
    // A merge after `at` has dropped the streams that were deleted in between. Only their deletions show that they existed.
    let read = |object: Object| async move { (object.head.made, records(store, &object).await) };
    let newest_first: Vec<Object> = history.later.iter().rev().copied().collect();
    let mut later = stream::iter(newest_first).map(read).buffered(READS_MAX);
    while let Some((made, metadata)) = later.next().await {
        let removed = match metadata {
            Ok(metadata) => metadata.removed,
            Err(error) if error.defective().is_none() => return Err(error),
            // Damage after the wanted time is a reason to restore that time.
            Err(_) => continue,
        };
        if removed.iter().any(|id| id.0 < gathered.next_stream && !gathered.known.contains(id)) {
            return Ok(Some(made.max(Millis(at.0 + 1))));
        }
    }
    Ok(None)
}
