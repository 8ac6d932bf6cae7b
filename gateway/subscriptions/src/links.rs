//! The lists of streams in claims, webhooks and descriptions.

use std::sync::Arc;

use ursula_common::{ClientOffset, Offset};

use crate::body::Link;
use crate::config::Kind;
use crate::state::State;
use crate::tail::Tail;
use crate::tails::{Stream, Tails};
use crate::wake::Wake;

impl State {
    /// The linked streams in the order of their names, without those that have left the state; or only those with work.
    pub fn links(&self, tails: &Tails, pending_only: bool) -> Vec<Link> {
        let link = |(name, tail): Stream<'_>| self.link(name, Some(tail), tail.tail);
        if !pending_only {
            return self.all_links(tails, link);
        }
        let pending = tails.iter().filter(|(name, tail)| self.has_work(name, tail) && self.is_located(name, tail));
        pending.map(link).collect()
    }

    /// One stream, if the subscription would list it. A stalled one need not be among the tails.
    pub(crate) fn link_of(&self, name: &str, tails: &Tails, pending_only: bool) -> Option<Link> {
        let Some((name, tail)) = tails.stream(name) else {
            let stalled = self.stalls.streams.get(name).filter(|_| !tails.gone().contains(name))?;
            let acked_offset = stalled.cursor.client_offset().to_string();
            return Some(Link { acked_offset, ..self.link(&name.into(), None, Offset::ZERO) });
        };

        let is_wanted = !pending_only || self.has_work(name, tail);
        if is_wanted && self.is_listed(name, tail) { Some(self.link(name, Some(tail), tail.tail)) } else { None }
    }

    /// The list in a claim or a webhook. Only what the wake hands out has work, so a repeated webhook reports the same.
    pub(crate) fn links_of_wake(&self, wake: &Wake, tails: &Tails, pending_only: bool) -> Vec<Link> {
        let link = |(name, tail): Stream<'_>| {
            let end = match wake.snapshot.get(name).and_then(|cursor| cursor.in_stream(tail)) {
                Some(cursor) => cursor.offset(),
                None if self.may_exceed_snapshot(name, tail) => tail.tail,
                None => Offset::ZERO,
            };
            self.link(name, Some(tail), end)
        };
        let mut links = if pending_only {
            let streams = wake.snapshot.keys().filter_map(|name| tails.stream(name));
            streams.map(link).filter(|link| link.has_pending).collect()
        } else {
            self.all_links(tails, link)
        };
        links.sort_by_key(|link| self.stalls.attempts(&link.path));
        links
    }

    /// The producer id for the output of the holders of a stream, whose epochs are their generations. Those begin again
    /// in a new subscription, and can go back in a restore, which gives the offsets another number.
    pub(crate) fn producer_of(&self, name: &str, tail: &Tail) -> String {
        let source = format!("the output for {} {} {name}", tail.id.0, tail.tail.number());
        self.secret.name_of(source.as_bytes())
    }

    /// A worker may do more than was handed out, if that neither needs the snapshot nor lets the cursors grow without a
    /// limit.
    fn may_exceed_snapshot(&self, name: &str, tail: &Tail) -> bool {
        let is_plain = !tail.is_fork && !self.stalls.streams.contains(name) && !self.replays.contains(name);
        let is_claim = matches!(self.config.kind, Kind::PullWake(_));
        is_claim && is_plain && !tail.is_closed && !self.omits_idle
    }

    fn is_listed(&self, name: &str, tail: &Tail) -> bool {
        let lists_idle = self.is_explicit(name) || !tail.is_closed && !self.omits_idle;
        (lists_idle || self.has_work(name, tail)) && self.is_located(name, tail)
    }

    fn all_links(&self, tails: &Tails, link: impl Fn(Stream<'_>) -> Link) -> Vec<Link> {
        let is_listed = |(name, tail): &Stream<'_>| self.is_listed(name, tail);
        let mut links: Vec<Link> = tails.iter().filter(is_listed).map(link).collect();
        let missing = self.explicit.iter().filter(|name| tails.get(name).is_none());
        links.extend(missing.map(|name| self.link(name, None, Offset::ZERO)));
        links.sort_by(|a, b| a.path.cmp(&b.path));
        links
    }

    fn link(&self, name: &Arc<str>, tail: Option<&Tail>, end: Offset) -> Link {
        let acked = tail.map_or(Offset::ZERO, |tail| self.position_at_least(name, tail));
        let show = |at| tail.map_or(ClientOffset::from(at), |tail| tail.lineage.show(at)).to_string();

        Link {
            path: name.clone(),
            link_type: if self.is_explicit(name) { "explicit" } else { "glob" },
            acked_offset: show(acked),
            tail_offset: show(end.max(acked)),
            has_pending: tail.is_some_and(|tail| acked < end && tail.has_after(acked)),
            attempt: None,
            producer_id: None,
        }
    }
}
