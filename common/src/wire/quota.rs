//! Converts the messages about quotas that hold in the whole cluster.

use super::field::{fields, messages};
use crate::verb::{self, ClusterQuota};

messages! {
    AskAllotment = verb::AskAllotment { bucket, quota, group, order, allotted, needed };

    CollectAllotment = verb::CollectAllotment { bucket, quota, order };

    SetAllotment = verb::SetAllotment { bucket, quota, allotment };

    Allotment = verb::Allotment { order, amount };
}

fields! {
    ClusterQuota as u32: encode_quota, |number| decode_quota(number).ok();
}

/// The number of a [`ClusterQuota`]. Stored and sent: a number is never reused or changed.
pub fn encode_quota(quota: ClusterQuota) -> u32 {
    match quota {
        ClusterQuota::Streams => 0,
        ClusterQuota::Bytes => 1,
    }
}

/// The [`ClusterQuota`] with this number.
///
/// # Errors
/// [`Error::Malformed`](crate::Error::Malformed) for an unknown number.
pub fn decode_quota(number: u32) -> Result<ClusterQuota, crate::Error> {
    match number {
        0 => Ok(ClusterQuota::Streams),
        1 => Ok(ClusterQuota::Bytes),
        _ => Err(crate::Error::Malformed),
    }
}
