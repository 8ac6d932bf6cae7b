//! Parsing of events from pieces of any size, as the cases say that all clients share.

use serde_json::{Value, json};

use super::*;

fn parsed(pieces: &[&[u8]]) -> Vec<Value> {
    let (mut parser, mut events) = (Parser::default(), Vec::new());
    for piece in pieces {
        parser.push(piece).expect("it is short");
        while let Some(ServerEvent { kind, data, id }) = parser.next() {
            let text = |bytes: Vec<u8>| String::from_utf8(bytes).expect("text");
            let kind = if kind.is_empty() { "message".to_owned() } else { text(kind) };
            events.push(json!({ "event": kind, "data": text(data), "id": text(id) }));
        }
    }
    events
}

#[test]
fn parses_events_from_pieces_of_any_size() {
    let path = concat!(env!("CARGO_MANIFEST_DIR"), "/../testing/vectors/sse.json");
    let vectors: Value = serde_json::from_str(&std::fs::read_to_string(path).expect("the cases")).expect("JSON");
    for case in vectors["cases"].as_array().expect("cases") {
        let (text, expected) = (case["text"].as_str().expect("text").as_bytes(), case["events"].as_array());
        assert_eq!(Some(&parsed(&[text])), expected, "{}", case["name"]);
        assert_eq!(Some(&parsed(&text.chunks(1).collect::<Vec<_>>())), expected, "{} in bytes", case["name"]);
        for cut in 0..text.len() {
            assert_eq!(Some(&parsed(&[&text[..cut], &text[cut..]])), expected, "{} cut at {cut}", case["name"]);
        }
    }
}

#[test]
fn refuses_an_event_without_end() {
    let mut parser = Parser::default();
    let mebibyte = vec![b'x'; 1 << 20];
    assert!((0..=128).any(|_| parser.push(&mebibyte).is_err()));
}

#[test]
fn a_hint_is_kept_for_the_user() {
    let mut parser = Parser::default();
    parser.push(b":heartbeat=500\n:hint=look: elsewhere\n").expect("it is short");

    assert_eq!(parser.next(), None);
    assert_eq!(parser.hint.as_deref(), Some("look: elsewhere"));
}
