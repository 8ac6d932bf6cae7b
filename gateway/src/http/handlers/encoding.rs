//! Decompresses request bodies while they are read, so that the limits of size, time and memory apply to the
//! decompressed bytes.

mod error;
mod meter;

use std::error::Error;
use std::io;
use std::sync::Arc;

use async_compression::tokio::bufread::{BrotliDecoder, DeflateDecoder, GzipDecoder, ZlibDecoder, ZstdDecoder};
use async_compression::zstd::DParameter;
use axum::body::Body;
use bytes::{Bytes, BytesMut};
use futures_util::{TryStreamExt, stream};
use http::HeaderMap;
use http::header::CONTENT_ENCODING;
use parking_lot::Mutex;
use sha2::{Digest, Sha256};
use tokio::io::{AsyncBufReadExt, AsyncRead, AsyncReadExt, BufReader};
use tokio::task::yield_now;
use tokio_util::io::StreamReader;
use ursula_common::budget::{Budget, Reservation};
use ursula_protocol::{Coding, codings};

pub(super) use error::DecodeError;
use meter::{Meter, Metered, PART_BYTES, Reader};

/// An 8 MiB window, the maximum of RFC 9659. The format allows 2 GiB.
const ZSTD_WINDOW_LOG_MAX: u32 = 23;
/// The most memory that a decoder needs for its window: that of Brotli.
const WINDOW_BYTES_MAX: usize = 16 << 20;

/// The SHA-256 of the compressed body: digests in the request refer to it.
#[derive(Clone, Default)]
pub(super) struct SentDigest(Arc<Mutex<Sha256>>);

impl SentDigest {
    fn update(&self, bytes: &[u8]) {
        self.0.lock().update(bytes);
    }

    /// The digest of the bytes received so far.
    pub(super) fn digest(&self) -> [u8; 32] {
        self.0.lock().clone().finalize().into()
    }
}

/// A body that is being decompressed.
struct Decoder {
    reader: Reader,
    /// Codings that are still to be undone, in the order in which the client applied them; empty after the first
    /// read.
    codings: Vec<Coding>,
    encoding: String,
    /// The windows of all decoders, and their greatest size.
    window: Reservation,
    window_bytes_max: usize,
    meter: Arc<Meter>,
}

/// Whether the request says that its body is compressed.
pub(super) fn is_encoded(headers: &HeaderMap) -> bool {
    headers.contains_key(CONTENT_ENCODING)
}

/// Decompresses a body while it is read; `sent` gets the digest of the compressed bytes.
pub(super) fn decode(headers: &HeaderMap, body: Body, budget: &Budget, sent: Option<SentDigest>) -> Body {
    // The parser of the request has refused unknown codings.
    let codings = codings(headers).unwrap_or_default();
    let encodings = headers.get_all(CONTENT_ENCODING).iter().filter_map(|value| value.to_str().ok());
    let encoding = encodings.collect::<Vec<_>>().join(", ");
    let note = move |data: &Bytes| {
        if let Some(sent) = &sent {
            sent.update(data);
        }
    };
    let data = body.into_data_stream().inspect_ok(note).map_err(io::Error::other);
    let (reader, window_bytes_max) = (Box::new(StreamReader::new(data)), codings.len().max(1) * WINDOW_BYTES_MAX);
    let decoding =
        Decoder { reader, codings, encoding, window: budget.open(), window_bytes_max, meter: Arc::default() };
    Body::from_stream(stream::try_unfold(decoding, Decoder::next))
}

impl Decoder {
    async fn next(mut self) -> Result<Option<(Bytes, Decoder)>, Box<dyn Error + Send + Sync>> {
        let part = match self.part().await {
            Ok(part) if part.is_empty() => return Ok(None),
            Ok(part) => part,
            // Errors of the connection are reported like those of an uncompressed body.
            Err(error)
                if error.get_ref().is_some_and(|inner| inner.is::<axum::Error>() || inner.is::<DecodeError>()) =>
            {
                return Err(error.into_inner().unwrap_or(Box::new(DecodeError::Damaged(self.encoding))));
            }
            Err(_) => return Err(Box::new(DecodeError::Damaged(self.encoding))),
        };
        let decoded = self.meter.add_content(part.len()).min(self.window_bytes_max);
        if !self.window.grow(decoded - self.window.units()) {
            return Err(Box::new(DecodeError::Overloaded));
        }
        yield_now().await;
        Ok(Some((part, self)))
    }

    /// The next decompressed bytes; empty at the end.
    async fn part(&mut self) -> io::Result<Bytes> {
        // An empty body is valid in every coding.
        if !self.codings.is_empty() && !self.reader.fill_buf().await?.is_empty() {
            for (stage, coding) in std::mem::take(&mut self.codings).into_iter().rev().enumerate() {
                let reader = std::mem::replace(&mut self.reader, Box::new(tokio::io::empty()));
                let reader = Box::new(Metered::new(reader, self.meter.clone(), stage > 0));
                self.reader = Box::new(BufReader::with_capacity(PART_BYTES, undo(coding, reader).await?));
            }
        }
        let mut part = BytesMut::with_capacity(PART_BYTES);
        self.reader.read_buf(&mut part).await?;
        Ok(part.freeze())
    }
}

/// A reader that undoes `coding`. The data may consist of several compressed members.
async fn undo(coding: Coding, mut reader: Reader) -> io::Result<Box<dyn AsyncRead + Send + Unpin>> {
    macro_rules! whole {
        ($decoder:expr) => {{
            let mut decoder = $decoder;
            decoder.multiple_members(true);
            Box::new(decoder)
        }};
    }
    let first = reader.fill_buf().await?.first().copied().unwrap_or_default();
    Ok(match coding {
        Coding::Gzip => whole!(GzipDecoder::new(reader)),
        // Some clients leave out the zlib header. Raw deflate data never begins with this value.
        Coding::Deflate if first & 0x0f == 8 => whole!(ZlibDecoder::new(reader)),
        Coding::Deflate => whole!(DeflateDecoder::new(reader)),
        Coding::Zstd => whole!(ZstdDecoder::with_params(reader, &[DParameter::window_log_max(ZSTD_WINDOW_LOG_MAX)])),
        // The large-window extension of Brotli, with up to 1 GiB, is not part of the standard.
        Coding::Brotli if first & 0x7f == 0x11 => return Err(io::ErrorKind::InvalidData.into()),
        Coding::Brotli => whole!(BrotliDecoder::new(reader)),
    })
}

#[cfg(test)]
mod tests;
