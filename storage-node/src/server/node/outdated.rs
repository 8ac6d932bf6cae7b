//! Ends a node whose object store is ahead of its data directory, and says what to do. Tests follow each advice.

use std::io;

use ursula_cold::pack::PackId;

use super::Node;
use crate::config::Formation;

const FOR_SINGLE_SERVER: &str = "If only this directory has some appends, export them from a server with `--store none` that no \
                                 other client reaches";
const FOR_CLUSTER: &str = "Otherwise create a new cluster with another `store`, and copy the streams of this store into it with \
                           `ursula restore`";

impl Node {
    /// Returns when a group has found that the store is ahead.
    pub(super) async fn found_outdated(&self) -> io::Error {
        let mut outdated = self.0.signals.outdated.subscribe();
        loop {
            if let Some(error) = self.outdated_error() {
                return error;
            }
            // The node owns the sender, so the channel stays open.
            drop(outdated.changed().await);
        }
    }

    /// Why the node must end, if the store is ahead.
    pub(super) fn outdated_error(&self) -> Option<io::Error> {
        let pack: PackId = (*self.0.signals.outdated.borrow())?;
        let dir = self.0.config.data_dir.as_ref()?.display();

        let advice = match self.0.formation {
            Formation::Alone => format!(
                "Start with the newest directory if it exists. {}. {FOR_SINGLE_SERVER}",
                self.0.config.restore_advice()
            ),
            Formation::Member => format!("Start all nodes with their newest directories if these exist. {FOR_CLUSTER}"),
        };
        Some(io::Error::other(format!(
            "the object store is ahead of the data directory {dir}, which is an outdated copy: object {pack} has later \
             changes. New events would get the offsets of stored ones, and split the backup. {advice}"
        )))
    }
}
