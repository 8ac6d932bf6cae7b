//! Which streams a wake hands out, in which order, and when the next wake may begin.

use std::sync::Arc;

use ursula_common::{Millis, Offset};

use crate::body::Link;
use crate::config::Kind;
use crate::cursors::{Cursor, CursorMap};
use crate::stalls::Stalled;
use crate::state::{State, Wake};
use crate::tails::{Tail, Tails};
use crate::transition::Context;

/// Streams in a short list.
pub(crate) const SHORT_LIST_MAX: usize = 256;
/// The size of a short list. Web frameworks accept about 100 kB by default.
const SHORT_LIST_BYTES: usize = 64 << 10;
/// A link without its name.
const LINK_BYTES: usize = 160;
/// Streams with work that a wake with the whole list hands out. The next wake has the others.
const HANDED_OUT_MAX: usize = 4096;

type Stream<'a> = (&'a Arc<str>, &'a Tail);

impl State {
    /// The streams with work.
    pub(crate) fn pending<'a>(&'a self, tails: &'a Tails) -> impl Iterator<Item = Stream<'a>> {
        tails.active().filter(|(name, tail)| self.has_work(name, tail))
    }

    /// Whether the next message of a stream goes to the dead-letter stream instead of a worker.
    pub(crate) fn is_given_up(&self, stalled: &Stalled) -> bool {
        self.config.dead_letter.as_ref().is_some_and(|dead| stalled.attempts >= dead.max_attempts)
    }

    fn is_suspect(&self, name: &str) -> bool {
        self.stalls.streams.get(name).is_some_and(|stalled| stalled.is_suspect)
    }

    /// The pending streams that have no lease. At most one suspect stream is leased at a time, so that a poison message does not
    /// turn the messages of the other streams of its worker into dead letters.
    fn unleased<'a>(&'a self, tails: &'a Tails) -> impl Iterator<Item = Stream<'a>> {
        let leased = self.leased_streams();
        let has_suspect = leased.keys().any(|name| self.is_suspect(name));
        let unleased = self.pending(tails).filter(move |(name, _)| !leased.contains_key(name));
        unleased.filter(move |(name, _)| !(has_suspect && self.is_suspect(name)))
    }

    /// The unleased streams whose backoff has ended. Workers claim all the time, so a pause holds for their claims, too.
    pub(crate) fn free<'a>(&'a self, tails: &'a Tails, now: Millis) -> impl Iterator<Item = Stream<'a>> {
        let is_due = move |stalled: &Stalled| !self.is_given_up(stalled) && stalled.retry_at <= now.0;
        self.unleased(tails).filter(move |(name, _)| self.stalls.streams.get(*name).is_none_or(is_due))
    }

    /// The ends of up to `count` free streams. Stalled ones come first: they have waited already, and a backlog must not starve them.
    pub(crate) fn take_free(&self, tails: &Tails, count: usize, context: Context) -> Vec<(Arc<str>, Cursor)> {
        let (stalled, fresh): (Vec<Stream<'_>>, Vec<Stream<'_>>) =
            self.free(tails, context.now).partition(|(name, _)| self.stalls.streams.contains_key(*name));
        let (suspects, stalled): (Vec<_>, Vec<_>) = stalled.into_iter().partition(|(name, _)| self.is_suspect(name));
        let streams = suspects.into_iter().take(1).chain(stalled).chain(in_turn(fresh, context.random)).take(count);
        streams.map(|(name, tail)| (name.clone(), tail.cursor(tail.tail))).collect()
    }

    /// The earliest time for the next wake; `None` without work.
    pub(crate) fn next_wake_at(&self, tails: &Tails) -> Option<Millis> {
        let mut earliest = None;
        for (name, _) in self.unleased(tails) {
            match self.stalls.streams.get(name) {
                None => return Some(Millis(self.stalls.retry_at)),
                Some(stalled) if self.is_given_up(stalled) => {}
                Some(stalled) => earliest = Some(stalled.retry_at.min(earliest.unwrap_or(u64::MAX))),
            }
        }
        earliest.map(|at| Millis(at.max(self.stalls.retry_at)))
    }

    /// The ends of the streams that a wake hands out. `short_list` is the length of a short list.
    pub(crate) fn hand_out(&self, tails: &Tails, short_list: Option<usize>, context: Context) -> CursorMap {
        let (mut stalled, fresh): (Vec<Stream<'_>>, Vec<Stream<'_>>) =
            self.pending(tails).partition(|(name, _)| self.stalls.streams.contains_key(*name));
        let stall = |(name, _): &Stream<'_>| &self.stalls.streams[*name];
        stalled.retain(|stream| !self.is_given_up(stall(stream)));
        stalled.sort_by_key(|stream| stall(stream).retry_at);
        let end = |(name, tail): Stream<'_>| (name.clone(), tail.cursor(tail.tail));
        let Some(streams_max) = short_list else {
            return in_turn(fresh, context.random).take(HANDED_OUT_MAX).chain(stalled).map(end).collect();
        };
        // Alone, so that a failure is certainly that of this stream. After a failure the other streams go first.
        let has_turn = |stream: &&Stream<'_>| {
            fresh.is_empty() || self.stalls.wakes == 0 && stall(stream).retry_at <= context.now.0
        };
        if let Some(stream) = stalled.first().filter(has_turn) {
            return CursorMap::from([end(*stream)]);
        }
        let mut bytes = 0;
        let fits = |(name, _): &Stream<'_>| {
            bytes += LINK_BYTES + name.len();
            bytes <= SHORT_LIST_BYTES
        };
        in_turn(fresh, context.random).take(streams_max).take_while(fits).map(end).collect()
    }

    /// The first stream in the list of a wake: stalled ones come last.
    pub(crate) fn first_of<'a>(&self, snapshot: &'a CursorMap) -> Option<&'a Arc<str>> {
        snapshot.keys().min_by_key(|name| self.stalls.attempts(name))
    }

    /// The linked streams in the order of their names, without finished ones of the pattern; or only those with work.
    pub fn links(&self, tails: &Tails, pending_only: bool) -> Vec<Link> {
        let link = |(name, tail): Stream<'_>| self.link(name, Some(tail), tail.tail);
        match pending_only {
            true => self.pending(tails).map(link).collect(),
            false => self.all_links(tails, link),
        }
    }

    /// The list in a claim or a webhook. Only what the wake hands out has work, so a repeated webhook reports the same.
    pub(crate) fn links_of_wake(&self, wake: &Wake, tails: &Tails, pending_only: bool) -> Vec<Link> {
        let is_claim = matches!(self.config.kind, Kind::PullWake(_));
        let link = |(name, tail): Stream<'_>| {
            let end = match wake.snapshot.get(name).and_then(|cursor| cursor.in_stream(tail)) {
                Some(cursor) => cursor.offset(),
                // The worker may do more, if that neither needs the snapshot nor lets the cursors grow without a limit.
                None if is_claim && !tail.is_fork && !tail.is_closed && self.stalls.attempts(name).is_none() => {
                    tail.tail
                }
                None => Offset::ZERO,
            };
            self.link(name, Some(tail), end)
        };
        let mut links = match pending_only || self.has_stream_leases() {
            true => {
                let streams = wake.snapshot.keys().filter_map(|name| tails.get_key_value(name));
                streams.map(link).filter(|link| link.has_pending).collect()
            }
            false => self.all_links(tails, link),
        };
        if !self.stalls.streams.is_empty() {
            links.sort_by_key(|link| self.stalls.attempts(&link.path));
        }
        links
    }

    fn all_links(&self, tails: &Tails, link: impl Fn(Stream<'_>) -> Link) -> Vec<Link> {
        let is_listed =
            |(name, tail): &Stream<'_>| !tail.is_closed || self.is_explicit(name) || self.has_work(name, tail);
        let mut links: Vec<Link> = tails.iter().filter(is_listed).map(link).collect();
        let missing = self.explicit.iter().filter(|name| tails.get(name).is_none());
        links.extend(missing.map(|name| self.link(name, None, Offset::ZERO)));
        links.sort_by(|a, b| a.path.cmp(&b.path));
        links
    }

    fn link(&self, name: &Arc<str>, tail: Option<&Tail>, end: Offset) -> Link {
        let acked = tail.map_or(Offset::ZERO, |tail| self.position(name, tail));
        Link {
            path: name.clone(),
            link_type: if self.is_explicit(name) { "explicit" } else { "glob" },
            acked_offset: acked.to_string(),
            tail_offset: end.max(acked).to_string(),
            has_pending: tail.is_some_and(|tail| acked < end && tail.has_after(acked)),
        }
    }
}

/// An order in which no stream starves if a wake cannot hand out all. Closed and open streams alternate. Closed ones go by age,
/// so that the horizon can follow. Open ones begin at a random place, because they may always have work.
fn in_turn(streams: Vec<Stream<'_>>, random: u128) -> impl Iterator<Item = Stream<'_>> {
    let (mut closed, mut open): (Vec<_>, Vec<_>) = streams.into_iter().partition(|(_, tail)| tail.is_closed);
    closed.sort_by_key(|(_, tail)| tail.written);
    let first = (random % open.len().max(1) as u128) as usize;
    open.rotate_left(first);
    let turns = 0..closed.len().max(open.len());
    turns.flat_map(move |turn| [closed.get(turn).copied(), open.get(turn).copied()]).flatten()
}
