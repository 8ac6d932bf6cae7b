//! Changes since a time, found by a search through the selected streams of a group. For readers that were away for longer
//! than storage nodes remember changes, and for those that begin in the past.
//!
//! The search shows what the streams have now. It cannot find removed streams, and may repeat its attributes, and that a stream was
//! created, trimmed or closed.

use std::collections::VecDeque;

use tracing::debug;
use ursula_common::budget::Reservation;
use ursula_common::verb::{ReadFrom, Sieve, StreamInfo};
use ursula_common::{ClientOffset, CommitPosition, Error, Millis, Offset, Selection, StreamKey, StreamName, pieces};
use ursula_protocol::Format;
use ursula_protocol::follow::SearchProgress;
use ursula_protocol::follow::events::StreamChange;

use super::ChangeHub;
use super::feeds::group_id;
use crate::cluster::ChangeSearch;
use crate::cluster::pages::{Extent, Page};

/// A search through the selected streams of one group.
pub(super) struct StreamSearch {
    /// The stream that is being sent, or the first name that was not searched.
    progress: SearchProgress,
    /// Streams that were found, the first of them perhaps partly sent.
    found: VecDeque<(StreamName, StreamInfo)>,
    /// The streams after those.
    rest: ChangeSearch,
}

/// What a search has found in one page of a stream.
#[derive(Debug, Default)]
pub(super) struct Found {
    pub(super) change: Option<StreamChange>,
    /// The memory of its records.
    pub(super) reserved: Option<Reservation>,
}

impl StreamSearch {
    pub(super) fn new(progress: SearchProgress) -> StreamSearch {
        let rest = ChangeSearch::new(group_id(progress.group), progress.since, Sieve::All).starting_at(&progress.name);
        StreamSearch { progress, found: VecDeque::new(), rest }
    }

    /// Where another search continues.
    pub(super) fn progress(&self) -> SearchProgress {
        self.progress.clone()
    }

    /// The next change; `None` at the end. Records that were committed after `until` are left out.
    pub(super) async fn next(
        &mut self,
        hub: &ChangeHub,
        selection: &Selection,
        until: CommitPosition,
    ) -> Result<Option<Found>, Error> {
        loop {
            let Some((name, info)) = self.found.front() else {
                let Some(page) = self.rest.next_page(&hub.0.cluster, selection).await? else { return Ok(None) };
                self.found = page.into_iter().filter(|(name, _)| name.kind().is_visible()).collect();
                if self.found.is_empty()
                    && let Some(next) = self.rest.next_name()
                {
                    self.pass(next.to_owned());
                }
                continue;
            };
            if name.as_str() != self.progress.name {
                (self.progress.name, self.progress.offset) = (name.to_string(), Offset::ZERO);
            }
            let key = StreamKey { bucket: selection.bucket().clone(), name: name.clone() };
            let (found, next) = self.read(hub, &key, info, until).await?;
            match next {
                Some(next) => self.progress.offset = next,
                None => {
                    self.found.pop_front();
                    // The first name after this one.
                    self.pass(format!("{}\0", key.name));
                }
            }
            return Ok(Some(found));
        }
    }

    /// Continues with the first name that is not before this one.
    fn pass(&mut self, name: String) {
        (self.progress.name, self.progress.offset) = (name, Offset::ZERO);
    }

    /// Reads a page of a stream. Returns its change, and where the next page begins if there is one.
    async fn read(
        &self,
        hub: &ChangeHub,
        key: &StreamKey,
        info: &StreamInfo,
        until: CommitPosition,
    ) -> Result<(Found, Option<Offset>), Error> {
        let SearchProgress { since, offset, .. } = self.progress;
        // Readers of a fork do not get what it inherited.
        let own = info.fork.as_ref().map_or(info.tail.first(), |fork| fork.at).max(info.earliest);
        let is_first = offset == Offset::ZERO;
        let mut from = match since {
            _ if !is_first => ReadFrom::At(offset),
            Millis(0) => ReadFrom::At(own),
            since => ReadFrom::Time(since),
        };
        // The client learns of a trim at first, and before it would get records after a gap.
        let trimmed = |earliest: Offset| (earliest > info.tail.first().max(offset)).then(|| info.show(earliest));
        let mut change = StreamChange {
            stream: key.name.to_string(),
            attributes: info.attributes.clone().filter(|_| is_first),
            trimmed: trimmed(info.earliest),
            closed: info.closed.then(|| info.show(info.tail)),
            ..StreamChange::default()
        };
        if own == info.tail {
            change.created = (is_first && change.trimmed.is_none()).then(|| info.show(own));
            return Ok((Found { change: Some(change), reserved: None }, None));
        }
        let mut page = loop {
            match hub.0.pages.read_within(key, from, false, Extent::of(Format::Records)).await {
                Ok(page) if page.info.id() != info.id => return Ok((Found::default(), None)),
                Ok(page) if page.start < own => from = ReadFrom::At(own),
                Ok(page) => break page,
                // The feed reports what has happened to the stream since it was found.
                Err(Error::StreamNotFound | Error::StreamGone) => return Ok((Found::default(), None)),
                Err(Error::OffsetGone { earliest: ClientOffset { at: earliest, .. }, .. })
                    if from != ReadFrom::At(earliest) =>
                {
                    (from, change.trimmed) = (ReadFrom::At(earliest), change.trimmed.max(trimmed(earliest)));
                }
                Err(Error::HistoryDamaged { until, is_lost, .. }) if until.at > offset => {
                    let damage =
                        StreamChange { stream: change.stream, is_damaged: true, is_lost, ..StreamChange::default() };
                    return Ok((Found { change: Some(damage), reserved: None }, Some(until.at)));
                }
                Err(error) => return Err(error),
            }
        };
        if page.info.earliest_at_least() < info.earliest {
            debug!(situation = "pages_before_trims", "a search reads from a replica that lacks a trim");
        }
        // The page can come from a replica that has not applied the trim.
        change.trimmed = change.trimmed.max(trimmed(page.info.earliest_at_least()));
        change.created = (is_first && page.start == own && change.trimmed.is_none()).then(|| info.show(own));
        let (next, reserved) = (page.next, std::mem::replace(&mut page.reserved, hub.0.pages.reservation(&key.bucket)));
        let is_cut = add_records(&mut change, page, until);
        let has_more = !is_cut && next < info.tail;
        if is_cut || has_more {
            change.closed = None;
        }
        Ok((Found { change: Some(change), reserved: Some(reserved) }, has_more.then_some(next)))
    }
}

/// Adds the records of a page that were committed up to `until`. Returns whether there are later ones.
fn add_records(change: &mut StreamChange, mut page: Page, until: CommitPosition) -> bool {
    let is_later = |time: Millis| if until.index == 0 { time >= until.time } else { time > until.time };
    let later = page.records.iter().position(|record| is_later(record.time));
    if let Some(later) = later {
        let mut records = std::mem::take(&mut page.records);
        records.truncate(later);
        let end = records.last().map_or(page.start, |record| record.end);
        let stored = pieces::join(&page.pieces).slice(..(end.0 - page.start.0) as usize);
        page = page.with_content(end, stored, records);
    }
    if page.next > page.start {
        change.records = Some((page.kind(), page.take_items()));
    }
    later.is_some()
}
