//! Encodes the state as records.

use std::collections::BTreeMap;
use std::ops::Bound;

use ursula_common::verb::{BucketLimits, BucketSettings, Lifetime, Producer, Retention, SnapshotInfo};
use ursula_common::{BucketName, FeatureLevel, GroupId, PackSet, StreamId, StreamKey, wire};

use super::record::{self, Kind};
use super::{garbage, quota};
use crate::import::Import;
use crate::offload::{Packs, Queued};
use crate::retained::Retained;
use crate::saga::{Phase, Saga};
use crate::session::Session;
use crate::state::{Bucket, Caller};
use crate::stream::{ForkId, ForkStart, Life, Presence, Stream};
use crate::stream_snapshots::PublishedSnapshot;
use crate::{Answer, PackPlan, PlannedStream, Replaced, State, fork as forks};

/// All records of a state, in the order of the format.
pub(super) fn records(state: &State) -> impl Iterator<Item = Kind> {
    let buckets = state.buckets.iter().flat_map(|(name, known)| {
        let streams =
            state.streams.all(name, Bound::Unbounded).map(|(name, known)| Kind::Stream(stream(name.as_str(), &known)));
        std::iter::once(bucket(name, known)).chain(streams)
    });
    around(state, buckets)
}

/// The same with a summary instead of the streams.
pub(super) fn head_records(state: &State) -> impl Iterator<Item = Kind> {
    let buckets = state.buckets.iter().map(|(name, known)| bucket(name, known));
    around(state, buckets.chain([Kind::Summary(record::Summary::of(state))]))
}

fn around(state: &State, buckets: impl Iterator<Item = Kind>) -> impl Iterator<Item = Kind> {
    std::iter::once(head(state, state.pack_notes.is_final))
        .chain(record::Maintenance::of(&state.maintenance).map(Kind::Maintenance))
        .chain(state.packs.iter().flat_map(|known| packs(known)))
        .chain(state.garbage_index().into_iter().flat_map(garbage::records))
        .chain(state.pack_notes.omits_buckets.then_some(Kind::SameBuckets(wire::Empty {})))
        .chain(buckets)
        .chain(others(state, true))
        .chain(record::Purges::of(state).map(Kind::Purges))
        .chain(state.import.iter().map(|known| import(known)))
        .chain(std::iter::once(end(state.stats().streams)))
}

/// The records of a pack's metadata: only the streams that are whole in the pack, as they are once it is
/// committed.
pub(super) fn pack_records<'a>(
    state: &'a State,
    plan: &'a PackPlan,
    omits_buckets: bool,
) -> impl Iterator<Item = Kind> + 'a {
    let mut whole: Vec<_> = plan.streams.iter().filter(|planned| planned.whole).collect();
    whole.sort_unstable_by(|a, b| a.key.cmp(&b.key));
    let count = whole.len();

    // Without an index of garbage, a merge drops the streams of buckets that its last pack lacks.
    let has_all = state.garbage_index().is_none() || (state.group == GroupId::META && !omits_buckets);
    let mut names: Vec<&BucketName> = match has_all {
        true => state.buckets.keys().collect(),
        false => whole.iter().map(|planned| &planned.key.bucket).collect(),
    };
    names.dedup();

    let mut whole = whole.into_iter().peekable();
    let listed = names.into_iter().filter_map(|name| Some((name, state.buckets.get(name)?)));
    let buckets = listed.flat_map(move |(name, known)| {
        let here = std::iter::from_fn(|| whole.next_if(|planned| planned.key.bucket == *name));
        let streams = here.filter_map(|planned| packed(state, planned, plan.pack));
        std::iter::once(bucket(name, known)).chain(streams).collect::<Vec<_>>()
    });
    let removed = plan.removed.iter().map(|gone| removed(gone.ticket, gone.stream));

    std::iter::once(head(state, state.is_final_pack(plan)))
        .chain(std::iter::once(Kind::Packs(record::Packs { changes: plan.as_of, ..record::Packs::default() })))
        .chain(removed)
        .chain(omits_buckets.then_some(Kind::SameBuckets(wire::Empty {})))
        .chain(buckets)
        .chain(others(state, false))
        .chain(std::iter::once(end(count)))
}

/// The records of streams as packs have them, without any other state of their group.
pub(super) fn stream_records(
    group: GroupId,
    data_groups: u32,
    next_stream: StreamId,
    streams: &BTreeMap<&StreamKey, &Stream>,
    unfinished_copy: Option<u64>,
) -> impl Iterator<Item = Kind> {
    let head = record::Head { group: group.0, data_groups, next_stream: next_stream.0, ..record::Head::default() };
    let mut last = None;
    let records = streams.iter().flat_map(move |(key, known)| {
        let is_next = last.replace(&key.bucket) != Some(&key.bucket);
        let of_bucket = is_next.then(|| bucket(&key.bucket, &Bucket::default()));
        of_bucket.into_iter().chain(std::iter::once(Kind::Stream(stream(key.name.as_str(), known))))
    });
    std::iter::once(Kind::Head(head))
        .chain(std::iter::once(Kind::Packs(record::Packs::default())))
        .chain(records)
        .chain(unfinished_copy.map(|import| Kind::Import(record::Import { import, ..record::Import::default() })))
        .chain(std::iter::once(end(streams.len())))
}

fn import(import: &Import) -> Kind {
    Kind::Import(record::Import {
        import: import.run.import,
        attempt: import.run.attempt,
        ended: import.ended,
        packs: import.packs.iter().map(|pack| (*pack).into()).collect(),
    })
}

fn head(state: &State, is_final_pack: bool) -> Kind {
    Kind::Head(record::Head {
        group: state.group.0,
        data_groups: state.data_groups,
        now: state.now.0,
        next_stream: state.next_stream,
        last_saga: state.sagas.last,
        evicts_producers: state.evicts_producers,
        bucket_settings_enabled: state.bucket_settings_enabled,
        max_snapshots_enabled: state.max_snapshots_enabled,
        exempts_internal_streams: state.counting.exempts_internal,
        writes_stopped: state.writes_stopped,
        last_stamp: state.last_stamp.0,
        skew_ms: state.skew.ms,
        skew_since: state.skew.since.0,
        is_final_pack,
        has_level_five: state.has_level_five,
    })
}

fn packs(packs: &Packs) -> impl Iterator<Item = Kind> {
    let Packs { changes, group_changed, have_times, .. } = *packs;
    let removed = packs.queue.iter().filter_map(|(ticket, waiting)| match waiting {
        Queued::Removed(stream) => Some(removed(*ticket, *stream)),
        // The record of the stream has its ticket.
        Queued::Stream(_) => None,
    });
    std::iter::once(Kind::Packs(record::Packs { changes, group_changed, have_times }))
        .chain(packs.catalogue.iter().map(|object| Kind::Pack((*object).into())))
        .chain(removed)
        .chain(packs.replaced.iter().map(|known| Kind::Replaced(replaced(known))))
}

fn removed(ticket: u64, stream: StreamId) -> Kind {
    Kind::Removed(record::Removed { ticket, stream: stream.0 })
}

fn replaced(replaced: &Replaced) -> record::Replaced {
    let Replaced { object, at, newest } = *replaced;
    record::Replaced { object: object.into(), at: at.0, newest }
}

fn bucket(name: &BucketName, bucket: &Bucket) -> Kind {
    let Bucket { busy, order, settings, shares, usage: _, pools, traffic, traffic_since } = bucket;
    let BucketSettings { ack, is_public, limits, keep_deleted, default_ttl } = settings;
    Kind::Bucket(record::Bucket {
        name: name.to_string(),
        order: *order,
        busy: *busy,
        ack: wire::encode_ack(*ack),
        is_public: *is_public,
        limits: (*limits != BucketLimits::default()).then(|| (*limits).into()),
        shares: quota::shares(shares),
        pools: quota::pools(pools),
        keep_deleted: *keep_deleted,
        default_ttl: *default_ttl,
        traffic: traffic_since.map(|_| (*traffic).into()),
        traffic_since: traffic_since.map(|since| since.0),
    })
}

/// Records that do not belong to one stream. Packs get none about forks: see [`State::drop_fork_names`].
fn others(state: &State, with_forks: bool) -> impl Iterator<Item = Kind> {
    // No restore continues a session. Packs keep them only for as long as they keep all buckets.
    let with_sessions = with_forks || state.garbage_index().is_none();
    let sessions = state.sessions.known.iter().filter(move |_| with_sessions);
    let sessions = sessions.map(|(id, known)| Kind::Session(session(id.0, known)));
    let is_wanted = move |running: &Saga| with_forks || matches!(running, Saga::Bucket(_) | Saga::Collect(_));
    let sagas = state.sagas.running.iter().filter(move |(_, running)| is_wanted(running));
    let sagas = sagas.map(|(id, running)| Kind::Saga(saga(id.0, running)));
    let released = state.released_forks.iter().filter(move |_| with_forks).map(|id| Kind::Released(fork(id, None)));
    let dropped = state.dropped_buckets.iter().map(|(order, bucket)| {
        Kind::Dropped(wire::BucketStep { bucket: bucket.to_string(), order: *order, ..Default::default() })
    });
    let cluster = state.cluster.iter().map(|cluster| match cluster.feature_level {
        FeatureLevel::NONE => Kind::Cluster((&**cluster).into()),
        _ => Kind::ClusterWithLevel((&**cluster).into()),
    });
    sessions.chain(sagas).chain(released).chain(dropped).chain(cluster)
}

fn end(streams: usize) -> Kind {
    Kind::End(record::End { streams: streams as u64 })
}

/// The record of a stream that is whole in a pack.
fn packed(state: &State, planned: &PlannedStream, pack: u64) -> Option<Kind> {
    let known = &*state.stream(&planned.key)?;
    let pack = if planned.start < planned.end { pack } else { planned.prev };
    let offload =
        record::StreamOffload { end: planned.end.0, pack, recorded: true, ..record::StreamOffload::default() };
    let mut record = record::Stream { offload: Some(offload), ..stream(planned.key.name.as_str(), known) };
    record.forks = anonymous_forks(known);
    record.snapshots.iter_mut().for_each(|named| named.since = 0);
    Some(Kind::Stream(record))
}

fn anonymous_forks(stream: &Stream) -> Vec<record::Fork> {
    let all = stream.rare.iter().flat_map(|rare| &rare.forks);
    all.map(|(id, start)| fork(&forks::anonymous(id), Some(start))).collect()
}

pub(super) fn stream(name: &str, stream: &Stream) -> record::Stream {
    let mut out = record::Stream {
        name: name.to_string(),
        id: stream.id.0,
        tail: stream.tail.0,
        check: stream.check.0,
        touched: stream.touched.0,
        created: stream.created.0,
        appended: Some(stream.appended.0),
        attributes: stream.attributes().map(|attributes| attributes.as_str().to_owned()),
        indexed: stream.indexed.0,
        content_type: stream.content_type.to_string(),
        lifetime: lifetime(stream.lifetime()),
        has_changed_retention: stream.has_changed_retention(),
        has_default_ttl: matches!(stream.life, Life::DefaultTtl(_)),
        closed: stream.closed,
        presence: match stream.presence {
            Presence::Live => 0,
            Presence::Deleted => 1,
            Presence::Expired => 2,
        },
        offload: stream.offload.as_ref().map(|offload| record::StreamOffload {
            end: offload.end.0,
            pack: offload.pack,
            ticket: offload.ticket,
            changed: offload.changed,
            recorded: offload.footprint.is_some(),
            footprint: offload.footprint.as_deref().map(PackSet::encode).unwrap_or_default(),
        }),
        ..record::Stream::default()
    };
    if let Some(rare) = &stream.rare {
        out.stream_seq = rare.stream_seq.as_ref().map(|seq| seq.to_string());
        out.closed_by = rare.closed_by.as_ref().map(|by| producer(by.clone()));
        out.producers = Vec::with_capacity(rare.producers.len());
        for known in &rare.producers {
            let last = producer(Producer { id: known.id.clone(), epoch: known.epoch, seq: known.seq });
            out.producers.push(record::Producer { last, at: known.at.0 });
        }
        out.fork = rare.fork.as_ref().map(|link| record::ForkLink {
            source: link.source.clone().into(),
            source_id: link.source_id.0,
            anchor: link.anchor.0,
            sub_offset: link.sub_offset,
            at: link.at.0,
            depth: link.depth,
        });
        out.former = stream.former().iter().map(|former| (*former).into()).collect();
        out.inherited = stream.lineage().parts().iter().map(|part| (*part).into()).collect();
        if let Some(deletion) = stream.deletion() {
            (out.deleted_at, out.kept_until) = (Some(deletion.at.0), deletion.kept_until.0);
        }
        out.timers = stream.timers().map(|timers| Box::new(record::Timers::of(timers)));
        out.retained = rare.retained.as_deref().map(retained);
        let has_number = stream.retention().max_snapshots.is_some();
        let snapshots = rare.snapshots.iter().flat_map(|all| all.iter());
        out.snapshots = snapshots.map(|published| snapshot(published, has_number)).collect();
        out.forks = rare.forks.iter().map(|(id, start)| fork(id, Some(start))).collect();
    }
    out
}

fn snapshot(published: &PublishedSnapshot, has_number: bool) -> record::Snapshot {
    let SnapshotInfo { at, upload, content_type, bytes, digest } = published.info.clone();
    let (content_type, digest) = (content_type.to_string(), digest.into());
    let is_retired = has_number && published.is_retired;
    record::Snapshot { at: at.0, upload, content_type, bytes, digest, since: published.since, is_retired }
}

fn retained(retained: &Retained) -> record::Retained {
    record::Retained {
        earliest: retained.earliest.0,
        retention: (retained.retention != Retention::default()).then(|| retained.retention.into()),
        run_at: retained.run.at.0,
        run_time: retained.run.time.0,
        ends: retained.boundaries.iter().map(|boundary| boundary.at.0).collect(),
        times: retained.boundaries.iter().map(|boundary| boundary.time.0).collect(),
        packed_floor: retained.packed_floor.0,
        bound_pack: retained.trim_bound.pack,
        next_bound_at: retained.trim_bound.next.0.0,
        next_bound_pack: retained.trim_bound.next.1,
    }
}

fn lifetime(lifetime: Lifetime) -> Option<wire::Lifetime> {
    match lifetime {
        Lifetime::Forever | Lifetime::NoDefault => None,
        Lifetime::Ttl(seconds) => Some(wire::Lifetime { ttl_seconds: Some(seconds), ..Default::default() }),
        Lifetime::ExpiresAt { text, at } => {
            Some(wire::Lifetime { expires_at: Some(text.to_string()), expires_at_ms: at.0, ..Default::default() })
        }
    }
}

fn producer(producer: Producer) -> wire::Producer {
    wire::Producer { id: producer.id.to_string(), epoch: producer.epoch, seq: producer.seq }
}

fn fork((key, id): &ForkId, start: Option<&ForkStart>) -> record::Fork {
    let (anchor, at) = start.map_or((0, 0), |start| (start.anchor.0, start.at.0));
    let from = start.map(|start| start.from).filter(|from| *from > from.first());
    record::Fork { key: key.clone().into(), id: id.0, anchor, at, from: from.map_or(0, |from| from.0) }
}

fn session(id: u64, session: &Session) -> record::Session {
    let result = |(seq, answer): (&u64, &Answer)| match answer {
        Answer::Done(outcome) => {
            record::SessionResult { seq: *seq, outcome: Some(outcome.clone().into()), pending: None }
        }
        Answer::Pending(saga) => record::SessionResult { seq: *seq, outcome: None, pending: Some(saga.0) },
    };
    let results = session.results.iter().map(result).collect();
    record::Session { id, floor: session.floor, last: session.last.0, results }
}

fn saga(id: u64, saga: &Saga) -> record::Saga {
    let caller = |caller: Caller| caller.map(|(session, seq)| record::Caller { session: session.0, seq });
    match saga {
        Saga::Fork(fork) => record::Saga {
            id,
            caller: caller(fork.caller),
            fork: Some(record::ForkSaga { create: fork.create.clone().into(), fork_id: fork.id.0 }),
            ..record::Saga::default()
        },
        Saga::Release(fork_ref) => {
            record::Saga { id, release: Some(fork_ref.clone().into()), ..record::Saga::default() }
        }
        Saga::Bucket(bucket) => record::Saga {
            id,
            caller: caller(bucket.caller),
            bucket: Some(record::BucketSaga {
                bucket: bucket.bucket.to_string(),
                phase: match bucket.phase {
                    Phase::Create => 0,
                    Phase::Remove => 1,
                    Phase::Restore => 2,
                    Phase::Change => 3,
                },
                order: bucket.order,
                waiting: bucket.waiting.iter().map(|group| group.0).collect(),
                refused: bucket.refused,
                ack: wire::encode_ack(bucket.ack),
                is_limited: bucket.is_limited,
                keep_deleted: bucket.keep_deleted,
                default_ttl: bucket.default_ttl,
            }),
            ..record::Saga::default()
        },
        Saga::Collect(collect) => record::Saga {
            id,
            caller: caller(collect.caller),
            collect: Some(quota::collect_saga(collect)),
            ..record::Saga::default()
        },
    }
}
