//! The snapshot of a group as it travels between nodes: the state, its tables, and the bytes of streams that are not offloaded.
//!
//! Neither side holds more than one part in memory. `docs/formats/transfer.md` describes the bytes.

mod content;
mod receive;
mod send;

pub(crate) use content::SnapshotData;
pub(crate) use receive::{IncomingFile, Installed, install};
pub(crate) use send::{Outgoing, Ranges, Source};

/// Sent: the kind of a section.
mod kind {
    pub(super) const STATE: u8 = 2;
    pub(super) const TIMED_RECORDS: u8 = 6;
    /// A state whose streams are in tables, the next bytes of a table, and the position of its root.
    pub(super) const HEAD: u8 = 7;
    pub(super) const TABLE: u8 = 8;
    pub(super) const TABLE_END: u8 = 9;
    pub(super) const END: u8 = 15;
}

#[cfg(test)]
mod tests;
