//! What a subscription needs to know of one stream.

use ursula_common::verb::{Lifetime, SnapshotInfo, StreamInfo};
use ursula_common::{Former, Lineage, Millis, Offset, Stamp, StreamId};

/// The end of a stream.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Tail {
    /// The incarnation.
    pub id: StreamId,
    /// Whether it is a fork.
    pub is_fork: bool,
    /// Where its own bytes begin: for a fork after those that it inherited.
    pub start: Offset,
    /// Where its retained bytes begin.
    pub earliest: Offset,
    /// Its end.
    pub tail: Offset,
    /// Whether it refuses appends.
    pub is_closed: bool,
    /// The commit time of its creation; 0 if it is not known.
    pub created: Millis,
    /// The commit time of its last record, or else of its creation. It can be too late if `created` is 0.
    pub appended: Millis,
    /// The result of a search: a time, and the position before the first own record from then on.
    pub found: Option<(Millis, Offset)>,
    /// Its offsets before restores.
    pub former: Box<[Former]>,
    /// The checks of its offsets.
    pub lineage: Lineage,
    /// When it expires, if it does.
    pub expiry: Option<Expiry>,
    /// Whether the server trims it, and not only its clients.
    pub has_retention: bool,
    /// Where it began when it got its retention, if this gateway has seen that.
    pub earliest_before_retention: Option<Offset>,
}

/// The end of the lifetime of a stream.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Expiry {
    /// It does not expire before this time. Reads can make it live longer.
    pub at: Millis,
    /// The time to live that each append renews; 0 for a fixed time.
    pub ttl_ms: u64,
}

/// Where the processing of a stream goes on.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Position {
    At(Offset),
    /// Only a search for the first record from this time on can tell.
    Since(Millis),
}

impl Position {
    pub(crate) fn known(self) -> Option<Offset> {
        match self {
            Position::At(at) => Some(at),
            Position::Since(_) => None,
        }
    }
}

impl Tail {
    /// Whether there are bytes after a position. Trimmed ones cannot be read.
    pub(crate) fn has_after(&self, position: Offset) -> bool {
        position.max(self.earliest) < self.tail
    }

    /// Whether it has retained bytes of its own.
    pub(crate) fn has_bytes(&self) -> bool {
        self.has_after(self.start)
    }

    /// A lower bound of the commit time of its last record.
    pub(crate) fn appended_at_least(&self) -> Millis {
        if self.created > Millis(0) { self.appended } else { Millis(0) }
    }

    /// The position before the first own record from a commit time on.
    pub(crate) fn first_since(&self, time: Millis) -> Position {
        if self.appended < time {
            return Position::At(self.tail);
        }
        if self.created >= time || !self.has_bytes() {
            return Position::At(self.start);
        }
        match self.found {
            Some((searched, at)) if searched == time => Position::At(at.min(self.tail)),
            Some(_) | None => Position::Since(time),
        }
    }

    /// Keeps what only an earlier description of the same stream tells.
    pub(crate) fn after(self, before: &Tail) -> Tail {
        let has_new_retention = self.has_retention && !before.has_retention;
        let earliest = has_new_retention.then_some(before.earliest).or(before.earliest_before_retention);

        Tail { found: self.found.or(before.found), earliest_before_retention: earliest, ..self }
    }

    /// Adds the offset that a search by time has returned together with this description of the stream.
    ///
    /// A search also returns inherited records, and does not say whether wanted records were trimmed. So unless it has
    /// passed an own record, the position is the start: a worker that reads from there learns of any trim.
    #[must_use]
    pub fn with_found(self, time: Millis, at: Offset) -> Tail {
        let position = if at > self.start.max(self.earliest) { at } else { self.start };
        Tail { found: Some((time, position)), ..self }
    }
}

impl From<&StreamInfo> for Tail {
    fn from(info: &StreamInfo) -> Tail {
        let expiry = match info.lifetime {
            Lifetime::Forever | Lifetime::NoDefault => None,
            Lifetime::ExpiresAt { at, .. } => Some(Expiry { at, ttl_ms: 0 }),
            Lifetime::Ttl(seconds) => {
                let ttl_ms = seconds.saturating_mul(1000);
                Some(Expiry { at: Millis(info.appended.time().0.saturating_add(ttl_ms)), ttl_ms })
            }
        };

        // A client that publishes a snapshot trims on purpose, and often the output of its own worker.
        let is_folded = info.retention.snapshot && info.snapshot.as_deref().is_some_and(is_of_fold);
        let has_limit = info.retention.max_age.is_some() || info.retention.max_bytes.is_some();

        Tail {
            id: info.id,
            is_fork: info.fork.is_some(),
            start: info.fork.as_ref().map_or(info.tail.first(), |fork| fork.at),
            earliest: info.earliest,
            tail: info.tail,
            is_closed: info.closed,
            created: info.created.time(),
            // A time that is not known counts as recent.
            appended: if info.appended == Stamp(0) { Millis(u64::MAX) } else { info.appended.time() },
            found: None,
            former: info.former.as_slice().into(),
            lineage: info.lineage.clone(),
            expiry,
            has_retention: has_limit || is_folded,
            earliest_before_retention: None,
        }
    }
}

/// Whether the server has published a snapshot: see `docs/formats/folds.md`.
fn is_of_fold(snapshot: &SnapshotInfo) -> bool {
    let is_digest = |value: &str| value.len() == 32 && value.bytes().all(|byte| byte.is_ascii_hexdigit());
    let content_type = snapshot.content_type.to_string();

    content_type.split(';').filter_map(|parameter| parameter.trim().strip_prefix("fold=")).any(is_digest)
}
