//! The content of a snapshot as it passes from one replica to another: part by part, never complete in memory.

use std::io;

use bytes::Bytes;

use super::receive::ReceivedFile;
use super::send::Outgoing;

/// The content of a snapshot.
pub(crate) enum SnapshotData {
    /// Read from this node, to be sent.
    Outgoing(Outgoing),
    /// Received from another node, to be installed.
    Received(ReceivedFile),
    /// Only the description is needed: the content cannot be read.
    Omitted,
}

impl SnapshotData {
    /// The next bytes, or `None` at the end.
    ///
    /// # Errors
    /// If the bytes cannot be read.
    pub(crate) async fn next(&mut self) -> io::Result<Option<Bytes>> {
        match self {
            SnapshotData::Outgoing(outgoing) => outgoing.next().await,
            SnapshotData::Received(file) => file.next().await,
            SnapshotData::Omitted => Err(io::ErrorKind::Unsupported.into()),
        }
    }
}
