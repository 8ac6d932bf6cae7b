//! Lists streams as they are stored, including kept ones and those that only forks need, for undeletes and erasures.

use std::ops::Bound::Excluded;

use ursula_common::limits::LIST_ITEMS_MAX;
use ursula_common::selection::Part;
use ursula_common::verb::{Incarnation, StreamInfo};
use ursula_common::{BucketName, Condition, Error, Millis, Selection, StreamId, StreamKey, StreamKind, StreamName};

use crate::recency::{Latest, Shortcut};
use crate::skew::Skew;
use crate::stream::{Presence, Stream};
use crate::{Deletion, View};

/// A question for the streams that have or had some names.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct StoredQuery {
    /// The bucket.
    pub bucket: BucketName,
    /// The names that clients know.
    pub part: Part,
    /// Whether kept streams are wanted, or else the others.
    pub kept: bool,
    /// The stored name after which the answer begins.
    pub after: String,
    /// Only this stream of the name, kept or not.
    pub id: Option<StreamId>,
    /// The most streams of the answer.
    pub limit: usize,
    /// Streams without an append since this time are left out.
    pub since: Millis,
    /// Streams with an append since this time are left out.
    pub before: Option<Millis>,
    /// What the attributes must meet.
    pub conditions: Vec<Condition>,
}

/// A stream as it is stored.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct StoredStream {
    /// The stored name.
    pub name: StreamName,
    /// Its metadata.
    pub info: StreamInfo,
    /// If it can be undeleted: its deletion, and the time at which it ends.
    pub deletion: Option<Deletion>,
    /// Its first forks; at least one if it has any.
    pub forks: Vec<Incarnation>,
}

/// A part of the answer to a [`StoredQuery`].
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct StoredPage {
    /// In the order of their stored names.
    pub streams: Vec<StoredStream>,
    /// Where the next part begins; `None` at the end.
    pub next: Option<StreamName>,
}

impl View<'_> {
    /// Lists streams of clients, including those that only forks need. Looks at a limited number of them.
    ///
    /// # Errors
    /// [`Error::BucketNotFound`]; [`Error::Restoring`].
    pub fn list_stored(&self, query: &StoredQuery, now: Millis) -> Result<StoredPage, Error> {
        self.check_open()?;
        let StoredQuery { bucket, part, kept, after, id, limit, since, before, conditions } = query;
        let streams = self.streams_of(bucket)?;
        let (now, mut page, mut room) = (self.now.max(now), StoredPage::default(), LIST_ITEMS_MAX as usize);
        if let Some(id) = id {
            let key = StreamKey::parse(bucket.as_str(), &part.text).map_err(|_| Error::Malformed)?;
            if let Some((key, stream)) = self.incarnation(&key, *id) {
                page.streams.push(stored(&key.name, &self.as_rescheduled(bucket, stream), now, self.skew, &mut room));
            }
            return Ok(page);
        }
        let selection = &Selection::new(bucket.clone(), vec![part.clone()]);
        let postings = &streams.postings_of(bucket);
        let mut shortcut = Shortcut::new(Latest { streams, postings, selection, after: None }, conditions);
        let (kind, mut walk) = match kept {
            true => (StreamKind::Kept, streams.walk_kept(bucket, part, Excluded(after), *since)),
            false => (StreamKind::Client, streams.walk(bucket, part, Excluded(after))),
        };
        let times = *since..before.unwrap_or(Millis(u64::MAX));
        let mut budget = self.page_budget();
        while let Some((name, stream)) = walk.next() {
            let stream = stream.filter(|stream| budget.matches(stream, conditions));
            match stream.filter(|stream| name.kind() == kind && times.contains(&stream.appended.time())) {
                Some(stream) => {
                    page.streams.push(stored(&name, &self.as_rescheduled(bucket, stream), now, self.skew, &mut room))
                }
                // Kept streams have no terms.
                None if !kept && shortcut.missed() => walk = shortcut.walk(part, Excluded(name.as_str()), Millis(0)),
                None => {}
            }
            if page.streams.len() >= *limit || budget.is_spent() {
                page.next = Some(name);
                break;
            }
        }
        Ok(page)
    }
}

/// `room` counts the forks that the answer can still name.
fn stored(name: &StreamName, stream: &Stream, now: Millis, skew: Skew, room: &mut usize) -> StoredStream {
    let forks = stream.forks().take((*room).max(1));
    let forks: Vec<Incarnation> = forks.map(|(key, id)| Incarnation { key: key.clone(), id: *id }).collect();
    *room = room.saturating_sub(forks.len());
    let deletion = stream.deletion().zip(stream.deadline(skew));
    let deletion = deletion.filter(|(_, end)| stream.presence == Presence::Live && *end > now);
    let deletion = deletion.map(|(deletion, kept_until)| Deletion { kept_until, ..deletion });
    StoredStream { name: name.clone(), info: stream.info(stream.earliest(now)), deletion, forks }
}
