//! Sizes and durations as people write them, such as `256MiB` and `1h30m`. Refuses units whose meaning is in doubt.

use bytesize::ByteSize;
use humantime::DurationError;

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

    // Programs disagree on whether `MB` and `M` count in thousands. A dot can separate thousands, too.
    let unit = text.trim().trim_start_matches(|character: char| character.is_ascii_digit()).trim_start();
    if !["B", "KiB", "MiB", "GiB", "TiB"].contains(&unit) {
        return Err(UnitError::Size);
    }

    // The library does not know the no-break space.
    match text.replace(char::is_whitespace, "").parse() {
        Ok(ByteSize(u64::MAX)) => Err(UnitError::TooLarge),
        Ok(ByteSize(bytes)) => Ok(bytes),
        Err(_) => Err(UnitError::Size),
    }
}

/// The milliseconds of a duration. A plain number counts milliseconds.
///
/// # Errors
/// [`UnitError::Millis`], [`UnitError::TooLarge`].
pub fn millis(text: &str) -> Result<u64, UnitError> {
    text.parse().or_else(|_| millis_with_unit(text))
}

/// The seconds of a duration. A plain number counts seconds.
///
/// # Errors
/// [`UnitError::Seconds`], also for a part of a second; [`UnitError::TooLarge`].
pub fn seconds(text: &str) -> Result<u64, UnitError> {
    if let Ok(seconds) = text.parse() {
        return Ok(seconds);
    }

    match millis_with_unit(text) {
        Ok(millis) if millis.is_multiple_of(1000) => Ok(millis / 1000),
        Err(UnitError::TooLarge) => Err(UnitError::TooLarge),
        Ok(_) | Err(_) => Err(UnitError::Seconds),
    }
}

/// The milliseconds of a duration that has a unit.
///
/// # Errors
/// [`UnitError::Millis`], also for a part of a millisecond; [`UnitError::TooLarge`].
pub fn millis_with_unit(text: &str) -> Result<u64, UnitError> {
    let duration = match humantime::parse_duration(text.trim()) {
        Err(DurationError::NumberOverflow) => return Err(UnitError::TooLarge),
        duration => duration.map_err(|_| UnitError::Millis)?,
    };

    // `M` can mean minutes or months, and a dot can separate thousands.
    if text.contains(['M', '.']) || !duration.subsec_nanos().is_multiple_of(1_000_000) {
        return Err(UnitError::Millis);
    }
    u64::try_from(duration.as_millis()).map_err(|_| UnitError::TooLarge)
}

#[cfg(test)]
mod tests;
