//! GET: a complete stream, one page of it, or the start of a live read.

mod events;
mod missing;
mod session;
mod single;
pub(super) mod whole;

use std::sync::Arc;

use axum::body::Body;
use http::header::{ACCEPT_ENCODING, CONTENT_ENCODING, ETAG};
use http::{HeaderValue, Request, Response};
use tower::{ServiceExt, service_fn};
use tower_http::compression::Compression;
use tower_http::compression::predicate::{NotForContentType, Predicate, SizeAbove};
use ursula_protocol::{Live, ReadParts};

use super::answer::{Answer, respond_with};
use crate::app::App;
use crate::http::access::Caller;
use crate::http::quotas::RequestQuotas;
use session::ReadSession;

/// Smaller bodies are sent uncompressed.
const COMPRESSED_BYTES_MIN: u64 = 1024;

/// Serves every kind of read. Bodies are compressed if the client accepts that, but not events, which a compressor
/// would delay.
pub(super) async fn serve(
    gateway: &Arc<App>,
    parts: ReadParts,
    caller: &Caller,
    head: http::request::Parts,
) -> Answer<Body> {
    parts.check_until(gateway.clock.now())?;
    let quotas: Option<RequestQuotas> = head.extensions.get().cloned();
    if parts.live == Live::Sse {
        let (session, outlet) = (ReadSession::new(gateway, parts, quotas), head.extensions.get().cloned());
        return respond_with(
            events::serve(session, gateway.access.admission(caller, gateway.clock.now()), outlet).await,
        );
    }
    if !head.headers.contains_key(ACCEPT_ENCODING) {
        return respond_with(single::serve(ReadSession::new(gateway, parts, quotas), caller).await);
    }
    let (gateway, caller) = (gateway.clone(), caller.clone());
    let plain = service_fn(move |_: Request<()>| {
        let (session, caller) = (ReadSession::new(&gateway, parts.clone(), quotas.clone()), caller.clone());
        async move { respond_with(single::serve(session, &caller).await) }
    });
    let worth_it = SizeAbove::new(COMPRESSED_BYTES_MIN).and(NotForContentType::IMAGES);
    let compressing = Compression::new(plain).compress_when(worth_it);
    let response = compressing.oneshot(Request::from_parts(head, ())).await?;
    Ok(weak_if_encoded(response.map(Body::new)))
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
