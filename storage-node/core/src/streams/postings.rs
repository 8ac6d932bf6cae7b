//! The terms of streams that were created, appended to or patched since the last flush, so that a list need not look at
//! all changed streams. Entries may be outdated, as those in tables may: readers check the records.

use std::borrow::Cow;
use std::cmp::Reverse;
use std::ops::Bound::{Excluded, Included, Unbounded};
use std::sync::Arc;

use ursula_common::{BucketName, Stamp, StreamKey, StreamName};

use super::{Streams, merged};
use crate::SharedMap;
use crate::entries::{self, Term};
use crate::stream::Stream;

/// An estimate of the memory of an entry. It shares its name with the stream.
const ENTRY_BYTES: usize = 32;
/// The streams that stay in [`Postings::recent`] when it is compacted. A copy of the state may have to copy twice as many entries.
const RECENT_MAX: usize = if cfg!(test) { 3 } else { 2048 };

/// A place in the order of recent appends.
pub(crate) type RecencyKey = (Reverse<Stamp>, StreamName);

/// The entries of one bucket. A name is `None` only where a search begins.
#[derive(Debug, Clone, Default)]
pub(crate) struct Postings {
    /// The streams with the last appends, oldest first. An append takes the name from its entry and adds it at the end, which is
    /// much cheaper than to move an entry of a map.
    recent: Arc<Vec<(Stamp, Option<StreamName>)>>,
    /// All other streams.
    latest: SharedMap<(Reverse<Stamp>, Option<StreamName>), ()>,
    /// Not in the order of stamps, so that an append moves only one entry.
    terms: SharedMap<(u64, Option<StreamName>), ()>,
}

impl Postings {
    /// The places from a stamp on, or after a place.
    pub(crate) fn latest(&self, after: Option<(Stamp, &str)>) -> impl Iterator<Item = RecencyKey> + use<'_> {
        let after = after.map(|(stamp, name)| (Reverse(stamp), StreamName::parse_any(name).ok()));
        let entries = self.latest.iter_from(after.as_ref().map_or(Unbounded, Excluded));
        let entries = entries.filter_map(|((stamp, name), ())| Some(((*stamp, name.clone()?), ())));

        let end = self.recent.partition_point(|(stamp, name)| {
            after.as_ref().is_none_or(|(last_stamp, last_name)| (Reverse(*stamp), name) > (*last_stamp, last_name))
        });
        let recent = self.recent[..end].iter().rev();
        let recent = recent.filter_map(|(stamp, name)| Some(((Reverse(*stamp), name.clone()?), ())));

        merged(recent, entries).map(|(place, ())| place)
    }

    /// The names with a term of attributes, or that of forks.
    pub(crate) fn names(&self, term: Term<'_>) -> impl Iterator<Item = &StreamName> + use<'_> {
        let hash = term.hash();
        let entries = self.terms.iter_from(Included(&(hash, None)));
        entries.map_while(move |((other, name), ())| name.as_ref().filter(|_| *other == hash))
    }

    fn add(&mut self, name: &StreamName, stream: &Stream) {
        if self.find_recent(name, stream.appended).is_none() {
            self.latest.insert((Reverse(stream.appended), Some(name.clone())), ());
        }

        let fork = stream.fork().map(|_| Term::Fork);
        for term in entries::attribute_terms(stream).into_iter().chain(fork) {
            self.terms.insert((term.hash(), Some(name.clone())), ());
        }
    }

    /// Removes a stream from the order of appends, and returns its name.
    fn take(&mut self, name: &StreamName, stamp: Stamp) -> Option<StreamName> {
        if let Some(index) = self.find_recent(name, stamp) {
            return Arc::make_mut(&mut self.recent)[index].1.take();
        }

        let entry = (Reverse(stamp), Some(name.clone()));
        self.latest.remove(&entry).and(entry.1)
    }

    /// Adds a stream with the newest stamp of the group.
    fn push(&mut self, name: StreamName, stamp: Stamp) {
        let recent = Arc::make_mut(&mut self.recent);

        if recent.len() == recent.capacity() {
            recent.retain(|(_, name)| name.is_some());

            let oldest = recent.drain(..recent.len().saturating_sub(RECENT_MAX));
            self.latest.extend(oldest.map(|(stamp, name)| ((Reverse(stamp), name), ())));
            recent.reserve_exact(recent.len() + 1);
        }
        recent.push((stamp, Some(name)));
    }

    fn find_recent(&self, name: &StreamName, stamp: Stamp) -> Option<usize> {
        let index = self.recent.binary_search_by_key(&stamp, |(stamp, _)| *stamp).ok()?;
        (self.recent[index].1.as_ref() == Some(name)).then_some(index)
    }

    fn len(&self) -> usize {
        self.latest.len() + self.terms.len()
    }
}

impl Streams {
    /// Adds the entries of a changed stream.
    pub(crate) fn post(&mut self, key: &StreamKey) {
        if !self.reader.is_attached() || !key.name.kind().is_visible() {
            return;
        }
        let Some(Some(stream)) = self.changed.get(key) else { return };
        let postings = self.postings.get_or_insert_with(&key.bucket, Postings::default);
        let before = postings.len();
        postings.add(&key.name, stream);
        self.changed.bytes += (postings.len() - before) * ENTRY_BYTES;
    }

    /// Moves a changed stream to the stamp of its new append.
    pub(crate) fn post_append(&mut self, key: &StreamKey, before: Stamp, after: Stamp) {
        if let Some(postings) = self.postings.find_mut(&key.bucket)
            && let Some(name) = postings.take(&key.name, before)
        {
            postings.push(name, after);
        } else {
            self.post(key);
        }
    }

    /// The entries of a bucket. A state without tables, such as the metadata of a pack, is seldom listed and keeps none.
    pub(crate) fn postings_of(&self, bucket: &BucketName) -> Cow<'_, Postings> {
        if self.reader.is_attached() {
            return self.postings.get(bucket).map(Cow::Borrowed).unwrap_or_default();
        }
        let mut postings = Postings::default();
        for (name, slot) in self.changed.buckets.get(bucket).into_iter().flat_map(SharedMap::iter) {
            if let Some(stream) = slot.as_ref().filter(|_| name.kind().is_visible()) {
                postings.add(name, stream);
            }
        }
        Cow::Owned(postings)
    }
}
