//! The first part of an erasure, in pieces. It checks the forks of all selected streams, and then removes the streams.
//! A purge later removes them from files and objects. Any piece can be repeated after any failure.

mod removal;
mod selector;

use std::time::Duration;

use tokio::time::Instant;
use ursula_common::limits::LIST_ITEMS_MAX;
use ursula_protocol::erasure::{NAMED_FORKS_MAX, Phase, Position, Previewed};

use super::subscriptions::Subscriptions;
pub(crate) use removal::Piece;
use removal::Removal;
pub(crate) use selector::{ErasureError, Selector};
use selector::{Found, PAGE_STREAMS};

/// A piece ends at its first progress after this time.
const PIECE_TIME: Duration = Duration::from_secs(5);

/// Does the next piece of an erasure.
pub(crate) async fn erase_piece(
    selector: Selector<'_>,
    subscriptions: &Subscriptions,
    from: Position,
) -> Result<Piece, ErasureError> {
    let deadline = Instant::now() + PIECE_TIME;
    let position = check(selector, from, deadline).await?;
    if position.phase == Phase::Check {
        // A purge ends restore points, and this erasure may still be refused.
        return Ok(Piece { erased: 0, purge: None, next: Some(position) });
    }
    Removal::new(selector, subscriptions, deadline).await?.run(position).await
}

/// Looks for forks that refuse the erasure. Returns how far it has come.
async fn check(selector: Selector<'_>, mut position: Position, deadline: Instant) -> Result<Position, ErasureError> {
    let mut forks = Vec::new();
    'pages: while position.phase == Phase::Check {
        let page = selector.page(&position, PAGE_STREAMS).await?;
        for source in page.streams.iter().filter(|found| !found.forks.is_empty()) {
            forks.extend(selector.other_forks(source).await?);
            if forks.len() >= NAMED_FORKS_MAX {
                selector.permit(&forks)?;
                forks.clear();
            }
            if Instant::now() >= deadline {
                position = position.after(&source.stored_name);
                break 'pages;
            }
        }
        position = page.next.expect("the removal follows the check");
        if Instant::now() >= deadline {
            break;
        }
    }
    selector.permit(&forks)?;
    Ok(position)
}

/// A page of the streams that an erasure would remove, and where the next page begins.
pub(crate) async fn preview(
    selector: Selector<'_>,
    mut position: Position,
) -> Result<(Vec<Previewed>, Option<Position>), ErasureError> {
    let deadline = Instant::now() + PIECE_TIME;
    let limit = selector.parts.limit.unwrap_or(LIST_ITEMS_MAX as usize);
    let entry = |found: &Found| Previewed { key: found.stream.key.clone(), is_deleted: found.is_deleted };
    let mut listed = Vec::new();
    loop {
        let page = selector.page(&position, limit - listed.len()).await?;
        for found in &page.streams {
            listed.push(entry(found));
            let has_forks = selector.parts.with_forks && !found.forks.is_empty();
            if has_forks {
                let forks = selector.other_forks(found).await?;
                selector.permit(&forks)?;
                listed.extend(forks.iter().map(entry));
            }
            if listed.len() >= limit || has_forks && Instant::now() >= deadline {
                return Ok((listed, Some(position.after(&found.stored_name))));
            }
        }
        match page.next {
            Some(next) if Instant::now() < deadline => position = next,
            next => return Ok((listed, next)),
        }
    }
}
