//! A response body made of the pieces that came from storage nodes: joining them would need the memory twice.

use std::collections::VecDeque;
use std::convert::Infallible;
use std::pin::Pin;
use std::task::{Context, Poll};

use axum::body::Body;
use bytes::Bytes;
use futures_util::stream;
use http_body::{Body as HttpBody, Frame, SizeHint};
use ursula_common::budget::Reservation;

/// Smaller bodies are joined, since a copy costs less than several writes.
const JOINED_BYTES_MAX: usize = 16 << 10;

/// Small pieces of a lazy body are joined up to this size.
const CHUNK_BYTES: usize = 64 << 10;

struct PieceBody(VecDeque<Bytes>);

/// A body that consists of these pieces in order.
pub(crate) fn body(pieces: Vec<Bytes>) -> Body {
    let bytes: usize = pieces.iter().map(Bytes::len).sum();
    match bytes <= JOINED_BYTES_MAX {
        true => Body::from(ursula_common::pieces::join(&pieces)),
        false => Body::new(PieceBody(pieces.into_iter().filter(|piece| !piece.is_empty()).collect())),
    }
}

/// A body whose pieces are made as the client receives them, from data that has this memory reserved.
pub(crate) fn lazy_body(mut pieces: impl Iterator<Item = Bytes> + Send + 'static, reserved: Reservation) -> Body {
    let mut next_chunk = move || {
        let (mut chunk, mut bytes) = (Vec::new(), 0);
        while let Some(piece) = (bytes < CHUNK_BYTES).then(|| pieces.next()).flatten() {
            bytes += piece.len();
            chunk.push(piece);
        }
        ursula_common::pieces::join(&chunk)
    };
    let first = next_chunk();
    if first.len() < CHUNK_BYTES {
        return first.into();
    }
    let rest = std::iter::from_fn(move || {
        let _until_the_end = &reserved;
        Some(next_chunk()).filter(|chunk| !chunk.is_empty())
    });
    Body::from_stream(stream::iter(std::iter::once(first).chain(rest).map(Ok::<_, Infallible>)))
}

impl HttpBody for PieceBody {
    type Data = Bytes;
    type Error = Infallible;

    fn poll_frame(mut self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, Infallible>>> {
        Poll::Ready(self.0.pop_front().map(|piece| Ok(Frame::data(piece))))
    }

    fn is_end_stream(&self) -> bool {
        self.0.is_empty()
    }

    fn size_hint(&self) -> SizeHint {
        SizeHint::with_exact(self.0.iter().map(|piece| piece.len() as u64).sum())
    }
}
