//! The audit log: one line for each change that a client made or may have made, except appends.

use std::net::IpAddr;
use std::sync::Arc;

use http::HeaderMap;
use tokio::sync::Semaphore;
use tracing::info;
use ursula_common::selection::Part;
use ursula_common::verb::{Lifetime, RetentionChange};
use ursula_common::{BucketName, ClientOffset, Error, StreamKey};
use ursula_protocol::erasure::{EraseParts, ErasureId};
use ursula_protocol::{ControlAction, ControlParts, Refusal, Request, headers};
use ursula_subscriptions::SubscriptionId;

use crate::http::access::Caller;
use crate::http::failures::RequestInfo;
use crate::timing;

/// Changes that go on when their clients leave. The outcome of a further one is unknown then.
const TASKS_MAX: u32 = 4096;

/// Finishes audited changes, and pieces of erasures.
pub(crate) struct AuditLog(Arc<Semaphore>);

impl AuditLog {
    pub(crate) fn new() -> AuditLog {
        AuditLog(Arc::new(Semaphore::new(TASKS_MAX as usize)))
    }

    /// Handles a request, and writes its line if it has one. The change runs in a task of its own, because the connection drops
    /// this future when the client leaves.
    pub(crate) async fn record<T: Send + 'static, E: From<Error> + Send + 'static>(
        &self,
        line: Option<Box<AuditLine>>,
        change: impl Future<Output = Result<T, E>> + Send + 'static,
        effect_of: fn(&Result<T, E>) -> Effect,
    ) -> Result<T, E> {
        let Some(mut line) = line else { return change.await };
        let recorded = async move {
            line.effect = Effect::Unknown;
            let result = change.await;
            line.effect = effect_of(&result);
            drop(line);
            result
        };
        self.finish(recorded).await
    }

    /// Runs a change to its end, even if its client leaves or the gateway begins to stop.
    pub(crate) async fn finish<T: Send + 'static, E: From<Error> + Send + 'static>(
        &self,
        change: impl Future<Output = Result<T, E>> + Send + 'static,
    ) -> Result<T, E> {
        let Ok(permit) = self.0.clone().try_acquire_owned() else { return change.await };
        let task = timing::in_task(async move {
            let result = change.await;
            drop(permit);
            result
        });
        task.await.unwrap_or_else(|_| Err(Error::OutcomeUnknown.into()))
    }

    /// The changes that run in tasks.
    pub(crate) fn in_flight(&self) -> usize {
        TASKS_MAX as usize - self.0.available_permits()
    }

    /// Waits until all changes have their lines.
    pub(crate) async fn finished(&self) {
        drop(self.0.acquire_many(TASKS_MAX).await);
    }
}

/// What a request has done.
#[derive(Clone, Copy)]
pub(crate) enum Effect {
    Unchanged,
    /// An erasure has an id.
    Changed(Option<ErasureId>),
    Unknown,
}

impl Effect {
    pub(crate) fn of(refusal: &Refusal) -> Effect {
        if refusal.may_be_applied() { Effect::Unknown } else { Effect::Unchanged }
    }
}

/// The line for a request. It is written when this is dropped, so that no way out of a handler can skip it.
pub(crate) struct AuditLine {
    change: Change,
    effect: Effect,
    subject: Option<Arc<str>>,
    issuer: Option<String>,
    client: Option<IpAddr>,
    request_id: Option<String>,
}

/// A change that a client requests.
#[derive(Default)]
struct Change {
    action: &'static str,
    bucket: String,
    stream: Option<String>,
    subscription: Option<String>,
    fold: Option<String>,
    /// The streams of a fold or of an erasure.
    prefix: Option<String>,
    /// The settings of a bucket, as in the headers of the request; the options of an erasure.
    settings: Option<String>,
    /// The source of a fork, or the name of an undeleted stream before.
    source: Option<String>,
    /// Where a trim ends, or where a snapshot is.
    offset: Option<ClientOffset>,
}

impl AuditLine {
    /// The line for a request; `None` if it only reads, appends or changes attributes.
    pub(crate) fn of(
        request: &Request,
        headers: &HeaderMap,
        caller: &Caller,
        info: &RequestInfo,
    ) -> Option<Box<AuditLine>> {
        Some(Box::new(AuditLine {
            change: Change::of(request, headers)?,
            effect: Effect::Unchanged,
            subject: caller.subject().cloned(),
            issuer: caller.token().and_then(|token| token.issuer.clone()),
            client: info.client(),
            request_id: info.id().map(str::to_owned),
        }))
    }
}

impl Drop for AuditLine {
    fn drop(&mut self) {
        let (erasure, outcome) = match self.effect {
            Effect::Unchanged => return,
            Effect::Changed(erasure) => (erasure, None),
            Effect::Unknown => (None, Some("unknown")),
        };
        let Change { action, bucket, stream, subscription, fold, prefix, settings, source, offset } = &self.change;
        // Text of clients is quoted, so that it cannot look like another field or line.
        info!(
            target: ursula_common::logs::AUDIT_TARGET,
            action,
            bucket,
            stream = stream.as_ref().map(debug),
            subscription = subscription.as_ref().map(debug),
            subject = self.subject.as_ref().map(debug),
            client = self.client.map(display),
            request_id = self.request_id.as_ref().map(debug),
            issuer = self.issuer.as_ref().map(debug),
            fold = fold.as_ref().map(debug),
            prefix = prefix.as_ref().map(debug),
            settings = settings.as_ref().map(debug),
            source = source.as_ref().map(debug),
            offset = offset.map(display),
            erasure = erasure.map(display),
            outcome,
            "changed by a client"
        );
    }
}

impl Change {
    fn of(request: &Request, headers: &HeaderMap) -> Option<Change> {
        let on_bucket =
            |action, bucket: &BucketName| Change { action, bucket: bucket.to_string(), ..Change::default() };
        let on_stream =
            |action, key: &StreamKey| Change { stream: Some(key.name.to_string()), ..on_bucket(action, &key.bucket) };
        let on_part = |action, bucket, part: &Part| Change {
            stream: part.is_name.then(|| part.text.clone()),
            prefix: (!part.is_name).then(|| part.text.clone()),
            ..on_bucket(action, bucket)
        };
        let at = |action, key, offset| Change { offset: Some(offset), ..on_stream(action, key) };
        let with_settings = |action, bucket| Change { settings: settings(headers), ..on_bucket(action, bucket) };
        Some(match request {
            Request::CreateBucket(parts) => with_settings("create_bucket", &parts.bucket),
            Request::ChangeBucket(bucket, _) => with_settings("change_bucket", bucket),
            Request::DeleteBucket(bucket) => on_bucket("delete_bucket", bucket),
            Request::Create(create) => {
                Change { source: create.source().map(ToString::to_string), ..on_stream("create", &create.key) }
            }
            Request::Append(append) if append.closes() => on_stream("close", &append.key),
            // Its handler drops the line unless the timer closes the stream.
            Request::SetTimer(parts) => on_stream("set_timer", &parts.key),
            Request::Delete(key) => on_stream("delete", key),
            Request::Undelete(parts) => {
                let source = (parts.key != parts.target).then(|| parts.key.to_string());
                Change { source, ..on_stream("undelete", &parts.target) }
            }
            Request::Erase(parts) => {
                Change { settings: erasure_settings(parts), ..on_part("erase", &parts.bucket, &parts.part) }
            }
            Request::ChangeRetention(parts) => {
                let settings = Some(retention_settings(&parts.change));
                Change { settings, ..on_part("change_retention", &parts.bucket, &parts.part) }
            }
            Request::Trim(trim, check) => at("trim", &trim.key, ClientOffset { at: trim.to, check: *check }),
            Request::PublishSnapshot(parts) => at("publish_snapshot", &parts.key, parts.at),
            Request::RemoveSnapshot(remove, check) => at("remove_snapshot", &remove.key, ClientOffset { at: remove.at, check: *check }),
            Request::Control(ControlParts { bucket, action, .. }) => {
                let on_subscription = |action, id: &SubscriptionId| Change {
                    subscription: Some(id.to_string()),
                    ..on_bucket(action, bucket)
                };
                match action {
                    ControlAction::Create(id) => on_subscription("create_subscription", id),
                    ControlAction::Delete(id) => on_subscription("delete_subscription", id),
                    ControlAction::Link(id) | ControlAction::Update(id) | ControlAction::Replay(id) => on_subscription("change_subscription", id),
                    ControlAction::Unlink(id, stream) => {
                        Change { stream: Some(stream.clone()), ..on_subscription("change_subscription", id) }
                    }
                    ControlAction::Jwks
                    | ControlAction::List(..)
                    | ControlAction::Describe(..)
                    | ControlAction::Work(..) => return None,
                }
            }
            Request::PushFold(parts) => {
                let (fold, prefix) = (Some(parts.name.as_str().to_owned()), parts.prefix.clone());
                Change { fold, prefix, ..on_bucket("push_fold", &parts.bucket) }
            }
            Request::RemoveFold(bucket, fold) => {
                Change { fold: Some(fold.as_str().to_owned()), ..on_bucket("remove_fold", bucket) }
            }
            Request::Health
            | Request::Ready
            | Request::Preflight
            | Request::Console(_)
            | Request::ListBuckets(_)
            | Request::DescribeCluster
            | Request::Top(_)
            | Request::DescribeBucket(_)
            | Request::BucketUsage(_)
            | Request::List(_)
            | Request::ListDetails(_)
            | Request::Search(_)
            | Request::Attributes(_)
            | Request::PatchAttributes(_)
            | Request::ListTimers(..)
            | Request::CancelTimer(_)
            | Request::RenewTimer(_)
            | Request::ListDeleted(_)
            | Request::PreviewErasure(_)
            | Request::PreviewRetention(_)
            | Request::DescribeErasure(..)
            | Request::Follow(_)
            | Request::Append(_)
            // Their handlers have a line for each creation and each close.
            | Request::MultiAppend(_)
            | Request::Otlp(_)
            | Request::Head(_)
            | Request::Read(_)
            | Request::HeadSnapshot(_)
            | Request::ReadSnapshot(_)
            | Request::ListSnapshots(_)
            | Request::ListFolds(_)
            | Request::DescribeFold(..)
            | Request::State(_)
            | Request::Preview(_)
            | Request::Bootstrap(..) => return None,
        })
    }
}

/// Only counts the conditions, because they quote attributes that are to be erased.
fn erasure_settings(parts: &EraseParts) -> Option<String> {
    let mut settings = Vec::new();
    if !parts.conditions.is_empty() {
        settings.push(format!("conditions: {}", parts.conditions.len()));
    }
    if let Some(before) = parts.before {
        settings.push(format!("before: {}", ursula_protocol::in_seconds(before)));
    }
    if parts.with_forks {
        settings.push("forks: true".to_owned());
    }
    Some(settings.join(", ")).filter(|text| !text.is_empty())
}

fn retention_settings(change: &RetentionChange) -> String {
    let lifetime = match &change.lifetime {
        Lifetime::Forever => None,
        Lifetime::NoDefault => Some("ttl: none".to_owned()),
        Lifetime::Ttl(seconds) => Some(format!("ttl: {seconds}")),
        Lifetime::ExpiresAt { text, .. } => Some(format!("expires-at: {text}")),
    };
    let limit =
        |name, limit: Option<u64>| format!("{name}: {}", limit.map_or("none".to_owned(), |max| max.to_string()));

    let max_age = change.max_age.map(|seconds| limit("max-age", seconds));
    let max_bytes = change.max_bytes.map(|bytes| limit("max-bytes", bytes));
    Vec::from_iter([lifetime, max_age, max_bytes].into_iter().flatten()).join(", ")
}

/// The settings of a bucket that a request names.
fn settings(request: &HeaderMap) -> Option<String> {
    let names = [
        headers::BUCKET_ACK,
        headers::BUCKET_PUBLIC,
        headers::BUCKET_MAX_STREAMS,
        headers::BUCKET_MAX_BYTES,
        headers::BUCKET_MAX_REQUESTS_PER_SECOND,
        headers::BUCKET_MAX_BYTES_PER_SECOND,
        headers::BUCKET_MAX_READERS,
        headers::BUCKET_KEEP_DELETED,
        headers::BUCKET_DEFAULT_TTL,
    ];
    let named = names.iter().filter_map(|name| Some(format!("{name}: {}", request.get(name)?.to_str().ok()?)));
    Some(named.collect::<Vec<_>>().join(", ")).filter(|text| !text.is_empty())
}
