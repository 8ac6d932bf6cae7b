//! The packs of a group: objects in the object store with records of its streams.

use std::ops::Bound;

use crate::{Offset, SharedMap};

/// An object in the store, and the range of pack numbers that it covers. Packs of a group are numbered from 1.
/// Compaction replaces several objects by one that covers their range.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct PackRef {
    /// The first pack number that the object covers.
    pub first: u64,
    /// The last pack number, at least `first`.
    pub last: u64,
    /// Random, part of the object's name: two leaders that write the same pack number never overwrite each other.
    pub nonce: u64,
    /// Size of the object.
    pub bytes: u64,
    /// SHA-256 of the object.
    pub hash: [u8; 32],
}

/// How far the bytes of a stream are offloaded.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct OffloadWatermark {
    /// The offset after the last offloaded byte.
    pub end: Offset,
    /// The newest pack with bytes of the stream.
    pub pack: u64,
}

/// The committed objects of a group. Their ranges follow each other without a gap, from pack 1 on. Copies share most
/// of their memory, so a reader that holds one does not slow a change.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Catalogue {
    /// By the last pack number of each object.
    objects: SharedMap<u64, PackRef>,
    /// Total size of the objects.
    bytes: u64,
}

impl Catalogue {
    /// The number of the next pack.
    pub fn next(&self) -> u64 {
        self.newest().map_or(1, |newest| newest.last + 1)
    }

    /// The object with the newest pack.
    pub fn newest(&self) -> Option<&PackRef> {
        self.iter().next_back()
    }

    /// The object that covers a pack.
    pub fn find(&self, pack: u64) -> Option<&PackRef> {
        self.iter_from(pack).next().filter(|object| object.first <= pack)
    }

    /// Adds an object if its range continues the newest one. Returns whether it does.
    pub fn push(&mut self, object: PackRef) -> bool {
        let fits = object.first == self.next() && object.last >= object.first;
        if fits {
            self.bytes += object.bytes;
            self.objects.insert(object.last, object);
        }
        fits
    }

    /// Whether `object` may replace `run`: these must be all objects in its range, in order, without the newest object,
    /// because the next pack names that one as its predecessor.
    pub fn can_replace(&self, run: &[PackRef], object: &PackRef) -> bool {
        let mut here = self.iter_from(object.first).take_while(|known| known.last <= object.last);
        run.first().is_some_and(|first| first.first == object.first)
            && run.iter().all(|replaced| here.next() == Some(replaced))
            && here.next().is_none()
            && run.last().is_some_and(|last| last.last == object.last && object.last + 1 < self.next())
    }

    /// Replaces `run` by `object` if [`Catalogue::can_replace`] allows it. Returns whether it does.
    pub fn replace(&mut self, run: &[PackRef], object: PackRef) -> bool {
        let fits = self.can_replace(run, &object);
        if fits {
            for replaced in run {
                self.bytes -= replaced.bytes;
                self.objects.remove(&replaced.last);
            }
            self.bytes += object.bytes;
            self.objects.insert(object.last, object);
        }
        fits
    }

    /// All objects, in the order of their packs.
    pub fn iter(&self) -> impl DoubleEndedIterator<Item = &PackRef> {
        self.objects.iter().map(|(_, object)| object)
    }

    /// The object that covers a pack, and all later ones.
    pub fn iter_from(&self, pack: u64) -> impl Iterator<Item = &PackRef> {
        self.objects.iter_from(Bound::Included(&pack)).map(|(_, object)| object)
    }

    /// The number of objects.
    pub fn count(&self) -> usize {
        self.objects.len()
    }

    /// Total size of the objects.
    pub fn bytes(&self) -> u64 {
        self.bytes
    }
}

#[cfg(test)]
mod tests;
