//! The records of the index of garbage. Persisted: field numbers are never reused or changed.

use prost::Message;
use ursula_common::{Fingerprint, Fingerprints, PackSet};

use super::record::Kind;
use crate::{CodecError, GarbageIndex, State};

/// The index without its entries.
#[derive(Clone, PartialEq, Message)]
pub(super) struct IndexRecord {
    #[prost(uint64, tag = "1")]
    untracked: u64,
    #[prost(uint64, tag = "2")]
    rounds: u64,
    #[prost(uint32, repeated, tag = "3")]
    erased: Vec<u32>,
    #[prost(uint64, repeated, tag = "4")]
    selected: Vec<u64>,
    #[prost(uint64, repeated, tag = "5")]
    doubtful: Vec<u64>,
}

/// One entry.
#[derive(Clone, PartialEq, Message)]
pub(super) struct EntryRecord {
    #[prost(uint32, repeated, tag = "1")]
    name: Vec<u32>,
    #[prost(uint64, repeated, tag = "2")]
    packs: Vec<u64>,
    #[prost(bool, tag = "3")]
    is_new: bool,
}

pub(super) fn records(index: &GarbageIndex) -> impl Iterator<Item = Kind> {
    let head = IndexRecord {
        untracked: index.untracked,
        rounds: index.rounds,
        erased: index.erased.encode(),
        selected: index.selected.encode(),
        doubtful: index.doubtful.encode(),
    };

    let entries = [(&index.old, false), (&index.new, true)].into_iter().flat_map(|(entries, is_new)| {
        entries.iter().map(move |(name, packs)| EntryRecord {
            name: name.hashes().to_vec(),
            packs: packs.encode(),
            is_new,
        })
    });
    std::iter::once(Kind::GarbageIndex(head)).chain(entries.map(Kind::Garbage))
}

impl IndexRecord {
    pub(super) fn add_to(self, state: &mut State) -> Result<(), CodecError> {
        let packs = state.packs.as_mut().filter(|packs| packs.garbage.is_none()).ok_or(CodecError::Damaged)?;
        if self.untracked.max(self.rounds) > PackSet::END {
            return Err(CodecError::Damaged);
        }

        packs.garbage = Some(GarbageIndex {
            untracked: self.untracked,
            rounds: self.rounds,
            erased: Fingerprints::decode(&self.erased).ok_or(CodecError::Damaged)?,
            selected: PackSet::decode(&self.selected).ok_or(CodecError::Damaged)?,
            doubtful: PackSet::decode(&self.doubtful).ok_or(CodecError::Damaged)?,
            ..GarbageIndex::default()
        });
        Ok(())
    }
}

impl EntryRecord {
    pub(super) fn add_to(self, state: &mut State) -> Result<(), CodecError> {
        let index = state.garbage_index_mut().ok_or(CodecError::Damaged)?;
        let name = Fingerprint::from_hashes(&self.name).ok_or(CodecError::Damaged)?;
        let packs = PackSet::decode(&self.packs).ok_or(CodecError::Damaged)?;

        let entries = if self.is_new { &mut index.new } else { &mut index.old };
        entries.insert(name, packs).map_or(Ok(()), |_| Err(CodecError::Damaged))
    }
}
