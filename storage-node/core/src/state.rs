//! The state of a group. Dispatches each command to the file of its verb, and owns what all verbs share:
//! finding, adding, ending and removing streams.

use std::borrow::Cow;
use std::collections::{BTreeMap, VecDeque};
use std::io;
use std::ops::Bound;
use std::sync::Arc;

use ursula_common::cluster::Cluster;
use ursula_common::limits::SEARCHED_STREAMS_MAX;
use ursula_common::verb::{BucketChange, BucketSettings, ForkRef, Op, Reply, Traffic};
use ursula_common::{
    BucketName, Error, GroupId, Millis, Offset, SagaId, SessionId, Stamp, StreamId, StreamKey, StreamName,
};

use crate::append::Author;
use crate::content_types::ContentTypes;
use crate::import::{self, Import};
use crate::indexes::StoredOrders;
use crate::maintenance::{self, Maintenance};
use crate::offload::{self, Packs};
use crate::pack_metadata::PackNotes;
use crate::purge::{self, ErasedNames, GroupPurge, Purges};
use crate::quota::pool::{self, Pools};
use crate::quota::share::{self, Counting, Shares};
use crate::quota::usage::Usage;
use crate::saga::{self, Saga, Sagas};
use crate::session::Sessions;
use crate::skew::{self, Skew};
use crate::soft_delete::{self, SoftDeletedIndex};
use crate::stream::{ForkId, Presence, Stream};
use crate::streams::Streams;
use crate::timer_order::TimerOrder;
use crate::{
    Answer, Command, Effect, SharedMap, StreamEvent, append, attributes, bucket, cluster, create, expire, fork,
    garbage, migrate, publish, retention, timer, traffic, trim, writes,
};

/// Largest number of data groups in a cluster.
pub(crate) const DATA_GROUPS_MAX: u32 = 1 << 16;

/// The replicated state of one group: its streams, or in the meta group the list of buckets and the cluster. A clone
/// shares the streams until they change.
#[derive(Debug, Clone)]
pub struct State {
    pub(crate) group: GroupId,
    pub(crate) data_groups: u32,
    pub(crate) now: Millis,
    pub(crate) skew: Skew,
    /// The stamp of the last creation or append.
    pub(crate) last_stamp: Stamp,
    pub(crate) next_stream: u64,
    /// Number of streams, including hidden ones that only forks need.
    pub(crate) stream_count: usize,
    pub(crate) buckets: SharedMap<BucketName, Bucket>,
    pub(crate) streams: Streams,
    pub(crate) stored: StoredOrders,
    /// Recently removed buckets, by the order of the step that removed each: a delayed older step must not
    /// bring one back.
    pub(crate) dropped_buckets: BTreeMap<u64, BucketName>,
    /// Live streams that expire, or that hold records that expire, by a time that is never later than the true
    /// deadline. Only changed ones: see `indexes.rs`.
    pub(crate) deadlines: SharedMap<(Millis, StreamId), StreamKey>,
    pub(crate) timers: TimerOrder,
    /// References that forks released, oldest first: a delayed request must not take one again.
    pub(crate) released_forks: Arc<VecDeque<ForkId>>,
    pub(crate) sessions: Sessions,
    pub(crate) sagas: Sagas,
    pub(crate) content_types: ContentTypes,
    /// Nodes and the placement of groups, once the cluster is formed; only in the meta group. Shared with
    /// readers.
    pub(crate) cluster: Option<Arc<Cluster>>,
    /// Packs, and what waits to be offloaded; `None` until offload is enabled.
    pub(crate) packs: Option<Box<Packs>>,
    /// The import of another cluster's streams, running or ended.
    pub(crate) import: Option<Box<Import>>,
    /// See [`Op::EvictProducers`].
    pub(crate) evicts_producers: bool,
    /// Which streams count in quotas.
    pub(crate) counting: Counting,
    /// Whether buckets can have settings other than the acknowledgement; only in the meta group. See
    /// [`Op::EnableBucketSettings`].
    pub(crate) bucket_settings_enabled: bool,
    /// Whether every node knows streams with several snapshots; only in the meta group.
    pub(crate) max_snapshots_enabled: bool,
    /// See [`Op::StopWrites`].
    pub(crate) writes_stopped: bool,
    /// See [`Op::BeginLevelFive`].
    pub(crate) has_level_five: bool,
    pub(crate) kept: SoftDeletedIndex,
    /// Only in the meta group.
    pub(crate) purges: Purges,
    /// The first and the last number of each range of [held](Purges::held) requests.
    pub(crate) held_requests: Arc<Vec<(Millis, Millis)>>,
    /// Only in the meta group.
    pub(crate) erased_names: ErasedNames,
    /// Only outside the meta group.
    pub(crate) purge: GroupPurge,
    /// Only in the decoded metadata of a pack.
    pub(crate) pack_notes: PackNotes,
    pub(crate) maintenance: Maintenance,
    /// See [`State::with_page_streams`]. Not replicated.
    pub(crate) page_streams: usize,
}

/// A bucket, without its streams.
#[derive(Debug, Clone, Default)]
pub(crate) struct Bucket {
    /// A saga creates or removes the bucket; only in the meta group.
    pub(crate) busy: bool,
    /// The order of the step that created the bucket; only outside the meta group.
    pub(crate) order: u64,
    /// Outside the meta group without limits and public access. `Offloaded` requires that offload is enabled.
    pub(crate) settings: BucketSettings,
    /// What this group may use of the quotas; empty in the meta group.
    pub(crate) shares: Shares,
    pub(crate) usage: Usage,
    /// What each group may use of the quotas; only in the meta group.
    pub(crate) pools: Pools,
    /// What gateways have served since that time; only in the meta group.
    pub(crate) traffic: Traffic,
    pub(crate) traffic_since: Option<Millis>,
}

/// The session and sequence number of the op that waits for a saga.
pub(crate) type Caller = Option<(SessionId, u64)>;

impl State {
    /// An empty group of a cluster with data groups `1..=data_groups`. Group 0 is the meta group and owns the
    /// list of buckets. Every group starts with the default bucket.
    ///
    /// # Panics
    /// If `data_groups` is 0 or above 65,536.
    pub fn new(group: GroupId, data_groups: u32) -> State {
        assert!((1..=DATA_GROUPS_MAX).contains(&data_groups), "between 1 and {DATA_GROUPS_MAX} groups for streams");
        State {
            group,
            data_groups,
            now: Millis::default(),
            skew: Skew::default(),
            last_stamp: Stamp::default(),
            next_stream: 1,
            stream_count: 0,
            buckets: SharedMap::from_iter([(BucketName::default_bucket(), Bucket::default())]),
            dropped_buckets: BTreeMap::new(),
            deadlines: SharedMap::default(),
            timers: TimerOrder::default(),
            streams: Streams::default(),
            stored: StoredOrders::default(),
            released_forks: Arc::default(),
            sessions: Sessions::default(),
            sagas: Sagas::default(),
            content_types: ContentTypes::default(),
            cluster: None,
            packs: None,
            import: None,
            evicts_producers: false,
            counting: Counting::default(),
            bucket_settings_enabled: false,
            max_snapshots_enabled: false,
            writes_stopped: false,
            has_level_five: false,
            kept: SoftDeletedIndex::default(),
            purges: Purges::default(),
            held_requests: Arc::default(),
            erased_names: ErasedNames::default(),
            purge: GroupPurge::default(),
            pack_notes: PackNotes::default(),
            maintenance: Maintenance::default(),
            page_streams: SEARCHED_STREAMS_MAX,
        }
    }

    /// Sets the id of the group's first stream. For a group whose state does not outlive its process: the next
    /// process must not reuse the ids and offsets that clients and caches remember. The earlier ids count as
    /// removed streams.
    #[must_use]
    pub fn with_first_stream(mut self, first: StreamId) -> State {
        self.next_stream = self.next_stream.max(first.0);
        self
    }

    /// Decides a command. The result depends on the state and the command alone.
    ///
    /// # Errors
    /// If a table cannot be read or written. The state and the effects are then wrong, and must be discarded.
    #[inline]
    pub fn apply(&mut self, command: Command, effects: &mut Vec<Effect>) -> io::Result<Answer> {
        let answer = self.decide_once(command, effects);
        self.check_reads()?;
        Ok(answer)
    }

    /// Decides a command, unless its session already has an answer.
    fn decide_once(&mut self, command: Command, effects: &mut Vec<Effect>) -> Answer {
        if command.at > self.now {
            self.sessions.advance(command.at.since(self.now));
            self.now = command.at;
        }

        let Some(origin) = command.origin else { return self.decide(command.op, None, effects) };
        if let Some(answer) = self.sessions.admit(&origin, self.now) {
            return answer;
        }
        let answer = self.decide(command.op, Some((origin.session, origin.seq)), effects);
        self.sessions.record(&origin, &answer);
        answer
    }

    fn decide(&mut self, op: Op, caller: Caller, effects: &mut Vec<Effect>) -> Answer {
        let meta = self.group == GroupId::META;
        let outcome = match op {
            _ if self.writes_stopped && writes::is_write(&op) => Err(Error::WritesStopped),
            Op::CreateBucket(name, ack) if meta => {
                return bucket::create(self, name, ack, BucketChange::default(), caller, effects);
            }
            Op::ConfigureBucket(configure) if meta => return bucket::configure(self, configure, caller, effects),
            Op::AskAllotment(ask) if meta => return pool::ask(self, ask, effects),
            Op::EnableBucketSettings if meta => Ok(migrate::enable_bucket_settings(self)),
            Op::EnableMaxSnapshots if meta => Ok(migrate::enable_max_snapshots(self)),
            Op::DeleteBucket(name) if meta => return bucket::delete(self, name, caller, effects),
            Op::CountTraffic(counted) if meta => Ok(traffic::count(self, counted)),
            Op::Cluster(op) if meta => cluster::apply(self, *op),
            Op::RequestPurge if meta => Ok(purge::request(self, None)),
            Op::RequestErasure(erased) if meta => Ok(purge::request(self, Some(erased))),
            Op::MarkErasure(mark) if !meta => Ok(purge::mark_erasure(self, mark)),
            Op::Garbage(step) => garbage::step(self, step),
            Op::Purge(step) => purge::step(self, step),
            Op::RecordClock(clock) => Ok(skew::record(self, clock)),
            Op::Maintenance(streams) => maintenance::step(self, streams),
            Op::BeginLevelFive => Ok(fork::begin_level_five(self)),
            _ if self.is_importing() && !import::is_allowed_during_import(&op) => Err(Error::Restoring),
            Op::StopWrites => Ok(writes::set_stopped(self, true)),
            Op::ResumeWrites => Ok(writes::set_stopped(self, false)),
            Op::OffloadAll => writes::offload_all(self),
            Op::SagaStep(step) => saga::step(self, step, effects),
            Op::Expire => expire::expire(self, effects),
            Op::EnableOffload => offload::enable(self),
            Op::EnablePackTimes => migrate::enable_pack_times(self),
            Op::CommitPack(commit) => offload::commit(self, *commit, effects),
            Op::MergePacks(merge) => offload::merge(self, *merge, offload::REPLACED_MAX),
            Op::MergePacksKeepingMore(merge) => offload::merge(self, *merge, offload::REPLACED_MORE_MAX),
            Op::ConfirmDeleted(gone) => offload::confirm_deleted(self, &gone),
            _ if meta => Err(Error::Malformed),
            Op::EvictProducers => Ok(migrate::enable_eviction(self)),
            Op::ExemptInternalStreams => Ok(migrate::exempt_internal_streams(self)),
            Op::BeginImport(run) => import::begin(self, run),
            Op::Import(more) => import::import(self, *more),
            Op::EndImport(end) => import::end(self, end),
            Op::Create(create) => return create::create(self, create, caller, effects),
            Op::Append(append) => append::append(self, append, Author::Client, effects),
            Op::ChangeTimer(change) => timer::change(self, *change, effects),
            Op::FireTimer(fire) => timer::fire(self, fire, effects),
            Op::PatchAttributes(patch) => attributes::patch(self, &patch, effects),
            Op::Delete(key) => expire::delete(self, &key, effects),
            Op::Undelete(stream) => soft_delete::undelete(self, &stream, effects),
            Op::Erase(stream) => soft_delete::erase(self, &stream, effects),
            Op::EraseUnchanged(erase) => soft_delete::erase_unchanged(self, &erase, effects),
            Op::Touch(key) => expire::touch(self, &key, effects),
            Op::Trim(trim) => trim::trim(self, trim, effects),
            Op::ChangeRetention(change) => retention::change(self, &change, effects),
            Op::PublishSnapshot(publish) => publish::publish(self, publish, effects),
            Op::RemoveSnapshot(remove) => publish::remove(self, remove, effects),
            Op::AcquireFork(acquire) => fork::acquire(self, acquire, effects),
            Op::ReleaseFork(fork_ref) => fork::release(self, fork_ref, effects),
            Op::InstallBucket(step) => bucket::install(self, step, false),
            Op::InstallLimitedBucket(step) => bucket::install(self, step, true),
            Op::CollectAllotment(collect) => share::collect(self, collect, effects),
            Op::SetAllotment(set) => share::set(self, set),
            Op::RefuseForQuota(quota) => Err(quota.exceeded()),
            Op::DropBucket(step) => bucket::drop(self, step, effects),
            Op::CreateBucket(..)
            | Op::ConfigureBucket(_)
            | Op::EnableBucketSettings
            | Op::EnableMaxSnapshots
            | Op::AskAllotment(_)
            | Op::DeleteBucket(_)
            | Op::CountTraffic(_)
            | Op::RequestPurge
            | Op::RequestErasure(_)
            | Op::MarkErasure(_)
            | Op::Cluster(_) => Err(Error::Malformed),
        };
        Answer::Done(outcome)
    }

    /// The stream of this name, live or hidden.
    pub(crate) fn stream(&self, key: &StreamKey) -> Option<Cow<'_, Stream>> {
        self.streams.get(key)
    }

    /// All streams with their names.
    pub(crate) fn all_streams(&self) -> impl Iterator<Item = (StreamKey, Cow<'_, Stream>)> {
        self.buckets.keys().flat_map(|bucket| {
            self.streams
                .all(bucket, Bound::Unbounded)
                .map(|(name, stream)| (StreamKey { bucket: bucket.clone(), name }, stream))
        })
    }

    /// The streams in memory that tables may lack. Without tables these are all.
    pub(crate) fn changed_streams(&self) -> impl Iterator<Item = (StreamKey, &Arc<Stream>)> {
        let key = |bucket: &BucketName, name: &StreamName| StreamKey { bucket: bucket.clone(), name: name.clone() };
        self.streams.changed.iter().filter_map(move |(bucket, name, slot)| Some((key(bucket, name), slot.as_ref()?)))
    }

    /// Like [`State::stream`], but mutable.
    pub(crate) fn stream_mut(&mut self, key: &StreamKey) -> Option<&mut Stream> {
        self.pull(key);
        self.streams.changed_mut(key)
    }

    /// The live stream of this name. If its time is over, the stream ends first.
    pub(crate) fn live_stream(&mut self, key: &StreamKey, effects: &mut Vec<Effect>) -> Result<&mut Stream, Error> {
        self.expire_if_due(key, effects);
        self.buckets.get(&key.bucket).ok_or(Error::BucketNotFound)?;
        self.streams.live(key)
    }

    /// Ends an expired stream, or trims the expired records of a live one. So the meaning of a command does not
    /// depend on when the sweep runs. The stream is [pulled](State::pull).
    pub(crate) fn expire_if_due(&mut self, key: &StreamKey, effects: &mut Vec<Effect>) {
        self.pull(key);
        soft_delete::catch_up(self, key);
        let Some(stream) = self.stream(key) else { return };
        if stream.due(self.now, self.skew) {
            self.end_stream(key, Presence::Expired, effects);
        } else if stream.has_expired_records(self.now) {
            trim::trim_expired(self, key, effects);
        }
    }

    /// Adds a new stream. Its bucket exists and its name is free.
    pub(crate) fn insert(&mut self, key: &StreamKey, mut stream: Stream) {
        stream.indexed = stream.due_at().unwrap_or_default();
        if let Some(packs) = &mut self.packs {
            packs.add(key, &mut stream);
        }
        self.insert_unchanged(key, stream);
    }

    /// Adds a stream that is complete, for example a decoded one.
    pub(crate) fn insert_unchanged(&mut self, key: &StreamKey, mut stream: Stream) {
        stream.content_type = self.content_types.share(stream.content_type);
        if let Some(bucket) = self.buckets.get_mut(&key.bucket) {
            bucket.shares.add(self.counting, &key.name, &stream);
            bucket.usage.add(&self.maintenance, key, &stream);
            self.kept.count += usize::from(key.name.is_soft_deleted());
            self.last_stamp = self.last_stamp.max(stream.appended);
            self.stream_count += 1;
            self.timers.pending += stream.pending_timers().len();
            self.add_changed(key, Arc::new(stream));
            // No client lists during an import, whose end catches up.
            if !self.is_importing() {
                self.streams.post(key);
            }
        }
    }

    /// Ends a live stream and its snapshots. The stream is removed, or hidden while forks need its bytes.
    pub(crate) fn end_stream(&mut self, key: &StreamKey, presence: Presence, effects: &mut Vec<Effect>) {
        self.remove_companions(key, effects);
        self.pull(key);
        timer::cancel_all(self, key);
        let Some(stream) = self.streams.changed_mut(key) else { return };
        effects.extend(Effect::event(key, stream.id, StreamEvent::Deleted(stream.show(stream.tail))));
        if !stream.has_forks() {
            return self.remove_stream(key, effects);
        }
        stream.detach(presence, self.has_level_five);
        let (id, indexed) = (stream.id, stream.indexed);
        self.deadlines.remove(&(indexed, id));
        self.mark_changed(key);
        effects.push(Effect::Detached { stream: id });
    }

    /// Removes a stream that no fork needs. A removed fork releases its source.
    pub(crate) fn remove_stream(&mut self, key: &StreamKey, effects: &mut Vec<Effect>) {
        self.remove_with_heir(key, None, effects);
    }

    /// Removes a companion of the stream that is stored under `owner`.
    pub(crate) fn remove_companion(&mut self, owner: &StreamKey, companion: &StreamKey, effects: &mut Vec<Effect>) {
        self.remove_with_heir(companion, Some(owner), effects);
    }

    fn remove_with_heir(&mut self, key: &StreamKey, heir: Option<&StreamKey>, effects: &mut Vec<Effect>) {
        self.pull(key);
        let Some(bucket) = self.buckets.get_mut(&key.bucket) else { return };
        let Some(stream) = self.streams.take(key) else { return };
        self.streams.removed.extend(self.streams.reader.is_attached().then_some((stream.id, ())));
        bucket.shares.remove(self.counting, &key.name, &stream);
        bucket.usage.remove(&self.maintenance, key, &stream);
        self.stream_count -= 1;
        self.kept.count -= usize::from(key.name.is_soft_deleted());
        self.kept.remove_sources(key, &stream);
        self.deadlines.remove(&(stream.indexed, stream.id));
        if let Some(packs) = &mut self.packs {
            packs.remove(&stream, bucket.settings.ack);
        }
        self.note_removal(key, &stream, heir);
        effects.push(Effect::Removed { stream: stream.id });
        if let Some(link) = stream.fork() {
            let fork_ref = ForkRef { source: link.source.clone(), fork: key.owner(), fork_id: stream.id };
            self.send(Saga::Release(fork_ref), effects);
        }
    }

    /// The first offset of the next stream. While every stream of this state still has its name, no name was used
    /// twice, and the offset is 0. Afterwards a client may hold offsets of a removed stream with the same name,
    /// so each stream gets offsets in a number range of its own. Ranges repeat only after all of them were
    /// used.
    pub(crate) fn first_offset(&self) -> Offset {
        let all_there = self.next_stream - 1 == (self.stream_count - self.kept.count) as u64;
        if all_there { Offset::ZERO } else { Offset::first_of(1 + self.next_stream % (Offset::NUMBERS - 1)) }
    }

    /// The id of the next stream. All earlier ones are lower.
    pub fn next_stream_id(&self) -> StreamId {
        StreamId(self.next_stream)
    }

    /// A stream id that this group never used before.
    pub(crate) fn new_stream_id(&mut self) -> StreamId {
        let id = StreamId(self.next_stream);
        self.next_stream += 1;
        id
    }

    /// Starts a saga and sends its first messages.
    pub(crate) fn send(&mut self, saga: Saga, effects: &mut Vec<Effect>) -> SagaId {
        let id = self.sagas.start(saga);
        self.mark_group_changed();
        effects.extend(self.sagas.messages(id).map(Effect::Send));
        id
    }

    /// Reports the outcome of a saga to the op that waits for it.
    pub(crate) fn finish_saga(
        &mut self,
        saga: SagaId,
        caller: Caller,
        outcome: Result<Reply, Error>,
        effects: &mut Vec<Effect>,
    ) {
        if let Some(caller) = caller {
            self.sessions.resolve(caller, saga, &outcome);
        }
        effects.push(Effect::Finished { saga, outcome });
    }
}
