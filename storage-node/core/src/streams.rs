//! The streams of one bucket, by their stored names. Only this file and the index of recent appends know how they are held.

use std::ops::Bound::{self, Excluded, Included, Unbounded};
use std::sync::Arc;

use ursula_common::name::{FIRST_NAME, kept_prefix};
use ursula_common::selection::Part;
use ursula_common::{Error, Selection, Stamp, StreamName};

use crate::recency::{ByName, RecencyIndex};
use crate::stream::{Presence, Stream};

/// A stream, and its stored name.
pub(crate) type Named<'a> = (&'a StreamName, &'a Arc<Stream>);

/// Each stream is shared with frozen copies of the state; see [`State::freeze`](crate::State::freeze).
#[derive(Debug, Clone, Default)]
pub(crate) struct Streams {
    by_name: ByName,
    recency: RecencyIndex,
}

impl Streams {
    pub(crate) fn get(&self, name: &StreamName) -> Option<&Stream> {
        self.by_name.get(name).map(Arc::as_ref)
    }

    /// A change of [`Stream::appended`] must be followed by [`Streams::renew`].
    pub(crate) fn get_mut(&mut self, name: &StreamName) -> Option<&mut Stream> {
        self.by_name.get_mut(name).map(Arc::make_mut)
    }

    /// The same for a live stream. Its time may be over.
    pub(crate) fn live(&mut self, name: &StreamName) -> Result<&mut Stream, Error> {
        let stream = self.by_name.get_mut(name).ok_or(Error::StreamNotFound)?;
        match stream.presence {
            Presence::Live => Ok(Arc::make_mut(stream)),
            Presence::Deleted | Presence::Expired => Err(Error::StreamGone),
        }
    }

    /// Notes that the stamp of the last append of a stream has grown.
    pub(crate) fn renew(&mut self, name: &StreamName, old: Stamp, new: Stamp) {
        self.recency.renew(&self.by_name, name, old, new);
    }

    /// Adds a stream under a name that is free.
    pub(crate) fn insert(&mut self, name: &StreamName, stream: Arc<Stream>) {
        let stamp = stream.appended;
        self.by_name.insert(name.clone(), stream);
        self.recency.add(&self.by_name, name, stamp);
    }

    pub(crate) fn remove(&mut self, name: &StreamName) -> Option<Arc<Stream>> {
        let stream = self.by_name.remove(name)?;
        self.recency.remove(&self.by_name, name);
        Some(stream)
    }

    /// Removes all streams.
    pub(crate) fn take(&mut self) -> impl Iterator<Item = (StreamName, Arc<Stream>)> + use<> {
        std::mem::take(self).by_name.into_iter()
    }

    /// The streams of all kinds.
    pub(crate) fn all(&self) -> impl Iterator<Item = Named<'_>> {
        self.by_name.iter()
    }

    /// The same from a stored name on.
    pub(crate) fn all_from<'a>(&'a self, from: Bound<&str>) -> impl Iterator<Item = Named<'a>> + use<'a> {
        self.range("", from)
    }

    /// All streams for changes, which must leave [`Stream::appended`] as it is.
    pub(crate) fn all_mut(&mut self) -> impl Iterator<Item = (&StreamName, &mut Arc<Stream>)> {
        self.by_name.iter_mut()
    }

    /// The streams of a part from a name on, except kept ones. Callers choose the [kinds](StreamName::kind), because those that they
    /// pass over count as work, too.
    pub(crate) fn walk<'a, 'p>(
        &'a self,
        part: &'p Part,
        from: Bound<&str>,
    ) -> impl Iterator<Item = Named<'a>> + use<'a, 'p> {
        self.range(part.text.as_str().max(FIRST_NAME), from).take_while(|(name, _)| part.contains(name.as_str()))
    }

    /// The kept streams whose names were in a part, from a stored name on.
    pub(crate) fn walk_kept<'a>(&'a self, part: &Part, from: Bound<&str>) -> impl Iterator<Item = Named<'a>> + use<'a> {
        let prefix = kept_prefix(&part.text, part.is_name);
        self.range(&prefix, from).take_while(move |(name, _)| name.as_str().starts_with(&prefix))
    }

    /// The companions of the streams that have or had a name.
    pub(crate) fn companions<'a>(&'a self, owner: &'a StreamName) -> impl Iterator<Item = Named<'a>> {
        self.range(owner.companion(0).as_str(), Unbounded).take_while(|(name, _)| name.is_companion_of(owner))
    }

    /// The selected streams by descending stamp, and those with equal stamps by name. Begins after this stamp and name.
    pub(crate) fn latest<'a>(
        &'a self,
        selection: &'a Selection,
        after: Option<(Stamp, &'a str)>,
    ) -> impl Iterator<Item = (&'a StreamName, &'a Stream)> {
        self.recency.latest(&self.by_name, selection, after)
    }

    /// Asserts that the index describes the streams.
    pub(crate) fn check(&self) {
        self.recency.check(&self.by_name);
    }

    /// Begins at `first`, or at `from` if that is later.
    fn range<'a>(&'a self, first: &str, from: Bound<&str>) -> impl Iterator<Item = Named<'a>> + use<'a> {
        let is_later = matches!(from, Included(name) | Excluded(name) if name >= first);
        self.by_name.range::<str, _>((if is_later { from } else { Included(first) }, Unbounded))
    }
}
