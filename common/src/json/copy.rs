//! Checks JSON and copies it without the white space between its tokens, in one pass. Does not check UTF-8, and does not say why
//! a text is refused: a parser can tell that afterwards.

use bytes::BufMut;

use super::string::special_byte;
use crate::limits::JSON_DEPTH_MAX;

/// A position in a text that may not be JSON. Methods return `None` where it is not, or is nested deeper than [`JSON_DEPTH_MAX`].
#[derive(Debug)]
pub struct Copier<'a> {
    json: &'a [u8],
    at: usize,
    /// The bytes from here to `at` are not copied yet.
    copied: usize,
}

/// Valid JSON without white space between its tokens.
pub fn compact(json: &[u8]) -> Option<Vec<u8>> {
    let (mut copier, mut compact) = (Copier::new(json), Vec::with_capacity(json.len() + 1));

    copier.value(&mut compact)?;
    copier.is_at_end().then_some(compact)
}

impl<'a> Copier<'a> {
    /// The beginning of a text.
    pub fn new(json: &'a [u8]) -> Copier<'a> {
        Copier { json, at: 0, copied: 0 }
    }

    /// The number of bytes that it has passed.
    pub fn position(&self) -> usize {
        self.at
    }

    /// Passes white space, and returns whether nothing follows.
    pub fn is_at_end(&mut self) -> bool {
        self.peek().is_none()
    }

    /// Passes white space, and this byte if it follows.
    #[inline]
    pub fn accept(&mut self, byte: u8) -> bool {
        let is_next = self.peek() == Some(byte);
        self.at += usize::from(is_next);
        is_next
    }

    /// Passes a string without escapes, and returns where its content is.
    #[inline(always)]
    pub fn plain_string(&mut self) -> Option<std::ops::Range<usize>> {
        let start = self.accept(b'"').then_some(self.at)?;
        let end = special_byte(self.json, start);

        self.at = end + 1;
        (self.json.get(end) == Some(&b'"')).then_some(start..end)
    }

    /// Passes a whole number from 0 that has no fraction and no exponent.
    pub fn whole_number(&mut self) -> Option<u64> {
        self.peek()?;
        let start = self.at;
        self.number()?;

        let add =
            |number: u64, digit: &u8| number.checked_mul(10)?.checked_add(char::from(*digit).to_digit(10)?.into());
        self.json[start..self.at].iter().try_fold(0, add)
    }

    /// Copies a value, or each element of an array, in the stored form of messages: with a comma after each.
    pub fn messages(&mut self, stored: &mut impl BufMut) -> Option<()> {
        let is_array = self.accept(b'[');
        if is_array && self.accept(b']') {
            return Some(());
        }

        loop {
            self.value(stored)?;
            stored.put_u8(b',');

            if !is_array || self.accept(b']') {
                return Some(());
            }
            self.accept(b',').then_some(())?;
        }
    }

    #[inline]
    fn value(&mut self, to: &mut impl BufMut) -> Option<()> {
        // A bit for each open array or object, the innermost in the lowest: 1 for an object.
        let (mut objects, mut depth) = (0_u128, 0);
        self.peek()?;
        self.copied = self.at;

        loop {
            match self.next_token(to)? {
                b'"' => self.rest_of_string()?,
                open @ (b'[' | b'{') => {
                    let is_object = open == b'{';
                    (depth < JSON_DEPTH_MAX).then_some(())?;

                    if self.peek_token(to)? != closing(is_object) {
                        (objects, depth) = (objects << 1 | u128::from(is_object), depth + 1);
                        if is_object {
                            self.name(to)?;
                        }
                        continue;
                    }
                    self.at += 1;
                }
                b't' => self.rest_of_word(b"rue")?,
                b'f' => self.rest_of_word(b"alse")?,
                b'n' => self.rest_of_word(b"ull")?,
                _ => {
                    self.at -= 1;
                    self.number()?;
                }
            }

            // A value has ended, and perhaps those around it.
            loop {
                if depth == 0 {
                    to.put_slice(&self.json[self.copied..self.at]);
                    return Some(());
                }

                let is_object = objects & 1 == 1;
                match self.next_token(to)? {
                    b',' if is_object => break self.name(to)?,
                    b',' => break,
                    byte if byte == closing(is_object) => (objects, depth) = (objects >> 1, depth - 1),
                    _ => return None,
                }
            }
        }
    }

    #[inline]
    fn peek(&mut self) -> Option<u8> {
        loop {
            match *self.json.get(self.at)? {
                b' ' | b'\t' | b'\r' | b'\n' => self.at += 1,
                byte => return Some(byte),
            }
        }
    }

    /// The first byte of the next token of a value. White space before it is left out of the copy.
    #[inline(always)]
    fn peek_token(&mut self, to: &mut impl BufMut) -> Option<u8> {
        match *self.json.get(self.at)? {
            ..=b' ' => {
                to.put_slice(&self.json[self.copied..self.at]);
                let byte = self.peek();
                self.copied = self.at;
                byte
            }
            byte => Some(byte),
        }
    }

    #[inline(always)]
    fn next_token(&mut self, to: &mut impl BufMut) -> Option<u8> {
        self.peek_token(to).inspect(|_| self.at += 1)
    }

    /// Passes the name of a member and its colon.
    #[inline(always)]
    fn name(&mut self, to: &mut impl BufMut) -> Option<()> {
        (self.next_token(to)? == b'"').then_some(())?;
        self.rest_of_string()?;

        (self.next_token(to)? == b':').then_some(())
    }

    #[inline(always)]
    fn rest_of_string(&mut self) -> Option<()> {
        loop {
            self.at = special_byte(self.json, self.at);
            self.at += match self.json[self.at..] {
                [b'"', ..] => break,
                [b'\\', b'"' | b'\\' | b'/' | b'b' | b'f' | b'n' | b'r' | b't', ..] => 2,
                [b'\\', b'u', a, b, c, d, ..] if [a, b, c, d].iter().all(u8::is_ascii_hexdigit) => 6,
                _ => return None,
            };
        }

        self.at += 1;
        Some(())
    }

    fn rest_of_word(&mut self, rest: &[u8]) -> Option<()> {
        self.json[self.at..].starts_with(rest).then(|| self.at += rest.len())
    }

    fn number(&mut self) -> Option<()> {
        self.pass_one_of(b"-");
        if !self.pass_one_of(b"0") {
            self.digits()?;
        }

        if self.pass_one_of(b".") {
            self.digits()?;
        }
        if self.pass_one_of(b"eE") {
            self.pass_one_of(b"+-");
            self.digits()?;
        }
        Some(())
    }

    fn digits(&mut self) -> Option<()> {
        let count = self.json[self.at..].iter().take_while(|byte| byte.is_ascii_digit()).count();
        self.at += count;
        (count > 0).then_some(())
    }

    #[inline]
    fn pass_one_of(&mut self, bytes: &[u8]) -> bool {
        let is_next = self.json.get(self.at).is_some_and(|next| bytes.contains(next));
        self.at += usize::from(is_next);
        is_next
    }
}

fn closing(is_object: bool) -> u8 {
    if is_object { b'}' } else { b']' }
}

#[cfg(test)]
mod tests;
