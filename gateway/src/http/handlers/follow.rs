//! Event streams with the changes of many streams.

use std::sync::Arc;
use std::time::Duration;

use axum::body::Body;
use bytes::Bytes;
use futures_util::{StreamExt, stream};
use http::Response;
use tokio::time::timeout;
use ursula_common::error::Retry;
use ursula_common::{Error, Millis, Selection};
use ursula_protocol::follow::events::{Events, Skipped};
use ursula_protocol::follow::{FollowFrom, FollowParts, FollowPosition, Origin};
use ursula_protocol::sse::{self, DataKind};
use ursula_protocol::{Format, Reconnect, Rejection};

use super::Answer;
use super::live::{Due, Pace, reconnect_delay};
use crate::app::App;
use crate::http::access::Caller;
use crate::live::changes::{Missing, MissingChanges, MissingPart, Reader, Start, Step};

/// A response begins when the feeds of all groups are open, or after this time.
const FEEDS_WAIT: Duration = Duration::from_secs(1);

/// Follows the selected streams that the caller can read.
pub(super) async fn events(gateway: &Arc<App>, parts: FollowParts, caller: &Caller) -> Answer<Body> {
    if let Reconnect::AfterEnd { is_polyfill } = parts.reconnect {
        return Ok(sse::stop_reconnects(is_polyfill).map(Body::from));
    }
    let FollowParts { selection, from, reconnect } = parts;
    let selection = gateway.access.select(caller, selection).await?;
    match gateway.cluster.describe_bucket(selection.bucket()).await {
        Err(error) if error.retry() == Retry::Later => {}
        Err(error) => return Ok(refuse(error, reconnect)?),
        Ok(_) => {}
    }
    let mut opening = Events::default();
    let start = match start(gateway, &selection, from).await {
        Err(error) => return Ok(refuse(error, reconnect)?),
        Ok(Some(start)) => start,
        Ok(None) if reconnect == Reconnect::EventSourceClient => {
            opening.skip(Skipped::UnknownPosition);
            Start::Now
        }
        Ok(None) => {
            let problem = "must be start, or the id of an event of this bucket";
            return Err(Rejection::InvalidQuery { name: "after", problem }.into());
        }
    };
    let mut reader = match gateway.changes.follow(selection.clone(), start).await {
        Ok(reader) => reader,
        Err(error) => return Ok(refuse(error, reconnect)?),
    };
    match timeout(FEEDS_WAIT, reader.wait_for_feeds()).await {
        Ok(Ok(())) => {}
        Ok(Err(error)) => return Ok(refuse(error, reconnect)?),
        // The changes of a group that cannot be reached come later, those of the others now.
        Err(_) => reader.begin_now(),
    }
    let follower = Follower {
        gateway: gateway.clone(),
        selection,
        state: State::Live(Box::new(reader)),
        opening: Some((sse::retry(reconnect_delay()), opening)),
        is_told: false,
        pace: Pace::new(gateway, caller.token().cloned()),
    };
    let chunks = stream::unfold(follower, |mut follower| async move {
        let chunk = follower.next().await?;
        Some((Ok::<_, std::convert::Infallible>(chunk), follower))
    });
    Ok(sse::response(DataKind::Text, Format::Records).map(|()| Body::from_stream(chunks.fuse())))
}

/// The response to a request that fails now. An `EventSource` that reconnects shows no status to its program, and would give up
/// for ever.
fn refuse(error: Error, reconnect: Reconnect) -> Result<Response<Body>, Error> {
    if reconnect != Reconnect::EventSourceClient {
        return Err(error);
    }
    let body = match error.retry() {
        Retry::Later => format!("{}:{error}\n", sse::retry(reconnect_delay())).into(),
        _ => sse::error(&error),
    };
    Ok(sse::response(DataKind::Text, Format::Records).map(|()| Body::from(body)))
}

/// Where the reader begins; `None` if the position of the client is unknown here.
async fn start(gateway: &App, selection: &Selection, from: FollowFrom) -> Result<Option<Start>, Error> {
    let groups = gateway.cluster.data_groups().await?;
    Ok(match from {
        FollowFrom::Now => Some(Start::Now),
        FollowFrom::Start => Some(Start::After(FollowPosition::at(Millis(0), groups))),
        FollowFrom::Time(time) => Some(Start::After(FollowPosition::at(time.min(gateway.clock.now()), groups))),
        FollowFrom::Event(id) => {
            let origin = Origin { cluster: gateway.cluster.id(), bucket: selection.bucket() };
            FollowPosition::parse(&id, &origin, groups).map(Start::After)
        }
    })
}

/// The state of one response.
struct Follower {
    gateway: Arc<App>,
    selection: Selection,
    state: State,
    /// Sent before everything else.
    opening: Option<(String, Events)>,
    /// Whether the client knows that it is up to date.
    is_told: bool,
    pace: Pace,
}

enum State {
    /// Follows the feeds.
    Live(Box<Reader>),
    /// Sends changes from before the feeds.
    CatchUp(Box<Reader>, Missing, MissingChanges),
    Failed(Error),
    Ended,
}

/// What a step of a response results in.
enum Outcome {
    Send(Bytes),
    Continue,
    Interrupted,
}

impl Follower {
    /// The next bytes to send: whole events, or a comment. `None` ends the response.
    async fn next(&mut self) -> Option<Bytes> {
        if let Some((retry, mut events)) = self.opening.take() {
            if let State::Live(reader) = &mut self.state
                && reader.is_up_to_date()
            {
                events.up_to_date();
                self.is_told = true;
            }
            let events = match events.is_empty() {
                true => sse::HEARTBEAT,
                false => events.finish(self.token().as_deref()),
            };
            return Some([retry.as_bytes(), &events].concat().into());
        }
        if let Some(event) = self.pace.expired() {
            self.state = State::Ended;
            return Some(event);
        }
        loop {
            match self.step().await {
                Outcome::Send(bytes) => {
                    self.pace.sent();
                    return Some(bytes);
                }
                Outcome::Continue => {}
                Outcome::Interrupted => match self.pace.due() {
                    Due::Nothing => {}
                    Due::Heartbeat => return Some(self.position().unwrap_or(sse::HEARTBEAT)),
                    Due::End(last) => {
                        let last = last.or_else(|| self.position());
                        self.state = State::Ended;
                        return last;
                    }
                },
            }
            match std::mem::replace(&mut self.state, State::Ended) {
                State::Ended => return None,
                // The client reconnects, and continues with its last position.
                State::Failed(error) if error.retry() == Retry::Later => return None,
                State::Failed(error) => return Some(sse::error(&error)),
                state => self.state = state,
            }
        }
    }

    /// Waits for the next events, or until something else is due.
    async fn step(&mut self) -> Outcome {
        let next = match &mut self.state {
            State::Live(reader) => {
                if !self.is_told && reader.is_up_to_date() {
                    self.is_told = true;
                    return Outcome::Send(up_to_date(reader.token().as_deref()));
                }
                let step = tokio::select! {
                    step = reader.step() => step,
                    () = self.pace.interrupted() => return Outcome::Interrupted,
                };
                match step {
                    Step::Events(events) => return Outcome::Send(events),
                    Step::Missing(missing) => {
                        self.is_told = false;
                        let changes = self.gateway.changes.read_missing(&self.selection, &missing);
                        let State::Live(reader) = std::mem::replace(&mut self.state, State::Ended) else {
                            return Outcome::Continue;
                        };
                        State::CatchUp(reader, missing, changes)
                    }
                }
            }
            State::CatchUp(reader, missing, changes) => {
                let part = tokio::select! {
                    part = changes.next() => part,
                    () = self.pace.interrupted() => return Outcome::Interrupted,
                };
                match part {
                    Some(Ok(MissingPart { events, at, search })) => {
                        reader.reached(missing.group, at, search);
                        return match events.is_empty() {
                            true => Outcome::Continue,
                            false => Outcome::Send(events.finish(reader.token().as_deref())),
                        };
                    }
                    Some(Err(error)) => State::Failed(error),
                    None => {
                        reader.caught_up(missing);
                        match std::mem::replace(&mut self.state, State::Ended) {
                            State::CatchUp(reader, ..) => State::Live(reader),
                            state => state,
                        }
                    }
                }
            }
            State::Failed(_) | State::Ended => return Outcome::Continue,
        };
        self.state = next;
        Outcome::Continue
    }

    fn token(&mut self) -> Option<String> {
        match &mut self.state {
            State::Live(reader) | State::CatchUp(reader, ..) => reader.token(),
            State::Failed(_) | State::Ended => None,
        }
    }

    /// An event that only tells the position of the client, so that it need not repeat much after a reconnect.
    fn position(&mut self) -> Option<Bytes> {
        let State::Live(reader) = &mut self.state else { return None };
        if !reader.is_up_to_date() {
            return None;
        }
        reader.token().map(|token| up_to_date(Some(&token)))
    }
}

/// The event that the client has everything.
fn up_to_date(token: Option<&str>) -> Bytes {
    let mut events = Events::default();
    events.up_to_date();
    events.finish(token)
}

#[cfg(test)]
mod tests;
