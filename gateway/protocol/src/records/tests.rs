//! Objects, lines and events of messages and records.

use proptest::prelude::*;
use serde_json::{Value as Json, json};
use ursula_common::{ContentType, Lineage};

use super::*;

const TIME: Millis = Millis(1_798_791_568_123);

fn kind(content_type: &str) -> DataKind {
    DataKind::of(&ContentType::parse(content_type))
}

fn record(end: u64, time: u64) -> RecordEnd {
    RecordEnd { end: Offset(end), time: Millis(time) }
}

/// The lines of a range that begins at `start`.
fn lines(content_type: &str, start: u64, stored: &[u8], records: Vec<RecordEnd>) -> String {
    let items =
        Items::new(kind(content_type), Lineage::default(), Offset(start), Bytes::copy_from_slice(stored), records);
    let lines = Lines::new(kind(content_type), items);
    String::from_utf8(lines.collect::<Vec<_>>().concat()).expect("text")
}

fn parsed(lines: &str) -> Vec<Json> {
    lines.lines().map(|line| serde_json::from_str(line).expect(line)).collect()
}

fn offset(at: u64) -> String {
    Offset(at).to_string()
}

#[test]
fn an_object_has_position_time_and_data() {
    let line = lines("application/json", 7, b"{\"a\":[1,2]},", vec![record(19, TIME.0)]);
    assert_eq!(
        line,
        "{\"offset\":\"0000000000000000_0000000000000007\",\"next\":\"0000000000000000_0000000000000019\",\
         \"time\":\"2027-01-01T08:19:28.123Z\",\"data\":{\"a\":[1,2]}}\n"
    );
    let item =
        Item { offset: Offset(0).into(), next: Offset(1).into(), time: Millis(0), data: "x".into(), joined: None };
    let object = object(DataKind::Text, item, Some("agent/\"7\""));
    assert!(object.starts_with("{\"stream\":\"agent/\\\"7\\\"\",\"offset\":\""), "{object}");
    assert!(object.ends_with("_0000000000000001\",\"data\":\"x\"}"), "{object}");
}

#[test]
fn each_message_has_the_time_of_its_record() {
    // Two records, of three messages and of one.
    let stored = b"1,\"a,b\",[2,3],4,";
    let found = parsed(&lines("application/json", 10, stored, vec![record(24, 1000), record(26, 2000)]));
    let expected = [
        (10, 12, "1970-01-01T00:00:01.000Z", json!(1)),
        (12, 18, "1970-01-01T00:00:01.000Z", json!("a,b")),
        (18, 24, "1970-01-01T00:00:01.000Z", json!([2, 3])),
        (24, 26, "1970-01-01T00:00:02.000Z", json!(4)),
    ];
    let expected = expected.map(
        |(from, next, time, data)| json!({ "offset": offset(from), "next": offset(next), "time": time, "data": data }),
    );
    assert_eq!(found, expected);
    // The range begins within the first record, and the node does not know the times.
    let found = parsed(&lines("application/json", 18, &stored[8..], vec![]));
    assert_eq!(
        found,
        [
            json!({ "offset": offset(18), "next": offset(24), "data": [2, 3] }),
            json!({ "offset": offset(24), "next": offset(26), "data": 4 }),
        ]
    );
}

#[test]
fn text_and_bytes_are_divided_at_record_boundaries() {
    let records = || vec![record(3, 0), record(4, 0), record(9, 0)];
    let data = |content_type, start, stored: &[u8]| -> Vec<Json> {
        let found = parsed(&lines(content_type, start, stored, records()));
        found.into_iter().map(|object| json!([object["offset"], object["data"], object["base64"]])).collect()
    };
    assert_eq!(
        data("text/plain", 0, b"one\nf\r\n\"4"),
        [json!([offset(0), "one", null]), json!([offset(3), "\n", null]), json!([offset(4), "f\r\n\"4", null])]
    );
    // The range begins within a record, and goes on after the last one that is listed.
    assert_eq!(
        data("text/plain", 2, b"e\nfour.rest"),
        [
            json!([offset(2), "e", null]),
            json!([offset(3), "\n", null]),
            json!([offset(4), "four.", null]),
            json!([offset(9), "rest", null])
        ]
    );
    // The first record ends within a character.
    assert_eq!(
        data("text/plain", 0, b"ab\xE2\x82\xACf\x00r"),
        [json!([offset(0), null, "YWLi"]), json!([offset(3), null, "gg=="]), json!([offset(4), null, "rGYAcg=="]),]
    );
    assert_eq!(
        data("application/octet-stream", 0, b"one\xFFtext"),
        [json!([offset(0), null, "b25l"]), json!([offset(3), null, "/w=="]), json!([offset(4), null, "dGV4dA=="])]
    );
    assert_eq!(data("text/plain; charset=windows-1252", 4, b"caf\xE9")[0], json!([offset(4), "caf\u{e9}", null]));
    // Ends within a pair of UTF-16.
    assert_eq!(data("text/plain; charset=utf-16le", 4, b"a\0b")[0], json!([offset(4), null, "YQBi"]));
}

#[test]
fn an_object_is_one_line_for_every_client() {
    for text in ["a\nb\r\nc", "\u{85}\u{2028}\u{2029}", "\u{b}\u{c}\u{1c}\0", "\\\"", "\u{1F600}"] {
        let message = [serde_json::to_string(text).expect("JSON").as_bytes(), b","].concat();
        for (content_type, stored) in [("text/plain", text.as_bytes()), ("application/json", &message)] {
            let line = lines(content_type, 0, stored, vec![]);
            assert_eq!(line.matches(char::is_control).count(), 1, "{line:?}");
            assert!(line.ends_with("}\n") && !line.contains(['\u{2028}', '\u{2029}']), "{line:?}");
            assert_eq!(parsed(&line)[0]["data"], text);
        }
    }
}

#[test]
fn large_records_arrive_in_small_chunks() {
    let text = "\u{20ac}\0x".repeat(200_000);
    let message = [serde_json::to_string(&text).expect("JSON").as_bytes(), b","].concat();
    for (content_type, stored) in
        [("text/plain", text.as_bytes()), ("application/json", &message), ("image/png", text.as_bytes())]
    {
        let kind = kind(content_type);
        let items = Items::new(kind, Lineage::default(), Offset(0), Bytes::copy_from_slice(stored), vec![]);
        let chunks: Vec<Bytes> = Lines::new(kind, items).collect();
        assert!(chunks.len() > 10 && chunks.iter().all(|chunk| chunk.len() <= CHUNK_BYTES + 6 * PIECE_BYTES + 1));
        let object: Json = serde_json::from_slice(&chunks.concat()).expect("JSON");
        match object["base64"].as_str() {
            None => assert!(object["data"] == text.as_str(), "{content_type}"),
            Some(encoded) => assert!(STANDARD.decode(encoded).expect("base64") == stored, "{content_type}"),
        }
    }
}

#[test]
fn events_have_the_next_position_as_their_id() {
    let items =
        || Items::new(DataKind::Json, Lineage::default(), Offset(5), "1,{\"a\":2},".into(), vec![record(15, 0)]);
    let expected: Vec<String> = items()
        .map(|item| {
            let next = item.next;
            format!("event: data\ndata:{}\nid:{next}\n\n", object(DataKind::Json, item, None))
        })
        .collect();
    assert_eq!(expected.len(), 2);
    assert!(expected[1].ends_with("\"data\":{\"a\":2}}\nid:0000000000000000_0000000000000015\n\n"));
    assert_eq!(events(DataKind::Json, items()), expected.concat());
    // Clients limit the length of lines; a line feed between tokens is not a part of the data.
    let stored = format!("[{}],", vec!["\"a, b\""; 20_000].join(","));
    let events =
        events(DataKind::Json, Items::new(DataKind::Json, Lineage::default(), Offset(0), stored.into(), vec![]));
    assert!(events.lines().all(|line| line.len() < sse::LINE_BYTES + 200));
    let data: Vec<&str> = events.lines().filter_map(|line| line.strip_prefix("data:")).collect();
    let object: Json = serde_json::from_str(&data.join("\n")).expect("JSON");
    assert_eq!(object["data"].as_array().map(Vec::len), Some(20_000));
}

#[test]
fn unknown_times_are_left_out() {
    assert_eq!(at::in_millis(TIME).as_deref(), Some("2027-01-01T08:19:28.123Z"));
    assert_eq!(at::in_millis(Millis(951_782_400_005)).as_deref(), Some("2000-02-29T00:00:00.005Z"));
    assert_eq!(at::in_millis(Millis(253_402_300_799_999)).as_deref(), Some("9999-12-31T23:59:59.999Z"));
    assert_eq!([0, 253_402_300_800_000, u64::MAX].map(|time| at::in_millis(Millis(time))), [None, None, None]);
}

proptest! {
    /// Whatever a node returns, each byte is in one item, and positions follow each other.
    #[test]
    fn items_cover_every_byte_once(
        stored in proptest::collection::vec(any::<u8>(), 0..200),
        ends in proptest::collection::vec(0u64..300, 0..20),
        start in 0u64..100,
        content_type in prop_oneof![Just("text/plain"), Just("application/json"), Just("image/png")],
    ) {
        let records = ends.into_iter().map(|end| record(end, end)).collect();
        let items = Items::new(kind(content_type), Lineage::default(), Offset(start), stored.clone().into(), records);
        let mut at = start;
        for item in items {
            prop_assert_eq!(item.offset.at.0, at);
            prop_assert!(item.next.at.0 > at);
            let range = &stored[(at - start) as usize..(item.next.at.0 - start) as usize];
            let message = range.strip_suffix(b",").filter(|_| content_type == "application/json");
            prop_assert_eq!(&item.data[..], message.unwrap_or(range));
            at = item.next.at.0;
        }
        prop_assert_eq!(at, start + stored.len() as u64);
    }
}
