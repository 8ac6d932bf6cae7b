//! Lists streams with details: by name or by their last append, with folders, and filtered by attributes. Each answer takes a limited
//! amount of work, and says where to continue.

use std::cmp::Reverse;
use std::ops::Bound::{Excluded, Included};

use ursula_common::selection::Part;
use ursula_common::verb::{ListEntry, ListOrder, ListPart, ListPosition};
use ursula_common::{Condition, Error, Millis, Selection, Stamp, StreamName};

use crate::View;
use crate::recency::{Latest, Shortcut};
use crate::skew::Skew;
use crate::stream::{Presence, Stream};
use crate::work::Budget;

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
        let postings = &streams.postings_of(selection.bucket());
        let all = Latest { streams, postings, selection, after: None };
        let last_stamp = match query.order {
            ListOrder::Recent | ListOrder::MovedSince(_) => self.last_selected_stamp(all),
            ListOrder::Name | ListOrder::Folders(_) => Stamp(0),
        };
        let part = ListPart { last_stamp, ..ListPart::default() };
        let mut finder =
            Finder { query, now: self.now.max(now), skew: self.skew, budget: self.page_budget(), last: None, part };
        let is_complete = match query.order {
            ListOrder::MovedSince(since) if since >= last_stamp => true,
            ListOrder::Recent => finder.look_at_latest(all),
            ListOrder::Name | ListOrder::Folders(_) | ListOrder::MovedSince(_) => {
                let mut shortcut = Shortcut::new(all, &query.conditions);
                selection.parts().iter().all(|part| finder.walk(part, &mut shortcut))
            }
        };
        let next = finder.last.filter(|_| !is_complete);
        Ok(ListPart { next, ..finder.part })
    }

    /// A stamp that no selected stream exceeds, and every later append does. Clients get it in their cursor, so it is
    /// that of a stream which they may see, unless finding one takes too long.
    fn last_selected_stamp(&self, all: Latest<'_>) -> Stamp {
        let budget = self.page_budget();
        let first = all.places(&[]).find(|(_, is_candidate)| *is_candidate || budget.is_spent());
        first.map_or(Stamp(0), |((stamp, _), _)| stamp.0)
    }
}

/// An answer that is being collected.
struct Finder<'a> {
    query: &'a FindQuery,
    now: Millis,
    skew: Skew,
    budget: Budget<'a>,
    /// The place of the last stream that was looked at, or of the folder that it has added.
    last: Option<ListPosition>,
    part: ListPart,
}

impl<'a> Finder<'a> {
    /// Looks at the streams by their last appends. Returns `false` if the answer is full before their end.
    fn look_at_latest(&mut self, all: Latest<'a>) -> bool {
        let FindQuery { selection, conditions, after, since, .. } = self.query;
        let is_new = |stamp: Stamp| stamp.time() >= *since;
        let after = after.as_ref().map(|after| (after.stamp.0, after.name.as_str()));
        let new = Latest { after, ..all }.places(conditions).take_while(|((stamp, _), _)| is_new(stamp.0));
        let first_old = Stamp::at(*since).0.checked_sub(1).map(|stamp| (Stamp(stamp), ""));
        let old_after = after.filter(|(stamp, _)| !is_new(*stamp)).or(first_old);
        let old = old_after.into_iter().flat_map(|after| Latest { after: Some(after), ..all }.forks());
        for ((stamp, name), is_candidate) in new.chain(old) {
            let (name, stream) = if is_candidate { all.streams.named(selection.bucket(), name) } else { (name, None) };
            // An append may have moved the stream since the entry was made.
            let stream = stream.filter(|it| it.appended == stamp.0 && (is_new(stamp.0) || it.fork().is_some()));
            if self.must_end(stream.is_some()) {
                return false;
            }
            match stream {
                Some(stream) => _ = self.look_at(&name, &stream),
                None => self.pass(stamp, &name),
            }
        }
        true
    }

    /// Looks at the streams of a part by name. Returns `false` if the answer is full before their end.
    fn walk(&mut self, part: &'a Part, shortcut: &mut Shortcut<'a>) -> bool {
        let since = if let ListOrder::MovedSince(since) = self.query.order { since.time() } else { Millis(0) };
        'seek: loop {
            let after =
                self.last.as_ref().or(self.query.after.as_ref()).map(|after| after.name.clone()).unwrap_or_default();
            // No stream has a name that ends with `/`, and `0` is the character after it.
            let past_folder = after.strip_suffix('/').filter(|_| self.folder(&after) == Some(&after));
            let past_folder = past_folder.map(|folder| format!("{folder}0"));
            let from = past_folder.as_deref().map_or(Excluded(after.as_str()), Included);
            for (name, stream) in shortcut.walk(part, from, since) {
                if self.must_end(stream.is_some()) {
                    return false;
                }
                let is_found = stream.is_some_and(|stream| self.look_at(&name, &stream));
                let skips = if is_found {
                    self.folder(name.as_str()).is_some()
                } else {
                    self.pass(Reverse(Stamp(0)), &name);
                    shortcut.missed()
                };
                if skips {
                    continue 'seek;
                }
            }
            return true;
        }
    }

    /// Whether the answer ends before a place. It must have made progress. A full one goes on to the next stream, so
    /// that it does not announce more if there is none.
    fn must_end(&self, has_stream: bool) -> bool {
        let is_full = self.part.entries.len() >= self.query.limit;
        (is_full && has_stream) || (self.budget.is_spent() && self.last > self.query.after)
    }

    /// Passes a place without a result. A name outside the selection must not reach the cursor of a client.
    fn pass(&mut self, stamp: Reverse<Stamp>, name: &StreamName) {
        let name = if self.query.selection.contains(name.as_str()) { name.to_string() } else { String::new() };
        self.last = self.last.take().max(Some(ListPosition { stamp, name }));
    }

    /// Adds a stream or its folder if it matches, and returns whether it does.
    fn look_at(&mut self, name: &StreamName, stream: &Stream) -> bool {
        let FindQuery { conditions, order, .. } = self.query;
        let is_found = self.budget.matches(stream, conditions)
            && name.kind().is_visible()
            && stream.presence == Presence::Live
            && !stream.due(self.now, self.skew)
            && !matches!(order, ListOrder::MovedSince(since) if stream.created > *since || stream.appended <= *since);
        let folder = self.folder(name.as_str()).filter(|_| is_found);
        let stamp = if *order == ListOrder::Recent { stream.appended } else { Stamp(0) };
        let position = ListPosition { stamp: Reverse(stamp), name: folder.unwrap_or(name.as_str()).to_owned() };
        if is_found {
            let info = folder.is_none().then(|| stream.info(stream.earliest(self.now)));
            self.part.entries.push(ListEntry { position: position.clone(), info });
        }
        self.last = Some(position);
        is_found
    }

    /// The folder that a name is in, with its `/`.
    fn folder<'n>(&self, name: &'n str) -> Option<&'n str> {
        let ListOrder::Folders(prefix) = self.query.order else { return None };
        Some(&name[..=prefix + name.get(prefix..)?.find('/')?])
    }
}
