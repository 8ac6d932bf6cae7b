//! The model of the work of a subscription to all streams: no cursor passes a message that no worker has acknowledged, and a
//! claim sees every acknowledged append.

use std::collections::BTreeSet;

use super::history::{History, Position, StreamId, Tick};
use super::{any_of, fail};
use crate::violation::{Violation, ViolationKind};

/// A stream in a claim or a webhook.
#[derive(Debug, Clone)]
pub(crate) struct Link {
    pub(crate) name: String,
    pub(crate) acked: Position,
    pub(crate) tail: Position,
    pub(crate) has_pending: bool,
}

/// What a list of links promises.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum List {
    /// All streams with work, and idle ones.
    Whole,
    /// The same within the window of a backlog.
    Window,
    /// Some streams with work, and no idle ones.
    Short,
}

/// The messages that workers have handled and reported, by incarnation and index.
#[derive(Debug, Default)]
pub(crate) struct Subscription(BTreeSet<(StreamId, usize)>);

impl Subscription {
    /// A worker is about to acknowledge these messages.
    pub(crate) fn handled(&mut self, messages: impl IntoIterator<Item = (StreamId, usize)>) {
        self.0.extend(messages);
    }

    /// Checks the links of a claim that was sent at `since`. A claim without work has an empty whole list.
    pub(crate) fn check_claim(
        &self,
        history: &mut History,
        links: &[Link],
        list: List,
        since: Tick,
    ) -> Result<(), Violation> {
        self.check_cursors(history, links, list, since)?;
        for id in 0..history.streams.len() {
            let link = links.iter().find(|link| link.name == history.streams[id].name);
            if history.streams[id].is_deleted() || list != List::Whole && link.is_none() {
                continue;
            }
            let offered = link.filter(|link| link.has_pending).map_or(0, |link| link.tail.index);
            let unhandled = self.last_unhandled(history, id, history.acknowledged(id, since));
            if let Some(index) = unhandled.filter(|index| *index >= offered)
                && !history.excuse(id, index + 1)
            {
                return fail(
                    ViolationKind::Lost,
                    format!("message {index} of {} is not offered: {link:?}", history.describe(id)),
                );
            }
        }
        Ok(())
    }

    /// Checks links that the server has read at some time after `since`.
    pub(crate) fn check_cursors(
        &self,
        history: &mut History,
        links: &[Link],
        list: List,
        since: Tick,
    ) -> Result<(), Violation> {
        for link in links {
            if list == List::Short && !link.has_pending {
                return fail(ViolationKind::Unexpected, format!("the short list has {link:?}"));
            }
            let none = || Violation::new(ViolationKind::Vanished, format!("{link:?} is a deleted stream"));
            any_of(history.candidates(&link.name, since), none, |id| {
                let stream = &history.streams[id];
                if !stream.has(link.acked) || !stream.has(link.tail) || link.acked.index < stream.inherited {
                    return fail(
                        ViolationKind::Invented,
                        format!("{} has no such offsets: {link:?}", history.describe(id)),
                    );
                }
                match self.last_unhandled(history, id, link.acked.index) {
                    Some(index) if !history.excuse(id, index + 1) => fail(
                        ViolationKind::Lost,
                        format!("no worker has acknowledged message {index} of {}: {link:?}", history.describe(id)),
                    ),
                    _ => Ok(()),
                }
            })?;
        }
        Ok(())
    }

    /// Checks that the server may accept an acknowledgement, sent at `since`, of a message that was appended to this stream.
    pub(crate) fn check_accepted(
        history: &History,
        name: &str,
        stream: StreamId,
        since: Tick,
    ) -> Result<(), Violation> {
        // The server ignores the acknowledgements for a stream that is closed without messages of its own.
        let can_lose = |current: &StreamId| {
            let current = &history.streams[*current];
            current.closed.is_none() || current.len() > current.inherited
        };
        match history.only(name, since).filter(can_lose) {
            Some(current) if current != stream && history.streams[stream].name == name => {
                let text =
                    format!("an acknowledgement of incarnation {stream} is accepted for {}", history.describe(current));
                fail(ViolationKind::Lost, text)
            }
            _ => Ok(()),
        }
    }

    /// A message that still has to be handled, as far as the beginnings of the streams are known.
    pub(crate) fn owed(&self, history: &History) -> Option<(StreamId, usize)> {
        let mut streams = history.streams.iter().enumerate().filter(|(_, stream)| !stream.is_deleted());
        streams.find_map(|(id, stream)| {
            self.last_unhandled(history, id, stream.len())
                .filter(|index| *index >= stream.earliest)
                .map(|index| (id, index))
        })
    }

    fn last_unhandled(&self, history: &History, id: StreamId, end: usize) -> Option<usize> {
        (history.streams[id].inherited..end).rfind(|index| !self.0.contains(&(id, *index)))
    }
}
