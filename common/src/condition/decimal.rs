//! Compares JSON numbers by their digits. Floating point would take ids beyond 2^53 for equal.

use std::cmp::Ordering;

/// A number in the grammar of JSON.
pub(super) struct Decimal<'a> {
    is_negative: bool,
    whole: &'a [u8],
    fraction: &'a [u8],
    exponent: i64,
}

impl<'a> Decimal<'a> {
    /// `None` if the text is no number.
    pub(super) fn parse(text: &'a [u8]) -> Option<Decimal<'a>> {
        let (whole, rest) = split_digits(text.strip_prefix(b"-").unwrap_or(text))?;
        let (fraction, rest) = rest.strip_prefix(b".").map_or(Some((&[][..], rest)), split_digits)?;
        let exponent = match rest {
            [] => 0,
            [b'e' | b'E', b'-', digits @ ..] => -exponent(digits)?,
            [b'e' | b'E', b'+', digits @ ..] | [b'e' | b'E', digits @ ..] => exponent(digits)?,
            _ => return None,
        };
        let number = Decimal { is_negative: text.starts_with(b"-"), whole, fraction, exponent };
        (whole.len() == 1 || !whole.starts_with(b"0")).then_some(number)
    }

    pub(super) fn compare(&self, other: &Decimal<'_>) -> Ordering {
        match (self.sign(), other.sign()) {
            (1, 1) => self.compare_size(other),
            (-1, -1) => other.compare_size(self),
            (own, others) => own.cmp(&others),
        }
    }

    /// Compares numbers that are not zero, without their signs.
    fn compare_size(&self, other: &Decimal<'_>) -> Ordering {
        let length = self.significant().count().max(other.significant().count());
        self.magnitude().cmp(&other.magnitude()).then_with(|| self.padded(length).cmp(other.padded(length)))
    }

    fn sign(&self) -> i8 {
        match (self.significant().next(), self.is_negative) {
            (None, _) => 0,
            (Some(_), true) => -1,
            (Some(_), false) => 1,
        }
    }

    /// The place of the first significant digit.
    fn magnitude(&self) -> i128 {
        i128::from(self.exponent) + self.significant().count() as i128 - self.fraction.len() as i128
    }

    fn significant(&self) -> impl Iterator<Item = u8> {
        self.whole.iter().chain(self.fraction).copied().skip_while(|digit| *digit == b'0')
    }

    fn padded(&self, length: usize) -> impl Iterator<Item = u8> {
        self.significant().chain(std::iter::repeat(b'0')).take(length)
    }
}

/// The digits at the beginning of a text, at least one, and the rest.
fn split_digits(text: &[u8]) -> Option<(&[u8], &[u8])> {
    let count = text.iter().take_while(|byte| byte.is_ascii_digit()).count();
    (count > 0).then(|| text.split_at(count))
}

fn exponent(text: &[u8]) -> Option<i64> {
    let (digits, rest) = split_digits(text)?;
    let add = |sum: i64, digit: &u8| sum.saturating_mul(10).saturating_add((digit - b'0').into());
    rest.is_empty().then(|| digits.iter().fold(0, add))
}
