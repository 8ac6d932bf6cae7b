//! GET: a complete stream, one page of it, or the start of a live read.

mod events;
mod missing;
mod range;
mod session;
mod single;
pub(super) mod whole;

use std::sync::Arc;

use axum::body::Body;
use http::header::{ACCEPT_ENCODING, CONTENT_ENCODING, ETAG};
use http::{HeaderValue, Response};
use ursula_protocol::respond::WantedRange;
use ursula_protocol::{Live, ReadParts};

use super::answer::{Answer, HandlerError, respond_with};
use super::compression::compress;
use crate::app::App;
use crate::http::access::Caller;
use crate::http::quotas::RequestQuotas;
use session::ReadSession;
use single::Incompressible;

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

    if let Some(wanted) = WantedRange::of(&parts, &head.headers)
        && let Some(response) = Box::pin(range::serve(gateway, &parts, wanted)).await?
    {
        return Ok(response);
    }

    let share = head.headers.contains_key(ACCEPT_ENCODING).then(|| gateway.compressors.share(&parts.key.bucket));
    let response = single::serve(ReadSession::new(gateway, parts, quotas), caller, share.is_some()).await;
    let response = respond_with(response)?;

    match share.filter(|_| response.extensions().get::<Incompressible>().is_none()) {
        Some(share) => Ok(weak_if_encoded(compress(response, head, share).await)),
        None => Ok(response),
    }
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
