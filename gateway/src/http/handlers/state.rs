//! Reads the state that a fold computes from a stream, once or live, and previews of built-in folds.

use std::sync::Arc;
use std::time::Duration;

use axum::body::Body;
use bytes::Bytes;
use http::Method;
use http::request::Parts;
use tokio::time::{Instant, sleep_until};
use ursula_common::backoff::{Backoff, Temporary};
use ursula_common::verb::ReadFrom;
use ursula_common::{Error, StreamKey, StreamName};
use ursula_protocol::fold::{PreviewParts, StateId, StateParts, events};
use ursula_protocol::headers::renews_ttl;
use ursula_protocol::sse::{self, DataKind};
use ursula_protocol::{self as protocol, Format, IfNoneMatch, ProtocolError, Reconnect, Request, Route, respond};

use super::answer::Answer;
use super::event_stream::{self, End, EventSink};
use crate::app::App;
use crate::http::access::Caller;
use crate::live::hub::{Reader, Step};
use crate::services::folds::{FoldRequestError, StreamState};

/// What follows the name of a stream in the short form of the path of its state.
const STATE: &str = "/state";
/// Least time between two updates of a reader. The changes of a busy stream are folded together.
const UPDATE_PAUSE: Duration = Duration::from_millis(100);

/// Whether a request may name the state of a stream in the short form.
pub(super) fn may_be_state(head: &Parts) -> bool {
    matches!(head.method, Method::GET | Method::HEAD) && head.uri.path().ends_with(STATE)
}

/// The request for a state, if the path names one in the short form: a fold belongs to the stream before `/state`, and no stream
/// that the client may read has the whole name. Storage nodes are asked only for clients that may read the state.
pub(super) async fn resolve(
    gateway: &App,
    request: Result<Request, ProtocolError>,
    head: &Parts,
    token: Option<String>,
) -> Result<Request, ProtocolError> {
    // A state has other parameters than a stream.
    if !matches!(request, Ok(Request::Read(_) | Request::Head(_)) | Err(ProtocolError::InvalidQuery { .. })) {
        return request;
    }
    // Clients take a state for the answer that their stream is missing, but not a refusal.
    if protocol::asks_for_messages(head.uri.query()) {
        return request;
    }
    let Ok(Route::Stream(key)) = protocol::route(head.uri.path()) else { return request };
    let owner = key.name.as_str().strip_suffix(STATE).and_then(|name| StreamName::parse(name).ok());
    let Some(owner) = owner.map(|name| StreamKey { bucket: key.bucket.clone(), name }) else { return request };
    let may_read = async |key: &StreamKey| {
        let request = Request::Head(key.clone());
        gateway.access.admit(&request, &head.headers, token.clone(), gateway.clock.system_time()).await.is_ok()
    };
    if !may_read(&owner).await || !gateway.folds.has_fold(&owner).await {
        return request;
    }
    match may_read(&key).await && gateway.cluster.describe(&key).await != Err(Error::StreamNotFound) {
        true => request,
        false => Request::State(StateParts::parse(owner, head.uri.query(), &head.headers)?)
            .check_parameters(head.uri.query()),
    }
}

/// The response to a read whose path may name a state. If there is no such stream, it says how to get a state.
pub(super) fn explain_missing(answer: Answer<Body>) -> Answer<Body> {
    let is_missing = answer.as_ref().is_err_and(|error| error.refusal.error() == Some(&Error::StreamNotFound));
    if is_missing { Err(protocol::missing_stream_or_state().into()) } else { answer }
}

pub(super) async fn read(gateway: &Arc<App>, parts: StateParts, caller: &Caller, head: &Parts) -> Answer<Body> {
    if parts.is_live && head.method == Method::GET {
        return follow(gateway, parts, caller).await;
    }
    let read = gateway.folds.read(&parts.key, parts.at, renews_ttl(&head.headers)).await?;
    read.info.check_start(parts.at, parts.check)?;
    response(&read, parts.accepts_partial, &parts.if_none_match)
}

pub(super) async fn preview(gateway: &App, parts: &PreviewParts) -> Answer<Body> {
    response(&gateway.folds.preview(parts).await?, parts.accepts_partial, &parts.if_none_match)
}

fn response(read: &StreamState, accepts_partial: bool, if_none_match: &IfNoneMatch) -> Answer<Body> {
    let head = read.head();
    head.check_complete(accepts_partial)?;

    let response = respond::state(&head, if_none_match);
    Ok(response.map(|is_wanted| if is_wanted { read.state.content.clone().into() } else { Body::empty() }))
}

/// Sends the state, and again after each change.
async fn follow(gateway: &Arc<App>, parts: StateParts, caller: &Caller) -> Answer<Body> {
    if let Reconnect::AfterEnd { is_polyfill } = parts.reconnect {
        return Ok(sse::stop_reconnects(is_polyfill).map(Body::from));
    }
    if let Some(answer) = event_stream::turn_away(gateway, parts.heartbeat, parts.reconnect) {
        return answer;
    }
    let first = gateway.folds.read(&parts.key, ReadFrom::Now, true).await.map(Box::new);
    let kind = match &first {
        Ok(read) => DataKind::of(&read.state.content_type),
        // An `EventSource` gives up after any status but 200.
        Err(_) if parts.reconnect == Reconnect::EventSourceClient => DataKind::Text,
        Err(error) => return Err(error.clone().into()),
    };
    let StateParts { key, seen, accepts_patches, accepts_partial, heartbeat, .. } = parts;
    let is_base64 = kind == DataKind::Base64;
    let live = LiveState { gateway: gateway.clone(), key, seen, accepts_patches, accepts_partial, is_base64 };
    let admission = gateway.access.admission(caller, gateway.clock.system_time());
    Ok(event_stream::respond(gateway, admission, heartbeat, kind, Format::Content, |sink| live.run(sink, first)))
}

/// The source of a response with live states.
struct LiveState {
    gateway: Arc<App>,
    key: StreamKey,
    /// The state that the client has.
    seen: Option<StateId>,
    accepts_patches: bool,
    accepts_partial: bool,
    /// What the head of the response announced.
    is_base64: bool,
}

impl LiveState {
    async fn run(
        mut self,
        mut sink: EventSink,
        mut read: Result<Box<StreamState>, FoldRequestError>,
    ) -> Result<(), End> {
        let (mut backoff, mut reader) = (Backoff::NODES, None);
        loop {
            let pause_until = Instant::now() + UPDATE_PAUSE;
            match read {
                Ok(read) => {
                    backoff.reset();
                    let (events, is_final) = (self.events(&read)?, read.head().is_final());
                    // The new reader comes before the old one is dropped, so the feed stays open.
                    let follow = || self.gateway.hub.follow(&self.key, &read.info, Format::Content, read.info.tail);
                    drop(std::mem::replace(&mut reader, (!read.info.closed).then(follow)));
                    // A reader that waits must not keep a state in memory.
                    drop(read);
                    if let Some(events) = events {
                        sink.send(events).await?;
                    }
                    if is_final {
                        return Ok(());
                    }
                    wait_for_change(&mut sink, reader.as_mut()).await?;
                }
                Err(error) if error.is_temporary() => sink.wait(backoff.wait()).await?,
                Err(FoldRequestError::Stored(error)) => return Err(error.into()),
                Err(FoldRequestError::Refused(rejection)) => return Err(End(Some(sse::rejected(&rejection)))),
            }
            sink.wait(sleep_until(pause_until)).await?;
            read = sink.wait(Box::pin(self.gateway.folds.read(&self.key, ReadFrom::Now, false))).await?.map(Box::new);
        }
    }

    /// The events for a state, unless the client has it.
    fn events(&mut self, read: &StreamState) -> Result<Option<Bytes>, End> {
        let (head, state) = (read.head(), &read.state);
        head.check_complete(self.accepts_partial).map_err(|rejection| End(Some(sse::rejected(&rejection))))?;
        if (DataKind::of(head.content_type) == DataKind::Base64) != self.is_base64 {
            // The client reconnects, and learns the encoding of the new version.
            return Err(End(None));
        }
        if self.accepts_patches {
            // This reader asks again at its next heartbeat at the latest.
            state.patches.want(2 * self.gateway.config.sse_heartbeat() + self.gateway.config.op_timeout());
        }
        let seen = self.seen.replace(head.id());
        if seen.is_some_and(|seen| head.is_known_as(seen)) && !head.is_final() {
            return Ok(None);
        }
        let from = seen.and_then(StateId::state_tag).filter(|_| self.accepts_patches);
        Ok(Some(match from.and_then(|from| state.patches.since(from)) {
            Some(patch) => events::patch(&head, &patch),
            None => events::whole(&head, &state.content),
        }))
    }
}

/// Waits until the stream changes, or until the next heartbeat: the fold may have a new version by then.
async fn wait_for_change(sink: &mut EventSink, reader: Option<&mut Reader>) -> Result<(), End> {
    let changed = async {
        match reader {
            Some(reader) => reader.step().await,
            None => std::future::pending().await,
        }
    };
    tokio::select! {
        step = changed => match step {
            Step::Frame(_) | Step::CatchUp => Ok(()),
            Step::Ended(error) => Err(error.into()),
        },
        () = sink.interrupted() => sink.keep_alive(None).await,
    }
}
