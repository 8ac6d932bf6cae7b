//! Finds streams of clients through their [terms](Term): the latest ones of a folder, and those with an attribute. The
//! results are candidates, whose records the caller checks.
//!
//! Several sources have all results among their entries, and it is not known which is the shortest. So they race: all
//! take a step in turn, and the one that has come furthest counts. No step takes long, so a page can end after any.
//!
//! With one order by time, a quiet prefix in a busy bucket would cost a walk over all streams.

use std::cmp::Reverse;
use std::collections::BTreeSet;
use std::iter::{from_fn, once, repeat_n, successors};
use std::ops::Bound::{self, Excluded, Unbounded};
use std::rc::Rc;

use ursula_common::selection::Part;
use ursula_common::{BucketName, Condition, Millis, Selection, Stamp, StreamName};

use crate::entries::{self, Term};
use crate::stream::Stream;
use crate::streams::{Postings, RecencyKey, Steps, Streams, later, merged};

/// Reading a record takes about as long as passing this many entries of a term.
const POSTINGS_PER_RECORD: usize = if cfg!(test) { 2 } else { 8 };
/// The first step of a walk by names reads a block of each table, which takes as long as passing this many.
const POSTINGS_PER_SEEK: usize = if cfg!(test) { 2 } else { 256 };

/// Places in order, each with whether it is a candidate. Others only show how far the search has come.
pub(crate) type RecencyKeys<'a> = Box<dyn Iterator<Item = (RecencyKey, bool)> + 'a>;

/// The same with `None` for each step that a source takes before it knows its first place.
type Source<'a> = Box<dyn Iterator<Item = Option<(RecencyKey, bool)>> + 'a>;

/// A question for the latest streams.
#[derive(Clone, Copy)]
pub(crate) struct Latest<'a> {
    pub(crate) streams: &'a Streams,
    /// See [`Streams::postings_of`].
    pub(crate) postings: &'a Postings,
    pub(crate) selection: &'a Selection,
    /// The place after which the answer begins.
    pub(crate) after: Option<(Stamp, &'a str)>,
}

impl<'a> Latest<'a> {
    /// The selected streams of clients. Leaves out some whose attributes do not meet these conditions.
    pub(crate) fn places(self, conditions: &[Condition]) -> RecencyKeys<'a> {
        self.with_terms(conditions.iter().filter_map(Condition::term).map(Term::Attribute))
    }

    /// The same, but it leaves out some that are no forks.
    pub(crate) fn forks(self) -> RecencyKeys<'a> {
        self.with_terms(once(Term::Fork))
    }

    fn with_terms(self, terms: impl Iterator<Item = Term<'a>>) -> RecencyKeys<'a> {
        let mut changed = vec![self.changed_by_stamp(), self.changed_by_name()];
        let mut stored = vec![ordered(self.stored_with(self.folder())), self.stored_by_name()];
        for term in terms {
            let streams = self.changed_with(term).map(move |name| self.streams.named(self.selection.bucket(), name));
            changed.push(sorted(streams.map(move |(name, stream)| self.place(name, stream.as_deref()))));
            stored.push(ordered(self.stored_with(term)));
        }
        Box::new(merged(race(changed), race(stored)))
    }

    fn changed_by_stamp(self) -> Source<'a> {
        let places = self.postings.latest(self.after).filter(move |place| self.is_after(place));
        ordered(places.map(move |place| {
            self.streams.reader.touched.add_entry();
            let is_selected = self.selection.contains(place.1.as_str());
            (place, is_selected)
        }))
    }

    fn changed_by_name(self) -> Source<'a> {
        let steps = self.selection.parts().iter().flat_map(move |part| {
            let steps = self.streams.changed_in(self.selection.bucket(), &part.text, Unbounded);
            steps.take_while(|(name, _)| part.contains(name.as_str()))
        });
        sorted(steps.map(move |(name, stream)| self.place(name, stream.as_deref())))
    }

    /// With this, a quiet prefix in a busy folder costs no more than its own streams.
    fn stored_by_name(self) -> Source<'a> {
        let walk = move |part| self.streams.walk(self.selection.bucket(), part, Unbounded);
        let steps = self.selection.parts().iter().flat_map(walk);
        let places = steps.map(move |(name, stream)| self.place(name, stream.as_deref()));
        let paced = places.flat_map(|place| once(place).chain(repeat_n(None, POSTINGS_PER_RECORD - 1)));
        sorted(repeat_n(None, POSTINGS_PER_SEEK).chain(paced))
    }

    /// The changed streams of the bucket that may have a term.
    fn changed_with(self, term: Term<'a>) -> impl Iterator<Item = StreamName> + use<'a> {
        let terms = once(term).chain(substitute(term));
        let names = terms.flat_map(move |term| self.postings.names(term)).cloned();
        names.inspect(move |_| self.streams.reader.touched.add_entry())
    }

    /// The same as tables have them.
    fn stored_with(self, term: Term<'a>) -> RecencyKeys<'a> {
        let own = self.scan(term);
        let Some(substitute) = substitute(term) else { return own };
        // Where one term has a tombstone, the other may have the stream. The place then comes twice.
        let candidates_first = |(place, is_candidate): (RecencyKey, bool)| ((place, !is_candidate), ());
        let both = merged(own.map(candidates_first), self.scan(substitute).map(candidates_first));
        Box::new(both.map(|((place, is_passed), ())| (place, !is_passed)))
    }

    fn scan(self, term: Term<'_>) -> RecencyKeys<'a> {
        let prefix = entries::term_prefix(self.selection.bucket(), term);
        let from = self.after.map(|(stamp, name)| [entries::posting(&prefix, stamp, name), vec![0]].concat());
        let decode = move |rest: &[u8], value: Option<&[u8]>| {
            let (stamp, name) = entries::decode_posting(rest)?;
            let place = (Reverse(stamp), entries::decode_name(name.as_bytes())?);
            Some((place, value.is_some() && self.selection.contains(name)))
        };
        Box::new(self.streams.reader.scan(&prefix, &from.unwrap_or_default(), Millis(0), decode))
    }

    /// The folder around all selected names.
    fn folder(self) -> Term<'a> {
        let parts = self.selection.parts();
        let first = parts.first().map_or("", |part| &part.text);
        let last = parts.last().map_or("", |part| &part.text);
        let difference = first.char_indices().zip(last.chars()).find(|((_, a), b)| a != b);
        Term::Folder(entries::folder_of(difference.map_or(first, |((at, _), _)| &first[..at])))
    }

    /// The place of a stream, if it is a candidate.
    fn place(self, name: StreamName, stream: Option<&Stream>) -> Option<RecencyKey> {
        let is_selected = name.kind().is_visible() && self.selection.contains(name.as_str());
        let place = (Reverse(stream?.appended), name);
        (is_selected && self.is_after(&place)).then_some(place)
    }

    fn is_after(self, (stamp, name): &RecencyKey) -> bool {
        self.after.is_none_or(|(last_stamp, last_name)| (*stamp, name.as_str()) > (Reverse(last_stamp), last_name))
    }
}

/// The race of a walk by names with the terms of its conditions. Once a term is read to its end, the walk needs only the
/// names that have it.
pub(crate) struct Shortcut<'a> {
    all: Latest<'a>,
    terms: Vec<TermNames<'a>>,
    /// The names of the first term that has ended.
    candidates: Option<Rc<BTreeSet<StreamName>>>,
}

struct TermNames<'a> {
    read: Vec<StreamName>,
    /// `None` for an entry that is no candidate.
    rest: Box<dyn Iterator<Item = Option<StreamName>> + 'a>,
}

impl<'a> Shortcut<'a> {
    pub(crate) fn new(all: Latest<'a>, conditions: &[Condition]) -> Shortcut<'a> {
        let names = |term| {
            let stored = all.stored_with(term).map(|((_, name), is_candidate)| is_candidate.then_some(name));
            TermNames { read: Vec::new(), rest: Box::new(all.changed_with(term).map(Some).chain(stored)) }
        };
        let terms = conditions.iter().filter_map(Condition::term).map(Term::Attribute).map(names).collect();
        Shortcut { all, terms, candidates: None }
    }

    /// Reads the terms for as long as the walk took for a stream that it did not need. Returns whether a new
    /// [walk](Shortcut::walk) is shorter now.
    pub(crate) fn missed(&mut self) -> bool {
        for term in &mut self.terms {
            for _ in 0..POSTINGS_PER_RECORD {
                let Some(name) = term.rest.next() else {
                    self.candidates = Some(Rc::new(term.read.drain(..).collect()));
                    self.terms.clear();
                    return true;
                };
                term.read.extend(name);
            }
        }
        false
    }

    /// Like [`Streams::walk_since`], but it may leave out streams that do not meet the conditions.
    pub(crate) fn walk(&self, part: &'a Part, from: Bound<&str>, since: Millis) -> Steps<'a> {
        let streams = self.all.streams;
        let bucket = self.all.selection.bucket();
        let Some(candidates) = self.candidates.clone() else { return streams.walk_since(bucket, part, from, since) };
        let first = candidates.range::<str, _>((later(&part.text, from), Unbounded)).next().cloned();
        let next =
            move |name: &StreamName| candidates.range::<str, _>((Excluded(name.as_str()), Unbounded)).next().cloned();
        let names = successors(first, next).take_while(|name| part.contains(name.as_str()));
        Box::new(names.map(|name| streams.named(bucket, name)))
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
    ) -> Steps<'a> {
        let prefix = entries::term_prefix(bucket, term);
        let decode = |rest: &[u8], value: Option<&[u8]>| {
            let (_, name) = entries::decode_posting(rest)?;
            Some((entries::decode_name(name.as_bytes())?, value.is_some()))
        };
        let start = entries::posting(&prefix, Stamp(0), from.max(&part.text));
        let changed = self.changed_in(bucket, &part.text, Bound::Included(from)).map(|(name, _)| (name, true));
        let names = merged(changed, self.reader.scan(&prefix, &start, Millis(0), decode));
        let names = names.take_while(|(name, _)| part.contains(name.as_str()));
        Box::new(names.map(|(name, is_candidate)| if is_candidate { self.named(bucket, name) } else { (name, None) }))
    }
}

/// The term that a stream may have instead of this one.
fn substitute(term: Term<'_>) -> Option<Term<'_>> {
    matches!(term, Term::Attribute(_)).then_some(Term::ManyAttributes)
}

/// A source that is in the order of places.
fn ordered<'a>(places: impl Iterator<Item = (RecencyKey, bool)> + 'a) -> Source<'a> {
    Box::new(places.map(Some))
}

/// A source in another order, which must be read to its end first. The budget of a page bounds its memory.
fn sorted<'a>(candidates: impl Iterator<Item = Option<RecencyKey>> + 'a) -> Source<'a> {
    let mut candidates = candidates.fuse();
    let mut places = BTreeSet::new();
    Box::new(from_fn(move || match candidates.next() {
        Some(place) => {
            places.extend(place);
            Some(None)
        }
        None => places.pop_first().map(|place| Some((place, true))),
    }))
}

/// The furthest place after each round. Its source has no entry since the round before, so no result lies in between.
/// For the same reason the race ends with any source. One of them must be [`ordered`].
fn race(mut sources: Vec<Source<'_>>) -> RecencyKeys<'_> {
    let mut reached: Option<RecencyKey> = None;
    let rounds = from_fn(move || {
        loop {
            let mut furthest = None;
            for source in &mut sources {
                furthest = furthest.max(source.next()?);
            }
            // A source can have a place twice: see `Latest::stored_with`.
            if let Some((place, is_candidate)) = furthest.filter(|(place, _)| Some(place) > reached.as_ref()) {
                reached = Some(place.clone());
                return Some((place, is_candidate));
            }
        }
    });
    Box::new(rounds.fuse())
}
