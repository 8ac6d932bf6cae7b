//! The bytes of events.

use std::vec;

use proptest::prelude::*;
use ursula_common::{ContentType, Offset};

use super::*;

const AT: Offset = Offset(42);
const ID: &str = "\nid:0000000000000000_0000000000000042\n\n";

fn text(kind: DataKind, stored: &[u8]) -> String {
    let event = data(kind, stored, AT.into());
    let event = std::str::from_utf8(&event).expect("events are UTF-8");
    let event = event.strip_prefix("event: data\n").expect("a data event");
    event.strip_suffix(ID).expect("the offset after the data").to_owned()
}

#[test]
fn renders_data_events() {
    let table: [(DataKind, &[u8], &str); 16] = [
        (DataKind::Text, b"hello", "data:hello"),
        (DataKind::Text, b" a token ", "data:  a token "),
        (DataKind::Text, b"if x:\n  y\r\n z\n\tt\n ", "data:if x:\ndata:   y\ndata:  z\ndata:\tt\ndata:  "),
        (DataKind::Text, "\u{feff}\0 \0".as_bytes(), "data:\u{feff}\0 \0"),
        (DataKind::Text, b"line1\nline2\r\nline3\rline4", "data:line1\ndata:line2\ndata:line3\ndata:line4"),
        (DataKind::Text, b"\r\n\r\n", "data:\ndata:\ndata:"),
        (
            DataKind::Text,
            b"a\n\nevent: control\ndata: {}\n\n",
            "data:a\ndata:\ndata:event: control\ndata:data: {}\ndata:\ndata:",
        ),
        (DataKind::Text, b"\n\r", "data:\ndata:\ndata:"),
        (DataKind::Text, b"\xc3\xa4\xff!", "data:\u{e4}\u{fffd}!"),
        (DataKind::Json, b"1,{\"a\":[2,3]},", "data:[1,{\"a\":[2,3]}]"),
        (DataKind::Json, b"\"\\r\\n\",", "data:[\"\\r\\n\"]"),
        (DataKind::Json, b"\" \",", "data:[\" \"]"),
        // Some clients split lines at these characters.
        (DataKind::Json, "\"\u{e4}\u{85}\u{2028}\u{2029}\",".as_bytes(), "data:[\"\u{e4}\\u0085\\u2028\\u2029\"]"),
        (DataKind::Base64, b"Hello", "data:SGVsbG8="),
        (DataKind::Base64, b"\xff\xfe\xfd", "data://79"),
        (DataKind::Base64, b"\n\r", "data:Cg0="),
    ];
    for (kind, stored, expected) in table {
        assert_eq!(text(kind, stored), expected);
    }
}

#[test]
fn renders_control_events() {
    let table = [
        (control(AT.into(), Some(17), true, false), r#","streamCursor":"17","upToDate":true"#),
        (control(AT.into(), Some(17), false, false), r#","streamCursor":"17""#),
        (control(AT.into(), None, true, false), r#","upToDate":true"#),
        (control(AT.into(), None, false, false), ""),
        (control(AT.into(), Some(17), true, true), r#","upToDate":true,"streamClosed":true"#),
        (control(AT.into(), None, false, true), r#","upToDate":true,"streamClosed":true"#),
    ];
    for (event, rest) in table {
        let start = "event: control\ndata:{\"streamNextOffset\":\"0000000000000000_0000000000000042\"";
        let id = if rest.contains("streamClosed") { "\nid:end\n\n" } else { ID };
        assert_eq!(event, format!("{start}{rest}}}{id}"));
    }
    assert_eq!(HEARTBEAT, ":\n");
}

#[test]
fn the_last_event_has_the_reason() {
    let event = error(&Error::StreamNotFound);
    let event = std::str::from_utf8(&event).expect("text");
    assert!(event.starts_with("event: error\ndata:{\"error\":{\"code\":\"stream_not_found\",\"message\":"), "{event}");
    assert!(event.ends_with("}}\nid:end\n\n"), "{event}");
    assert_eq!(event.lines().count(), 4);
    assert_eq!(retry(Duration::from_millis(120)), "retry:120\n");
    assert_eq!(stop_reconnects(false).status().as_u16(), 204);
    assert_eq!(stop_reconnects(true).headers()[CONTENT_TYPE], "text/plain");
}

#[test]
fn allocates_an_event_once() {
    // The largest growth of each kind: only line ends, invalid bytes, or padding.
    for (kind, stored) in [
        (DataKind::Text, vec![b'\n'; 1000]),
        (DataKind::Text, b" x\n".repeat(300)),
        (DataKind::Text, vec![0xff; 1000]),
        (DataKind::Json, b"\"a\",".repeat(250)),
        (DataKind::Base64, vec![0; 1000]),
    ] {
        let event = data(kind, &stored, AT.into());
        let grown = event.try_into_mut().expect("nobody else has it");
        assert!(grown.capacity() <= grown.len() + FRAME_BYTES, "{kind:?}: {} for {}", grown.capacity(), grown.len());
    }
}

#[test]
fn converts_by_content_type() {
    let table = [
        ("text/plain", DataKind::Text),
        ("TEXT/html; charset=utf-8", DataKind::Text),
        ("application/json", DataKind::Json),
        ("Application/JSON; x=y", DataKind::Json),
        ("application/x-ndjson", DataKind::Base64),
        ("image/png", DataKind::Base64),
        ("application/octet-stream", DataKind::Base64),
    ];
    for (content_type, kind) in table {
        assert_eq!(DataKind::of(&ContentType::parse(content_type)), kind, "{content_type}");
    }
}

/// The `data:` lines of an event.
fn lines(event: &str) -> Vec<&str> {
    event.split('\n').map(|line| line.strip_prefix("data:").expect("only data lines")).collect()
}

#[test]
fn splits_long_lines_where_the_data_allows_it() {
    // Lines are not split at commas in strings, whatever quotes the strings contain.
    let message = "{\"a\":[\"1,\\\",2\",\"\\\\\",3]},";
    let stored = message.repeat(10_000);
    let event = text(DataKind::Json, stored.as_bytes());
    let broken = lines(&event);
    assert!(broken.len() > 4 && broken.iter().all(|line| line.len() <= LINE_BYTES + message.len()));
    let expected = format!("[{}]", stored.strip_suffix(',').expect("a comma"));
    assert_eq!(broken.concat(), expected);
    serde_json::from_str::<serde_json::Value>(&broken.join("\n")).expect("still JSON");

    let stored: Vec<u8> = (0..100_000u32).map(|at| (at * 7) as u8).collect();
    let event = text(DataKind::Base64, &stored);
    let broken = lines(&event);
    assert!(broken.len() == 5 && broken.iter().all(|line| line.len() <= LINE_BYTES && line.len() % 4 == 0));
    assert_eq!(STANDARD.decode(broken.concat()).expect("base64"), stored);
}

#[test]
fn splits_long_text_into_events() {
    let cut = |text: &str| event_bytes(DataKind::Text, text.as_bytes());
    assert_eq!(cut(&"x".repeat(LINE_BYTES)), LINE_BYTES);
    assert_eq!(cut(&"x".repeat(LINE_BYTES + 1)), LINE_BYTES);
    assert_eq!(cut(&format!("x{}", "\u{20ac}".repeat(LINE_BYTES))), LINE_BYTES - 1, "between characters");
    assert_eq!(cut(&format!("{}\r\n", "x".repeat(LINE_BYTES - 1))), LINE_BYTES - 1, "not within a line end");
    for kind in [DataKind::Json, DataKind::Base64] {
        assert_eq!(event_bytes(kind, &vec![b'1'; 3 * LINE_BYTES]), 3 * LINE_BYTES);
    }
}

#[test]
fn converts_other_charsets_to_utf_8() {
    let kind = |content_type| DataKind::of(&ContentType::parse(content_type));
    for utf_8 in [
        "text/plain; charset=UTF-8",
        "text/plain;charset=\"utf8\"",
        "text/plain; charset=us-ascii",
        "text/x; charset=?",
    ] {
        assert_eq!(kind(utf_8), DataKind::Text, "{utf_8}");
    }
    let table: [(&str, &[u8], &str); 5] = [
        ("text/plain; charset=iso-8859-1", b"caf\xe9", "caf\u{e9}"),
        ("Text/Plain; format=flowed; Charset=\"Windows-1252\"", b" \x80\n \x80", "  \u{20ac}\ndata:  \u{20ac}"),
        ("text/plain; charset=shift_jis", b"\x93\xfa\x96{", "\u{65e5}\u{672c}"),
        ("text/csv; charset=utf-16le", b"a\0\xac\x20", "a\u{20ac}"),
        ("text/csv; charset=utf-16be", b"\0a\x20\xac", "a\u{20ac}"),
    ];
    for (content_type, stored, expected) in table {
        assert_eq!(text(kind(content_type), stored), format!("data:{expected}"), "{content_type}");
    }
    let shift_jis = kind("text/plain; charset=shift_jis");
    assert_eq!([b"\x93\xfa\x96".as_slice(), b"\x93", b"a"].map(|stored| boundary(shift_jis, stored)), [2, 0, 1]);
    assert_eq!(boundary(kind("text/plain; charset=utf-16le"), b"a\0\x3d\xd8\0"), 2);
}

#[test]
fn renders_the_head_of_an_event_stream() {
    for kind in [DataKind::Text, DataKind::Json, DataKind::Base64] {
        assert!(!response(kind, Format::Records).headers().contains_key(STREAM_SSE_DATA_ENCODING), "data is JSON");
        let response = response(kind, Format::Content);
        let headers = response.headers();
        assert_eq!(response.status().as_u16(), 200);
        assert_eq!(headers[CONTENT_TYPE], "text/event-stream");
        assert_eq!(headers[CACHE_CONTROL], "no-cache");
        assert_eq!(headers[X_ACCEL_BUFFERING], "no");
        assert_eq!(headers["x-content-type-options"], "nosniff");
        assert_eq!(headers.contains_key(STREAM_SSE_DATA_ENCODING), kind == DataKind::Base64);
    }
}

#[test]
fn splits_text_between_characters() {
    let table: [(&[u8], usize); 15] = [
        (b"", 0),
        (b"abc", 3),
        ("\u{e4}".as_bytes(), 2),
        (b"a\xc3", 1),
        ("a\u{20ac}".as_bytes(), 4),
        (b"a\xe2\x82", 1),
        (b"a\xe2", 1),
        ("\u{1f600}".as_bytes(), 4),
        (b"\xf0\x9f\x98", 0),
        (b"xx\xf0\x9f", 2),
        // No further byte makes these valid.
        (b"\xff", 1),
        (b"\x80\x80\x80\x80", 4),
        (b"\xc0", 1),
        (b"\xe2\xe2", 1),
        (b"\xf0\x80\x80", 3),
    ];
    for (stored, boundary) in table {
        assert_eq!(text_boundary(stored), boundary, "{stored:?}");
    }
}

/// What a client parses from an event: each line without its field name and one space.
fn received(event: &str) -> String {
    let lines = event.split('\n').map(|line| line.strip_prefix("data:").expect("only data lines"));
    lines.map(|line| line.strip_prefix(' ').unwrap_or(line)).collect::<Vec<_>>().join("\n")
}

proptest! {
    #[test]
    fn text_arrives(sent in "[a-c \\t\\r\\n:\u{e4}]{0,40}") {
        let expected = sent.replace("\r\n", "\n").replace('\r', "\n");
        prop_assert_eq!(received(&text(DataKind::Text, sent.as_bytes())), expected);
    }

    #[test]
    fn binary_arrives(stored in proptest::collection::vec(any::<u8>(), 1..100)) {
        let event = text(DataKind::Base64, &stored);
        let encoded = event.strip_prefix("data:").expect("one line");
        prop_assert_eq!(encoded.len() % 4, 0);
        prop_assert_eq!(STANDARD.decode(encoded).expect("base64"), stored);
    }

    #[test]
    fn cut_text_arrives_whole(sent in "\\PC{0,20}", at in any::<prop::sample::Index>()) {
        let bytes = sent.as_bytes();
        let cut = at.index(bytes.len() + 1);
        let boundary = text_boundary(&bytes[..cut]);
        prop_assert!(sent.is_char_boundary(boundary) && cut - boundary < 4);
    }

    #[test]
    fn no_bytes_panic(stored in proptest::collection::vec(any::<u8>(), 0..60)) {
        for kind in [DataKind::Text, DataKind::Json, DataKind::Base64, DataKind::Converted(encoding_rs::GB18030)] {
            _ = data(kind, &stored, AT.into());
            prop_assert!(boundary(kind, &stored) <= stored.len());
        }
        prop_assert!(text_boundary(&stored) <= stored.len());
    }
}

#[test]
fn an_event_source_is_told_when_to_come_back() {
    let response = come_back(Duration::from_millis(1500), &ProtocolError::NotFound);
    assert_eq!(
        (response.status(), &response.headers()[CONTENT_TYPE]),
        (status::OK, &"text/event-stream".parse().expect("a value"))
    );
    let text = String::from_utf8_lossy(response.body());
    // A comment, and no event: the page sees only that it is not connected.
    assert!(text.starts_with("retry:1500\n:") && text.lines().count() == 2 && text.ends_with('\n'), "{text:?}");
}
