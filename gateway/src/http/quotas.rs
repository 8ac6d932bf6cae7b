//! Quotas of requests, bytes of request bodies and live readers, for each bucket and each token. Each gateway counts what it
//! serves. The quotas of streams and stored bytes belong to the storage nodes.
//!
//! What has no quotas needs no lock and no memory here.

mod allowance;
mod rate;

use std::collections::HashMap;
use std::hash::{BuildHasher, RandomState};
use std::sync::{Arc, PoisonError, RwLock};
use std::time::Duration;

use axum::body::Body;
use bytes::Bytes;
use http::HeaderMap;
use http_body_util::BodyExt;
use tokio::time::Instant;
use ursula_common::BucketName;
use ursula_common::verb::BucketLimits;
use ursula_protocol::{self as protocol, Quota, QuotaOwner};
use ursula_tokens::{Token, TokenLimits};

use crate::metrics::Metrics;
use allowance::{Allowance, ReaderPermit};

/// Buckets and tokens whose quotas are in use at the same time. Beyond it another one is forgotten, and starts with whole quotas.
const ALLOWANCES_MAX: usize = 65_536;
/// Pause between two searches for allowances that are not in use.
const SWEEP_INTERVAL: Duration = Duration::from_secs(10);

/// The quotas that a gateway enforces.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Hash)]
pub(crate) struct Limits {
    requests_per_second: Option<u32>,
    bytes_per_second: Option<u64>,
    readers: Option<u32>,
}

impl From<&BucketLimits> for Limits {
    fn from(limits: &BucketLimits) -> Limits {
        let BucketLimits { requests_per_second, bytes_per_second, readers, streams: _, bytes: _ } = *limits;
        Limits { requests_per_second, bytes_per_second, readers }
    }
}

impl From<&TokenLimits> for Limits {
    fn from(limits: &TokenLimits) -> Limits {
        let TokenLimits { requests_per_second, bytes_per_second, readers } = *limits;
        Limits { requests_per_second, bytes_per_second, readers }
    }
}

/// What quotas belong to.
#[derive(Debug, Clone, Copy, Hash)]
pub(crate) enum Owner<'a> {
    Bucket(&'a BucketName),
    /// All tokens with this subject.
    Subject(&'a str),
    /// A token without a subject, by its id.
    Token(u64),
}

impl<'a> Owner<'a> {
    pub(crate) fn of(token: &'a Token) -> Owner<'a> {
        token.subject.as_deref().map_or(Owner::Token(token.id), Owner::Subject)
    }

    fn name(self) -> QuotaOwner {
        match self {
            Owner::Bucket(name) => QuotaOwner::Bucket(name.clone()),
            Owner::Subject(_) | Owner::Token(_) => QuotaOwner::Token,
        }
    }
}

/// An owner with its quotas.
pub(crate) type Limited<'a> = (Owner<'a>, Limits);

/// The use of all quotas.
pub(crate) struct Quotas {
    since: Instant,
    allowances: RwLock<Allowances>,
    hasher: RandomState,
    metrics: Arc<Metrics>,
}

#[derive(Default)]
struct Allowances {
    /// By the hash of owner and limits: other limits begin with whole quotas. A collision of two random hashes is too unlikely to
    /// matter.
    by_hash: HashMap<u64, Arc<Allowance>>,
    swept_at: Duration,
}

impl Quotas {
    pub(crate) fn new(metrics: Arc<Metrics>) -> Quotas {
        Quotas { since: Instant::now(), allowances: RwLock::default(), hasher: RandomState::new(), metrics }
    }

    /// The quotas that apply to a request of a token in a bucket; `None` if there are none.
    pub(crate) fn find(&self, token: Option<Limited<'_>>, bucket: Option<Limited<'_>>) -> Option<RequestQuotas<'_>> {
        let limited = [token, bucket].map(|limited| limited.filter(|(_, limits)| *limits != Limits::default()));
        if limited.iter().all(Option::is_none) {
            return None;
        }
        let allowances = limited.map(|limited| limited.map(|(owner, limits)| self.allowance(owner, limits)));
        Some(RequestQuotas { quotas: self, allowances })
    }

    /// Updates the metric of allowances.
    pub(crate) fn report(&self) {
        let mut allowances = self.allowances.write().unwrap_or_else(PoisonError::into_inner);
        allowances.sweep(self.since.elapsed());
        self.metrics.quotas_used.set(allowances.by_hash.len() as f64);
    }

    fn allowance(&self, owner: Owner<'_>, limits: Limits) -> Arc<Allowance> {
        let hash = self.hasher.hash_one((owner, limits));
        if let Some(known) = self.allowances.read().unwrap_or_else(PoisonError::into_inner).by_hash.get(&hash) {
            return known.clone();
        }
        let mut allowances = self.allowances.write().unwrap_or_else(PoisonError::into_inner);
        allowances.make_room(self.since.elapsed());
        let new = || Arc::new(Allowance::new(owner.name(), limits));
        allowances.by_hash.entry(hash).or_insert_with(new).clone()
    }
}

impl Allowances {
    fn make_room(&mut self, now: Duration) {
        if now >= self.swept_at + SWEEP_INTERVAL {
            self.sweep(now);
        }
        if self.by_hash.len() >= ALLOWANCES_MAX
            && let Some(any) = self.by_hash.keys().next().copied()
        {
            self.by_hash.remove(&any);
        }
    }

    /// Forgets what is not in use.
    fn sweep(&mut self, now: Duration) {
        self.swept_at = now;
        self.by_hash.retain(|_, allowance| Arc::strong_count(allowance) > 1 || !allowance.is_unused(now));
    }
}

/// The quotas that apply to one request.
pub(crate) struct RequestQuotas<'a> {
    quotas: &'a Quotas,
    /// That of the token, which is counted first: what its holder sends beyond it uses nothing of a bucket that others share.
    allowances: [Option<Arc<Allowance>>; 2],
}

/// The permits of a live reader, for as long as its response lasts.
pub(crate) type ReaderPermits = Arc<Vec<ReaderPermit>>;

impl RequestQuotas<'_> {
    /// Counts the request. `body_bytes` is the length of its body, if that is known.
    ///
    /// # Errors
    /// The quota that it exceeds.
    pub(crate) fn take(&self, body_bytes: Option<u64>, is_live: bool) -> Result<ReaderPermits, Quota> {
        let (now, mut permits) = (self.quotas.since.elapsed(), Vec::new());
        for allowance in self.allowances.iter().flatten() {
            match allowance.take(now, body_bytes, is_live) {
                Ok(permit) => permits.extend(permit),
                Err(exceeded) => {
                    self.quotas.metrics.quota_exceeded(&exceeded);
                    return Err(exceeded);
                }
            }
        }
        Ok(Arc::new(permits))
    }

    /// Counts a body of unknown length while it arrives.
    pub(crate) fn count(&self, body: Body) -> Body {
        let counting = self.allowances.iter().flatten().filter(|allowance| allowance.counts_bytes());
        let (counting, since) = (counting.cloned().collect::<Vec<_>>(), self.quotas.since);
        if counting.is_empty() {
            return body;
        }
        Body::new(body.inspect_frame(move |frame| {
            let bytes = frame.data_ref().map_or(0, Bytes::len) as u64;
            counting.iter().for_each(|allowance| allowance.add_bytes(since.elapsed(), bytes));
        }))
    }

    /// Adds the quotas to the headers of a response.
    pub(crate) fn add_to(&self, headers: &mut HeaderMap) {
        protocol::add_quotas(headers, &self.state());
    }

    /// Adds the quotas to the headers of a refusal, with `exceeded` as it was when the request was refused.
    pub(crate) fn add_exceeded_to(&self, headers: &mut HeaderMap, exceeded: &Quota) {
        let mut quotas = self.state();
        quotas.iter_mut().filter(|quota| quota.name() == exceeded.name()).for_each(|quota| *quota = exceeded.clone());
        protocol::add_quotas(headers, &quotas);
    }

    fn state(&self) -> Vec<Quota> {
        let now = self.quotas.since.elapsed();
        self.allowances.iter().flatten().flat_map(|allowance| allowance.quotas(now)).collect()
    }
}

#[cfg(test)]
mod tests;
