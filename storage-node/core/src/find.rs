//! Lists streams with details: by name or by their last append, with folders, and filtered by attributes. Each answer takes a limited
//! amount of work, and says where to continue.

use std::cmp::Reverse;
use std::ops::Bound::Excluded;

use ursula_common::verb::{ListEntry, ListOrder, ListPart, ListPosition};
use ursula_common::{Condition, Error, Millis, Selection, Stamp};

use crate::View;
use crate::recency::Latest;
use crate::scan::Scan;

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

        let now = self.now.max(now);
        let part = match query.order {
            ListOrder::MovedSince(since) if since >= last_stamp => ListPart::default(),
            ListOrder::Recent => self.find_latest(query, all, now),
            ListOrder::Name | ListOrder::Folders(_) | ListOrder::MovedSince(_) => self.find_by_name(query, now)?,
        };

        Ok(ListPart { last_stamp, ..part })
    }

    fn find_by_name(&self, query: &FindQuery, now: Millis) -> Result<ListPart, Error> {
        let after = query.after.as_ref().map_or("", |after| &after.name);
        let mut scan =
            Scan { conditions: &query.conditions, ..Scan::new(&query.selection, Excluded(after), query.limit) };
        match query.order {
            ListOrder::Folders(prefix) => scan.folders = Some(prefix),
            ListOrder::MovedSince(since) => scan.since = since.time(),
            ListOrder::Name | ListOrder::Recent => {}
        }

        let position = |name: String| ListPosition { stamp: Reverse(Stamp(0)), name };
        let page = self.scan(&scan, |name, stream| {
            let has_stayed = matches!(query.order, ListOrder::MovedSince(since) if stream.created > since || stream.appended <= since);
            if has_stayed || !name.kind().is_visible() || !stream.is_live(now, self.skew) {
                return None;
            }

            Some(match scan.folder(name.as_str()) {
                Some(folder) => ListEntry { position: position(folder.to_owned()), info: None },
                None => ListEntry { position: position(name.to_string()), info: Some(stream.info(stream.earliest(now))) },
            })
        })?;

        Ok(ListPart { entries: page.streams, next: page.next.map(position), ..ListPart::default() })
    }

    /// Looks at the streams by their last appends.
    fn find_latest(&self, query: &FindQuery, all: Latest<'_>, now: Millis) -> ListPart {
        let FindQuery { selection, conditions, after, since, limit, .. } = query;
        let is_new = |stamp: Stamp| stamp.time() >= *since;
        let start = after.as_ref().map(|after| (after.stamp.0, after.name.as_str()));
        let mut budget = self.page_budget();

        let new = Latest { after: start, ..all }.places(conditions).take_while(|((stamp, _), _)| is_new(stamp.0));
        let first_old = Stamp::at(*since).0.checked_sub(1).map(|stamp| (Stamp(stamp), ""));
        let old_start = start.filter(|(stamp, _)| !is_new(*stamp)).or(first_old);
        let old = old_start.into_iter().flat_map(|start| Latest { after: Some(start), ..all }.forks());

        let mut part = ListPart::default();
        let mut last = None;
        for ((stamp, name), is_candidate) in new.chain(old) {
            let (name, stream) = if is_candidate { all.streams.named(selection.bucket(), name) } else { (name, None) };
            // An append may have moved the stream since the entry was made.
            let stream = stream.filter(|it| it.appended == stamp.0 && (is_new(stamp.0) || it.fork().is_some()));

            // The part must have made progress. A full one goes on to the next stream, as a scan does.
            let is_full = part.entries.len() >= *limit && stream.is_some();
            if is_full || (budget.is_spent() && last > *after) {
                return ListPart { next: last, ..part };
            }

            let Some(stream) = stream else {
                // A name outside the selection must not reach the cursor of a client.
                let name = if selection.contains(name.as_str()) { name.to_string() } else { String::new() };
                last = last.max(Some(ListPosition { stamp, name }));
                continue;
            };

            let position = ListPosition { stamp, name: name.to_string() };
            if budget.matches(&stream, conditions) && name.kind().is_visible() && stream.is_live(now, self.skew) {
                let info = Some(stream.info(stream.earliest(now)));
                part.entries.push(ListEntry { position: position.clone(), info });
            }
            last = Some(position);
        }

        part
    }

    /// A stamp that no selected stream exceeds, and every later append does. Clients get it in their cursor, so it is
    /// that of a stream which they may see, unless finding one takes too long.
    fn last_selected_stamp(&self, all: Latest<'_>) -> Stamp {
        let budget = self.page_budget();
        let first = all.places(&[]).find(|(_, is_candidate)| *is_candidate || budget.is_spent());
        first.map_or(Stamp(0), |((stamp, _), _)| stamp.0)
    }
}
