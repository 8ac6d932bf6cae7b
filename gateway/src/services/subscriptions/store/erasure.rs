//! Removes the names of erased streams from the log of a subscription.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use futures_util::{StreamExt, TryStreamExt, stream};
use ursula_common::{BucketName, Error, Offset, Selection, StreamKey};

use super::{Needs, Store, SubscriptionKey};
use crate::services::subscriptions::RequestError;

/// Deleted streams that an erasure looks up at once for one subscription.
const LOOKUPS_AT_ONCE: usize = 16;

impl Store {
    /// Replaces the log by a state without the names of erased streams.
    pub(crate) async fn erase(&self, key: &SubscriptionKey, erased: &Selection) -> Result<(), Error> {
        let erase = async {
            let decided = self.update(key, Needs::Tails, |_| {}).await?;
            let state = decided.known.state.clone();
            let deleted = decided.tails().map(|tails| tails.deleted(&state).cloned().collect()).unwrap_or_default();
            drop(decided);
            let unkept = self.unkept(&key.bucket, deleted).await?;
            let mut successors = BTreeMap::new();
            for boundary in state.boundaries() {
                if erased.contains(boundary) {
                    let (names, _) = self.cluster.list_all(&key.bucket, "", boundary, 1).await?;
                    successors.insert(boundary.clone(), names.first().map(|name| name.as_str().into()));
                }
            }
            self.update(key, Needs::Tails, |transition| transition.erase(erased, &unkept, &successors)).await
        };
        let known = match erase.await {
            Ok(decided) => decided.known,
            Err(RequestError::Refused(_)) => return Ok(()),
            Err(RequestError::Cluster(error)) => return Err(error),
        };
        // A trim ends at the start of the record that has its offset.
        match self.log(key)?.trim(Offset(known.at.0 - 1)).await {
            Err(Error::StreamNotFound | Error::OffsetGone { .. }) => Ok(()),
            trimmed => trimmed,
        }
    }

    /// Those of these deleted streams that cannot be undeleted.
    async fn unkept(&self, bucket: &BucketName, deleted: Vec<Arc<str>>) -> Result<BTreeSet<Arc<str>>, Error> {
        let look_up = |name: Arc<str>| async move {
            let key = StreamKey::parse(bucket.as_str(), &name).map_err(|_| Error::Malformed)?;
            Ok::<_, Error>(self.cluster.last_kept(&key).await?.is_none().then_some(name))
        };
        let names: Vec<_> = stream::iter(deleted).map(look_up).buffer_unordered(LOOKUPS_AT_ONCE).try_collect().await?;
        Ok(names.into_iter().flatten().collect())
    }
}
