//! A block: sorted entries, each without the bytes that its key shares with the one before it.
//!
//! `shared bytes, further bytes of the key, 4 * bytes of the value + kind (three varints), rest of the key, value`

use std::io;
use std::ops::Range;

use bytes::Bytes;
use prost::encoding::{decode_varint, encode_varint};

use super::damaged;

/// Persisted: the kind of an entry.
const TOMBSTONE: u64 = 0;
const VALUE: u64 = 1;
const NEW_VALUE: u64 = 2;

/// What a table says about a key.
#[derive(Debug, Clone, Copy)]
pub(super) struct Value<'a> {
    /// `None` is a tombstone, which hides older values.
    pub(super) bytes: Option<&'a [u8]>,
    /// Older tables have no value for the key.
    pub(super) is_new: bool,
}

/// Collects a block.
#[derive(Debug, Default)]
pub(super) struct BlockBuilder {
    pub(super) bytes: Vec<u8>,
    /// The key that was added last, also to an earlier block.
    pub(super) last: Vec<u8>,
}

impl BlockBuilder {
    pub(super) fn add(&mut self, key: &[u8], value: Value<'_>) {
        let shared =
            if self.bytes.is_empty() { 0 } else { self.last.iter().zip(key).take_while(|(a, b)| a == b).count() };
        let (kind, bytes) =
            value.bytes.map_or((TOMBSTONE, &[][..]), |bytes| (if value.is_new { NEW_VALUE } else { VALUE }, bytes));
        for number in [shared as u64, (key.len() - shared) as u64, 4 * bytes.len() as u64 + kind] {
            encode_varint(number, &mut self.bytes);
        }
        self.bytes.extend_from_slice(&key[shared..]);
        self.bytes.extend_from_slice(bytes);
        self.last.truncate(shared);
        self.last.extend_from_slice(&key[shared..]);
    }

    /// Adds an entry whose value is some varints.
    pub(super) fn add_numbers(&mut self, key: &[u8], numbers: &[u64]) {
        let mut bytes = Vec::new();
        numbers.iter().for_each(|number| encode_varint(*number, &mut bytes));
        self.add(key, Value { bytes: Some(&bytes), is_new: false });
    }
}

/// A position in a block. It begins before the first entry.
#[derive(Debug, Default)]
pub(super) struct BlockReader {
    bytes: Bytes,
    pub(super) key: Vec<u8>,
    value: Range<usize>,
    kind: u64,
}

impl BlockReader {
    pub(super) fn new(bytes: Bytes) -> BlockReader {
        BlockReader { bytes, ..BlockReader::default() }
    }

    /// Moves to the next entry. Returns `false` if there is none.
    pub(super) fn advance(&mut self) -> io::Result<bool> {
        let mut rest = &self.bytes[self.value.end..];
        if rest.is_empty() {
            return Ok(false);
        }
        let [shared, further, value] = numbers(&mut rest)?;
        let (shared, further, length) = (shared as usize, further as usize, (value / 4) as usize);
        if shared > self.key.len() || further.saturating_add(length) > rest.len() || value % 4 > NEW_VALUE {
            return Err(damaged("a block of a table is inconsistent"));
        }
        self.key.truncate(shared);
        self.key.extend_from_slice(&rest[..further]);
        let start = self.bytes.len() - rest.len() + further;
        (self.value, self.kind) = (start..start + length, value % 4);
        Ok(true)
    }

    /// Moves on to the first entry that is not before a key. Returns `false` if there is none.
    pub(super) fn seek(&mut self, key: &[u8]) -> io::Result<bool> {
        while self.value.end == 0 || *self.key < *key {
            if !self.advance()? {
                return Ok(false);
            }
        }
        Ok(true)
    }

    pub(super) fn value(&self) -> Value<'_> {
        Value {
            bytes: (self.kind != TOMBSTONE).then(|| &self.bytes[self.value.clone()]),
            is_new: self.kind == NEW_VALUE,
        }
    }

    /// Decodes what [`BlockBuilder::add_numbers`] wrote.
    pub(super) fn numbers<const N: usize>(&self) -> io::Result<[u64; N]> {
        numbers(&mut &self.bytes[self.value.clone()])
    }
}

pub(super) fn numbers<const N: usize>(bytes: &mut &[u8]) -> io::Result<[u64; N]> {
    let mut numbers = [0; N];
    for number in &mut numbers {
        *number = decode_varint(bytes).map_err(damaged)?;
    }
    Ok(numbers)
}
