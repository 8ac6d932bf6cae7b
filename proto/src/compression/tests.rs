//! Which frames are compressed, that all arrive unchanged, and which ones a receiver refuses.

use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};

use futures_util::FutureExt;
use prost::Message;

use super::*;
use crate::v1::OpBatch;

fn noise(seed: usize, bytes: usize) -> Vec<u8> {
    let hasher = BuildHasherDefault::<DefaultHasher>::default();
    let words: Vec<_> = (0..bytes / 8).map(|at| hasher.hash_one((seed, at)).to_le_bytes()).collect();
    words.into_flattened()
}

fn frame(op: Vec<u8>) -> OpBatch {
    let ops = vec![v1::SequencedOp { op: op.into(), ..Default::default() }];
    OpBatch { sessions: vec![v1::SessionOps { ops, ..Default::default() }], ..Default::default() }
}

fn call(frames: &[OpBatch], method: Option<&'static str>) -> BoxStream<'static, OpBatch> {
    let traffic = Traffic { frame_bytes: Counter::noop(), sent_bytes: Counter::noop() };
    let (sent, negotiation) = compress(stream::iter(frames.to_vec()).boxed(), traffic);
    let mut response = MetadataMap::new();
    if let Some(method) = method {
        response.insert("ursula-accept-compression", MetadataValue::from_static(method));
    }
    negotiation.conclude(&response);
    sent.boxed()
}

/// The frames as they are sent. Checks that a receiver restores them.
async fn round_trip(frames: &[OpBatch]) -> Vec<OpBatch> {
    let sent: Vec<_> = call(frames, Some("zstd")).collect().await;
    assert_eq!(sent.len(), frames.len());
    let mut decompressor = Decompressor::default();
    for (sent, frame) in sent.iter().zip(frames) {
        assert!(decompressor.restore(sent.clone()).await.unwrap() == *frame);
    }
    sent
}

fn count_compressed(sent: &[OpBatch]) -> usize {
    sent.iter().filter(|frame| frame.sessions.is_empty()).count()
}

#[tokio::test]
async fn ids_from_earlier_frames_cost_little() {
    let frames: Vec<_> = (0..8000).map(|token| frame(noise(token % 1000, 200))).collect();
    let sent = round_trip(&frames).await;
    let bytes: usize = sent[7000..].iter().map(Message::encoded_len).sum();
    assert!(bytes < 1000 * 40, "{bytes}");
}

#[tokio::test]
async fn compresses_nothing_unless_the_receiver_asks_for_zstd() {
    let frames = [frame(vec![7; 1000])];
    for method in [None, Some("other")] {
        assert_eq!(call(&frames, method).collect::<Vec<_>>().await, frames);
    }
}

#[tokio::test]
async fn leaves_tiny_frames_and_those_that_could_outgrow_a_message() {
    let frames = [1000, 100, OpBatch::BYTES_MAX - 100, 1000].map(|bytes| frame(vec![7; bytes]));
    let sent = round_trip(&frames).await;
    assert_eq!(count_compressed(&sent), 2);
    assert!(sent[1..3] == frames[1..3]);
}

#[tokio::test]
async fn restores_frames_around_the_size_of_a_piece_and_beyond_the_window() {
    let mut content = noise(0, PIECE_BYTES / 2);
    content.resize(3 << 20, 7);
    let sizes = (PIECE_BYTES - 16..PIECE_BYTES).chain([content.len(), 200]);
    let frames: Vec<_> = sizes.map(|bytes| frame(content[..bytes].to_vec())).collect();
    assert!(frames.iter().any(|frame| frame.encoded_len() == PIECE_BYTES));
    assert_eq!(count_compressed(&round_trip(&frames).await), frames.len());
}

#[tokio::test]
async fn pauses_for_incompressible_data_and_resumes() {
    let images: Vec<_> = (0..16).map(|seed| frame(noise(seed, SAMPLE_BYTES))).collect();
    let text = frame(vec![7; SAMPLE_BYTES]);
    let mut frames: Vec<_> = images.iter().cycle().take(70).cloned().collect();
    frames.extend(vec![text.clone(); PAUSE_FACTOR_MAX + 1]);
    frames.extend([images[2].clone(), text]);
    let sent = round_trip(&frames).await;
    assert_eq!(count_compressed(&sent[..70]), 7);
    assert_eq!(count_compressed(&sent[sent.len() - 3..]), 3, "a single image causes no pause");
}

#[tokio::test]
async fn both_ends_yield_within_a_large_frame() {
    let mut sent = call(&[frame(vec![7; 2 * PIECE_BYTES])], Some("zstd"));
    assert!(sent.next().now_or_never().is_none());
    let sent = sent.next().await.unwrap();
    assert!(Decompressor::default().restore(sent).now_or_never().is_none());
}

#[tokio::test]
async fn refuses_damaged_frames_and_wrong_sizes() {
    let good = round_trip(&[frame(vec![7; 1 << 20])]).await.remove(0);
    let sizes = [0, 100, good.decoded_bytes - 1, good.decoded_bytes + 1, u64::MAX];
    let wrong_sizes = sizes.map(|decoded_bytes| OpBatch { decoded_bytes, ..good.clone() });
    let parts = [Bytes::new(), good.compressed.slice(1..), good.compressed.slice(..good.compressed.len() - 1)];
    let cut_off = parts.map(|compressed| OpBatch { compressed, ..good.clone() });
    for bad in wrong_sizes.into_iter().chain(cut_off) {
        assert!(Decompressor::default().restore(bad).await.is_err());
    }
}

#[tokio::test]
async fn reads_golden_bytes_but_no_larger_window() {
    for (window, expected) in [(0x50, Some(frame(vec![7]))), (0x58, None)] {
        let header = [0x28, 0xb5, 0x2f, 0xfd, 0, window];
        let raw_block = [0x38, 0, 0, 0x0a, 5, 0x22, 3, 0x12, 1, 7];
        let bytes = [&[0x12, 16][..], &header, &raw_block, &[0x18, 7]].concat();
        let sent = OpBatch::decode(&bytes[..]).unwrap();
        assert_eq!(Decompressor::default().restore(sent).await.ok(), expected);
    }
}
