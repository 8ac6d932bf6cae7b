//! The text of events.

use ursula_common::{ContentType, Lineage, Millis, Offset, RecordEnd};

use super::*;

fn change(stream: &str) -> StreamChange {
    StreamChange { stream: stream.to_owned(), ..StreamChange::default() }
}

fn add(events: &mut Events, change: StreamChange) {
    ursula_common::work::finish(events.add_part(&mut Unframed::from_iter([change]), &EventChoice::default()));
}

fn records(content_type: &str, stored: &str, ends: &[u64]) -> Option<(DataKind, Items)> {
    let kind = DataKind::of(&ContentType::parse(content_type));
    let ends = ends.iter().map(|end| RecordEnd { end: Offset(*end), time: Millis(1_893_456_000_123) });
    Some((kind, Items::new(kind, Lineage::default(), Offset(0), stored.to_owned().into(), ends.collect())))
}

#[test]
fn each_event_names_its_stream() {
    let mut events = Events::default();
    add(
        &mut events,
        StreamChange {
            created: Some(Offset(0).into()),
            records: records("application/json", "{\"n\":1},2,", &[8, 10]),
            closed: Some(Offset(10).into()),
            ..change("agent/run \"7\"")
        },
    );
    add(
        &mut events,
        StreamChange { trimmed: Some(Offset(4).into()), deleted: Some(Offset(9).into()), ..change("old") },
    );
    let text = events.finish(Some("TOKEN"));
    let at = |offset: u64| Offset(offset).to_string();
    let stream = "\"stream\":\"agent/run \\\"7\\\"\"";
    let time = "\"time\":\"2030-01-01T00:00:00.123Z\"";
    let expected = [
        format!("event: created\ndata:{{{stream},\"offset\":\"{}\"}}\n", at(0)),
        format!(
            "event: data\ndata:{{{stream},\"offset\":\"{}\",\"next\":\"{}\",{time},\"data\":{{\"n\":1}}}}\n",
            at(0),
            at(8)
        ),
        format!("event: data\ndata:{{{stream},\"offset\":\"{}\",\"next\":\"{}\",{time},\"data\":2}}\n", at(8), at(10)),
        format!("event: closed\ndata:{{{stream},\"offset\":\"{}\"}}\n", at(10)),
        format!("event: trimmed\ndata:{{\"stream\":\"old\",\"offset\":\"{}\"}}\n", at(4)),
        format!("event: deleted\ndata:{{\"stream\":\"old\",\"offset\":\"{}\"}}\n", at(9)),
    ];
    assert_eq!(text, expected.join("\n") + "id:TOKEN\n\n");
}

/// The parts for a record of many messages, between other events.
fn parts_of_a_record(messages: usize, choice: &EventChoice) -> Vec<Events> {
    let (stored, end) = ("1,".repeat(messages - 1) + "2,", 2 * messages as u64);
    let records = records("application/json", &stored, &[end]);
    let large =
        StreamChange { created: Some(Offset(0).into()), records, closed: Some(Offset(end).into()), ..change("a") };
    let mut unframed = Unframed::from_iter([large, StreamChange { created: Some(Offset(0).into()), ..change("b") }]);

    let mut parts = Vec::new();
    while !unframed.is_empty() {
        let mut part = Events::default();
        ursula_common::work::finish(part.add_part(&mut unframed, choice));
        parts.push(part);
    }
    parts
}

fn types(parts: &[Events]) -> Vec<&str> {
    parts.iter().flat_map(|part| part.0.lines()).filter_map(|line| line.strip_prefix("event: ")).collect()
}

#[test]
fn a_part_ends_within_a_record() {
    let parts = parts_of_a_record(2000, &EventChoice::default());

    assert!(parts.iter().all(|part| part.len() < PART_BYTES + 1024));
    assert_eq!(types(&parts), [&["created"][..], &["data"; 2000], &["closed", "created"]].concat());
}

#[test]
fn a_part_without_matches_ends_after_some_work() {
    let filter = Filter::parse(Some("contains=2")).expect("a filter");
    let parts = parts_of_a_record(300_000, &EventChoice { filter, ..EventChoice::default() });

    assert!(parts.iter().any(Events::is_empty));
    assert_eq!(types(&parts), ["created", "data", "closed", "created"]);
}

#[test]
fn only_the_last_event_has_an_id() {
    let (mut one, mut other, mut all) = (Events::default(), Events::default(), Events::default());
    add(&mut one, StreamChange { closed: Some(Offset(1).into()), ..change("a") });
    add(&mut other, StreamChange { closed: Some(Offset(2).into()), ..change("b") });
    for part in [&one, &Events::default(), &other] {
        all.extend(part);
    }
    let text = String::from_utf8(all.finish(Some("X")).to_vec()).expect("text");
    let events: Vec<&str> = text.split_terminator("\n\n").collect();
    assert_eq!(events.len(), 2);
    assert!(!events[0].contains("\nid:") && events[1].ends_with("\nid:X"));
    assert!(one.finish(None).ends_with(b"}\n\n"), "an event without an id leaves the position of the client");
}

#[test]
fn text_cannot_end_an_event() {
    let mut events = Events::default();
    add(
        &mut events,
        StreamChange { records: records("text/plain", "a\r\n\nid:x\u{2028}", &[11]), ..change("a\u{2028}b") },
    );
    let text = String::from_utf8(events.finish(None).to_vec()).expect("text");
    assert_eq!(text.lines().count(), 3, "{text}");
    assert!(!text.contains('\u{2028}'));
}

#[test]
fn every_type_is_in_the_table() {
    let source = include_str!("../events.rs");
    for name in FOLLOW_EVENTS {
        assert!(
            source.contains(&format!("report(\"{name}\", ")) || source.contains(&format!("event: {name}\\n")),
            "{name}"
        );
    }
    for skipped in [Skipped::UnknownPosition, Skipped::Removals] {
        let mut events = Events::default();
        events.skip(skipped);
        let text = String::from_utf8(events.finish(None).to_vec()).expect("text");
        let data = text.lines().find_map(|line| line.strip_prefix("data:")).expect("data");
        let data: serde_json::Value = serde_json::from_str(data).expect("JSON");
        assert!(data["code"].is_string() && data["message"].is_string());
    }
}
