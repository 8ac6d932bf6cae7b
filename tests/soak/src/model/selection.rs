//! The model of a reader of many streams: it gets every message once and in order, and `upToDate` only when that is true.
//!
//! `skipped` excuses missing reports of deletions and trims that were sent before it, and never a missing message.

use super::fail;
use super::history::{History, Position, Record, Span, StreamId, Tick};
use crate::violation::{Violation, ViolationKind};

/// The streams that a reader follows. Without prefixes and names: all.
#[derive(Debug, Clone, Default)]
pub(crate) struct Selection {
    pub(crate) prefixes: Vec<String>,
    pub(crate) names: Vec<String>,
}

impl Selection {
    pub(crate) fn contains(&self, name: &str) -> bool {
        self.prefixes.is_empty() && self.names.is_empty()
            || self.prefixes.iter().any(|prefix| name.starts_with(prefix))
            || self.names.iter().any(|own| own == name)
    }
}

/// Where a reader begins.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Begin {
    Start,
    /// With the messages of this commit time or later.
    Time(u64),
    /// With what is sent after the response began, at this tick.
    Now(Tick),
}

/// An event without data.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Lifecycle {
    Created,
    Trimmed,
    Closed,
    Deleted,
}

/// What a reader has received of one incarnation.
#[derive(Debug, Clone, Copy, Default)]
struct Seen {
    /// The message after the last one.
    next: Option<usize>,
    /// The first message that came after `upToDate` in this response. From there on nothing is repeated.
    live: Option<usize>,
    created: bool,
    closed: bool,
    deleted: bool,
    trimmed: usize,
    /// In the first incarnation of a name: the incarnation of the last message, and whether its end was reported.
    newest: Option<(StreamId, bool)>,
}

/// What a reader has received. A reader that resumes at an id continues with a copy from that event.
#[derive(Debug, Clone)]
pub(crate) struct View {
    begin: Begin,
    streams: Vec<Seen>,
    /// The first `upToDate`. All later changes are reported, wherever the reader began.
    caught_up: Option<Tick>,
    /// The last `skipped`.
    skipped: Tick,
    /// Whether this response had `upToDate`, and no `skipped` after it.
    is_live: bool,
}

impl View {
    pub(crate) fn new(begin: Begin) -> View {
        View { begin, streams: Vec::new(), caught_up: None, skipped: 0, is_live: false }
    }

    /// A new response begins, which may repeat events.
    pub(crate) fn reconnect(&mut self) {
        self.is_live = false;
        self.streams.iter_mut().for_each(|seen| seen.live = None);
    }

    /// Whether the reader has received `skipped`.
    pub(crate) fn has_skipped(&self) -> bool {
        self.skipped > 0
    }

    pub(crate) fn skipped(&mut self, history: &mut History) {
        self.reconnect();
        self.skipped = history.tick();
        self.streams.iter_mut().filter_map(|seen| seen.newest.as_mut()).for_each(|(_, has_ended)| *has_ended = true);
    }

    /// Checks a `data` event. With `steady_clocks`, a reconnect repeats nothing unless changes were skipped.
    pub(crate) fn data(
        &mut self,
        history: &mut History,
        name: &str,
        record: &Record,
        steady_clocks: bool,
    ) -> Result<(), Violation> {
        let (id, index) = (history.identify(record)?, record.offset.index);
        self.streams.resize(history.streams.len(), Seen::default());
        let place = format!("message {index} of {}", history.describe(id));
        if history.streams[id].name != name {
            return fail(ViolationKind::Invented, format!("{place} comes as one of {name}"));
        }
        let seen = self.streams[id];
        if seen.next.is_some_and(|next| index < next) {
            return match steady_clocks && self.skipped == 0 || seen.live.is_some_and(|live| index >= live) {
                true => fail(ViolationKind::Twice, format!("{place} comes again")),
                false => Ok(()),
            };
        }
        if let Some(missing) = self.last_missing(history, id, index)
            && !((seen.trimmed > missing || self.skipped > 0) && history.excuse(id, missing + 1))
        {
            let (next, skipped, is_live) = (seen.next, self.skipped > 0, self.is_live);
            let reader = format!("expected {next:?}; after a search: {skipped}; after upToDate: {is_live}");
            return fail(ViolationKind::Lost, format!("{place} comes without message {missing} ({reader})"));
        }
        match self.streams[history.streams[id].first].newest.replace((id, false)) {
            Some((newest, _)) if newest > id => {
                return fail(ViolationKind::Reordered, format!("{place} comes after incarnation {newest}"));
            }
            Some((newest, false)) if newest < id => {
                return fail(
                    ViolationKind::Lost,
                    format!("{place} comes without the deletion of incarnation {newest}"),
                );
            }
            _ => {}
        }
        self.streams[id].next = Some(index + 1);
        self.streams[id].live = seen.live.or(self.is_live.then_some(index));
        Ok(())
    }

    /// Checks an event without data. It counts for each incarnation that it fits, because forks can have equal offsets.
    pub(crate) fn lifecycle(
        &mut self,
        history: &History,
        kind: Lifecycle,
        name: &str,
        at: Position,
    ) -> Result<(), Violation> {
        self.streams.resize(history.streams.len(), Seen::default());
        let mut fits = false;
        for id in history.candidates(name, 0) {
            let (stream, seen) = (&history.streams[id], &mut self.streams[id]);
            match kind {
                _ if !stream.has(at) => continue,
                Lifecycle::Created if at.index == stream.inherited => seen.created = true,
                Lifecycle::Trimmed if at.index <= stream.earliest_max() => seen.trimmed = seen.trimmed.max(at.index),
                Lifecycle::Closed if stream.closed.is_some() && at.index == stream.len() => seen.closed = true,
                Lifecycle::Deleted if stream.is_deleted() && at.index == stream.len() => {
                    seen.deleted = true;
                    if let Some((newest, has_ended)) = &mut self.streams[stream.first].newest {
                        *has_ended |= *newest == id;
                    }
                }
                Lifecycle::Created | Lifecycle::Trimmed | Lifecycle::Closed | Lifecycle::Deleted => continue,
            }
            fits = true;
        }
        if fits { Ok(()) } else { fail(ViolationKind::Invented, format!("{name} was not {kind:?} at {at:?}")) }
    }

    /// Checks `upToDate` in a response that was requested at `since`.
    pub(crate) fn up_to_date(
        &mut self,
        history: &mut History,
        selection: &Selection,
        since: Tick,
    ) -> Result<(), Violation> {
        for (stream, end) in
            self.trimmed_away(history, selection, since).map_err(|violation| violation.seen("upToDate"))?
        {
            history.excuse(stream, end);
        }
        self.caught_up.get_or_insert(history.tick());
        self.is_live = true;
        Ok(())
    }

    /// Checks that the reader has everything that was acknowledged before `since`. Returns the streams that must have been
    /// trimmed for that to be true, and how far.
    pub(crate) fn trimmed_away(
        &self,
        history: &History,
        selection: &Selection,
        since: Tick,
    ) -> Result<Vec<(StreamId, usize)>, Violation> {
        let mut trimmed = Vec::new();
        for (id, stream) in history.streams.iter().enumerate().filter(|(_, stream)| selection.contains(&stream.name)) {
            let seen = self.streams.get(id).copied().unwrap_or_default();
            let lacks =
                |what: &str| fail(ViolationKind::Stale, format!("{what} of {} is missing", history.describe(id)));
            let is_later = |span: Span| self.caught_up.is_some_and(|caught_up| span.sent > caught_up);
            let is_reported = |span: Span| span.is_done_before(since) && span.sent > self.skipped;
            if let Some(deleted) = stream.deleted {
                if is_reported(deleted) && (is_later(deleted) || seen.next.is_some()) && !seen.deleted {
                    return lacks("the deletion");
                }
                continue;
            }
            if let Some(missing) = self.last_missing(history, id, history.acknowledged(id, since)) {
                if missing >= stream.earliest_max() {
                    return lacks(&format!("message {missing}"));
                }
                trimmed.push((id, missing + 1));
            }
            let is_due = |span: Span| span.is_done_before(since) && (self.begin == Begin::Start || is_later(span));
            // A search reports the trim of a stream in place of its creation.
            if is_due(stream.created) && !seen.created && seen.trimmed == 0 {
                return lacks("the creation");
            }
            if stream.closed.is_some_and(is_due) && !seen.closed {
                return lacks("the close");
            }
            // A trim that removes nothing is not reported, so only those count that follow a known beginning.
            let mut trims = stream.trims.iter().filter(|_| is_later(stream.created) && stream.inherited == 0);
            if trims.any(|(span, to)| is_reported(*span) && stream.created.sent > self.skipped && seen.trimmed < *to) {
                return lacks("a trim");
            }
        }
        Ok(trimmed)
    }

    /// The last message before `end` that the reader should have received, but has not.
    fn last_missing(&self, history: &History, id: StreamId, end: usize) -> Option<usize> {
        let next = self.streams.get(id).and_then(|seen| seen.next);
        let is_wanted = |index: &usize| {
            history.message(id, *index).is_some_and(|message| match self.begin {
                _ if next.is_some() || self.caught_up.is_some_and(|caught_up| message.span.sent > caught_up) => true,
                Begin::Start => true,
                Begin::Time(begin) => message.time.is_some_and(|time| time >= begin),
                Begin::Now(begin) => message.span.sent > begin,
            })
        };
        (next.unwrap_or(history.streams[id].inherited)..end).rfind(is_wanted)
    }
}
