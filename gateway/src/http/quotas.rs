//! Quotas of requests, bytes of request bodies and live readers, for each bucket and each token. Each gateway counts what it
//! serves. The quotas of streams and stored bytes belong to the storage nodes.
//!
//! What has no quotas needs no lock and no memory here.

mod allowance;
mod rate;

use std::collections::HashMap;
use std::hash::{BuildHasher, RandomState};
use std::sync::Arc;
use std::time::Duration;

use axum::body::Body;
use bytes::Bytes;
use http::{Extensions, HeaderMap};
use http_body_util::BodyExt;
use parking_lot::RwLock;
use tokio::time::Instant;
use ursula_common::BucketName;
use ursula_common::limits::PAGE_BYTES_MAX;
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
    /// All tokens with this issuer and subject.
    Subject(Option<&'a str>, &'a str),
    /// A token without a subject, by its id.
    Token(u64),
}

impl<'a> Owner<'a> {
    pub(crate) fn of(token: &'a Token) -> Owner<'a> {
        token
            .subject
            .as_deref()
            .map_or(Owner::Token(token.id), |subject| Owner::Subject(token.issuer.as_deref(), subject))
    }

    fn name(self) -> QuotaOwner {
        match self {
            Owner::Bucket(name) => QuotaOwner::Bucket(name.clone()),
            Owner::Subject(..) | Owner::Token(_) => QuotaOwner::Token,
        }
    }
}

/// Each kind of request has the whole quotas of its owner.
#[derive(Debug, Clone, Copy, Hash)]
pub(crate) enum RequestKind {
    Ordinary,
    /// Renewals of timers. If other requests could crowd them out, the living runs of a busy tenant would look dead.
    Renewals,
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
    /// By the hash of a bucket, or of the owner and the limits of a token. A collision of two random hashes is too unlikely to
    /// matter.
    by_hash: HashMap<u64, Arc<Allowance>>,
    swept_at: Duration,
}

impl Quotas {
    pub(crate) fn new(metrics: Arc<Metrics>) -> Quotas {
        Quotas { since: Instant::now(), allowances: RwLock::default(), hasher: RandomState::new(), metrics }
    }

    /// The quotas that apply to a request of a token in a bucket; `None` if there are none.
    pub(crate) fn find(
        &self,
        kind: RequestKind,
        token: Option<Limited<'_>>,
        bucket: Option<Limited<'_>>,
    ) -> Option<RequestQuotas> {
        let limited = [token, bucket].map(|limited| limited.filter(|(_, limits)| *limits != Limits::default()));
        if limited.iter().all(Option::is_none) {
            return None;
        }
        let allowances = limited.map(|limited| limited.map(|(owner, limits)| self.allowance(kind, owner, limits)));
        Some(RequestQuotas { since: self.since, metrics: self.metrics.clone(), allowances })
    }

    /// Updates the metric of allowances.
    pub(crate) fn report(&self) {
        let mut allowances = self.allowances.write();
        allowances.sweep(self.since.elapsed());
        self.metrics.quotas_used.set(allowances.by_hash.len() as f64);
    }

    fn allowance(&self, kind: RequestKind, owner: Owner<'_>, limits: Limits) -> Arc<Allowance> {
        let hash = self.hasher.hash_one((kind, owner, (!matches!(owner, Owner::Bucket(_))).then_some(limits)));
        let current = |all: &Allowances| all.by_hash.get(&hash).filter(|known| known.limits == limits).cloned();
        if let Some(known) = current(&self.allowances.read()) {
            return known;
        }
        let mut allowances = self.allowances.write();
        allowances.make_room(self.since.elapsed());
        current(&allowances).unwrap_or_else(|| {
            let before = allowances.by_hash.get(&hash).map(|before| &**before);
            let new = Arc::new(Allowance::new(owner.name(), limits, before));
            allowances.by_hash.insert(hash, new.clone());
            new
        })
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
#[derive(Clone)]
pub(crate) struct RequestQuotas {
    since: Instant,
    metrics: Arc<Metrics>,
    /// That of the token, which is counted first: what its holder sends beyond it uses nothing of a bucket that others share.
    allowances: [Option<Arc<Allowance>>; 2],
}

/// The permits of a live reader, for as long as its response lasts.
pub(crate) type ReaderPermits = Arc<Vec<ReaderPermit>>;

impl RequestQuotas {
    /// Counts the request, but not its body: see [`count_bytes`].
    ///
    /// # Errors
    /// The quota that it exceeds.
    pub(crate) fn take(&self, has_body: bool, is_live: bool) -> Result<ReaderPermits, Quota> {
        let (now, mut permits) = (self.since.elapsed(), Vec::new());
        for allowance in self.allowances.iter().flatten() {
            match allowance.take(now, has_body, is_live) {
                Ok(permit) => permits.extend(permit),
                Err(exceeded) => {
                    self.metrics.quota_exceeded(&exceeded);
                    return Err(exceeded);
                }
            }
        }
        Ok(Arc::new(permits))
    }

    /// Counts further requests and bytes, also beyond the quotas. Later requests wait for them.
    pub(crate) fn owe(&self, requests: u64, bytes: u64) {
        for allowance in self.allowances.iter().flatten() {
            allowance.add_requests(self.since.elapsed(), requests);
            allowance.add_bytes(self.since.elapsed(), bytes);
        }
    }

    /// Takes back bytes of the body that [`count_bytes`] has counted.
    pub(crate) fn refund_bytes(&self, bytes: u64) {
        self.allowances.iter().flatten().for_each(|allowance| allowance.refund_bytes(self.since.elapsed(), bytes));
    }

    /// Lets [`count_bytes`] and [`count_scan`] find the quotas in the extensions of the request.
    pub(crate) fn attach_to(&self, request: &mut Extensions) {
        request.insert(self.clone());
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
        let now = self.since.elapsed();
        self.allowances.iter().flatten().flat_map(|allowance| allowance.quotas(now)).collect()
    }
}

/// Counts the decoded body of a request while it arrives. Bytes that a client only announces cost nothing.
pub(crate) fn count_bytes(request: &Extensions, body: Body) -> Body {
    let counts_bytes =
        |quotas: &&RequestQuotas| quotas.allowances.iter().flatten().any(|allowance| allowance.counts_bytes());
    let Some(RequestQuotas { since, allowances, .. }) = request.get().filter(counts_bytes).cloned() else {
        return body;
    };
    Body::new(body.inspect_frame(move |frame| {
        let bytes = frame.data_ref().map_or(0, Bytes::len) as u64;
        allowances.iter().flatten().for_each(|allowance| allowance.add_bytes(since.elapsed(), bytes));
    }))
}

/// Counts the pages that a request has scanned as further requests: a client that read them itself would send as many.
pub(crate) fn count_scan(quotas: Option<&RequestQuotas>, bytes: usize) {
    quotas.iter().for_each(|quotas| quotas.owe((bytes / PAGE_BYTES_MAX) as u64, 0));
}

#[cfg(test)]
mod tests;
