//! Lists streams with details: by name or by their last append, with folders, and filtered by attributes. Each answer takes a limited
//! amount of work, and says where to continue.

use std::cmp::Reverse;
use std::collections::BTreeSet;
use std::ops::Bound::{Excluded, Included, Unbounded};

use ursula_common::selection::Part;
use ursula_common::verb::{ListEntry, ListOrder, ListPart, ListPosition};
use ursula_common::work::{self, Meter};
use ursula_common::{Attributes, Condition, Error, Millis, Selection, Stamp, StreamName};

use crate::View;
use crate::recency::Latest;
use crate::stream::{Presence, Stream};
use crate::streams::{Streams, Walk, later};

/// The work of one answer, as a [`Meter`] counts it: about two milliseconds.
const WORK_MAX: usize = if cfg!(test) { 8 * STREAM_WORK } else { 1 << 20 };
/// The work for a look at a stream.
const STREAM_WORK: usize = 256;

/// A question for a part of a list.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct FindQuery {
    /// The names.
    pub selection: Selection,
    /// What the attributes must meet.
    pub conditions: Vec<Condition>,
    /// The order.
    pub order: ListOrder,
    /// The place after which the part begins. After a folder, it begins after all names in the folder.
    pub after: Option<ListPosition>,
    /// In the order of recent appends, streams without an append since this time are left out. Forks are not: their inherited records
    /// have the times of another group.
    pub since: Millis,
    /// The most entries, at least 1.
    pub limit: usize,
}

impl View<'_> {
    /// Lists streams that clients can see.
    ///
    /// # Errors
    /// [`Error::BucketNotFound`]; [`Error::Restoring`].
    pub fn find(&self, query: &FindQuery, now: Millis) -> Result<ListPart, Error> {
        self.check_open()?;
        let (selection, streams) = (&query.selection, self.streams_of(query.selection.bucket())?);
        let all = Latest { streams, selection, after: None };
        let last_stamp = match query.order {
            // Clients get this stamp in their cursor, so it is that of the streams that they may see. Any later one is greater all the
            // same.
            ListOrder::Recent | ListOrder::MovedSince(_) => all.last_stamp().unwrap_or(Stamp(0)),
            ListOrder::Name | ListOrder::Folders(_) => Stamp(0),
        };
        let part = ListPart { last_stamp, ..ListPart::default() };
        let mut finder = Finder { query, streams, now: self.now.max(now), work: 0, last: None, part };
        let is_complete = match query.order {
            ListOrder::MovedSince(since) if since >= last_stamp => true,
            ListOrder::Recent => finder.look_at_latest(),
            ListOrder::MovedSince(_) => selection.parts().iter().all(|part| finder.walk(part, None)),
            ListOrder::Name | ListOrder::Folders(_) => {
                let candidates = all.names_with(&query.conditions);
                selection.parts().iter().all(|part| finder.walk(part, candidates.as_ref()))
            }
        };
        let next = finder.last.filter(|_| !is_complete);
        Ok(ListPart { next, ..finder.part })
    }
}

/// An answer that is being collected.
struct Finder<'a> {
    query: &'a FindQuery,
    streams: &'a Streams,
    now: Millis,
    work: usize,
    /// The place of the last stream that was looked at, or of the folder that it has added.
    last: Option<ListPosition>,
    part: ListPart,
}

impl<'a> Finder<'a> {
    /// Looks at the streams by their last appends. Returns `false` if the answer is full before their end.
    fn look_at_latest(&mut self) -> bool {
        let (FindQuery { selection, conditions, after, since, .. }, streams) = (self.query, self.streams);
        let after = after.as_ref().map(|after| (after.stamp.0, after.name.as_str()));
        let new =
            Latest { streams, selection, after }.places(conditions).take_while(|(stamp, _)| stamp.0.time() >= *since);
        // Each stream with this stamp or a greater one is among the new ones.
        let first_new = (Stamp::at(*since), "\u{10ffff}");
        let after = Some(after.filter(|(stamp, _)| *stamp < first_new.0).unwrap_or(first_new));
        let old =
            (*since > Millis(0)).then_some(Latest { streams, selection, after }).into_iter().flat_map(Latest::forks);
        let places = new.chain(old.filter(|(stamp, _)| stamp.0.time() < *since));
        places
            .filter_map(|(_, name)| streams.named(selection.bucket(), name))
            .all(|(name, stream)| self.look_at(&name, &stream))
    }

    /// Looks at the streams of a part by name, or only at some candidates. Returns `false` if the answer is full before their end.
    fn walk(&mut self, part: &Part, candidates: Option<&BTreeSet<StreamName>>) -> bool {
        let (streams, bucket) = (self.streams, self.query.selection.bucket());
        let since = if let ListOrder::MovedSince(since) = self.query.order { since.time() } else { Millis(0) };
        'seek: loop {
            let after =
                self.last.as_ref().or(self.query.after.as_ref()).map(|after| after.name.clone()).unwrap_or_default();
            // No stream has a name that ends with `/`, and `0` is the character after it.
            let past_folder = after.strip_suffix('/').filter(|_| self.folder(&after) == Some(&after));
            let past_folder = past_folder.map(|folder| format!("{folder}0"));
            let from = past_folder.as_deref().map_or(Excluded(after.as_str()), Included);
            let walk: Walk<'_> = match candidates {
                None => streams.walk_since(bucket, part, from, since),
                Some(names) => {
                    let names = names
                        .range::<str, _>((later(&part.text, from), Unbounded))
                        .take_while(|name| part.contains(name.as_str()));
                    Box::new(names.filter_map(|name| streams.named(bucket, name.clone())))
                }
            };
            for (name, stream) in walk {
                if !self.look_at(&name, &stream) {
                    return false;
                }
                if self.last.as_ref().is_some_and(|last| last.name.ends_with('/')) {
                    continue 'seek;
                }
            }
            return true;
        }
    }

    /// Adds a stream or its folder if it matches. Returns `false` instead if the answer is full.
    fn look_at(&mut self, name: &StreamName, stream: &Stream) -> bool {
        let FindQuery { conditions, order, limit, .. } = self.query;
        if self.part.entries.len() >= *limit || self.work >= WORK_MAX {
            return false;
        }
        let attributes = stream.attributes().map_or(Attributes::NONE, Attributes::as_str).as_bytes();
        let mut meter = Meter::default();
        let is_found = name.kind().is_visible()
            && stream.presence == Presence::Live
            && !stream.due(self.now)
            && !matches!(order, ListOrder::MovedSince(since) if stream.created > *since || stream.appended <= *since)
            && conditions.iter().all(|condition| work::finish(condition.matches(attributes, &mut meter)));
        self.work += STREAM_WORK + attributes.len().max(meter.used());
        let folder = self.folder(name.as_str()).filter(|_| is_found);
        let stamp = if *order == ListOrder::Recent { stream.appended } else { Stamp(0) };
        let position = ListPosition { stamp: Reverse(stamp), name: folder.unwrap_or(name.as_str()).to_owned() };
        if is_found {
            let info = folder.is_none().then(|| stream.info(stream.earliest(self.now)));
            self.part.entries.push(ListEntry { position: position.clone(), info });
        }
        self.last = Some(position);
        true
    }

    /// The folder that a name is in, with its `/`.
    fn folder<'n>(&self, name: &'n str) -> Option<&'n str> {
        let ListOrder::Folders(prefix) = self.query.order else { return None };
        Some(&name[..=prefix + name.get(prefix..)?.find('/')?])
    }
}
