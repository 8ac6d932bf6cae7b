//! Handlers of the attributes of a stream.

use axum::body::Body;
use http::request::Parts;
use ursula_common::StreamKey;
use ursula_common::verb::Reply;
use ursula_protocol::attributes::{self, PatchParts};

use super::answer::{Answer, HandlerError};
use super::upload::{Upload, read_body};
use crate::app::App;

pub(super) async fn read(gateway: &App, key: &StreamKey) -> Answer {
    Ok(attributes::found(&gateway.cluster.describe(key).await?.attributes.unwrap_or_default()))
}

pub(super) async fn patch(gateway: &App, parts: PatchParts, head: &Parts, body: Body) -> Answer {
    let Upload { bytes, reserved: _reserved } = read_body(gateway, &parts.key.bucket, head, body).await?;
    match gateway.cluster.submit(&parts.into_op(&bytes)?).await? {
        Reply::AttributesPatched(tag) => Ok(attributes::patched(tag)),
        _ => Err(HandlerError::unexpected_reply()),
    }
}
