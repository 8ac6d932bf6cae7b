//! Converts the messages that change the snapshot of a stream.

use super::field::{fields, messages};
use crate::verb::{self, SnapshotCondition};

messages! {
    PublishSnapshot = verb::PublishSnapshot { key, at, cut, upload, content_type, bytes, digest, condition }
        if |publish| publish.upload != 0;

    RemoveSnapshot = verb::RemoveSnapshot { key, at, condition };
}

// Absent: no condition. Empty: there must be no snapshot. Otherwise the digest of the snapshot.
fields! {
    SnapshotCondition as Option<Vec<u8>>: |condition| match condition {
        SnapshotCondition::Any => None,
        SnapshotCondition::Absent => Some(Vec::new()),
        SnapshotCondition::Is(digest) => Some(digest.into()),
    }, |condition| match condition {
        None => Some(SnapshotCondition::Any),
        Some(digest) if digest.is_empty() => Some(SnapshotCondition::Absent),
        Some(digest) => digest.try_into().ok().map(SnapshotCondition::Is),
    };
}
