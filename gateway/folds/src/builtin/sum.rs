//! [`Sum`]: a sum of numbers, exact to 18 decimal places.

use ursula_common::json::type_of;

use super::Accumulate;

/// A sum of numbers in units of 10^-18, so that 0.1 and 0.2 make 0.3.
#[derive(Default)]
pub(super) struct Sum(i128);

const DECIMALS: i32 = 18;
const UNIT: u128 = 10u128.pow(DECIMALS as u32);

impl Accumulate for Sum {
    fn add(&mut self, value: &str) -> Result<(), String> {
        let number = parse(value)?;
        self.0 = self.0.checked_add(number).ok_or("the sum is too large: it must be below 10^20")?;
        Ok(())
    }

    fn write(&mut self, out: &mut Vec<u8>) {
        let (whole, part) = (self.0.unsigned_abs() / UNIT, self.0.unsigned_abs() % UNIT);
        if self.0 < 0 {
            out.push(b'-');
        }
        out.extend_from_slice(whole.to_string().as_bytes());
        if part > 0 {
            let digits = format!("{part:018}");
            out.push(b'.');
            out.extend_from_slice(digits.trim_end_matches('0').as_bytes());
        }
    }

    fn read(json: &str) -> Result<Self, String> {
        parse(json).map(Sum)
    }

    fn bytes(&self) -> usize {
        let (whole, part) = (self.0.unsigned_abs() / UNIT, self.0.unsigned_abs() % UNIT);
        // With a sign, and all decimal places if there are any.
        whole.checked_ilog10().unwrap_or(0) as usize + 2 + if part > 0 { DECIMALS as usize + 1 } else { 0 }
    }
}

/// Parses a JSON number. Digits beyond the last decimal place are cut off.
fn parse(value: &str) -> Result<i128, String> {
    if !value.starts_with(|c: char| c == '-' || c.is_ascii_digit()) {
        return Err(format!("the value is {}, not a number", type_of(value)));
    }
    let too_large = || format!("{value} is too large: numbers must be below 10^20");
    let (mantissa, exponent) = value.split_once(['e', 'E']).unwrap_or((value, "0"));
    let (whole, part) = mantissa.split_once('.').unwrap_or((mantissa, ""));
    let is_negative = whole.starts_with('-');
    let whole = whole.trim_start_matches('-');
    // An exponent with more digits is as good as infinite.
    let exponent = exponent.parse::<i32>().unwrap_or(if exponent.starts_with('-') { i32::MIN } else { i32::MAX });
    // The number is its digits times 10^-18, after `places` more of them.
    let places = exponent.saturating_add(DECIMALS);
    let kept = i32::try_from(whole.len()).unwrap_or(i32::MAX).saturating_add(places);
    let mut number = 0i128;
    let mut rest = whole.bytes().chain(part.bytes());
    for _ in 0..kept {
        let digit = rest.next();
        if digit.is_none() && number == 0 {
            break;
        }
        let digit = i128::from(digit.unwrap_or(b'0').wrapping_sub(b'0'));
        number = number.checked_mul(10).and_then(|number| number.checked_add(digit)).ok_or_else(too_large)?;
    }
    Ok(if is_negative { -number } else { number })
}
