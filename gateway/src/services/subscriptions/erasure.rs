//! What an erasure does with the subscriptions of a bucket: their logs and wake streams lose its names, and their dead
//! letters its streams.

use std::collections::BTreeSet;
use std::sync::Arc;

use futures_util::{StreamExt, TryStreamExt, stream};
use ursula_common::selection::Part;
use ursula_common::{BucketName, Error, Fingerprint};

use super::dead_letters::{Letter, LetterEraser, LetterStream, Waiting};
use super::store::Store;
use super::{Cleanup, RequestError, SubscriptionKey, Subscriptions, registry};

/// Limit of concurrent subscription updates in an erasure.
const ERASED_AT_ONCE: usize = 16;

impl Subscriptions {
    /// Marks the links by name to streams that conditions have selected. A repeated erasure would not find their names.
    pub(crate) async fn mark_for_erasure(&self, bucket: &BucketName, names: &[&str]) -> Result<(), RequestError> {
        let keys = registry::search(&self.cluster, bucket).await?;

        let mark = |key| async move { self.store.mark_for_erasure(&key, names).await };
        stream::iter(keys).map(mark).buffer_unordered(ERASED_AT_ONCE).try_collect().await
    }

    /// Removes those of these names that no live or soft-deleted stream has from all subscriptions of a bucket. Returns
    /// the garbage that may still have them, for the purge.
    pub(crate) async fn erase(
        &self,
        bucket: &BucketName,
        names: &BTreeSet<Arc<str>>,
        cleanup: Cleanup<'_>,
    ) -> Result<Vec<Fingerprint>, RequestError> {
        let keys = registry::search(&self.cluster, bucket).await?;
        let erased = Erased { store: &self.store, bucket, names, cleanup };

        // The states come first, because new wakes and letters get their names from them.
        let erase = |key| async move { self.store.erase(&key, names, cleanup).await };
        stream::iter(keys.clone()).map(erase).buffer_unordered(ERASED_AT_ONCE).try_collect::<()>().await?;

        let (former, is_pruned) = Box::pin(self.former_streams(bucket).prune()).await?;

        // A former stream can be in use again. Its subscriptions then go first, because they know what was replayed.
        let mut erasers = LetterEraser::all(&self.cluster, &self.store, &keys).await?;
        erasers.extend(former.iter().map(|name| LetterEraser::new(&self.cluster, &self.store, bucket, name.clone())));
        for eraser in &erasers {
            Box::pin(erased.remove_letters(eraser)).await?;
        }

        let mut garbage = Box::pin(self.erase_wakes(&keys, former, &erased)).await?;
        garbage.extend(is_pruned.then(|| Fingerprint::of_part(&BucketName::default_bucket(), &registry::part())));
        Ok(garbage)
    }

    /// Returns the garbage of all streams that these subscriptions append to, and of the former ones.
    async fn erase_wakes(
        &self,
        keys: &[SubscriptionKey],
        former: BTreeSet<Arc<str>>,
        erased: &Erased<'_>,
    ) -> Result<Vec<Fingerprint>, RequestError> {
        let mut own_streams = former.clone();
        let mut wake_streams = former;
        let mut waiting = Waiting::new();

        for key in keys {
            let Some(known) = self.store.load(key).await? else { continue };
            own_streams.extend(known.state.config.own_streams().cloned());
            wake_streams.extend(known.state.config.wake_stream_name().cloned());
            waiting.extend(known.state.waiting_wakes().map(|(generation, _)| (key.id.to_string(), generation)));
        }

        let mut garbage = Vec::new();
        for name in own_streams {
            let Some(stream) = LetterStream::open(&self.cluster, erased.bucket, &name).await? else { continue };

            let has_wakes = wake_streams.contains(&name);
            let is_trimmed = has_wakes && stream.erase_wakes(&waiting, |names| erased.among(names)).await?;

            // A retention leaves events in the object store, and so does an erasure that was interrupted after its trim.
            let has_garbage = (has_wakes || stream.tail.has_retention) && stream.tail.earliest > stream.tail.start;
            if is_trimmed || has_garbage {
                // The index of garbage has no names for the trimmed bytes of ordinary streams.
                garbage.extend([Fingerprint::NAMELESS, Fingerprint::of_part(erased.bucket, &Part::name(&*name))]);
            }
        }

        Ok(garbage)
    }
}

/// The streams of one piece of an erasure.
struct Erased<'a> {
    store: &'a Store,
    bucket: &'a BucketName,
    names: &'a BTreeSet<Arc<str>>,
    cleanup: Cleanup<'a>,
}

impl Erased<'_> {
    async fn remove_letters(&self, eraser: &LetterEraser<'_>) -> Result<(), RequestError> {
        let found = eraser.streams_of(&|letter| self.may_contain(&letter.stream)).await?;
        let erased = self.among(found).await?;

        eraser.remove(!erased.is_empty(), &|letter: &Letter| erased.contains(&letter.stream)).await
    }

    /// The erased ones of these names.
    async fn among(&self, names: BTreeSet<Arc<str>>) -> Result<BTreeSet<Arc<str>>, Error> {
        let (mut erased, in_doubt): (BTreeSet<_>, _) =
            names.into_iter().filter(|name| self.may_contain(name)).partition(|name| self.is_certain(name));

        erased.extend(self.store.unused(self.bucket, in_doubt).await?);
        Ok(erased)
    }

    fn may_contain(&self, name: &str) -> bool {
        self.is_certain(name) || self.names.contains(name) || self.cleanup.is_in_doubt(name)
    }

    fn is_certain(&self, name: &str) -> bool {
        matches!(self.cleanup, Cleanup::AllOf(part) if part.contains(name))
    }
}
