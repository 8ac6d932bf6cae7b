//! Which stream stored each part of a stream. Offsets of clients carry a check of that stream, so that a stream refuses
//! those of another one. See `docs/adr/0014-offsets-identify-incarnations.md`.

use std::sync::Arc;

use xxhash_rust::xxh3::xxh3_64;

use super::{ClientOffset, Offset};
use crate::limits::FORK_DEPTH_MAX;
use crate::verb::ReadFrom;
use crate::{GroupId, Millis, StreamId};

/// The checks of one depth of forks.
const CHECKS_PER_DEPTH: u64 = 10_000_000_000;

/// Tells a stream from others whose offsets have the same number.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default)]
pub struct Check(pub u64);

impl Check {
    /// Of a stream from before feature level 5. Every stream accepts it.
    pub const NONE: Check = Check(0);
    /// The largest check.
    pub const MAX: Check = Check((FORK_DEPTH_MAX as u64 + 1) * CHECKS_PER_DEPTH - 1);

    /// The check of a new stream. That of a fork is greater than those of its sources, so its offsets still sort as text.
    pub fn new(group: GroupId, id: StreamId, created: Millis, fork_depth: u32) -> Check {
        // The sum grows with each stream of a group, and groups begin at unrelated values.
        let terms = [xxh3_64(&group.0.to_le_bytes()), id.0, created.0];
        let sum: u64 = terms.iter().map(|term| term % (CHECKS_PER_DEPTH - 1)).sum();

        Check(u64::from(fork_depth.min(FORK_DEPTH_MAX)) * CHECKS_PER_DEPTH + 1 + sum % (CHECKS_PER_DEPTH - 1))
    }
}

/// A part that a fork has from one of its sources.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Inherited {
    /// The count of bytes up to its end. Unlike an offset, that stays the same in a restore.
    pub end: u64,
    /// The check of that source.
    pub check: Check,
}

/// The checks of all positions of a stream. Cheap to clone.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Lineage {
    /// The check of the stream itself.
    pub check: Check,
    /// For a fork: a part for each source, oldest first.
    pub inherited: Option<Arc<[Inherited]>>,
}

impl Lineage {
    /// The lineage of a stream with this check and these inherited parts.
    pub fn new(check: Check, inherited: impl IntoIterator<Item = Inherited>) -> Lineage {
        let inherited: Vec<Inherited> = inherited.into_iter().collect();
        Lineage { check, inherited: (!inherited.is_empty()).then(|| inherited.into()) }
    }

    /// The inherited parts.
    pub fn parts(&self) -> &[Inherited] {
        self.inherited.as_deref().unwrap_or_default()
    }

    /// A position as clients get it. Up to the fork point, that is the offset of the source.
    pub fn show(&self, at: Offset) -> ClientOffset {
        let part = self.parts().iter().find(|part| at.bytes() <= part.end);
        ClientOffset { at, check: part.map_or(self.check, |part| part.check) }
    }

    /// Whether an offset can be one of this stream. The own check holds at every position.
    pub fn accepts(&self, offset: ClientOffset) -> bool {
        let is_of = |part: &Inherited| part.check == offset.check && offset.at.bytes() <= part.end;
        offset.check == self.check || offset.check == Check::NONE || self.parts().iter().any(is_of)
    }

    /// The same for the start of a read, and the check that came with it.
    pub fn accepts_start(&self, from: ReadFrom, check: Check) -> bool {
        match from {
            ReadFrom::At(at) => self.accepts(ClientOffset { at, check }),
            ReadFrom::Start | ReadFrom::Now | ReadFrom::Time(_) => true,
        }
    }

    /// What a fork at this position inherits. Nothing from a stream without a check, so that replicas below level 5 store
    /// the same.
    pub fn until(&self, at: Offset) -> Vec<Inherited> {
        if self.check == Check::NONE {
            return Vec::new();
        }

        let own = Inherited { end: at.bytes(), check: self.check };
        let earlier = self.parts().iter().map(|part| Inherited { end: part.end.min(own.end), ..*part });
        earlier.chain([own]).collect()
    }
}
