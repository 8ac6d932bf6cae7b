//! The interface to the program that restores.

use std::time::Duration;

use crate::plan::Plan;
use crate::source::Backup;

/// Gets what an operator should see.
pub trait Guide {
    /// Reports progress.
    fn progress(&self, line: &str);

    /// Reports something that the operator must know, although the restore goes on.
    fn warning(&self, line: &str);

    /// Shows what is about to be restored.
    fn planned(&self, backup: &Backup, plan: &Plan);

    /// The time from the beginning of a pass over a changing source to the next one, if the pass is shorter.
    fn pass_interval(&self) -> Duration {
        Duration::from_millis(500)
    }
}
