//! The part of the model in which streams expire and have a retention.
//!
//! Safety: only work that the server has removed is counted as missed. Progress: while the subscription lists all streams,
//! the next review counts it, also in another gateway.

use super::*;

const TTL_MS: u64 = 4;

/// What the server has removed although it was owed.
#[derive(Default)]
pub(super) struct Removed {
    trimmed: BTreeSet<Message>,
    /// The streams that have ended after their time.
    expired: BTreeSet<Arc<str>>,
}

/// Gives a stream its settings after an append. No stream that expires is deleted.
pub(super) fn configure(name: &str, tail: &mut Tail) {
    let number = name.bytes().last().unwrap_or_default() - b'0';

    tail.has_retention = number.is_multiple_of(2);
    tail.expiry = (number >= 5).then_some(Expiry { at: Millis(tail.appended.0 + TTL_MS), ttl_ms: TTL_MS });
}

impl Model {
    pub(super) fn review(&mut self) {
        self.cluster.prepare(true);
        self.cluster.world.decide(|transition| transition.review());
    }

    pub(super) fn expire(&mut self, name: Arc<str>, restarts: bool) {
        self.review();

        let World { now, state, .. } = &self.cluster.world;
        let is_due = |stream: &Stream| stream.tail.expiry.is_some_and(|expiry| expiry.at.0 <= *now);
        if !self.cluster.live(&name).is_some_and(is_due) || self.is_held(&name) || state.replays.contains(&name) {
            return;
        }

        let had_work = self.owed.keys().any(|(stream, _)| *stream == name);
        let (before, is_listed) = (state.missed.count, !state.omits_idle);
        if had_work {
            self.removed.expired.insert(name.clone());
        }

        self.cluster.streams.remove(&name);
        self.cluster.note_change(&name);
        self.forget(&name);
        if restarts {
            self.take(Step::RestartGateway);
        }

        self.review();
        let is_counted = self.cluster.world.state.missed.count > before;
        assert!(is_counted || !had_work || !is_listed, "the work of {name} has expired without a sign");
    }

    /// Called after the trim of a message that was owed.
    pub(super) fn note_trim(&mut self, message: Message, reviews: bool) {
        let name = message.0.clone();
        if !self.cluster.streams[&name].tail.has_retention {
            return;
        }

        self.removed.trimmed.insert(message);
        if !reviews || self.is_held(&name) || self.cluster.world.state.replays.contains(&name) {
            return;
        }

        self.review();
        let state = &self.cluster.world.state;
        assert!(state.has_missed_work() || state.omits_idle, "the work of {name} was trimmed without a sign");
    }

    /// An erasure after the time of a stream looks like its expiry.
    pub(super) fn note_erasure(&mut self, name: &Arc<str>) {
        let expiry = self.cluster.live(name).and_then(|stream| stream.tail.expiry);
        self.removed.expired.extend(expiry.map(|_| name.clone()));
    }

    pub(super) fn clear_missed(&mut self) {
        self.cluster.prepare(false);
        assert_eq!(self.cluster.world.update(r#"{"missed":null}"#), Ok(()));
    }

    /// Checks the letters of missed work, and takes them out of the state.
    pub(super) fn write_missed_letters(&mut self) {
        let letters = self.cluster.world.state.missed_letters().to_vec();

        for (_, work) in &letters {
            let place = |at| (work.stream.clone(), index(Offset(at)));
            let was_removed = match work.reason {
                Removal::Expired => self.removed.expired.contains(&work.stream),
                Removal::Trimmed => self.removed.trimmed.range(place(work.from)..place(work.until)).next().is_some(),
            };
            assert!(was_removed, "{work:?} was not missed");
        }

        if let Some((last, _)) = letters.last() {
            self.cluster.world.decide(|transition| transition.report_missed_letters(*last));
        }
    }
}
