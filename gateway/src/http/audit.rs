//! The audit log: one line for each change that a client made to a stream or bucket, except appends.

use axum::body::Body;
use http::Response;
use tracing::info;
use ursula_common::{BucketName, StreamKey, StreamName};
use ursula_protocol::{ControlAction, ControlParts, Request, status_number};
use ursula_subscriptions::SubscriptionId;

use crate::http::access::Caller;
use crate::http::failures::RequestInfo;

/// A change that a client requests.
pub(crate) struct Change {
    action: &'static str,
    bucket: BucketName,
    stream: Option<StreamName>,
    subscription: Option<SubscriptionId>,
}

impl Change {
    /// The change of a request; `None` if it only reads or appends.
    pub(crate) fn of(request: &Request) -> Option<Change> {
        let on_bucket = |action, bucket: &BucketName| {
            Some(Change { action, bucket: bucket.clone(), stream: None, subscription: None })
        };
        let on_stream = |action, key: &StreamKey| {
            let (bucket, stream) = (key.bucket.clone(), Some(key.name.clone()));
            Some(Change { action, bucket, stream, subscription: None })
        };
        let on_subscription = |action, bucket: &BucketName, id: &SubscriptionId| {
            Some(Change { action, bucket: bucket.clone(), stream: None, subscription: Some(id.clone()) })
        };
        match request {
            Request::CreateBucket(parts) => on_bucket("create_bucket", &parts.bucket),
            Request::ChangeBucket(bucket, _) => on_bucket("change_bucket", bucket),
            Request::DeleteBucket(bucket) => on_bucket("delete_bucket", bucket),
            Request::Create(create) => on_stream("create", &create.key),
            Request::Append(append) if append.closes() => on_stream("close", &append.key),
            Request::Delete(key) => on_stream("delete", key),
            Request::Trim(trim) => on_stream("trim", &trim.key),
            Request::PublishSnapshot(parts) => on_stream("publish_snapshot", &parts.key),
            Request::RemoveSnapshot(remove) => on_stream("remove_snapshot", &remove.key),
            Request::Control(ControlParts { bucket, action, .. }) => match action {
                ControlAction::Create(id) => on_subscription("create_subscription", bucket, id),
                ControlAction::Delete(id) => on_subscription("delete_subscription", bucket, id),
                ControlAction::Link(id) | ControlAction::Unlink(id, _) => {
                    on_subscription("change_subscription", bucket, id)
                }
                ControlAction::Jwks
                | ControlAction::List(..)
                | ControlAction::Describe(..)
                | ControlAction::Work(..) => None,
            },
            Request::PushFold(parts) => on_bucket("push_fold", &parts.bucket),
            Request::RemoveFold(bucket, _) => on_bucket("remove_fold", bucket),
            Request::Health
            | Request::Ready
            | Request::Preflight
            | Request::DescribeBucket(_)
            | Request::List(_)
            | Request::Follow(_)
            | Request::Append(_)
            | Request::Head(_)
            | Request::Read(_)
            | Request::HeadSnapshot(_)
            | Request::ReadSnapshot(_)
            | Request::ListSnapshots(_)
            | Request::ListFolds(_)
            | Request::DescribeFold(..)
            | Request::State(_)
            | Request::Bootstrap(..) => None,
        }
    }

    /// Logs the change if it was made. A resource that existed already was not created: its status is 200.
    pub(crate) fn log(self, caller: &Caller, request: &RequestInfo, response: &Response<Body>) {
        let status = response.status();
        let is_unchanged = self.action.starts_with("create") && status_number(status) == 200;
        if !status.is_success() || is_unchanged {
            return;
        }
        // Text of clients is quoted, so that it cannot look like another field or line.
        info!(
            target: "ursula::audit",
            action = self.action,
            bucket = self.bucket.as_str(),
            stream = self.stream.as_ref().map(|name| tracing::field::debug(name.as_str().to_owned())),
            subscription = self.subscription.as_ref().map(|id| tracing::field::debug(id.as_str().to_owned())),
            subject = caller.token().and_then(|token| token.subject.clone()).map(tracing::field::debug),
            client = request.client().map(tracing::field::display),
            request_id = request.id().map(tracing::field::debug),
            "changed by a client"
        );
    }
}
