//! Where a list by recent appends or a search continues, as an opaque text. It has a checksum over its content and its query, so that
//! a cursor of another query, bucket or cluster is refused.

use std::cmp::Reverse;
use std::hash::{Hash, Hasher};

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use bytes::{Buf, BufMut};
use ursula_common::verb::ListPosition;
use ursula_common::{ClusterId, Offset, Stamp, StreamId};
use xxhash_rust::xxh3::{Xxh3, xxh3_64_with_seed};

use crate::ProtocolError;
use crate::query::invalid;

/// No stream has a name that begins so. A list by name can therefore refuse a cursor.
pub(super) const BEGIN: &str = "__ds/";

/// How far a list by recent appends has come.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Cursor {
    /// The last stamp of the selected streams in each group when the list began, from group 1 on. Empty before that.
    pub since: Vec<Stamp>,
    /// Whether the list has come to its last part: the streams with an append since it began, by name.
    pub is_in_moved: bool,
    /// The place within that part or the first one.
    pub after: Option<ListPosition>,
    /// For a search: what is left of the stream at that place.
    pub rest: Option<StreamRest>,
}

/// The part of a stream that a search has yet to scan.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct StreamRest {
    /// The incarnation.
    pub stream: StreamId,
    /// The start of the part.
    pub start: Offset,
    /// Its end.
    pub end: Offset,
    /// How many more matches are wanted.
    pub wanted: u64,
    /// Whether an earlier page can have had the stream before this scan began.
    pub maybe_repeated: bool,
}

/// Identifies a query in one cluster.
#[derive(Debug, Clone, Copy)]
pub struct QueryId(pub(crate) u64);

impl QueryId {
    /// `query` has everything that must stay the same from page to page.
    pub(crate) fn new(cluster: Option<ClusterId>, query: impl Hash) -> QueryId {
        let mut hasher = Xxh3::new();
        (cluster.map(|cluster| cluster.to_string()), query).hash(&mut hasher);
        QueryId(hasher.finish())
    }

    /// The same with optional parameters. A query without them keeps its id.
    pub(crate) fn with<T: Hash + Default + PartialEq>(self, further: &T) -> QueryId {
        if *further == T::default() { self } else { QueryId::new(None, (self.0, further)) }
    }
}

impl Cursor {
    /// The text for clients.
    pub fn text(&self, query: QueryId) -> String {
        let mut bytes = Vec::new();
        bytes.put_u32(self.since.len() as u32);
        self.since.iter().for_each(|stamp| bytes.put_u64(stamp.0));
        let is_repeated = self.rest.is_some_and(|rest| rest.maybe_repeated);
        bytes.extend([self.is_in_moved, self.rest.is_some(), is_repeated].map(u8::from));
        if let Some(StreamRest { stream, start, end, wanted, .. }) = self.rest {
            [stream.0, start.0, end.0, wanted].into_iter().for_each(|number| bytes.put_u64(number));
        }
        if let Some(ListPosition { stamp: Reverse(stamp), name }) = &self.after {
            bytes.put_u64(stamp.0);
            bytes.put_slice(name.as_bytes());
        }
        bytes.put_u64(xxh3_64_with_seed(&bytes, query.0));
        format!("{BEGIN}{}", URL_SAFE_NO_PAD.encode(bytes))
    }

    /// Parses the value of `after` in a cluster with this number of groups for streams.
    ///
    /// # Errors
    /// [`ProtocolError::InvalidQuery`].
    pub fn parse(text: &str, query: QueryId, groups: usize) -> Result<Cursor, ProtocolError> {
        let problem =
            "is not from a response to this query: repeat the other parameters unchanged, or begin again without it";
        decode(text, query).filter(|cursor| cursor.since.len() == groups).ok_or(invalid("after", problem))
    }
}

fn decode(text: &str, query: QueryId) -> Option<Cursor> {
    let bytes = URL_SAFE_NO_PAD.decode(text.strip_prefix(BEGIN)?).ok()?;
    let (mut bytes, checksum) = bytes.split_last_chunk()?;
    if xxh3_64_with_seed(bytes, query.0) != u64::from_be_bytes(*checksum) {
        return None;
    }
    let since = (0..bytes.try_get_u32().ok()?).map(|_| bytes.try_get_u64().ok().map(Stamp)).collect::<Option<_>>()?;
    let (flags, mut bytes) = bytes.split_first_chunk()?;
    let [is_in_moved, has_rest, maybe_repeated]: [bool; 3] = flags.map(|flag| flag != 0);
    let mut number = || bytes.try_get_u64().ok();
    let rest = match has_rest {
        true => {
            let (stream, start, end) = (StreamId(number()?), Offset(number()?), Offset(number()?));
            Some(StreamRest { stream, start, end, wanted: number()?, maybe_repeated })
        }
        false => None,
    };
    let (stamp, name) = (number(), std::str::from_utf8(bytes).ok()?);
    let after = stamp.map(|stamp| ListPosition { stamp: Reverse(Stamp(stamp)), name: name.to_owned() });
    Some(Cursor { since, is_in_moved, after, rest })
}
