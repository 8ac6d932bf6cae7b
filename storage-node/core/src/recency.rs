//! Finds streams of clients through their [terms](Term): the latest ones of a folder, and those with an attribute. The results are
//! candidates, whose records the caller checks. See `docs/adr/0047-recent-streams.md`.

use std::cmp::Reverse;
use std::collections::{BTreeSet, BinaryHeap};
use std::ops::Bound::{self, Unbounded};

use ursula_common::selection::Part;
use ursula_common::{Attributes, BucketName, Condition, Millis, Selection, Stamp, StreamName};

use crate::entries::{self, Term};
use crate::stream::{Presence, Stream};
use crate::streams::{Streams, Walk, merged};

/// Of several terms, the one whose entry with this number is oldest counts as the rarest.
const PROBED: usize = if cfg!(test) { 2 } else { 256 };
/// A term with more streams is frequent: a walk by names meets them often enough.
const RARE_MAX: usize = if cfg!(test) { 4 } else { 16 << 10 };
/// Reading a record takes about as long as passing this many entries of a term.
const POSTINGS_PER_RECORD: usize = if cfg!(test) { 2 } else { 8 };
/// The places that a walk by names keeps.
const SORTED_MAX: usize = if cfg!(test) { 3 } else { 8 << 10 };

/// A place in the order of recent appends.
pub(crate) type Place = (Reverse<Stamp>, StreamName);

/// Places in order.
type Places<'a> = Box<dyn Iterator<Item = Place> + 'a>;

/// A question for the latest streams.
#[derive(Clone, Copy)]
pub(crate) struct Latest<'a> {
    pub(crate) streams: &'a Streams,
    pub(crate) selection: &'a Selection,
    /// The place after which the answer begins.
    pub(crate) after: Option<(Stamp, &'a str)>,
}

impl<'a> Latest<'a> {
    /// The selected live streams of clients. Leaves out some whose attributes do not meet these conditions.
    pub(crate) fn places(self, conditions: &[Condition]) -> Places<'a> {
        let mut sources = vec![self.selected()];
        sources.extend(self.indexed(conditions));
        let stored = if sources.len() == 1 { sources.remove(0) } else { rarest(sources) };
        union(in_order(self.changed_with(conditions)), self.unchanged(stored))
    }

    /// The stamp of the first of all [places](Latest::places).
    pub(crate) fn last_stamp(self) -> Option<Stamp> {
        let stored = self.unchanged(self.selected()).next().map(|(stamp, _)| stamp.0);
        self.changed().map(|(_, stream)| stream.appended).chain(stored).max()
    }

    /// The forks among the selected live streams.
    pub(crate) fn forks(self) -> Places<'a> {
        let changed = self.changed().filter(|(_, stream)| stream.fork().is_some());
        union(in_order(changed), self.unchanged(self.postings(Term::Fork)))
    }

    /// The names of all streams that may meet these conditions, in order. `None` unless the term of one is rare.
    pub(crate) fn names_with(self, conditions: &[Condition]) -> Option<BTreeSet<StreamName>> {
        self.streams.reader.tables()?;
        let sources = Some(self.indexed(conditions)).filter(|sources| !sources.is_empty())?;
        let stored: Vec<Place> = rarest(sources).take(RARE_MAX + 1).collect();
        let is_rare = stored.len() <= RARE_MAX;
        let changed = self.changed_with(conditions).map(|(name, _)| name.clone());
        is_rare.then(|| stored.into_iter().map(|(_, name)| name).chain(changed).collect())
    }

    /// The candidates in tables for each condition that has a term.
    fn indexed(self, conditions: &[Condition]) -> Vec<Places<'a>> {
        let places = |term| union(self.postings(Term::Attribute(term)), self.postings(Term::ManyAttributes));
        conditions.iter().filter_map(Condition::term).map(places).collect()
    }

    fn changed(self) -> impl Iterator<Item = (&'a StreamName, &'a Stream)> {
        let changed = self.selection.parts().iter().flat_map(move |part| {
            let names = self.streams.changed_in(self.selection.bucket(), &part.text, Unbounded);
            names.take_while(|(name, _)| part.contains(name.as_str()))
        });
        changed.filter_map(move |(name, stream)| Some((name, stream.filter(|stream| self.is_listed(name, stream))?)))
    }

    /// Memory has no index. But a list that had to look at all changed streams would need many answers, and each sorts them again.
    fn changed_with(self, conditions: &[Condition]) -> impl Iterator<Item = (&'a StreamName, &'a Stream)> {
        self.changed().filter(|(_, stream)| {
            let attributes = || stream.attributes().map_or(Attributes::NONE, Attributes::as_str);
            conditions.iter().all(|condition| condition.may_match(attributes()))
        })
    }

    fn is_listed(self, name: &StreamName, stream: &Stream) -> bool {
        let is_later = |(stamp, last)| (Reverse(stream.appended), name.as_str()) > (Reverse(stamp), last);
        stream.presence == Presence::Live && self.after.is_none_or(is_later) && name.kind().is_visible()
    }

    fn unchanged(self, stored: Places<'a>) -> Places<'a> {
        Box::new(stored.filter(move |(_, name)| !self.streams.changed.has(self.selection.bucket(), name)))
    }

    /// The selected streams with a term, as tables have them.
    fn postings(self, term: Term<'_>) -> Places<'a> {
        Box::new(self.all_postings(term).flatten())
    }

    /// The same, with `None` for each stream that is not selected.
    fn all_postings(self, term: Term<'_>) -> Box<dyn Iterator<Item = Option<Place>> + 'a> {
        let prefix = entries::term_prefix(self.selection.bucket(), term);
        let from = self.after.map(|(stamp, name)| [entries::posting(&prefix, stamp, name), vec![0]].concat());
        let decode = move |rest: &[u8], _: &[u8]| match entries::decode_posting(rest)? {
            (stamp, name) if self.selection.contains(name) => {
                Some(Some((Reverse(stamp), entries::decode_name(name.as_bytes())?)))
            }
            _ => Some(None),
        };
        Box::new(self.streams.reader.scan(&prefix, &from.unwrap_or_default(), Millis(0), decode))
    }

    /// The selected streams, from the term of the folder around them. While that has only others, a walk over the selected names runs
    /// beside it, and takes over if it ends first. So a quiet prefix in a busy folder costs no more than its own streams.
    fn selected(self) -> Places<'a> {
        let parts = self.selection.parts();
        let (first, last) = (parts.first().map_or("", |part| &part.text), parts.last().map_or("", |part| &part.text));
        let common = first
            .char_indices()
            .zip(last.chars())
            .find(|((_, a), b)| a != b)
            .map_or(first, |((at, _), _)| &first[..at]);
        let mut postings = self.all_postings(Term::Folder(entries::folder_of(common)));
        let mut names =
            parts.iter().flat_map(move |part| self.streams.walk(self.selection.bucket(), part, Unbounded)).fuse();
        let (mut sorted, mut is_cut, mut is_walked) = (BTreeSet::<Place>::new(), false, false);
        let mut done: Option<Place> = None;
        Box::new(std::iter::from_fn(move || {
            for passed in 1.. {
                let next = match is_walked && !(is_cut && sorted.is_empty()) {
                    true => Some(sorted.pop_first()?),
                    false => postings.next()?,
                };
                if next > done {
                    done = next;
                    break;
                }
                if is_walked || passed % POSTINGS_PER_RECORD != 0 {
                    continue;
                }
                let Some((name, stream)) = names.next() else {
                    is_walked = true;
                    continue;
                };
                sorted.extend(self.is_listed(&name, &stream).then_some((Reverse(stream.appended), name)));
                is_cut |= sorted.len() > SORTED_MAX && sorted.pop_last().is_some();
            }
            done.clone()
        }))
    }
}

impl Streams {
    /// Like [`Streams::walk`], but it may leave out streams that lack a term whose order is that of names.
    pub(crate) fn walk_term<'a>(
        &'a self,
        bucket: &'a BucketName,
        term: Term<'_>,
        part: &'a Part,
        from: &str,
    ) -> Walk<'a> {
        let prefix = entries::term_prefix(bucket, term);
        let decode =
            |rest: &[u8], _: &[u8]| Some((entries::decode_name(entries::decode_posting(rest)?.1.as_bytes())?, ()));
        let start = entries::posting(&prefix, Stamp(0), from.max(&part.text));
        let changed = self.changed_in(bucket, &part.text, Bound::Included(from)).map(|(name, _)| (name.clone(), ()));
        let names = merged(changed, self.reader.scan(&prefix, &start, Millis(0), decode)).map(|(name, ())| name);
        Box::new(names.take_while(|name| part.contains(name.as_str())).filter_map(|name| self.named(bucket, name)))
    }
}

/// Sorts only as far as the caller reads.
fn in_order<'a>(streams: impl Iterator<Item = (&'a StreamName, &'a Stream)>) -> Places<'a> {
    let mut heap: BinaryHeap<_> = streams.map(|(name, stream)| (stream.appended, Reverse(name))).collect();
    Box::new(std::iter::from_fn(move || heap.pop().map(|(stamp, Reverse(name))| (Reverse(stamp), name.clone()))))
}

fn union<'a>(one: Places<'a>, other: Places<'a>) -> Places<'a> {
    Box::new(merged(one.map(|place| (place, ())), other.map(|place| (place, ()))).map(|(place, ())| place))
}

/// The source that has the fewest streams among the next ones. Later sources are probed first, and one that ends is taken at once.
fn rarest(sources: Vec<Places<'_>>) -> Places<'_> {
    let mut best: (Vec<Place>, Places<'_>) = (Vec::new(), Box::new(std::iter::empty()));
    for mut source in sources.into_iter().rev() {
        let probed: Vec<Place> = source.by_ref().take(PROBED).collect();
        if probed.len() < PROBED {
            return Box::new(probed.into_iter());
        }
        if probed.last() > best.0.last() {
            best = (probed, source);
        }
    }
    Box::new(best.0.into_iter().chain(best.1))
}
