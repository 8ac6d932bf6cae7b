//! Decodes records into a state. Checks everything, so that the verbs can rely on the result.

use std::io;
use std::sync::Arc;

use ursula_common::cluster::Cluster;
use ursula_common::packs::PackRef;
use ursula_common::verb::{
    Ack, BucketLimits, BucketSettings, ClusterQuota, ForkLink, ImportRun, Lifetime, Producer, Retention, SnapshotInfo,
};
use ursula_common::{
    Attributes, BucketName, Check, ContentType, FeatureLevel, Former, GroupId, Inherited, Lineage, Millis, Offset,
    PackSet, SagaId, SessionId, Stamp, StreamId, StreamKey, StreamName, wire,
};

use super::quota;
use super::record::{self, Kind};
use crate::garbage::TrimBound;
use crate::import::Import;
use crate::migrate;
use crate::offload::{Packs, Queued, StreamOffload};
use crate::retained::{BOUNDARIES_MAX, Boundary, Retained};
use crate::saga::{BucketSaga, ForkSaga, Phase, Saga};
use crate::session::Session;
use crate::skew::Skew;
use crate::state::{Bucket, Caller, DATA_GROUPS_MAX};
use crate::stream::{ForkId, ForkStart, Life, Presence, ProducerState, Stream};
use crate::stream_snapshots::{PublishedSnapshot, RETIRED_MAX, StreamSnapshots};
use crate::{Answer, CodecError, Deletion, Replaced, SharedMap, State, cluster};

/// A state that grows record by record.
pub(super) struct Decoder {
    state: State,
    /// The bucket of the streams that follow.
    bucket: Option<BucketName>,
}

impl Decoder {
    pub(super) fn new(head: record::Head, prepare: impl FnOnce(State) -> State) -> Result<Decoder, CodecError> {
        check((1..=DATA_GROUPS_MAX).contains(&head.data_groups))?;
        // Far below the numbers where counters could overflow.
        check(head.next_stream >= 1 && head.next_stream.max(head.last_saga) < 1 << 62)?;
        let mut state = prepare(State::new(GroupId(head.group), head.data_groups));
        state.buckets = SharedMap::default();
        state.now = Millis(head.now);
        state.skew = Skew { ms: head.skew_ms, since: Millis(head.skew_since) };
        state.last_stamp = Stamp(head.last_stamp);
        state.next_stream = head.next_stream;
        state.sagas.last = head.last_saga;
        state.evicts_producers = head.evicts_producers;
        state.bucket_settings_enabled = head.bucket_settings_enabled;
        state.max_snapshots_enabled = head.max_snapshots_enabled;
        state.counting.exempts_internal = head.exempts_internal_streams;
        state.writes_stopped = head.writes_stopped;
        state.has_level_five = head.has_level_five;
        state.pack_notes.is_final = head.is_final_pack;
        Ok(Decoder { state, bucket: None })
    }

    pub(super) fn add(&mut self, kind: Kind) -> Result<(), CodecError> {
        let state = &mut self.state;
        match kind {
            Kind::Bucket(bucket) => self.add_bucket(bucket)?,
            Kind::Stream(stream) => self.add_stream(stream)?,
            Kind::Session(session) => {
                let (id, session) = session_in(session)?;
                state.sessions.insert(id, session);
            }
            Kind::Saga(saga) => {
                let id = SagaId(saga.id);
                check(id.0 <= state.sagas.last && !state.sagas.running.contains_key(&id))?;
                state.sagas.insert(id, saga_in(saga)?);
            }
            Kind::Released(fork) => Arc::make_mut(&mut state.released_forks).push_back(fork_in(fork)?.0),
            Kind::Dropped(step) => drop(state.dropped_buckets.insert(step.order, bucket_name(&step.bucket)?)),
            Kind::Cluster(cluster) | Kind::ClusterWithLevel(cluster) => self.add_cluster(cluster)?,
            Kind::Purges(purges) => purges.add_to(state)?,
            Kind::GarbageIndex(index) => index.add_to(state)?,
            Kind::Garbage(entry) => entry.add_to(state)?,
            Kind::SameBuckets(wire::Empty {}) => state.pack_notes.omits_buckets = true,
            Kind::Summary(summary) => summary.add_to(state)?,
            Kind::Maintenance(maintenance) => {
                check(self.bucket.is_none())?;
                state.maintenance = maintenance.into_maintenance()?;
            }
            Kind::Packs(packs) => self.add_packs(&packs)?,
            Kind::Pack(pack) => {
                let pack = PackRef::try_from(pack)?;
                let packs = state.packs.as_mut().ok_or(CodecError::Damaged)?;
                check(pack.last < 1 << 62 && Arc::make_mut(&mut packs.catalogue).push(pack))?;
            }
            Kind::Removed(gone) => self.enqueue(gone.ticket, Queued::Removed(StreamId(gone.stream)))?,
            Kind::Replaced(replaced) => {
                let record::Replaced { object, at, newest } = replaced;
                let packs = state.packs.as_mut().ok_or(CodecError::Damaged)?;
                check(newest < packs.catalogue.next())?;
                Arc::make_mut(&mut packs.replaced).push_back(Replaced {
                    object: object.try_into()?,
                    at: Millis(at),
                    newest,
                });
            }
            Kind::Import(import) => {
                check(state.import.is_none())?;
                let record::Import { import, attempt, ended, packs } = import;
                let packs = packs.into_iter().map(PackRef::try_from).collect::<Result<_, _>>()?;
                state.import = Some(Box::new(Import { run: ImportRun { import, attempt }, ended, packs }));
            }
            Kind::Head(_) | Kind::End(_) => return Err(CodecError::Damaged),
        }
        Ok(())
    }

    /// See [`State::spill`].
    pub(super) fn spill(&mut self) -> io::Result<()> {
        self.state.spill()
    }

    pub(super) fn finish(self, end: record::End) -> Result<State, CodecError> {
        check(self.state.stats().streams as u64 == end.streams)?;
        Ok(self.state)
    }

    fn add_bucket(&mut self, bucket: record::Bucket) -> Result<(), CodecError> {
        let name = bucket_name(&bucket.name)?;
        let traffic = bucket.traffic.unwrap_or_default().try_into()?;
        let traffic_since = bucket.traffic_since.map(Millis);
        let record::Bucket { order, busy, ack, is_public, limits, shares, pools, keep_deleted, default_ttl, .. } =
            bucket;
        let limits = limits.map_or(Ok(BucketLimits::default()), TryInto::try_into)?;
        let settings = BucketSettings { ack: wire::decode_ack(ack)?, is_public, limits, keep_deleted, default_ttl };
        check(settings.ack == Ack::Quorum || self.state.packs.is_some())?;
        self.bucket = Some(name.clone());
        let (shares, pools) = (quota::shares_in(shares)?, quota::pools_in(pools)?);
        let is_pooled = |quota| pools.get(quota).is_some() == settings.limits.cluster_quota(quota).is_some();
        check(ClusterQuota::ALL.into_iter().all(is_pooled))?;
        let bucket = Bucket { busy, order, settings, shares, pools, traffic, traffic_since, ..Bucket::default() };
        let old = self.state.buckets.insert(name, bucket);
        check(old.is_none())
    }

    fn add_cluster(&mut self, record: wire::Cluster) -> Result<(), CodecError> {
        let cluster = Cluster::try_from(record)?;
        if cluster.feature_level > FeatureLevel::LATEST {
            return Err(CodecError::UnknownLevel(cluster.feature_level));
        }
        check(self.state.group == GroupId::META && self.state.cluster.is_none())?;
        check(cluster::is_sound(&cluster) && cluster.data_groups() == self.state.data_groups)?;
        self.state.cluster = Some(Arc::new(cluster));
        Ok(())
    }

    fn add_packs(&mut self, record: &record::Packs) -> Result<(), CodecError> {
        let record::Packs { changes, group_changed, have_times } = *record;
        check(self.state.packs.is_none() && self.bucket.is_none())?;
        check(group_changed <= changes && changes < 1 << 62)?;
        self.state.packs = Some(Box::new(Packs { changes, group_changed, have_times, ..Packs::default() }));
        Ok(())
    }

    fn enqueue(&mut self, ticket: u64, waiting: Queued) -> Result<(), CodecError> {
        let packs = self.state.packs.as_mut().ok_or(CodecError::Damaged)?;
        check((1..=packs.changes).contains(&ticket) && packs.queue.insert(ticket, waiting).is_none())
    }

    /// Notes the offload state of a stream.
    fn add_offload(&mut self, key: &StreamKey, stream: &Stream) -> Result<(), CodecError> {
        let (offload, packs) = match (&stream.offload, &mut self.state.packs) {
            (None, None) => return Ok(()),
            (None, Some(_)) if self.state.maintenance.offload_from.is_some() => return Ok(()),
            (Some(offload), Some(packs)) => (offload, packs),
            (Some(_), None) | (None, Some(_)) => return Err(CodecError::Damaged),
        };
        check(stream.own_start() <= offload.end && offload.end <= stream.tail)?;
        check(offload.changed <= packs.changes && (offload.changed == 0) == (offload.ticket == 0))?;
        check(stream.snapshots().is_none_or(|all| all.iter().all(|known| known.since <= packs.changes)))?;
        packs.bytes = packs.bytes.saturating_add(stream.not_offloaded_bytes());
        check(packs.bytes < 1 << 62)?;
        if offload.ticket == 0 { Ok(()) } else { self.enqueue(offload.ticket, Queued::Stream(key.clone())) }
    }

    fn add_stream(&mut self, record: record::Stream) -> Result<(), CodecError> {
        let bucket = self.bucket.clone().ok_or(CodecError::Damaged)?;
        let name = StreamName::parse_any(&record.name).map_err(|_| CodecError::Damaged)?;
        let key = StreamKey { bucket, name };
        check(self.state.stream(&key).is_none() && record.id < self.state.next_stream)?;
        let stream = stream_in(record)?;
        check(
            key.name.is_soft_deleted() == stream.deletion().is_some()
                && (!key.name.is_soft_deleted() || key == key.soft_deleted(stream.id)),
        )?;
        // A skew delays an absolute deadline, and packs do not have it.
        check(stream.life == Life::Until || stream.due_at().is_none_or(|due| stream.indexed <= due))?;
        check(stream.presence == Presence::Live || stream.has_forks())?;
        self.add_offload(&key, &stream)?;
        self.state.insert_unchanged(&key, stream);
        Ok(())
    }
}

pub(super) fn stream_in(record: record::Stream) -> Result<Stream, CodecError> {
    let lifetime = lifetime_in(record.lifetime)?;
    let content_type = ContentType::parse(&record.content_type);
    let mut stream = Stream::new(StreamId(record.id), content_type, lifetime, Millis(record.touched));
    if let (Life::Ttl(seconds), true) = (stream.life, record.has_default_ttl) {
        stream.life = Life::DefaultTtl(seconds);
    }
    if record.has_changed_retention {
        stream.note_changed_retention();
    }
    stream.tail = offset(record.tail)?;
    stream.indexed = Millis(record.indexed);
    stream.closed = record.closed;
    stream.created = Stamp(record.created);
    stream.appended = record.appended.map_or(Stamp::at(stream.touched), Stamp);
    stream.set_attributes(record.attributes.as_deref().map(Attributes::from_stored).transpose()?);
    stream.presence = match record.presence {
        0 => Presence::Live,
        1 => Presence::Deleted,
        2 => Presence::Expired,
        _ => return Err(CodecError::Damaged),
    };
    if let Some(seq) = record.stream_seq {
        stream.rare_mut().stream_seq = Some(seq.into());
    }
    if let Some(by) = record.closed_by {
        stream.rare_mut().closed_by = Some(Producer { id: by.id.into(), epoch: by.epoch, seq: by.seq });
    }
    for record::Producer { last, at } in record.producers {
        let new = ProducerState { id: last.id.into(), epoch: last.epoch, seq: last.seq, at: Millis(at) };
        let producers = &mut stream.rare_mut().producers;
        check(producers.last().is_none_or(|last| last.id < new.id))?;
        producers.push(new);
    }
    if let Some(link) = record.fork {
        stream.rare_mut().fork = Some(Box::new(ForkLink {
            source: link.source.try_into()?,
            source_id: StreamId(link.source_id),
            anchor: offset(link.anchor)?,
            sub_offset: link.sub_offset,
            at: offset(link.at)?,
            depth: link.depth,
        }));
    }
    if !record.former.is_empty() {
        let former: Box<[Former]> = record.former.into_iter().map(Former::try_from).collect::<Result<_, _>>()?;
        check(former.len() <= Former::MAX && former.iter().all(|former| former.tail.bytes() <= stream.tail.bytes()))?;
        stream.set_former(former);
    }
    let inherited = record.inherited.into_iter().map(Inherited::try_from).collect::<Result<Vec<_>, _>>()?;
    check(Check(record.check) <= Check::MAX)?;
    stream.set_lineage(Lineage::new(Check(record.check), inherited));
    if let Some(at) = record.deleted_at {
        stream.set_deletion(Some(Deletion { at: Millis(at), kept_until: Millis(record.kept_until) }));
    }
    if let Some(timers) = record.timers {
        stream.set_timers(timers.into_timers()?);
        let is_open = stream.presence == Presence::Live && !stream.closed && stream.deletion().is_none();
        check(is_open || stream.pending_timers().is_empty())?;
    }
    for fork in record.forks {
        let (id, start) = fork_in(fork)?;
        stream.rare_mut().forks.insert(id, start);
    }
    if let Some(retained) = record.retained {
        add_retained(&mut stream, retained)?;
    }
    add_snapshots(&mut stream, record.snapshots)?;
    if let Some(record::StreamOffload { end, pack, ticket, changed, recorded, footprint }) = record.offload {
        let footprint = PackSet::decode(&footprint).ok_or(CodecError::Damaged)?;
        let footprint = recorded.then(|| Arc::new(footprint));
        stream.offload = Some(Box::new(StreamOffload { end: offset(end)?, pack, ticket, changed, footprint }));
    }
    Ok(stream)
}

/// The retention of the stream is already decoded.
fn add_snapshots(stream: &mut Stream, records: Vec<record::Snapshot>) -> Result<(), CodecError> {
    let Some(last) = records.len().checked_sub(1) else { return Ok(()) };
    let retention = stream.retention();
    check(last < retention.snapshots() + RETIRED_MAX && records.is_sorted_by_key(|snapshot| snapshot.at))?;
    let mut all = Vec::with_capacity(records.len());
    for (place, record) in records.into_iter().enumerate() {
        let record::Snapshot { at, upload, content_type, bytes, digest, since, is_retired } = record;
        let (at, content_type) = (offset(at)?, ContentType::parse(&content_type));
        check(at.first() == stream.tail.first() && at <= stream.tail)?;
        let digest = digest.try_into().map_err(|_| CodecError::Damaged)?;
        let info = SnapshotInfo { at, upload, content_type, bytes, digest };
        let is_retired = if retention.max_snapshots.is_some() { is_retired } else { place < last };
        all.push(PublishedSnapshot { info, since, is_retired });
    }
    let snapshots = StreamSnapshots::new(all).ok_or(CodecError::Damaged)?;
    check(snapshots.visible().count() <= retention.snapshots())?;
    stream.rare_mut().snapshots = Some(Box::new(snapshots));
    Ok(())
}

/// The forks of the stream are already decoded.
fn add_retained(stream: &mut Stream, record: record::Retained) -> Result<(), CodecError> {
    let record::Retained { earliest, retention, run_at, run_time, ends, mut times, packed_floor, .. } = record;
    let retention: Retention = retention.unwrap_or_default().try_into()?;
    let earliest = offset(earliest)?;
    check(earliest.first() == stream.tail.first() && earliest <= stream.tail)?;
    check(ends.len() == times.len() && ends.len() <= BOUNDARIES_MAX && run_at <= stream.tail.0)?;
    check(ends.is_sorted_by(|a, b| a < b))?;
    migrate::order_mark_times(&mut times);
    check(ends.iter().all(|at| (earliest.0 + 1..=stream.tail.0).contains(at)))?;
    let needed = stream.rare.iter().flat_map(|rare| rare.forks.values()).filter_map(ForkStart::needs);
    let mut retained = Retained::new(earliest, retention, needed);
    retained.run = Boundary { at: Offset(run_at), time: Millis(run_time) };
    retained.boundaries =
        ends.into_iter().zip(times).map(|(at, time)| Boundary { at: Offset(at), time: Millis(time) }).collect();
    retained.packed_floor = offset(packed_floor)?;
    retained.trim_bound =
        TrimBound { pack: record.bound_pack, next: (offset(record.next_bound_at)?, record.next_bound_pack) };
    stream.rare_mut().retained = Some(Box::new(retained));
    check(stream.retained().is_none_or(|retained| retained.packed_floor <= stream.floor()))
}

fn lifetime_in(lifetime: Option<wire::Lifetime>) -> Result<Lifetime, CodecError> {
    let Some(wire::Lifetime { ttl_seconds, expires_at, expires_at_ms, no_default: _ }) = lifetime else {
        return Ok(Lifetime::Forever);
    };
    match (ttl_seconds, expires_at) {
        (Some(seconds), None) => Ok(Lifetime::Ttl(seconds)),
        (None, Some(text)) => Ok(Lifetime::ExpiresAt { text: text.into(), at: Millis(expires_at_ms) }),
        _ => Err(CodecError::Damaged),
    }
}

fn fork_in(fork: record::Fork) -> Result<(ForkId, ForkStart), CodecError> {
    let (anchor, at) = (offset(fork.anchor)?, offset(fork.at)?);
    let from = Offset(fork.from).max(at.first());
    check(from <= anchor && anchor <= at)?;
    let start = ForkStart { anchor, at, from };
    Ok(((fork.key.try_into()?, StreamId(fork.id)), start))
}

fn session_in(record: record::Session) -> Result<(SessionId, Session), CodecError> {
    let mut session = Session { floor: record.floor, last: Millis(record.last), results: Default::default() };
    for result in record.results {
        let answer = match (result.outcome, result.pending) {
            (Some(outcome), None) => Answer::Done(outcome.try_into()?),
            (None, Some(saga)) => Answer::Pending(SagaId(saga)),
            _ => return Err(CodecError::Damaged),
        };
        session.results.insert(result.seq, answer);
    }
    Ok((SessionId(record.id), session))
}

fn saga_in(record: record::Saga) -> Result<Saga, CodecError> {
    let caller: Caller = record.caller.map(|caller| (SessionId(caller.session), caller.seq));
    if let Some(collect) = record.collect {
        return quota::collect_saga_in(collect, caller).map(Saga::Collect);
    }
    Ok(match (record.fork, record.release, record.bucket) {
        (Some(fork), None, None) => {
            let create = ursula_common::verb::Create::try_from(fork.create)?;
            check(create.fork.is_some())?;
            Saga::Fork(Box::new(ForkSaga { create, id: StreamId(fork.fork_id), caller }))
        }
        (None, Some(fork_ref), None) => Saga::Release(fork_ref.try_into()?),
        (None, None, Some(bucket)) => {
            let phase = match bucket.phase {
                0 => Phase::Create,
                1 => Phase::Remove,
                2 => Phase::Restore,
                3 => Phase::Change,
                _ => return Err(CodecError::Damaged),
            };
            check(!bucket.waiting.is_empty())?;
            check(bucket.waiting.iter().all(|group| (1..=DATA_GROUPS_MAX).contains(group)))?;
            let waiting = bucket.waiting.into_iter().map(GroupId).collect();
            let record::BucketSaga { order, refused, is_limited, keep_deleted, default_ttl, .. } = bucket;
            let (ack, bucket) = (wire::decode_ack(bucket.ack)?, bucket_name(&bucket.bucket)?);
            Saga::Bucket(BucketSaga {
                bucket,
                ack,
                keep_deleted,
                default_ttl,
                is_limited,
                phase,
                order,
                waiting,
                refused,
                caller,
            })
        }
        _ => return Err(CodecError::Damaged),
    })
}

fn bucket_name(name: &str) -> Result<BucketName, CodecError> {
    BucketName::parse(name).map_err(|_| CodecError::Damaged)
}

fn offset(at: u64) -> Result<Offset, CodecError> {
    check(at <= Offset::MAX.0)?;
    Ok(Offset(at))
}

fn check(good: bool) -> Result<(), CodecError> {
    if good { Ok(()) } else { Err(CodecError::Damaged) }
}
