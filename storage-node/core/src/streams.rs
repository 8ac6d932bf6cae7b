//! Where the streams of a group are: in memory if they changed since the last flush, otherwise in tables, with a cache. That is a local
//! matter: no result depends on it. See `docs/adr/0058-streams-live-in-tables.md`.

mod postings;
mod reader;
mod walk;

use std::borrow::Cow;
use std::sync::Arc;

use ursula_common::{BucketName, Error, StreamId, StreamKey, StreamName};

use crate::SharedMap;
use crate::entries::ATTRIBUTE_TERMS_MAX;
use crate::stream::{Presence, Stream};
use crate::stream_timers::StreamTimers;
pub(crate) use postings::{Postings, RecencyKey};
pub(crate) use reader::{Reader, Reading, damaged};
pub(crate) use walk::{Steps, Walk, later, merged, present};

/// Estimates of the memory of a producer without its id, and of the reference of a fork.
pub(crate) const PRODUCER_BYTES: usize = 80;
pub(crate) const FORK_BYTES: usize = 160;

/// What a name stands for. `None` is known to be no stream.
pub(crate) type KnownStream = Option<Arc<Stream>>;

/// The streams of a group. A clone is cheap, and independent of the original.
#[derive(Debug, Clone, Default)]
pub(crate) struct Streams {
    /// What tables may have in another state.
    pub(crate) changed: Layer,
    /// What the terms in tables lack, for each bucket.
    pub(crate) postings: SharedMap<BucketName, Postings>,
    /// The streams that were removed since the last flush.
    pub(crate) removed: SharedMap<StreamId, ()>,
    /// What tables have, in two generations. The first is newer, and hides the second.
    cached: [Arc<Layer>; 2],
    pub(crate) reader: Reader,
    /// The memory for `changed`, and for each generation of the cache.
    pub(crate) budget_bytes: usize,
}

/// Some names with their streams.
#[derive(Debug, Clone, Default)]
pub(crate) struct Layer {
    buckets: SharedMap<BucketName, SharedMap<StreamName, KnownStream>>,
    /// An estimate of their memory. Commands that let a stream grow add to it, and nothing is subtracted.
    pub(crate) bytes: usize,
}

/// Memory that is no longer needed. Freeing it takes long, so the host drops it on another thread.
#[derive(Debug, Default)]
pub struct Evicted {
    pub(crate) layers: Vec<Arc<Layer>>,
    pub(crate) postings: SharedMap<BucketName, Postings>,
}

impl Evicted {
    /// Whether there is nothing to free.
    pub fn is_empty(&self) -> bool {
        self.postings.is_empty() && self.layers.iter().all(|layer| layer.bytes == 0)
    }
}

impl Layer {
    pub(crate) fn get(&self, key: &StreamKey) -> Option<&KnownStream> {
        self.buckets.find(&key.bucket)?.find(&key.name)
    }

    pub(crate) fn set(&mut self, key: &StreamKey, slot: KnownStream) -> Option<KnownStream> {
        let bytes = weight(&key.name, slot.as_deref());
        let before = self.buckets.get_or_insert_with(&key.bucket, SharedMap::default).insert(key.name.clone(), slot);
        self.bytes += if matches!(before, Some(Some(_))) { 0 } else { bytes };
        before
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = (&BucketName, &StreamName, &KnownStream)> {
        self.buckets.iter().flat_map(|(bucket, names)| names.iter().map(move |(name, slot)| (bucket, name, slot)))
    }
}

impl Streams {
    /// The stream of a name, live or hidden.
    pub(crate) fn get(&self, key: &StreamKey) -> Option<Cow<'_, Stream>> {
        match self.in_memory(key) {
            Some(slot) => slot.as_deref().map(Cow::Borrowed),
            None => self.reader.stream(key).map(Cow::Owned),
        }
    }

    /// What memory knows about a name.
    pub(crate) fn in_memory(&self, key: &StreamKey) -> Option<&KnownStream> {
        self.changed.get(key).or_else(|| self.in_cache(key))
    }

    /// What tables have for a name, whatever has changed since.
    pub(crate) fn stored(&self, key: &StreamKey) -> KnownStream {
        self.in_cache(key).cloned().unwrap_or_else(|| self.reader.stream(key).map(Arc::new))
    }

    fn in_cache(&self, key: &StreamKey) -> Option<&KnownStream> {
        self.cached.iter().find_map(|layer| layer.get(key))
    }

    /// A stream among the changed ones; see [`State::pull`](crate::State::pull).
    pub(crate) fn changed_mut(&mut self, key: &StreamKey) -> Option<&mut Stream> {
        self.changed.buckets.find_mut(&key.bucket)?.find_mut(&key.name)?.as_mut().map(Arc::make_mut)
    }

    /// The same for a live stream. Its time may be over.
    pub(crate) fn live(&mut self, key: &StreamKey) -> Result<&mut Stream, Error> {
        let stream = self.changed_mut(key).ok_or(Error::StreamNotFound)?;
        match stream.presence {
            Presence::Live => Ok(stream),
            Presence::Deleted | Presence::Expired => Err(Error::StreamGone),
        }
    }

    /// Takes a changed stream away from its name.
    pub(crate) fn take(&mut self, key: &StreamKey) -> KnownStream {
        let names = self.changed.buckets.get_mut(&key.bucket)?;
        if self.reader.is_attached() { names.get_mut(&key.name)?.take() } else { names.remove(&key.name)? }
    }

    /// Caches what tables have for some names, all at once.
    pub(crate) fn cache(&mut self, slots: Vec<(StreamKey, KnownStream)>) -> Evicted {
        let is_full = self.cached[0].bytes >= self.budget_bytes;
        let evicted = if is_full { self.add_generation(Layer::default()) } else { Evicted::default() };
        let layer = Arc::make_mut(&mut self.cached[0]);
        slots.into_iter().for_each(|(key, slot)| drop(layer.set(&key, slot)));
        evicted
    }

    /// Begins a generation of the cache with these streams. They hide what tables had before.
    pub(crate) fn add_generation(&mut self, layer: Layer) -> Evicted {
        self.cached.swap(0, 1);
        let is_too_large = layer.bytes > self.budget_bytes.saturating_mul(2);
        let mut evicted = vec![std::mem::replace(&mut self.cached[0], Arc::new(layer))];
        if is_too_large {
            evicted.extend(self.drop_cache().layers);
        }
        Evicted { layers: evicted, ..Evicted::default() }
    }

    pub(crate) fn drop_cache(&mut self) -> Evicted {
        Evicted { layers: std::mem::take(&mut self.cached).into(), ..Evicted::default() }
    }

    pub(crate) fn cached_bytes(&self) -> usize {
        self.cached.iter().map(|layer| layer.bytes).sum()
    }
}

/// Estimates the memory of a stream. A flush repeats its name for each term of its attributes.
fn weight(name: &StreamName, stream: Option<&Stream>) -> usize {
    let Some(stream) = stream else { return 64 + name.as_str().len() };
    let attributes = stream.attributes().map_or(0, |attributes| attributes.as_str().len());
    let rare = stream.rare.as_ref().map_or(0, |rare| {
        let producers: usize = rare.producers.iter().map(|producer| PRODUCER_BYTES + producer.id.len()).sum();
        320 + producers + FORK_BYTES * rare.forks.len() + stream.timers().map_or(0, StreamTimers::weight)
    });
    let footprint = stream.offload.as_ref().and_then(|offload| offload.footprint.as_deref());
    let later_ranges = footprint.map_or(0, |footprint| footprint.ranges().len().saturating_sub(1));

    320 + rare + 16 * later_ranges + attributes + name.as_str().len() * (1 + ATTRIBUTE_TERMS_MAX.min(attributes / 32))
}
