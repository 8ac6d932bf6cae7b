//! Limits the work of decoders. Valid compressed data can have no content at all, and the decoder before can make a gigabyte of
//! that from a few kilobytes.

use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::task::{Context, Poll, ready};

use tokio::io::{AsyncBufRead, AsyncRead, ReadBuf};

use super::error::DecodeError;

pub(super) type Reader = Box<dyn AsyncBufRead + Send + Unpin>;

/// Bytes that are decoded before other tasks may run.
pub(super) const PART_BYTES: usize = 64 << 10;
/// Each decoder may get this many bytes, and so many more for each byte of content. A flush after every byte of gzip takes 7.
const FREE_BYTES: usize = 1 << 20;
const RATIO_MAX: usize = 8;

/// What the decoders of one body have produced.
#[derive(Default)]
pub(super) struct Meter {
    content: AtomicUsize,
    /// What has passed from one decoder to the next.
    between: AtomicUsize,
}

impl Meter {
    /// Counts bytes of the last decoder. Returns what all decoders have produced.
    pub(super) fn add_content(&self, bytes: usize) -> usize {
        self.content.fetch_add(bytes, Ordering::Relaxed) + bytes + self.between.load(Ordering::Relaxed)
    }
}

/// The input of one decoder. It fails beyond its limit, and lets other tasks run at intervals.
pub(super) struct Metered {
    reader: Reader,
    meter: Arc<Meter>,
    /// Whether the input comes from another decoder.
    is_decoded: bool,
    bytes: usize,
    yields_at: usize,
}

impl Metered {
    pub(super) fn new(reader: Reader, meter: Arc<Meter>, is_decoded: bool) -> Metered {
        Metered { reader, meter, is_decoded, bytes: 0, yields_at: PART_BYTES }
    }
}

impl AsyncBufRead for Metered {
    fn poll_fill_buf(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<&[u8]>> {
        let this = self.get_mut();
        // A decoder that has to wait hands over the content that it has, so the limit sees it at the next call.
        if this.bytes >= this.yields_at {
            this.yields_at = this.bytes + PART_BYTES;
            cx.waker().wake_by_ref();
            return Poll::Pending;
        }
        if this.bytes > FREE_BYTES + RATIO_MAX * this.meter.content.load(Ordering::Relaxed) {
            return Poll::Ready(Err(io::Error::other(DecodeError::Wasteful)));
        }
        let buffer = ready!(Pin::new(&mut this.reader).poll_fill_buf(cx))?;
        Poll::Ready(Ok(&buffer[..buffer.len().min(PART_BYTES)]))
    }

    fn consume(mut self: Pin<&mut Self>, bytes: usize) {
        self.bytes += bytes;
        if self.is_decoded {
            self.meter.between.fetch_add(bytes, Ordering::Relaxed);
        }
        Pin::new(&mut self.reader).consume(bytes);
    }
}

impl AsyncRead for Metered {
    fn poll_read(mut self: Pin<&mut Self>, cx: &mut Context<'_>, to: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        let buffer = ready!(self.as_mut().poll_fill_buf(cx))?;
        let bytes = buffer.len().min(to.remaining());
        to.put_slice(&buffer[..bytes]);
        self.consume(bytes);
        Poll::Ready(Ok(()))
    }
}
