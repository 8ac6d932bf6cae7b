//! Collects the snapshots of one stream before its records are read, because a newer snapshot can replace them at any time. Adds the
//! state of a fold if the server computes that from something that the export would lack.

use std::collections::VecDeque;
use std::ops::Range;

use bytes::Bytes;
use http::Method;
use serde_json::Value;
use tokio::sync::Semaphore;
use ursula_client::request::{Repeat, Request, Response};
use ursula_client::{Client, ContentKind, Error, Info, Offset, Stream};

use super::{Target, invalid, lost};
use crate::failure::Failure;
use crate::stream::archive::{beginning, position};
use crate::stream::spool::Spool;
use crate::stream::{copy, mark};
use crate::time_flag::rfc3339;

/// Limits the streams whose states are in flight. No memory can be reserved for those, because their size is unknown.
static STATE_PERMITS: Semaphore = Semaphore::const_new(4);

/// The snapshots that are not printed yet, oldest first.
pub(super) struct Snapshots {
    all: VecDeque<Held>,
    spool: Spool,
    /// Whether the stream has a more complete state than its snapshots give, and no room for one more.
    pub(super) lacks_state: bool,
}

/// A snapshot without its bytes.
pub(super) struct Held {
    pub(super) offset: Offset,
    pub(super) time: Option<String>,
    pub(super) content_type: String,
    at: u64,
    place: Range<u64>,
}

impl Snapshots {
    pub(super) fn new() -> Snapshots {
        Snapshots { all: VecDeque::new(), spool: Spool::default(), lacks_state: false }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.all.is_empty()
    }

    /// Reads all snapshots. One that was replaced since the list gives way to the newest one.
    pub(super) async fn read(&mut self, stream: &Stream, target: &mut impl Target) -> Result<(), Failure> {
        for listed in stream.snapshots().await.map_err(lost)? {
            target.reserve(listed.bytes)?;
            let (found, time) = match stream.snapshot_at(&listed.offset).await.map_err(lost)? {
                Some(found) if found.offset == listed.offset => (Some(found), listed.time.map(rfc3339)),
                _ => (stream.snapshot().await.map_err(lost)?, None),
            };
            if let Some(found) = found.filter(|found| self.all.back().is_none_or(|last| last.offset < found.offset)) {
                let held = self.hold(found.offset, time, found.content_type, &found.data)?;
                self.all.push_back(held);
            }
        }
        Ok(())
    }

    /// Adds the earliest state of a trimmed stream that its records and snapshots do not give. A fork can take its state from a
    /// snapshot of its source, and a gateway can have a state that it has not published yet.
    pub(super) async fn add_state(
        &mut self,
        client: &Client,
        stream: &Stream,
        info: &Info,
        target: &mut impl Target,
    ) -> Result<(), Failure> {
        let Some(earliest) = &info.earliest_offset else { return Ok(()) };
        let start = beginning(Some(earliest)).map_err(invalid)?;
        let own = self.all.iter().find(|held| mark::is_state(&held.content_type)).map(|held| held.offset.clone());
        if start == 0 || own.is_some() && info.fork_offset.is_none() {
            return Ok(());
        }
        let _permit = STATE_PERMITS.acquire().await;
        let start_of =
            |state: &Response| Some(state.header("stream-fold-start")?.parse::<ursula_common::ClientOffset>().ok()?.at);
        // The earliest state comes first, because the newest one can displace its base in the cache of the gateway.
        let Some(first) = copy::state(client, stream, &earliest.to_string()).await.map_err(lost)? else {
            return Ok(());
        };
        let Some(newest) = copy::state(client, stream, "now").await.map_err(lost)? else { return Ok(()) };
        let from = start_of(&newest);
        if from.is_some_and(|from| from.bytes() >= start) {
            return Ok(());
        }
        let mut offsets = vec![earliest.clone(), info.tail.clone()];
        offsets.extend(info.fork_offset.iter().cloned().chain(of_source(client, info).await?));
        offsets.retain(|at| (earliest..=&info.tail).contains(&at) && own.as_ref().is_none_or(|own| at < own));
        offsets.sort();
        offsets.dedup();
        let is_json = info.settings.content_type.as_deref().map(ContentKind::of) == Some(ContentKind::Json);
        let mut first = Some(first);
        for wanted in offsets {
            let state = match first.take() {
                None => copy::state(client, stream, &wanted.to_string()).await.map_err(lost)?,
                first => first,
            };
            let Some(state) = state else { continue };
            let (offset, version) = (state.next_offset()?, state.header("stream-fold-version"));
            // A fold that has stopped may have done so within a record.
            let is_usable = start_of(&state) == from && (is_json || offset == wanted);
            let Some(version) = version.filter(|_| is_usable) else { continue };
            // With a retention by snapshot, a later state would trim the copy.
            let has_room = self.all.len() < info.settings.max_snapshots.unwrap_or(1) as usize
                && (offset == *earliest || !info.settings.trims_at_snapshot);
            if !has_room || self.all.front().is_some_and(|oldest| oldest.offset <= offset) {
                self.lacks_state = own.is_none();
                break;
            }
            let version = exact(client, state.header("stream-fold").unwrap_or_default(), version).await?;
            let content_type = state.header("content-type").unwrap_or_default();
            let content_type = mark::marked(content_type, &version, from, state.header("stream-fold-skipped"));
            target.reserve(state.body.len() as u64)?;
            let held = self.hold(offset, None, content_type, &state.body)?;
            self.all.push_front(held);
            break;
        }
        Ok(())
    }

    /// Drops the snapshots before a position, from which no reader can continue.
    pub(super) fn trim(&mut self, start: u64) {
        self.all.retain(|held| held.at >= start);
    }

    /// Whether the next snapshot is at this position.
    pub(super) fn has(&self, at: u64) -> bool {
        self.all.front().is_some_and(|held| held.at == at)
    }

    /// Takes the snapshot at a position, with its bytes.
    pub(super) fn take(&mut self, at: u64) -> Result<Option<(Held, Bytes)>, Failure> {
        let Some(held) = self.all.pop_front_if(|held| held.at == at) else { return Ok(None) };
        let data = self.spool.get(std::slice::from_ref(&held.place))?;
        Ok(Some((held, data)))
    }

    fn hold(
        &mut self,
        offset: Offset,
        time: Option<String>,
        content_type: String,
        data: &[u8],
    ) -> Result<Held, Failure> {
        let at = position(&offset.to_string()).map_err(invalid)?;
        Ok(Held { offset, time, content_type, at, place: self.spool.put(data)? })
    }
}

/// The offsets of the snapshots of the source of a fork. They only suggest where the fork has a state, so a source that is deleted or
/// may not be read has none.
async fn of_source(client: &Client, info: &Info) -> Result<Vec<Offset>, Error> {
    let Some(source) = &info.forked_from else { return Ok(Vec::new()) };
    let list = match json(client, format!("{source}/snapshot?list")).await {
        Err(error) if error.is_temporary() => return Err(error),
        list => list.unwrap_or_default(),
    };
    let listed = list["snapshots"].as_array().into_iter().flatten();
    let offsets = listed.filter_map(|snapshot| snapshot["offset"].as_str().map(Offset::from));
    Ok(offsets.filter(|at| Some(at) <= info.fork_offset.as_ref()).collect())
}

/// The version of a fold. A header has `?` for each character outside of ASCII.
async fn exact(client: &Client, fold: &str, version: &str) -> Result<String, Error> {
    if !version.contains('?') {
        return Ok(version.to_owned());
    }
    let described = json(client, client.stream(&format!("__ds/folds/{fold}")).path()).await?;
    Ok(described["version"].as_str().unwrap_or(version).to_owned())
}

async fn json(client: &Client, path: String) -> Result<Value, Error> {
    let response = client.send(&Request::new(Method::GET, path, Repeat::Read)).await?;
    Ok(serde_json::from_slice(&response.body).unwrap_or_default())
}
