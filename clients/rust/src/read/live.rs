//! A connection with server-sent events. It ends when the server plans so, when it is lost, when it is silent for too long,
//! or when this process has slept.

use std::net::SocketAddr;
use std::time::Duration;

use bytes::Bytes;
use http::{Method, StatusCode};
use http_body_util::BodyExt;
use hyper::body::Incoming;
use serde::Deserialize;
use serde::de::DeserializeOwned;
use tokio::time::{Instant, timeout, timeout_at};

use super::heartbeats::{Heartbeats, SILENCE};
use super::sse::{Parser, ServerEvent};
use crate::Error;
use crate::transport::error::warn;
use crate::transport::request::{Repeat, Request, text};
use crate::transport::{GRACE, Permit, Silence, SleepWatch, Transport, peer};

/// The type of a response with server-sent events.
const EVENT_STREAM: &str = "text/event-stream";
/// Pause before a reconnect, if the last connection delivered nothing.
pub(crate) const PAUSE: Duration = Duration::from_millis(500);

/// An event, by its type.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum LiveEvent {
    Data(Vec<u8>),
    /// Where the stream continues after the previous event.
    Control(Control),
    /// The last event of this connection. The next request returns the reason as an error response.
    Error,
    /// Another type, and the data.
    Other(Vec<u8>, Vec<u8>),
}

#[derive(Debug, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct Control {
    /// Only for a single stream.
    pub(crate) stream_next_offset: Option<String>,
    #[serde(default)]
    pub(crate) stream_closed: bool,
}

/// Watches the connections of one reader for silence.
#[derive(Default)]
pub(crate) struct Watchdog {
    heartbeats: Heartbeats,
    alarm: Option<Alarm>,
    /// Whether the program was told a hint of the server.
    has_hinted: bool,
}

/// A connection that was silent for too long. It stays open during the reconnect, which shows whether it was dead.
struct Alarm {
    body: Incoming,
    permit: Permit,
}

impl Watchdog {
    /// Whether the last connection has ended with an alarm, so that the reader must reconnect at once.
    pub(crate) fn has_alarm(&self) -> bool {
        self.alarm.is_some()
    }
}

/// An open connection.
pub(crate) struct Live {
    transport: Transport,
    /// `None` after an alarm.
    body: Option<Incoming>,
    address: Option<SocketAddr>,
    /// `None` while the reader does not wait for bytes.
    silence: Option<Silence>,
    sleeps: SleepWatch,
    parser: Parser,
    content_type: Option<String>,
    in_base64: bool,
    /// Whether an event has arrived.
    pub(crate) has_delivered: bool,
}

impl Live {
    pub(crate) async fn open(transport: &Transport, path: &str, watchdog: &mut Watchdog) -> Result<Live, Error> {
        Live::request(transport, Request::new(Method::GET, path.to_owned(), Repeat::Read), watchdog).await
    }

    pub(crate) async fn request(
        transport: &Transport,
        mut request: Request,
        watchdog: &mut Watchdog,
    ) -> Result<Live, Error> {
        request.path += &format!("&heartbeat={}", watchdog.heartbeats.mode());
        let alarm = watchdog.alarm.take();
        let hedge_delay = transport.hedger().delay();
        let sent_at = Instant::now();
        let response = transport.live(alarm.is_some()).open(&request).await?;
        let latency = sent_at.elapsed();
        if let Some(mut alarm) = alarm
            && timeout(GRACE, alarm.body.frame()).await.is_err()
        {
            transport.hedger().reconnect_won(alarm.permit, latency, hedge_delay);
        }
        let in_base64 = text(response.headers(), "stream-sse-data-encoding") == Some("base64");
        let content_type = text(response.headers(), "content-type").map(str::to_owned);
        Ok(Live {
            transport: transport.clone(),
            address: peer(response.extensions()),
            body: Some(response.into_body()),
            silence: None,
            sleeps: transport.watch_sleeps(),
            parser: Parser::default(),
            content_type,
            in_base64,
            has_delivered: false,
        })
    }

    /// Fails unless the response is an event stream.
    pub(crate) fn checked(self) -> Result<Live, Error> {
        let is_event_stream = self.content_type.as_deref().is_some_and(|value| value.starts_with(EVENT_STREAM));
        if is_event_stream { Ok(self) } else { Err(Error::foreign(StatusCode::OK)) }
    }

    /// Whether the data of events is encoded.
    pub(crate) fn in_base64(&self) -> bool {
        self.in_base64
    }

    /// The next events with their ids; none when the connection has ended. Can be cancelled without losing an event.
    pub(crate) async fn events(&mut self, watchdog: &mut Watchdog) -> Result<Vec<(LiveEvent, String)>, Error> {
        let mut events = Vec::new();
        while events.is_empty() {
            let Some(bytes) = self.read(watchdog).await else { return Ok(events) };
            self.parser.push(&bytes)?;
            while let Some(ServerEvent { kind, data, id }) = self.parser.next() {
                let event = match &*kind {
                    b"data" => LiveEvent::Data(data),
                    b"control" => LiveEvent::Control(parsed(&data)?),
                    b"error" => LiveEvent::Error,
                    _ => LiveEvent::Other(kind, data),
                };
                events.push((event, String::from_utf8_lossy(&id).into_owned()));
            }
            if let Some(interval) = self.parser.heartbeat_interval {
                watchdog.heartbeats.announced(interval);
            }
            if let Some(hint) = self.parser.hint.take().filter(|_| !watchdog.has_hinted) {
                watchdog.has_hinted = true;
                warn(&hint);
            }
        }
        self.has_delivered = true;
        Ok(events)
    }

    /// The next bytes; `None` at the end of the connection, after an alarm, or after a sleep.
    async fn read(&mut self, watchdog: &mut Watchdog) -> Option<Bytes> {
        let body = self.body.as_mut()?;
        let hedger = self.transport.hedger();
        let interval = self.parser.heartbeat_interval;
        let silence = self.silence.get_or_insert_with(Silence::begin);
        let alarm = async {
            silence.reaches(|| watchdog.heartbeats.limit(interval, hedger.delay(), Instant::now())).await;
            timeout_at(silence.since + SILENCE, hedger.permit(silence.since)).await.unwrap_or(Permit::Free)
        };
        tokio::select! {
            biased;
            frame = body.frame() => {
                self.silence = None;
                Some(frame?.ok()?.into_data().unwrap_or_default())
            }
            () = self.sleeps.woke() => {
                self.body = None;
                None
            }
            permit = alarm => {
                hedger.avoid(self.address);
                watchdog.heartbeats.count_alarm(Instant::now());
                watchdog.alarm = self.body.take().map(|body| Alarm { body, permit });
                None
            }
        }
    }
}

/// How long to wait before the next connection.
pub(crate) fn retry_pause(last: &Live) -> Duration {
    if last.has_delivered { Duration::ZERO } else { PAUSE }
}

/// The data of an event.
pub(crate) fn parsed<T: DeserializeOwned>(data: &[u8]) -> Result<T, Error> {
    serde_json::from_slice(data).map_err(invalid)
}

pub(crate) fn invalid(error: impl std::fmt::Display) -> Error {
    Error::malformed(format!("the server sent an invalid event: {error}"))
}

#[cfg(test)]
mod tests;
