//! Reads dead-letter streams, and for erasures wake streams. Subscriptions can share one, and clients can append anything
//! to it.

mod count;
mod erasure;
mod wakes;

use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use serde::Deserialize;
use ursula_common::verb::StreamInfo;
use ursula_common::{BucketName, ClientOffset, Error, Offset, StreamKey, StreamName, json, pieces};
use ursula_subscriptions::{Removal, Tail};

use super::lister::record_at;
use crate::cluster::Cluster;
use crate::cluster::link::RangeRequest;
pub(super) use count::LetterCounts;
pub(super) use erasure::LetterEraser;
pub(super) use wakes::Waiting;

/// One read has about so much of a dead-letter stream.
const PAGE_BYTES: usize = 1 << 20;

/// A dead letter without the content of its message.
#[derive(Deserialize)]
pub(super) struct Letter {
    pub(super) subscription_id: String,
    pub(super) stream: Arc<str>,
    pub(super) offset: String,
    pub(super) next: String,
    reason: Option<Arc<str>>,
    /// Set if its events were gone before it was written.
    pub(super) missed: Option<Removal>,
    /// Where the letter was before an erasure appended it again.
    copy_of: Option<String>,
    /// Whether it had been replayed by then.
    #[serde(default)]
    replayed: bool,
}

/// A dead-letter stream, as it was when it was opened.
pub(super) struct LetterStream<'a> {
    cluster: &'a Cluster,
    key: StreamKey,
    pub(super) tail: Tail,
}

/// Some messages of such a stream.
pub(super) struct Page {
    start: Offset,
    stored: Bytes,
    wanted: Range<Offset>,
}

/// One of them.
pub(super) struct Message<'a> {
    pub(super) place: Range<Offset>,
    text: &'a [u8],
    pub(super) letter: Option<Letter>,
}

impl<'a> LetterStream<'a> {
    /// `None` if no JSON stream has this name.
    pub(super) async fn open(cluster: &'a Cluster, bucket: &BucketName, name: &str) -> Result<Option<Self>, Error> {
        // A stored configuration can name an internal stream.
        let Ok(key) = StreamKey::parse(bucket.as_str(), name) else { return Ok(None) };
        let stream = |info: StreamInfo| LetterStream { cluster, key: key.clone(), tail: Tail::from(&info) };

        match cluster.describe(&key).await {
            Ok(info) if info.content_type.is_json() => Ok(Some(stream(info))),
            Ok(_) | Err(Error::StreamNotFound | Error::StreamGone) => Ok(None),
            Err(error) => Err(error),
        }
    }

    /// Its own messages that were not trimmed.
    fn retained(&self) -> Range<Offset> {
        self.tail.earliest.max(self.tail.start)..self.tail.tail
    }

    /// The first messages of a range that is not empty.
    pub(super) async fn page(&self, wanted: Range<Offset>) -> Result<Page, Error> {
        let request = |target| RangeRequest { bytes_max: PAGE_BYTES, ..record_at(wanted.start)(target) };
        let (_, range) = self.cluster.read(&self.key, None, request).await?;
        if range.next <= wanted.start {
            return Err(Error::Unavailable);
        }

        Ok(Page { start: range.start, stored: pieces::join(&range.pieces), wanted })
    }

    /// Whether a replay of this subscription that comes to a letter must handle it.
    pub(super) fn awaits_replay(&self, letter: &Letter, subscription: &str) -> bool {
        letter.subscription_id == subscription && !letter.replayed && !self.has_original_of(letter)
    }

    /// Whether a letter is a copy that an unfinished erasure has made.
    fn has_original_of(&self, letter: &Letter) -> bool {
        let Some(original) = letter.copy_of.as_deref().and_then(|text| text.parse::<ClientOffset>().ok()) else {
            return false;
        };

        self.retained().contains(&original.at.resolve(self.tail.tail, &self.tail.former))
    }
}

impl Page {
    /// Where the next page begins.
    pub(super) fn next(&self) -> Offset {
        Offset(self.start.0 + self.stored.len() as u64).min(self.wanted.end)
    }

    /// The messages that begin in the wanted range.
    pub(super) fn messages(&self) -> impl Iterator<Item = Message<'_>> {
        let mut at = self.start;
        let placed = json::messages(&self.stored).map(move |text| {
            let place = at..Offset(at.0 + text.len() as u64 + 1);
            at = place.end;
            (place, text)
        });

        let wanted = placed.filter(|(place, _)| self.wanted.contains(&place.start));
        wanted.map(|(place, text)| Message { place, text, letter: parse(text) })
    }
}

fn parse(text: &[u8]) -> Option<Letter> {
    // The library would also take a list of the values.
    if !text.trim_ascii_start().starts_with(b"{") {
        return None;
    }

    let letter: Letter = serde_json::from_slice(text).ok()?;
    StreamName::parse(&letter.stream).is_ok().then_some(letter)
}
