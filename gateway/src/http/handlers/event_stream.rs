//! Drives a response with server-sent events: its opening, heartbeats, and its end. The
//! events come from a source, an async function that sends them into an [`EventSink`].
//!
//! The source runs only while the connection polls the body. So a slow client slows its source down, and nothing queues.

pub(super) mod timers;

use std::convert::Infallible;
use std::future::poll_fn;
use std::ops::Range;
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use axum::body::Body;
use bytes::Bytes;
use http::Response;
use http_body::Frame;
use parking_lot::{Mutex, MutexGuard};
use tokio::time::Instant;
use ursula_common::Error;
use ursula_common::backoff::Temporary as _;
use ursula_protocol::sse::{self, DataKind, Heartbeat};
use ursula_protocol::{Format, Reconnect};

use super::answer::Answer;
use crate::app::App;
use crate::cluster::Contact;
use crate::cluster::pages::SpanError;
use crate::http::access::Admission;
use timers::{Due, Timers};

/// Reconnect delay that event streams send to clients, spread at random.
pub(super) const RECONNECT: Range<Duration> = Duration::from_millis(50)..Duration::from_millis(200);
/// The same at a gateway without a quorum. It is longer, because all gateways may have none.
const COME_BACK: Range<Duration> = Duration::from_millis(300)..Duration::from_millis(900);

/// How long a client should wait before it reconnects.
pub(super) fn reconnect_delay() -> Duration {
    rand::random_range(RECONNECT)
}

/// Sends a reader away at once if this gateway reaches no quorum, so that it tries another one. Only readers that are
/// known to come back get this answer; the others wait.
pub(super) fn turn_away(gateway: &App, heartbeat: Option<Heartbeat>, reconnect: Reconnect) -> Option<Answer<Body>> {
    if gateway.cluster.contact() == Contact::Quorum {
        return None;
    }
    if heartbeat.is_some() {
        return Some(Err(Error::Unavailable.into()));
    }
    // It gives up after any status but 200, also after the 502 of a load balancer that cuts a waiting request.
    if reconnect == Reconnect::EventSourceClient {
        return Some(Ok(sse::come_back(rand::random_range(COME_BACK), &Error::Unavailable).map(Body::from)));
    }
    None
}

/// The response with the events of a source. It ends with the source, with the admission, when its lifetime is over, or
/// when the gateway stops or reaches no quorum.
pub(super) fn respond<F>(
    gateway: &Arc<App>,
    admission: Admission,
    heartbeat: Option<Heartbeat>,
    kind: DataKind,
    format: Format,
    source: impl FnOnce(EventSink) -> F,
) -> Response<Body>
where
    F: Future<Output = Result<(), End>> + Send + 'static,
{
    let slot = Handoff::default();
    let timers = Timers::new(gateway, admission, heartbeat);
    let mut opening = sse::retry(reconnect_delay());
    if heartbeat.is_some() {
        opening += &sse::announcement(timers.interval());
    }
    let sink = EventSink { slot: slot.clone(), timers };
    let body = EventBody { source: Some(Box::pin(source(sink))), slot, opening: Some(opening) };
    sse::response(kind, format).map(|()| Body::new(body))
}

/// The end of a response, perhaps with a last event.
#[derive(Debug)]
pub(super) struct End(pub(super) Option<Bytes>);

impl From<Error> for End {
    /// After a temporary error the client reconnects, and continues at its last position.
    fn from(error: Error) -> End {
        End((!error.is_temporary()).then(|| sse::error(&error)))
    }
}

/// The connection, as a source sees it. A source returns each [`End`] that it gets.
pub(super) struct EventSink {
    slot: Handoff,
    timers: Timers,
}

impl EventSink {
    /// Sends whole events, and returns when the connection asks for more.
    pub(super) async fn send(&mut self, events: Bytes) -> Result<(), End> {
        if let Some(last) = self.timers.refusal() {
            return Err(End(Some(last)));
        }
        let events = match self.timers.sent(sse::has_news(&events)) {
            Some(interval) => [sse::announcement(interval).as_bytes(), &events].concat().into(),
            None => events,
        };
        *self.slot.lock() = Some(events);
        // Needs no waker: the body returns the events, and so is polled again.
        poll_fn(|_| if self.slot.lock().is_some() { Poll::Pending } else { Poll::Ready(()) }).await;
        Ok(())
    }

    /// Waits for `work`, and sends heartbeats meanwhile.
    pub(super) async fn wait<T>(&mut self, work: impl Future<Output = T>) -> Result<T, End> {
        let mut work = pin!(work);
        loop {
            tokio::select! {
                done = &mut work => return Ok(done),
                () = self.interrupted() => {}
            }
            self.keep_alive(None).await?;
        }
    }

    /// Returns when a heartbeat or the end may be due; the source then calls [`EventSink::keep_alive`]. Cancel-safe.
    pub(super) fn interrupted(&mut self) -> impl Future<Output = ()> {
        self.timers.interrupted()
    }

    /// Sends a heartbeat or ends the response, if that is due. `position` is an event that replaces the heartbeat, and that is
    /// sent before a routine end.
    pub(super) async fn keep_alive(&mut self, position: Option<Bytes>) -> Result<(), End> {
        let heartbeat = match self.timers.due() {
            Due::Nothing => return Ok(()),
            Due::Heartbeat => position.unwrap_or(sse::HEARTBEAT),
            Due::End(last) => return Err(End(last.or(position))),
        };
        self.send(heartbeat).await
    }

    /// Whether the next event comes with an announcement, which a relay cannot write.
    pub(super) fn will_announce(&self) -> bool {
        self.timers.will_announce()
    }

    /// Notes that a relay has written to the connection.
    pub(super) fn relayed_at(&mut self, time: Instant) {
        self.timers.sent_news_at(time);
    }
}

/// Events on their way from the source to the body. Both run in the same task.
#[derive(Clone, Default)]
struct Handoff(Arc<Mutex<Option<Bytes>>>);

impl Handoff {
    fn lock(&self) -> MutexGuard<'_, Option<Bytes>> {
        self.0.lock()
    }
}

struct EventBody<F> {
    /// `None` once it has ended.
    source: Option<Pin<Box<F>>>,
    slot: Handoff,
    /// The first lines, until they are sent.
    opening: Option<String>,
}

impl<F: Future<Output = Result<(), End>>> EventBody<F> {
    /// The next events of the source; `None` at its end.
    fn poll_source(&mut self, cx: &mut Context<'_>) -> Poll<Option<Bytes>> {
        let Some(source) = &mut self.source else { return Poll::Ready(None) };
        match source.as_mut().poll(cx) {
            Poll::Pending => self.slot.lock().take().map_or(Poll::Pending, |events| Poll::Ready(Some(events))),
            Poll::Ready(ended) => {
                self.source = None;
                Poll::Ready(ended.err().and_then(|End(last)| last))
            }
        }
    }
}

impl<F: Future<Output = Result<(), End>>> http_body::Body for EventBody<F> {
    type Data = Bytes;
    type Error = Infallible;

    fn poll_frame(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, Infallible>>> {
        let mut events = self.poll_source(cx);
        if let Some(opening) = self.opening.take() {
            // The response head is sent together with the first bytes, so these must not wait for the source.
            let first = match events {
                Poll::Ready(Some(events)) => events,
                Poll::Ready(None) | Poll::Pending => sse::HEARTBEAT,
            };
            events = Poll::Ready(Some([opening.as_bytes(), &first].concat().into()));
        }
        events.map(|events| events.map(|events| Ok(Frame::data(events))))
    }
}

impl From<SpanError> for End {
    fn from(error: SpanError) -> End {
        match error {
            SpanError::Cluster(error) => error.into(),
            SpanError::Refused(rejection) => End(Some(sse::rejected(&rejection))),
        }
    }
}
