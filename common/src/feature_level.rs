//! One number that says which ops and formats every node of a cluster supports.
//!
//! A new behaviour is a new op, or a field that only such an op sets, so a command means the same whenever it is applied. The
//! level does not rise at the first use of a feature, because a client would then decide when a rollback becomes impossible.

use std::fmt;

/// The meta group raises the level of its cluster when all nodes support a higher one. It never falls. An op or a format of a
/// level is used only from then on, because a node without it could not read the op, or would decide it in another way.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct FeatureLevel(pub u32);

impl FeatureLevel {
    /// The level of a cluster that has just been formed.
    pub const NONE: FeatureLevel = FeatureLevel(0);
    /// The level that every running server supports. A cluster serves from this level on.
    pub const FLOOR: FeatureLevel = FeatureLevel(4);
    /// `docs/operate/upgrades.md` lists what it adds.
    pub const FIFTH: FeatureLevel = FeatureLevel(5);
    /// The level of this build.
    pub const LATEST: FeatureLevel = FeatureLevel::FIFTH;
}

impl fmt::Display for FeatureLevel {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}
