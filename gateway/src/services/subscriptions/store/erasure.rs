//! Removes the names of erased streams from the log of a subscription.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use futures_util::{StreamExt, TryStreamExt, stream};
use ursula_common::name::is_internal;
use ursula_common::selection::Part;
use ursula_common::{BucketName, Error, Selection, StreamKey};
use ursula_subscriptions::SubscriptionError;

use super::{Needs, Store, SubscriptionKey};
use crate::services::subscriptions::RequestError;
use crate::services::subscriptions::lister::live_streams;

/// Names that an erasure looks up at once for one subscription.
const LOOKUPS_AT_ONCE: usize = 16;
/// The same for live streams, which need only one call for each group.
const LISTED_AT_ONCE: usize = 4096;

/// How much of an erasure is done.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Cleanup<'a> {
    /// More pieces follow. The last one replaces the logs of all subscriptions.
    Partial,
    /// All pieces. An interrupted one may have left any name.
    Last,
    /// Like `Last`, and all streams with these names were erased.
    AllOf(&'a Part),
    /// Like `Last`, and conditions have selected among these names. They may also have fitted any stream that was deleted before.
    SomeOf(&'a Part),
}

impl Cleanup<'_> {
    /// Whether a name counts as erased if no stream has it.
    pub(crate) fn is_in_doubt(self, name: &str) -> bool {
        matches!(self, Cleanup::SomeOf(part) if part.contains(name))
    }
}

impl Store {
    /// See [`ursula_subscriptions::Transition::mark_for_erasure`].
    pub(crate) async fn mark_for_erasure(&self, key: &SubscriptionKey, names: &[&str]) -> Result<(), RequestError> {
        match self.update(key, Needs::Nothing, |transition| transition.mark_for_erasure(names)).await {
            Ok(_) | Err(RequestError::Refused(SubscriptionError::NotFound)) => Ok(()),
            Err(error) => Err(error),
        }
    }

    /// Replaces the log by a state without the names of erased streams. `removed` may have names that are still in use.
    pub(crate) async fn erase(
        &self,
        key: &SubscriptionKey,
        removed: &BTreeSet<Arc<str>>,
        cleanup: Cleanup<'_>,
    ) -> Result<(), RequestError> {
        let erase = async {
            let needs = if cleanup == Cleanup::Partial { Needs::Nothing } else { Needs::Tails };
            let decided = self.update(key, needs, |transition| transition.count_missed()).await?;
            let state = decided.known.state.clone();
            let mut names: BTreeSet<_> = state.names().filter(|name| removed.contains(*name)).cloned().collect();
            let missed = state.missed_names().filter(|name| removed.contains(*name) || cleanup.is_in_doubt(name));
            names.extend(missed.cloned());
            if cleanup == Cleanup::Partial && names.is_empty() {
                return Ok(None);
            }
            names.extend(state.marked_for_erasure().cloned());
            let mut deleted = BTreeSet::new();
            if let Some(tails) = decided.tails() {
                deleted.extend(tails.deleted(&state).cloned());
                // A link by name may wait for its stream.
                let linked = state.linked();
                let is_link = |name: &str| linked.is_explicit(name) || state.config.streams.contains(name);
                let absent = state.names().filter(|name| tails.get(name).is_none() && !deleted.contains(*name));
                // Most stalled streams are not among the tails, and a million lookups take long.
                let is_paused = |name: &str| state.is_only_stalled(name) && !cleanup.is_in_doubt(name);
                names.extend(absent.filter(|name| !is_link(name) && !is_paused(name)).cloned());
            }
            drop(decided);
            let mut parts = Vec::new();
            if let Cleanup::AllOf(part) = cleanup {
                names.retain(|name| !part.contains(name));
                deleted.retain(|name| !part.contains(name));
                parts.push(part.clone());
            }
            let unkept = self.unused(&key.bucket, &names | &deleted).await?;
            parts.extend(names.intersection(&unkept).map(|name| Part::name(&**name)));
            let erased = &Selection::new(key.bucket.clone(), parts);
            let mut successors = BTreeMap::new();
            for boundary in state.boundaries() {
                if erased.contains(boundary) {
                    let (names, _) = self.cluster.list_all(&key.bucket, "", boundary, 1).await?;
                    successors.insert(boundary.clone(), names.first().map(|name| name.as_str().into()));
                }
            }
            self.update(key, Needs::Tails, |transition| transition.erase(erased, &unkept, &successors)).await.map(Some)
        };
        let known = match erase.await {
            Ok(Some(decided)) => decided.known,
            Ok(None) | Err(RequestError::Refused(SubscriptionError::NotFound)) => return Ok(()),
            // What is left of a lost log may have the names, too.
            Err(error) => return Err(error),
        };

        // The base of a large state takes long, so only the last piece writes one.
        let has_new_base = known.log.base().covers == known.at();
        if cleanup == Cleanup::Partial && !has_new_base {
            return Ok(());
        }

        match self.replace_base(key, &known, known.at()).await {
            Err(RequestError::Refused(SubscriptionError::NotFound)) => Ok(()),
            replaced => replaced,
        }
    }

    /// Those of these names that no live or soft-deleted stream has.
    pub(crate) async fn unused(
        &self,
        bucket: &BucketName,
        mut names: BTreeSet<Arc<str>>,
    ) -> Result<BTreeSet<Arc<str>>, Error> {
        for wanted in Vec::from_iter(names.iter().filter(|name| !is_internal(name)).cloned()).chunks(LISTED_AT_ONCE) {
            for (live, _) in live_streams(&self.cluster, bucket, wanted.iter()).await? {
                names.remove(&live);
            }
        }

        let look_up = |name: Arc<str>| async move {
            // A boundary can be the name of an internal stream.
            let Ok(key) = StreamKey::parse(bucket.as_str(), &name) else { return Ok(None) };
            let is_used =
                self.cluster.live_id(&key).await?.is_some() || self.cluster.last_soft_deleted(&key).await?.is_some();
            Ok::<_, Error>((!is_used).then_some(name))
        };
        let names: Vec<_> = stream::iter(names).map(look_up).buffer_unordered(LOOKUPS_AT_ONCE).try_collect().await?;
        Ok(names.into_iter().flatten().collect())
    }
}
