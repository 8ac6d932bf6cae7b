//! The model of the lease of a subscription, or of those of its streams: none ever has two holders. Times are those of the clients.

use std::collections::BTreeMap;
use std::time::Duration;

use super::fail;
use crate::violation::{Violation, ViolationKind};

#[derive(Debug, Clone, Copy)]
struct Lease {
    /// When its holder learned of it.
    granted: Duration,
    /// When the last accepted claim or renewal was sent.
    renewed: Option<Duration>,
    /// Whether its holder has begun to give it up.
    is_ending: bool,
}

/// The leases of a subscription, by generation.
#[derive(Debug)]
pub(crate) struct Leases {
    /// How long a lease lasts at least, from the moment when its claim or renewal was sent.
    ttl: Duration,
    leases: BTreeMap<u64, Lease>,
    /// The stream of each generation, if each has a lease of its own.
    streams: BTreeMap<u64, String>,
}

impl Leases {
    pub(crate) fn new(ttl: Duration) -> Leases {
        Leases { ttl, leases: BTreeMap::new(), streams: BTreeMap::new() }
    }

    /// The lease that is about to be granted is only for this stream.
    pub(crate) fn limit_to(&mut self, generation: u64, stream: &str) {
        self.streams.entry(generation).or_insert_with(|| stream.to_owned());
    }

    fn are_rivals(&self, one: u64, other: u64) -> bool {
        self.streams.get(&one) == self.streams.get(&other)
    }

    /// A claim that was sent at `sent` has succeeded.
    pub(crate) fn claimed(&mut self, generation: u64, sent: Duration, now: Duration) -> Result<(), Violation> {
        if self.leases.contains_key(&generation) {
            return fail(ViolationKind::Twice, format!("two claims have generation {generation}"));
        }
        self.woken(generation, now)?;
        self.accepted(generation, sent)
    }

    /// A webhook has arrived. It may be a repeated or a late one.
    pub(crate) fn woken(&mut self, generation: u64, now: Duration) -> Result<(), Violation> {
        self.leases.entry(generation).or_insert(Lease { granted: now, renewed: None, is_ending: false });
        let earlier = self.leases.range(..generation).rfind(|(earlier, _)| self.are_rivals(**earlier, generation));
        earlier.map_or(Ok(()), |(earlier, _)| self.check_successors(*earlier))
    }

    /// The holder is about to send `done` or a release.
    pub(crate) fn ending(&mut self, generation: u64) {
        self.leases.entry(generation).and_modify(|lease| lease.is_ending = true);
    }

    /// The server has accepted a request of the holder that was sent at `sent`.
    pub(crate) fn accepted(&mut self, generation: u64, sent: Duration) -> Result<(), Violation> {
        self.leases.entry(generation).and_modify(|lease| lease.renewed = lease.renewed.max(Some(sent)));
        self.check_successors(generation)
    }

    /// The server has refused a request of the holder with `FENCED`.
    pub(crate) fn fenced(&self, generation: u64, now: Duration) -> Result<(), Violation> {
        match self.leases.get(&generation) {
            Some(Lease { renewed: Some(renewed), is_ending: false, .. }) if now < *renewed + self.ttl => fail(
                ViolationKind::Unexpected,
                format!("generation {generation} is fenced {:?} after a renewal", now - *renewed),
            ),
            _ => Ok(()),
        }
    }

    /// Checks that no later lease was granted while this one was valid.
    fn check_successors(&self, generation: u64) -> Result<(), Violation> {
        let Some(Lease { renewed: Some(renewed), is_ending, .. }) = self.leases.get(&generation) else { return Ok(()) };
        let valid_until = if *is_ending { *renewed } else { *renewed + self.ttl };
        let mut later = self.leases.range(generation + 1..).filter(|(later, _)| self.are_rivals(**later, generation));
        match later.find(|(_, later)| later.granted < valid_until) {
            Some((later, _)) => {
                fail(ViolationKind::Twice, format!("generations {generation} and {later} hold the lease at once"))
            }
            None => Ok(()),
        }
    }
}
