//! Decides when the state of a stream should become its snapshot. Pure.

use std::time::Duration;

use ursula_common::verb::StreamInfo;

use super::snapshots::{Published, has_client_snapshot, is_trimmed};

/// A stream with a retention gets a snapshot after this part of its limit, so that the rest is left as a margin.
const RETENTION_PARTS: u64 = 4;
/// The longest wait of a stream with a retention by age.
const DELAY_MAX: Duration = Duration::from_secs(3600);
/// How long a gateway tries to give a new fork the states of its source.
pub(super) const FORK_COPY_TIME: Duration = Duration::from_secs(60);

/// When a stream needs a snapshot.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Due {
    /// Not before it changes.
    No,
    Now,
    /// Now, but only of a complete state: the stream is a fork that depends on a snapshot of its source.
    IfComplete,
    /// After this time, because records that no snapshot covers will expire.
    After(Duration),
}

/// When a stream needs a snapshot of the program with this digest.
///
/// Without a retention, a snapshot waits for `after_bytes`, and for as many bytes as the last one has, so that snapshots never cost
/// more than the stream itself.
pub(super) fn due(info: &StreamInfo, digest: &str, after_bytes: u64) -> Due {
    if has_client_snapshot(info) {
        return Due::No;
    }
    // A new version begins again.
    let own =
        Published::newest(info).filter(|newest| *newest.origin.digest == *digest && newest.info.at >= info.earliest);
    let (from, snapshot_bytes) = own.map_or((info.earliest, 0), |own| (own.info.at, own.info.bytes));
    let new_bytes = info.tail.0.saturating_sub(from.0);
    let retained_bytes = info.retention.max_bytes.map_or(u64::MAX, |bytes| bytes.div_ceil(RETENTION_PARTS));
    let lacks_copy = info.fork.is_some() && info.snapshot.is_none() && is_trimmed(info);
    if new_bytes >= after_bytes.max(snapshot_bytes).min(retained_bytes) {
        // An incomplete snapshot would trim the fork for good, while the complete state may still arrive.
        let age = Duration::from_millis(info.appended.time().0.saturating_sub(info.created.time().0));
        return if lacks_copy && info.retention.snapshot && age < FORK_COPY_TIME { Due::IfComplete } else { Due::Now };
    }
    match info.retention.max_age.filter(|_| new_bytes > 0) {
        Some(seconds) => Due::After(Duration::from_secs(seconds / RETENTION_PARTS).min(DELAY_MAX)),
        None if lacks_copy => Due::IfComplete,
        None => Due::No,
    }
}

#[cfg(test)]
mod tests;
