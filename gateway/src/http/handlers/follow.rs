//! Event streams with the changes of many streams.

use std::sync::Arc;
use std::time::Duration;

use axum::body::Body;
use bytes::Bytes;
use futures_util::StreamExt;
use http::Response;
use tokio::time::timeout;
use ursula_common::error::Retry;
use ursula_common::{Error, Millis, Selection};
use ursula_protocol::follow::events::{Events, Skipped};
use ursula_protocol::follow::{FollowFrom, FollowParts, FollowPosition, Origin};
use ursula_protocol::sse::{self, DataKind};
use ursula_protocol::{Format, Reconnect, Rejection};

use super::Answer;
use super::event_stream::{self, End, EventSink, reconnect_delay};
use crate::app::App;
use crate::http::access::Caller;
use crate::live::changes::{ChangeHub, MissingPart, Reader, Start, Step};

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
    let hub = gateway.changes.clone();
    let source = |sink| send_changes(sink, hub, selection, reader, opening);
    Ok(event_stream::respond(gateway, caller.token().cloned(), DataKind::Text, Format::Records, source))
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

/// Sends `opening`, and then the changes that the reader finds.
async fn send_changes(
    mut sink: EventSink,
    hub: ChangeHub,
    selection: Selection,
    mut reader: Reader,
    mut opening: Events,
) -> Result<(), End> {
    let mut sent_up_to_date = reader.is_up_to_date();
    if sent_up_to_date {
        opening.up_to_date();
    }
    if !opening.is_empty() {
        sink.send(opening.finish(reader.token().as_deref())).await?;
    }
    loop {
        if !sent_up_to_date && reader.is_up_to_date() {
            sent_up_to_date = true;
            sink.send(up_to_date(reader.token().as_deref())).await?;
        }
        let step = tokio::select! {
            step = reader.step() => Some(step),
            () = sink.interrupted() => None,
        };
        match step {
            // With its position, the client need not repeat much after a reconnect.
            None => {
                let token = reader.is_up_to_date().then(|| reader.token()).flatten();
                sink.keep_alive(token.map(|token| up_to_date(Some(&token)))).await?;
            }
            Some(Step::Events(events)) => sink.send(events).await?,
            Some(Step::Missing(missing)) => {
                sent_up_to_date = false;
                let mut parts = hub.read_missing(&selection, &missing);
                while let Some(part) = sink.wait(parts.next()).await? {
                    let MissingPart { events, at, search } = part?;
                    reader.reached(missing.group, at, search);
                    if !events.is_empty() {
                        sink.send(events.finish(reader.token().as_deref())).await?;
                    }
                }
                reader.caught_up(&missing);
            }
        }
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
