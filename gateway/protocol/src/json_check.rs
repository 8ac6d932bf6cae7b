//! Checks whether bytes are one JSON value, while they arrive in pieces. A snapshot can be larger than the memory for it.
//!
//! Accepts what parsers of browsers accept. Invalid UTF-8 within strings is not checked.

/// The deepest nesting that is accepted. Common parsers accept 127 levels, and a response adds two around the value.
const LEVELS_MAX: u32 = 125;

/// The state of the check between two pieces.
#[derive(Debug)]
pub struct JsonCheck {
    expected: Expected,
    /// The open arrays and objects, the innermost in the lowest bit: 1 for an object.
    levels: u128,
    depth: u32,
}

/// What may follow. White space is allowed before everything up to `CommaOrEnd`.
#[derive(Debug, Clone, Copy)]
enum Expected {
    Value,
    /// After `[`.
    ValueOrEnd,
    /// After `{`.
    KeyOrEnd,
    Key,
    Colon,
    /// After a value.
    CommaOrEnd,
    Character {
        is_key: bool,
    },
    /// After a backslash.
    Escape {
        is_key: bool,
    },
    /// This many hexadecimal digits.
    Hex {
        is_key: bool,
        digits: u8,
    },
    /// The rest of `true`, `false` or `null`.
    Word(&'static [u8]),
    Number(Number),
    /// The bytes are no JSON.
    Nothing,
}

/// The part of a number before the next byte.
#[derive(Debug, Clone, Copy)]
enum Number {
    Minus,
    Zero,
    Integer,
    Point,
    Fraction,
    Exponent,
    ExponentSign,
    ExponentDigits,
}

impl Number {
    /// `None` if the byte does not belong to the number.
    fn next(self, byte: u8) -> Option<Number> {
        match (self, byte) {
            (Number::Minus, b'0') => Some(Number::Zero),
            (Number::Minus | Number::Integer, b'0'..=b'9') => Some(Number::Integer),
            (Number::Zero | Number::Integer, b'.') => Some(Number::Point),
            (Number::Point | Number::Fraction, b'0'..=b'9') => Some(Number::Fraction),
            (Number::Zero | Number::Integer | Number::Fraction, b'e' | b'E') => Some(Number::Exponent),
            (Number::Exponent, b'+' | b'-') => Some(Number::ExponentSign),
            (Number::Exponent | Number::ExponentSign | Number::ExponentDigits, b'0'..=b'9') => {
                Some(Number::ExponentDigits)
            }
            _ => None,
        }
    }

    fn is_whole(self) -> bool {
        matches!(self, Number::Zero | Number::Integer | Number::Fraction | Number::ExponentDigits)
    }
}

impl Default for JsonCheck {
    fn default() -> Self {
        JsonCheck { expected: Expected::Value, levels: 0, depth: 0 }
    }
}

impl JsonCheck {
    /// Checks the next bytes.
    pub fn push(&mut self, bytes: &[u8]) {
        for byte in bytes {
            self.expected = self.next(*byte);
        }
    }

    /// Whether all bytes together are a value.
    pub fn is_value(&self) -> bool {
        let is_whole = match self.expected {
            Expected::CommaOrEnd => true,
            Expected::Number(number) => number.is_whole(),
            _ => false,
        };
        is_whole && self.depth == 0
    }

    fn next(&mut self, byte: u8) -> Expected {
        let is_space = matches!(byte, b' ' | b'\t' | b'\n' | b'\r');
        match self.expected {
            Expected::Value
            | Expected::ValueOrEnd
            | Expected::KeyOrEnd
            | Expected::Key
            | Expected::Colon
            | Expected::CommaOrEnd
                if is_space =>
            {
                self.expected
            }
            Expected::ValueOrEnd if byte == b']' => self.close(),
            Expected::Value | Expected::ValueOrEnd => self.begin(byte),
            Expected::KeyOrEnd if byte == b'}' => self.close(),
            Expected::Key | Expected::KeyOrEnd if byte == b'"' => Expected::Character { is_key: true },
            Expected::Colon if byte == b':' => Expected::Value,
            Expected::CommaOrEnd => self.after_value(byte),
            Expected::Character { is_key } => match byte {
                b'"' if is_key => Expected::Colon,
                b'"' => Expected::CommaOrEnd,
                b'\\' => Expected::Escape { is_key },
                0..b' ' => Expected::Nothing,
                _ => Expected::Character { is_key },
            },
            Expected::Escape { is_key } => match byte {
                b'"' | b'\\' | b'/' | b'b' | b'f' | b'n' | b'r' | b't' => Expected::Character { is_key },
                b'u' => Expected::Hex { is_key, digits: 4 },
                _ => Expected::Nothing,
            },
            Expected::Hex { is_key, digits } if byte.is_ascii_hexdigit() => match digits {
                1 => Expected::Character { is_key },
                _ => Expected::Hex { is_key, digits: digits - 1 },
            },
            Expected::Word([first, rest @ ..]) if *first == byte => match rest {
                [] => Expected::CommaOrEnd,
                _ => Expected::Word(rest),
            },
            Expected::Number(number) => match number.next(byte) {
                Some(number) => Expected::Number(number),
                None if !number.is_whole() => Expected::Nothing,
                None if is_space => Expected::CommaOrEnd,
                None => self.after_value(byte),
            },
            _ => Expected::Nothing,
        }
    }

    fn begin(&mut self, byte: u8) -> Expected {
        match byte {
            b'"' => Expected::Character { is_key: false },
            b'{' => self.open(true),
            b'[' => self.open(false),
            b't' => Expected::Word(b"rue"),
            b'f' => Expected::Word(b"alse"),
            b'n' => Expected::Word(b"ull"),
            b'-' => Expected::Number(Number::Minus),
            _ => Number::Minus.next(byte).map_or(Expected::Nothing, Expected::Number),
        }
    }

    fn open(&mut self, is_object: bool) -> Expected {
        if self.depth == LEVELS_MAX {
            return Expected::Nothing;
        }
        (self.levels, self.depth) = (self.levels << 1 | u128::from(is_object), self.depth + 1);
        if is_object { Expected::KeyOrEnd } else { Expected::ValueOrEnd }
    }

    fn close(&mut self) -> Expected {
        (self.levels, self.depth) = (self.levels >> 1, self.depth - 1);
        Expected::CommaOrEnd
    }

    fn after_value(&mut self, byte: u8) -> Expected {
        let is_object = self.levels & 1 == 1;
        match byte {
            _ if self.depth == 0 => Expected::Nothing,
            b',' if is_object => Expected::Key,
            b',' => Expected::Value,
            b'}' if is_object => self.close(),
            b']' if !is_object => self.close(),
            _ => Expected::Nothing,
        }
    }
}

#[cfg(test)]
mod tests;
