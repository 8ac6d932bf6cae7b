//! Lists of streams with details, as gateways ask a group for them.

use std::cmp::Reverse;

use super::StreamInfo;
use crate::Stamp;

/// The order of a list, and which of the selected streams it has.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ListOrder {
    /// All, by name.
    Name,
    /// By name. Names with a `/` after this many bytes are joined to folders.
    Folders(usize),
    /// All, by their last append, the latest first.
    Recent,
    /// By name, those that existed at this stamp and have had an append since.
    MovedSince(Stamp),
}

/// Which streams a search for changed ones needs. A node may return others, too.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum Sieve {
    /// All.
    #[default]
    All,
    /// Streams of clients that have at least this many bytes or may lose some: forks, and those with a retention.
    Large(u64),
    /// Streams of clients that are not closed.
    Open,
}

/// A place in a list. Lists are in the order of this type; those by name have the stamp 0.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct ListPosition {
    /// The last append of a stream.
    pub stamp: Reverse<Stamp>,
    /// The name of a stream or a folder.
    pub name: String,
}

impl ListPosition {
    /// A place in a list by name.
    pub fn named(name: impl Into<String>) -> ListPosition {
        ListPosition { stamp: Reverse(Stamp(0)), name: name.into() }
    }
}

/// A stream or a folder.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ListEntry {
    /// Its place, with its name.
    pub position: ListPosition,
    /// `None` for a folder.
    pub info: Option<StreamInfo>,
}

/// A part of the list of one group.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct ListPart {
    /// In order.
    pub entries: Vec<ListEntry>,
    /// How far the group has looked; `None` if that was to the end.
    pub next: Option<ListPosition>,
    /// The last stamp of the selected streams at that moment. Only for orders that depend on stamps.
    pub last_stamp: Stamp,
}
