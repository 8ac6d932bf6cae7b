//! Finds all subscriptions of the cluster. Each bucket that ever had one has a small internal stream in the default bucket.

use ursula_common::limits::LIST_ITEMS_MAX;
use ursula_common::selection::Part;
use ursula_common::{BucketName, Error, InternalKind, StreamName};
use ursula_subscriptions::SubscriptionId;

use super::store::{KIND, SubscriptionKey};
use crate::cluster::Cluster;
use crate::services::internal_log::InternalLog;

/// The kind of the streams that name buckets.
const BUCKETS: InternalKind = InternalKind::SubscribedBucket;

const LEASE_COMPANION: u64 = 1;
const LEASE_TTL_SECONDS: u64 = 60;

/// The subscription whose log a stream is.
pub(super) fn subscription(bucket: &BucketName, stream: &StreamName) -> Option<SubscriptionKey> {
    let id = SubscriptionId::parse(KIND.id(stream)?).ok()?;
    Some(SubscriptionKey { bucket: bucket.clone(), id })
}

/// The bucket with subscriptions that a stream names.
pub(super) fn bucket(bucket: &BucketName, stream: &StreamName) -> Option<BucketName> {
    BucketName::parse(BUCKETS.id(stream).filter(|_| *bucket == BucketName::default_bucket())?).ok()
}

/// The names of all these streams.
pub(super) fn part() -> Part {
    Part::prefix(BUCKETS.prefix())
}

/// Notes that a bucket has subscriptions.
pub(super) async fn add(cluster: &Cluster, bucket: &BucketName) -> Result<(), Error> {
    log(cluster, bucket)?.create(Vec::new(), None).await.map(drop)
}

/// The stream that names a bucket.
pub(super) fn log(cluster: &Cluster, bucket: &BucketName) -> Result<InternalLog, Error> {
    InternalLog::new(cluster, &BucketName::default_bucket(), BUCKETS, bucket.as_str())
}

/// The lease of the erasure that rewrites dead letters in a bucket with subscriptions.
pub(super) fn letters_lease(cluster: &Cluster, bucket: &BucketName) -> Result<InternalLog, Error> {
    Ok(log(cluster, bucket)?.companion(LEASE_COMPANION, LEASE_TTL_SECONDS))
}

/// The buckets that ever had subscriptions.
pub(super) async fn buckets(cluster: &Cluster) -> Result<Vec<BucketName>, Error> {
    let default = BucketName::default_bucket();
    Ok(list(cluster, &default, BUCKETS).await?.iter().filter_map(|stream| bucket(&default, stream)).collect())
}

/// The subscriptions of a bucket.
pub(super) async fn search(cluster: &Cluster, bucket: &BucketName) -> Result<Vec<SubscriptionKey>, Error> {
    match list(cluster, bucket, KIND).await {
        Ok(streams) => Ok(streams.iter().filter_map(|stream| subscription(bucket, stream)).collect()),
        // It may come back.
        Err(Error::BucketNotFound) => Ok(Vec::new()),
        Err(error) => Err(error),
    }
}

async fn list(cluster: &Cluster, bucket: &BucketName, kind: InternalKind) -> Result<Vec<StreamName>, Error> {
    let (prefix, mut found) = (kind.prefix(), Vec::<StreamName>::new());
    loop {
        let after = found.last().map(ToString::to_string).unwrap_or_default();
        let (names, more) = cluster.list_all(bucket, &prefix, &after, LIST_ITEMS_MAX).await?;
        let is_last = names.is_empty() || !more;
        found.extend(names);
        if is_last {
            return Ok(found);
        }
    }
}
