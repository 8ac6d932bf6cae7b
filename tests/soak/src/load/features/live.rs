//! One response with server-sent events, on a connection of its own.

use std::time::Duration;

use tokio::time::timeout;
use ursula_tests::{Event, EventParser};

use crate::client::{Client, Request};
use crate::load::PATIENCE;

/// Longer than a response is silent between two heartbeats.
const SILENCE_MAX: Duration = Duration::from_secs(20);
/// How long a reader waits for an event before it looks whether it should go on.
const LOOK_EVERY: Duration = Duration::from_millis(100);

/// A response with status 200.
pub(crate) struct Live {
    client: Client,
    parser: EventParser,
    silence: Duration,
}

/// What a response does next.
pub(crate) enum Next {
    Event(Event),
    /// Nothing for a moment.
    Silent,
    Ended,
}

/// The answer to a request for events.
pub(crate) enum Opened {
    Live(Box<Live>),
    /// A status that a new request would get again, and the body.
    Refused(u16, String),
    Failed,
}

impl Live {
    pub(crate) async fn open(mut client: Client, path: &str, last_id: Option<&str>) -> Opened {
        let headers = last_id.map(|id| ("Last-Event-ID", id));
        match client.open(&Request { headers: headers.as_slice(), ..Request::new("GET", path) }, PATIENCE).await {
            Ok(head) if head.status == 200 => {
                Opened::Live(Box::new(Live { client, parser: EventParser::default(), silence: Duration::ZERO }))
            }
            Ok(head) if !matches!(head.status, 429 | 503 | 504) => match client.part(PATIENCE).await {
                Ok(body) => {
                    Opened::Refused(head.status, String::from_utf8_lossy(&body.unwrap_or_default()).into_owned())
                }
                Err(_) => Opened::Failed,
            },
            Ok(_) | Err(_) => Opened::Failed,
        }
    }

    pub(crate) async fn next(&mut self) -> Next {
        loop {
            match self.parser.next_event() {
                // It has only the field `retry`.
                Some(event) if event.kind.is_empty() => continue,
                Some(event) => return Next::Event(event),
                None => {}
            }
            match timeout(LOOK_EVERY, self.client.part(SILENCE_MAX)).await {
                Ok(Ok(Some(part))) => {
                    self.silence = Duration::ZERO;
                    self.parser.push(&part);
                }
                Ok(_) => return Next::Ended,
                Err(_) => {
                    self.silence += LOOK_EVERY;
                    return if self.silence < SILENCE_MAX { Next::Silent } else { Next::Ended };
                }
            }
        }
    }
}
