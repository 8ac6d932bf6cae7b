//! Handlers of the timers of a stream.

use axum::body::Body;
use http::request::Parts;
use ursula_common::verb::{Op, Reply};
use ursula_common::{ContentType, Error, StreamKey};
use ursula_protocol::timers::{self, NewTimer, TimerParts};

use super::answer::{Answer, HandlerError, changed_if};
use super::upload::{Upload, read_body};
use crate::app::App;

pub(super) async fn list(gateway: &App, key: &StreamKey, id: Option<&str>) -> Answer {
    Ok(timers::listed(&gateway.cluster.list_timers(key).await?, id))
}

/// Assumes a JSON stream, which then needs one round trip. The refusal of any other stream names its type.
pub(super) async fn set(gateway: &App, parts: TimerParts, head: &Parts, body: Body) -> Answer {
    let key = parts.key.clone();
    let Upload { bytes, reserved: _reserved } = read_body(gateway, &key.bucket, head, body).await?;
    let timer = NewTimer::parse(parts, &bytes)?;
    let op = match timer.op(&ContentType::parse("application/json")) {
        Ok(op) => op,
        // Data that is too large as JSON may fit without its quotes and escapes.
        Err(_) => timer.op(&gateway.cluster.describe(&key).await?.content_type)?,
    };
    let result = match gateway.cluster.submit(&op).await {
        Err(Error::ContentTypeMismatch { expected }) => gateway.cluster.submit(&timer.op(&expected)?).await,
        result => result,
    };
    match result {
        // The audit log has closes, but neither appends nor patches.
        Ok(Reply::TimerChanged(is_new)) => Ok(changed_if(is_new && timer.closes(), timers::set(is_new))),
        Ok(_) => Err(HandlerError::unexpected_reply()),
        Err(error) => Err(timer.refusal(error).into()),
    }
}

pub(super) async fn cancel(gateway: &App, parts: &TimerParts) -> Answer {
    change(gateway, &parts.cancellation()).await
}

pub(super) async fn renew(gateway: &App, parts: &TimerParts, head: &Parts, body: Body) -> Answer {
    let op = parts.renewal(&read_body(gateway, &parts.key.bucket, head, body).await?.bytes)?;
    change(gateway, &op).await
}

async fn change(gateway: &App, op: &Op) -> Answer {
    match gateway.cluster.submit(op).await? {
        Reply::TimerChanged(_) => Ok(timers::changed()),
        _ => Err(HandlerError::unexpected_reply()),
    }
}
