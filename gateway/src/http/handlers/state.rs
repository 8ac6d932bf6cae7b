//! Reads the state that a fold computes from a stream, once or live.

use std::sync::Arc;
use std::time::Duration;

use axum::body::Body;
use bytes::Bytes;
use futures_util::stream;
use http::Method;
use http::request::Parts;
use tokio::time::{Instant, sleep_until};
use ursula_common::error::Retry;
use ursula_common::verb::ReadFrom;
use ursula_common::{Error, Offset, StreamKey, StreamName};
use ursula_protocol::fold::StateParts;
use ursula_protocol::sse::{self, DataKind};
use ursula_protocol::{self as protocol, Format, Reconnect, Rejection, Request, Route, respond};

use super::Answer;
use super::live::{Due, Pace, reconnect_delay};
use crate::app::App;
use crate::http::access::Caller;
use crate::live::hub::{Reader, Step};
use crate::services::folds::{FoldFailure, StreamState};

/// What follows the name of a stream in the short form of the path of its state.
const STATE: &str = "/state";
/// Least time between two updates of a reader. The changes of a busy stream are folded together.
const UPDATE_PAUSE: Duration = Duration::from_millis(100);
/// Pause before a state is requested again that was not available.
const RETRY_PAUSE: Duration = Duration::from_millis(500);

/// Whether a request may name the state of a stream in the short form.
pub(super) fn may_be_state(head: &Parts) -> bool {
    matches!(head.method, Method::GET | Method::HEAD) && head.uri.path().ends_with(STATE)
}

/// The request for a state, if the path names one in the short form: a fold belongs to the stream before `/state`, and no stream
/// has the whole name. An existing stream always comes first. Storage nodes are asked only for clients that may read the state.
pub(super) async fn resolve(
    gateway: &App,
    request: Result<Request, Rejection>,
    head: &Parts,
    token: Option<String>,
) -> Result<Request, Rejection> {
    // A state has other parameters than a stream.
    if !matches!(request, Ok(Request::Read(_) | Request::Head(_)) | Err(Rejection::InvalidQuery { .. })) {
        return request;
    }
    let Ok(Route::Stream(key)) = protocol::route(head.uri.path()) else { return request };
    let owner = key.name.as_str().strip_suffix(STATE).and_then(|name| StreamName::parse(name).ok());
    let Some(owner) = owner.map(|name| StreamKey { bucket: key.bucket.clone(), name }) else { return request };
    let (access, now) = (&gateway.access, gateway.clock.now());
    let may_read =
        access.is_open() || access.admit(&Request::Head(owner.clone()), &head.headers, token, now).await.is_ok();
    if !may_read || !gateway.folds.has_fold(&owner).await {
        return request;
    }
    match gateway.cluster.describe(&key).await {
        Err(Error::StreamNotFound) => StateParts::parse(owner, head.uri.query(), &head.headers).map(Request::State),
        _ => request,
    }
}

pub(super) async fn read(gateway: &Arc<App>, parts: StateParts, caller: &Caller, head: &Parts) -> Answer<Body> {
    if parts.is_live && head.method == Method::GET {
        return follow(gateway, parts, caller).await;
    }
    let read = gateway.folds.read(&parts.key, parts.at, true).await?;
    let response = respond::state(&read.head(), &parts.if_none_match);
    Ok(response.map(|is_wanted| if is_wanted { read.state.content.clone().into() } else { Body::empty() }))
}

/// Sends the state, and again after each change.
async fn follow(gateway: &Arc<App>, parts: StateParts, caller: &Caller) -> Answer<Body> {
    if let Reconnect::AfterEnd { is_polyfill } = parts.reconnect {
        return Ok(sse::stop_reconnects(is_polyfill).map(Body::from));
    }
    let first = gateway.folds.read(&parts.key, ReadFrom::Now, true).await;
    let (kind, next) = match first {
        Ok(read) => (DataKind::of(&read.state.content_type), Next::Send(Box::new(read))),
        // An `EventSource` gives up after any status but 200.
        Err(failure) if parts.reconnect == Reconnect::EventSourceClient => (DataKind::Text, Next::Fail(failure)),
        Err(failure) => return Err(failure.into()),
    };
    let follower = Follower {
        gateway: gateway.clone(),
        key: parts.key,
        sent: parts.seen.map(|at| (at, None)),
        next,
        reader: None,
        opening: Some(sse::retry(reconnect_delay())),
        pause_until: Instant::now(),
        pace: Pace::new(gateway, caller.token().cloned()),
    };
    let chunks = stream::unfold(follower, |mut follower| async move {
        let chunk = follower.next().await?;
        let chunk = match follower.opening.take() {
            Some(opening) => [opening.as_bytes(), &chunk].concat().into(),
            None => chunk,
        };
        Some((Ok::<_, std::convert::Infallible>(chunk), follower))
    });
    Ok(sse::response(kind, Format::Content).map(|()| Body::from_stream(chunks)))
}

/// What a live response does next.
enum Next {
    Send(Box<StreamState>),
    Fail(FoldFailure),
    /// Waits for a change of the stream.
    Wait,
    /// Requests the state again after a pause.
    Update,
    End,
}

/// The state of one live response.
struct Follower {
    gateway: Arc<App>,
    key: StreamKey,
    /// The offset and the version of the state that the client has. The version is unknown after a reconnect.
    sent: Option<(Offset, Option<String>)>,
    next: Next,
    reader: Option<Reader>,
    opening: Option<String>,
    pause_until: Instant,
    pace: Pace,
}

impl Follower {
    /// The next bytes to send: whole events, or a comment. `None` ends the response.
    async fn next(&mut self) -> Option<Bytes> {
        loop {
            if let Some(last) = self.pace.expired() {
                self.next = Next::End;
                return Some(last);
            }
            match std::mem::replace(&mut self.next, Next::Wait) {
                Next::Send(read) => {
                    if let Some(events) = self.take(&read) {
                        self.pace.sent();
                        return Some(events);
                    }
                    if self.opening.is_some() {
                        // The response head is sent together with the first bytes.
                        return Some(sse::HEARTBEAT);
                    }
                }
                Next::Fail(failure) if is_temporary(&failure) => {
                    self.pause_until = Instant::now() + RETRY_PAUSE;
                    self.next = Next::Update;
                    if self.opening.is_some() {
                        return Some(sse::HEARTBEAT);
                    }
                }
                Next::Fail(failure) => {
                    self.next = Next::End;
                    return Some(match failure {
                        FoldFailure::Stored(error) => sse::error(&error),
                        FoldFailure::Refused(rejection) => sse::rejected(&rejection),
                    });
                }
                Next::Wait => {
                    let changed = async {
                        match &mut self.reader {
                            Some(reader) => reader.step().await,
                            None => std::future::pending().await,
                        }
                    };
                    tokio::select! {
                        step = changed => self.next = match step {
                            Step::Frame(_) | Step::CatchUp => Next::Update,
                            Step::Ended(error) => Next::Fail(error.into()),
                        },
                        () = self.pace.interrupted() => {
                            // The fold may have a new version.
                            self.next = Next::Update;
                            if let Some(chunk) = self.due()? {
                                return Some(chunk);
                            }
                        }
                    }
                }
                Next::Update => {
                    tokio::select! {
                        () = sleep_until(self.pause_until) => {
                            let read = self.gateway.folds.read(&self.key, ReadFrom::Now, false).await;
                            self.next = read.map_or_else(Next::Fail, |read| Next::Send(Box::new(read)));
                        }
                        () = self.pace.interrupted() => {
                            self.next = Next::Update;
                            if let Some(chunk) = self.due()? {
                                return Some(chunk);
                            }
                        }
                    }
                }
                Next::End => {
                    self.next = Next::End;
                    return None;
                }
            }
        }
    }

    /// The events for a state, unless the client has it. Sets what follows.
    fn take(&mut self, read: &StreamState) -> Option<Bytes> {
        let head = read.head();
        let (up_to_date, closed) = (head.is_up_to_date(), head.is_final());
        self.pause_until = Instant::now() + UPDATE_PAUSE;
        self.next = if closed { Next::End } else { Next::Wait };
        if !closed {
            // The new reader comes before the old one is dropped, so the feed stays open.
            let reader = self.gateway.hub.follow(&self.key, &read.info, Format::Content, read.info.tail);
            self.reader = Some(reader);
        }
        let is_known = self.sent.as_ref().is_some_and(|(at, version)| {
            *at == head.at && version.as_ref().is_none_or(|version| version == head.digest)
        });
        self.sent = Some((head.at, Some(head.digest.to_owned())));
        if is_known && !closed {
            return None;
        }
        Some(sse::state(head.content_type, &read.state.content, head.at, (up_to_date, closed), head.problem))
    }

    /// A comment if the response was silent for a heartbeat interval. The outer `None` ends the response.
    fn due(&mut self) -> Option<Option<Bytes>> {
        match self.pace.due() {
            Due::Nothing => Some(None),
            Due::Heartbeat => Some(Some(sse::HEARTBEAT)),
            Due::End(last) => {
                self.next = Next::End;
                last.map(Some)
            }
        }
    }
}

/// Whether the same request may succeed later.
fn is_temporary(failure: &FoldFailure) -> bool {
    match failure {
        FoldFailure::Stored(error) => error.retry() == Retry::Later,
        FoldFailure::Refused(rejection) => *rejection == Rejection::StatePending,
    }
}
