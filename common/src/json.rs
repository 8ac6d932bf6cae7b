//! Boundaries of JSON messages in their stored form, `m1,m2,`, and of the values within a message.
//!
//! The bytes were validated before they were stored, so this module only looks at commas, brackets and quotes. No input
//! can panic.

use std::borrow::Cow;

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
    let mut at = 0;
    std::iter::from_fn(move || {
        let mut depth = 0usize;
        while let Some(byte) = record.get(at) {
            at += 1;
            match byte {
                b'"' => at = string_end(record, at),
                b'[' | b'{' => depth += 1,
                b']' | b'}' => depth = depth.saturating_sub(1),
                b',' if depth == 0 => return Some(at),
                _ => {}
            }
        }
        None
    })
}

/// What a value has between its brackets or quotes; empty unless it begins with `opening`.
pub fn inside(value: &[u8], opening: u8) -> &[u8] {
    match value {
        [first, inside @ .., _] if *first == opening => inside,
        _ => &[],
    }
}

/// The text with its escapes decoded, or a beginning of that with more than `length` bytes.
pub(crate) fn unescaped_beyond(text: &[u8], length: usize) -> Cow<'_, [u8]> {
    // The longest escape for one byte has six.
    unescaped_until(text, text.len().min(6 * (length + 1))).0
}

/// The text before `end` with its escapes decoded, and how much of the text that takes: the last escape can go beyond `end`. Half of a
/// surrogate pair becomes U+FFFD.
pub fn unescaped_until(text: &[u8], end: usize) -> (Cow<'_, [u8]>, usize) {
    if !text[..end].contains(&b'\\') {
        return (Cow::Borrowed(&text[..end]), end);
    }
    let (mut decoded, mut at) = (Vec::with_capacity(end), 0);
    while at < end {
        let found = quote_or_backslash(&text[..end], at);
        decoded.extend_from_slice(&text[at..found]);
        let escape = if found < end { &text[found..] } else { &[] };
        let (character, length) = match *escape {
            [] => return (Cow::Owned(decoded), end),
            [b'\\', b'u', ..] => unicode_escape(escape),
            [b'\\', b'b', ..] => ('\u{8}', 2),
            [b'\\', b'f', ..] => ('\u{c}', 2),
            [b'\\', b'n', ..] => ('\n', 2),
            [b'\\', b'r', ..] => ('\r', 2),
            [b'\\', b't', ..] => ('\t', 2),
            [b'\\', other, ..] => (other.into(), 2),
            [other, ..] => (other.into(), 1),
        };
        decoded.extend_from_slice(character.encode_utf8(&mut [0; 4]).as_bytes());
        at = found + length;
    }
    (Cow::Owned(decoded), at)
}

/// The character of the `\u` escape at the beginning of the text, and the length of the escape.
fn unicode_escape(text: &[u8]) -> (char, usize) {
    let unit = |at: usize| {
        let digits = text.get(at..at + 6)?.strip_prefix(b"\\u")?;
        u16::from_str_radix(std::str::from_utf8(digits).ok()?, 16).ok()
    };
    match char::decode_utf16([0, 6].into_iter().map_while(unit)).next() {
        Some(Ok(character)) => (character, 6 * character.len_utf16()),
        Some(Err(_)) => (char::REPLACEMENT_CHARACTER, 6),
        None => (char::REPLACEMENT_CHARACTER, 2),
    }
}

/// The position after the quote that ends a string whose content begins at `at`.
pub(crate) fn string_end(json: &[u8], mut at: usize) -> usize {
    loop {
        at = quote_or_backslash(json, at);
        match json.get(at) {
            Some(b'"') => return at + 1,
            Some(_) => at = json.len().min(at + 2),
            None => return at,
        }
    }
}

/// The position of the next quote or backslash, or the end. Looks at eight bytes at a time: most strings are too short for a call
/// of `memchr` to pay.
fn quote_or_backslash(json: &[u8], mut at: usize) -> usize {
    const ONES: u64 = u64::from_ne_bytes([1; 8]);
    while let Some(word) = json[at..].first_chunk() {
        // The lowest bit that is set belongs to the first such byte.
        let flags = |byte: u8| {
            let differences = u64::from_le_bytes(*word) ^ (ONES * u64::from(byte));
            differences.wrapping_sub(ONES) & !differences & (ONES << 7)
        };
        match flags(b'"') | flags(b'\\') {
            0 => at += 8,
            found => return at + found.trailing_zeros() as usize / 8,
        }
    }
    json[at..].iter().position(|byte| matches!(byte, b'"' | b'\\')).map_or(json.len(), |found| at + found)
}

#[cfg(test)]
mod tests;
