//! Ends the run of a stream whose event became a dead letter. No worker would change its status any more.

use serde_json::{Value, json};
use ursula_common::verb::{Op, PatchAttributes};
use ursula_common::{AttributePatch, BucketName, Error, StreamKey};
use ursula_subscriptions::{DeadLetter, Tail};

use crate::cluster::Cluster;

/// A client that keeps changing the attributes is still at work on the run.
const CONFLICTS_MAX: usize = 4;

/// Changes the attribute `status` from `running` to `failed`, and sets `error`. Can be repeated.
pub(super) async fn mark(cluster: &Cluster, bucket: &BucketName, letter: &DeadLetter) -> Result<(), Error> {
    let key = StreamKey::parse(bucket.as_str(), &letter.stream).map_err(|_| Error::Malformed)?;

    for _ in 0..CONFLICTS_MAX {
        match try_mark(cluster, &key, letter).await {
            Err(Error::AttributesMismatch) => {}
            Err(Error::StreamNotFound | Error::StreamGone) => break,
            marked => return marked,
        }
    }

    Ok(())
}

async fn try_mark(cluster: &Cluster, key: &StreamKey, letter: &DeadLetter) -> Result<(), Error> {
    let info = cluster.describe(key).await?;
    let is_same_stream = letter.cursor.is_of(&Tail::from(&info));

    let attributes = info.attributes.unwrap_or_default();
    let is_running = serde_json::from_str(attributes.as_str()).is_ok_and(|all: Value| all["status"] == "running");
    if !is_same_stream || !is_running {
        return Ok(());
    }

    let error = letter.reason.as_deref().unwrap_or("an event became a dead letter");
    let mut patch = patch_of(&json!({ "status": "failed", "error": error }))?;
    if attributes.patched(&patch).is_err() {
        // The attributes have no room for the reason. The new status is shorter than the old one.
        patch = patch_of(&json!({ "status": "failed" }))?;
    }

    let change = PatchAttributes { key: key.clone(), patch, expected_tag: Some(attributes.tag()) };
    cluster.submit(&Op::PatchAttributes(change)).await.map(drop)
}

fn patch_of(fields: &Value) -> Result<AttributePatch, Error> {
    AttributePatch::parse(fields.to_string().as_bytes()).map_err(|_| Error::Malformed)
}
