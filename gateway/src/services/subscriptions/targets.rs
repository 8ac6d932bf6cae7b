//! Checks the streams that a subscription appends to.

use ursula_common::verb::Lifetime;
use ursula_common::{BucketName, Error, StreamKey};
use ursula_subscriptions::SubscriptionError;

use super::RequestError;
use crate::cluster::Cluster;

/// What a stream receives.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Target {
    Wakes,
    DeadLetters,
}

const EXPIRES: &str = "expires, and its dead letters with it: use a stream that was created with Stream-TTL: none \
                       (--ttl none), and give it Stream-Retention-Max-Age (--max-age) if old letters should go";

/// Events can only be appended to an open JSON stream, and dead letters must stay. A stream that does not exist may come
/// later.
pub(super) async fn check(
    cluster: &Cluster,
    bucket: &BucketName,
    target: Target,
    name: &str,
) -> Result<(), RequestError> {
    let key = StreamKey::parse(bucket.as_str(), name).map_err(|_| Error::Malformed)?;

    let problem = match cluster.describe(&key).await {
        Ok(info) if !info.content_type.is_json() => "has another type than application/json: use another stream",
        Ok(info) if info.closed => "is closed: use another stream",
        Ok(info) if target == Target::DeadLetters && info.lifetime != Lifetime::Forever => EXPIRES,
        Ok(_) | Err(Error::StreamNotFound | Error::StreamGone) => return Ok(()),
        Err(error) => return Err(error.into()),
    };

    let field = match target {
        Target::Wakes => "wake_stream",
        Target::DeadLetters => "dead_letter.stream",
    };
    Err(SubscriptionError::Invalid(format!("the {field} {name} {problem}")).into())
}
