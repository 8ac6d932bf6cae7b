//! Buckets: the meta group owns the list and updates the other groups, with one saga for each change.
//!
//! Steps carry an order, because a delayed step may arrive after later ones.

use std::collections::BTreeSet;
use std::ops::Bound;

use ursula_common::verb::{Ack, BucketChange, BucketSettings, BucketStep, ClusterQuota, ConfigureBucket, Reply};
use ursula_common::{BucketName, Error, GroupId, SagaId, StreamKey};

use crate::quota::pool::{self, Pools};
use crate::quota::share::{Share, Shares};
use crate::saga::{BucketSaga, Phase, Saga};
use crate::state::{Bucket, Caller};
use crate::stream::Presence;
use crate::{Answer, Effect, State, offload, soft_delete};

/// Largest number of removed buckets that a group remembers.
pub(crate) const DROPPED_MAX: usize = 1024;

/// Creates a bucket with these settings, and defaults for the others (meta group). An existing bucket must have
/// these settings, and may have any others.
pub(crate) fn create(
    state: &mut State,
    name: BucketName,
    ack: Ack,
    change: BucketChange,
    caller: Caller,
    effects: &mut Vec<Effect>,
) -> Answer {
    let has_settings = |known: &BucketSettings| known.ack == ack && known.changed(change) == *known;
    match state.buckets.get(&name) {
        Some(bucket) if bucket.busy => Answer::Done(Err(Error::BucketBusy)),
        Some(bucket) if !has_settings(&bucket.settings) => Answer::Done(Err(Error::BucketExists)),
        Some(_) => Answer::Done(Ok(Reply::Bucket(false))),
        // Offload is enabled once the store has answered. The leader has checked that a store is configured.
        None if ack == Ack::Offloaded && state.packs.is_none() => Answer::Done(Err(Error::StoreUnavailable)),
        None => start(state, name, BucketSettings::new(ack).changed(change), Phase::Create, caller, effects),
    }
}

/// Creates a bucket with settings, or changes those of a bucket (meta group).
pub(crate) fn configure(
    state: &mut State,
    configure: ConfigureBucket,
    caller: Caller,
    effects: &mut Vec<Effect>,
) -> Answer {
    let ConfigureBucket { bucket: name, create: ack, change } = configure;
    if !state.bucket_settings_enabled {
        return Answer::Done(Err(Error::UpgradePending));
    }
    if let Some(ack) = ack {
        return create(state, name, ack, change, caller, effects);
    }
    let (has_room, groups) = (state.sagas.has_room(0), state.all_groups());
    let Some(bucket) = state.buckets.get_mut(&name) else { return Answer::Done(Err(Error::BucketNotFound)) };
    let settings = bucket.settings.changed(change);
    let is_changed = |quota: &ClusterQuota| change.names(*quota) && settings.limits.cluster_quota(*quota).is_some();
    let quotas: Vec<ClusterQuota> = ClusterQuota::ALL.into_iter().filter(is_changed).collect();
    if bucket.busy {
        return Answer::Done(Err(Error::BucketBusy));
    }
    let concerns_groups = change.keep_deleted.is_some() || change.default_ttl.is_some();
    if (!quotas.is_empty() || concerns_groups) && !has_room {
        return Answer::Done(Err(Error::Overloaded));
    }
    bucket.settings = settings;
    bucket.pools.follow(&settings.limits, &groups);
    state.mark_group_changed();
    // The caller waits for the quotas if they change, too.
    let counts = pool::change(state, name.clone(), &quotas, caller, effects);
    let caller = caller.filter(|_| counts.is_none());
    let tells = concerns_groups.then(|| send_steps(state, name, Phase::Change, caller, effects));
    match counts.or(tells) {
        Some(saga) => Answer::Pending(saga),
        None => Answer::Done(Ok(Reply::BucketSettings(settings))),
    }
}

/// Removes a bucket (meta group).
pub(crate) fn delete(state: &mut State, name: BucketName, caller: Caller, effects: &mut Vec<Effect>) -> Answer {
    match state.buckets.get(&name) {
        _ if name == BucketName::default_bucket() => Answer::Done(Err(Error::BucketProtected)),
        None => Answer::Done(Err(Error::BucketNotFound)),
        Some(bucket) if bucket.busy => Answer::Done(Err(Error::BucketBusy)),
        Some(bucket) => start(state, name, bucket.settings, Phase::Remove, caller, effects),
    }
}

fn start(
    state: &mut State,
    bucket: BucketName,
    settings: BucketSettings,
    phase: Phase,
    caller: Caller,
    effects: &mut Vec<Effect>,
) -> Answer {
    if !state.sagas.has_room(0) {
        return Answer::Done(Err(Error::Overloaded));
    }
    let known = state.buckets.get_or_insert_with(&bucket, Bucket::default);
    (known.busy, known.settings) = (true, settings);
    // The groups of a new bucket need not count.
    known.pools.follow(&settings.limits, &BTreeSet::new());
    Answer::Pending(send_steps(state, bucket, phase, caller, effects))
}

/// Starts a saga that sends a bucket, as the meta group has it, to all groups.
fn send_steps(
    state: &mut State,
    bucket: BucketName,
    phase: Phase,
    caller: Caller,
    effects: &mut Vec<Effect>,
) -> SagaId {
    let known = state.buckets.get(&bucket);
    let is_limited = known.is_some_and(|known| known.pools != Pools::default());
    let BucketSettings { ack, keep_deleted, default_ttl, .. } = known.map(|known| known.settings).unwrap_or_default();
    let (waiting, order) = (state.all_groups(), state.sagas.new_number());
    let saga = BucketSaga {
        bucket,
        ack,
        keep_deleted,
        default_ttl,
        is_limited,
        phase,
        order,
        waiting,
        refused: false,
        caller,
    };
    state.send(Saga::Bucket(saga), effects)
}

impl State {
    /// All groups that hold streams.
    pub(crate) fn all_groups(&self) -> BTreeSet<GroupId> {
        (1..=self.data_groups).map(GroupId).collect()
    }
}

/// Handles the answer of a group to a step (meta group).
pub(crate) fn on_group_reply(
    state: &mut State,
    id: SagaId,
    message: u32,
    outcome: Result<Reply, Error>,
    effects: &mut Vec<Effect>,
) {
    let Some(Saga::Bucket(saga)) = state.sagas.running.get_mut(&id) else { return };
    let Some(group) = saga.awaited(message) else { return };
    match outcome {
        Ok(_) => {}
        Err(Error::BucketNotEmpty) if saga.phase == Phase::Remove => saga.refused = true,
        // A bucket must not exist in some groups only: the message is repeated until the group has applied it.
        Err(_) => return,
    }
    saga.waiting.remove(&group);
    if !saga.waiting.is_empty() {
        return;
    }
    let Some(Saga::Bucket(saga)) = state.sagas.end(id) else { return };
    let outcome = match saga.phase {
        Phase::Create => Ok(Reply::Bucket(true)),
        Phase::Remove if saga.refused => return restore(state, id, saga, effects),
        Phase::Remove => Ok(Reply::Done),
        Phase::Restore => Err(Error::BucketNotEmpty),
        Phase::Change => {
            let settings = state.buckets.get(&saga.bucket).map(|bucket| Reply::BucketSettings(bucket.settings));
            return state.finish_saga(id, saga.caller, settings.ok_or(Error::BucketNotFound), effects);
        }
    };
    if saga.phase == Phase::Remove {
        state.buckets.remove(&saga.bucket);
    } else if let Some(bucket) = state.buckets.get_mut(&saga.bucket) {
        bucket.busy = false;
    }
    state.finish_saga(id, saga.caller, outcome, effects);
}

/// A group holds streams, so the bucket comes back in those that have dropped it. All groups get the step: a
/// delayed copy of the earlier step is then too old everywhere.
fn restore(state: &mut State, id: SagaId, saga: BucketSaga, effects: &mut Vec<Effect>) {
    let (waiting, order) = (state.all_groups(), state.sagas.new_number());
    state.sagas.insert(id, Saga::Bucket(BucketSaga { phase: Phase::Restore, order, waiting, ..saga }));
    effects.extend(state.sagas.messages(id).map(Effect::Send));
}

/// Creates a bucket in this group, or updates its settings. A bucket with `ack=offloaded` enables offload.
pub(crate) fn install(state: &mut State, step: BucketStep, is_limited: bool) -> Result<Reply, Error> {
    let late = state.dropped_buckets.range(step.order..).any(|(_, bucket)| *bucket == step.bucket);
    if late {
        return Ok(Reply::Done);
    }
    // If the bucket has only one quota, the other share is removed when it would refuse something.
    let share = is_limited.then(|| Share::closed(step.order, 0));
    let new = || Bucket { shares: Shares { streams: share, bytes: share }, ..Bucket::default() };
    let bucket = state.buckets.get_or_insert_with(&step.bucket, new);
    if bucket.order < step.order {
        (bucket.order, bucket.settings.ack) = (step.order, step.ack);
        bucket.settings.default_ttl = step.default_ttl;
        let before = std::mem::replace(&mut bucket.settings.keep_deleted, step.keep_deleted);
        if before != step.keep_deleted {
            soft_delete::reschedule(state, &step.bucket, before, step.keep_deleted);
        }
    }
    state.mark_group_changed();
    if step.ack == Ack::Offloaded { offload::enable(state) } else { Ok(Reply::Done) }
}

/// Removes a bucket from this group unless it holds streams.
pub(crate) fn drop(state: &mut State, step: BucketStep, effects: &mut Vec<Effect>) -> Result<Reply, Error> {
    let BucketStep { bucket: name, order, .. } = step;
    if name == BucketName::default_bucket() {
        return Err(Error::BucketProtected);
    }
    if let Some(bucket) = state.buckets.get(&name) {
        if bucket.order >= order {
            return Ok(Reply::Done);
        }
        // The job may end its soft-deleted streams: the meta group asks again.
        if state.maintenance.reschedules.contains_key(&name) {
            return Err(Error::Overloaded);
        }
        // A walk would pass the tombstones of all its streams.
        let is_empty = state.maintenance.has_counted_all(&name) && bucket.usage.records == 0;
        if !is_empty {
            expire_due_streams(state, &name, effects)?;
        }
        state.buckets.remove(&name);
    }
    if let Some(index) = state.garbage_index_mut() {
        index.note_deleted_bucket(&name);
    }
    state.dropped_buckets.insert(order, name);
    if state.dropped_buckets.len() > DROPPED_MAX {
        state.dropped_buckets.pop_first();
    }
    state.mark_group_changed();
    Ok(Reply::Done)
}

/// Ends the expired streams of a bucket. `Ok` if the bucket is empty then.
fn expire_due_streams(state: &mut State, name: &BucketName, effects: &mut Vec<Effect>) -> Result<(), Error> {
    let (now, skew) = (state.now, state.skew);
    // Companions end with their stream.
    let streams = state.streams.all(name, Bound::Unbounded).filter(|(name, _)| !name.is_companion());
    let due = streams.take_while(|(_, stream)| stream.due(now, skew)).take(state.expire_streams_max());
    let due: Vec<_> = due.map(|(stream, _)| stream).collect();
    for stream in due {
        state.end_stream(&StreamKey { bucket: name.clone(), name: stream }, Presence::Expired, effects);
    }
    match state.streams.all(name, Bound::Unbounded).next() {
        None => Ok(()),
        // One command may not be enough: the meta group asks again.
        Some((_, stream)) if stream.due(now, skew) => Err(Error::Overloaded),
        Some(_) => Err(Error::BucketNotEmpty),
    }
}
