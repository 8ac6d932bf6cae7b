//! Sizes and durations as people write them, such as `256MiB` and `1h30m`.

/// `MB` and `M` are missing, because programs disagree on whether they count in thousands.
const SIZE_UNITS: [(&str, u64); 5] = [("B", 1), ("KiB", 1 << 10), ("MiB", 1 << 20), ("GiB", 1 << 30), ("TiB", 1 << 40)];
const DURATION_UNITS: [(&str, u64); 5] = [("ms", 1), ("s", 1000), ("m", 60_000), ("h", 3_600_000), ("d", 86_400_000)];

/// Why a text is not a size or a duration. Each message names what is accepted.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum UnitError {
    /// It is no size.
    #[error("use a whole number of bytes, or one with the unit B, KiB, MiB, GiB or TiB, such as 256MiB")]
    Size,
    /// It is no duration in milliseconds.
    #[error("use a whole number of milliseconds, or one with the unit ms, s, m, h or d, such as 10s or 1h30m")]
    Millis,
    /// It is no duration in whole seconds.
    #[error("use a whole number of seconds, or one with the unit s, m, h or d, such as 10m or 1h30m")]
    Seconds,
    /// It does not fit into 64 bits.
    #[error("the value is too large")]
    TooLarge,
}

/// The bytes of a size. A plain number counts bytes.
///
/// # Errors
/// [`UnitError::Size`], [`UnitError::TooLarge`].
pub fn bytes(text: &str) -> Result<u64, UnitError> {
    if let Ok(bytes) = text.parse() {
        return Ok(bytes);
    }

    let bytes = sum_of_parts(text, &SIZE_UNITS).ok_or(UnitError::Size)?;
    u64::try_from(bytes).map_err(|_| UnitError::TooLarge)
}

/// The milliseconds of a duration. A plain number counts milliseconds.
///
/// # Errors
/// [`UnitError::Millis`], [`UnitError::TooLarge`].
pub fn millis(text: &str) -> Result<u64, UnitError> {
    if let Ok(millis) = text.parse() {
        return Ok(millis);
    }

    let millis = millis_with_unit(text).ok_or(UnitError::Millis)?;
    u64::try_from(millis).map_err(|_| UnitError::TooLarge)
}

/// The seconds of a duration. A plain number counts seconds.
///
/// # Errors
/// [`UnitError::Seconds`], also for a part of a second; [`UnitError::TooLarge`].
pub fn seconds(text: &str) -> Result<u64, UnitError> {
    if let Ok(seconds) = text.parse() {
        return Ok(seconds);
    }

    let millis = millis_with_unit(text).ok_or(UnitError::Seconds)?;
    if millis % 1000 != 0 {
        return Err(UnitError::Seconds);
    }
    u64::try_from(millis / 1000).map_err(|_| UnitError::TooLarge)
}

/// The milliseconds of a duration that has a unit.
pub fn millis_with_unit(text: &str) -> Option<u128> {
    sum_of_parts(text, &DURATION_UNITS)
}

/// Adds up one or more parts, each a whole number and a unit. `None` for any other text.
fn sum_of_parts(text: &str, units: &[(&str, u64)]) -> Option<u128> {
    let mut rest = text.trim();
    let mut sum = 0_u128;

    loop {
        let number_end = rest.find(|character: char| !character.is_ascii_digit())?;
        let (number, after_number) = rest.split_at(number_end);
        let number: u128 = number.parse().ok()?;

        let unit_end = after_number.find(|character: char| character.is_ascii_digit()).unwrap_or(after_number.len());
        let (unit, after_unit) = after_number.split_at(unit_end);
        let (_, factor) = units.iter().find(|(name, _)| *name == unit.trim())?;

        sum = sum.saturating_add(number.saturating_mul(u128::from(*factor)));
        rest = after_unit;
        if rest.is_empty() {
            return Some(sum);
        }
    }
}

#[cfg(test)]
mod tests;
