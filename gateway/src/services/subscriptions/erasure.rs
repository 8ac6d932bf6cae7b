//! What an erasure does with the subscriptions of a bucket: their logs lose its names, and their dead letters its streams.

use std::collections::BTreeSet;
use std::sync::Arc;

use futures_util::{StreamExt, TryStreamExt, stream};
use ursula_common::BucketName;

use super::dead_letters::{Letter, LetterEraser};
use super::{Cleanup, RequestError, Subscriptions, registry};

/// Limit of concurrent subscription updates in an erasure.
const ERASED_AT_ONCE: usize = 16;

impl Subscriptions {
    /// Marks the links by name to streams that conditions have selected. A repeated erasure would not find their names.
    pub(crate) async fn mark_for_erasure(&self, bucket: &BucketName, names: &[&str]) -> Result<(), RequestError> {
        let keys = registry::search(&self.cluster, bucket).await?;

        let mark = |key| async move { self.store.mark_for_erasure(&key, names).await };
        stream::iter(keys).map(mark).buffer_unordered(ERASED_AT_ONCE).try_collect().await
    }

    /// Removes those of these names that no live or kept stream has from all subscriptions of a bucket.
    pub(crate) async fn erase(
        &self,
        bucket: &BucketName,
        names: &BTreeSet<Arc<str>>,
        cleanup: Cleanup<'_>,
    ) -> Result<(), RequestError> {
        let keys = registry::search(&self.cluster, bucket).await?;

        for eraser in LetterEraser::all(&self.cluster, &self.store, &keys).await? {
            Box::pin(self.erase_letters(bucket, &eraser, names, cleanup)).await?;
        }

        let erase = |key| async move { self.store.erase(&key, names, cleanup).await };
        stream::iter(keys).map(erase).buffer_unordered(ERASED_AT_ONCE).try_collect().await
    }

    async fn erase_letters(
        &self,
        bucket: &BucketName,
        eraser: &LetterEraser<'_>,
        names: &BTreeSet<Arc<str>>,
        cleanup: Cleanup<'_>,
    ) -> Result<(), RequestError> {
        let is_certain = |name: &str| matches!(cleanup, Cleanup::AllOf(part) if part.contains(name));
        let may_be_erased = |name: &str| is_certain(name) || names.contains(name) || cleanup.is_in_doubt(name);
        let found = eraser.streams_of(&|letter| may_be_erased(&letter.stream)).await?;

        let (mut erased, in_doubt): (BTreeSet<_>, _) = found.into_iter().partition(|name| is_certain(name));
        erased.extend(self.store.unused(bucket, in_doubt).await?);

        eraser.remove(!erased.is_empty(), &|letter: &Letter| erased.contains(&letter.stream)).await
    }
}
