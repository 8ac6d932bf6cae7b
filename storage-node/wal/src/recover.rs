//! Replays the records of a log in the order in which they were written. Does no I/O.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use ursula_common::{GroupId, Offset, StreamId};

use crate::record::{HEADER_BYTES, Header, Kind, Location};
use crate::scan::Item;
use crate::segment::{self, SegmentId};
use crate::state::GroupLog;
use crate::table::Note;

mod group;

use group::Group;

/// The content of a log directory.
#[derive(Debug, Default)]
pub struct Recovered {
    /// All groups that were not forgotten.
    pub groups: BTreeMap<GroupId, RecoveredGroup>,
    /// Every damaged place, whether or not a group still needs it. A place without a known group may have held
    /// all that there was of a group.
    pub damage: Vec<Damage>,
    /// Segments that a crash cut off, within a batch that was never acknowledged, and where.
    pub torn: Vec<(SegmentId, u32)>,
}

/// What the log has of one group.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct RecoveredGroup {
    /// The latest vote.
    pub vote: Option<Bytes>,
    /// The latest commit position.
    pub committed: Option<Bytes>,
    /// The last entry that is not needed any more, and the payload that was stored with it.
    pub purged: Option<(u64, Bytes)>,
    /// The entries after that, without gaps: their indexes, and where their payloads are.
    pub entries: Vec<(u64, Location)>,
    /// Stream bytes from snapshots, in the order of their arrival, as far as their segments still exist.
    pub slices: Vec<Slice>,
    /// Damage that may have destroyed records of this group. With it, the rest must not be trusted.
    pub damage: Option<Damage>,
}

/// Bytes of a stream that arrived in a snapshot, not in an entry.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Slice {
    /// The stream.
    pub stream: StreamId,
    /// The offset of the first byte.
    pub offset: Offset,
    /// Where the bytes are.
    pub at: Location,
}

/// A place that was written, and is damaged now.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct Damage {
    /// The segment.
    pub segment: SegmentId,
    /// The position in it.
    pub at: u32,
    /// The group of the record, if that is known.
    pub group: Option<GroupId>,
}

/// A missing entry that no damage explains: a segment is missing.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Gap {
    pub(crate) group: GroupId,
    pub(crate) index: u64,
}

/// The state of a replay.
#[derive(Debug, Default)]
pub(crate) struct Replay {
    groups: BTreeMap<GroupId, Group>,
    /// For each writer of each process: its groups, and whether records are lost.
    lives: BTreeMap<(u64, u32), WriterLife>,
    life: (u64, u32),
    segment: SegmentId,
    damage: Vec<Damage>,
    /// What each segment says about each group.
    notes: BTreeMap<(SegmentId, GroupId), Note>,
}

#[derive(Debug, Default)]
struct WriterLife {
    seen: BTreeSet<GroupId>,
    lost: Option<Damage>,
}

/// The result of a replay.
pub(crate) struct Outcome {
    pub(crate) recovered: Recovered,
    pub(crate) logs: BTreeMap<GroupId, GroupLog>,
    pub(crate) notes: BTreeMap<(SegmentId, GroupId), Note>,
}

impl Replay {
    /// Begins a segment. Older segments come first.
    pub(crate) fn begin(&mut self, header: &segment::Header) {
        self.segment = header.id;
        self.life = (header.salt, header.writer);
    }

    pub(crate) fn item(&mut self, item: Item<'_>) {
        match item {
            Item::Record { at, header, payload } => self.record(at, &header, Some(payload)),
            Item::BadPayload { at, header } => {
                self.damage.push(Damage { segment: self.segment, at, group: Some(header.group) });
                self.record(at, &header, None);
            }
            Item::Lost { at } => self.lost(Damage { segment: self.segment, at, group: None }),
        }
    }

    /// The group of these records is unknown: every group that this writer may have had is damaged.
    fn lost(&mut self, damage: Damage) {
        self.damage.push(damage);
        let elsewhere = |group: &GroupId| {
            let others = self.lives.iter().filter(|((salt, _), _)| *salt == self.life.0);
            let with = |writer: bool| {
                others.clone().any(|(life, known)| (*life == self.life) == writer && known.seen.contains(group))
            };
            with(false) && !with(true)
        };
        let hit: Vec<GroupId> = self.groups.keys().copied().filter(|group| !elsewhere(group)).collect();
        for group in hit {
            self.groups.entry(group).or_default().lose(damage);
        }
        self.lives.entry(self.life).or_default().lost = Some(damage);
    }

    fn record(&mut self, at: u32, header: &Header, payload: Option<&[u8]>) {
        if matches!(header.kind, Kind::SyncProof | Kind::Seal) {
            return;
        }
        let place = Location { segment: self.segment, at: at + HEADER_BYTES, len: header.len };
        let damage = Damage { segment: self.segment, at, group: Some(header.group) };
        let life = self.lives.entry(self.life).or_default();
        let group = self.groups.entry(header.group).or_default();
        if life.seen.insert(header.group)
            && let Some(lost) = life.lost
        {
            group.lose(lost);
        }
        let note = self.notes.entry((self.segment, header.group)).or_default();
        note.forgotten = false;
        let index = header.index;
        match (header.kind, payload) {
            (Kind::Entry, payload) => {
                group.entry(index, place, payload.is_none(), damage);
                note.last = note.last.max(Some(index));
            }
            (Kind::Slice, _) => {
                let (stream, offset) = (StreamId(header.extra), Offset(index));
                group.slices.push(Slice { stream, offset, at: place });
            }
            (Kind::Truncate, _) => {
                group.truncate(index);
                note.truncate(index);
            }
            (Kind::Forget, _) => {
                *group = Group::forgotten();
                *note = Note::forgotten();
            }
            (Kind::State, Some(payload)) => {
                let Some(log) = GroupLog::decode(index, header.extra, payload) else { return group.lose(damage) };
                note.reset |= log.since > group.since;
                note.purged = note.purged.max(log.metadata.purged.as_ref().map(|(index, _)| *index));
                group.state(log);
            }
            (Kind::State, None) => group.lose(damage),
            (kind @ (Kind::Vote | Kind::Committed | Kind::Purged), payload) => {
                group.put(kind, index, payload, damage);
                if kind == Kind::Purged {
                    note.purged = note.purged.max(Some(index));
                }
            }
            (Kind::SyncProof | Kind::Seal, _) => {}
        }
    }

    /// Ends the replay.
    pub(crate) fn finish(self) -> Result<Outcome, Gap> {
        let mut recovered = Recovered { damage: self.damage, ..Recovered::default() };
        let lost = recovered.damage.iter().copied().find(|damage| damage.group.is_none());
        let mut logs = BTreeMap::new();
        for (id, group) in self.groups.into_iter().filter(|(_, group)| !group.forgotten) {
            logs.insert(id, group.log());
            recovered.groups.insert(id, group.finish(lost).map_err(|index| Gap { group: id, index })?);
        }
        Ok(Outcome { recovered, logs, notes: self.notes })
    }
}
