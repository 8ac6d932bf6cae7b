//! Conversions between gRPC messages and the types of `ursula-common`.

mod find;
mod usage;

use ursula_common::placement::SlotTable;
use ursula_common::selection::Part;
use ursula_common::verb::{ForkLink, Lifetime, ReadFrom, Retention, SnapshotInfo, StreamInfo};
use ursula_common::{
    Attributes, BucketName, Check, CommitPosition, ContentType, Error, Former, GroupId, Inherited, Lineage, Millis,
    Offset, Selection, Stamp, StreamId, StreamKey,
};

use crate::v1;

/// The stream that a read is about, or one incarnation of it if a fork reads inherited bytes.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TargetRef {
    /// The group of the stream.
    pub group: GroupId,
    /// The name of the stream.
    pub key: StreamKey,
    /// The incarnation, if a fork reads. It is also found after its deletion.
    pub inherited: Option<StreamId>,
}

impl From<TargetRef> for v1::Target {
    fn from(target: TargetRef) -> v1::Target {
        v1::Target {
            group: target.group.0,
            bucket: target.key.bucket.to_string(),
            name: target.key.name.to_string(),
            inherited_id: target.inherited.map(|id| id.0),
        }
    }
}

impl TryFrom<Option<v1::Target>> for TargetRef {
    type Error = Error;

    fn try_from(target: Option<v1::Target>) -> Result<TargetRef, Error> {
        let target = target.ok_or(Error::Malformed)?;
        Ok(TargetRef {
            group: GroupId(target.group),
            key: StreamKey::parse_any(&target.bucket, &target.name).map_err(|_| Error::Malformed)?,
            inherited: target.inherited_id.map(StreamId),
        })
    }
}

impl From<StreamInfo> for v1::StreamInfo {
    fn from(info: StreamInfo) -> v1::StreamInfo {
        let (ttl_seconds, expires_at, expires_at_ms) = match info.lifetime {
            Lifetime::Forever | Lifetime::NoDefault => (None, None, 0),
            Lifetime::Ttl(seconds) => (Some(seconds), None, 0),
            Lifetime::ExpiresAt { text, at } => (None, Some(text.to_string()), at.0),
        };
        let fork = info.fork.map(|link| v1::Fork {
            bucket: link.source.bucket.to_string(),
            name: link.source.name.to_string(),
            source_id: link.source_id.0,
            anchor: link.anchor.0,
            sub_offset: link.sub_offset,
            at: link.at.0,
            depth: link.depth,
        });
        v1::StreamInfo {
            id: info.id.0,
            content_type: info.content_type.to_string(),
            earliest: info.earliest.0,
            tail: info.tail.0,
            closed: info.closed,
            ttl_seconds,
            expires_at,
            expires_at_ms,
            fork,
            retention_max_age: info.retention.max_age,
            retention_max_bytes: info.retention.max_bytes,
            retention_snapshot: info.retention.snapshot,
            retention_max_snapshots: info.retention.max_snapshots.map(u32::from),
            snapshot: info.snapshot.map(|snapshot| v1::Snapshot::from(*snapshot)),
            former: info.former.iter().map(|former| v1::Former { id: former.id.0, tail: former.tail.0 }).collect(),
            lineage: Some(info.lineage.into()),
            created: info.created.0,
            appended: info.appended.0,
            timers: info.timers,
            attributes: info.attributes.map(|attributes| attributes.as_str().to_owned()),
        }
    }
}

impl TryFrom<v1::StreamInfo> for StreamInfo {
    type Error = Error;

    fn try_from(info: v1::StreamInfo) -> Result<StreamInfo, Error> {
        let lifetime = match (info.ttl_seconds, info.expires_at) {
            (Some(seconds), _) => Lifetime::Ttl(seconds),
            (None, Some(text)) => Lifetime::ExpiresAt { text: text.into(), at: Millis(info.expires_at_ms) },
            (None, None) => Lifetime::Forever,
        };
        let number = info.retention_max_snapshots.map(u8::try_from);
        Ok(StreamInfo {
            id: StreamId(info.id),
            content_type: ContentType::parse(&info.content_type),
            earliest: Offset(info.earliest),
            tail: Offset(info.tail),
            closed: info.closed,
            lifetime,
            retention: Retention {
                max_age: info.retention_max_age,
                max_bytes: info.retention_max_bytes,
                snapshot: info.retention_snapshot,
                max_snapshots: number.transpose().map_err(|_| Error::Malformed)?,
            },
            snapshot: info.snapshot.map(SnapshotInfo::try_from).transpose()?.map(Box::new),
            fork: info.fork.map(fork_link).transpose()?,
            offloaded: None,
            former: info.former.iter().map(|one| Former { id: StreamId(one.id), tail: Offset(one.tail) }).collect(),
            lineage: info.lineage.unwrap_or_default().into(),
            created: Stamp(info.created),
            appended: Stamp(info.appended),
            timers: info.timers,
            attributes: info.attributes.as_deref().map(Attributes::from_stored).transpose()?,
        })
    }
}

impl From<Lineage> for v1::Lineage {
    fn from(lineage: Lineage) -> v1::Lineage {
        let inherited = lineage.parts().iter().map(|part| v1::Inherited { end: part.end, check: part.check.0 });
        v1::Lineage { check: lineage.check.0, inherited: inherited.collect() }
    }
}

impl From<v1::Lineage> for Lineage {
    fn from(lineage: v1::Lineage) -> Lineage {
        let inherited = lineage.inherited.into_iter().map(|part| Inherited { end: part.end, check: Check(part.check) });
        Lineage::new(Check(lineage.check), inherited)
    }
}

impl From<SnapshotInfo> for v1::Snapshot {
    fn from(snapshot: SnapshotInfo) -> v1::Snapshot {
        v1::Snapshot {
            at: snapshot.at.0,
            upload: snapshot.upload,
            content_type: snapshot.content_type.to_string(),
            bytes: snapshot.bytes,
            digest: Vec::from(snapshot.digest).into(),
        }
    }
}

impl TryFrom<v1::Snapshot> for SnapshotInfo {
    type Error = Error;

    fn try_from(snapshot: v1::Snapshot) -> Result<SnapshotInfo, Error> {
        Ok(SnapshotInfo {
            at: Offset(snapshot.at),
            upload: snapshot.upload,
            content_type: ContentType::parse(&snapshot.content_type),
            bytes: snapshot.bytes,
            digest: snapshot.digest[..].try_into().map_err(|_| Error::Malformed)?,
        })
    }
}

fn fork_link(fork: v1::Fork) -> Result<ForkLink, Error> {
    Ok(ForkLink {
        source: StreamKey::parse_stored(&fork.bucket, &fork.name).map_err(|_| Error::Malformed)?,
        source_id: StreamId(fork.source_id),
        anchor: Offset(fork.anchor),
        sub_offset: fork.sub_offset,
        at: Offset(fork.at),
        depth: fork.depth,
    })
}

impl From<ReadFrom> for v1::Position {
    fn from(from: ReadFrom) -> v1::Position {
        use v1::position::{Now, Position, Start};
        let position = match from {
            ReadFrom::Start => Position::Start(Start {}),
            ReadFrom::Now => Position::Now(Now {}),
            ReadFrom::At(offset) => Position::Offset(offset.0),
            ReadFrom::Time(time) => Position::AtMs(time.0),
        };
        v1::Position { position: Some(position) }
    }
}

/// Decodes where a read begins.
///
/// # Errors
/// [`Error::Malformed`] if the position is missing, or a time.
pub fn read_from(position: Option<v1::Position>) -> Result<ReadFrom, Error> {
    use v1::position::Position;
    Ok(match position.and_then(|p| p.position).ok_or(Error::Malformed)? {
        Position::Start(_) => ReadFrom::Start,
        Position::Now(_) => ReadFrom::Now,
        Position::Offset(at) => ReadFrom::At(Offset(at)),
        Position::AtMs(time) => ReadFrom::Time(Millis(time)),
    })
}

impl From<&Selection> for v1::Selection {
    fn from(selection: &Selection) -> v1::Selection {
        let part = |part: &Part| v1::SelectionPart { text: part.text.clone(), is_name: part.is_name };
        v1::Selection { bucket: selection.bucket().to_string(), parts: selection.parts().iter().map(part).collect() }
    }
}

impl TryFrom<v1::Selection> for Selection {
    type Error = Error;

    fn try_from(selection: v1::Selection) -> Result<Selection, Error> {
        let bucket = BucketName::parse(&selection.bucket).map_err(|_| Error::Malformed)?;
        let part = |v1::SelectionPart { text, is_name }| Part { text, is_name };
        Ok(Selection::new(bucket, selection.parts.into_iter().map(part).collect()))
    }
}

impl From<CommitPosition> for v1::CommitPosition {
    fn from(position: CommitPosition) -> v1::CommitPosition {
        v1::CommitPosition { index: position.index, time_ms: position.time.0 }
    }
}

impl From<v1::CommitPosition> for CommitPosition {
    fn from(position: v1::CommitPosition) -> CommitPosition {
        CommitPosition { index: position.index, time: Millis(position.time_ms) }
    }
}

/// Decodes the slot table of a topology.
///
/// # Errors
/// [`Error::Malformed`] unless each slot has a group.
pub fn slot_table(topology: &v1::Topology) -> Result<SlotTable, Error> {
    SlotTable::from_groups(topology.slots.iter().copied().map(GroupId).collect()).ok_or(Error::Malformed)
}
