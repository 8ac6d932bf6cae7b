//! A response body with everything up to the tail, read page by page as the client receives it. It holds one page in
//! memory. If a later page cannot be read, the response breaks off, so that no client takes a part for the whole.

use std::iter;
use std::ops::Range;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use axum::body::Body;
use bytes::Bytes;
use futures_util::stream::{self, BoxStream};
use futures_util::{Stream, StreamExt, TryStreamExt};
use http_body::{Body as HttpBody, Frame, SizeHint};
use tokio::task::yield_now;
use tracing::debug;
use ursula_common::backoff::Backoff;
use ursula_common::budget::Reservation;
use ursula_common::verb::ReadFrom;
use ursula_common::{ContentType, Error, Offset, StreamId, StreamKey};
use ursula_protocol::Format;
use ursula_protocol::respond::{self, Part};

use crate::app::App;
use crate::cluster::pages::{Extent, Pace, Page};

/// How long a page is retried when there is no leader or no memory. After a failure the client has to start again.
const RETRY_TIME: Duration = Duration::from_secs(60);

/// The pages that are still to be sent.
struct RemainingPages {
    gateway: Arc<App>,
    key: StreamKey,
    /// The stream incarnation that is read. The name may belong to another incarnation by now.
    stream: StreamId,
    content_type: ContentType,
    format: Format,
    has_raw_bytes: bool,
    /// Whether each page counts as an access.
    touch: bool,
    page: Box<dyn Iterator<Item = Bytes> + Send>,
    reserved: Option<Reservation>,
    pace: Pace,
    next: Offset,
    end: Offset,
}

/// A body that begins with `page` and ends at the tail that `page` reports.
pub(in crate::http::handlers) fn body(gateway: Arc<App>, key: StreamKey, page: Page) -> Body {
    let end = page.tail_at_least();
    body_until(gateway, key, page, end, true)
}

/// A body that begins with `page` and ends at `end`.
pub(super) fn body_until(gateway: Arc<App>, key: StreamKey, page: Page, end: Offset, touch: bool) -> Body {
    if page.format == Format::Records {
        return lines(gateway, key, page, end, touch);
    }
    let left = respond::response_bytes(page.info.content_type(), end.0 - page.start.0);
    let mut rest = RemainingPages::new(gateway, key, &page, end, touch);
    rest.take(page, true);
    Body::new(SizedBody { pieces: rest.pieces(), left })
}

/// A body with some bytes of a stream that is not JSON. `page` begins at or before them, and both ends can be within records.
pub(super) fn part(gateway: Arc<App>, key: StreamKey, page: Page, part: Range<Offset>, tail: Offset) -> Body {
    let mut at = page.start.0;
    let mut rest = RemainingPages::new(gateway, key, &page, tail, false);
    rest.take(page, true);

    let left = part.end.0 - part.start.0;
    let cut = move |piece: Bytes| {
        let within = |offset: Offset| offset.0.saturating_sub(at).min(piece.len() as u64) as usize;
        let wanted = within(part.start)..within(part.end);

        at += piece.len() as u64;
        piece.slice(wanted)
    };
    Body::new(SizedBody { pieces: rest.pieces().map_ok(cut).boxed(), left })
}

/// A body with one line for each message or record from the start of `page` to `end`.
pub(in crate::http::handlers) fn lines(
    gateway: Arc<App>,
    key: StreamKey,
    mut page: Page,
    end: Offset,
    touch: bool,
) -> Body {
    let mut lines = page.take_lines();
    let first = lines.next().unwrap_or_default();
    if page.next >= end && lines.is_done() {
        return first.into();
    }
    let mut rest = RemainingPages::new(gateway, key, &page, end, touch);
    rest.page = Box::new(iter::once(first).chain(lines));
    (rest.next, rest.reserved) = (page.next, Some(page.reserved));
    Body::from_stream(rest.pieces())
}

impl RemainingPages {
    /// Everything from the start of `page` to `end`.
    fn new(gateway: Arc<App>, key: StreamKey, page: &Page, end: Offset, touch: bool) -> RemainingPages {
        RemainingPages {
            gateway,
            key,
            stream: page.info.id(),
            content_type: page.info.content_type().clone(),
            format: page.format,
            has_raw_bytes: page.has_raw_bytes,
            touch,
            page: Box::new(iter::empty()),
            reserved: None,
            pace: Pace::of(page),
            next: page.start,
            end,
        }
    }

    fn pieces(self) -> BoxStream<'static, Result<Bytes, Error>> {
        stream::try_unfold(self, async |mut rest| Ok::<_, Error>(rest.piece().await?.map(|piece| (piece, rest))))
            .boxed()
    }

    fn take(&mut self, mut page: Page, is_first: bool) {
        page.has_raw_bytes = self.has_raw_bytes;
        self.next = page.next;
        self.pace = Pace::of(&page);
        self.page = match self.format {
            Format::Content => {
                let part = Part { is_first, is_last: page.next >= self.end };
                Box::new(respond::part(&self.content_type, page.pieces, part).into_iter())
            }
            Format::Records => Box::new(page.take_lines()),
        };
        self.reserved = Some(page.reserved);
    }

    /// The next bytes; `None` at the end.
    async fn piece(&mut self) -> Result<Option<Bytes>, Error> {
        loop {
            if let Some(piece) = self.page.next() {
                return Ok(Some(piece));
            }
            // Ends the chunk that is being gathered. The page has been sent when the connection asks for the next chunk.
            yield_now().await;
            self.reserved = None;
            if self.next >= self.end {
                return Ok(None);
            }
            if let Err(error) = self.fetch().await {
                debug!(stream = %self.key, next = %self.next, %error, "a response broke off");
                return Err(error);
            }
        }
    }

    async fn fetch(&mut self) -> Result<(), Error> {
        let extent = Extent { until: Some(self.end), ..Extent::of(self.format).at_pace(self.pace) };
        let (pages, key, stream, next, touch) = (&self.gateway.pages, &self.key, self.stream, self.next, self.touch);
        let read = || async move {
            match pages.read_within(key, ReadFrom::At(next), touch, extent).await? {
                page if page.info.id() != stream => Err(Error::StreamNotFound),
                page if page.start == next && page.next > next => Ok(page),
                _ => Err(Error::Unavailable),
            }
        };
        let page = Backoff::NODES.retry(RETRY_TIME, read).await?;
        self.take(page, false);
        Ok(())
    }
}

/// A body of known length, so that a client notices missing bytes.
struct SizedBody {
    pieces: BoxStream<'static, Result<Bytes, Error>>,
    left: u64,
}

impl HttpBody for SizedBody {
    type Data = Bytes;
    type Error = Error;

    fn poll_frame(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, Error>>> {
        if self.left == 0 {
            return Poll::Ready(None);
        }
        let piece = ready!(Pin::new(&mut self.pieces).poll_next(cx));
        self.left -= piece.as_ref().and_then(|piece| piece.as_ref().ok()).map_or(0, |piece| piece.len() as u64);
        Poll::Ready(piece.map(|piece| piece.map(Frame::data)))
    }

    fn is_end_stream(&self) -> bool {
        self.left == 0
    }

    fn size_hint(&self) -> SizeHint {
        SizeHint::with_exact(self.left)
    }
}

#[cfg(test)]
mod tests;
