//! Runs calls that read or write the tables of a group outside of its core, and reports their failures.

use std::io;
use std::sync::Arc;

use ursula_common::GroupId;

use crate::disk::journal::Journal;
use crate::disk::tables::SharedTables;
use crate::runtime::Work;

/// Runs blocking calls for one group.
pub(crate) struct Background {
    pub(in crate::groups) group: GroupId,
    pub(in crate::groups) shared: Arc<SharedTables>,
    /// Takes reports of damage, if there is a data directory.
    pub(super) journal: Option<Journal>,
}

impl Background {
    /// # Errors
    /// Those of `read`.
    pub(crate) async fn read<T: Send + 'static>(
        &self,
        read: impl FnOnce() -> io::Result<T> + Send + 'static,
    ) -> io::Result<T> {
        self.shared.runtime.blocking_as(Work::Read, read).await.inspect_err(|error| self.failed(error))
    }

    /// # Errors
    /// Those of `write`.
    pub(crate) async fn write<T: Send + 'static>(
        &self,
        write: impl FnOnce() -> io::Result<T> + Send + 'static,
    ) -> io::Result<T> {
        self.shared.runtime.blocking(write).await.inspect_err(|error| self.failed(error))
    }

    fn failed(&self, error: &io::Error) {
        self.shared.count(|metrics| &metrics.failures, 1);
        if let Some(journal) = &self.journal {
            journal.report_damage(self.group, error);
        }
    }
}
