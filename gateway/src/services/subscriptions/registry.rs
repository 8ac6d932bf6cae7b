//! Finds all subscriptions of the cluster. Each bucket that ever had one has a small internal stream in the default bucket.

use std::collections::BTreeSet;

use ursula_common::limits::LIST_ITEMS_MAX;
use ursula_common::selection::Part;
use ursula_common::{BucketName, Error, StreamName};
use ursula_subscriptions::SubscriptionId;

use super::Subscriptions;
use super::store::{KIND, SubscriptionKey};
use crate::services::internal_log::InternalLog;

/// The kind of the streams that name buckets.
const BUCKETS: &str = "subscribed";

/// The subscriptions of a cluster.
pub(super) struct Registered {
    pub(super) buckets: BTreeSet<BucketName>,
    pub(super) keys: Vec<SubscriptionKey>,
}

/// The subscription whose log a stream is.
pub(super) fn subscription(bucket: &BucketName, stream: &StreamName) -> Option<SubscriptionKey> {
    let id = SubscriptionId::parse(stream.internal_id(KIND)?).ok()?;
    Some(SubscriptionKey { bucket: bucket.clone(), id })
}

/// Whether a stream names a bucket with subscriptions.
pub(super) fn is_bucket(bucket: &BucketName, stream: &StreamName) -> bool {
    *bucket == BucketName::default_bucket() && stream.internal_id(BUCKETS).is_some()
}

/// The names of all these streams.
pub(super) fn part() -> Part {
    Part::prefix(StreamName::internal_prefix(BUCKETS))
}

/// Notes that a bucket has subscriptions.
pub(super) async fn add(hub: &Subscriptions, bucket: &BucketName) -> Result<(), Error> {
    let log = InternalLog::new(&hub.0.cluster, &BucketName::default_bucket(), BUCKETS, bucket.as_str())?;
    log.create(Vec::new(), None).await.map(drop)
}

/// Finds all buckets with subscriptions, and all subscriptions.
pub(super) async fn search(hub: &Subscriptions) -> Result<Registered, Error> {
    let mut found = Registered { buckets: BTreeSet::new(), keys: Vec::new() };
    for stream in list(hub, &BucketName::default_bucket(), BUCKETS).await? {
        let Some(bucket) = stream.internal_id(BUCKETS).and_then(|name| BucketName::parse(name).ok()) else { continue };
        match list(hub, &bucket, KIND).await {
            Ok(streams) => found.keys.extend(streams.iter().filter_map(|stream| subscription(&bucket, stream))),
            // It may come back.
            Err(Error::BucketNotFound) => {}
            Err(error) => return Err(error),
        }
        found.buckets.insert(bucket);
    }
    Ok(found)
}

async fn list(hub: &Subscriptions, bucket: &BucketName, kind: &str) -> Result<Vec<StreamName>, Error> {
    let (prefix, mut found) = (StreamName::internal_prefix(kind), Vec::<StreamName>::new());
    loop {
        let after = found.last().map(ToString::to_string).unwrap_or_default();
        let (names, more) = hub.0.cluster.list_all(bucket, &prefix, &after, LIST_ITEMS_MAX).await?;
        let is_last = names.is_empty() || !more;
        found.extend(names);
        if is_last {
            return Ok(found);
        }
    }
}
