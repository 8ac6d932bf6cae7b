//! One number that says which ops and formats every node of a cluster supports.

use std::fmt;

/// The meta group raises the level of its cluster when all nodes support a higher one. It never falls. An op or a format of a
/// level is used only from then on, because a node without it could not read the op, or would decide it in another way.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct FeatureLevel(pub u32);

impl FeatureLevel {
    /// Releases without levels. They support some of the rules that have a handshake of their own.
    pub const NONE: FeatureLevel = FeatureLevel(0);
    /// The first level: `docs/operate/upgrades.md` lists what it has.
    pub const FIRST: FeatureLevel = FeatureLevel(1);
    /// Checkpoints and Raft snapshots refer to tables of streams.
    pub const TABLES: FeatureLevel = FeatureLevel(2);
    /// Upkeep in pieces, default lifetimes of buckets, erasures with conditions, compressed packs, and timers.
    pub const UPKEEP: FeatureLevel = FeatureLevel(3);
    /// Groups record how far their time is ahead of the clocks.
    pub const CLOCKS: FeatureLevel = FeatureLevel(4);
    /// Groups have an index of garbage, and packs only the buckets that they need. The same level as [`FeatureLevel::CLOCKS`].
    pub const GARBAGE: FeatureLevel = FeatureLevel(4);
    /// The ops and formats that 0.5.0 lacks: `docs/operate/upgrades.md` lists them.
    pub const FIFTH: FeatureLevel = FeatureLevel(5);
    /// The level of this build.
    pub const LATEST: FeatureLevel = FeatureLevel::FIFTH;
}

impl fmt::Display for FeatureLevel {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}
