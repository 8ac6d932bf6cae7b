//! Decodes text files as UTF-8, or in the encoding that a byte order mark or the user names. Guesses nothing.

use encoding_rs::{DecoderResult, Encoding, UTF_8};

/// A line that is no text in the encoding of its file.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("line {line} is not {encoding} text: unpack the file if it is compressed, and save it as UTF-8")]
pub struct NotText {
    line: usize,
    encoding: &'static str,
}

/// Decodes a file in chunks.
pub struct Decoder {
    decoder: Box<encoding_rs::Decoder>,
    /// UTF-16 without a mark can be valid UTF-8, with a null in every other byte.
    refuses_nulls: bool,
    line: usize,
}

impl Default for Decoder {
    fn default() -> Decoder {
        Decoder { decoder: Box::new(UTF_8.new_decoder()), refuses_nulls: true, line: 1 }
    }
}

impl Decoder {
    /// A decoder for an encoding such as `windows-1252`, unless a mark says otherwise; `None` if the name is unknown.
    pub fn named(name: &str) -> Option<Decoder> {
        let encoding = Encoding::for_label(name.as_bytes())?;
        Some(Decoder { decoder: Box::new(encoding.new_decoder()), refuses_nulls: false, line: 1 })
    }

    /// The text of the next bytes, up to the first error. An incomplete character at the end is kept for the next call.
    pub fn decode(&mut self, bytes: &[u8], is_last: bool) -> (String, Option<NotText>) {
        let longest = self.decoder.max_utf8_buffer_length_without_replacement(bytes.len());
        let mut text = String::with_capacity(longest.unwrap_or_default());
        let (result, _) = self.decoder.decode_to_string_without_replacement(bytes, &mut text, is_last);

        let null = text.find('\0').filter(|_| self.refuses_nulls);
        text.truncate(null.unwrap_or(text.len()));
        self.line += text.matches('\n').count();

        let is_valid = result == DecoderResult::InputEmpty && null.is_none();
        let error = NotText { line: self.line, encoding: self.decoder.encoding().name() };
        (text, (!is_valid).then_some(error))
    }
}

/// Decodes a whole file. If its lines end with CR alone, they get LF instead, which all parsers know.
///
/// # Errors
/// [`NotText`].
pub fn decode(bytes: &[u8]) -> Result<String, NotText> {
    match Decoder::default().decode(bytes, true) {
        (_, Some(error)) => Err(error),
        (text, None) if text.contains('\n') => Ok(text),
        (text, None) => Ok(text.replace('\r', "\n")),
    }
}

/// Decodes a file of which only the ASCII matters, and replaces invalid bytes.
pub fn decode_lossy(bytes: &[u8]) -> String {
    let (text, ..) = UTF_8.decode(bytes);
    text.into_owned()
}

#[cfg(test)]
mod tests;
