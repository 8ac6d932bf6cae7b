//! A part of a closed stream, for video players and downloads that continue.

use std::sync::Arc;

use axum::body::Body;
use http::Response;
use ursula_common::limits::PAGE_BYTES_MAX;
use ursula_common::verb::ReadFrom;
use ursula_common::{Error, Offset};
use ursula_protocol::respond::{self, PageHead, WantedRange};
use ursula_protocol::{Format, ReadParts};

use super::whole;
use crate::app::App;
use crate::cluster::pages::Extent;
use crate::http::handlers::answer::HandlerError;

/// `None` if the client gets the whole stream.
pub(super) async fn serve(
    gateway: &Arc<App>,
    ReadParts { key, renews_ttl, if_none_match, .. }: &ReadParts,
    wanted: WantedRange<'_>,
) -> Result<Option<Response<Body>>, HandlerError> {
    let info = gateway.cluster.describe(key).await?;
    let Some(part) = wanted.within(&info)? else { return Ok(None) };
    let [start, end] = [part.start, part.end].map(|bytes| Offset(info.earliest.0 + bytes));

    let bytes_max = (part.end - part.start).min(PAGE_BYTES_MAX as u64) as usize;
    let extent = Extent { bytes_max, ..Extent::of(Format::Content) };
    let page = gateway.pages.read_within(key, ReadFrom::At(start), *renews_ttl, extent).await?;
    if page.info.id() != info.id || page.start > start {
        return Err(Error::Unavailable.into());
    }

    // The page can come from a follower, which confirms no end.
    let head = page.head(ReadFrom::Start, None);
    let head = PageHead { start: info.earliest, next: info.tail, up_to_date: true, closed: true, ..head };
    let of_whole = respond::page_head(&head, if_none_match, gateway.clock.now());

    let body = |is_wanted| match is_wanted {
        true => whole::part(gateway.clone(), key.clone(), page, start..end, info.tail),
        false => Body::empty(),
    };
    Ok(wanted.respond(of_whole, &part, info.tail.0 - info.earliest.0).map(|response| response.map(body)))
}
