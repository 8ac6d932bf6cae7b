//! What clients should see, in the simplest form: whole streams in one map, without sharing, indexes, snapshots
//! or sagas. Slow and obvious.

mod snapshots;

use std::collections::{BTreeMap, BTreeSet};

use ursula_common::verb::{
    AcquireFork, Append, Appended, Create, Created, ForkPoint, ForkRef, Lifetime, Producer, Reply, Retention,
    SnapshotInfo, Trim,
};
use ursula_common::{BucketName, Check, ContentType, Error, GroupId, Offset, StreamId, StreamKey};

use super::world::home;

type Fork = (StreamKey, StreamId);

#[derive(Default)]
pub(super) struct Model {
    pub(super) now: u64,
    /// Buckets by group.
    pub(super) buckets: BTreeSet<(GroupId, BucketName)>,
    pub(super) streams: BTreeMap<StreamKey, Stream>,
    /// What each granted fork begins with: its first offset, its first readable offset, and the inherited
    /// bytes.
    granted: BTreeMap<Fork, (Offset, Offset, Vec<u8>)>,
    /// The first offset of the last stream of each name that was not a fork.
    firsts: BTreeMap<StreamKey, Offset>,
    /// Forks that have released their reference, whether or not they ever had it.
    released: BTreeSet<Fork>,
    /// References that must be released because of the last event.
    pub(super) to_release: Vec<ForkRef>,
}

pub(super) struct Stream {
    content_type: ContentType,
    /// The offset of the first byte that the stream ever had.
    pub(super) first: Offset,
    /// The first readable offset. The model does not say when exactly a retention trims, only within which
    /// bounds.
    pub(super) earliest: Offset,
    pub(super) retention: Retention,
    /// The offset at which each append ended, and its time. Inherited bytes count as the first append.
    appends: Vec<(Offset, u64)>,
    /// All bytes that the stream ever had.
    pub(super) bytes: Vec<u8>,
    pub(super) closed: bool,
    pub(super) lifetime: Lifetime,
    touched: u64,
    hidden: Option<Hidden>,
    producers: BTreeMap<String, (u64, u64)>,
    stream_seq: Option<String>,
    closed_by: Option<Producer>,
    /// For a fork: its source, anchor, sub-offset, own id, depth, and first own offset.
    fork: Option<(StreamKey, u64, u64, StreamId, u32, Offset)>,
    /// Where each of its forks begins: the anchor, the first own offset, and the first readable one.
    forks: BTreeMap<Fork, (u64, u64, Offset)>,
    /// Those that readers get, oldest first.
    pub(super) snapshots: Vec<SnapshotInfo>,
    /// The offsets of its snapshots, from the first on.
    published: Vec<Offset>,
    /// How far clients have trimmed it, without the effect of snapshots and of other retention.
    pub(super) trimmed: Offset,
}

#[derive(PartialEq)]
enum Hidden {
    Deleted,
    Expired,
}

impl Stream {
    pub(super) fn tail(&self) -> Offset {
        Offset(self.first.0 + self.bytes.len() as u64)
    }

    fn note_append(&mut self, now: u64) {
        if self.appends.last().map_or(self.earliest, |(end, _)| *end) < self.tail() {
            self.appends.push((self.tail(), now));
        }
    }

    /// The bounds of the first readable offset: what must be trimmed, which may be a 32nd later than
    /// configured, and what may be.
    fn bounds(&self, now: u64) -> (Offset, Offset) {
        let mut at = self.appends.first().map_or(0, |_| self.earliest.0);
        let ends = self.appends.iter().map(|(end, _)| end.0);
        let longest = ends.map(|end| end.saturating_sub(std::mem::replace(&mut at, end))).max().unwrap_or(0);
        let slack = |limit: u64| limit.div_ceil(32);
        let is_over = |(end, time): &(Offset, u64), late: bool| {
            let old = self.retention.max_age.map(|age| age * 1000);
            let old = old.is_some_and(|age| time + age + if late { slack(age) } else { 0 } <= now);
            let many = self.retention.max_bytes;
            let behind = self.tail().0 - end.0;
            old || many.is_some_and(|most| behind >= most + if late { slack(most) + longest } else { 0 })
        };
        let last = |late| {
            let over = self.appends.iter().take_while(|append| is_over(append, late)).last();
            over.map_or(self.earliest, |(end, _)| self.earliest.max(*end))
        };
        // When a stream is trimmed to its oldest snapshot depends on packs. Removed snapshots may have trimmed it, too.
        let oldest = self.snapshots.first().map(|oldest| oldest.at).or(self.published.iter().max().copied());
        let oldest = oldest.filter(|_| self.retention.snapshot);
        (last(true), oldest.map_or(last(false), |at| last(false).max(at)))
    }

    /// The first of its own offsets that readers or forks need.
    pub(super) fn floor(&self) -> Offset {
        let own = self.fork.as_ref().map_or(self.first, |fork| fork.5);
        let needed = self.forks.values().filter(|(_, at, from)| from.0 < *at).map(|(.., from)| *from);
        needed.chain([self.earliest]).min().map_or(own, |floor| floor.max(own))
    }

    /// The offset that a client means.
    fn place(&self, offset: Offset) -> Offset {
        if offset == Offset(0) { self.first } else { offset }
    }
}

impl Model {
    fn due(&self, stream: &Stream) -> bool {
        stream.hidden.is_none()
            && match &stream.lifetime {
                Lifetime::Forever | Lifetime::NoDefault => false,
                Lifetime::Ttl(seconds) => stream.touched + seconds * 1000 <= self.now,
                Lifetime::ExpiresAt { at, .. } => at.0 <= self.now,
            }
    }

    fn end(&mut self, key: &StreamKey, why: Hidden) {
        self.streams.retain(|other, _| other.bucket != key.bucket || !other.name.is_companion_of(&key.name));
        let stream = self.streams.get_mut(key).expect("the stream exists");
        stream.snapshots.clear();
        if stream.forks.is_empty() { self.remove(key) } else { stream.hidden = Some(why) }
    }

    fn remove(&mut self, key: &StreamKey) {
        let stream = self.streams.remove(key).expect("the stream exists");
        if let Some((source, _, _, fork_id, ..)) = stream.fork {
            self.to_release.push(ForkRef { source, fork: key.clone(), fork_id });
        }
    }

    fn expire_key(&mut self, key: &StreamKey) {
        if self.streams.get(key).is_some_and(|stream| self.due(stream)) {
            self.end(key, Hidden::Expired);
        }
    }

    pub(super) fn expire(&mut self, group: GroupId) {
        for key in self.streams.keys().filter(|key| home(key) == group).cloned().collect::<Vec<_>>() {
            self.expire_key(&key);
        }
    }

    /// What a reader finds: the retained bytes, whether the stream is closed, and its first readable offset.
    pub(super) fn read(&self, key: &StreamKey) -> Result<(&[u8], bool, Offset), Error> {
        if !self.buckets.contains(&(home(key), key.bucket.clone())) {
            return Err(Error::BucketNotFound);
        }
        match self.streams.get(key) {
            None => Err(Error::StreamNotFound),
            Some(stream) if stream.hidden.is_some() => Err(Error::StreamGone),
            Some(stream) if !self.due(stream) => {
                Ok((&stream.bytes[(stream.earliest.0 - stream.first.0) as usize..], stream.closed, stream.earliest))
            }
            Some(stream) if stream.forks.is_empty() => Err(Error::StreamNotFound),
            Some(_) => Err(Error::StreamGone),
        }
    }

    fn live_stream(&mut self, key: &StreamKey) -> Result<&mut Stream, Error> {
        self.expire_key(key);
        self.read(key)?;
        Ok(self.streams.get_mut(key).expect("it was read"))
    }

    /// Notes the first readable offset, which a retention may have moved.
    pub(super) fn observe(&mut self, key: &StreamKey, earliest: Offset) {
        let now = self.now;
        let stream = self.streams.get_mut(key).expect("the stream exists");
        let (least, most) = stream.bounds(now);
        assert!(least <= earliest && earliest <= most, "{key} begins at {earliest}, not from {least} to {most}");
        let is_end = earliest == stream.earliest
            || stream.appends.iter().any(|(end, _)| *end == earliest)
            || stream.retention.snapshot && stream.published.contains(&earliest);
        assert!(is_end, "{key} begins at {earliest}, between appends");
        stream.earliest = earliest;
    }

    /// Offset 0 is the first one that the stream ever had.
    pub(super) fn trim(&mut self, trim: &Trim) -> Result<Reply, Error> {
        let stream = self.live_stream(&trim.key)?;
        let to = stream.place(trim.to);
        if to.first() != stream.first {
            return Err(Error::OffsetGone { earliest: stream.earliest.into(), snapshot: None });
        }
        if to > stream.tail() {
            return Err(Error::OffsetInvalid);
        }
        stream.earliest = stream.earliest.max(to);
        stream.trimmed = stream.earliest;
        Ok(Reply::Trimmed(stream.earliest))
    }

    pub(super) fn delete(&mut self, key: &StreamKey) -> Result<Reply, Error> {
        let stream = self.live_stream(key)?;
        if key.name.is_companion() && stream.lifetime == Lifetime::Forever {
            return Ok(Reply::Done);
        }
        self.end(key, Hidden::Deleted);
        Ok(Reply::Done)
    }

    pub(super) fn touch(&mut self, key: &StreamKey) -> Result<Reply, Error> {
        let now = self.now;
        self.live_stream(key)?.touched = now;
        Ok(Reply::Done)
    }

    /// `None` if the name is free.
    pub(super) fn found(&mut self, create: &Create) -> Option<Result<Reply, Error>> {
        if !self.buckets.contains(&(home(&create.key), create.key.bucket.clone())) {
            return Some(Err(Error::BucketNotFound));
        }
        self.expire_key(&create.key);
        let stream = self.streams.get(&create.key)?;
        let tail = stream.tail();
        let default = if create.fork.is_some() { stream.content_type.clone() } else { ContentType::default() };
        let same_type = create.content_type.clone().unwrap_or(default).same_media_type(&stream.content_type);
        let inherits = create.fork.is_some() && create.lifetime == Lifetime::Forever;
        let same_fork = match (&create.fork, &stream.fork) {
            (None, None) => true,
            (Some(wanted), Some((source, anchor, sub_offset, ..))) => {
                (&wanted.source, wanted.sub_offset) == (source, *sub_offset)
                    && wanted.offset.is_none_or(|offset| stream.place(offset) == Offset(*anchor))
            }
            _ => false,
        };
        let text = |lifetime: &Lifetime| match lifetime {
            Lifetime::Forever | Lifetime::NoDefault => String::new(),
            Lifetime::Ttl(seconds) => seconds.to_string(),
            Lifetime::ExpiresAt { text, .. } => text.to_string(),
        };
        let same_lifetime = inherits || text(&create.lifetime) == text(&stream.lifetime);
        let keeps_as_source = create.fork.is_some() && create.retention == Retention::default();
        let same_retention = keeps_as_source || create.retention == stream.retention;
        let same = same_type && same_fork && same_lifetime && same_retention && create.closed == stream.closed;
        let closed = stream.closed;
        let is_trimmed_enough = stream.earliest.bytes() >= create.trimmed_bytes;
        Some(if same && is_trimmed_enough && stream.hidden.is_none() {
            Ok(Reply::Created(Created {
                new: false,
                tail,
                closed,
                content_type: stream.content_type.clone(),
                check: Check::NONE,
            }))
        } else {
            Err(Error::StreamExists { tail: tail.into(), closed })
        })
    }

    fn add(&mut self, create: &Create, mut stream: Stream) -> Result<Reply, Error> {
        stream.bytes.extend_from_slice(&create.body);
        stream.trimmed = stream.earliest;
        stream.note_append(self.now);
        let (tail, content_type) = (stream.tail(), stream.content_type.clone());
        self.streams.insert(create.key.clone(), stream);
        Ok(Reply::Created(Created { new: true, tail, closed: create.closed, content_type, check: Check::NONE }))
    }

    fn blank(&self, create: &Create) -> Stream {
        Stream {
            content_type: create.content_type.clone().unwrap_or_default(),
            first: Offset(0),
            earliest: Offset(0),
            retention: create.retention,
            appends: Vec::new(),
            bytes: Vec::new(),
            closed: create.closed,
            lifetime: create.lifetime.clone(),
            touched: self.now,
            hidden: None,
            producers: BTreeMap::new(),
            stream_seq: None,
            closed_by: None,
            fork: None,
            forks: BTreeMap::new(),
            snapshots: Vec::new(),
            published: Vec::new(),
            trimmed: Offset(0),
        }
    }

    /// `None` if the source must be asked. A new stream begins at `first`, where no other stream of its name
    /// began.
    pub(super) fn create(&mut self, create: &Create, first: Offset) -> Option<Result<Reply, Error>> {
        if create.key.name.is_companion() {
            if create.lifetime == Lifetime::Forever || create.retention != Retention::default() {
                return Some(Err(Error::Malformed));
            }
            if let Err(error) = self.live_stream(&create.key.owner()) {
                return Some(Err(error));
            }
        }
        if let Some(found) = self.found(create) {
            return Some(found);
        }
        if create.fork.is_some() {
            return None;
        }
        let before = self.firsts.insert(create.key.clone(), first);
        assert!(!create.numbered || before != Some(first), "{first} is where another stream of this name began");
        let (earliest, bytes) = (Offset(first.0 + create.trimmed_bytes), vec![0; create.trimmed_bytes as usize]);
        let stream = Stream { first, earliest, bytes, ..self.blank(create) };
        Some(self.add(create, stream))
    }

    /// Handles the answer of the source.
    pub(super) fn forked(
        &mut self,
        create: &Create,
        id: StreamId,
        got: Result<ForkPoint, Error>,
    ) -> Result<Reply, Error> {
        let from = create.fork.clone().expect("it is a fork");
        let fork_ref = ForkRef { source: from.source.clone(), fork: create.key.clone(), fork_id: id };
        let outcome = got.and_then(|point| match self.found(create) {
            Some(found) => found,
            None => {
                let mut stream = self.blank(create);
                stream.content_type = create.content_type.clone().unwrap_or(point.content_type);
                if create.lifetime == Lifetime::Forever {
                    stream.lifetime = point.lifetime;
                }
                if create.retention == Retention::default() {
                    stream.retention = point.retention;
                }
                (stream.first, stream.earliest, stream.bytes) = self.granted[&(create.key.clone(), id)].clone();
                assert_eq!(stream.tail(), point.at);
                stream.fork = Some((from.source, point.anchor.0, from.sub_offset, id, point.depth, point.at));
                self.add(create, stream)
            }
        });
        if !matches!(&outcome, Ok(Reply::Created(Created { new: true, .. }))) {
            self.to_release.push(fork_ref);
        }
        outcome
    }

    /// Grants a reference. The incarnation of the source is left out of the answer.
    pub(super) fn acquire(&mut self, ask: &AcquireFork) -> Result<Reply, Error> {
        let fork = (ask.fork_ref.fork.clone(), ask.fork_ref.fork_id);
        self.expire_key(&ask.fork_ref.source);
        let stream = self.streams.get_mut(&ask.fork_ref.source).ok_or(Error::ForkSourceNotFound)?;
        let tail = stream.tail();
        if !stream.forks.contains_key(&fork) {
            if stream.hidden == Some(Hidden::Expired) {
                return Err(Error::ForkSourceNotFound);
            }
            if stream.hidden.is_some() || self.released.contains(&fork) {
                return Err(Error::ForkSourceGone);
            }
            if ask.content_type.as_ref().is_some_and(|wanted| !wanted.same_media_type(&stream.content_type)) {
                return Err(Error::ForkContentTypeMismatch { expected: stream.content_type.clone() });
            }
            let anchor = ask.offset.map_or(tail, |offset| stream.place(offset));
            let at = anchor.0 + ask.sub_offset;
            if anchor < stream.first || anchor > tail {
                return Err(Error::ForkOffsetInvalid { tail: tail.into() });
            }
            if anchor < stream.earliest {
                return Err(Error::OffsetGone { earliest: stream.earliest.into(), snapshot: None });
            }
            if at > tail.0 {
                return Err(Error::ForkSubOffsetInvalid);
            }
            let inherited = stream.bytes[..(at - stream.first.0) as usize].to_vec();
            self.granted.insert(fork.clone(), (stream.first, stream.earliest, inherited));
            stream.forks.insert(fork.clone(), (anchor.0, at, stream.earliest));
        }
        let (anchor, at, earliest) = stream.forks[&fork];
        Ok(Reply::ForkAcquired(Box::new(ForkPoint {
            source_id: StreamId(0),
            anchor: Offset(anchor),
            at: Offset(at),
            content_type: stream.content_type.clone(),
            lifetime: stream.lifetime.clone(),
            retention: stream.retention,
            earliest,
            depth: stream.fork.as_ref().map_or(1, |fork| fork.4 + 1),
            former: Vec::new(),
            inherited: Vec::new(),
        })))
    }

    pub(super) fn release(&mut self, fork_ref: &ForkRef) {
        let fork = (fork_ref.fork.clone(), fork_ref.fork_id);
        self.released.insert(fork.clone());
        let Some(stream) = self.streams.get_mut(&fork_ref.source) else { return };
        stream.forks.remove(&fork);
        if stream.hidden.is_some() && stream.forks.is_empty() {
            self.remove(&fork_ref.source);
        }
    }

    /// Drops the bucket from the group. Returns whether it is gone. Expires the streams before the first one
    /// that stays.
    pub(super) fn drop_bucket(&mut self, group: GroupId, bucket: &BucketName) -> bool {
        let here = |key: &&StreamKey| home(key) == group && key.bucket == *bucket;
        for key in self.streams.keys().filter(here).filter(|key| !key.name.is_companion()).cloned().collect::<Vec<_>>()
        {
            if !self.due(&self.streams[&key]) {
                break;
            }
            self.end(&key, Hidden::Expired);
        }
        let empty = !self.streams.keys().any(|key| here(&key));
        if empty {
            self.buckets.remove(&(group, bucket.clone()));
        }
        empty
    }

    pub(super) fn append(&mut self, append: &Append) -> Result<Reply, Error> {
        let now = self.now;
        let stream = self.live_stream(&append.key)?;
        let tail = stream.tail();
        let answer = |tail, closed, duplicate, producer| {
            Ok(Reply::Appended(Appended { tail, closed, duplicate, producer, check: Check::NONE }))
        };
        if stream.closed {
            return match &append.producer {
                Some(producer) if stream.closed_by.as_ref() == Some(producer) => {
                    answer(tail, true, true, Some((producer.epoch, producer.seq)))
                }
                None if append.body.is_empty() => answer(tail, true, true, None),
                named => {
                    let producer = named.as_ref().and_then(|named| stream.producers.get(&*named.id)).copied();
                    Err(Error::StreamClosed { tail: tail.into(), producer })
                }
            };
        }
        let given = append.content_type.as_ref();
        if !append.body.is_empty() && !given.is_some_and(|given| given.same_media_type(&stream.content_type)) {
            return Err(Error::ContentTypeMismatch { expected: stream.content_type.clone() });
        }
        if let Some(producer) = &append.producer {
            match stream.producers.get(&*producer.id) {
                None if producer.seq > 0 => return Err(Error::ProducerGap { expected: 0, received: producer.seq }),
                Some((epoch, _)) if producer.epoch < *epoch => return Err(Error::StaleEpoch { current: *epoch }),
                Some((epoch, _)) if producer.epoch > *epoch && producer.seq > 0 => return Err(Error::EpochStart),
                Some((epoch, last)) if producer.epoch == *epoch && producer.seq <= *last => {
                    return answer(tail, false, true, Some((*epoch, *last)));
                }
                Some((epoch, last)) if producer.epoch == *epoch && producer.seq > last + 1 => {
                    return Err(Error::ProducerGap { expected: last + 1, received: producer.seq });
                }
                _ => {}
            }
        }
        let ordered = append.stream_seq.as_deref().filter(|_| !append.body.is_empty());
        if ordered.is_some() && ordered <= stream.stream_seq.as_deref() {
            return Err(Error::StreamSeqConflict { tail: tail.into() });
        }
        if append.expected_offset.is_some_and(|expected| stream.place(expected) != tail) {
            return Err(Error::OffsetMismatch { tail: tail.into() });
        }
        if let Some(producer) = &append.producer {
            stream.producers.insert(producer.id.to_string(), (producer.epoch, producer.seq));
        }
        if let Some(seq) = ordered {
            stream.stream_seq = Some(seq.to_owned());
        }
        stream.bytes.extend_from_slice(&append.body);
        stream.note_append(now);
        stream.touched = now;
        stream.closed = append.close;
        stream.closed_by = append.producer.clone().filter(|_| append.close);
        let tail = stream.tail();
        answer(tail, append.close, false, append.producer.as_ref().map(|producer| (producer.epoch, producer.seq)))
    }
}
