//! Notations of a point in time, and what is refused.

use super::*;

#[test]
fn accepts_every_common_notation() {
    let noon = 1_766_404_800_000;
    for (text, expected) in [
        ("2025-12-22T12:00:00Z", noon),
        ("2025-12-22T12:00:00.000Z", noon),
        ("2025-12-22t12:00:00z", noon),
        ("2025-12-22T14:00:00+02:00", noon),
        ("2025-12-22T14:00:00 02:00", noon),
        ("2025-12-22T06:30:00-05:30", noon),
        ("2025-12-22 12:00:00Z", noon),
        ("2025-12-22 14:00:00 02:00", noon),
        ("2025-12-22T12:00:00.1Z", noon + 100),
        ("2025-12-22T12:00:00.123456789Z", noon + 124),
        ("1766404800000", noon),
        ("0001766404800000", noon),
        ("0", 0),
        ("1", 1),
        ("18446744073709551615", u64::MAX),
        ("1969-12-31T23:59:59.5Z", 0),
        ("0001-01-01T00:00:00Z", 0),
        ("9999-12-31T23:59:59Z", 253_402_300_799_000),
    ] {
        assert_eq!(parse(text), Ok(Millis(expected)), "{text}");
    }
}

#[test]
fn refuses_everything_else_with_a_reason() {
    let reason = |text: &str| match parse(text) {
        Err(ProtocolError::InvalidQuery { name: "at", problem }) => problem,
        other => panic!("{text}: {other:?}"),
    };
    for text in [
        "",
        " ",
        "now",
        "-1",
        "14:32",
        "2025-12-22",
        "2025-12-22T12:00:00",
        "2025-12-22T12:00Z",
        "2025-13-22T12:00:00Z",
        "2025-12-22T25:00:00Z",
        "2025-12-22T12:00:00Z ",
        "2025-12-22T12:00:00 CET",
        "1766404800000.5",
        "1.7e12",
        "+1766404800000",
        "\u{fffd}",
        "2025-12-22é12:00:00Z",
        "2025-12-22T12:00:00.00000000000000000000000000000000Z",
    ] {
        assert!(reason(text).contains("2030-01-31T12:00:00Z"), "{text}: {}", reason(text));
    }
    assert!(reason("1766404800").contains("seconds"));
    assert!(reason("18446744073709551616").contains("too large"));
}
