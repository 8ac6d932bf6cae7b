//! Turns a stored message or record into the text in which `contains` searches, a piece at a time.

use std::borrow::Cow;

use encoding_rs::Decoder;
use ursula_common::json;
use ursula_common::work::Meter;

use crate::content::DataKind;

/// The stored bytes of a piece.
pub(super) const PIECE_BYTES: usize = if cfg!(test) { 5 } else { 8 << 10 };
/// The work to decode a byte, or to convert the case of one that is not ASCII.
const CONVERSION_WORK: usize = 8;
/// The longest escape: a surrogate pair.
const ESCAPE_BYTES_MAX: usize = 12;

/// Divides texts that no match may span. It is not UTF-8, so no filter has it.
pub(super) const GAP: u8 = 0xff;

/// The values of a stored message with gaps between them. Strings keep their escapes, and keys are left out.
pub(super) async fn values(message: &[u8], meter: &mut Meter) -> Vec<u8> {
    let mut values = Vec::with_capacity(message.len());
    let mut start = 0;

    for (at, byte) in json::outside_strings(message, 0).chain([(message.len(), b',')]) {
        if !b",:[]{}".contains(&byte) {
            continue;
        }

        let token = &message[std::mem::replace(&mut start, at + 1)..at];
        if byte != b':' && !token.is_empty() {
            values.extend_from_slice(if token[0] == b'"' { json::inside(token, b'"') } else { token });
            values.push(GAP);
        }
        meter.spend(token.len() + 1).await;
    }
    values
}

/// The pieces of a text, each with the work that it took. Joined, they are the text that the whole would give.
pub(super) struct Pieces<'a> {
    rest: &'a [u8],
    is_json: bool,
    decoder: Option<Decoder>,
    /// For each further decoding of the escapes, the end of the last piece, which can be the beginning of an escape.
    undecoded: Vec<Vec<u8>>,
    ignores_case: bool,
}

impl<'a> Pieces<'a> {
    /// `depth` is 1 for the texts in a message, 2 for those in a JSON text within it, and so on.
    pub(super) fn new(kind: DataKind, stored: &'a [u8], depth: usize, ignores_case: bool) -> Pieces<'a> {
        let decoder = match kind {
            DataKind::Converted(encoding) => Some(encoding.new_decoder_without_bom_handling()),
            DataKind::Json | DataKind::Text | DataKind::Base64 => None,
        };
        Pieces {
            rest: stored,
            is_json: kind == DataKind::Json,
            decoder,
            undecoded: vec![Vec::new(); depth - 1],
            ignores_case,
        }
    }

    pub(super) fn is_done(&self) -> bool {
        self.rest.is_empty()
    }
}

impl<'a> Iterator for Pieces<'a> {
    type Item = (Cow<'a, [u8]>, usize);

    fn next(&mut self) -> Option<Self::Item> {
        let rest = Some(self.rest).filter(|rest| !rest.is_empty())?;
        // A character of UTF-8 has up to three further bytes.
        let end = PIECE_BYTES.min(rest.len());
        let end = end + rest[end..].iter().take(3).take_while(|byte| **byte & 0xc0 == 0x80).count();
        let (mut piece, taken) = match &mut self.decoder {
            Some(decoder) => {
                let mut text = String::with_capacity(decoder.max_utf8_buffer_length(end)?);
                let (_, taken, _) = decoder.decode_to_string(&rest[..end], &mut text, end == rest.len());
                (Cow::Owned(text.into_bytes()), taken)
            }
            None if self.is_json => json::unescaped_until(rest, end),
            None => (Cow::Borrowed(&rest[..end]), end),
        };
        self.rest = &rest[taken..];
        let mut work = if matches!(piece, Cow::Owned(_)) { 2 * taken } else { 0 };
        for undecoded in &mut self.undecoded {
            undecoded.extend_from_slice(&piece);
            piece = decode_again(undecoded, self.rest.is_empty()).into();
            work += 3 * taken;
        }
        if self.ignores_case {
            work += taken + if piece.is_ascii() { 0 } else { CONVERSION_WORK * non_ascii(&piece) };
            piece = lower_case(&piece).into();
        }
        Some((piece, work))
    }
}

/// Takes whole characters from a text, and decodes their escapes.
fn decode_again(text: &mut Vec<u8>, is_last: bool) -> Vec<u8> {
    let mut end = if is_last { text.len() } else { text.len().saturating_sub(ESCAPE_BYTES_MAX) };
    while end > 0 && text.get(end).is_some_and(|byte| byte & 0xc0 == 0x80) {
        end -= 1;
    }
    let (decoded, taken) = json::unescaped_until(text, end);
    let decoded = decoded.into_owned();
    text.drain(..taken);
    decoded
}

fn non_ascii(text: &[u8]) -> usize {
    text.iter().filter(|byte| !byte.is_ascii()).count()
}

/// Converts each character alone, so that a part of a text stays a part of it. Bytes that are not UTF-8 stay.
pub(super) fn lower_case(text: &[u8]) -> Vec<u8> {
    let ascii = text.to_ascii_lowercase();
    if ascii.is_ascii() {
        return ascii;
    }
    let mut lower = Vec::with_capacity(text.len());
    for chunk in ascii.utf8_chunks() {
        let mut rest = chunk.valid();
        while let Some(at) = rest.bytes().position(|byte| !byte.is_ascii()) {
            lower.extend_from_slice(&rest.as_bytes()[..at]);
            let mut characters = rest[at..].chars();
            for character in characters.next().into_iter().flat_map(char::to_lowercase) {
                // Greek has a second small sigma for the end of a word.
                let character = if character == 'ς' { 'σ' } else { character };
                lower.extend_from_slice(character.encode_utf8(&mut [0; 4]).as_bytes());
            }
            rest = characters.as_str();
        }
        lower.extend_from_slice(rest.as_bytes());
        lower.extend_from_slice(chunk.invalid());
    }
    lower
}
