//! The model of the quotas of a bucket: it never has more, nothing is refused while there is room, and it tells its usage.
//!
//! Changes are concurrent, so the model keeps the least and the most that the bucket can have.

use std::collections::BTreeMap;

use super::fail;
use crate::violation::{Violation, ViolationKind};

/// Streams and stored bytes.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct Usage {
    pub(crate) streams: i64,
    pub(crate) bytes: i64,
}

impl Usage {
    fn add(&mut self, other: Usage, sign: i64) {
        self.streams += sign * other.streams;
        self.bytes += sign * other.bytes;
    }
}

/// What a request does to the usage.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Change {
    Take(Usage),
    Free(Usage),
}

/// The outcome of a request.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Decision {
    Applied,
    /// Refused with `quota_exceeded`.
    Exceeded,
    /// Refused for another reason.
    NotApplied,
    /// It may be applied at any later time.
    Unknown,
}

/// What a bucket has told.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Reading {
    pub(crate) usage: Usage,
    /// The total of its requests.
    pub(crate) requests: u64,
}

/// The bounds of a reading in flight. Groups answer at different times, so every concurrent change widens them.
#[derive(Debug)]
struct Bounds {
    least: Usage,
    most: Usage,
    requests_min: u64,
}

/// The quotas and the usage of a bucket.
#[derive(Debug, Default)]
pub(crate) struct Quota {
    limit: Usage,
    least: Usage,
    most: Usage,
    /// The request of each client, and the most that the bucket can have had since it was sent, including the request.
    in_flight: BTreeMap<usize, (Change, Usage)>,
    readings: BTreeMap<usize, Bounds>,
    requests_sent: u64,
    requests_told: u64,
}

impl Quota {
    pub(crate) fn new(limit: Usage) -> Quota {
        Quota { limit, ..Quota::default() }
    }

    /// A client asks for the usage.
    pub(crate) fn asked(&mut self, client: usize) {
        self.readings.insert(client, Bounds { least: self.least, most: self.most, requests_min: self.requests_told });
    }

    pub(crate) fn told(&mut self, client: usize, Reading { usage, requests }: Reading) -> Result<(), Violation> {
        let bounds = self.readings.remove(&client).expect("the client has asked");
        let Bounds { least, most, requests_min } = bounds;
        self.requests_told = self.requests_told.max(requests);

        if !(least.streams..=most.streams).contains(&usage.streams)
            || !(least.bytes..=most.bytes).contains(&usage.bytes)
        {
            return fail(ViolationKind::Unexpected, format!("the bucket tells {usage:?}, outside of {bounds:?}"));
        }
        if !(requests_min..=self.requests_sent).contains(&requests) {
            let sent = self.requests_sent;
            return fail(ViolationKind::Unexpected, format!("{requests} requests of {sent}, after {requests_min}"));
        }
        Ok(())
    }

    pub(crate) fn sent(&mut self, client: usize, change: Change) {
        self.requests_sent += 1;
        match change {
            Change::Take(usage) => {
                self.most.add(usage, 1);
                self.readings.values_mut().for_each(|bounds| bounds.most.add(usage, 1));
            }
            Change::Free(usage) => {
                self.least.add(usage, -1);
                self.readings.values_mut().for_each(|bounds| bounds.least.add(usage, -1));
            }
        }

        self.in_flight.insert(client, (change, self.most));
        for (_, peak) in self.in_flight.values_mut() {
            *peak = Usage { streams: peak.streams.max(self.most.streams), bytes: peak.bytes.max(self.most.bytes) };
        }
    }

    pub(crate) fn decided(&mut self, client: usize, decision: Decision) -> Result<(), Violation> {
        let (change, peak) = self.in_flight.remove(&client).expect("the request was sent");
        match (change, decision) {
            (_, Decision::Unknown) => {}
            (Change::Take(usage), Decision::Applied) => self.least.add(usage, 1),
            (Change::Take(usage), Decision::Exceeded | Decision::NotApplied) => self.most.add(usage, -1),
            (Change::Free(usage), Decision::Applied) => self.most.add(usage, -1),
            (Change::Free(usage), Decision::Exceeded | Decision::NotApplied) => self.least.add(usage, 1),
        }
        let Quota { limit, least, .. } = *self;
        let may_exceed = match change {
            Change::Take(usage) => {
                usage.streams > 0 && peak.streams > limit.streams || usage.bytes > 0 && peak.bytes > limit.bytes
            }
            Change::Free(_) => false,
        };
        if decision == Decision::Exceeded && !may_exceed {
            return fail(
                ViolationKind::Unexpected,
                format!("{change:?} is refused, but leads to at most {peak:?} of {limit:?}"),
            );
        }
        if least.streams > limit.streams || least.bytes > limit.bytes {
            return fail(ViolationKind::Unexpected, format!("the bucket has at least {least:?} of {limit:?}"));
        }
        Ok(())
    }
}
