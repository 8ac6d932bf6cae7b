//! The lifetime and the retention of a stream, and their changes.

use std::sync::Arc;

use super::{Incarnation, StreamInfo};
use crate::{Millis, RecordEnd};

/// How long a stream lives.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub enum Lifetime {
    /// Until it is deleted.
    #[default]
    Forever,
    /// Only in an op: like `Forever`, whatever the bucket or the source of a fork has.
    NoDefault,
    /// Until this many seconds have passed without a read or a write.
    Ttl(u64),
    /// Until a point in time.
    ExpiresAt {
        /// The text of the client, which is compared and returned verbatim.
        text: Arc<str>,
        /// The time that the text names.
        at: Millis,
    },
}

/// The limits of what a stream retains. Whole records are trimmed from the beginning, never before a limit allows it,
/// but possibly later. Without limits, everything is retained.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Retention {
    /// Seconds that a record is retained, at least 1.
    pub max_age: Option<u64>,
    /// Stored bytes before the tail that are retained, at least 1.
    pub max_bytes: Option<u64>,
    /// Whether records before the oldest retained snapshot are trimmed.
    pub snapshot: bool,
    /// How many snapshots are retained, from 1 to [`SNAPSHOTS_MAX`]. `None` means one. A small type, because it adds
    /// nothing to the state of a stream.
    ///
    /// [`SNAPSHOTS_MAX`]: crate::limits::SNAPSHOTS_MAX
    pub max_snapshots: Option<u8>,
}

impl Retention {
    /// How many snapshots are retained.
    pub fn snapshots(&self) -> usize {
        self.max_snapshots.map_or(1, usize::from)
    }
}

/// Gives a stream another lifetime or retention.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ChangeRetention {
    /// The stream.
    pub stream: Incarnation,
    /// The change.
    pub change: RetentionChange,
    /// Ends of records, each with a time that no record before it exceeds. The leader adds them for a stricter limit,
    /// because the state machine knows neither records nor their times.
    pub boundaries: Vec<RecordEnd>,
}

/// New values. `None` keeps a limit, and `Some(None)` removes it.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct RetentionChange {
    /// [`Lifetime::Forever`] keeps the lifetime, and [`Lifetime::NoDefault`] removes it.
    pub lifetime: Lifetime,
    /// See [`Retention::max_age`].
    pub max_age: Option<Option<u64>>,
    /// See [`Retention::max_bytes`].
    pub max_bytes: Option<Option<u64>>,
}

impl RetentionChange {
    /// A retention after the change.
    pub fn applied_to(&self, before: Retention) -> Retention {
        let max_age = self.max_age.unwrap_or(before.max_age);
        let max_bytes = self.max_bytes.unwrap_or(before.max_bytes);
        Retention { max_age, max_bytes, ..before }
    }

    /// Whether it makes a difference to a stream.
    pub fn alters(&self, stream: &StreamInfo) -> bool {
        let alters_lifetime = match &self.lifetime {
            Lifetime::Forever => false,
            Lifetime::NoDefault => stream.lifetime != Lifetime::Forever,
            new @ (Lifetime::Ttl(_) | Lifetime::ExpiresAt { .. }) => stream.lifetime != *new,
        };
        alters_lifetime || self.applied_to(stream.retention) != stream.retention
    }

    /// Whether anything of a stream can be removed sooner than before.
    pub fn is_stricter(&self, stream: &StreamInfo) -> bool {
        let ends_sooner = match (&self.lifetime, &stream.lifetime) {
            (Lifetime::Forever | Lifetime::NoDefault, _) => false,
            (Lifetime::Ttl(new), Lifetime::Ttl(old)) => new < old,
            (Lifetime::ExpiresAt { at: new, .. }, Lifetime::ExpiresAt { at: old, .. }) => new < old,
            (Lifetime::Ttl(_) | Lifetime::ExpiresAt { .. }, _) => true,
        };
        ends_sooner || self.trims_sooner(stream.retention)
    }

    /// Whether it lowers a limit of a retention.
    pub fn trims_sooner(&self, before: Retention) -> bool {
        self.lower_age(before).or(self.lower_bytes(before)).is_some()
    }

    /// The new `max_age`, if that is lower.
    pub fn lower_age(&self, before: Retention) -> Option<u64> {
        lower(self.max_age, before.max_age)
    }

    /// The new `max_bytes`, if that is lower.
    pub fn lower_bytes(&self, before: Retention) -> Option<u64> {
        lower(self.max_bytes, before.max_bytes)
    }
}

fn lower(new: Option<Option<u64>>, old: Option<u64>) -> Option<u64> {
    new.flatten().filter(|new| old.is_none_or(|old| *new < old))
}
