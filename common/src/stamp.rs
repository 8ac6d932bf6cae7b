//! Stamps order the creations and appends of a group.

use crate::Millis;

/// Bits that count within a millisecond.
const COUNTER_BITS: u32 = 16;

/// A commit time with a counter. Each stamp of a group is greater than all before it, so a list can tell exactly which streams
/// have changed since it began. Stored: the layout never changes. 0 stands for an unknown time.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default)]
pub struct Stamp(pub u64);

impl Stamp {
    /// The first stamp of a time.
    pub fn at(time: Millis) -> Stamp {
        Stamp(time.0.saturating_mul(1 << COUNTER_BITS))
    }

    /// Moves to the next stamp, and returns it.
    pub fn advance(&mut self, now: Millis) -> Stamp {
        *self = Stamp::at(now).max(Stamp(self.0.saturating_add(1)));
        *self
    }

    /// Its commit time.
    pub fn time(self) -> Millis {
        Millis(self.0 >> COUNTER_BITS)
    }
}
