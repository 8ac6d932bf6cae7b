//! GET: a complete stream, one page of it, or the start of a live read.

mod events;
mod missing;
mod session;
mod single;
pub(super) mod whole;

use std::convert::Infallible;
use std::sync::Arc;

use axum::body::Body;
use futures_util::future;
use http::header::{ACCEPT_ENCODING, CONTENT_ENCODING, ETAG};
use http::{HeaderValue, Request, Response};
use tower::{ServiceExt, service_fn};
use tower_http::compression::predicate::{NotForContentType, Predicate, SizeAbove};
use tower_http::compression::{Compression, CompressionLevel};
use ursula_common::budget::Budget;
use ursula_protocol::{Live, ReadParts};

use super::answer::{Answer, HandlerError, respond_with};
use crate::app::App;
use crate::http::access::Caller;
use crate::http::quotas::RequestQuotas;
use crate::http::server::response_body::hold_until_sent;
use session::ReadSession;
use single::Incompressible;

/// Smaller bodies are sent uncompressed.
const COMPRESSED_BYTES_MIN: u64 = 1024;
/// The memory of a compressor with its window, until its client has received the whole body.
const ZSTD_BYTES: usize = 4 << 20;
const GZIP_BYTES: usize = 512 << 10;
/// For gzip and zstd. Higher levels take several times as long, and gain little on events.
const LEVEL: CompressionLevel = CompressionLevel::Precise(2);

/// Serves every kind of read.
pub(super) async fn serve(
    gateway: &Arc<App>,
    parts: ReadParts,
    caller: &Caller,
    head: http::request::Parts,
) -> Answer<Body> {
    let key = parts.key.clone();
    let mut answer = read(gateway, parts, caller, head).await;

    if let Err(HandlerError { refusal, .. }) = &mut answer {
        Box::pin(missing::add_advice(gateway, refusal, caller, &key)).await;
    }
    answer
}

/// Bodies are compressed if the client accepts that, but not events, which a compressor would delay.
async fn read(gateway: &Arc<App>, parts: ReadParts, caller: &Caller, head: http::request::Parts) -> Answer<Body> {
    parts.check_until(gateway.clock.system_time())?;
    let quotas: Option<RequestQuotas> = head.extensions.get().cloned();
    if parts.live == Live::Sse {
        let admission = gateway.access.admission(caller, gateway.clock.system_time());
        let session = ReadSession::new(gateway, parts, quotas);
        return respond_with(events::serve(session, admission, head.extensions.get().cloned(), caller).await);
    }

    let share = head.headers.contains_key(ACCEPT_ENCODING).then(|| gateway.compressors.share(&parts.key.bucket));
    let response = single::serve(ReadSession::new(gateway, parts, quotas), caller, share.is_some()).await;
    let response = respond_with(response)?;

    match share.filter(|_| response.extensions().get::<Incompressible>().is_none()) {
        Some(share) => Ok(compress(response, Request::from_parts(head, ()), share).await),
        None => Ok(response),
    }
}

/// Compresses a body as the request accepts it, if the bucket has memory for a compressor. Every client also takes a
/// plain body, so no read waits for that memory.
async fn compress(response: Response<Body>, request: Request<()>, share: Budget) -> Response<Body> {
    let worth_it = SizeAbove::new(COMPRESSED_BYTES_MIN).and(NotForContentType::IMAGES);
    let mut reserved = share.open();
    let has_zstd = !worth_it.should_compress(&response) || reserved.grow(ZSTD_BYTES);
    let has_gzip = has_zstd || reserved.grow(GZIP_BYTES);

    let mut response = Some(response);
    let plain = service_fn(|_| future::ok::<_, Infallible>(response.take().expect("invariant: one request")));
    let compressing = Compression::new(plain).zstd(has_zstd).gzip(has_gzip).quality(LEVEL).compress_when(worth_it);
    let Ok(mut response) = compressing.oneshot(request).await;

    match response.headers().get(CONTENT_ENCODING) {
        None => reserved.shrink_to(0),
        Some(encoding) if encoding == "gzip" => reserved.shrink_to(GZIP_BYTES),
        Some(_) => {}
    }
    hold_until_sent(&mut response, reserved);
    weak_if_encoded(response.map(Body::new))
}

/// Makes the entity tag of a compressed body weak, since a strong tag names the exact bytes.
fn weak_if_encoded(mut response: Response<Body>) -> Response<Body> {
    let headers = response.headers_mut();
    if headers.contains_key(CONTENT_ENCODING)
        && let Some(strong) = headers.get(ETAG).filter(|tag| !tag.as_bytes().starts_with(b"W/"))
        && let Ok(weak) = HeaderValue::from_bytes(&[b"W/", strong.as_bytes()].concat())
    {
        headers.insert(ETAG, weak);
    }
    response
}

#[cfg(test)]
mod tests;
