//! Order and notation of positions, as the cases say that all clients share.

use std::time::SystemTime;

use serde_json::Value;

use super::*;
use crate::Position;
use crate::transport::time;

fn vectors() -> Value {
    let path = concat!(env!("CARGO_MANIFEST_DIR"), "/../testing/vectors/offsets.json");
    serde_json::from_str(&std::fs::read_to_string(path).expect("the cases")).expect("JSON")
}

fn texts(value: &Value) -> impl Iterator<Item = &str> {
    value.as_array().expect("a list").iter().map(|text| text.as_str().expect("text"))
}

#[test]
fn later_offsets_are_greater() {
    let vectors = vectors();
    let offsets: Vec<Offset> = texts(&vectors["order"]).map(Offset::from).collect();
    assert!(offsets.len() > 1 && offsets.is_sorted_by(|earlier, later| earlier < later));
}

#[test]
fn only_the_incarnation_number_decides_whether_offsets_can_be_compared() {
    for case in vectors()["comparable"].as_array().expect("a list") {
        let [one, other] = ["one", "other"].map(|field| Offset::from(case[field].as_str().expect("text")));
        assert_eq!(one.is_comparable(&other), case["expected"], "{case}");
    }
}

#[test]
fn offsets_remain_text() {
    assert_eq!(Offset::from("new+format").to_string(), "new+format");
}

#[test]
fn positions_are_offsets_and_times() {
    let vectors = vectors();
    for case in vectors["positions"].as_array().expect("a list") {
        let now = case["now"].as_str().map_or(SystemTime::UNIX_EPOCH, |now| time::parse(now).expect("a time"));
        let value = case["value"].as_str().expect("text");
        // Other libraries know the local zone, which is UTC in these cases.
        let lacks_zone = value.split_once(':').is_some_and(|(_, rest)| !rest.contains(['Z', '+', '-']));
        assert_eq!(Position::parse(value, now).is_err(), lacks_zone, "{case}");

        let position =
            Position::parse(&format!("{value}{}", if lacks_zone { "Z" } else { "" }), now).expect("a position");
        let expected = match case["offset"].as_str() {
            Some(offset) => format!("offset={offset}"),
            None => format!("at={}", case["at_ms"]),
        };
        assert_eq!(position.query(), expected, "{case}");
    }
    for text in texts(&vectors["refused"]) {
        assert!(Position::parse(text, SystemTime::UNIX_EPOCH).is_err(), "{text:?}");
    }
}

#[test]
fn a_time_of_the_day_is_the_last_one_in_its_zone() {
    let now = time::parse("2026-12-22T15:00:00Z").expect("a time");
    for (text, expected) in [
        ("14:32+09:00", "2026-12-22T05:32:00Z"),
        ("08:00+09:00", "2026-12-21T23:00:00Z"),
        ("20:00:05-08:00", "2026-12-22T04:00:05Z"),
    ] {
        assert_eq!(Position::parse(text, now).ok(), time::parse(expected).map(Position::Time), "{text}");
    }
}

#[test]
fn parses_dates_of_all_kinds_of_years() {
    let seconds = |text: &str| time::parse(text).map(|time| time::milliseconds(time) / 1000);
    assert_eq!(seconds("1970-01-01T00:00:00Z"), Some(0));
    assert_eq!(seconds("2000-02-29T23:59:59Z"), Some(951_868_799));
    assert_eq!(seconds("2100-03-01T00:00:00Z"), Some(4_107_542_400));
    for wrong in ["2100-02-29T00:00:00Z", "2026-13-01T00:00:00Z", "2026-01-01T00:00:00", "2026-01-01T00:00:00.Z", "é"]
    {
        assert_eq!(seconds(wrong), None, "{wrong}");
    }
}
