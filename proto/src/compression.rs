//! Compresses the frames of lanes and of links between nodes, as in docs/formats/links.md.
//!
//! All frames of a call share one zstd stream. Most of a small append is random ids, which repeat only in the next
//! append to the same stream, and so in a later frame. Depends on no clock: the same frames give the same bytes.

use std::io::{self, Write};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use bytes::Bytes;
use futures_util::stream::{self, BoxStream};
use futures_util::{Stream, StreamExt};
use metrics::Counter;
use tokio::task::yield_now;
use tonic::Status;
use tonic::metadata::{MetadataMap, MetadataValue};
use zstd::stream::raw::{CParameter, DParameter, Decoder, Operation};
use zstd::stream::write::Encoder;

use crate::{peer, refusal, v1};

/// Metadata of a response, by which the receiver asks for compressed frames.
const ACCEPT: &str = "ursula-accept-compression";
const ZSTD: &str = "zstd";
/// Negative levels skip the entropy coding of literals, which costs much and gains little in small frames.
const LEVEL: i32 = -1;
/// Both ends remember 1 MiB, about one token each of 4,000 streams. Receivers refuse a larger window.
const WINDOW_LOG: u32 = 20;
/// With the default size of its table, the encoder forgets most of the window.
const HASH_LOG: u32 = 16;
/// Fewer and longer matches are faster at both ends.
const MATCH_BYTES_MIN: u32 = 7;
/// Smaller frames are sent as they are.
const FRAME_BYTES_MIN: usize = 128;
/// Other tasks of the thread run after each such piece of a frame.
const PIECE_BYTES: usize = 128 << 10;
/// The gain is judged after this many bytes.
const SAMPLE_BYTES: usize = 256 << 10;
/// The longest pause of compression, as a multiple of the sample before it.
const PAUSE_FACTOR_MAX: usize = 32;

/// A frame that can carry another one of its type in compressed form.
pub trait Compressible: prost::Message + Default + 'static {
    /// The limit of a frame, the same with and without compression.
    const BYTES_MAX: usize;

    /// The fields `compressed` and `decoded_bytes`.
    fn envelope(&mut self) -> (&mut Bytes, &mut u64);
}

impl Compressible for v1::OpBatch {
    const BYTES_MAX: usize = ursula_common::limits::MESSAGE_BYTES_MAX;

    fn envelope(&mut self) -> (&mut Bytes, &mut u64) {
        (&mut self.compressed, &mut self.decoded_bytes)
    }
}

impl Compressible for peer::v1::Frame {
    const BYTES_MAX: usize = crate::handshake::MESSAGE_BYTES_MAX;

    fn envelope(&mut self) -> (&mut Bytes, &mut u64) {
        (&mut self.compressed, &mut self.decoded_bytes)
    }
}

/// Asks the caller to compress its frames. They must then pass a [`Decompressor`].
pub fn accept(response: &mut MetadataMap) {
    response.insert(ACCEPT, MetadataValue::from_static(ZSTD));
}

/// Whether the receiver of one call accepts compression. The next call may reach another process.
#[derive(Debug, Clone, Default)]
pub struct Negotiation(Arc<AtomicBool>);

impl Negotiation {
    /// Starts compression if the response to the call asks for it.
    pub fn conclude(&self, response: &MetadataMap) {
        let is_accepted = response.get(ACCEPT).is_some_and(|method| method == ZSTD);
        self.0.store(is_accepted, Ordering::Relaxed);
    }

    fn is_accepted(&self) -> bool {
        self.0.load(Ordering::Relaxed)
    }
}

/// Counts the bytes of all frames, also of those that are not compressed.
#[derive(Debug, Clone)]
pub struct Traffic {
    /// Before compression.
    pub frame_bytes: Counter,
    /// After compression.
    pub sent_bytes: Counter,
}

/// The frames of one call as they are sent. They stay unchanged until the negotiation is concluded.
pub fn compress<F: Compressible>(
    frames: BoxStream<'static, F>,
    traffic: Traffic,
) -> (impl Stream<Item = F> + Send + 'static, Negotiation) {
    let negotiation = Negotiation::default();
    let compressor = Compressor { negotiation: negotiation.clone(), traffic, gain: Gain::default(), encoder: None };
    let sent = stream::unfold((frames, compressor), |(mut frames, mut compressor)| async move {
        let frame = frames.next().await?;
        let frame = compressor.prepare(frame).await;
        Some((frame, (frames, compressor)))
    });
    (sent, negotiation)
}

struct Compressor {
    negotiation: Negotiation,
    traffic: Traffic,
    gain: Gain,
    /// Takes 2 MiB, so it is created for the first compressed frame.
    encoder: Option<Encoder<'static, Vec<u8>>>,
}

impl Compressor {
    async fn prepare<F: Compressible>(&mut self, frame: F) -> F {
        let bytes = frame.encoded_len();
        self.traffic.frame_bytes.increment(bytes as u64);
        // A frame that does not shrink grows a little, and must still fit into a message.
        let has_suitable_size = bytes >= FRAME_BYTES_MIN && zstd::zstd_safe::compress_bound(bytes) <= F::BYTES_MAX;
        if !self.negotiation.is_accepted() || !has_suitable_size || self.gain.skips(bytes) {
            self.traffic.sent_bytes.increment(bytes as u64);
            return frame;
        }
        let encoded = self.encode(&frame.encode_to_vec()).await;
        let encoded = encoded.expect("invariant: zstd compresses any bytes into memory");
        self.gain.record(bytes, encoded.len());
        let mut sent = F::default();
        let (compressed, decoded_bytes) = sent.envelope();
        *compressed = encoded.into();
        *decoded_bytes = bytes as u64;
        self.traffic.sent_bytes.increment(sent.encoded_len() as u64);
        sent
    }

    /// The result must be sent even if it is larger, because later frames refer to it.
    async fn encode(&mut self, frame: &[u8]) -> io::Result<Vec<u8>> {
        let encoder = match &mut self.encoder {
            Some(encoder) => encoder,
            None => self.encoder.insert(new_encoder()?),
        };
        for piece in frame.chunks(PIECE_BYTES) {
            encoder.write_all(piece)?;
            if piece.len() == PIECE_BYTES {
                yield_now().await;
            }
        }
        encoder.flush()?;
        Ok(std::mem::take(encoder.get_mut()))
    }
}

fn new_encoder() -> io::Result<Encoder<'static, Vec<u8>>> {
    let mut encoder = Encoder::new(Vec::new(), LEVEL)?;
    encoder.set_parameter(CParameter::WindowLog(WINDOW_LOG))?;
    encoder.set_parameter(CParameter::HashLog(HASH_LOG))?;
    encoder.set_parameter(CParameter::MinMatch(MATCH_BYTES_MIN))?;
    Ok(encoder)
}

/// Pauses compression while it saves less than a quarter, with exponential backoff that is measured in bytes.
#[derive(Default)]
struct Gain {
    sample_bytes: usize,
    compressed_bytes: usize,
    /// Of the next pause. It begins at 0, so that a single image among tokens causes none.
    pause_factor: usize,
    /// What is left of the current pause.
    pause_bytes: usize,
}

impl Gain {
    /// Whether the next frame falls into a pause, which it then shortens.
    fn skips(&mut self, bytes: usize) -> bool {
        let is_paused = self.pause_bytes > 0;
        self.pause_bytes = self.pause_bytes.saturating_sub(bytes);
        is_paused
    }

    fn record(&mut self, bytes: usize, compressed_bytes: usize) {
        self.sample_bytes += bytes;
        self.compressed_bytes += compressed_bytes;
        if self.sample_bytes < SAMPLE_BYTES {
            return;
        }
        let sample = std::mem::take(self);
        if sample.compressed_bytes > sample.sample_bytes / 4 * 3 {
            self.pause_bytes = sample.pause_factor * sample.sample_bytes;
            self.pause_factor = (2 * sample.pause_factor).clamp(1, PAUSE_FACTOR_MAX);
        }
    }
}

/// Restores the frames of one call. It must get all of them, in order.
#[derive(Default)]
pub struct Decompressor {
    /// Takes 1.5 MiB, so it is created for the first compressed frame.
    decoder: Option<Decoder<'static>>,
}

impl Decompressor {
    /// The frame as it was before [`compress`]. The call must end if this fails or is cancelled.
    ///
    /// # Errors
    /// If the frame cannot be decoded, is too large, or does not have its stated size.
    pub async fn restore<F: Compressible>(&mut self, mut frame: F) -> Result<F, Status> {
        let (compressed, decoded_bytes) = frame.envelope();
        if compressed.is_empty() && *decoded_bytes == 0 {
            return Ok(frame);
        }
        if *decoded_bytes > F::BYTES_MAX as u64 {
            return Err(refusal("a compressed frame is larger than a node accepts"));
        }
        let decoded = self.decode(compressed, *decoded_bytes as usize).await.map_err(damaged)?;
        F::decode(decoded).map_err(damaged)
    }

    async fn decode(&mut self, mut compressed: &[u8], bytes: usize) -> io::Result<Bytes> {
        let decoder = match &mut self.decoder {
            Some(decoder) => decoder,
            None => self.decoder.insert(new_decoder()?),
        };
        // The spare byte reveals a frame that expands beyond its stated size.
        let mut decoded = vec![0; bytes + 1];
        let mut written = 0;
        for piece in decoded.chunks_mut(PIECE_BYTES) {
            let progress = decoder.run_on_buffers(compressed, piece)?;
            compressed = &compressed[progress.bytes_read..];
            written += progress.bytes_written;
            if progress.bytes_written < PIECE_BYTES {
                break;
            }
            yield_now().await;
        }
        if written != bytes || !compressed.is_empty() {
            return Err(io::Error::other("it does not have its stated size"));
        }
        decoded.truncate(bytes);
        Ok(decoded.into())
    }
}

fn new_decoder() -> io::Result<Decoder<'static>> {
    let mut decoder = Decoder::new()?;
    decoder.set_parameter(DParameter::WindowLogMax(WINDOW_LOG))?;
    Ok(decoder)
}

fn damaged(error: impl std::fmt::Display) -> Status {
    refusal(format!("a compressed frame is damaged: {error}"))
}

#[cfg(test)]
mod tests;
