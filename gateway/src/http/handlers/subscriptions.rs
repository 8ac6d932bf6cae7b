//! Handlers of the routes under `__ds`: permissions, bodies and responses of subscriptions.

use std::time::Duration;

use axum::body::Body;
use http::request::Parts;
use tokio::time::sleep;
use ursula_common::BucketName;
use ursula_protocol::{ControlAction, ControlParts, ProtocolError, Refusal, WorkerAction, control, respond};
use ursula_subscriptions::{
    AckBody, AddBody, ClaimAccess, ClaimBody, Config, Patch, ReleaseBody, RenewBody, ReplayBody, SubscriptionError,
    SubscriptionId,
};
use ursula_tokens::Permission;

use super::answer::{Answer, HandlerError, changed_if};
use super::upload::read_body;
use crate::app::App;
use crate::http::access::Caller;
use crate::services::subscriptions::{RequestError, SubscriptionKey};

/// The longest wait of a worker, also if long polls of readers last longer: libraries rely on it.
const WAIT_MAX: Duration = Duration::from_secs(20);

impl From<RequestError> for HandlerError {
    fn from(failed: RequestError) -> HandlerError {
        match failed {
            RequestError::Refused(refusal) => refusal.into(),
            RequestError::Cluster(error) => error.into(),
        }
    }
}

impl From<SubscriptionError> for HandlerError {
    fn from(refusal: SubscriptionError) -> HandlerError {
        Refusal::from(refusal).into()
    }
}

/// Checks what the head of a request needs, on a server with tokens: a permission on the subscription, or the token of a claim
/// or webhook. This comes before the quotas and the body.
///
/// # Errors
/// The refusal.
pub(super) async fn admit(gateway: &App, parts: &ControlParts, caller: &Caller) -> Result<(), ProtocolError> {
    let permit = |permission, id| permit(caller, permission, &parts.bucket, id);
    match &parts.action {
        ControlAction::Jwks | ControlAction::List(..) => Ok(()),
        ControlAction::Create(id)
        | ControlAction::Update(id)
        | ControlAction::Replay(id)
        | ControlAction::Delete(id)
        | ControlAction::Link(id)
        | ControlAction::Unlink(id, _) => permit(Permission::Subscribe, id),
        ControlAction::Describe(id, ..) => permit(Permission::Append, id).or(permit(Permission::Subscribe, id)),
        ControlAction::Work(id, WorkerAction::Wait | WorkerAction::Claim | WorkerAction::Renew) => {
            permit(Permission::Append, id)
        }
        ControlAction::Work(id, WorkerAction::Callback | WorkerAction::Ack | WorkerAction::Release) => {
            let key = SubscriptionKey { bucket: parts.bucket.clone(), id: id.clone() };
            admit_worker(gateway, &key, parts.token.as_deref()).await.map_err(|failed| match failed {
                RequestError::Refused(refusal) => ProtocolError::Subscription(refusal),
                RequestError::Cluster(error) => ProtocolError::Cluster(error),
            })
        }
    }
}

async fn admit_worker(gateway: &App, key: &SubscriptionKey, token: Option<&str>) -> Result<(), RequestError> {
    let token = token.ok_or(SubscriptionError::TokenInvalid)?;
    if let Some(access) = gateway.subscriptions.authenticate(key, token).await?
        && !gateway.access.is_valid(access, &key.bucket, gateway.clock.system_time()).await
    {
        gateway.subscriptions.withdraw(key, token).await?;
        return Err(SubscriptionError::Fenced.into());
    }
    Ok(())
}

/// Serves a request that was [admitted](admit).
pub(super) async fn serve(gateway: &App, parts: ControlParts, caller: &Caller, head: &Parts, body: Body) -> Answer {
    let ControlParts { bucket, action, token } = parts;
    let upload = read_body(gateway, &bucket, head, body).await?;
    let (all, body, token) = (&gateway.subscriptions, &*upload.bytes, token.as_deref());
    let key = |id| SubscriptionKey { bucket: bucket.clone(), id };
    let manage = |id: &SubscriptionId| permit(caller, Permission::Subscribe, &bucket, id);
    let may_read = &gateway.access.reader_of_links(caller, &bucket).await;
    let access =
        caller.token().map(|token| ClaimAccess { ends_at: token.ends_at(), key: token.key.0, needs_public: false });
    match action {
        ControlAction::Jwks => Ok(control::jwks(all.jwks().await?)),
        ControlAction::List(after, limit) => {
            let (views, next) = all.list(&bucket, after.as_deref(), limit, |id| manage(id).is_ok(), may_read).await?;
            Ok(control::subscriptions(&views, next.as_ref().map(SubscriptionId::as_str)))
        }
        ControlAction::Create(id) => {
            let config = Config::parse(body)?;
            config.own_streams().try_for_each(|stream| caller.permit_on(Permission::Append, &bucket, stream))?;
            let (is_new, view) = all.create(&key(id), config, may_read).await?;
            Ok(changed_if(is_new, respond::applied(control::subscription(&view, is_new))))
        }
        ControlAction::Update(id) => {
            let patch = Patch::parse(body)?;
            if let Some(stream) = patch.dead_letter_stream() {
                caller.permit_on(Permission::Append, &bucket, stream)?;
            }
            let view = all.update(&key(id), patch, may_read).await?;
            Ok(respond::applied(control::subscription(&view, false)))
        }
        ControlAction::Replay(id) => {
            Ok(control::replayed(&all.replay(&key(id), ReplayBody::parse(body)?, may_read).await?))
        }
        ControlAction::Describe(id, pending_only, stream) => {
            let managed = manage(&id);
            let view = all.describe(&key(id), pending_only, stream.as_deref(), may_read).await?;
            // Workers look for the wake stream. The URL of a receiver may contain a secret.
            if !view.has_workers() {
                managed?;
            }
            Ok(control::subscription(&view, false))
        }
        ControlAction::Delete(id) => Ok(changed_if(all.delete(&key(id)).await?, respond::deleted())),
        ControlAction::Link(id) => {
            all.link(&key(id), &AddBody::parse(body)?, may_read).await?;
            Ok(respond::deleted())
        }
        ControlAction::Unlink(id, stream) => {
            all.unlink(&key(id), stream.trim_matches('/')).await?;
            Ok(respond::deleted())
        }
        ControlAction::Work(id, WorkerAction::Wait) => {
            drop(upload);
            let key = key(id);
            let mut draining = gateway.draining.subscribe();
            let has_work = tokio::select! {
                biased;
                told = all.wait(&key, may_read) => told.map(|()| true)?,
                () = sleep(gateway.config.long_poll_timeout().min(WAIT_MAX)) => false,
                _ = draining.wait_for(|draining| *draining) => false,
            };
            Ok(control::waited(has_work))
        }
        ControlAction::Work(id, WorkerAction::Renew) => {
            Ok(control::renewed(&all.renew(&key(id), &RenewBody::parse(body)?, access, may_read).await?))
        }
        ControlAction::Work(id, WorkerAction::Claim) => {
            Ok(control::claimed(&all.claim(&key(id), &ClaimBody::parse(body)?, access, may_read).await?))
        }
        ControlAction::Work(id, action @ (WorkerAction::Callback | WorkerAction::Ack)) => {
            let is_callback = action == WorkerAction::Callback;
            let next_wake = all.ack(&key(id), is_callback, token, &AckBody::parse(body)?).await?;
            Ok(control::acked(next_wake))
        }
        ControlAction::Work(id, WorkerAction::Release) => {
            all.release(&key(id), token, &ReleaseBody::parse(body)?).await?;
            Ok(respond::deleted())
        }
    }
}

/// Checks a permission on the name that grants have for a subscription.
fn permit(
    caller: &Caller,
    permission: Permission,
    bucket: &BucketName,
    id: &SubscriptionId,
) -> Result<(), ProtocolError> {
    caller.permit_on(permission, bucket, &format!("__ds/subscriptions/{id}"))
}
