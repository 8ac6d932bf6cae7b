//! GET: a complete stream, one page of it, or the start of a live read.

pub(super) mod scanned;
pub(super) mod whole;

use std::convert::Infallible;
use std::sync::Arc;

use axum::body::Body;
use http::header::{ACCEPT_ENCODING, CONTENT_ENCODING, ETAG};
use http::{HeaderValue, Request, Response};
use tower::{ServiceExt, service_fn};
use tower_http::compression::Compression;
use tower_http::compression::predicate::{NotForContentType, Predicate, SizeAbove};
use ursula_common::Offset;
use ursula_protocol::respond::{self, PageHead};
use ursula_protocol::{Format, Live, ReadParts};

use super::{Answer, live, respond_with};
use crate::app::App;
use crate::cluster::pages::{self, Extent, Page};
use crate::http::access::Caller;
use crate::http::quotas::RequestQuotas;

/// Smaller bodies are sent uncompressed.
const COMPRESSED_BYTES_MIN: u64 = 1024;

/// Serves every kind of read. Bodies are compressed if the client accepts that, but not events, which a compressor
/// would delay.
pub(super) async fn serve(
    gateway: &Arc<App>,
    parts: ReadParts,
    caller: &Caller,
    head: http::request::Parts,
) -> Response<Body> {
    if let Err(rejection) = parts.check_until(gateway.clock.now()) {
        return respond_with::<Body>(Err(rejection.into()));
    }
    let quotas: Option<RequestQuotas> = head.extensions.get().cloned();
    if parts.live == Live::Sse {
        let admission = gateway.access.admission(caller, gateway.clock.now());
        return respond_with(match parts.filter.is_empty() {
            true => live::events(gateway, parts, admission, head.extensions.get().cloned()).await,
            false => Box::pin(live::filtered::events(gateway, parts, admission, quotas)).await,
        });
    }
    if !head.headers.contains_key(ACCEPT_ENCODING) {
        return page(gateway, &parts, caller, quotas.as_ref()).await;
    }
    let (gateway, caller) = (gateway.clone(), caller.clone());
    let plain = service_fn(move |_: Request<()>| {
        let (gateway, parts, caller, quotas) = (gateway.clone(), parts.clone(), caller.clone(), quotas.clone());
        async move { Ok::<_, Infallible>(page(&gateway, &parts, &caller, quotas.as_ref()).await) }
    });
    let worth_it = SizeAbove::new(COMPRESSED_BYTES_MIN).and(NotForContentType::IMAGES);
    let compressing = Compression::new(plain).compress_when(worth_it);
    match compressing.oneshot(Request::from_parts(head, ())).await {
        Ok(response) => weak_if_encoded(response.map(Body::new)),
        Err(never) => match never {},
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

async fn page(
    gateway: &Arc<App>,
    parts: &ReadParts,
    caller: &Caller,
    quotas: Option<&RequestQuotas>,
) -> Response<Body> {
    // Boxed, because most reads are plain ones, and their future would be larger.
    respond_with(match parts.live {
        _ if parts.last.is_some() || !parts.filter.is_empty() => {
            Box::pin(scanned::serve(gateway, parts, caller, quotas)).await
        }
        _ if parts.until.is_some() => Box::pin(read_until(gateway, parts)).await,
        Live::LongPoll => live::long_poll(gateway, parts, caller).await,
        Live::No | Live::Sse => catch_up(gateway, parts).await,
    })
}

async fn catch_up(gateway: &Arc<App>, parts: &ReadParts) -> Answer<Body> {
    let extent = Extent::within(parts.limit, parts.format);
    let page = gateway.pages.read_within(&parts.key, parts.from, true, extent).await?;
    let end = page.info.tail;
    Ok(pages_until(gateway, parts, page, end))
}

async fn read_until(gateway: &Arc<App>, parts: &ReadParts) -> Answer<Body> {
    let mut span = gateway.pages.span(&parts.key, parts.from, parts.until, true).await?;
    let page = gateway.pages.read_span(&mut span, Extent::within(parts.limit, parts.format)).await?;
    let has_more = parts.limit.is_some() && page.next < span.end;
    let mut response = pages_until(gateway, parts, page, span.end);
    respond::has_more(response.headers_mut(), has_more);
    Ok(response)
}

/// The response that begins with a page. Without a limit it continues to `end`.
fn pages_until(gateway: &Arc<App>, parts: &ReadParts, page: Page, end: Offset) -> Response<Body> {
    if parts.limit.is_none() && page.next < end {
        let head = page.whole_head(parts.from, end);
        let body = |is_wanted| match is_wanted {
            true => whole::body_until(gateway.clone(), parts.key.clone(), page, end),
            false => Body::empty(),
        };
        return respond::page_head(&head, &parts.if_none_match, gateway.clock.now()).map(body);
    }
    let head = PageHead { is_continued: parts.limit.is_some() && !page.up_to_date(), ..page.head(parts.from, None) };
    page_alone(gateway, parts, &head, page)
}

/// The response with a single page.
pub(super) fn page_alone(gateway: &Arc<App>, parts: &ReadParts, head: &PageHead, page: Page) -> Response<Body> {
    let now = gateway.clock.now();
    if page.format == Format::Records {
        let body = |is_wanted| match is_wanted {
            true => whole::lines(gateway.clone(), parts.key.clone(), page, head.next),
            false => Body::empty(),
        };
        return respond::page_head(head, &parts.if_none_match, now).map(body);
    }
    let mut response = respond::page(head, &parts.if_none_match, now, &page.pieces);
    response.extensions_mut().insert(Arc::new(page.reserved));
    response.map(pages::body)
}

#[cfg(test)]
mod tests;
