//! The totals of the traffic of buckets, in the meta group. They make no pack due: traffic alone must not cause uploads.

use ursula_common::verb::{BucketTraffic, Reply};

use crate::State;

/// Adds to the totals of the buckets that exist.
pub(crate) fn count(state: &mut State, counted: Vec<BucketTraffic>) -> Reply {
    for BucketTraffic { bucket, traffic } in counted {
        let Some(bucket) = state.buckets.get_mut(&bucket) else { continue };

        bucket.traffic += traffic;
        bucket.traffic_since.get_or_insert(state.now);
    }
    Reply::Done
}
