//! The quotas of one bucket or token, and what is used of them.

use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use ursula_protocol::{Quota, QuotaOwner, QuotaUnit};

use super::Limits;
use super::rate::Rate;

/// When a refused reader should try again. Nothing says when another reader will leave.
const READER_WAIT: Duration = Duration::from_secs(5);

/// The rate limits and the count of live readers of one bucket or token.
pub(super) struct Allowance {
    owner: QuotaOwner,
    pub(super) limits: Limits,
    requests: Option<Rate>,
    bytes: Option<Rate>,
    readers: Option<Readers>,
}

impl Allowance {
    /// An allowance of whose rates nothing is used. The live readers of the one `before` it still count.
    pub(super) fn new(owner: QuotaOwner, limits: Limits, before: Option<&Allowance>) -> Allowance {
        let open = before.and_then(|before| before.readers.as_ref()).map(|readers| readers.open.clone());
        Allowance {
            owner,
            limits,
            requests: limits.requests_per_second.map(|max| Rate::new(max.into())),
            bytes: limits.bytes_per_second.map(Rate::new),
            readers: limits.readers.map(|max| Readers { max, open: open.unwrap_or_default() }),
        }
    }

    /// Counts a request, and takes the permit of a live reader. `now` is the time since the start of the gateway.
    /// [`Allowance::add_bytes`] counts its body.
    ///
    /// # Errors
    /// The quota of which nothing is left.
    pub(super) fn take(
        self: &Arc<Self>,
        now: Duration,
        has_body: bool,
        is_live: bool,
    ) -> Result<Option<ReaderPermit>, Quota> {
        if let Some(rate) = &self.requests
            && !rate.take(now, 1)
        {
            return Err(self.quota(QuotaUnit::Requests, rate.state(now)));
        }
        if let Some(rate) = &self.bytes
            && has_body
            && !rate.take(now, 0)
        {
            return Err(self.quota(QuotaUnit::Bytes, rate.state(now)));
        }
        match &self.readers {
            Some(readers) if is_live => match readers.enter() {
                true => Ok(Some(ReaderPermit(self.clone()))),
                false => Err(self.quota(QuotaUnit::Readers, readers.state())),
            },
            _ => Ok(None),
        }
    }

    /// Whether bodies are counted.
    pub(super) fn counts_bytes(&self) -> bool {
        self.bytes.is_some()
    }

    /// Counts a part of a body that has arrived.
    pub(super) fn add_bytes(&self, now: Duration, bytes: u64) {
        if let Some(rate) = &self.bytes {
            rate.add(now, bytes);
        }
    }

    /// Takes back bytes that were counted.
    pub(super) fn refund_bytes(&self, now: Duration, bytes: u64) {
        if let Some(rate) = &self.bytes {
            rate.refund(now, bytes);
        }
    }

    /// Counts work that was done as requests.
    pub(super) fn add_requests(&self, now: Duration, requests: u64) {
        if let Some(rate) = &self.requests {
            rate.add(now, requests);
        }
    }

    /// Each quota, and what is left of it.
    pub(super) fn quotas(&self, now: Duration) -> impl Iterator<Item = Quota> {
        let requests = self.requests.as_ref().map(|rate| self.quota(QuotaUnit::Requests, rate.state(now)));
        let bytes = self.bytes.as_ref().map(|rate| self.quota(QuotaUnit::Bytes, rate.state(now)));
        let readers = self.readers.as_ref().map(|readers| self.quota(QuotaUnit::Readers, readers.state()));
        [requests, bytes, readers].into_iter().flatten()
    }

    /// Whether nothing is used of any quota.
    pub(super) fn is_unused(&self, now: Duration) -> bool {
        self.quotas(now).all(|quota| quota.left == quota.max)
    }

    fn quota(&self, unit: QuotaUnit, (max, left, wait): (u64, u64, Duration)) -> Quota {
        Quota { owner: self.owner.clone(), unit, max, left, wait }
    }
}

/// A quota of live readers.
struct Readers {
    max: u32,
    open: Arc<AtomicU32>,
}

impl Readers {
    /// Counts another reader. Returns `false` if the quota is used up.
    fn enter(&self) -> bool {
        let another = |open: u32| (open < self.max).then(|| open + 1);
        self.open.try_update(Ordering::Relaxed, Ordering::Relaxed, another).is_ok()
    }

    /// The quota, the free permits, and how long to wait for one.
    fn state(&self) -> (u64, u64, Duration) {
        let left = self.max.saturating_sub(self.open.load(Ordering::Relaxed));
        (self.max.into(), left.into(), if left == 0 { READER_WAIT } else { Duration::ZERO })
    }
}

/// Permits one live reader. Dropping it permits another one.
pub(crate) struct ReaderPermit(Arc<Allowance>);

impl Drop for ReaderPermit {
    fn drop(&mut self) {
        if let Some(readers) = &self.0.readers {
            readers.open.fetch_sub(1, Ordering::Relaxed);
        }
    }
}
