//! Offsets in the texts that tests compare.

/// The digits of the check, and all digits before the `_`.
const CHECK_DIGITS: usize = 12;
const HALF_DIGITS: usize = 16;

/// A text with zeros for the check of each offset in it, because a check depends on the time.
pub fn without_checks(text: &str) -> String {
    let mut bytes = text.as_bytes().to_vec();
    let is_half = |half: Option<&[u8]>| half.is_some_and(|half| half.iter().all(u8::is_ascii_digit));

    for (at, _) in text.match_indices('_').filter(|(at, _)| *at >= HALF_DIGITS) {
        let start = at - HALF_DIGITS;
        if is_half(bytes.get(start..at)) && is_half(bytes.get(at + 1..=at + HALF_DIGITS)) {
            bytes[start..start + CHECK_DIGITS].fill(b'0');
        }
    }
    String::from_utf8_lossy(&bytes).into_owned()
}
