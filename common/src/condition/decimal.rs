//! Compares JSON numbers by their digits. Floating point would take ids beyond 2^53 for equal.

use std::borrow::Cow;
use std::cmp::Ordering;

/// A number in the grammar of JSON. A comparison takes no longer than the shorter of two numbers needs.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Decimal<'a> {
    sign: i8,
    /// The place of the first significant digit.
    magnitude: i128,
    /// The digits before and after the point, without zeros at either end of the number.
    digits: [Cow<'a, [u8]>; 2],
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
        let (mut digits, places) = match whole {
            [b'0'] => {
                let zeros = fraction.iter().take_while(|digit| **digit == b'0').count();
                ([&[][..], &fraction[zeros..]], -(zeros as i128))
            }
            [b'0', ..] => return None,
            _ => ([whole, fraction], whole.len() as i128),
        };
        digits[1] = without_last_zeros(digits[1]);
        if digits[1].is_empty() {
            digits[0] = without_last_zeros(digits[0]);
        }
        let sign = match digits {
            [[], []] => 0,
            _ if text.starts_with(b"-") => -1,
            _ => 1,
        };
        Some(Decimal { sign, magnitude: i128::from(exponent) + places, digits: digits.map(Cow::Borrowed) })
    }

    pub(super) fn into_owned(self) -> Decimal<'static> {
        let digits = self.digits.map(|digits| Cow::Owned(digits.into_owned()));
        Decimal { sign: self.sign, magnitude: self.magnitude, digits }
    }

    pub(super) fn compare(&self, other: &Decimal<'_>) -> Ordering {
        let by_size = || self.magnitude.cmp(&other.magnitude).then_with(|| self.significant().cmp(other.significant()));
        match (self.sign, other.sign) {
            (1, 1) => by_size(),
            (-1, -1) => by_size().reverse(),
            (own, others) => own.cmp(&others),
        }
    }

    /// Bytes that equal numbers share. Stored in terms: they never change.
    pub(super) fn canonical(&self) -> Vec<u8> {
        let magnitude = if self.sign == 0 { 0 } else { self.magnitude };
        self.sign.to_le_bytes().into_iter().chain(magnitude.to_le_bytes()).chain(self.significant().copied()).collect()
    }

    fn significant(&self) -> impl Iterator<Item = &u8> {
        self.digits[0].iter().chain(self.digits[1].iter())
    }
}

/// The digits at the beginning of a text, at least one, and the rest.
fn split_digits(text: &[u8]) -> Option<(&[u8], &[u8])> {
    let count = text.iter().take_while(|byte| byte.is_ascii_digit()).count();
    (count > 0).then(|| text.split_at(count))
}

fn without_last_zeros(digits: &[u8]) -> &[u8] {
    &digits[..digits.iter().rposition(|digit| *digit != b'0').map_or(0, |last| last + 1)]
}

fn exponent(text: &[u8]) -> Option<i64> {
    let (digits, rest) = split_digits(text)?;
    let add = |sum: i64, digit: &u8| sum.saturating_mul(10).saturating_add((digit - b'0').into());
    rest.is_empty().then(|| digits.iter().fold(0, add))
}
