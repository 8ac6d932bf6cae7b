//! The events between two positions of a client. They are made part by part as the client takes them, so a reader holds the changes
//! and one part.

use futures_util::StreamExt;
use futures_util::stream::{self, BoxStream};
use ursula_common::budget::Reservation;
use ursula_common::{CommitPosition, Error};
use ursula_protocol::follow::SearchProgress;
use ursula_protocol::follow::events::{Events, Unframed};

use super::framing::Framer;

/// Changes of a group that a client gets together.
#[derive(Debug, Default)]
pub(super) struct Piece {
    /// Events that come before those of the changes.
    pub(super) opening: Events,
    pub(super) changes: Unframed,
    /// The memory of the changes, unless they are small or belong to a frame.
    pub(super) reserved: Option<Reservation>,
    pub(super) end: Progress,
}

/// What a client has received of a group.
#[derive(Debug, Clone, Default)]
pub(super) struct Progress {
    pub(super) at: CommitPosition,
    /// A search that ends at `at`, and is not finished.
    pub(super) search: Option<SearchProgress>,
}

/// Some events of a piece.
#[derive(Debug)]
pub(super) struct Part {
    pub(super) events: Events,
    /// Only in the last part.
    pub(super) end: Option<Progress>,
}

/// The parts of pieces that follow each other.
pub(super) type Parts = BoxStream<'static, Result<Part, Error>>;

impl Piece {
    /// Its parts: at least one.
    pub(super) fn parts(self, framer: Framer) -> Parts {
        let next = async |state: Option<(Piece, Framer)>| {
            let Some((Piece { opening, changes, reserved, end }, framer)) = state else { return Ok(None) };
            let (events, changes) = framer.add_part(opening, changes).await?;
            if changes.is_empty() {
                return Ok(Some((Part { events, end: Some(end) }, None)));
            }

            let rest = Piece { opening: Events::default(), changes, reserved, end };
            Ok(Some((Part { events, end: None }, Some((rest, framer)))))
        };
        stream::try_unfold(Some((self, framer)), next).boxed()
    }
}
