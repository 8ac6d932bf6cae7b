//! The notations of sizes and durations.

use super::*;

#[test]
fn plain_numbers_keep_their_meaning() {
    assert_eq!((bytes("4096"), millis("250"), seconds("90")), (Ok(4096), Ok(250), Ok(90)));
    assert_eq!(bytes("18446744073709551615"), Ok(u64::MAX));
}

#[test]
fn units_multiply() {
    for (text, expected) in [("7B", 7), ("256MiB", 268_435_456), ("2 GiB", 2 << 30), ("1\u{a0}TiB", 1 << 40)] {
        assert_eq!(bytes(text), Ok(expected), "{text}");
    }
    for (text, expected) in
        [("500ms", 500), ("10s", 10_000), ("1h30m", 5_400_000), ("7d", 604_800_000), ("10 min", 600_000)]
    {
        assert_eq!(millis(text), Ok(expected), "{text}");
    }

    assert_eq!(seconds("1m30s"), Ok(90));
}

#[test]
fn unknown_and_ambiguous_units_are_refused() {
    for text in ["", "MiB", "256MB", "256M", "256m", "256mib", "1.5GiB", "-1KiB", "10s", "1GiB5", "1,024"] {
        assert_eq!(bytes(text), Err(UnitError::Size), "{text}");
    }
    for text in ["", "s", "10M", "10us", "0.5s", "-5s", "1h30", "10MiB", "\u{201c}10s\u{201d}", "٣s"] {
        assert_eq!(millis(text), Err(UnitError::Millis), "{text}");
    }

    assert_eq!(seconds("1500ms"), Err(UnitError::Seconds));
}

#[test]
fn values_do_not_wrap_around() {
    assert_eq!(bytes("16777216TiB"), Err(UnitError::TooLarge));
    assert_eq!(millis("99999999999999999999999999999999999999d"), Err(UnitError::TooLarge));
}
