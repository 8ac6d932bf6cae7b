//! How bodies are split into chunks, and how chunks are consumed.

use std::time::Duration;

use http_body_util::BodyExt;

use super::super::watchdog::{Limits, Watchdog};
use super::*;

/// The bytes of a chunk, consumed by a writer that takes `step` bytes at a time.
fn taken(mut chunk: Chunk, step: usize) -> Vec<u8> {
    let mut taken = Vec::new();
    while chunk.has_remaining() {
        let mut slices = [IoSlice::new(&[]); 2];
        let count = chunk.chunks_vectored(&mut slices);
        let offered: Vec<u8> = slices[..count].iter().flat_map(|slice| slice.iter().copied()).collect();
        assert!(offered.starts_with(chunk.chunk()) && !chunk.chunk().is_empty(), "{chunk:?}");
        let step = step.min(offered.len());
        taken.extend_from_slice(&offered[..step]);
        chunk.advance(step);
    }
    taken
}

#[test]
fn a_chunk_yields_its_pieces_in_order() {
    for step in 1..10 {
        let mut chunk = Chunk::default();
        [&b"one"[..], b"-", b"", b"two", b"-three"].into_iter().for_each(|piece| chunk.push(Bytes::from_static(piece)));
        assert_eq!(chunk.remaining(), 13);
        assert_eq!(taken(chunk, step), b"one-two-three", "by {step}");
    }
}

#[tokio::test]
async fn sends_pages_in_large_chunks_and_events_one_by_one() {
    let limits = Limits { header: Duration::MAX, idle: Duration::MAX, write: Duration::MAX };
    let watchdog = Watchdog::new(limits);
    let lengths = async |body: Body| {
        let mut body = ResponseBody::new(body, watchdog.request(), &mut Extensions::new());
        let mut lengths = Vec::new();
        while let Some(frame) = body.frame().await {
            lengths.push(frame.expect("a frame").into_data().expect("data").remaining());
        }
        lengths
    };
    let piece = |len: usize| Bytes::from(vec![b'x'; len]);
    let page = crate::cluster::pages::body([70, 300, 100, 30, 20].map(|kib: usize| piece(kib << 10)).to_vec());
    assert_eq!(lengths(page).await, [264 << 10, 256 << 10]);
    let page = crate::cluster::pages::body(vec![piece(64 << 10); 48]);
    assert_eq!(lengths(page).await, [1 << 20, 1 << 20, 768 << 10, 256 << 10]);
    let events = futures_util::stream::iter([2, 3, 4].map(|len| Ok::<_, axum::Error>(piece(len))));
    assert_eq!(lengths(Body::from_stream(events)).await, [2, 3, 4]);
}
