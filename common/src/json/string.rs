//! The content of JSON strings: where it ends, and its escapes.
//!
//! A string can contain half of a surrogate pair, such as `\ud83d`, which UTF-8 cannot express. Filters see U+FFFD there. Folds must
//! write it again, so they use WTF-8: UTF-8 in which such a half has three bytes, like its neighbours.

use std::borrow::Cow;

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

/// The position of the next quote or backslash, or the end.
fn quote_or_backslash(json: &[u8], at: usize) -> usize {
    next_of::<0>(json, at)
}

/// The same, but also of a control character, which no string may contain.
#[inline(always)]
pub(super) fn special_byte(json: &[u8], at: usize) -> usize {
    next_of::<b' '>(json, at)
}

/// The position of the next quote, backslash or byte below `LEAST`. Looks at eight bytes at a time: most strings are too short for
/// a call of `memchr` to pay.
#[inline(always)]
fn next_of<const LEAST: u8>(json: &[u8], mut at: usize) -> usize {
    const ONES: u64 = u64::from_ne_bytes([1; 8]);
    // The lowest bit that is set belongs to the first such byte.
    let below = |word: u64, least: u8| word.wrapping_sub(ONES * u64::from(least)) & !word & (ONES << 7);
    let equal = |word: u64, byte: u8| below(word ^ (ONES * u64::from(byte)), 1);

    while let Some(word) = json[at..].first_chunk().copied().map(u64::from_le_bytes) {
        match equal(word, b'"') | equal(word, b'\\') | below(word, LEAST) {
            0 => at += 8,
            found => return at + found.trailing_zeros() as usize / 8,
        }
    }

    let is_next = |byte: &u8| matches!(byte, b'"' | b'\\') || *byte < LEAST;
    json[at..].iter().position(is_next).map_or(json.len(), |found| at + found)
}

/// The text with its escapes decoded, or a beginning of that with more than `length` bytes.
pub(crate) fn unescaped_beyond(text: &[u8], length: usize) -> Cow<'_, [u8]> {
    // The longest escape for one byte has six.
    unescaped_until(text, text.len().min(6 * (length + 1))).0
}

/// The text before `end` with its escapes decoded, and how much of the text that takes: the last escape can go beyond `end`. Half of a
/// surrogate pair becomes U+FFFD, and a backslash that begins no escape stays.
pub fn unescaped_until(text: &[u8], end: usize) -> (Cow<'_, [u8]>, usize) {
    decode(text, end, |_| [0xef, 0xbf, 0xbd])
}

/// What a JSON string contains, in WTF-8; `None` if the value is not a string.
pub fn wtf8(value: &str) -> Option<Cow<'_, [u8]>> {
    let text = value.strip_prefix('"')?.strip_suffix('"')?.as_bytes();
    Some(decode(text, text.len(), |half| [0xed, 0x80 | ((half >> 6) as u8 & 0x3f), 0x80 | (half as u8 & 0x3f)]).0)
}

/// `encode_half` has the bytes for half of a surrogate pair.
fn decode(text: &[u8], end: usize, encode_half: fn(u16) -> [u8; 3]) -> (Cow<'_, [u8]>, usize) {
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
            [b'\\', b'u', ..] => match unicode_escape(escape) {
                Ok(escape) => escape,
                Err(half) => {
                    decoded.extend(encode_half(half));
                    at = found + 6;
                    continue;
                }
            },
            [b'\\', b'b', ..] => ('\u{8}', 2),
            [b'\\', b'f', ..] => ('\u{c}', 2),
            [b'\\', b'n', ..] => ('\n', 2),
            [b'\\', b'r', ..] => ('\r', 2),
            [b'\\', b't', ..] => ('\t', 2),
            [b'\\', other @ (b'"' | b'\\' | b'/'), ..] => (other.into(), 2),
            [other, ..] => (other.into(), 1),
        };
        decoded.extend_from_slice(character.encode_utf8(&mut [0; 4]).as_bytes());
        at = found + length;
    }
    (Cow::Owned(decoded), at)
}

/// The character of the `\u` escape at the beginning of the text, and the length of the escape; or half of a surrogate pair.
fn unicode_escape(text: &[u8]) -> Result<(char, usize), u16> {
    let unit = |at: usize| {
        let digits = text.get(at..at + 6)?.strip_prefix(b"\\u")?;
        digits.iter().try_fold(0, |unit, digit| Some(unit << 4 | char::from(*digit).to_digit(16)? as u16))
    };
    match char::decode_utf16([0, 6].into_iter().map_while(unit)).next() {
        Some(Ok(character)) => Ok((character, 6 * character.len_utf16())),
        Some(Err(half)) => Err(half.unpaired_surrogate()),
        None => Ok(('\\', 1)),
    }
}

/// The half of a surrogate pair with which a text in WTF-8 begins.
pub fn leading_half(text: &[u8]) -> Option<u16> {
    let [0xed, second @ 0xa0..=0xbf, third, ..] = *text else { return None };
    Some(0xd000 | (u16::from(second & 0x3f) << 6) | u16::from(third & 0x3f))
}

/// Appends a text in WTF-8 as a JSON string.
pub fn write_wtf8(text: &[u8], out: &mut Vec<u8>) {
    out.push(b'"');
    write_escaped(text, out);
    out.push(b'"');
}

/// Appends a text in WTF-8 as the inside of a JSON string.
pub fn write_escaped(mut text: &[u8], out: &mut Vec<u8>) {
    while let Some(at) = text.iter().position(|byte| matches!(byte, ..0x20 | b'"' | b'\\' | 0xed)) {
        out.extend_from_slice(&text[..at]);
        let half = leading_half(&text[at..]);
        match (half, text[at]) {
            (Some(half), _) => out.extend_from_slice(format!("\\u{half:04x}").as_bytes()),
            (None, 0xed) => out.push(0xed),
            (None, byte @ (b'"' | b'\\')) => out.extend([b'\\', byte]),
            (None, byte @ (8..=10 | 12 | 13)) => out.extend([b'\\', b"btn fr"[usize::from(byte - 8)]]),
            (None, byte) => out.extend_from_slice(format!("\\u{byte:04x}").as_bytes()),
        }
        text = &text[at + if half.is_some() { 3 } else { 1 }..];
    }
    out.extend_from_slice(text);
}

#[cfg(test)]
mod tests;
