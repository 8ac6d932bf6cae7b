//! Compresses the blocks of packs with zstd. Must not trust a size that a frame states.

use std::cell::RefCell;

use zstd::bulk::{Compressor, Decompressor};

/// Higher levels gain little on events, and cost CPU on the path of an append.
const LEVEL: i32 = 1;
/// Shorter input hardly pays for the header of a frame.
const BYTES_MIN: usize = 64;

thread_local! {
    // A new context costs more than the compression of a small input.
    static COMPRESSOR: RefCell<Compressor<'static>> =
        RefCell::new(Compressor::new(LEVEL).expect("invariant: the level is valid"));
    static DECOMPRESSOR: RefCell<Decompressor<'static>> = RefCell::default();
}

/// One zstd frame with these bytes; `None` unless it is shorter than they are.
pub fn compress(bytes: &[u8]) -> Option<Vec<u8>> {
    if bytes.len() < BYTES_MIN {
        return None;
    }
    let frame = COMPRESSOR.with_borrow_mut(|compressor| compressor.compress(bytes)).ok()?;
    (frame.len() < bytes.len()).then_some(frame)
}

/// The content of a frame; `None` unless it has exactly `bytes`. Allocates that much, so the caller limits it.
pub fn decompress(frame: &[u8], bytes: usize) -> Option<Vec<u8>> {
    let mut content = Vec::with_capacity(bytes);
    DECOMPRESSOR.with_borrow_mut(|decompressor| decompressor.decompress_to_buffer(frame, &mut content)).ok()?;
    (content.len() == bytes).then_some(content)
}

#[cfg(test)]
mod tests;
