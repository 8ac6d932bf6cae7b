//! Indexes the streams whose work was removed or could be, so that a decision looks only at those.

use std::collections::BTreeSet;
use std::sync::Arc;

use ursula_common::Millis;

#[derive(Debug, Clone, Default)]
pub(super) struct Risks {
    /// Streams with an uncounted gap, or with the mark of a stream that has ended.
    pub(super) lost: BTreeSet<Arc<str>>,
    /// Streams whose cursors need another mark.
    pub(super) unmarked: BTreeSet<Arc<str>>,
    pub(super) latest_time: Millis,
}

impl Risks {
    pub(super) fn remove(&mut self, name: &str) {
        self.lost.remove(name);
        self.unmarked.remove(name);
    }
}
