//! Answers the probes for liveness and readiness.

use bytes::Bytes;
use http::Response;
use ursula_protocol::{ProtocolError, Request, respond};

use crate::app::App;

pub(crate) fn health(_: &App, _: &Request) -> Result<Response<Bytes>, ProtocolError> {
    Ok(respond::health())
}

pub(crate) fn ready(gateway: &App, _: &Request) -> Result<Response<Bytes>, ProtocolError> {
    let readiness = if gateway.is_leaving() {
        respond::Readiness::Stopping
    } else if gateway.cluster.is_ready() && gateway.access.is_ready() {
        respond::Readiness::Ready
    } else if gateway.cluster.is_disconnected() {
        respond::Readiness::Disconnected
    } else {
        respond::Readiness::Starting
    };
    Ok(respond::ready(readiness))
}
