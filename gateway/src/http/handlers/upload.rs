//! Reads request bodies, whole or in pieces, within limits of size, time and total memory.

use std::error::Error;
use std::io::{self, ErrorKind};
use std::iter::successors;
use std::pin::pin;
use std::time::Duration;

use axum::body::Body;
use bytes::{Bytes, BytesMut};
use futures_util::FutureExt;
use http::header::{EXPECT, TRANSFER_ENCODING};
use http::{HeaderMap, HeaderValue};
use http_body::Body as _;
use http_body_util::BodyExt;
use tokio::time::timeout;
use ursula_common::BucketName;
use ursula_common::budget::{Budget, Reservation};
use ursula_common::limits::APPEND_BYTES_MAX;
use ursula_protocol::ProtocolError;

use super::answer::HandlerError;
use super::encoding::{self, DecodeError};
use crate::app::App;
use crate::http::quotas;
use crate::timing::{Phase, waiting};

/// Longer bodies of requests without a valid token or beyond a quota are not read. Their connections close instead.
pub(super) const SKIPPED_BYTES_MAX: usize = 64 << 10;

/// Reads a whole body. A body that arrived with its head needs no timer and no copy.
///
/// # Errors
/// The response for a body that is too large, too slow or incomplete, or if there is no memory for it.
pub(super) async fn read(budget: &Budget, body: Body, time: Duration) -> Result<Upload, HandlerError> {
    BodyReader::new(budget, body, time).whole(APPEND_BYTES_MAX, || ProtocolError::BodyTooLarge).await
}

/// Reads a body in pieces. If a part of the body stays unread, the connection has to be closed.
pub(super) struct BodyReader {
    budget: Budget,
    body: Body,
    time: Duration,
    /// Received bytes that no piece has yet; empty at the end of the body.
    left: Bytes,
}

impl BodyReader {
    /// Each piece may take `time`.
    pub(super) fn new(budget: &Budget, body: Body, time: Duration) -> BodyReader {
        BodyReader { budget: budget.clone(), body, time, left: Bytes::new() }
    }

    /// The whole body. One that is longer than `bytes_max` gets the refusal `too_long`.
    pub(super) async fn whole(
        &mut self,
        bytes_max: usize,
        too_long: fn() -> ProtocolError,
    ) -> Result<Upload, HandlerError> {
        let whole = self.next(bytes_max).await?;
        if self.has_more() { Err(HandlerError::from(too_long()).closing()) } else { Ok(whole) }
    }

    /// The next piece, of at most `bytes_max`; the last piece may be empty.
    ///
    /// # Errors
    /// The response for a body that is too slow or incomplete, or if there is no memory for it. It closes the
    /// connection.
    pub(super) async fn next(&mut self, bytes_max: usize) -> Result<Upload, HandlerError> {
        self.extend(Upload { bytes: Bytes::new(), reserved: self.budget.open() }, bytes_max).await
    }

    /// Continues the last piece up to `bytes_max`, with the errors of [`BodyReader::next`].
    pub(super) async fn extend(&mut self, piece: Upload, bytes_max: usize) -> Result<Upload, HandlerError> {
        let time = self.time;
        let mut reading = pin!(self.collect(piece, bytes_max));
        let read = match reading.as_mut().now_or_never() {
            Some(read) => read,
            None => match waiting(Phase::Upload, timeout(time, reading)).await {
                Ok(read) => read,
                Err(_) => Err(ProtocolError::BodyTimeout.into()),
            },
        };
        read.map_err(HandlerError::closing)
    }

    /// Whether the body continues after the last piece.
    pub(super) fn has_more(&self) -> bool {
        !self.left.is_empty()
    }

    async fn collect(&mut self, piece: Upload, bytes_max: usize) -> Result<Upload, HandlerError> {
        let Upload { bytes: mut first, mut reserved } = piece;
        // Several parts are copied into one buffer: each part may be a single byte that keeps a much larger buffer
        // alive.
        let mut whole = BytesMut::new();
        loop {
            if self.left.is_empty() {
                let Some(frame) = self.body.frame().await else { break };
                let frame = frame.map_err(|error| unreadable(&error))?;
                let Ok(data) = frame.into_data() else { continue };
                self.left = data;
                continue;
            }
            let room = bytes_max - reserved.units();
            if room == 0 {
                break;
            }
            let data = self.left.split_to(room.min(self.left.len()));
            if !reserved.grow(data.len()) {
                return Err(ursula_common::Error::Overloaded.into());
            }
            if reserved.units() == data.len() {
                first = data;
            } else {
                whole.extend_from_slice(&std::mem::take(&mut first));
                whole.extend_from_slice(&data);
            }
        }
        Ok(Upload { bytes: if whole.is_empty() { first } else { whole.freeze() }, reserved })
    }
}

/// Reads a body that is not needed, so that the next request can follow. Returns `false` if the body is too long, if
/// the client waits for `100 Continue`, or if the end of the body is ambiguous.
pub(super) async fn skip(headers: &HeaderMap, body: Body, time: Duration) -> bool {
    skip_at_most(APPEND_BYTES_MAX, headers, body, time).await
}

/// The same with another limit of length.
pub(super) async fn skip_at_most(bytes_max: usize, headers: &HeaderMap, mut body: Body, time: Duration) -> bool {
    if body.is_end_stream() {
        return true;
    }
    let mut codings = headers.get_all(TRANSFER_ENCODING).iter().map(HeaderValue::as_bytes);
    let is_clear =
        codings.next().is_none_or(|coding| coding.eq_ignore_ascii_case(b"chunked")) && codings.next().is_none();
    if !is_clear || body.size_hint().lower() > bytes_max as u64 || headers.contains_key(EXPECT) {
        return false;
    }
    let skipping = async {
        let mut bytes = 0;
        while let Some(frame) = body.frame().await {
            let Ok(frame) = frame else { return false };
            bytes += frame.data_ref().map_or(0, Bytes::len);
            if bytes > bytes_max {
                return false;
            }
        }
        true
    };
    waiting(Phase::Upload, timeout(time, skipping)).await.unwrap_or(false)
}

/// The response for a body that could not be read. An incomplete body is worth a retry; a malformed one is not.
fn unreadable(error: &(dyn Error + 'static)) -> HandlerError {
    let mut causes = successors(Some(error), |error| (*error).source());
    let refusal =
        causes.find_map(|cause| match (cause.downcast_ref::<DecodeError>(), cause.downcast_ref::<io::Error>()) {
            (Some(DecodeError::Damaged(encoding)), _) => Some(ProtocolError::InvalidEncoding(encoding.clone()).into()),
            (Some(DecodeError::Wasteful), _) => Some(ProtocolError::WastefulEncoding.into()),
            (Some(DecodeError::Overloaded), _) => Some(ursula_common::Error::Overloaded.into()),
            (None, Some(io)) => match io.kind() {
                ErrorKind::InvalidData | ErrorKind::InvalidInput => Some(ProtocolError::InvalidBody.into()),
                _ => Some(ProtocolError::BodyIncomplete.into()),
            },
            (None, None) => None,
        });
    refusal.unwrap_or_else(|| ProtocolError::BodyIncomplete.into())
}

/// A body, or a piece of one, with its share of the memory budget.
pub(super) struct Upload {
    pub(super) bytes: Bytes,
    pub(super) reserved: Reservation,
}

/// Reads a whole body within the share of its bucket, decompressed if the client compressed it.
pub(super) async fn read_body(
    gateway: &App,
    bucket: &BucketName,
    head: &http::request::Parts,
    body: Body,
) -> Result<Upload, HandlerError> {
    let budget = gateway.uploads.share(bucket);
    read(&budget, decoded(&budget, head, body), gateway.config.body_timeout()).await
}

/// A body after decompression, which the quotas count as it is read.
pub(super) fn decoded(budget: &Budget, head: &http::request::Parts, mut body: Body) -> Body {
    if encoding::is_encoded(&head.headers) {
        body = encoding::decode(&head.headers, body, budget, None);
    }
    quotas::count_bytes(&head.extensions, body)
}
