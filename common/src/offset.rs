//! Offsets: positions in a stream. Clients treat them as opaque text and can compare them as strings.

mod former;
mod lineage;

use core::fmt::NumBuffer;
use std::fmt;
use std::str::FromStr;

pub use former::Former;
pub use lineage::{Check, Inherited, Lineage};

/// A position in a stream: the number of the stream's incarnation, and the count of stored bytes before the position.
///
/// The value is the number times 10^16, plus the bytes. So offsets of one incarnation can be added and subtracted, and all
/// offsets of another incarnation are smaller or larger. Clients know it as a [`ClientOffset`].
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default)]
pub struct Offset(pub u64);

/// Digits in each half of the text form.
const DIGITS: usize = 16;
const TEXT_LEN: usize = 2 * DIGITS + 1;
/// The value of the lowest digit of the check, in the first half of the text form.
const CHECK_UNIT: u64 = 10_000;
/// Positions of one incarnation.
const POSITIONS: u64 = 10_000_000_000_000_000;

impl Offset {
    /// The start of any stream.
    pub const ZERO: Offset = Offset(0);
    /// The largest offset that fits the text form and 64 bits.
    pub const MAX: Offset = Offset(Self::NUMBERS * POSITIONS - 1);
    /// The count of incarnation numbers. Larger numbers wrap around.
    pub const NUMBERS: u64 = u64::MAX / POSITIONS;

    /// The first offset of the incarnation with this number.
    pub fn first_of(number: u64) -> Offset {
        Offset(number % Self::NUMBERS * POSITIONS)
    }

    /// The first offset of the same incarnation.
    pub fn first(self) -> Offset {
        Offset(self.0 - self.bytes())
    }

    /// The number of the incarnation.
    pub fn number(self) -> u64 {
        self.0 / POSITIONS
    }

    /// The stored bytes before the position.
    pub fn bytes(self) -> u64 {
        self.0 % POSITIONS
    }

    /// Resolves [`Offset::ZERO`] to the first offset of the stream with this tail; other offsets stay.
    pub fn within(self, tail: Offset) -> Offset {
        if self == Self::ZERO { tail.first() } else { self }
    }

    /// The position `bytes` later, or `None` if an incarnation cannot have so many bytes.
    pub fn checked_add(self, bytes: u64) -> Option<Offset> {
        self.bytes().checked_add(bytes).filter(|at| *at < POSITIONS)?;
        Some(Offset(self.0 + bytes))
    }
}

/// An offset as clients know it: with the check of the stream that stored the bytes before it. See [`Lineage`].
///
/// The text form is `<check><number>_<bytes>`, with 12, 4 and 16 digits. The fixed width makes the order of the strings the
/// order of the positions. `0000000000000000_0000000000000000` means the start of any stream.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default)]
pub struct ClientOffset {
    /// The position.
    pub at: Offset,
    /// The check.
    pub check: Check,
}

impl ClientOffset {
    /// The text form; only ASCII.
    pub fn text(self) -> [u8; TEXT_LEN] {
        let [first, second] = self.numbers();

        let mut text = [b'_'; TEXT_LEN];
        write_digits(&mut text[..DIGITS], first);
        write_digits(&mut text[DIGITS + 1..], second);
        text
    }

    /// Adds the text form to a string. A live token has five offsets, for which `write!` takes longer than for all its other text.
    pub fn push_to(self, text: &mut String) {
        let [first, second] = self.numbers();

        push_digits(text, first);
        text.push('_');
        push_digits(text, second);
    }

    fn numbers(self) -> [u64; 2] {
        [self.check.0 * CHECK_UNIT + self.at.number(), self.at.bytes()]
    }
}

impl From<Offset> for ClientOffset {
    /// The position without a check.
    fn from(at: Offset) -> ClientOffset {
        ClientOffset { at, check: Check::NONE }
    }
}

/// For logs and stored texts. Clients get a [`ClientOffset`].
impl fmt::Display for Offset {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        ClientOffset::from(*self).fmt(f)
    }
}

impl fmt::Display for ClientOffset {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(str::from_utf8(&self.text()).map_err(|_| fmt::Error)?)
    }
}

/// The text has not the form of an offset.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("not an offset of this server: use one that it returned, or -1, or now")]
pub struct InvalidOffset;

impl FromStr for ClientOffset {
    type Err = InvalidOffset;

    fn from_str(text: &str) -> Result<Self, InvalidOffset> {
        let bytes = text.as_bytes();
        if bytes.len() != TEXT_LEN || bytes[DIGITS] != b'_' {
            return Err(InvalidOffset);
        }

        let (stream, position) = (digits(&bytes[..DIGITS])?, digits(&bytes[DIGITS + 1..])?);
        let (check, number) = (stream / CHECK_UNIT, stream % CHECK_UNIT);
        if check > Check::MAX.0 || number >= Offset::NUMBERS {
            return Err(InvalidOffset);
        }

        Ok(ClientOffset { at: Offset(number * POSITIONS + position), check: Check(check) })
    }
}

fn write_digits(text: &mut [u8], value: u64) {
    let mut buffer = NumBuffer::new();
    let digits = value.format_into(&mut buffer).as_bytes();

    text.fill(b'0');
    text[DIGITS - digits.len()..].copy_from_slice(digits);
}

fn push_digits(text: &mut String, value: u64) {
    let mut buffer = NumBuffer::new();
    let digits = value.format_into(&mut buffer);

    text.push_str(&"0000000000000000"[digits.len()..]);
    text.push_str(digits);
}

fn digits(text: &[u8]) -> Result<u64, InvalidOffset> {
    text.iter().try_fold(0u64, |value, byte| match byte {
        b'0'..=b'9' => Ok(value * 10 + u64::from(byte - b'0')),
        _ => Err(InvalidOffset),
    })
}

#[cfg(test)]
mod tests;
