//! Lists streams with details: by name or by their last append, with folders, and filtered by attributes. Each answer takes a limited
//! amount of work, and says where to continue.

use std::cmp::Reverse;
use std::ops::Bound::{Excluded, Included};

use ursula_common::selection::Part;
use ursula_common::verb::{ListEntry, ListOrder, ListPart, ListPosition};
use ursula_common::work::{self, Meter};
use ursula_common::{Attributes, Condition, Error, Millis, Selection, Stamp, StreamName};

use crate::State;
use crate::stream::{Presence, Stream};
use crate::streams::Streams;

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
    /// The most entries, at least 1.
    pub limit: usize,
}

impl State {
    /// Lists streams that clients can see.
    ///
    /// # Errors
    /// [`Error::BucketNotFound`]; [`Error::Restoring`].
    pub fn find(&self, query: &FindQuery, now: Millis) -> Result<ListPart, Error> {
        self.check_open()?;
        let bucket = self.buckets.get(query.selection.bucket()).ok_or(Error::BucketNotFound)?;
        // Clients get this stamp in their cursor, so it is that of the streams that they may see. Any later one is greater all the same.
        let newest = || bucket.streams.latest(&query.selection, None).next();
        let last_stamp = match query.order {
            ListOrder::Recent | ListOrder::MovedSince(_) => newest().map_or(Stamp(0), |(_, stream)| stream.appended),
            ListOrder::Name | ListOrder::Folders(_) => Stamp(0),
        };
        let part = ListPart { last_stamp, ..ListPart::default() };
        let mut finder = Finder { query, now: self.now.max(now), work: 0, last: None, part };
        let is_complete = match query.order {
            ListOrder::MovedSince(since) if since >= last_stamp => true,
            ListOrder::Recent => {
                let after = query.after.as_ref().map(|after| (after.stamp.0, after.name.as_str()));
                let mut latest = bucket.streams.latest(&query.selection, after);
                latest.all(|(name, stream)| finder.look_at(name, stream))
            }
            ListOrder::Name | ListOrder::Folders(_) | ListOrder::MovedSince(_) => {
                query.selection.parts().iter().all(|part| finder.walk(&bucket.streams, part))
            }
        };
        let next = finder.last.filter(|_| !is_complete).map(position);
        Ok(ListPart { next, ..finder.part })
    }
}

/// An answer that is being collected.
struct Finder<'a> {
    query: &'a FindQuery,
    now: Millis,
    work: usize,
    /// The place of the last stream that was looked at, or of the folder that it has added.
    last: Option<(Stamp, &'a str)>,
    part: ListPart,
}

impl<'a> Finder<'a> {
    /// Looks at the streams of a part by name. Returns `false` if the answer is full before their end.
    fn walk(&mut self, streams: &'a Streams, part: &Part) -> bool {
        'seek: loop {
            let asked = self.query.after.as_ref().map(|after| after.name.as_str());
            let after = self.last.map(|(_, name)| name).or(asked).unwrap_or_default();
            // No stream has a name that ends with `/`, and `0` is the character after it.
            let past_folder = after.strip_suffix('/').filter(|_| self.folder(after) == Some(after));
            let past_folder = past_folder.map(|folder| format!("{folder}0"));
            let from = past_folder.as_deref().map_or(Excluded(after), Included);
            for (name, stream) in streams.walk(part, from) {
                if !self.look_at(name, stream) {
                    return false;
                }
                if self.last.is_some_and(|(_, last)| last.ends_with('/')) {
                    continue 'seek;
                }
            }
            return true;
        }
    }

    /// Adds a stream or its folder if it matches. Returns `false` instead if the answer is full.
    fn look_at(&mut self, name: &'a StreamName, stream: &Stream) -> bool {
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
        let place = (stamp, folder.unwrap_or(name.as_str()));
        self.last = Some(place);
        if is_found {
            let info = folder.is_none().then(|| stream.info(stream.earliest(self.now)));
            self.part.entries.push(ListEntry { position: position(place), info });
        }
        true
    }

    /// The folder that a name is in, with its `/`.
    fn folder<'n>(&self, name: &'n str) -> Option<&'n str> {
        let ListOrder::Folders(prefix) = self.query.order else { return None };
        Some(&name[..=prefix + name.get(prefix..)?.find('/')?])
    }
}

fn position((stamp, name): (Stamp, &str)) -> ListPosition {
    ListPosition { stamp: Reverse(stamp), name: name.to_owned() }
}
