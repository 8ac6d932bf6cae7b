//! A hash index of where names were last found in a map. A hint may be wrong, so the map compares the key at that place, and searches
//! if it differs.
//!
//! No result therefore depends on the index. Changes of the map need not update it, and copies share it. Its hash needs no secret
//! key either: names that collide are searched for, as they would be without it.

use std::sync::Arc;
use std::sync::atomic::AtomicU32;
use std::sync::atomic::Ordering::Relaxed;

use xxhash_rust::xxh3::xxh3_64;

use super::CHUNK_MAX;

/// A smaller map is searched as quickly.
const ENTRIES_MIN: usize = if cfg!(test) { 2 } else { 8 };
/// So most names have a hint of their own.
const HINTS_PER_ENTRY: usize = 4;
/// Enough for the names that are in use at one time.
const HINTS_MAX: usize = 32 << 10;

/// None, or a power of two.
#[derive(Debug, Clone, Default)]
pub(super) struct Hints(Option<Arc<[Hint]>>);

/// The number of a chunk, and a place in it.
#[derive(Debug, Default)]
pub(super) struct Hint(AtomicU32);

impl Hints {
    /// Begins again with more hints if the map has outgrown them.
    #[inline]
    pub(super) fn fit(&mut self, entries: usize) {
        let wanted = (entries * HINTS_PER_ENTRY).min(HINTS_MAX);
        let present = self.0.as_deref().unwrap_or_default().len();

        if entries >= ENTRIES_MIN && present < wanted {
            self.renew(wanted.next_power_of_two());
        }
    }

    #[cold]
    fn renew(&mut self, hints: usize) {
        self.0 = Some(std::iter::repeat_with(Hint::default).take(hints).collect());
    }

    #[inline]
    pub(super) fn of(&self, name: &str) -> Option<&Hint> {
        let hints = self.0.as_deref()?;
        hints.get(xxh3_64(name.as_bytes()) as usize & (hints.len() - 1))
    }
}

impl Hint {
    pub(super) fn get(&self) -> (usize, usize) {
        let position = self.0.load(Relaxed) as usize;
        (position / CHUNK_MAX, position % CHUNK_MAX)
    }

    pub(super) fn set(&self, chunk: usize, place: usize) {
        self.0.store((chunk * CHUNK_MAX + place) as u32, Relaxed);
    }
}
