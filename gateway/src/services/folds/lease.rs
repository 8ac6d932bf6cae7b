//! Which gateway publishes snapshots for a bucket: the one that created the lock, a short-lived stream beside the fold table. Reads
//! renew it. When its gateway is gone, the lock expires, and another gateway creates a new one.
//!
//! Two gateways can believe for a moment that they have the lock. That costs time and nothing else: of two snapshots the newest
//! wins, and equal ones are one.

use bytes::Bytes;
use ursula_common::verb::{Create, Created, Lifetime, Op, Reply, Retention};
use ursula_common::{BucketName, Error, Offset, StreamKey};

use super::tables::table_key;
use crate::cluster::Cluster;

/// The lock expires if its gateway does not renew it for this time.
const TTL_SECONDS: u64 = 10;
/// The number of the companion stream that is the lock. Uploads of snapshots have random numbers.
const LOCK: u64 = 1;

/// The lock of a bucket, as this gateway created it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Lease {
    /// Differs for each lock.
    first: Offset,
}

impl Lease {
    /// Takes the lock of a bucket that has a fold table. `None` if another gateway has it.
    pub(super) async fn take(cluster: &Cluster, bucket: &BucketName) -> Result<Option<Lease>, Error> {
        let key = lock_key(bucket);
        match cluster.describe(&key).await {
            Ok(_) => return Ok(None),
            Err(Error::StreamNotFound) => {}
            Err(error) => return Err(error),
        }
        let create = Create {
            key,
            content_type: None,
            lifetime: Lifetime::Ttl(TTL_SECONDS),
            retention: Retention::default(),
            closed: false,
            body: Bytes::new(),
            fork: None,
            numbered: true,
        };
        match cluster.submit(&Op::Create(create)).await? {
            Reply::Created(Created { new: true, tail, .. }) => Ok(Some(Lease { first: tail.first() })),
            _ => Ok(None),
        }
    }

    /// Renews the lock. Returns whether this gateway still has it.
    pub(super) async fn renew(self, cluster: &Cluster, bucket: &BucketName) -> Result<bool, Error> {
        match cluster.describe_with_touch(&lock_key(bucket), true).await {
            Ok(info) => Ok(info.tail.first() == self.first),
            Err(Error::StreamNotFound) => Ok(false),
            Err(error) => Err(error),
        }
    }
}

fn lock_key(bucket: &BucketName) -> StreamKey {
    table_key(bucket).companion(LOCK)
}
