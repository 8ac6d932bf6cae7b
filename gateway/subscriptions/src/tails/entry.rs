//! A stream in memory: why it is there, and where it waits.

use ursula_common::Offset;

use super::queue::{LineId, Ticket};
use crate::tail::Tail;

#[derive(Debug, Clone)]
pub(super) struct Entry {
    pub(super) tail: Tail,
    pub(super) class: Class,
    pub(super) waiting: Option<Waiting>,
    /// Whether it has a lease of its own. It keeps its turn then, but is not in the queue.
    pub(super) is_leased: bool,
}

/// The place of a stream with work.
#[derive(Debug, Clone)]
pub(super) struct Waiting {
    pub(super) line: LineId,
    pub(super) ticket: Ticket,
    /// The position at which it waits, if that is known.
    pub(super) at: Option<Offset>,
    /// The end of the work that it had then.
    pub(super) until: Offset,
    pub(super) continuations: u8,
}

/// Why a stream is in memory.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Class {
    /// It has work, and the state names it.
    Pending,
    /// It has work, and only a search of the window finds it.
    Found,
    /// The same outside the window. It can be dropped, because a later window finds it again.
    Ahead,
    /// It is stalled. It can be dropped until its retry comes near, because the state has its position.
    Paused,
    /// It is processed, and a low watermark could replace its cursor.
    Retirable,
    /// It is processed, and stays.
    Idle,
}

pub(super) const CLASSES: usize = 6;

impl Entry {
    pub(super) fn new(tail: Tail) -> Entry {
        Entry { tail, class: Class::Idle, waiting: None, is_leased: false }
    }

    pub(super) fn queued(&self) -> Option<&Waiting> {
        self.waiting.as_ref().filter(|_| !self.is_leased)
    }
}
