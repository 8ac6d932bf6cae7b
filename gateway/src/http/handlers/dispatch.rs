//! Calls the handler of a request that was admitted.

use std::sync::Arc;

use axum::body::Body;
use http::HeaderMap;
use ursula_common::limits::APPEND_BYTES_MAX;
use ursula_protocol::{self as protocol, ProtocolError, Request};

use super::answer::{Answer, closing, respond_with};
use super::{
    attributes, buckets, deletions, erasures, find, folds, follow, multi_append, otlp, read, retention, snapshots,
    state, streams, subscriptions, timers, top, upload,
};
use crate::app::App;
use crate::http::access::Caller;
use crate::http::origin::Peer;

pub(super) async fn handle(
    gateway: &Arc<App>,
    parsed: Result<Request, ProtocolError>,
    peer: Option<Peer>,
    caller: &Caller,
    mut head: http::request::Parts,
    body: Body,
) -> Answer<Body> {
    match parsed {
        Ok(Request::Append(parts)) => respond_with(streams::append(gateway, parts, &head, body).await),
        // A future is as large as the largest future that it awaits, and is copied when the request begins. So the
        // rest is boxed.
        parsed => {
            if let Some(peer) = peer {
                head.extensions.insert(peer);
            }
            Box::pin(handle_any(gateway, parsed, caller, head, body)).await
        }
    }
}

/// Calls the handler of a request.
async fn handle_any(
    gateway: &Arc<App>,
    parsed: Result<Request, ProtocolError>,
    caller: &Caller,
    head: http::request::Parts,
    mut body: Body,
) -> Answer<Body> {
    let is_reusable = match &parsed {
        Ok(Request::Append(_) | Request::Create(_) | Request::PublishSnapshot(_) | Request::PushFold(_)) => true,
        Ok(Request::PatchAttributes(_) | Request::MultiAppend(_) | Request::Otlp(_)) => true,
        Ok(Request::SetTimer(_) | Request::RenewTimer(_) | Request::Delete(_) | Request::Trim(..)) => true,
        Ok(Request::ChangeRetention(_)) => true,
        Ok(Request::Control(parts)) if parts.takes_body() => true,
        Ok(Request::Follow(parts)) if parts.takes_body => true,
        _ => skip_body(gateway, caller, &head.headers, std::mem::take(&mut body)).await,
    };
    let answer = match parsed {
        Err(_) if protocol::otlp::is_grpc(&head) => Ok(protocol::otlp::grpc_refusal().map(Body::from)),
        Err(rejection) => Err(rejection.into()),
        // These have routes in front of the protocol.
        Ok(Request::Health | Request::Ready | Request::Console(_)) => Err(ProtocolError::NotFound.into()),
        Ok(Request::Preflight) => Ok(protocol::preflight(&head.headers).map(Body::from)),
        Ok(Request::DescribeCluster) => respond_with(describe_cluster(gateway).await),
        Ok(Request::Top(parts)) => respond_with(top::serve(gateway, parts, caller).await),
        Ok(Request::ListBuckets(parts)) => respond_with(buckets::list_buckets(gateway, &parts, caller).await),
        Ok(Request::CreateBucket(parts)) => respond_with(buckets::create(gateway, parts, &head).await),
        Ok(Request::ChangeBucket(bucket, change)) => respond_with(buckets::change(gateway, bucket, change).await),
        Ok(Request::DescribeBucket(bucket)) => respond_with(buckets::describe(gateway, bucket).await),
        Ok(Request::BucketUsage(bucket)) => respond_with(buckets::describe_with_usage(gateway, bucket, caller).await),
        Ok(Request::DeleteBucket(bucket)) => respond_with(buckets::delete(gateway, bucket).await),
        Ok(Request::List(list)) => respond_with(buckets::list(gateway, list, caller).await),
        Ok(Request::ListDetails(parts)) => respond_with(Box::pin(find::list(gateway, parts, caller)).await),
        Ok(Request::Search(parts)) => respond_with(Box::pin(find::search(gateway, parts, caller, &head)).await),
        Ok(Request::Attributes(key)) => respond_with(attributes::read(gateway, &key).await),
        Ok(Request::PatchAttributes(parts)) => respond_with(attributes::patch(gateway, parts, &head, body).await),
        Ok(Request::ListTimers(key, id)) => respond_with(timers::list(gateway, &key, id.as_deref()).await),
        Ok(Request::SetTimer(parts)) => respond_with(Box::pin(timers::set(gateway, parts, &head, body)).await),
        Ok(Request::CancelTimer(parts)) => respond_with(timers::cancel(gateway, &parts).await),
        Ok(Request::RenewTimer(parts)) => respond_with(timers::renew(gateway, &parts, &head, body).await),
        Ok(Request::Follow(parts)) => respond_with(follow::events(gateway, parts, caller, body).await),
        Ok(Request::Create(parts)) => respond_with(streams::create(gateway, parts, caller, &head, body).await),
        Ok(Request::Append(parts)) => respond_with(streams::append(gateway, parts, &head, body).await),
        Ok(Request::MultiAppend(parts)) => respond_with(multi_append::serve(gateway, parts, caller, &head, body).await),
        Ok(Request::Otlp(parts)) => respond_with(Box::pin(otlp::serve(gateway, parts, caller, &head, body)).await),
        Ok(Request::Read(parts)) if state::may_be_state(&head) => {
            state::explain_missing(read::serve(gateway, parts, caller, head).await)
        }
        Ok(Request::Read(parts)) => read::serve(gateway, parts, caller, head).await,
        Ok(Request::Head(key)) => respond_with(streams::head(gateway, key, caller, &head).await),
        Ok(Request::Trim(trim, check)) => respond_with(streams::trim(gateway, trim, check, &head, body).await),
        Ok(Request::ChangeRetention(parts)) => {
            respond_with(Box::pin(retention::change(gateway, &parts, caller, &head, body)).await)
        }
        Ok(Request::PreviewRetention(parts)) => {
            respond_with(Box::pin(retention::preview(gateway, &parts, caller)).await)
        }
        Ok(Request::Delete(key)) => respond_with(streams::delete(gateway, key, &head, body).await),
        Ok(Request::ListDeleted(parts)) => respond_with(deletions::list(gateway, parts, caller).await),
        Ok(Request::Undelete(parts)) => respond_with(Box::pin(deletions::undelete(gateway, parts, caller)).await),
        Ok(Request::Erase(parts)) => respond_with(Box::pin(erasures::erase(gateway, parts, caller)).await),
        Ok(Request::PreviewErasure(parts)) => respond_with(Box::pin(erasures::preview(gateway, &parts, caller)).await),
        Ok(Request::DescribeErasure(_, id)) => respond_with(erasures::describe(gateway, id).await),
        Ok(Request::PublishSnapshot(parts)) => respond_with(snapshots::publish(gateway, parts, &head, body).await),
        Ok(Request::ReadSnapshot(parts)) => respond_with(snapshots::read(gateway, &parts, &head).await),
        Ok(Request::HeadSnapshot(parts)) => respond_with(snapshots::head(gateway, &parts, &head).await),
        Ok(Request::ListSnapshots(key)) => respond_with(snapshots::list(gateway, &key).await),
        Ok(Request::RemoveSnapshot(remove, check)) => respond_with(snapshots::remove(gateway, remove, check).await),
        Ok(Request::Bootstrap(key, form)) => respond_with(snapshots::bootstrap(gateway, key, form, &head).await),
        Ok(Request::PushFold(parts)) => respond_with(folds::push(gateway, parts, &head, body).await),
        Ok(Request::ListFolds(bucket)) => respond_with(folds::list(gateway, &bucket, caller).await),
        Ok(Request::DescribeFold(bucket, fold)) => respond_with(folds::describe(gateway, &bucket, &fold, caller).await),
        Ok(Request::RemoveFold(bucket, fold)) => respond_with(folds::remove(gateway, &bucket, &fold).await),
        Ok(Request::State(parts)) => respond_with(state::read(gateway, parts, caller, &head).await),
        Ok(Request::Preview(parts)) => respond_with(Box::pin(state::preview(gateway, &parts)).await),
        Ok(Request::Control(parts)) => respond_with(subscriptions::serve(gateway, parts, caller, &head, body).await),
    };
    if is_reusable { answer } else { closing(answer) }
}

/// Discards the body of a request that takes none. Returns whether the connection can serve another request.
pub(super) async fn skip_body(gateway: &App, caller: &Caller, headers: &HeaderMap, body: Body) -> bool {
    let is_trusted = gateway.access.is_open() || caller.token().is_some();
    let bytes_max = if is_trusted { APPEND_BYTES_MAX } else { upload::SKIPPED_BYTES_MAX };
    upload::skip_at_most(bytes_max, headers, body, gateway.config.body_timeout()).await
}

async fn describe_cluster(gateway: &App) -> Answer {
    Ok(gateway.health.get().await?.response())
}
