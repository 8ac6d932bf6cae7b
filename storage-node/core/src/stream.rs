//! The state of one stream. It is small, because a group may have millions of streams: state that few of them
//! have is boxed in [`RareState`]. Knows nothing about commands.

mod lifetime;

use std::collections::BTreeMap;
use std::sync::Arc;

use ursula_common::verb::{ForkLink, Lifetime, Producer, Retention, SnapshotInfo, StreamInfo};
use ursula_common::{
    Attributes, Check, ClientOffset, ContentType, Former, Inherited, Lineage, Millis, Offset, Stamp, StreamId,
    StreamKey, StreamName, limits,
};

use crate::offload::StreamOffload;
use crate::retained::Retained;
use crate::soft_delete::Deletion;
use crate::stream_snapshots::{PublishedSnapshot, StreamSnapshots};
use crate::stream_timers::StreamTimers;

/// A stream that clients can see, or that stays hidden for its forks.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Stream {
    pub(crate) id: StreamId,
    pub(crate) tail: Offset,
    pub(crate) check: Check,
    /// Time of the last change, or of the last read that renewed the sliding time to live.
    pub(crate) touched: Millis,
    /// Its creation; 0 if it is not known. Replicas that were upgraded at different times can disagree about both
    /// stamps, so no command may depend on them.
    pub(crate) created: Stamp,
    /// Its last append with content, or else its creation.
    pub(crate) appended: Stamp,
    /// The deadline under which the stream is indexed. It is never later than the true deadline, so that an
    /// access need not update the index.
    pub(crate) indexed: Millis,
    pub(crate) content_type: ContentType,
    pub(crate) rare: Option<Box<RareState>>,
    /// The offload state; `Some` once it has been in the queue for packs.
    pub(crate) offload: Option<Box<StreamOffload>>,
    pub(crate) life: Life,
    pub(crate) closed: bool,
    pub(crate) presence: Presence,
}

/// How long a stream lives. An absolute time is in [`RareState`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Life {
    Forever,
    Ttl(Seconds),
    /// Its creator named no lifetime, so it got that of its bucket.
    DefaultTtl(Seconds),
    Until,
}

/// An unaligned number of seconds: alignment would make every stream one word larger.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Seconds([u8; 4]);

impl Seconds {
    pub(crate) fn new(seconds: u64) -> Seconds {
        const _: () = assert!(limits::TTL_SECONDS_MAX <= u32::MAX as u64);
        Seconds((seconds.min(limits::TTL_SECONDS_MAX) as u32).to_ne_bytes())
    }

    fn get(self) -> u64 {
        u32::from_ne_bytes(self.0).into()
    }
}

/// Whether clients can see a stream.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Presence {
    Live,
    /// Deleted, but forks still reference it.
    Deleted,
    /// Expired, but forks still reference it.
    Expired,
}

/// State that few streams have, boxed to keep the others small.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub(crate) struct RareState {
    /// Sorted by id. A vector, because most streams have one producer and the node of a map takes ten times the
    /// memory.
    pub(crate) producers: Vec<ProducerState>,
    pub(crate) stream_seq: Option<Arc<str>>,
    /// The append that closed the stream, if it came from a producer.
    pub(crate) closed_by: Option<Producer>,
    pub(crate) fork: Option<Box<ForkLink>>,
    /// The forks that reference this stream, and where each begins.
    pub(crate) forks: BTreeMap<ForkId, ForkStart>,
    /// For [`Life::Until`]: the time as the client wrote it, and as a number.
    pub(crate) expires_at: Option<(Arc<str>, Millis)>,
    /// For streams that were trimmed or have a retention.
    pub(crate) retained: Option<Box<Retained>>,
    /// For streams with a published snapshot.
    pub(crate) snapshots: Option<Box<StreamSnapshots>>,
    /// One word, because even fewer streams have these.
    pub(crate) extras: Option<Box<Extras>>,
}

/// State that a stream does not get merely by having a producer.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub(crate) struct Extras {
    /// For restored streams and their forks: the offsets before restores, oldest first.
    former: Box<[Former]>,
    /// For forks: see [`Lineage::inherited`].
    inherited: Option<Arc<[Inherited]>>,
    /// For soft-deleted streams.
    deletion: Option<Deletion>,
    attributes: Option<Attributes>,
    timers: Option<Box<StreamTimers>>,
    has_changed_retention: bool,
}

/// The state of an idempotent producer.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct ProducerState {
    pub(crate) id: Arc<str>,
    pub(crate) epoch: u64,
    pub(crate) seq: u64,
    /// Time of its last accepted append.
    pub(crate) at: Millis,
}

/// The name and the incarnation of a fork.
pub(crate) type ForkId = (StreamKey, StreamId);

/// Where a fork begins. `anchor` is the offset that the client named, or the tail; `at` is the first offset of
/// the fork's own bytes, which a sub-offset moves past the anchor.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct ForkStart {
    pub(crate) anchor: Offset,
    pub(crate) at: Offset,
    /// The first readable offset of the source when the fork was created. The fork begins there too.
    pub(crate) from: Offset,
}

impl ForkStart {
    /// The first offset of the source that the fork needs; `None` if it inherits nothing.
    pub(crate) fn needs(&self) -> Option<Offset> {
        (self.from < self.at).then_some(self.from)
    }
}

impl Stream {
    /// An open, empty stream.
    pub(crate) fn new(id: StreamId, content_type: ContentType, lifetime: Lifetime, now: Millis) -> Stream {
        let mut stream = Stream {
            id,
            tail: Offset::ZERO,
            check: Check::NONE,
            touched: now,
            created: Stamp::default(),
            appended: Stamp::default(),
            indexed: Millis::default(),
            content_type,
            rare: None,
            offload: None,
            life: Life::Forever,
            closed: false,
            presence: Presence::Live,
        };
        stream.set_lifetime(lifetime);
        stream
    }

    /// The rare state, created if the stream has none.
    pub(crate) fn rare_mut(&mut self) -> &mut RareState {
        self.rare.get_or_insert_default()
    }

    /// The link to the source, if the stream is a fork.
    pub(crate) fn fork(&self) -> Option<&ForkLink> {
        self.rare.as_ref()?.fork.as_deref()
    }

    /// The offsets of the stream before restores.
    pub(crate) fn former(&self) -> &[Former] {
        self.extras().map_or(&[], |extras| &extras.former)
    }

    pub(crate) fn set_former(&mut self, former: Box<[Former]>) {
        self.change_extras(|extras| extras.former = former);
    }

    /// The checks of its offsets.
    pub(crate) fn lineage(&self) -> Lineage {
        Lineage { check: self.check, inherited: self.extras().and_then(|extras| extras.inherited.clone()) }
    }

    pub(crate) fn set_lineage(&mut self, lineage: Lineage) {
        self.check = lineage.check;
        if lineage.inherited.is_some() {
            self.change_extras(|extras| extras.inherited = lineage.inherited);
        }
    }

    /// A position as clients get it.
    pub(crate) fn show(&self, at: Offset) -> ClientOffset {
        self.lineage().show(at)
    }

    /// The deletion of a soft-deleted stream.
    pub(crate) fn deletion(&self) -> Option<Deletion> {
        self.extras()?.deletion
    }

    pub(crate) fn set_deletion(&mut self, deletion: Option<Deletion>) {
        self.change_extras(|extras| extras.deletion = deletion);
    }

    /// The attributes, if the stream ever had any.
    pub(crate) fn attributes(&self) -> Option<&Attributes> {
        self.extras()?.attributes.as_ref()
    }

    pub(crate) fn set_attributes(&mut self, attributes: Option<Attributes>) {
        if self.attributes() != attributes.as_ref() {
            self.change_extras(|extras| extras.attributes = attributes);
        }
    }

    pub(crate) fn timers(&self) -> Option<&StreamTimers> {
        self.extras()?.timers.as_deref()
    }

    pub(crate) fn timers_mut(&mut self) -> Option<&mut StreamTimers> {
        self.rare.as_mut()?.extras.as_mut()?.timers.as_deref_mut()
    }

    pub(crate) fn set_timers(&mut self, timers: StreamTimers) {
        let timers = (timers != StreamTimers::default()).then(|| Box::new(timers));
        if timers.is_some() || self.timers().is_some() {
            self.change_extras(|extras| extras.timers = timers);
        }
    }

    /// Whether its lifetime or retention was changed after its creation.
    pub(crate) fn has_changed_retention(&self) -> bool {
        self.extras().is_some_and(|extras| extras.has_changed_retention)
    }

    pub(crate) fn note_changed_retention(&mut self) {
        self.change_extras(|extras| extras.has_changed_retention = true);
    }

    fn extras(&self) -> Option<&Extras> {
        self.rare.as_ref()?.extras.as_deref()
    }

    fn change_extras(&mut self, change: impl FnOnce(&mut Extras)) {
        let extras = &mut self.rare_mut().extras;
        change(extras.get_or_insert_default());
        extras.take_if(|extras| **extras == Extras::default());
    }

    /// What an offset of a client means in this stream.
    pub(crate) fn resolve(&self, offset: Offset) -> Offset {
        offset.resolve(self.tail, self.former())
    }

    /// The first offset of the stream's own bytes. The bytes before it belong to the source of the fork.
    pub(crate) fn own_start(&self) -> Offset {
        let first = self.tail.first();
        self.fork().map_or(first, |link| first.max(link.at).min(self.tail))
    }

    /// The first offset that readers can read at this time.
    pub(crate) fn earliest(&self, now: Millis) -> Offset {
        self.retained().map_or(self.tail.first(), |retained| retained.earliest_at(self.tail, now))
    }

    /// Where the stream begins for its readers, apart from records that expired since the last command.
    pub(crate) fn begins(&self) -> Offset {
        self.retained().map_or(self.tail.first(), |retained| retained.earliest)
    }

    /// The floor: the first of its own offsets that readers or forks still need.
    pub(crate) fn floor(&self) -> Offset {
        let own = self.own_start();
        self.retained().map_or(own, |retained| retained.floor().max(own))
    }

    /// Start of the needed bytes that are not offloaded yet, if offload is enabled.
    pub(crate) fn offload_start(&self) -> Offset {
        self.floor().max(self.offload.as_ref().map_or(Offset::ZERO, |offload| offload.end))
    }

    /// Size of the needed bytes that are not offloaded yet.
    pub(crate) fn not_offloaded_bytes(&self) -> u64 {
        self.tail.0 - self.offload_start().0
    }

    pub(crate) fn retained(&self) -> Option<&Retained> {
        self.rare.as_ref()?.retained.as_deref()
    }

    pub(crate) fn retained_mut(&mut self) -> Option<&mut Retained> {
        self.rare.as_mut()?.retained.as_deref_mut()
    }

    /// Sets the first readable offset and the retention. Allocates nothing if the stream keeps everything.
    pub(crate) fn keep(&mut self, earliest: Offset, retention: Retention) {
        if earliest > self.tail.first() || retention != Retention::default() {
            let needed = self.rare.iter().flat_map(|rare| rare.forks.values()).filter_map(ForkStart::needs);
            let retained = Retained::new(earliest.max(self.tail.first()), retention, needed);
            self.rare_mut().retained = Some(Box::new(retained));
        }
    }

    /// Trims the stream up to `to`, unless it already begins later.
    pub(crate) fn trim(&mut self, to: Offset) {
        match self.retained_mut() {
            Some(retained) => retained.trim(to),
            None => self.keep(to, Retention::default()),
        }
    }

    pub(crate) fn snapshots(&self) -> Option<&StreamSnapshots> {
        self.rare.as_ref()?.snapshots.as_deref()
    }

    /// The newest snapshot.
    pub(crate) fn snapshot(&self) -> Option<&SnapshotInfo> {
        self.snapshots()?.visible().next_back().map(|newest| &newest.info)
    }

    /// Whether a snapshot of the stream has its bytes in this companion.
    pub(crate) fn names_upload(&self, companion: &StreamName) -> bool {
        let mut all = self.snapshots().into_iter().flat_map(StreamSnapshots::iter);
        all.any(|known| companion.companion(known.info.upload) == *companion)
    }

    /// Adds a snapshot, which is the newest. Older ones may become unnecessary.
    pub(crate) fn add_snapshot(&mut self, newest: PublishedSnapshot, now: Millis) {
        let (earliest, max) = (self.earliest(now), self.retention().snapshots());
        let snapshots = &mut self.rare_mut().snapshots;
        match snapshots {
            Some(all) => all.add(newest, earliest, max),
            None => *snapshots = StreamSnapshots::new(vec![newest]).map(Box::new),
        }
    }

    /// Whether packs have the current state of the stream.
    pub(crate) fn is_offloaded(&self) -> bool {
        self.offload.as_ref().is_some_and(|offload| offload.ticket == 0)
    }

    /// Adds the reference of a fork.
    pub(crate) fn add_fork(&mut self, id: ForkId, start: ForkStart) {
        if let (Some(from), Some(retained)) = (start.needs(), self.retained_mut()) {
            retained.add_need(from);
        }
        self.rare_mut().forks.insert(id, start);
    }

    /// Removes the reference of a fork.
    pub(crate) fn remove_fork(&mut self, id: &ForkId) {
        let start = self.rare.as_mut().and_then(|rare| rare.forks.remove(id));
        if let (Some(from), Some(retained)) = (start.and_then(|start| start.needs()), self.retained_mut()) {
            retained.remove_need(from);
        }
    }

    /// The forks that hold references.
    pub(crate) fn forks(&self) -> impl Iterator<Item = &ForkId> {
        self.rare.iter().flat_map(|rare| rare.forks.keys())
    }

    /// Whether this fork holds a reference.
    pub(crate) fn has_fork(&self, id: &ForkId) -> bool {
        self.rare.as_ref().is_some_and(|rare| rare.forks.contains_key(id))
    }

    /// The retention settings.
    pub(crate) fn retention(&self) -> Retention {
        self.retained().map_or(Retention::default(), |retained| retained.retention)
    }

    /// Whether readers get at least this many bytes, or may lose some: it is a fork, or has a retention.
    pub(crate) fn is_large(&self, bytes_min: u64) -> bool {
        self.tail.0 - self.begins().0 >= bytes_min
            || self.fork().is_some()
            || self.retained().is_some_and(Retained::has_limits)
    }

    /// Whether forks hold references.
    pub(crate) fn has_forks(&self) -> bool {
        self.rare.as_ref().is_some_and(|rare| !rare.forks.is_empty())
    }

    /// What readers need to know about the stream, which begins at `earliest` for them.
    pub(crate) fn info(&self, earliest: Offset) -> StreamInfo {
        StreamInfo {
            id: self.id,
            content_type: self.content_type.clone(),
            earliest,
            tail: self.tail,
            closed: self.closed,
            lifetime: self.lifetime(),
            retention: self.retention(),
            snapshot: self.snapshot().cloned().map(Box::new),
            fork: self.fork().cloned(),
            offloaded: self.offload.as_ref().and_then(|offload| offload.end()),
            former: self.former().to_vec(),
            lineage: self.lineage(),
            created: self.created,
            appended: self.appended,
            attributes: self.attributes().cloned(),
            timers: self.pending_timers().len() as u32,
        }
    }

    /// Hides the stream from clients, and drops the state that only clients needed. If it keeps its attributes, it gets at least
    /// empty ones: `None` then means that they are unknown.
    pub(crate) fn detach(&mut self, presence: Presence, keeps_attributes: bool) {
        self.presence = presence;
        self.set_attributes(keeps_attributes.then(|| self.attributes().cloned().unwrap_or_default()));
        self.set_timers(StreamTimers::default());
        if let Some(rare) = &mut self.rare {
            (rare.producers, rare.stream_seq, rare.closed_by, rare.snapshots) = (Vec::new(), None, None, None);
        }
        if let Some(retained) = self.retained_mut() {
            retained.boundaries.clear();
        }
    }
}

#[cfg(test)]
mod tests;
