//! Quotas of buckets that hold in the whole cluster: streams, and stored bytes.
//!
//! The streams of a bucket are in many groups. So the meta group owns each quota and gives parts of it, allotments, to
//! the groups. What all groups have together never exceeds the quota, and no group uses more than its allotment:
//!
//! ```text
//! a group has used its allotment:  AskAllotment  -> meta group: something is left       -> Allotment
//!                                                   nothing is left: CollectAllotment   -> all groups with an allotment
//!                                                   they keep only what they use        <- Allotment
//!                                                   a group had an unused part: ask again; otherwise  -> QuotaLeft
//! ```
//!
//! Messages may be late, repeated and reordered. So allotments are absolute amounts with an order, and the meta group
//! never believes that a group has less than it has. `share.rs` has the part of a group, `pool.rs` that of the meta
//! group.
//!
//! With one counter in the meta group, each append would wait for two groups. With a fixed part for each group, one large stream
//! could use only a fraction of the quota.

pub(crate) mod pool;
pub(crate) mod share;
pub(crate) mod usage;

use ursula_common::verb::ClusterQuota;

/// A value for each quota.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct PerQuota<T> {
    pub(crate) streams: T,
    pub(crate) bytes: T,
}

impl<T> PerQuota<T> {
    pub(crate) fn get(&self, quota: ClusterQuota) -> &T {
        match quota {
            ClusterQuota::Streams => &self.streams,
            ClusterQuota::Bytes => &self.bytes,
        }
    }

    pub(crate) fn get_mut(&mut self, quota: ClusterQuota) -> &mut T {
        match quota {
            ClusterQuota::Streams => &mut self.streams,
            ClusterQuota::Bytes => &mut self.bytes,
        }
    }
}
