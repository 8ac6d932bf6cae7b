//! The records of the index of garbage.

use ursula_common::{Fingerprint, Fingerprints, Millis, PackSet};

use super::record::{self, Kind};
use crate::{CodecError, GarbageIndex, State};

/// The parts of the index.
const OLD: u32 = 0;
const NEW: u32 = 1;
const SELECTED: u32 = 2;

pub(super) fn records(index: &GarbageIndex) -> impl Iterator<Item = Kind> {
    let head = record::GarbageIndex {
        untracked: index.untracked,
        rounds: index.rounds,
        erased: index.erased.encode(),
        postponed: index.postponed.encode(),
        postponed_by: index.postponed_by.0,
    };

    let parts = [(&index.old, OLD), (&index.new, NEW), (&index.selected, SELECTED)];
    let entries = parts.into_iter().flat_map(|(entries, part)| {
        entries.iter().map(move |(name, packs)| record::Garbage {
            name: name.hashes().to_vec(),
            packs: packs.encode(),
            part,
        })
    });
    std::iter::once(Kind::GarbageIndex(head)).chain(entries.map(Kind::Garbage))
}

impl record::GarbageIndex {
    pub(super) fn add_to(self, state: &mut State) -> Result<(), CodecError> {
        let packs = state.packs.as_mut().filter(|packs| packs.garbage.is_none()).ok_or(CodecError::Damaged)?;
        if self.untracked.max(self.rounds) > PackSet::END {
            return Err(CodecError::Damaged);
        }

        packs.garbage = Some(GarbageIndex {
            untracked: self.untracked,
            rounds: self.rounds,
            erased: Fingerprints::decode(&self.erased).ok_or(CodecError::Damaged)?,
            postponed: PackSet::decode(&self.postponed).ok_or(CodecError::Damaged)?,
            postponed_by: Millis(self.postponed_by),
            ..GarbageIndex::default()
        });
        Ok(())
    }
}

impl record::Garbage {
    pub(super) fn add_to(self, state: &mut State) -> Result<(), CodecError> {
        let index = state.garbage_index_mut().ok_or(CodecError::Damaged)?;
        let name = Fingerprint::from_hashes(&self.name).ok_or(CodecError::Damaged)?;
        let packs = PackSet::decode(&self.packs).ok_or(CodecError::Damaged)?;

        let entries = match self.part {
            OLD => &mut index.old,
            NEW => &mut index.new,
            SELECTED => &mut index.selected,
            _ => return Err(CodecError::Damaged),
        };
        entries.insert(name, packs).map_or(Ok(()), |_| Err(CodecError::Damaged))
    }
}
