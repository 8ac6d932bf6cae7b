//! The terms of streams that were created, appended to or patched since the last flush, so that a list need not look at
//! all changed streams. Entries may be outdated, as those in tables may: readers check the records.

use std::borrow::Cow;
use std::cmp::Reverse;
use std::ops::Bound::{Excluded, Included, Unbounded};

use ursula_common::{BucketName, Stamp, StreamKey, StreamName};

use super::Streams;
use crate::SharedMap;
use crate::entries::{self, Term};
use crate::stream::Stream;

/// An estimate of the memory of an entry. It shares its name with the stream.
const ENTRY_BYTES: usize = 32;

/// A place in the order of recent appends.
pub(crate) type RecencyKey = (Reverse<Stamp>, StreamName);

/// The entries of one bucket. A name is `None` only where a search begins.
#[derive(Debug, Clone, Default)]
pub(crate) struct Postings {
    latest: SharedMap<(Reverse<Stamp>, Option<StreamName>), ()>,
    /// Not in the order of stamps, so that an append moves only one entry.
    terms: SharedMap<(u64, Option<StreamName>), ()>,
}

impl Postings {
    /// The places from a stamp on, or after a place.
    pub(crate) fn latest(&self, after: Option<(Stamp, &str)>) -> impl Iterator<Item = RecencyKey> + use<'_> {
        let after = after.map(|(stamp, name)| (Reverse(stamp), StreamName::parse_any(name).ok()));
        let entries = self.latest.iter_from(after.as_ref().map_or(Unbounded, Excluded));
        entries.filter_map(|((stamp, name), ())| Some((*stamp, name.clone()?)))
    }

    /// The names with a term of attributes, or that of forks.
    pub(crate) fn names(&self, term: Term<'_>) -> impl Iterator<Item = &StreamName> + use<'_> {
        let hash = term.hash();
        let entries = self.terms.iter_from(Included(&(hash, None)));
        entries.map_while(move |((other, name), ())| name.as_ref().filter(|_| *other == hash))
    }

    fn add(&mut self, name: &StreamName, stream: &Stream) {
        self.latest.insert((Reverse(stream.appended), Some(name.clone())), ());
        let fork = stream.fork().map(|_| Term::Fork);
        for term in entries::attribute_terms(stream).into_iter().chain(fork) {
            self.terms.insert((term.hash(), Some(name.clone())), ());
        }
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
        let mut entry = (Reverse(before), Some(key.name.clone()));
        if let Some(postings) = self.postings.find_mut(&key.bucket)
            && postings.latest.remove(&entry).is_some()
        {
            entry.0 = Reverse(after);
            postings.latest.insert(entry, ());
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
