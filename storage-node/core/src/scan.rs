//! The walk over names behind every list. It passes over what a filter rejects, and ends when its page is full or its budget
//! is spent.

use std::ops::Bound::{self, Excluded, Included, Unbounded};

use ursula_common::selection::Part;
use ursula_common::{Condition, Error, Millis, Selection, StreamName};

use crate::View;
use crate::entries::Term;
use crate::recency::{Latest, Shortcut};
use crate::stream::Stream;

/// Which streams a list looks at.
pub(crate) struct Scan<'a> {
    pub(crate) selection: &'a Selection,
    pub(crate) among: Among<'a>,
    /// The stored name at which the page begins.
    pub(crate) from: Bound<&'a str>,
    /// Streams that were neither touched nor appended to since this time may be left out.
    pub(crate) since: Millis,
    /// What the attributes must meet.
    pub(crate) conditions: &'a [Condition],
    /// Names with a `/` after this many bytes are in a folder. A page takes only one stream of each folder.
    pub(crate) folders: Option<usize>,
    /// The most streams of the page.
    pub(crate) limit: usize,
}

/// The names that a scan walks over.
#[derive(Clone, Copy)]
pub(crate) enum Among<'a> {
    /// Those of all streams that are not kept.
    Current,
    /// The same, but streams without this term may be left out.
    WithTerm(Term<'a>),
    /// Those of soft-deleted streams.
    SoftDeleted,
}

/// A part of a list, in the order of stored names.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Page<T> {
    /// The streams.
    pub streams: Vec<T>,
    /// The name or folder after which the list continues; `None` at the end.
    pub next: Option<String>,
}

impl<'a> Scan<'a> {
    /// A scan of current streams, without a filter.
    pub(crate) fn new(selection: &'a Selection, from: Bound<&'a str>, limit: usize) -> Scan<'a> {
        Scan { selection, among: Among::Current, from, since: Millis(0), conditions: &[], folders: None, limit }
    }

    /// The folder that a name is in, with its `/`.
    pub(crate) fn folder<'n>(&self, name: &'n str) -> Option<&'n str> {
        let prefix = self.folders?;
        let slash = prefix + name.get(prefix..)?.find('/')?;

        Some(&name[..=slash])
    }

    /// The least text after a name, or after all names of a folder.
    fn past(&self, name: &str) -> String {
        match name.strip_suffix('/') {
            // No stream has a name that ends with `/`, and `0` is the character after it.
            Some(folder) if self.folder(name) == Some(name) => format!("{folder}0"),
            Some(_) | None => format!("{name}\0"),
        }
    }
}

impl View<'_> {
    /// Collects what `pick` makes of the streams that meet the conditions. It returns `None` for a stream that is not wanted.
    ///
    /// # Errors
    /// [`Error::BucketNotFound`]; [`Error::Restoring`].
    pub(crate) fn scan<T>(
        &self,
        scan: &Scan<'_>,
        mut pick: impl FnMut(&StreamName, &Stream) -> Option<T>,
    ) -> Result<Page<T>, Error> {
        self.check_open()?;
        let Scan { selection, among, since, conditions, .. } = *scan;
        let bucket = selection.bucket();
        let streams = self.streams_of(bucket)?;

        // Only current streams have the terms of their attributes.
        let has_terms = matches!(among, Among::Current) && !conditions.is_empty();
        let postings = if has_terms { streams.postings_of(bucket) } else { Default::default() };
        let all = Latest { streams, postings: &postings, selection, after: None };
        let mut shortcut = Shortcut::new(all, if has_terms { conditions } else { &[] });

        let mut budget = self.page_budget();
        let mut picked = Vec::new();
        // The last name that was looked at, or the folder that it has added.
        let mut last: Option<String> = None;
        let mut parts: &[Part] = selection.parts();

        'seek: while let Some((part, later_parts)) = parts.split_first() {
            let first = match (&last, scan.from) {
                (Some(last), _) => scan.past(last),
                (None, Excluded(name)) => scan.past(name),
                (None, Included(name)) => name.to_owned(),
                (None, Unbounded) => String::new(),
            };
            let steps = match among {
                Among::Current => shortcut.walk(part, Included(&first), since),
                Among::WithTerm(term) => streams.walk_term(bucket, term, part, &first),
                Among::SoftDeleted => streams.walk_soft_deleted(bucket, part, Included(&first), since),
            };

            for (name, stream) in steps {
                // A full page goes on to the next stream, so that it does not announce more if there is none.
                let is_full = picked.len() >= scan.limit && stream.is_some();
                if is_full || (budget.is_spent() && last.is_some()) {
                    return Ok(Page { streams: picked, next: last });
                }

                let matching = stream.filter(|stream| budget.matches(stream, conditions));
                let Some(item) = matching.and_then(|stream| pick(&name, &stream)) else {
                    name.as_str().clone_into(last.get_or_insert_default());
                    if shortcut.missed() {
                        continue 'seek;
                    }
                    continue;
                };

                picked.push(item);
                let folder = scan.folder(name.as_str());
                folder.unwrap_or(name.as_str()).clone_into(last.get_or_insert_default());
                if folder.is_some() {
                    continue 'seek;
                }
            }
            parts = later_parts;
        }

        Ok(Page { streams: picked, next: None })
    }
}
