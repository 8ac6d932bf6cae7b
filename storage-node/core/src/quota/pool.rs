//! The pool of a quota in the meta group: what each group may have of it, and the collection of unused parts.

use std::collections::{BTreeMap, BTreeSet};

use ursula_common::verb::{Allotment, AskAllotment, BucketLimits, ClusterQuota, CollectAllotment, Op, Reply};
use ursula_common::{BucketName, Error, GroupId, SagaId};

use super::PerQuota;
use crate::saga::Saga;
use crate::state::Caller;
use crate::{Answer, Destination, Effect, Message, State};

/// The pools of a bucket; `None` without the quota.
pub(crate) type Pools = PerQuota<Option<Pool>>;

/// The allotments of all groups for one quota.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Pool {
    /// Groups that may have streams from the time before the quota, and have not counted them yet.
    pub(crate) uncounted: BTreeSet<GroupId>,
    /// What groups have. Those that are missing have nothing.
    pub(crate) held: BTreeMap<GroupId, Held>,
    /// Increases with each allotment, and when groups turn out to use more or less.
    pub(crate) version: u64,
    /// The order of the running collection for a group that needs more; 0 for none.
    pub(crate) collection: u64,
}

/// The most that a group can have.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct Held {
    pub(crate) amount: u64,
    /// The order of its last known allotment.
    pub(crate) order: u64,
    /// With that, the group gave back what it did not use.
    pub(crate) is_settled: bool,
}

/// A collection of unused parts. It ends when all groups have answered.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct CollectSaga {
    pub(crate) bucket: BucketName,
    pub(crate) quota: ClusterQuota,
    /// See [`Allotment::order`].
    pub(crate) order: u64,
    /// Groups that have not answered yet; never empty.
    pub(crate) waiting: BTreeSet<GroupId>,
    /// The version of the pool at the beginning.
    pub(crate) version: u64,
    /// For a change of quotas; otherwise a group needs more.
    pub(crate) change: Option<QuotaChange>,
    pub(crate) caller: Caller,
}

/// A change of quotas that takes effect in all groups.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct QuotaChange {
    /// Some groups have not counted before.
    pub(crate) is_count: bool,
    /// The quota that follows.
    pub(crate) next: Option<ClusterQuota>,
}

impl CollectSaga {
    pub(crate) fn messages(&self, saga: SagaId) -> Vec<Message> {
        let CollectSaga { bucket, quota, order, .. } = self;
        let op = || Op::CollectAllotment(CollectAllotment { bucket: bucket.clone(), quota: *quota, order: *order });
        let message = |group: &GroupId| Message {
            saga,
            message: number(*group, *quota),
            to: Destination::Group(*group),
            op: op(),
        };
        self.waiting.iter().map(message).collect()
    }
}

/// A late answer about the other quota must have another number.
fn number(group: GroupId, quota: ClusterQuota) -> u32 {
    2 * group.0 + u32::from(quota == ClusterQuota::Bytes)
}

impl Pools {
    /// Adds and removes pools, as the limits require. Groups have to count for a new one, unless the bucket is new.
    pub(crate) fn follow(&mut self, limits: &BucketLimits, uncounted: &BTreeSet<GroupId>) {
        for quota in ClusterQuota::ALL {
            let pool = self.get_mut(quota);
            match limits.cluster_quota(quota) {
                None => *pool = None,
                Some(_) => _ = pool.get_or_insert_with(|| Pool { uncounted: uncounted.clone(), ..Pool::default() }),
            }
        }
    }
}

impl Pool {
    /// What all groups have together, at most.
    pub(crate) fn total(&self) -> u64 {
        self.held.values().fold(0, |total, held| total.saturating_add(held.amount))
    }

    fn note(&mut self, group: GroupId, held: Held) {
        let is_nothing = held.amount == 0 && held.is_settled;
        let before = if is_nothing { self.held.remove(&group) } else { self.held.insert(group, held) };
        let state = |held: Held| (held.amount, held.is_settled);
        if before.map_or((0, true), state) != state(held) {
            self.version += 1;
        }
    }

    /// A larger allotment for a group, if enough is left. It includes a part of the rest, so that a group asks rarely.
    fn allot(&mut self, ask: &AskAllotment, limit: u64, groups: u32, order: u64) -> Option<Allotment> {
        if self.uncounted.contains(&ask.group) {
            return None;
        }
        let known = self.held.get(&ask.group).copied().unwrap_or(Held { is_settled: true, ..Held::default() });
        // The group may have released something. A delayed request cannot make it seem to have less than it has.
        let has = if ask.order >= known.order { known.amount.min(ask.allotted) } else { known.amount };
        self.note(ask.group, Held { amount: has, ..known });
        let more = ask.needed.saturating_sub(has);
        // After the limit was lowered, the groups may have more than it allows.
        let rest = limit.checked_sub(self.total())?.checked_sub(more)?;
        let amount = has + more + rest / (2 * u64::from(groups));
        self.held.insert(ask.group, Held { amount, order, is_settled: false });
        self.version += 1;
        Some(Allotment { order, amount: Some(amount) })
    }

    /// Notes the answer of a group to a collection.
    fn take_back(&mut self, group: GroupId, left: Allotment) {
        if self.uncounted.remove(&group) {
            self.version += 1;
        }
        let Held { order, is_settled, .. } = self.held.get(&group).copied().unwrap_or_default();
        // Otherwise a later allotment is on its way.
        if left.order >= order {
            let is_settled = is_settled || left.order > order;
            self.note(group, Held { amount: left.amount.unwrap_or_default(), order: left.order, is_settled });
        }
    }
}

/// Answers the request of a group for a larger allotment. If too little is left, the other groups return what they do
/// not use first.
pub(crate) fn ask(state: &mut State, ask: AskAllotment, effects: &mut Vec<Effect>) -> Answer {
    let Some(bucket) = state.buckets.get_mut(&ask.bucket) else { return Answer::Done(Err(Error::BucketNotFound)) };
    let limit = bucket.settings.limits.cluster_quota(ask.quota).unwrap_or(u64::MAX);
    let order = state.sagas.new_number();
    let Some(pool) = bucket.pools.get_mut(ask.quota) else {
        return Answer::Done(Ok(Reply::Allotment(Allotment { order, amount: None })));
    };
    if let Some(allotment) = pool.allot(&ask, limit, state.data_groups, order) {
        return Answer::Done(Ok(Reply::Allotment(allotment)));
    }
    if pool.collection != 0 || !pool.uncounted.is_empty() || !state.sagas.has_room(0) {
        return Answer::Done(Err(Error::QuotaPending));
    }
    let waiting: BTreeSet<GroupId> = pool.held.keys().copied().collect();
    if waiting.is_empty() {
        return Answer::Done(Ok(Reply::QuotaLeft(limit)));
    }
    pool.collection = order;
    let (version, AskAllotment { bucket, quota, .. }) = (pool.version, ask);
    let saga = CollectSaga { bucket, quota, order, waiting, version, change: None, caller: None };
    Answer::Pending(state.send(Saga::Collect(saga), effects))
}

/// Makes changed quotas of a bucket effective: every group counts, and keeps only what it uses. Then the op is answered.
pub(crate) fn change(
    state: &mut State,
    bucket: BucketName,
    quotas: &[ClusterQuota],
    caller: Caller,
    effects: &mut Vec<Effect>,
) -> Option<SagaId> {
    let (quota, next) = (*quotas.first()?, quotas.get(1).copied());
    let saga = changing(state, bucket, quota, next, caller)?;
    Some(state.send(Saga::Collect(saga), effects))
}

fn changing(
    state: &mut State,
    bucket: BucketName,
    quota: ClusterQuota,
    next: Option<ClusterQuota>,
    caller: Caller,
) -> Option<CollectSaga> {
    let pool = state.buckets.get(&bucket)?.pools.get(quota).as_ref()?;
    let change = Some(QuotaChange { is_count: !pool.uncounted.is_empty(), next });
    let (version, order, waiting) = (pool.version, state.sagas.new_number(), state.all_groups());
    Some(CollectSaga { bucket, quota, order, waiting, version, change, caller })
}

/// Handles the answer of a group to a collection.
pub(crate) fn on_group_reply(
    state: &mut State,
    id: SagaId,
    message: u32,
    outcome: Result<Reply, Error>,
    effects: &mut Vec<Effect>,
) {
    let Some(Saga::Collect(saga)) = state.sagas.running.get_mut(&id) else { return };
    let group = GroupId(message / 2);
    let left = match outcome {
        Ok(Reply::Allotment(left)) if left.order >= saga.order => left,
        // The bucket is being removed.
        Err(Error::BucketNotFound) => Allotment { order: saga.order, amount: None },
        // The message is repeated.
        Ok(_) | Err(_) => return,
    };
    if message != number(group, saga.quota) || !saga.waiting.remove(&group) {
        return;
    }
    let is_done = saga.waiting.is_empty();
    if let Some(bucket) = state.buckets.get_mut(&saga.bucket)
        && let Some(pool) = bucket.pools.get_mut(saga.quota)
    {
        pool.take_back(group, left);
    }
    if is_done && let Some(Saga::Collect(saga)) = state.sagas.end(id) {
        finish(state, id, saga, effects);
    }
}

fn finish(state: &mut State, id: SagaId, saga: CollectSaga, effects: &mut Vec<Effect>) {
    let CollectSaga { bucket: name, quota, order, version, change, caller, .. } = saga;
    let Some(bucket) = state.buckets.get_mut(&name) else {
        return state.finish_saga(id, caller, Err(Error::BucketNotFound), effects);
    };
    let (settings, pool) = (bucket.settings, bucket.pools.get_mut(quota));
    let limit = settings.limits.cluster_quota(quota).unwrap_or(u64::MAX);
    let Some(QuotaChange { is_count, next }) = change else {
        // The quota may have been removed meanwhile, and set again.
        let left = pool.as_mut().filter(|pool| pool.collection == order).and_then(|pool| {
            pool.collection = 0;
            // Otherwise a group has used or released something meanwhile, and the request may succeed now.
            (pool.version == version).then(|| limit.saturating_sub(pool.total()))
        });
        return state.finish_saga(id, caller, left.map(Reply::QuotaLeft).ok_or(Error::QuotaPending), effects);
    };
    // Until all groups had counted, some may have got too much.
    let is_over = is_count && pool.as_ref().is_some_and(|pool| pool.total() > limit);
    let more = match (is_over, next) {
        (true, next) => changing(state, name, quota, next, caller),
        (false, Some(next)) => changing(state, name, next, None, caller),
        (false, None) => None,
    };
    match more {
        Some(more) => {
            state.sagas.insert(id, Saga::Collect(more));
            effects.extend(state.sagas.messages(id).map(Effect::Send));
        }
        None => state.finish_saga(id, caller, Ok(Reply::BucketSettings(settings)), effects),
    }
}
