//! The streams of a backup, each with its newest record, by address and by name. They are collected from packs in any order, but
//! most cheaply from the newest first.

use std::collections::BTreeMap;
use std::io;
use std::ops::Range;

use ursula_cold::pack::PackId;
use ursula_common::placement::slot_of;
use ursula_common::verb::{ForkLink, SnapshotInfo};
use ursula_common::{GroupId, Offset, Slot, StreamKey};
use ursula_stream_core::{PackMetadata, StreamMetadata};
use xxhash_rust::xxh3::xxh3_64;

use super::Backup;
use crate::temporary::scratch::{Scratch, StreamAddress, address_key, address_of};
use crate::temporary::spool::Spool;
use crate::temporary::stream_map::StreamMap;

/// The only kind of keys.
const NAME: u8 = 0;
/// The numbers of a [`Summary`].
const NUMBERS: usize = 7;
/// In the place of the summary of a removed stream.
const REMOVED: [u64; NUMBERS] = hidden(ObjectId { pack: u64::MAX, nonce: 0 });

/// Gets the addresses of streams that may have lost erased text: removed ones, and trimmed sources of forks and logs of subscriptions.
pub(crate) type Shrunk<'a> = &'a mut (dyn FnMut(StreamAddress) -> io::Result<()> + Send);

/// The temporary files with the streams of a backup.
#[derive(Debug, Default)]
pub(crate) struct Catalogue {
    summaries: StreamMap<NUMBERS>,
    records: Spool,
    /// The address of each name.
    names: Scratch,
}

/// What most steps need to know about a stream, so that they do not decode its record.
#[derive(Debug)]
pub(crate) struct Summary {
    /// Where its record is.
    record: Range<u64>,
    /// The offsets whose bytes packs must have.
    pub(crate) offsets: Range<Offset>,
    /// Whether it is live, is neither a fork nor an upload, and has no snapshots.
    pub(crate) is_independent: bool,
    /// That of its name.
    pub(crate) slot: Slot,
    has_forks: bool,
    pub(crate) source: ObjectId,
}

/// The object with the record of a stream.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct ObjectId {
    /// Its last pack.
    pack: u64,
    nonce: u64,
}

impl ObjectId {
    pub(crate) fn of(object: PackId) -> ObjectId {
        ObjectId { pack: object.last, nonce: object.nonce }
    }
}

impl Summary {
    fn encode(&self) -> [u64; NUMBERS] {
        let Summary { record, offsets, is_independent, slot, has_forks, source } = self;
        let flags = u64::from(*has_forks) << 1 | u64::from(*is_independent);
        let small = u64::from(slot.0) << 32 | flags;
        [source.pack, source.nonce, record.start, record.end, offsets.start.0, offsets.end.0, small]
    }

    fn decode(numbers: [u64; NUMBERS]) -> Option<Summary> {
        let [pack, nonce, at, end, start, tail, small] = numbers;
        (end > 0).then_some(Summary {
            record: at..end,
            offsets: Offset(start)..Offset(tail),
            is_independent: small & 1 == 1,
            slot: Slot((small >> 32) as _),
            has_forks: small & 2 == 2,
            source: ObjectId { pack, nonce },
        })
    }
}

/// In the place of the summary of a stream whose newest record is outdated. A later pack has its removal or another record.
const fn hidden(source: ObjectId) -> [u64; NUMBERS] {
    [source.pack, source.nonce, 0, 0, 0, 0, 0]
}

impl Backup {
    /// Adds the streams of an object, unless a later one has them.
    pub(crate) fn add_streams(
        &mut self,
        object: PackId,
        mut images: PackMetadata,
        shrunk: Shrunk<'_>,
    ) -> io::Result<()> {
        // A stream and its deletion are never in the same pack.
        for address in images.removed.into_iter().map(|id| (object.group, id)) {
            if let Some(summary) = self.summary(address)? {
                self.hide(address, &summary)?;
            }
            self.catalogue.summaries.put(address, REMOVED)?;
            shrunk(address)?;
        }

        // Later steps read the records in this order.
        images.streams.sort_by_cached_key(StreamMetadata::id);
        let source = ObjectId::of(object);
        for image in images.streams {
            let address = (object.group, image.id());
            let known = self.catalogue.summaries.get(address)?;
            let is_later =
                |[pack, nonce, ..]: [u64; NUMBERS]| self.is_later(object.group, ObjectId { pack, nonce }, source);
            if known == Some(REMOVED) || known.is_some_and(is_later) {
                continue;
            }

            if let Some(earlier) = known.and_then(Summary::decode) {
                self.hide(address, &earlier)?;
                let may_be_erased = image.is_subscription_log() || image.has_forks() || earlier.has_forks;
                if may_be_erased && image.start() > earlier.offsets.start {
                    shrunk(address)?;
                }
            }
            self.add_stream(address, &image, source)?;
        }
        Ok(())
    }

    /// Whether a known record is later than one from `new`. That of a replaced object may be from any of its packs.
    fn is_later(&self, group: GroupId, known: ObjectId, new: ObjectId) -> bool {
        known.pack > new.pack && self.has_read(group, known)
    }

    /// A reused name belongs to the stream in the later pack. The change of the other one is in no known pack yet.
    fn add_stream(&mut self, address: StreamAddress, image: &StreamMetadata, source: ObjectId) -> io::Result<()> {
        match self.holder(image.key())? {
            Some((_, other)) if self.is_later(address.0, other.source, source) => {
                return self.catalogue.summaries.put(address, hidden(source));
            }
            Some((other_place, other)) => self.hide(other_place, &other)?,
            None => {}
        }

        let needs_others = image.fork().is_some() || image.snapshots().next().is_some();
        let summary = Summary {
            record: self.catalogue.records.push(&image.encode())?,
            offsets: image.start()..image.tail(),
            is_independent: image.is_live() && !needs_others && !image.key().name.is_companion(),
            slot: slot_of(image.key()),
            has_forks: image.has_forks(),
            source,
        };
        self.catalogue.summaries.put(address, summary.encode())?;
        self.catalogue.names.put(NAME, &name_key(image.key()), &address_key(address))?;

        self.groups.entry(address.0).or_default().streams += 1;
        self.has_checks |= image.has_check();
        self.last_commit = self.last_commit.max(image.created().time()).max(image.appended().time());
        Ok(())
    }

    /// Leaves out a stream, unless a later record of it comes.
    pub(crate) fn hide(&mut self, address: StreamAddress, summary: &Summary) -> io::Result<()> {
        self.groups.entry(address.0).or_default().streams -= 1;
        self.catalogue.summaries.put(address, hidden(summary.source))
    }

    /// The stream that has a stored name now.
    fn holder(&self, key: &StreamKey) -> io::Result<Option<(StreamAddress, Summary)>> {
        let Some(address) = self.catalogue.names.get(NAME, &name_key(key))? else { return Ok(None) };
        let address = address_of(&address)?;
        let Some(summary) = self.summary(address)? else { return Ok(None) };

        Ok((self.key(&summary)? == *key).then_some((address, summary)))
    }

    /// Whether packs record the removal of a stream.
    pub(crate) fn is_removed(&self, address: StreamAddress) -> io::Result<bool> {
        Ok(self.catalogue.summaries.get(address)? == Some(REMOVED))
    }

    /// Whether packs have a record or the deletion of a stream.
    pub(crate) fn knows(&self, address: StreamAddress) -> io::Result<bool> {
        Ok(self.catalogue.summaries.get(address)?.is_some())
    }

    /// The summary of the stream at an address.
    pub(crate) fn summary(&self, address: StreamAddress) -> io::Result<Option<Summary>> {
        Ok(self.catalogue.summaries.get(address)?.and_then(Summary::decode))
    }

    /// The summaries of all streams, in the order of their addresses.
    pub(crate) fn summaries(&self) -> impl Iterator<Item = io::Result<(StreamAddress, Summary)>> + use<> {
        let decode = |(address, numbers)| Some((address, Summary::decode(numbers)?));
        self.catalogue.summaries.scan(None).filter_map(move |entry| entry.map(decode).transpose())
    }

    /// The whole record of a stream.
    pub(crate) fn record(&self, summary: &Summary) -> io::Result<StreamMetadata> {
        let bytes = self.catalogue.records.get(&summary.record)?;
        StreamMetadata::decode(&bytes).ok_or(io::ErrorKind::InvalidData.into())
    }

    /// The stored name of a stream.
    pub(crate) fn key(&self, summary: &Summary) -> io::Result<StreamKey> {
        let bytes = self.catalogue.records.get(&summary.record)?;
        StreamMetadata::decode_key(&bytes).ok_or(io::ErrorKind::InvalidData.into())
    }

    /// The stream at an address.
    ///
    /// # Errors
    /// If a temporary file fails.
    pub fn stream(&self, address: StreamAddress) -> io::Result<Option<StreamMetadata>> {
        self.summary(address)?.map(|summary| self.record(&summary)).transpose()
    }

    /// The stream with a stored name, and its group.
    pub(crate) fn named(&self, key: &StreamKey) -> io::Result<Option<(GroupId, StreamMetadata)>> {
        let Some(((group, _), summary)) = self.holder(key)? else { return Ok(None) };
        Ok(Some((group, self.record(&summary)?)))
    }

    /// The source of a fork, which may be kept.
    pub(crate) fn source(&self, link: &ForkLink) -> io::Result<Option<(GroupId, StreamMetadata)>> {
        let with_id = |key: &StreamKey| Ok(self.named(key)?.filter(|(_, image)| image.id() == link.source_id));
        with_id(&link.source)
            .transpose()
            .or_else(|| with_id(&link.source.soft_deleted(link.source_id)).transpose())
            .transpose()
    }

    /// The complete uploads of the snapshots of a stream, by their numbers.
    pub(crate) fn whole_uploads(&self, image: &StreamMetadata) -> io::Result<BTreeMap<u64, (GroupId, StreamMetadata)>> {
        let mut whole = BTreeMap::new();
        for SnapshotInfo { upload, bytes, .. } in image.snapshots() {
            let found = self.named(&image.key().companion(*upload))?;
            whole.extend(found.filter(|(_, companion)| companion.is_whole(*bytes)).map(|found| (*upload, found)));
        }
        Ok(whole)
    }

    /// All streams with their groups, in the order of their addresses.
    pub fn all(&self) -> impl Iterator<Item = io::Result<(GroupId, StreamMetadata)>> {
        self.summaries().map(|entry| {
            let ((group, _), summary) = entry?;
            Ok((group, self.record(&summary)?))
        })
    }

    /// Makes it as if packs lacked a stream.
    #[cfg(test)]
    pub(crate) fn forget(&self, key: &StreamKey) {
        let (group, image) = self.named(key).expect("read").expect("a stream");
        self.catalogue.summaries.put((group, image.id()), REMOVED).expect("written");
    }
}

/// It begins with a hash, because names with long common prefixes are slow to compare.
fn name_key(key: &StreamKey) -> Vec<u8> {
    let name = key.name.as_str().as_bytes();
    let hash = xxh3_64(name) as u32;
    [&hash.to_be_bytes(), key.bucket.as_str().as_bytes(), &[0], name].concat()
}
