//! Lists streams as they are stored, including kept ones and those that only forks need, for undeletes and erasures.

use std::borrow::Cow;
use std::ops::Bound::Excluded;

use ursula_common::limits::LIST_ITEMS_MAX;
use ursula_common::selection::Part;
use ursula_common::verb::{Incarnation, StreamInfo};
use ursula_common::{BucketName, Condition, Error, Millis, Selection, StreamId, StreamKey, StreamKind, StreamName};

use crate::scan::{Among, Page, Scan};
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
    /// Whether soft-deleted streams are wanted, or else the others.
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

impl View<'_> {
    /// Lists streams of clients, including those that only forks need. Looks at a limited number of them.
    ///
    /// # Errors
    /// [`Error::BucketNotFound`]; [`Error::Restoring`].
    pub fn list_stored(&self, query: &StoredQuery, now: Millis) -> Result<Page<StoredStream>, Error> {
        let StoredQuery { bucket, part, kept, after, id, limit, since, before, conditions } = query;
        let now = self.now.max(now);
        let mut room = LIST_ITEMS_MAX as usize;
        let mut describe = |name: &StreamName, stream: &Stream| {
            stored(name, &self.as_rescheduled(bucket, Cow::Borrowed(stream)), now, self.skew, &mut room)
        };

        if let Some(id) = id {
            self.check_open()?;
            self.streams_of(bucket)?;
            let key = StreamKey::parse(bucket.as_str(), &part.text).map_err(|_| Error::Malformed)?;
            let found = self.incarnation(&key, *id).map(|(key, stream)| describe(&key.name, &stream));
            return Ok(Page { streams: Vec::from_iter(found), next: None });
        }

        let (among, kind) =
            if *kept { (Among::SoftDeleted, StreamKind::SoftDeleted) } else { (Among::Current, StreamKind::Client) };
        let selection = Selection::new(bucket.clone(), vec![part.clone()]);
        let scan = Scan { among, since: *since, conditions, ..Scan::new(&selection, Excluded(after), *limit) };
        let times = *since..before.unwrap_or(Millis(u64::MAX));

        self.scan(&scan, |name, stream| {
            let is_wanted = name.kind() == kind && times.contains(&stream.appended.time());
            is_wanted.then(|| describe(name, stream))
        })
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
