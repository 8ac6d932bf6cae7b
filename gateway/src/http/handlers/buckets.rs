//! Handlers of buckets: create, change, describe, delete, list them, and list their streams.

use std::slice;
use std::time::Duration;

use tokio::time::sleep;
use ursula_common::verb::{BucketChange, BucketSettings, ConfigureBucket, Op, Reply};
use ursula_common::{BucketName, Error};
use ursula_protocol::{BucketsParts, CreateBucketParts, ListParts, ProtocolError, respond};
use ursula_tokens::Permission;

use super::answer::{Answer, HandlerError, changed_if, location};
use crate::app::App;
use crate::cluster::bucket_settings::PUBLIC_AGE_MAX;
use crate::http::access::Caller;

/// After this time, all gateways know that a bucket is no longer public, and have ended its live reads.
const WITHDRAWAL_TIME: Duration = PUBLIC_AGE_MAX.saturating_add(Duration::from_millis(500));

pub(super) async fn create(gateway: &App, parts: CreateBucketParts, head: &http::request::Parts) -> Answer {
    let CreateBucketParts { bucket, ack, settings: change } = parts;
    let created = gateway.cluster.create_bucket(&bucket, ack, change).await;
    let Reply::Bucket(new) = created? else { return Err(HandlerError::unexpected_reply()) };
    let settings = match new {
        true => BucketSettings::new(ack).changed(change),
        // An existing bucket can have more settings than the request names.
        false => gateway.cluster.describe_bucket(&bucket).await?,
    };
    gateway.cluster.note_bucket_settings(&bucket, settings);

    let response = respond::bucket_created(&bucket, settings, new, location(gateway, head));
    Ok(changed_if(new, respond::applied(response)))
}

pub(super) async fn change(gateway: &App, bucket: BucketName, change: BucketChange) -> Answer {
    let configure = |change| Op::ConfigureBucket(ConfigureBucket { bucket: bucket.clone(), create: None, change });
    let mut reply = gateway.cluster.submit(&configure(change)).await?;

    // If both change, the reply waits only for the quotas. The second op changes nothing, and its reply waits until every group
    // knows how long it keeps deleted streams, and the default lifetime.
    let has_times = change.keep_deleted.is_some() || change.default_ttl.is_some();
    if has_times && (change.streams.is_some() || change.bytes.is_some()) {
        let change = BucketChange {
            keep_deleted: change.keep_deleted,
            default_ttl: change.default_ttl,
            ..BucketChange::default()
        };
        reply = gateway.cluster.submit(&configure(change)).await.map_err(|_| Error::OutcomeUnknown)?;
    }
    match reply {
        Reply::BucketSettings(settings) => {
            gateway.cluster.note_bucket_settings(&bucket, settings);
            if change.is_public == Some(false) && !gateway.access.is_open() {
                sleep(WITHDRAWAL_TIME).await;
            }
            Ok(respond::applied(respond::bucket(&bucket, settings)))
        }
        _ => Err(HandlerError::unexpected_reply()),
    }
}

pub(super) async fn describe(gateway: &App, bucket: BucketName) -> Answer {
    let settings = gateway.cluster.describe_bucket(&bucket).await?;
    Ok(respond::bucket(&bucket, settings))
}

pub(super) async fn describe_with_usage(gateway: &App, bucket: BucketName, caller: &Caller) -> Answer {
    if !caller.sees_usage(&bucket) {
        return Err(ProtocolError::Forbidden { permission: Permission::Manage.name() }.into());
    }

    let settings = gateway.cluster.describe_bucket(&bucket).await?;
    let usage = gateway.cluster.usage(slice::from_ref(&bucket)).await?;
    Ok(respond::bucket_with_usage(&bucket, settings, usage[&bucket]))
}

pub(super) async fn delete(gateway: &App, bucket: BucketName) -> Answer {
    // Otherwise a new private bucket of this name would begin as a public one.
    let was_public = !gateway.access.is_open() && gateway.cluster.describe_bucket(&bucket).await?.is_public;
    let op = Op::DeleteBucket(bucket.clone());
    let mut deleted = gateway.cluster.submit(&op).await;
    // The folds of a bucket are deleted with it.
    if deleted == Err(Error::BucketNotEmpty)
        && !gateway.cluster.has_soft_deleted_streams(&bucket).await?
        && gateway.folds.clear_bucket(&bucket).await?
    {
        deleted = gateway.cluster.submit(&op).await;
    }
    deleted?;

    // Another tenant may get the name.
    gateway.observer.traffic.clear_slow(&bucket);
    if was_public {
        sleep(WITHDRAWAL_TIME).await;
    }
    Ok(respond::deleted())
}

/// Lists the buckets in which the caller has a permission. Any permission also lets it describe the bucket.
pub(super) async fn list_buckets(gateway: &App, parts: &BucketsParts, caller: &Caller) -> Answer {
    let (page, has_more) = match caller.known_buckets() {
        Some(names) if names.is_empty() => (Vec::new(), false),
        names => gateway.cluster.list_buckets(parts, &names.unwrap_or_default()).await?,
    };

    let names = page.iter().map(|(name, _)| name).filter(|name| parts.with_usage && caller.sees_usage(name));
    let usage = gateway.cluster.usage(&Vec::from_iter(names.cloned())).await?;
    Ok(respond::buckets(&page, &usage, has_more, |bucket| caller.permitted(bucket)))
}

/// Lists the streams that the caller can read.
pub(super) async fn list(gateway: &App, list: ListParts, caller: &Caller) -> Answer {
    let after = list.after.as_deref().unwrap_or_default();
    let parts = caller.readable(&list.bucket, &list.prefix);
    if parts.is_empty() {
        gateway.cluster.describe_bucket(&list.bucket).await?;
    }
    let (mut names, mut has_more) = (Vec::new(), false);
    // In the order of names, because no part contains another one.
    for part in parts {
        let room = list.limit - names.len() as u32;
        // After a full page it only matters whether another name follows.
        let (mut found, is_cut) = gateway.cluster.list(&list.bucket, &part.prefix, after, room.max(1)).await?;
        if part.is_name {
            found.retain(|name| name.as_str() == part.prefix);
        }
        has_more = if room == 0 { !found.is_empty() } else { is_cut && !part.is_name };
        if room > 0 {
            names.extend(found);
        }
        if has_more {
            break;
        }
    }
    Ok(respond::list(&list.bucket, &names, has_more))
}
