//! The notations of times.

use super::*;

#[test]
fn distances_and_times_of_the_day_count_from_now() {
    let now = past("2030-01-31T12:00:00.250Z").expect("a time");
    for (text, before, after) in [
        ("10m", "2030-01-31T11:50:00.250Z", "2030-01-31T12:10:00.250Z"),
        ("1d2h3s", "2030-01-30T09:59:57.250Z", "2030-02-01T14:00:03.250Z"),
        ("14:32Z", "2030-01-30T14:32:00.000Z", "2030-01-31T14:32:00.000Z"),
        ("9:05:07Z", "2030-01-31T09:05:07.000Z", "2030-02-01T09:05:07.000Z"),
        ("12:00Z", "2030-01-31T12:00:00.000Z", "2030-02-01T12:00:00.000Z"),
        ("8:00+09:00", "2030-01-30T23:00:00.000Z", "2030-01-31T23:00:00.000Z"),
        ("20:00-08:00", "2030-01-31T04:00:00.000Z", "2030-02-01T04:00:00.000Z"),
        ("99999999999999999d", "1970-01-01T00:00:00.000Z", "9999-12-31T23:59:59.999Z"),
    ] {
        let found = [recent(text, now), upcoming(text, now)].map(|time| rfc3339(date_of(time.expect("a time"))));
        assert_eq!(found, [before, after], "{text}");
    }
}

#[test]
fn a_time_without_a_zone_is_refused_with_both_notations() {
    for text in ["14:32", "9:05:07", "2030-01-31T12:00:00"] {
        for refusal in [past(text).err(), for_server(text).err(), future(text).err()] {
            let refusal = refusal.expect(text);
            assert!(refusal.contains(&format!("{text}Z")) && refusal.contains(&format!("{text}+09:00")), "{refusal}");
        }
    }
}

#[test]
fn other_texts_are_no_times() {
    for text in ["", "m", "10x", "1h30", "-5m", "+5m", "1.5h", "24:00", "12:5", "12:00:61", "é:00", "1900000000"] {
        assert!(past(text).is_err(), "{text}");
        assert_eq!(for_server(text), Ok(text.to_owned()));
    }
    assert_eq!(past("1900000000000"), Ok(Millis(1_900_000_000_000)));
}
