//! The share of a group in a quota: its allotment, and what its streams use. Every change of a stream's size passes
//! here, and costs one branch in a bucket without quotas.

use std::ops::Bound;

use ursula_common::verb::{Allotment, AskAllotment, ClusterQuota, CollectAllotment, Op, Reply, SetAllotment};
use ursula_common::{BucketName, Error, InternalKind, StreamName};

use super::PerQuota;
use crate::stream::Stream;
use crate::stream_timers::StreamTimers;
use crate::streams::Streams;
use crate::{Effect, State, View, append, expire, timer};

/// The shares of a group in the quotas of a bucket; `None` without the quota.
pub(crate) type Shares = PerQuota<Option<Share>>;

/// The allotment of one group, and its use. `used` never exceeds `allotted`, except within a command.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Share {
    /// The order of the last allotment.
    pub(crate) order: u64,
    pub(crate) allotted: u64,
    pub(crate) used: u64,
    /// Whether streams can use again what others release. Not after a collection: the meta group may have given it to
    /// another group.
    pub(crate) is_reusable: bool,
}

/// Which streams count in the quotas of a group.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct Counting {
    /// See [`Op::ExemptInternalStreams`]. Before that op, internal streams count like others.
    pub(crate) exempts_internal: bool,
}

impl Counting {
    /// Whether a stream counts. Uploads of snapshots are no streams for clients. A subscription counts as a stream and a module
    /// with its bytes, because a client can create any number of them; nothing that the server writes by itself counts.
    pub(crate) fn counts(self, quota: ClusterQuota, name: &StreamName) -> bool {
        let kind = if self.exempts_internal { InternalKind::of(name) } else { None };
        match quota {
            ClusterQuota::Streams => matches!(kind, None | Some(InternalKind::Subscription)) && !name.is_companion(),
            ClusterQuota::Bytes => matches!(kind, None | Some(InternalKind::FoldModule)),
        }
    }

    /// The quota usage of a stream with this name and this size in bytes.
    fn amount(self, quota: ClusterQuota, name: &StreamName, bytes: u64) -> u64 {
        match quota {
            _ if !self.counts(quota, name) => 0,
            ClusterQuota::Streams => 1,
            ClusterQuota::Bytes => bytes,
        }
    }

    /// The same for a stored stream. Bytes count for as long as readers or forks need them, where they were appended.
    pub(super) fn size(self, quota: ClusterQuota, name: &StreamName, stream: &Stream) -> u64 {
        let timer_bytes = stream.timers().map_or(0, StreamTimers::body_bytes);
        self.amount(quota, name, stream.tail.0 - stream.floor().0 + timer_bytes)
    }

    /// How much of a quota the streams of a bucket use in this group.
    pub(crate) fn used(self, quota: ClusterQuota, streams: &Streams, bucket: &BucketName) -> u64 {
        streams
            .all(bucket, Bound::Unbounded)
            .fold(0, |used: u64, (name, stream)| used.saturating_add(self.size(quota, &name, &stream)))
    }
}

/// What an op lacks that would otherwise be accepted.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct MissingAllotment {
    /// The bucket.
    pub bucket: BucketName,
    /// The quota of which the group has used its allotment.
    pub quota: ClusterQuota,
    /// How much of it the op would use.
    pub amount: u64,
}

impl Share {
    /// A share that allows nothing new until the next allotment.
    pub(crate) fn closed(order: u64, used: u64) -> Share {
        Share { order, allotted: used, used, is_reusable: false }
    }

    fn unused(&self) -> u64 {
        self.allotted.saturating_sub(self.used)
    }

    pub(crate) fn release(&mut self, amount: u64) {
        self.used = self.used.saturating_sub(amount);
        if !self.is_reusable {
            self.allotted = self.allotted.saturating_sub(amount).max(self.used);
        }
    }

    fn allotment(&self) -> Allotment {
        Allotment { order: self.order, amount: Some(self.allotted) }
    }
}

impl Shares {
    /// Forgets all streams.
    pub(crate) fn clear(&mut self) {
        for quota in ClusterQuota::ALL {
            if let Some(share) = self.get_mut(quota) {
                share.used = 0;
            }
        }
    }

    /// Accepts streams that came without a check.
    pub(crate) fn cover(&mut self) {
        for quota in ClusterQuota::ALL {
            if let Some(share) = self.get_mut(quota) {
                share.allotted = share.allotted.max(share.used);
            }
        }
    }

    /// Counts a new stream.
    pub(crate) fn add(&mut self, counting: Counting, name: &StreamName, stream: &Stream) {
        for quota in ClusterQuota::ALL {
            if let Some(share) = self.get_mut(quota) {
                share.used = share.used.saturating_add(counting.size(quota, name, stream));
            }
        }
    }

    /// Counts the bytes of an append.
    pub(crate) fn add_bytes(&mut self, bytes: u64) {
        if let Some(share) = &mut self.bytes {
            share.used = share.used.saturating_add(bytes);
        }
    }

    /// Counts a removed stream.
    pub(crate) fn remove(&mut self, counting: Counting, name: &StreamName, stream: &Stream) {
        for quota in ClusterQuota::ALL {
            if let Some(share) = self.get_mut(quota) {
                share.release(counting.size(quota, name, stream));
            }
        }
    }

    /// Counts trimmed bytes.
    pub(crate) fn remove_bytes(&mut self, counting: Counting, name: &StreamName, bytes: u64) {
        if let Some(share) = &mut self.bytes {
            share.release(counting.amount(ClusterQuota::Bytes, name, bytes));
        }
    }

    /// The first quota of which this group may not use as much as a new stream needs, and how much that is.
    fn lacked_by(&self, counting: Counting, name: &StreamName, bytes: u64) -> Option<(ClusterQuota, u64)> {
        let needed =
            [ClusterQuota::Streams, ClusterQuota::Bytes].map(|quota| (quota, counting.amount(quota, name, bytes)));
        needed.into_iter().find(|(quota, amount)| self.lacks(*quota, *amount))
    }

    /// Whether this group may not use as much more of a quota.
    pub(crate) fn lacks(&self, quota: ClusterQuota, amount: u64) -> bool {
        self.get(quota).as_ref().is_some_and(|share| share.unused() < amount)
    }

    /// Checks that this group may add a stream with this content.
    ///
    /// # Errors
    /// [`Error::QuotaPending`].
    pub(crate) fn check_new(&self, counting: Counting, name: &StreamName, bytes: usize) -> Result<(), Error> {
        self.lacked_by(counting, name, bytes as u64).map_or(Ok(()), |_| Err(Error::QuotaPending))
    }
}

impl View<'_> {
    /// What an op lacks of a quota, if it would be accepted otherwise. The leader then asks for a larger allotment
    /// instead of proposing the op.
    pub fn missing_allotment(&self, op: &Op) -> Option<MissingAllotment> {
        let key = op.stream_key()?;
        let shares = &self.buckets.get(&key.bucket)?.shares;
        let (quota, amount) = match op {
            Op::Create(create) => {
                let lacked = shares.lacked_by(self.counting, &key.name, create.body.len() as u64)?;
                let is_free = self.stream(key).is_none_or(|known| known.due(self.now, self.skew) && !known.has_forks());
                let has_owner = !key.name.is_companion() || self.info(&key.owner(), self.now).is_ok();
                (is_free && has_owner).then_some(lacked)?
            }
            Op::Append(append) => {
                let bytes = self.counting.amount(ClusterQuota::Bytes, &key.name, append.body.len() as u64);
                let lacked = shares.lacks(ClusterQuota::Bytes, bytes) && append::is_new(self, append);
                lacked.then_some((ClusterQuota::Bytes, bytes))?
            }
            Op::ChangeTimer(change) => {
                let bytes = timer::added_bytes(self, change)?;
                shares.lacks(ClusterQuota::Bytes, bytes).then_some((ClusterQuota::Bytes, bytes))?
            }
            _ => return None,
        };
        Some(MissingAllotment { bucket: key.bucket.clone(), quota, amount })
    }
}

impl State {
    /// The request for an allotment with room for this; `None` without the quota.
    pub fn ask_allotment(&self, missing: &MissingAllotment) -> Option<AskAllotment> {
        let MissingAllotment { bucket, quota, amount } = missing.clone();
        let Share { order, allotted, used, .. } = (*self.buckets.get(&bucket)?.shares.get(quota))?;
        Some(AskAllotment { bucket, quota, group: self.group, order, allotted, needed: used.saturating_add(amount) })
    }

    /// How much more of a quota this group may use; `None` without the quota.
    pub fn unused_allotment(&self, bucket: &BucketName, quota: ClusterQuota) -> Option<u64> {
        self.buckets.get(bucket)?.shares.get(quota).as_ref().map(Share::unused)
    }
}

/// Gives back what the group does not use of its allotment.
pub(crate) fn collect(state: &mut State, collect: CollectAllotment, effects: &mut Vec<Effect>) -> Result<Reply, Error> {
    let CollectAllotment { bucket, quota, order } = collect;
    // What has expired is not used. During an import nothing expires.
    if !state.is_importing() {
        expire::expire(state, effects)?;
        if may_hold_expired(state, &bucket) {
            // One command may not be enough: the meta group asks again.
            return Err(Error::Overloaded);
        }
    }
    let works_in_batches = state.works_in_batches();
    let known = state.buckets.get_mut(&bucket).ok_or(Error::BucketNotFound)?;
    let used = match known.shares.get(quota) {
        Some(share) => share.used,
        None if !works_in_batches => state.counting.used(quota, &state.streams, &bucket),
        None if state.maintenance.has_counted_all(&bucket) => *known.usage.used.get(quota),
        None => return Err(Error::Overloaded),
    };
    let share = known.shares.get_mut(quota).get_or_insert(Share::closed(0, used));
    if share.order < order {
        *share = Share::closed(order, share.used);
    }
    Ok(Reply::Allotment(share.allotment()))
}

/// Whether a collection should wait for the sweep. It does not wait while that is busy with the streams of another tenant.
fn may_hold_expired(state: &State, bucket: &BucketName) -> bool {
    let due = state.deadlines.first().filter(|((at, _), _)| *at <= state.now);
    due.is_some_and(|(_, key)| key.bucket == *bucket || !state.works_in_batches())
        || state.maintenance.reschedules.contains_key(bucket)
}

/// Takes an allotment, unless a later one is known.
pub(crate) fn set(state: &mut State, set: SetAllotment) -> Result<Reply, Error> {
    let SetAllotment { bucket, quota, allotment: Allotment { order, amount } } = set;
    let bucket = state.buckets.get_mut(&bucket).ok_or(Error::BucketNotFound)?;
    let share = bucket.shares.get_mut(quota);
    if let Some(known) = (*share).filter(|known| known.order < order) {
        let new = |amount: u64| Share { order, allotted: amount.max(known.used), used: known.used, is_reusable: true };
        *share = amount.map(new);
    }
    Ok(Reply::Done)
}
