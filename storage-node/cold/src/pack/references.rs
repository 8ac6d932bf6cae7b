//! The references of a row: earlier packs of its stream, near ones densely and far ones sparsely. They are hints: a
//! reader believes only the rows that it finds there.
//!
//! A row takes the references of the row before it, and adds that row at level 0. When a level is full, only its newest
//! reference stays, and rises to the next level. Its row names the dropped ones. So a reader reaches any of n objects
//! in about log16(n) steps, and can take all steps of one level at the same time.
//!
//! Persisted: bytes that were ever written keep their meaning.

mod collect;

use bytes::Bytes;
use ursula_common::packs::Catalogue;
use ursula_common::times::{put_number, take_number};
use ursula_common::{Millis, Offset};

pub use collect::{Continuation, collect_references};

/// The most references of one level.
const FAN_OUT: usize = 16;
/// Enough for four billion objects.
const LEVELS: u8 = 8;

/// An earlier pack with bytes of a stream.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Reference {
    /// The number of the pack, which stays valid when its object is merged.
    pub pack: u64,
    /// The offset after the last byte of the stream there.
    pub end: Offset,
    /// The commit time of that byte.
    pub time: Millis,
    level: u8,
}

/// The references of a row, encoded. Cheap to clone.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct References(Bytes);

impl Reference {
    /// A reference to a single row.
    pub fn new(pack: u64, end: Offset, time: Millis) -> Reference {
        Reference { pack, end, time, level: 0 }
    }

    /// The most objects that it stands for: its own, and those since the reference before it.
    pub(crate) fn objects(&self) -> usize {
        FAN_OUT.pow(self.level.into())
    }
}

impl References {
    /// Whether there are none.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// The references, the oldest first. They end where the bytes are invalid.
    pub fn iter(&self) -> impl Iterator<Item = Reference> {
        let mut at = 0;
        let mut last = Reference::default();
        let next = move || {
            let mut number = || take_number(&self.0, &mut at);
            last.level = u8::try_from(number()?).ok().filter(|level| *level < LEVELS)?;
            last.pack = last.pack.wrapping_add(number()?);
            last.end.0 = last.end.0.wrapping_add(number()?);
            last.time.0 = last.time.0.wrapping_add(number()?);
            Some(last)
        };
        std::iter::from_fn(next).take(FAN_OUT * usize::from(LEVELS)).fuse()
    }

    /// The references of the next row; `own` names the row that has these.
    #[must_use]
    pub fn followed_by(&self, own: Reference) -> References {
        let mut list: Vec<Reference> = self.iter().collect();
        push(&mut list, own);
        References::encode(&list)
    }

    /// Without those to bytes before `floor`, and with only one for packs that have been merged.
    #[must_use]
    pub fn pruned(&self, packs: &Catalogue, floor: Offset) -> References {
        let mut list: Vec<Reference> = Vec::new();
        for reference in self.iter().filter(|reference| reference.end > floor) {
            let Some(object) = packs.find(reference.pack) else { continue };
            match list.last_mut() {
                Some(last) if last.pack >= object.first => *last = Reference { level: last.level, ..reference },
                _ => list.push(reference),
            }
        }
        References::encode(&list)
    }

    pub(crate) fn encoded(&self) -> &[u8] {
        &self.0
    }

    /// Copies the bytes, so that a row does not keep the memory of its page.
    pub(super) fn from_encoded(bytes: &[u8]) -> References {
        References(Bytes::copy_from_slice(bytes))
    }

    fn encode(list: &[Reference]) -> References {
        let mut bytes = Vec::new();
        let mut last = Reference::default();
        for reference in list {
            put_number(reference.level.into(), &mut bytes);
            put_number(reference.pack.wrapping_sub(last.pack), &mut bytes);
            put_number(reference.end.0.wrapping_sub(last.end.0), &mut bytes);
            put_number(reference.time.0.wrapping_sub(last.time.0), &mut bytes);
            last = *reference;
        }
        References::from_encoded(&bytes)
    }
}

/// Adds a reference to a list that has none of a lower level.
fn push(list: &mut Vec<Reference>, reference: Reference) {
    let count = list.iter().rev().take_while(|other| other.level == reference.level).count();
    if count >= FAN_OUT {
        let newest = list[list.len() - 1];
        list.truncate(list.len() - count);
        push(list, Reference { level: newest.level + 1, ..newest });
    }
    list.push(reference);
}
