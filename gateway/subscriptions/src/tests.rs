//! Subscriptions without a server: streams are a table, and time is a number.

mod authorization;
mod claims;
mod clocks;
mod configuration;
mod finished;
mod links;
mod missed;
mod progress;
mod queue;
mod random;
mod reasons;
mod restored;
mod retries;
mod stored;
mod streams;
mod sweeps;
mod updates;
mod webhooks;

use std::sync::Arc;
use std::time::Duration;

use ursula_common::{ClientOffset, Lineage, Millis, Offset, StreamId};

use crate::*;

const LEASE_MS: u64 = 1000;

/// A subscription and its streams.
struct World {
    tails: Tails,
    state: State,
    now: u64,
    ages: LeaseAges,
    /// How much the clock of the deciding gateway is wrong.
    clock_error_ms: i64,
    /// How many decisions were made.
    turn: u128,
    /// The records of the decisions, until a test takes them.
    stored: Vec<u8>,
}

fn pull(extra: &str) -> Config {
    config(&format!(r#"{{"type":"pull-wake","wake_stream":"wake/all","lease_ttl_ms":{LEASE_MS},{extra}}}"#))
}

fn webhook(extra: &str) -> Config {
    config(&format!(r#"{{"type":"webhook","webhook":{{"url":"u"}},"lease_ttl_ms":{LEASE_MS},{extra}}}"#))
}

fn config(body: &str) -> Config {
    Config::parse(body.as_bytes()).expect("a valid body")
}

fn tail(at: u64) -> Tail {
    let (start, earliest) = (Offset(0), Offset(0));
    Tail {
        id: StreamId(1),
        is_fork: false,
        start,
        earliest,
        tail: Offset(at),
        is_closed: false,
        created: Millis(1),
        appended: Millis(1),
        found: None,
        former: Box::default(),
        expiry: None,
        has_retention: false,
        earliest_before_retention: None,
        lineage: Lineage::default(),
    }
}

fn decode(stored: &[u8]) -> Result<Vec<Event>, serde_json::Error> {
    ursula_common::json::messages(stored).filter_map(|message| crate::event::decode_one(message).transpose()).collect()
}

/// The end of a lease whose stream has failed.
fn failure(stream: &str, retry_after_ms: Option<u64>) -> Renewal {
    let failure = Failure { stream: stream.to_owned(), retry_after_ms, reason: None };
    Renewal { done: true, failed: vec![failure], ..Renewal::default() }
}

fn text(at: u64) -> String {
    Offset(at).to_string()
}

fn offset(text: &str) -> u64 {
    text.parse::<ClientOffset>().expect("an offset").at.0
}

fn paths(links: &[Link]) -> Vec<&str> {
    links.iter().map(|link| &*link.path).collect()
}

impl World {
    /// A subscription that begins with these streams.
    fn new(config: Config, streams: &[(&str, u64)]) -> World {
        let tails: Tails = streams.iter().map(|(name, at)| (Arc::from(*name), tail(*at))).collect();
        let mut state = State::new(config, Millis(5), &[7; 32]);
        state.skip_streams(tails.iter());
        World { tails, state, now: 5, ages: LeaseAges::default(), clock_error_ms: 0, turn: 0, stored: Vec::new() }
    }

    /// Moves the end of a stream, which may be new.
    fn put(&mut self, name: &str, at: u64) {
        let before = self.tails.get(name).cloned().unwrap_or(tail(0));
        self.tails.insert(name.into(), Tail { tail: Offset(at), ..before });
    }

    /// Decides, and checks that the records in the log lead to the same state.
    fn decide<T>(&mut self, decide: impl FnOnce(&mut Transition<'_>) -> T) -> T {
        self.turn += 1;
        self.tails.settle(&self.state);
        self.tails.complete(Some(Millis(self.now)));
        let now = Millis(self.now.saturating_add_signed(self.clock_error_ms));
        let (context, ages) = (Context { now, random: self.turn }, self.ages());
        let mut transition = Transition::new(self.state.clone(), &self.tails, &ages, context);
        let answer = decide(&mut transition);
        let (state, events) = transition.finish();
        let stored = decode(&encode(&events)).expect("records of this version");
        assert_eq!(State::fold(Some(self.state.clone()), stored), Some(state.clone()), "{events:?}");
        let whole = encode(&[Event::whole(&state)]);
        assert_eq!(State::fold(None, decode(&whole).expect("a state")), Some(state.clone()));
        self.stored.extend(encode(&events));
        self.state = state;
        self.ages = self.ages();
        let left = self.state.wakes().filter_map(|(generation, _)| self.state.lease_left(generation, &self.ages));
        let left: Vec<Duration> = left.collect();
        assert_eq!(self.ages.count(), left.len());
        assert_eq!(self.ages.shortest_left(), left.into_iter().min());
        answer
    }

    fn ages(&self) -> LeaseAges {
        self.ages.after(&self.state, Duration::from_millis(self.now))
    }

    /// Of the latest wake, like the next two.
    fn lease_left(&self) -> Option<Duration> {
        self.state.lease_left(self.state.generation, &self.ages())
    }

    fn due(&self) -> Option<Millis> {
        self.state.undelivered().last().map(|(_, due)| due)
    }

    fn delivery(&self) -> Option<Delivery> {
        self.state.delivery(self.state.generation, "s1", &self.tails)
    }

    fn check(&mut self) {
        self.decide(|transition| transition.check());
    }

    fn tidy(&mut self) {
        let deleted = self.tails.begin_soft_deleted(&self.state, Millis(self.now));
        self.decide(|transition| transition.tidy(&deleted));
    }

    fn claim_many(&mut self, worker: &str, streams: usize) -> Result<Vec<Claimed>, SubscriptionError> {
        let body = ClaimBody { worker: worker.into(), pending_only: true, max_streams: streams.try_into().ok() };
        let mut first = self.decide(|transition| transition.claim(body))?;
        let further = std::mem::take(&mut first.further);
        Ok([first].into_iter().chain(further).collect())
    }

    /// Reports on one lease.
    fn renew(&mut self, claimed: &Claimed, report: Renewal) -> Result<(), SubscriptionError> {
        let Claimed { token, wake_id, generation, .. } = claimed.clone();
        let body = RenewBody { leases: vec![Renewal { token, wake_id, generation, ..report }] };
        self.decide(|transition| transition.renew(&body)).leases.remove(0).map(drop)
    }

    fn update(&mut self, patch: &str) -> Result<(), SubscriptionError> {
        let patch = Patch::parse(patch.as_bytes())?;
        self.decide(|transition| transition.update(&patch))
    }

    fn claim(&mut self, worker: &str) -> Result<Claimed, SubscriptionError> {
        self.decide(|transition| {
            transition.claim(ClaimBody { worker: worker.into(), pending_only: false, max_streams: None })
        })
    }

    fn claim_short(&mut self) -> Result<Claimed, SubscriptionError> {
        self.decide(|transition| {
            transition.claim(ClaimBody { worker: "w".into(), pending_only: true, max_streams: None })
        })
    }

    /// Acknowledges all work of a claim.
    fn finish(&mut self, claimed: &Claimed) -> Result<bool, SubscriptionError> {
        let pending = claimed.streams.iter().filter(|link| link.has_pending);
        let acks: Vec<(&str, u64)> = pending.map(|link| (&*link.path, offset(&link.tail_offset))).collect();
        self.ack(claimed, &acks, true)
    }

    fn ack(&mut self, claimed: &Claimed, acks: &[(&str, u64)], done: bool) -> Result<bool, SubscriptionError> {
        let body = ack_body(&claimed.wake_id, claimed.generation, acks, done);
        self.decide(|transition| transition.ack(Some(&claimed.token), &body))
    }

    fn release(&mut self, claimed: &Claimed) -> Result<(), SubscriptionError> {
        let body = ReleaseBody { wake_id: claimed.wake_id.clone(), generation: claimed.generation, stopped: false };
        self.decide(|transition| transition.release(Some(&claimed.token), &body))
    }

    /// The paths with something new, and from where on.
    fn pending(&self) -> Vec<(String, u64)> {
        let links = self.state.links(&self.tails, false).into_iter().filter(|link| link.has_pending);
        links
            .map(|link| (link.path.to_string(), link.acked_offset.parse::<ClientOffset>().expect("an offset").at.0))
            .collect()
    }

    fn is_woken(&self) -> bool {
        self.state.wake.is_some()
    }
}

fn ack_body(wake_id: &str, generation: u64, acks: &[(&str, u64)], done: bool) -> AckBody {
    let ack = |(stream, at): &(&str, u64)| Ack { stream: (*stream).to_owned(), offset: text(*at) };
    AckBody { wake_id: wake_id.to_owned(), generation, acks: acks.iter().map(ack).collect(), done }
}

/// A fork whose own bytes begin at `start`.
fn fork(id: u64, start: u64, at: u64) -> Tail {
    Tail { start: Offset(start), id: StreamId(id), is_fork: true, ..tail(at) }
}
