//! What reads ask for, and what they learn about a stream.

use super::{ForkLink, Lifetime, Retention, SnapshotInfo};
use crate::packs::OffloadWatermark;
use crate::{Attributes, Check, ClientOffset, ContentType, Error, Former, Lineage, Millis, Offset, Stamp, StreamId};

/// Where a read begins.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ReadFrom {
    /// At the earliest retained byte.
    Start,
    /// At the tail.
    Now,
    /// At an offset that the server returned.
    At(Offset),
    /// At the first record that was committed at this time or later. Without one, like [`ReadFrom::Now`].
    Time(Millis),
}

/// The metadata of a stream.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct StreamInfo {
    /// Its incarnation.
    pub id: StreamId,
    /// Its type.
    pub content_type: ContentType,
    /// The earliest retained offset.
    pub earliest: Offset,
    /// The end of the stream.
    pub tail: Offset,
    /// Whether the stream refuses appends.
    pub closed: bool,
    /// How long it lives.
    pub lifetime: Lifetime,
    /// How much of it is kept.
    pub retention: Retention,
    /// Its newest snapshot.
    pub snapshot: Option<Box<SnapshotInfo>>,
    /// For a fork: the source, which has the bytes before `fork.at`.
    pub fork: Option<ForkLink>,
    /// How far its own bytes are offloaded. Known only to the nodes of its group.
    pub offloaded: Option<OffloadWatermark>,
    /// Its offsets before restores, oldest first.
    pub former: Vec<Former>,
    /// The checks of its offsets.
    pub lineage: Lineage,
    /// Its creation; 0 if that is not known.
    pub created: Stamp,
    /// Its last append with content, or else its creation; 0 if it is not known.
    pub appended: Stamp,
    /// Its attributes, if it ever had any.
    pub attributes: Option<Attributes>,
    /// The number of its pending timers.
    pub timers: u32,
}

impl StreamInfo {
    /// What an offset of a client means in this stream: see [`Offset::resolve`].
    pub fn resolve(&self, offset: Offset) -> Offset {
        offset.resolve(self.tail, &self.former)
    }

    /// A position as clients get it.
    pub fn show(&self, at: Offset) -> ClientOffset {
        self.lineage.show(at)
    }

    /// The position in an offset of a client.
    ///
    /// # Errors
    /// [`Error::OffsetGone`] if the offset has the check of another stream.
    pub fn accept(&self, offset: ClientOffset) -> Result<Offset, Error> {
        if self.lineage.accepts(offset) { Ok(offset.at) } else { Err(self.offset_gone()) }
    }

    /// The same for the start of a read, and the check that came with it.
    ///
    /// # Errors
    /// Those of [`StreamInfo::accept`].
    pub fn check_start(&self, from: ReadFrom, check: Check) -> Result<(), Error> {
        if self.lineage.accepts_start(from, check) { Ok(()) } else { Err(self.offset_gone()) }
    }

    /// Resolves where a read begins. The result may be after the tail. For a time it is where the search for the record
    /// begins.
    ///
    /// # Errors
    /// [`Error::OffsetGone`] if the offset is before the retained bytes, or belongs to another incarnation.
    pub fn start_of(&self, from: ReadFrom) -> Result<Offset, Error> {
        let start = match from {
            ReadFrom::Start | ReadFrom::Time(_) => self.earliest,
            ReadFrom::Now => self.tail,
            ReadFrom::At(offset) => self.resolve(offset),
        };
        let is_there = start >= self.earliest && start.first() == self.tail.first();
        if is_there { Ok(start) } else { Err(self.offset_gone()) }
    }

    /// The error for an offset that is not readable any more. It names where a reader can continue.
    pub fn offset_gone(&self) -> Error {
        let is_usable = |at: &Offset| *at >= self.earliest && *at > self.tail.first();
        let snapshot = self.snapshot.as_ref().map(|newest| newest.at).filter(is_usable);
        Error::OffsetGone { earliest: self.show(self.earliest), snapshot: snapshot.map(|at| self.show(at)) }
    }
}
