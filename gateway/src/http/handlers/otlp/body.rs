//! Reads and converts the body of a request of OTLP within the memory for bodies. Large requests take turns: together
//! they would each get a part of the memory that they need, and leave none for appends.

use axum::body::Body;
use http::request::Parts;
use http_body::Body as _;
use tokio::time::timeout;
use tracing::warn;
use ursula_common::budget::Reservation;
use ursula_common::{BucketName, Error};
use ursula_protocol::ProtocolError;
use ursula_protocol::otlp::{BODY_BYTES_MAX, Batch, OtlpParts};

use crate::app::App;
use crate::http::handlers::answer::HandlerError;
use crate::http::handlers::encoding;
use crate::http::handlers::upload::{self, BodyReader, Upload};
use crate::http::quotas::RequestQuotas;
use crate::platform::compute;

/// A body of up to this size never waits.
const SMALL_BYTES_MAX: usize = 2 << 20;

/// What a request holds until its events are stored.
pub(super) struct Memory {
    _events: Reservation,
    _permit: Option<Reservation>,
}

pub(super) async fn read(
    gateway: &App,
    parts: OtlpParts,
    head: &Parts,
    body: Body,
) -> Result<(Batch, Memory), HandlerError> {
    let bucket = parts.bucket().clone();
    let (Upload { bytes: body, mut reserved }, permit) = receive(gateway, &bucket, head, body).await?;
    let body_bytes = body.len();
    let converted = compute(body_bytes, move || {
        let batch = parts.batch(&body, &mut |event_bytes| reserved.grow_to(body_bytes + event_bytes))?;
        drop(body);
        reserved.shrink_to(batch.bytes);
        Ok((batch, Memory { _events: reserved, _permit: permit }))
    });
    let (batch, memory) = match converted.await {
        Err(ProtocolError::OtlpTooLarge) => return Err(too_large(gateway, &bucket)),
        converted => converted?,
    };
    // A refusal in the middle would make the exporter send the stored part again, so later requests pay for this one.
    if let Some(quotas) = head.extensions.get::<RequestQuotas>() {
        quotas.owe(0, batch.bytes.saturating_sub(body_bytes) as u64);
    }
    Ok((batch, memory))
}

/// The whole body, and the permit of a large one.
async fn receive(
    gateway: &App,
    bucket: &BucketName,
    head: &Parts,
    body: Body,
) -> Result<(Upload, Option<Reservation>), HandlerError> {
    if body.size_hint().lower() > BODY_BYTES_MAX as u64 {
        return Err(too_large(gateway, bucket).closing());
    }
    let length = body.size_hint().exact().filter(|_| !encoding::is_encoded(&head.headers));
    let budget = gateway.uploads.share(bucket);
    let mut reader = BodyReader::new(&budget, upload::decoded(&budget, head, body), gateway.config.body_timeout());
    let beginning = reader.next(SMALL_BYTES_MAX).await?;
    if !reader.has_more() {
        return Ok((beginning, None));
    }
    // The events take about as much memory again.
    let expected_bytes = 2 * length.map_or(BODY_BYTES_MAX, |length| length as usize);
    let mut permit = acquire_permit(gateway, bucket, expected_bytes).await?;
    let whole = reader.extend(beginning, BODY_BYTES_MAX).await?;
    if reader.has_more() {
        return Err(too_large(gateway, bucket).closing());
    }
    permit.shrink_to(2 * whole.bytes.len());
    Ok((whole, Some(permit)))
}

/// Waits until the share of the bucket has room for a large request.
async fn acquire_permit(gateway: &App, bucket: &BucketName, bytes: usize) -> Result<Reservation, HandlerError> {
    let permit = gateway.large_exports.share(bucket).reserve(bytes);
    let waited = timeout(gateway.config.body_timeout(), permit).await;
    waited.map_err(|_| HandlerError::from(Error::Overloaded).closing())
}

/// An exporter drops such a request, and few people read its log.
fn too_large(gateway: &App, bucket: &BucketName) -> HandlerError {
    gateway.metrics.otlp_oversized.increment(1);
    if let Some(left_out) = gateway.failures.line() {
        warn!(%bucket, left_out, "an exporter of OpenTelemetry loses a batch: {}", ProtocolError::OtlpTooLarge);
    }
    ProtocolError::OtlpTooLarge.into()
}
