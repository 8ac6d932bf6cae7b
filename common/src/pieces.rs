//! Stored bytes in several pieces, as they are in memory or arrived in messages.

use bytes::Bytes;

use crate::Offset;

/// Joins the pieces. A single piece is shared, not copied.
pub fn join(pieces: &[Bytes]) -> Bytes {
    match pieces {
        [] => Bytes::new(),
        [one] => one.clone(),
        many => many.concat().into(),
    }
}

/// Joins pieces that begin at `start`, without what is before `from`. `None` if they lack the byte at `from`.
pub fn join_from(pieces: &[Bytes], start: Offset, from: Offset) -> Option<Bytes> {
    let data = join(pieces);
    let skipped = from.0.checked_sub(start.0)?;

    (skipped < data.len() as u64).then(|| data.slice(skipped as usize..))
}
