//! Resume tokens: how far a client has followed a selection of streams. A token has at most [`TEXT_MAX`] characters,
//! whatever the number of streams and groups is.
//!
//! It has a time that every group has passed, and for as many groups as fit the position in their log. A group without a
//! position continues at the time, so its newest events may be repeated.
//!
//! A position for each stream would not fit into the id of an event, and a time alone would repeat about a second of events at
//! each reconnect. The time is that of committed entries, because a new leader may have a slower clock.

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use ursula_common::times::{put_number, take_number};
use ursula_common::{BucketName, ClusterId, CommitPosition, Millis, Offset};
use xxhash_rust::xxh3::xxh3_64;

/// The longest token.
pub(super) const TEXT_MAX: usize = 199;
/// The same in bytes, before they are encoded.
const BYTES_MAX: usize = TEXT_MAX * 3 / 4;
/// The most bytes of a name. The search begins at a longer name again.
const NAME_BYTES_MAX: usize = 80;
const CHECK_BYTES: usize = 4;

/// The first byte: the version of the format.
const VERSION: u8 = 1;

/// Where tokens are valid. Another bucket or cluster refuses them.
#[derive(Debug, Clone, Copy)]
pub struct Origin<'a> {
    /// The cluster, if it is known.
    pub cluster: Option<ClusterId>,
    /// The bucket.
    pub bucket: &'a BucketName,
}

/// How far a client has followed a selection.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct FollowPosition {
    /// The positions of groups 1, 2, ...
    pub groups: Vec<CommitPosition>,
    /// The group whose streams are being searched, if there is one.
    pub search: Option<SearchProgress>,
}

/// A search for older changes, stream by stream in the order of their names.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct SearchProgress {
    /// The index of the group in [`FollowPosition::groups`], which has the position after the search.
    pub group: usize,
    /// The search finds changes since this time.
    pub since: Millis,
    /// The stream that is being sent. All streams before it were sent.
    pub name: String,
    /// What was sent of this stream.
    pub offset: Offset,
}

impl FollowPosition {
    /// Every group at the same time.
    pub fn at(time: Millis, groups: usize) -> FollowPosition {
        FollowPosition { groups: vec![CommitPosition::at(time); groups], search: None }
    }

    /// The token.
    pub fn text(&self, origin: &Origin<'_>) -> String {
        let time = |groups: &[CommitPosition]| groups.iter().map(|at| at.time.0).min().unwrap_or_default();
        let mut bytes = vec![VERSION];
        bytes.resize(1 + CHECK_BYTES, 0);
        match &self.search {
            None => {
                put_number(0, &mut bytes);
                put_number(time(&self.groups), &mut bytes);
            }
            Some(SearchProgress { group, since, name, offset }) => {
                // Groups are searched in order, so the others have two times.
                let (before, rest) = self.groups.split_at((*group).min(self.groups.len()));
                put_number(*group as u64 + 1, &mut bytes);
                put_number(if rest.len() > 1 { time(&rest[1..]) } else { time(rest) }, &mut bytes);
                put_number(if before.is_empty() { 0 } else { time(before) }, &mut bytes);
                put_number(rest.first().map_or(0, |at| at.time.0), &mut bytes);
                put_number(since.0, &mut bytes);
                let kept = name.floor_char_boundary(NAME_BYTES_MAX);
                put_number(if kept == name.len() { offset.0 } else { 0 }, &mut bytes);
                put_number(kept as u64, &mut bytes);
                bytes.extend_from_slice(&name.as_bytes()[..kept]);
            }
        }
        for at in &self.groups {
            let length = bytes.len();
            put_number(at.index, &mut bytes);
            if bytes.len() > BYTES_MAX {
                bytes.truncate(length);
                break;
            }
        }
        let check = check(origin, &bytes);
        bytes[1..=CHECK_BYTES].copy_from_slice(&check);
        URL_SAFE_NO_PAD.encode(&bytes)
    }

    /// Parses a token for a cluster with this number of groups. `None` if it is damaged, or belongs to another bucket or
    /// cluster.
    pub fn parse(text: &str, origin: &Origin<'_>, groups: usize) -> Option<FollowPosition> {
        let mut bytes = URL_SAFE_NO_PAD.decode(text).ok().filter(|bytes| bytes.len() > 1 + CHECK_BYTES)?;
        let sent = bytes[1..=CHECK_BYTES].to_vec();
        bytes[1..=CHECK_BYTES].fill(0);
        if bytes[0] != VERSION || sent != check(origin, &bytes) {
            return None;
        }
        let at = &mut (1 + CHECK_BYTES);
        let searched = take_number(&bytes, at)?;
        let mut position = FollowPosition::at(Millis(take_number(&bytes, at)?), groups);
        if let Some(group) = searched.checked_sub(1) {
            let group = usize::try_from(group).ok().filter(|group| *group < groups)?;
            let (before, own) = (take_number(&bytes, at)?, take_number(&bytes, at)?);
            position.groups[..group].fill(CommitPosition::at(Millis(before)));
            position.groups[group] = CommitPosition::at(Millis(own));
            let (since, offset) = (Millis(take_number(&bytes, at)?), Offset(take_number(&bytes, at)?));
            let length = usize::try_from(take_number(&bytes, at)?).ok()?;
            let name = bytes[*at..].get(..length)?;
            *at += length;
            let name = std::str::from_utf8(name).ok()?.to_owned();
            position.search = Some(SearchProgress { group, since, name, offset });
        }
        for group in &mut position.groups {
            if *at == bytes.len() {
                break;
            }
            group.index = take_number(&bytes, at)?;
        }
        (*at == bytes.len()).then_some(position)
    }
}

/// Ties a token to its cluster and bucket, and detects changes.
fn check(Origin { cluster, bucket }: &Origin<'_>, bytes: &[u8]) -> [u8; CHECK_BYTES] {
    let cluster = cluster.map_or([0; 16], |cluster| cluster.0.to_be_bytes());
    // The name of a bucket has no zero byte.
    let all = [&cluster[..], bucket.as_str().as_bytes(), &[0], bytes].concat();
    (xxh3_64(&all) as u32).to_be_bytes()
}

#[cfg(test)]
mod tests;
