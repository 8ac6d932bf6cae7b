//! The storage node's end of a feed with changes of many streams: sends pages, and requests the next one after the previous
//! was taken. So a slow gateway holds at most a page.

use std::collections::VecDeque;
use std::rc::Rc;
use std::sync::Arc;

use futures_util::{StreamExt, stream};
use tonic::Status;
use ursula_common::budget::Reservation;
use ursula_common::metrics::OpenGauge;
use ursula_common::{CommitPosition, Error, GroupId, Selection};
use ursula_proto::{to_status, v1};

use super::Messages;
use crate::groups::changes::StreamChanges;
use crate::groups::directory::Directory;
use crate::groups::reads::follow::{ChangesPage, Content};
use crate::groups::replica::Group;
use crate::metrics::Metrics;

/// A message ends with the change that reaches this size.
const MESSAGE_BYTES: usize = 1 << 20;

/// What a gateway asks for.
pub(super) struct Wanted {
    pub(super) group: GroupId,
    pub(super) selections: Vec<Selection>,
    pub(super) after: Option<CommitPosition>,
    pub(super) until: u64,
    pub(super) without_data: bool,
}

struct Feed {
    group: GroupId,
    selections: Arc<[Selection]>,
    /// Where the gateway wants to begin.
    wanted: Option<CommitPosition>,
    /// The position after the last page; `None` before the first event.
    at: Option<CommitPosition>,
    /// The last entry.
    until: u64,
    without_data: bool,
    /// Messages of the last page.
    ready: VecDeque<v1::FollowEvent>,
    /// The memory of that page.
    memory: Option<Reservation>,
    has_failed: bool,
    directory: Directory,
    _open: OpenGauge,
}

/// Sends changes until the gateway has gone, or up to an entry.
pub(super) fn open(wanted: Wanted, directory: Directory, metrics: &Metrics) -> Messages<v1::FollowEvent> {
    let Wanted { group, selections, after, until, without_data } = wanted;
    let feed = Feed {
        group,
        selections: selections.into(),
        wanted: after,
        at: None,
        until: if until == 0 { u64::MAX } else { until },
        without_data,
        ready: VecDeque::new(),
        memory: None,
        has_failed: false,
        directory,
        _open: OpenGauge::new(metrics.change_feeds.clone()),
    };
    stream::unfold(feed, next_event).boxed()
}

async fn next_event(mut feed: Feed) -> Option<(Result<v1::FollowEvent, Status>, Feed)> {
    if feed.has_failed {
        return None;
    }
    let event = feed.next().await;
    feed.has_failed = event.is_err();
    Some((event.transpose()?.map_err(to_status), feed))
}

impl Feed {
    /// The next event; `None` at the end.
    async fn next(&mut self) -> Result<Option<v1::FollowEvent>, Error> {
        loop {
            if let Some(event) = self.ready.pop_front() {
                return Ok(Some(event));
            }
            drop(self.memory.take());

            let Some(at) = self.at else {
                let (wanted, selections) = (self.wanted, self.selections.clone());
                let begin = self.directory.on(self.group, async move |group| begin(&group, wanted, &selections).await);
                // The position of the group may not be known yet.
                let Some(start) = begin.await?.unwrap_or(Err(Error::NOT_HERE))? else { continue };
                self.at = Some(start);
                return Ok(Some(v1::FollowEvent { start: Some(start.into()), ..Default::default() }));
            };
            let (until, without_data) = (self.until, self.without_data);
            if at.index >= until {
                return Ok(None);
            }
            let selections = self.selections.clone();
            let changes = async move |group: Rc<Group>| match without_data {
                true => group.changed_after(at, &selections, until).await,
                false => group.changes_after(at, &selections, until).await,
            };
            let mut page = self.directory.on(self.group, changes).await?.unwrap_or(Err(Error::NOT_HERE))?;
            (self.at, self.memory) = (Some(page.next), page.memory.take());
            if page.next != at {
                self.ready = messages(page);
            }
        }
    }
}

/// Where a feed begins: see [`Group::changes_from`]. It cannot begin before an erased change that it may have selected.
async fn begin(
    group: &Group,
    wanted: Option<CommitPosition>,
    selections: &[Selection],
) -> Result<Option<CommitPosition>, Error> {
    let start = group.changes_from(wanted).await?;
    let state = group.state.borrow();
    Ok(start.zip(state.changes()).map(|(start, changes)| changes.after_erased(start, selections)))
}

/// The messages of a page. Only the last one has its position.
fn messages(page: ChangesPage) -> VecDeque<v1::FollowEvent> {
    let mut messages = VecDeque::from([v1::FollowEvent::default()]);
    let mut bytes = 0;
    for (changes, content) in page.changes {
        let size = content.bytes.len() + content.attributes.as_ref().map_or(0, |attributes| attributes.as_str().len());
        if bytes > 0 && bytes + size > MESSAGE_BYTES {
            messages.push_back(v1::FollowEvent::default());
            bytes = 0;
        }
        bytes += size;
        if let Some(last) = messages.back_mut() {
            last.changes.push(change(changes, content));
        }
    }
    if let Some(last) = messages.back_mut() {
        last.next = Some(page.next.into());
    }
    messages
}

fn change(changes: StreamChanges, content: Content) -> v1::StreamChange {
    let lineage = content.lineage.unwrap_or_else(|| changes.lineage_of_events());
    let StreamChanges { key, created, trimmed, start, records, closed, deleted, has_new_limits, .. } = changes;
    let records = records.into_iter().map(|(end, time)| v1::Record { end: end.0, time_ms: time.0 }).collect();

    v1::StreamChange {
        bucket: key.bucket.to_string(),
        name: key.name.to_string(),
        created: created.map(|offset| offset.at.0),
        trimmed: trimmed.map(|offset| offset.at.0),
        content_type: content.content_type,
        start: start.0,
        data: content.bytes,
        records,
        closed: closed.map(|offset| offset.at.0),
        deleted: deleted.map(|offset| offset.at.0),
        lineage: Some(lineage.into()),
        is_damaged: content.is_damaged,
        has_new_limits,
        attributes: content.attributes.map(|attributes| attributes.as_str().to_owned()),
    }
}
