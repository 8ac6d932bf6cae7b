//! Event streams with the changes of many streams.

use std::sync::Arc;
use std::time::Duration;

use axum::body::Body;
use http::Response;
use tokio::time::timeout;
use ursula_common::budget::Budget;
use ursula_common::error::Retry;
use ursula_common::{Error, Millis, Selection};
use ursula_protocol::follow::events::{Events, Skipped};
use ursula_protocol::follow::{FollowFrom, FollowParts, FollowPosition, NAMES_BYTES_MAX, Origin, too_many_names};
use ursula_protocol::sse::{self, DataKind};
use ursula_protocol::{Format, ProtocolError, Reconnect};

use super::answer::{Answer, HandlerError};
use super::event_stream::{self, End, EventSink, reconnect_delay};
use super::upload;
use crate::app::App;
use crate::http::access::Caller;
use crate::live::changes::{Reader, Start};

/// A response begins when the feeds of all groups are open, or after this time.
const FEEDS_WAIT: Duration = Duration::from_secs(1);

/// Follows the selected streams that the caller can read.
pub(super) async fn events(gateway: &Arc<App>, mut parts: FollowParts, caller: &Caller, body: Body) -> Answer<Body> {
    if parts.takes_body {
        select_from_body(gateway, &mut parts, caller, body).await?;
    }
    if let Reconnect::AfterEnd { is_polyfill } = parts.reconnect {
        return Ok(sse::stop_reconnects(is_polyfill).map(Body::from));
    }
    let FollowParts { selection, choice, from, reconnect, heartbeat, .. } = parts;
    if let Some(answer) = event_stream::turn_away(gateway, heartbeat, reconnect) {
        return answer;
    }
    let (selection, admission) = gateway.access.select(caller, selection, gateway.clock.system_time()).await?;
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
            let problem = "must be start, or the id of an event of this bucket since its last move or restore";
            return Err(ProtocolError::InvalidQuery { name: "after", problem }.into());
        }
    };
    let mut reader = match gateway.changes.follow(selection, choice, start).await {
        Ok(reader) => reader,
        Err(error) => return Ok(refuse(error, reconnect)?),
    };
    match timeout(FEEDS_WAIT, reader.wait_for_groups()).await {
        Ok(Ok(())) => {}
        Ok(Err(error)) => return Ok(refuse(error, reconnect)?),
        // The changes of a group that cannot be reached come later, those of the others now.
        Err(_) => reader.begin_now(),
    }
    // Not an `async fn`, whose future would contain the reader a second time.
    let source = |mut sink| async move { send_changes(&mut sink, &mut reader, opening).await };
    Ok(event_stream::respond(gateway, admission, heartbeat, DataKind::Text, Format::Records, source))
}

/// Adds the streams of the body. That has the limit of a request head, so it needs no share of the memory for uploads, which
/// the readers of a public bucket must not take from its writers.
async fn select_from_body(
    gateway: &App,
    parts: &mut FollowParts,
    caller: &Caller,
    body: Body,
) -> Result<(), HandlerError> {
    let mut body = upload::BodyReader::new(&Budget::new(NAMES_BYTES_MAX), body, gateway.config.body_timeout());
    let names = body.whole(NAMES_BYTES_MAX, too_many_names).await?;
    parts.select_from(&names.bytes)?;

    // The head has shown no prefix, and a public bucket does not reveal its names.
    if matches!(caller, Caller::Public(_)) && !parts.is_by_name() {
        return Err(ProtocolError::TokenMissing.into());
    }
    Ok(())
}

/// The response to a request that fails now. An `EventSource` that reconnects shows no status to its program, and would give up
/// for ever.
fn refuse(error: Error, reconnect: Reconnect) -> Result<Response<Body>, Error> {
    if reconnect != Reconnect::EventSourceClient {
        return Err(error);
    }
    let response = match error.retry() {
        Retry::Later => sse::come_back(reconnect_delay(), &error),
        _ => sse::response(DataKind::Text, Format::Records).map(|()| sse::error(&error)),
    };
    Ok(response.map(Body::from))
}

/// Where the reader begins; `None` if the position of the client is unknown here.
async fn start(gateway: &App, selection: &Selection, from: FollowFrom) -> Result<Option<Start>, Error> {
    let groups = gateway.cluster.data_groups().await?;
    Ok(match from {
        FollowFrom::Now => Some(Start::Now),
        FollowFrom::Start => Some(Start::After(FollowPosition::at(Millis(0), groups))),
        FollowFrom::Time(time) => Some(Start::After(FollowPosition::at(not_in_future(gateway, time).await?, groups))),
        FollowFrom::Event(id) => {
            let origin = Origin { cluster: gateway.cluster.id(), bucket: selection.bucket() };
            FollowPosition::parse(&id, &origin, groups).map(Start::After)
        }
    })
}

/// A time in the future means now. The clock of this gateway may be behind those that stamp records, so the groups are asked, too.
async fn not_in_future(gateway: &App, time: Millis) -> Result<Millis, Error> {
    let now = gateway.clock.now();
    if time <= now {
        return Ok(time);
    }

    let groups = gateway.cluster.data_group_ids().await?;
    let times = gateway.cluster.times(&groups).await?;

    Ok(times.iter().map(|time| Millis(time.0 + 1)).fold(now, Millis::max).min(time))
}

/// Sends `opening`, and then the changes that the reader finds.
async fn send_changes(sink: &mut EventSink, reader: &mut Reader, opening: Events) -> Result<(), End> {
    if !opening.is_empty() {
        sink.send(opening.finish(reader.token().as_deref())).await?;
    }
    loop {
        let events = tokio::select! {
            events = reader.next() => Some(events?),
            () = sink.interrupted() => None,
        };
        match events {
            Some(events) => sink.send(events).await?,
            // With its position, the client need not repeat much after a reconnect.
            None => sink.keep_alive(reader.progress()).await?,
        }

        // A piece may take longer than a response lasts, and the next response would begin it again.
        while reader.is_within_piece() {
            sink.send(reader.next().await?).await?;
        }
    }
}

#[cfg(test)]
mod tests;
