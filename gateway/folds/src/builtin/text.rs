//! [`Text`]: all texts, one after the other.
//!
//! JavaScript can cut a text between the halves of a surrogate pair. Until the second half arrives, the state ends with U+FFFD and three
//! variation selectors, which are invisible and spell the last hexadecimal digits of the first half. So a saved state is valid UTF-8 and
//! still has everything that the next event needs. A half without a partner becomes U+FFFD.

use ursula_common::json::{leading_half, type_of, write_escaped, wtf8};

use super::Accumulate;

/// All texts, one after the other. If they are saved as a JSON string, they are kept with its escapes.
#[derive(Default)]
pub(super) struct Text<const IS_JSON: bool>(Vec<u8>);

const REPLACEMENT: &[u8] = "\u{fffd}".as_bytes();
/// The first two bytes of the 16 variation selectors from U+FE00 on.
const SELECTOR: [u8; 2] = [0xef, 0xb8];
/// The size of U+FFFD with three selectors.
const WAITING_BYTES: usize = 12;

impl<const IS_JSON: bool> Text<IS_JSON> {
    /// Appends valid UTF-8.
    fn push(&mut self, text: &[u8]) {
        if IS_JSON { write_escaped(text, &mut self.0) } else { self.0.extend_from_slice(text) }
    }

    /// Removes a first half from the end.
    fn pop_waiting(&mut self) -> Option<u16> {
        let start = self.0.len().checked_sub(WAITING_BYTES)?;
        let half = self.0[start..].strip_prefix(REPLACEMENT)?.chunks(3).try_fold(0xd, |half, selector| {
            let [digit @ 0x80..=0x8f] = *selector.strip_prefix(&SELECTOR)? else { return None };
            Some((half << 4) | u16::from(digit & 0xf))
        });
        half.filter(|half| is_first(*half)).inspect(|_| self.0.truncate(start))
    }
}

fn is_first(half: u16) -> bool {
    (0xd800..0xdc00).contains(&half)
}

impl<const IS_JSON: bool> Accumulate for Text<IS_JSON> {
    fn add(&mut self, value: &str) -> Result<(), String> {
        let text = wtf8(value).ok_or_else(|| format!("the text is {}, not a string", type_of(value)))?;
        let mut rest = &*text;
        if !rest.is_empty()
            && let Some(first) = self.pop_waiting()
        {
            match char::decode_utf16([first].into_iter().chain(leading_half(rest))).next() {
                Some(Ok(character)) => {
                    self.push(character.encode_utf8(&mut [0; 4]).as_bytes());
                    rest = &rest[3..];
                }
                _ => self.push(REPLACEMENT),
            }
        }
        while let Some((at, half)) = (0..rest.len()).find_map(|at| Some((at, leading_half(&rest[at..])?))) {
            self.push(&rest[..at]);
            self.push(REPLACEMENT);
            rest = &rest[at + 3..];
            if rest.is_empty() && is_first(half) {
                for shift in [8, 4, 0] {
                    self.push(&[SELECTOR[0], SELECTOR[1], 0x80 | ((half >> shift) as u8 & 0xf)]);
                }
            }
        }
        self.push(rest);
        Ok(())
    }

    fn write(&mut self, out: &mut Vec<u8>) {
        out.extend(IS_JSON.then_some(b'"'));
        out.extend_from_slice(&self.0);
        out.extend(IS_JSON.then_some(b'"'));
    }

    fn read(json: &str) -> Result<Self, String> {
        let mut text = Self::default();
        text.add(json)?;
        Ok(text)
    }

    fn bytes(&self) -> usize {
        self.0.len() + 2 * usize::from(IS_JSON)
    }

    fn load(state: &[u8]) -> Result<Self, String> {
        let mut text = Self::default();
        text.push(str::from_utf8(state).map_err(|error| error.to_string())?.as_bytes());
        Ok(text)
    }
}
