//! Reads and writes the fields of a protobuf message directly. Generated messages own a copy of each field, which is too slow for
//! the few that every token passes. Their schemas remain the definition: a writer must give the same bytes, and a reader must leave
//! to the generated message all that it does not expect.

use prost::encoding::{WireType, decode_varint, encoded_len_varint};

/// The unread fields of a message. A field that is not the next one, or is damaged, stays unread.
#[derive(Debug)]
pub struct Reader<'a>(pub &'a [u8]);

impl<'a> Reader<'a> {
    /// Bytes, a text or a message.
    #[inline(always)]
    pub fn bytes(&mut self, field: u8) -> Option<&'a [u8]> {
        let (len, mut rest) = self.varint_after(tag(field, WireType::LengthDelimited))?;
        let value = rest.split_off(..usize::try_from(len).ok()?)?;

        self.0 = rest;
        Some(value)
    }

    /// A `uint64` or a `bool`.
    #[inline(always)]
    pub fn number(&mut self, field: u8) -> Option<u64> {
        let (value, rest) = self.varint_after(tag(field, WireType::Varint))?;

        self.0 = rest;
        Some(value)
    }

    /// A `fixed64`.
    #[inline]
    pub fn fixed(&mut self, field: u8) -> Option<u64> {
        let (value, rest) = self.0.strip_prefix(&[tag(field, WireType::SixtyFourBit)])?.split_first_chunk()?;

        self.0 = rest;
        Some(u64::from_le_bytes(*value))
    }

    /// `None` if anything is unread.
    pub fn end(self) -> Option<()> {
        self.0.is_empty().then_some(())
    }

    #[inline(always)]
    fn varint_after(&self, tag: u8) -> Option<(u64, &'a [u8])> {
        match self.0.strip_prefix(&[tag])? {
            [small @ ..0x80, rest @ ..] => Some(((*small).into(), rest)),
            mut rest => Some((decode_varint(&mut rest).ok()?, rest)),
        }
    }
}

/// A message that writes its fields in order.
pub trait Fields {
    /// Writes them.
    fn write(&self, writer: &mut impl Writer);
}

/// Takes the fields of a message, or only counts their bytes.
pub trait Writer {
    /// An `optional uint64`, which is written even if it is zero.
    fn present_number(&mut self, field: u8, value: u64);

    /// A `fixed64`, unless it is zero.
    fn fixed(&mut self, field: u8, value: u64);

    /// Bytes or a text, even if they are empty.
    fn bytes(&mut self, field: u8, value: &[u8]);

    /// A message.
    fn message(&mut self, field: u8, value: &impl Fields);

    /// A `uint64` or a `bool`, unless it is zero.
    #[inline(always)]
    fn number(&mut self, field: u8, value: u64) {
        if value != 0 {
            self.present_number(field, value);
        }
    }
}

impl Writer for Vec<u8> {
    #[inline(always)]
    fn present_number(&mut self, field: u8, value: u64) {
        put_varint(self, tag(field, WireType::Varint), value);
    }

    #[inline(always)]
    fn fixed(&mut self, field: u8, value: u64) {
        if value != 0 {
            self.push(tag(field, WireType::SixtyFourBit));
            self.extend_from_slice(&value.to_le_bytes());
        }
    }

    #[inline(always)]
    fn bytes(&mut self, field: u8, value: &[u8]) {
        put_varint(self, tag(field, WireType::LengthDelimited), value.len() as u64);
        self.extend_from_slice(value);
    }

    #[inline(always)]
    fn message(&mut self, field: u8, value: &impl Fields) {
        put_varint(self, tag(field, WireType::LengthDelimited), len_of(value) as u64);
        value.write(self);
    }
}

#[inline(always)]
fn put_varint(bytes: &mut Vec<u8>, tag: u8, mut value: u64) {
    if value < 0x80 {
        return bytes.extend_from_slice(&[tag, value as u8]);
    }

    let (mut field, mut last) = ([tag; 11], 1);
    while value >= 0x80 {
        field[last] = value as u8 | 0x80;
        (value, last) = (value >> 7, last + 1);
    }
    field[last] = value as u8;
    bytes.extend_from_slice(&field[..=last]);
}

/// The length of a message.
#[inline(always)]
pub(super) fn len_of(message: &impl Fields) -> usize {
    let mut len = Length(0);
    message.write(&mut len);
    len.0
}

/// The length of a field with so many bytes.
#[inline(always)]
pub(super) fn delimited_len(len: usize) -> usize {
    1 + encoded_len_varint(len as u64) + len
}

struct Length(usize);

impl Writer for Length {
    #[inline(always)]
    fn present_number(&mut self, _: u8, value: u64) {
        self.0 += 1 + encoded_len_varint(value);
    }

    #[inline(always)]
    fn fixed(&mut self, _: u8, value: u64) {
        if value != 0 {
            self.0 += 1 + size_of::<u64>();
        }
    }

    #[inline(always)]
    fn bytes(&mut self, _: u8, value: &[u8]) {
        self.0 += delimited_len(value.len());
    }

    #[inline(always)]
    fn message(&mut self, _: u8, value: &impl Fields) {
        self.0 += delimited_len(len_of(value));
    }
}

/// Fields up to 15 have a tag of one byte.
#[inline(always)]
fn tag(field: u8, kind: WireType) -> u8 {
    field << 3 | kind as u8
}
