//! Measures the grace period of replaced objects without the wall clock. The time of a group never goes back, so after a
//! leader whose clock was ahead, replacements have times in the future. Must never end a grace period early.

use std::time::Duration;

use tokio::time::Instant;

/// The number of a pack, and when this leader saw it. Objects that were replaced before that pack are at least that old.
#[derive(Debug, Default)]
pub(super) struct Sighting(Option<(u64, Instant)>);

impl Sighting {
    /// The grace period of objects that were replaced before the returned pack has ended. `oldest` was the newest pack at the
    /// oldest replacement that waits. One sighting serves until its objects are gone, so others wait for up to two periods.
    pub(super) fn aged_before(&mut self, oldest: Option<u64>, newest: u64, grace: Duration) -> u64 {
        let serving = self.0.filter(|(pack, _)| oldest.is_some_and(|oldest| oldest < *pack));
        let (pack, since) = *self.0.insert(serving.unwrap_or((newest, Instant::now())));
        if since.elapsed() >= grace { pack } else { 0 }
    }
}

#[cfg(test)]
mod tests;
