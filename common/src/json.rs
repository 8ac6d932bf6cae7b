//! JSON as text: the messages in their stored form, `m1,m2,`, the values within a message, strings and pointers. A tree would lose
//! digits, repeated keys and halves of surrogate pairs.
//!
//! A [`Copier`] validates the bytes before they are stored, so the rest of this module only looks at commas, brackets and
//! quotes. No input can panic.

mod copy;
mod pointer;
mod scanner;
mod string;

pub use copy::{Copier, compact};
pub use pointer::{InvalidPointer, Pointer, index, member, steps};
pub use scanner::{Scanner, nesting, outside_strings, type_of};
pub use string::{leading_half, unescaped_until, write_escaped, write_wtf8, wtf8};
pub(crate) use string::{string_end, unescaped_beyond};

/// The length of the first `messages` messages of a stored record, with their commas; `None` if the record has fewer.
pub fn cut(record: &[u8], messages: u64) -> Option<usize> {
    match usize::try_from(messages) {
        Ok(0) => Some(0),
        Ok(count) => message_ends(record).nth(count - 1),
        Err(_) => None,
    }
}

/// Whether a message starts or ends at byte `at` of a stored record.
pub fn is_boundary(record: &[u8], at: usize) -> bool {
    at == 0 || message_ends(record).take_while(|end| *end <= at).last() == Some(at)
}

/// The messages without their commas. Bytes after the last comma count as one more.
pub fn messages(record: &[u8]) -> impl Iterator<Item = &[u8]> {
    let mut start = 0;
    message_ends(record).chain([record.len() + 1]).filter_map(move |end| {
        let message = &record[std::mem::replace(&mut start, end)..end - 1];
        (end <= record.len() || !message.is_empty()).then_some(message)
    })
}

/// The position after each message and its comma.
pub fn message_ends(record: &[u8]) -> impl Iterator<Item = usize> {
    let mut depth = 0usize;
    outside_strings(record, 0).filter_map(move |(at, byte)| {
        depth = depth.saturating_add_signed(nesting(byte));
        (byte == b',' && depth == 0).then_some(at + 1)
    })
}

/// What a value has between its brackets or quotes; empty unless it begins with `opening`.
pub fn inside(value: &[u8], opening: u8) -> &[u8] {
    match value {
        [first, inside @ .., _] if *first == opening => inside,
        _ => &[],
    }
}

#[cfg(test)]
mod tests;
