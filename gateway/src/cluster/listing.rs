//! Lists of streams with details, merged from the parts that all groups return.
//!
//! In the order of recent appends, a stream that gets an append moves to the front, and so can pass the place of a client. Such a list
//! therefore ends with the streams that have moved since it began, by name.
//!
//! The place of a client has the last stamp of the list's own streams, because that of the group would show when other tenants
//! append.

use std::cmp::Reverse;
use std::collections::HashSet;

use futures_util::future::try_join_all;
use ursula_common::limits::LIST_ITEMS_MAX;
use ursula_common::verb::{ListEntry, ListOrder, ListPart, ListPosition};
use ursula_common::{Condition, Error, GroupId, Millis, Selection, Stamp};
use ursula_proto::{from_status, v1};
use ursula_protocol::list::{Cursor, Listed};

use super::{Cluster, ReadCandidate};

/// A list during one request.
pub(crate) struct Listing<'a> {
    cluster: &'a Cluster,
    selection: Selection,
    conditions: &'a [Condition],
    order: ListOrder,
    /// See [`Listing::since`].
    since: Millis,
    /// See [`Listing::between`].
    ends_at_since: bool,
    /// `None` at the end.
    cursor: Option<Cursor>,
    /// The names that this request has listed by their appends. The limit of the request bounds them.
    seen: HashSet<String>,
}

/// Entries that follow each other.
pub(crate) struct Batch {
    pub(crate) entries: Vec<Listed>,
    /// With the position of an entry as `after`, the cursor that continues after that entry.
    pub(crate) cursor: Cursor,
}

impl<'a> Listing<'a> {
    pub(crate) fn new(
        cluster: &'a Cluster,
        selection: Selection,
        conditions: &'a [Condition],
        order: ListOrder,
        cursor: Cursor,
    ) -> Listing<'a> {
        let (cursor, seen) = (Some(cursor), HashSet::new());
        Listing { cluster, selection, conditions, order, since: Millis(0), ends_at_since: false, cursor, seen }
    }

    /// Lets a list by recent appends leave out the streams that have no record from this time on.
    #[must_use]
    pub(crate) fn since(self, since: Millis) -> Listing<'a> {
        Listing { since, ..self }
    }

    /// Lets a list by recent appends leave out the streams whose last append is not between these times.
    #[must_use]
    pub(crate) fn between(mut self, since: Option<Millis>, until: Option<Millis>) -> Listing<'a> {
        let is_new = |cursor: &&mut Cursor| self.order == ListOrder::Recent && **cursor == Cursor::default();
        if let (Some(cursor), Some(until)) = (self.cursor.as_mut().filter(is_new), until) {
            cursor.after = Some(ListPosition { stamp: Reverse(Stamp::at(until)), name: String::new() });
        }
        Listing { since: since.unwrap_or_default(), ends_at_since: true, ..self }
    }

    /// Where the list continues; `None` at its end.
    pub(crate) fn cursor(&self) -> Option<&Cursor> {
        self.cursor.as_ref()
    }

    /// Asks each group once, and returns up to `limit` entries, perhaps none. `None` at the end.
    ///
    /// # Errors
    /// Those of the groups.
    pub(crate) async fn next(&mut self, limit: usize) -> Result<Option<Batch>, Error> {
        self.next_within(limit, limit).await
    }

    /// The same with a limit for each group. Few of the entries that the groups return have to be listed again.
    pub(crate) async fn next_of_each_group(&mut self, group_limit: usize) -> Result<Option<Batch>, Error> {
        self.next_within(group_limit, LIST_ITEMS_MAX as usize).await
    }

    async fn next_within(&mut self, group_limit: usize, limit: usize) -> Result<Option<Batch>, Error> {
        let Some(mut cursor) = self.cursor.clone() else { return Ok(None) };
        let groups = self.cluster.data_groups().await?;
        let parts = try_join_all((0..groups).map(|index| self.ask(index, &cursor, group_limit))).await?;
        let stamps: Vec<_> = parts.iter().map(|part| part.last_stamp).collect();
        if cursor.since.is_empty() {
            cursor.since.clone_from(&stamps);
        }
        let (mut entries, after) = merge(parts, limit);
        let is_first_part = self.order == ListOrder::Recent && !cursor.is_in_moved;
        // Older forks follow, which only a search needs.
        let is_past = |after: &ListPosition| is_first_part && self.ends_at_since && after.stamp.0.time() < self.since;
        self.cursor = match after.filter(|after| !is_past(after)) {
            Some(after) => Some(Cursor { after: Some(after), ..cursor.clone() }),
            None if is_first_part && stamps != cursor.since => {
                Some(Cursor { is_in_moved: true, after: None, ..cursor.clone() })
            }
            None => None,
        };
        entries.retain(|entry| !self.seen.contains(&entry.position.name));
        if is_first_part {
            self.seen.extend(entries.iter().map(|entry| entry.position.name.clone()));
        }
        let maybe_repeated = cursor.is_in_moved;
        Ok(Some(Batch { entries: entries.into_iter().map(|entry| Listed { entry, maybe_repeated }).collect(), cursor }))
    }

    /// Asks the group with this index, from 0.
    async fn ask(&self, index: usize, cursor: &Cursor, limit: usize) -> Result<ListPart, Error> {
        let group = GroupId(index as u32 + 1);
        let mut request = v1::FindRequest {
            group: group.0,
            selection: Some((&self.selection).into()),
            conditions: self.conditions.iter().map(|condition| condition.as_str().to_owned()).collect(),
            order: None,
            after: cursor.after.clone().map(Into::into),
            limit: u32::try_from(limit).unwrap_or(u32::MAX),
            since_ms: self.since.0,
        };
        let since = cursor.since.get(index).filter(|_| cursor.is_in_moved);
        request.set_list_order(since.map_or(self.order, |since| ListOrder::MovedSince(*since)));
        let ask = |candidate: ReadCandidate| {
            let request = request.clone();
            async move { candidate.link.client().find(request).await.map_err(|status| from_status(&status)) }
        };
        self.cluster.ask(group, ask).await?.into_inner().try_into()
    }
}

/// The first entries of all groups, and the place after which the list continues unless it is complete.
fn merge(parts: Vec<ListPart>, limit: usize) -> (Vec<ListEntry>, Option<ListPosition>) {
    // The entries are complete only as far as every group has looked.
    let mut next = parts.iter().filter_map(|part| part.next.clone()).min();
    let mut entries: Vec<ListEntry> = parts.into_iter().flat_map(|part| part.entries).collect();
    entries.retain(|entry| next.as_ref().is_none_or(|next| entry.position <= *next));
    entries.sort_unstable_by(|a, b| a.position.cmp(&b.position));
    // Several groups can have the same folder.
    entries.dedup_by(|a, b| a.position == b.position);
    let is_cut = entries.len() > limit;
    entries.truncate(limit);
    // One group may still be searching the folder that another one has found.
    let has_next = |folder: &ListEntry| next.as_ref().is_some_and(|next| next.name.starts_with(&folder.position.name));
    if let Some(last) = entries.last().filter(|last| is_cut || (last.info.is_none() && has_next(last))) {
        next = Some(last.position.clone());
    }
    (entries, next)
}
