//! The streams of a backup, each with its newest record, by place and by name. They are collected from packs, the newest first.

use std::collections::BTreeMap;
use std::io;
use std::ops::Range;

use ursula_common::verb::{ForkLink, SnapshotInfo};
use ursula_common::{GroupId, Offset, StreamKey};
use ursula_stream_core::{PackMetadata, StreamMetadata};
use xxhash_rust::xxh3::xxh3_64;

use super::Backup;
use super::place_map::PlaceMap;
use super::scratch::{Place, Scratch, place_key, place_of};
use super::spool::Spool;

/// The only kind of keys.
const NAME: u8 = 0;
/// In the place of a [`Summary`]: the stream was removed, or its name was used again.
const GONE: [u64; 5] = [0; 5];

/// The temporary files with the streams of a backup.
#[derive(Debug, Default)]
pub(super) struct Catalogue {
    summaries: PlaceMap<5>,
    records: Spool,
    /// The place of each name.
    names: Scratch,
}

/// What most steps need to know about a stream, so that they do not decode its record.
#[derive(Debug)]
pub(super) struct Summary {
    /// Where its record is.
    record: Range<u64>,
    /// The offsets whose bytes packs must have.
    pub(super) offsets: Range<Offset>,
    /// Whether it is live, is neither a fork nor an upload, and has no snapshots.
    pub(super) is_independent: bool,
}

impl Summary {
    fn encode(&self) -> [u64; 5] {
        let Summary { record, offsets, is_independent } = self;
        [record.start, record.end, offsets.start.0, offsets.end.0, u64::from(*is_independent)]
    }

    fn decode(numbers: [u64; 5]) -> Option<Summary> {
        let [at, end, start, tail, is_independent] = numbers;
        let offsets = Offset(start)..Offset(tail);
        (numbers != GONE).then_some(Summary { record: at..end, offsets, is_independent: is_independent == 1 })
    }
}

impl Catalogue {
    fn put(&self, place: Place, image: &StreamMetadata) -> io::Result<()> {
        let needs_others = image.fork().is_some() || image.snapshots().next().is_some();
        let summary = Summary {
            record: self.records.push(&image.encode())?,
            offsets: image.start()..image.tail(),
            is_independent: image.is_live() && !needs_others && !image.key().name.is_companion(),
        };
        self.summaries.put(place, summary.encode())
    }
}

impl Backup {
    /// Adds the streams of a pack that no later one has.
    pub(super) fn add_streams(&mut self, mut images: PackMetadata) -> io::Result<()> {
        let group = images.group;
        // A stream and its deletion are never in the same pack.
        for id in images.removed {
            if !self.knows((group, id))? {
                self.catalogue.summaries.put((group, id), GONE)?;
            }
        }
        // Later steps read the records in this order.
        images.streams.sort_by_cached_key(StreamMetadata::id);
        for image in images.streams {
            let place = (group, image.id());
            if self.knows(place)? {
                continue;
            }
            let name = name_key(image.key());
            // A reused name belongs to the stream in the later pack. The deletion of the other one is in no pack yet.
            if self.catalogue.names.has(NAME, &name)? {
                self.catalogue.summaries.put(place, GONE)?;
                continue;
            }
            self.catalogue.put(place, &image)?;
            self.catalogue.names.put(NAME, &name, &place_key(place))?;
            self.groups.entry(group).or_default().streams += 1;
            self.pending_timers += image.timers().len();
        }
        Ok(())
    }

    /// Whether packs have a record or the deletion of a stream.
    pub(super) fn knows(&self, place: Place) -> io::Result<bool> {
        Ok(self.catalogue.summaries.get(place)?.is_some())
    }

    /// The summary of the stream at a place.
    pub(super) fn summary(&self, place: Place) -> io::Result<Option<Summary>> {
        Ok(self.catalogue.summaries.get(place)?.and_then(Summary::decode))
    }

    /// The summaries of all streams, in the order of their places.
    pub(super) fn summaries(&self) -> impl Iterator<Item = io::Result<(Place, Summary)>> + use<> {
        let decode = |(place, numbers)| Some((place, Summary::decode(numbers)?));
        self.catalogue.summaries.scan(None).filter_map(move |entry| entry.map(decode).transpose())
    }

    /// The whole record of a stream.
    pub(super) fn record(&self, summary: &Summary) -> io::Result<StreamMetadata> {
        let bytes = self.catalogue.records.get(&summary.record)?;
        StreamMetadata::decode(&bytes).ok_or(io::ErrorKind::InvalidData.into())
    }

    /// The stored name of a stream.
    pub(super) fn key(&self, summary: &Summary) -> io::Result<StreamKey> {
        let bytes = self.catalogue.records.get(&summary.record)?;
        StreamMetadata::decode_key(&bytes).ok_or(io::ErrorKind::InvalidData.into())
    }

    /// The stream at a place.
    ///
    /// # Errors
    /// If a temporary file fails.
    pub fn stream(&self, place: Place) -> io::Result<Option<StreamMetadata>> {
        self.summary(place)?.map(|summary| self.record(&summary)).transpose()
    }

    /// The stream with a stored name, and its group.
    pub(super) fn named(&self, key: &StreamKey) -> io::Result<Option<(GroupId, StreamMetadata)>> {
        let Some(place) = self.catalogue.names.get(NAME, &name_key(key))? else { return Ok(None) };
        let place = place_of(&place)?;
        Ok(self.stream(place)?.map(|image| (place.0, image)))
    }

    /// The source of a fork, which may be kept.
    pub(super) fn source(&self, link: &ForkLink) -> io::Result<Option<(GroupId, StreamMetadata)>> {
        let with_id = |key: &StreamKey| Ok(self.named(key)?.filter(|(_, image)| image.id() == link.source_id));
        with_id(&link.source).transpose().or_else(|| with_id(&link.source.kept(link.source_id)).transpose()).transpose()
    }

    /// The complete uploads of the snapshots of a stream, by their numbers.
    pub(super) fn whole_uploads(&self, image: &StreamMetadata) -> io::Result<BTreeMap<u64, (GroupId, StreamMetadata)>> {
        let mut whole = BTreeMap::new();
        for SnapshotInfo { upload, bytes, .. } in image.snapshots() {
            let found = self.named(&image.key().companion(*upload))?;
            whole.extend(found.filter(|(_, companion)| companion.is_whole(*bytes)).map(|found| (*upload, found)));
        }
        Ok(whole)
    }

    /// All streams with their groups, in the order of their places.
    pub fn all(&self) -> impl Iterator<Item = io::Result<(GroupId, StreamMetadata)>> {
        self.summaries().map(|entry| {
            let ((group, _), summary) = entry?;
            Ok((group, self.record(&summary)?))
        })
    }

    /// Makes it as if packs lacked a stream.
    #[cfg(test)]
    pub(super) fn forget(&self, key: &StreamKey) {
        let (group, image) = self.named(key).expect("read").expect("a stream");
        self.catalogue.summaries.put((group, image.id()), GONE).expect("written");
    }
}

/// It begins with a hash, because names with long common prefixes are slow to compare.
fn name_key(key: &StreamKey) -> Vec<u8> {
    let name = key.name.as_str().as_bytes();
    let hash = xxh3_64(name) as u32;
    [&hash.to_be_bytes(), key.bucket.as_str().as_bytes(), &[0], name].concat()
}
