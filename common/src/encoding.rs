//! Decodes text files as editors, spreadsheets and shells save them: removes a byte order mark, and converts UTF-16 to
//! UTF-8. Text without a sign of its encoding passes unchanged, valid or not.

use std::borrow::Cow;

use encoding_rs::{DecoderResult, Encoding, UTF_16BE, UTF_16LE};

/// Why bytes cannot be decoded.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum Malformed {
    /// The bytes are invalid in the encoding that their mark or the caller names.
    #[error("it is not valid {0}")]
    In(&'static str),
    /// Text in UTF-32, which common tools do not read.
    #[error("it is UTF-32: save it as UTF-8")]
    Utf32,
    /// A compressed file or an archive of this format.
    #[error("it is packed with {0}: unpack it first")]
    Packed(&'static str),
    /// The text is not UTF-8, and nothing tells its encoding.
    #[error("line {line} is not UTF-8: save the file as UTF-8")]
    Unknown {
        /// The first invalid line.
        line: usize,
    },
}

/// Decodes text in chunks.
#[derive(Default)]
pub struct Decoder(State);

enum State {
    /// The first bytes, as long as they do not determine the encoding.
    Begin(Vec<u8>),
    AsItIs,
    Encoded(Box<encoding_rs::Decoder>),
}

impl Default for State {
    fn default() -> State {
        State::Begin(Vec::new())
    }
}

impl Decoder {
    /// A decoder for an encoding such as `windows-1252`, unless a mark says otherwise; `None` if the name is unknown.
    pub fn named(name: &str) -> Option<Decoder> {
        Some(Decoder(State::Encoded(Box::new(Encoding::for_label(name.as_bytes())?.new_decoder()))))
    }

    /// Decodes the next bytes. An incomplete character at the end is kept for the next call.
    ///
    /// # Errors
    /// [`Malformed`], but never [`Malformed::Packed`] or [`Malformed::Unknown`].
    pub fn decode<'a>(&mut self, bytes: &'a [u8], is_last: bool) -> Result<Cow<'a, [u8]>, Malformed> {
        let mut bytes = Cow::Borrowed(bytes);
        if let State::Begin(head) = &mut self.0 {
            if !head.is_empty() {
                head.extend_from_slice(&bytes);
                bytes = Cow::Owned(std::mem::take(head));
            }
            let Some((encoding, mark)) = encoding_of(&bytes, is_last)? else {
                *head = bytes.into_owned();
                return Ok(Cow::default());
            };
            let decoder = |encoding: &'static Encoding| Box::new(encoding.new_decoder_without_bom_handling());
            self.0 = encoding.map_or(State::AsItIs, |encoding| State::Encoded(decoder(encoding)));
            bytes = match bytes {
                Cow::Borrowed(bytes) => Cow::Borrowed(&bytes[mark..]),
                Cow::Owned(bytes) => Cow::Owned(bytes[mark..].to_vec()),
            };
        }
        match &mut self.0 {
            State::Encoded(decoder) => to_utf8(decoder, &bytes, is_last).map(Cow::Owned),
            State::Begin(_) | State::AsItIs => Ok(bytes),
        }
    }
}

/// Decodes a whole file. A line that ends with CR alone gets LF instead, which all parsers know.
///
/// # Errors
/// [`Malformed`].
pub fn decode(bytes: &[u8]) -> Result<String, Malformed> {
    if let Some(packing) = packing(bytes) {
        return Err(Malformed::Packed(packing));
    }
    let mut text = Decoder::default().decode(bytes, true)?.into_owned();
    for at in 0..text.len() {
        if text[at] == b'\r' && text.get(at + 1) != Some(&b'\n') {
            text[at] = b'\n';
        }
    }
    String::from_utf8(text).map_err(|error| {
        let valid = &error.as_bytes()[..error.utf8_error().valid_up_to()];
        Malformed::Unknown { line: 1 + valid.iter().filter(|byte| **byte == b'\n').count() }
    })
}

/// The format of a compressed file or an archive that begins with these bytes.
pub fn packing(head: &[u8]) -> Option<&'static str> {
    match head {
        [0x1f, 0x8b, ..] => Some("gzip"),
        [0x28, 0xb5, 0x2f, 0xfd, ..] => Some("zstd"),
        [0xfd, b'7', b'z', b'X', b'Z', ..] => Some("xz"),
        [b'B', b'Z', b'h', b'1'..=b'9', b'1', b'A', b'Y', b'&', b'S', b'Y', ..] => Some("bzip2"),
        [b'P', b'K', 3, 4, ..] => Some("zip"),
        _ => (head.get(256..262) == Some(b"\0ustar")).then_some("tar"),
    }
}

fn to_utf8(decoder: &mut encoding_rs::Decoder, bytes: &[u8], is_last: bool) -> Result<Vec<u8>, Malformed> {
    let name = decoder.encoding().name();
    let longest = decoder.max_utf8_buffer_length_without_replacement(bytes.len()).ok_or(Malformed::In(name))?;
    let mut text = String::with_capacity(longest);
    match decoder.decode_to_string_without_replacement(bytes, &mut text, is_last).0 {
        DecoderResult::InputEmpty => Ok(text.into_bytes()),
        DecoderResult::OutputFull | DecoderResult::Malformed(..) => Err(Malformed::In(name)),
    }
}

/// The encoding to convert from, if conversion is needed, and the length of the byte order mark; `None` if more bytes
/// are needed. UTF-16 without a mark is recognised by two leading ASCII characters, as in RFC 4627, section 3.
fn encoding_of(head: &[u8], is_last: bool) -> Result<Option<(Option<&'static Encoding>, usize)>, Malformed> {
    Ok(Some(match head {
        [0xff, 0xfe, 0, 0, ..] | [0, 0, 0xfe, 0xff, ..] => return Err(Malformed::Utf32),
        [] | [_] | [0xef, 0xbb] | [0xff, 0xfe] | [0xff, 0xfe, _] | [0, _] | [0, _, _] | [_, 0] | [_, 0, _]
            if !is_last =>
        {
            return Ok(None);
        }
        [0xef, 0xbb, 0xbf, ..] => (None, 3),
        [0xff, 0xfe, ..] => (Some(UTF_16LE), 2),
        [0xfe, 0xff, ..] => (Some(UTF_16BE), 2),
        [1..=255, 0, 1..=255, 0, ..] => (Some(UTF_16LE), 0),
        [0, 1..=255, 0, 1..=255, ..] => (Some(UTF_16BE), 0),
        _ => (None, 0),
    }))
}

#[cfg(test)]
mod tests;
