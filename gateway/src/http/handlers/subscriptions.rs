//! Handlers of the routes under `__ds`: permissions, bodies and responses of subscriptions.

use axum::body::Body;
use ursula_common::selection::Part;
use ursula_common::{BucketName, Selection};
use ursula_protocol::{ControlAction, ControlParts, WorkerAction, control, respond};
use ursula_subscriptions::{AckBody, AddBody, ClaimBody, Config, ReleaseBody, SubscriptionError, SubscriptionId};
use ursula_tokens::Permission;

use super::{Answer, HandlerError, upload};
use crate::app::App;
use crate::http::access::Caller;
use crate::services::subscriptions::{RequestError, SubscriptionKey};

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
        HandlerError(control::refused(&refusal))
    }
}

pub(super) async fn serve(gateway: &App, parts: ControlParts, caller: &Caller, body: Body) -> Answer {
    let ControlParts { bucket, action, token } = parts;
    let token = token.as_deref();
    let upload = upload::read(&gateway.uploads, body, gateway.config.body_timeout()).await?;
    let (all, body) = (&gateway.subscriptions, &*upload.bytes);
    let key = |id| SubscriptionKey { bucket: bucket.clone(), id };
    let manage = |id: &SubscriptionId| gateway.access.permit_on(caller, Permission::Manage, &bucket, &control_name(id));
    let claims = |id: &SubscriptionId| gateway.access.permit_on(caller, Permission::Append, &bucket, &control_name(id));
    match action {
        ControlAction::Jwks => Ok(control::jwks(all.jwks().await?)),
        ControlAction::List(after, limit) => {
            let (views, next) = all.list(&bucket, after.as_deref(), limit, |id| manage(id).is_ok()).await?;
            Ok(control::subscriptions(&views, next.as_ref().map(SubscriptionId::as_str)))
        }
        ControlAction::Create(id) => {
            manage(&id)?;
            let config = Config::parse(body)?;
            gateway.access.permit_reading(caller, &config.selection(&bucket)).await?;
            for stream in config.own_streams() {
                gateway.access.permit_on(caller, Permission::Append, &bucket, stream)?;
            }
            let (is_new, view) = all.create(&key(id), config).await?;
            Ok(control::subscription(&view, is_new))
        }
        ControlAction::Describe(id, pending_only) => {
            let managed = manage(&id);
            if claims(&id).is_err() {
                managed.clone()?;
            }
            let view = all.describe(&key(id), pending_only).await?;
            // Workers look for the wake stream. The URL of a receiver may contain a secret.
            if !view.has_workers() {
                managed?;
            }
            Ok(control::subscription(&view, false))
        }
        ControlAction::Delete(id) => {
            manage(&id)?;
            all.delete(&key(id)).await?;
            Ok(respond::deleted())
        }
        ControlAction::Link(id) => {
            manage(&id)?;
            let add = AddBody::parse(body)?;
            gateway.access.permit_reading(caller, &names(&bucket, &add)).await?;
            all.link(&key(id), &add).await?;
            Ok(respond::deleted())
        }
        ControlAction::Unlink(id, stream) => {
            manage(&id)?;
            all.unlink(&key(id), stream.trim_matches('/')).await?;
            Ok(respond::deleted())
        }
        ControlAction::Work(id, WorkerAction::Claim) => {
            claims(&id)?;
            let claim = ClaimBody::parse(body)?;
            let key = key(id);
            if caller.token().is_some() {
                let linked = all.selection(&key).await?.ok_or(SubscriptionError::NotFound)?;
                gateway.access.permit_reading(caller, &linked).await?;
            }
            Ok(control::claimed(&all.claim(&key, &claim).await?))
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

/// What grants call a subscription.
fn control_name(id: &SubscriptionId) -> String {
    format!("__ds/subscriptions/{id}")
}

fn names(bucket: &BucketName, add: &AddBody) -> Selection {
    Selection::new(bucket.clone(), add.0.iter().map(|name| Part::name(&**name)).collect())
}
