//! Searches objects for a text, also in their compressed blocks, without the code of the server.

use std::fs;
use std::io::{BufRead as _, Read as _};
use std::path::{Path, PathBuf};

use zstd::stream::read::Decoder;

const ZSTD_MAGIC: [u8; 4] = [0x28, 0xb5, 0x2f, 0xfd];

/// The objects with a text. A test of erasure first asserts that `compressed` is not empty.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Matches {
    /// Objects whose stored bytes have it.
    pub stored: Vec<PathBuf>,
    /// Objects that have it in a compressed block.
    pub compressed: Vec<PathBuf>,
}

impl Matches {
    /// Searches all files below a folder, which may change meanwhile.
    pub fn of(text: &str, folder: &Path) -> Matches {
        let mut matches = Matches::default();
        matches.add(text.as_bytes(), folder);
        matches
    }

    /// Whether no object has the text in any form.
    pub fn is_empty(&self) -> bool {
        self.stored.is_empty() && self.compressed.is_empty()
    }

    fn add(&mut self, text: &[u8], path: &Path) {
        for entry in fs::read_dir(path).into_iter().flatten().flatten() {
            self.add(text, &entry.path());
        }
        let Ok(object) = fs::read(path) else { return };
        if positions(text, &object).next().is_some() {
            self.stored.push(path.to_owned());
        }
        if positions(text, &decompress_blocks(&object)).next().is_some() {
            self.compressed.push(path.to_owned());
        }
    }
}

/// The content of all zstd frames in an object, also of those that no table of the object names.
///
/// # Panics
/// If there is no memory for a decoder.
pub fn decompress_blocks(object: &[u8]) -> Vec<u8> {
    let mut content = Vec::new();
    for at in positions(&ZSTD_MAGIC, object) {
        let mut frame = Decoder::with_buffer(&object[at..]).expect("a decoder").single_frame();
        // Other bytes can look like the start of a frame.
        drop(frame.read_to_end(&mut content));
    }
    content
}

/// The version of the format of a pack; `None` for other objects.
pub fn pack_version(object: &[u8]) -> Option<u32> {
    let version = object.strip_prefix(b"ursulapk")?.first_chunk()?;
    Some(u32::from_le_bytes(*version))
}

/// Bytes that do not shrink, for tests that depend on the sizes of objects.
pub fn noise(seed: u64, bytes: usize) -> Vec<u8> {
    // The upper half of a multiplicative congruential generator, whose state is odd.
    let mut state = u128::from(seed) << 1 | 1;
    let mut noise = Vec::with_capacity(bytes + 8);
    while noise.len() < bytes {
        state = state.wrapping_mul(0x9e37_79b9_7f4a_7c15_f39c_c060_5ced_c835);
        noise.extend_from_slice(&((state >> 64) as u64).to_le_bytes());
    }
    noise.truncate(bytes);
    noise
}

fn positions(text: &[u8], bytes: &[u8]) -> impl Iterator<Item = usize> {
    let mut rest = bytes;
    let candidates = std::iter::from_fn(move || {
        // Unlike a loop over all bytes, `skip_until` is fast in a build without optimisation.
        let skipped = rest.skip_until(text[0]).ok()?;
        (skipped > 0).then(|| bytes.len() - rest.len() - 1)
    });
    candidates.filter(move |at| bytes[*at..].starts_with(text))
}

#[cfg(test)]
mod tests;
