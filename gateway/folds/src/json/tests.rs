//! Tests of the parts of JSON.

use super::*;

#[test]
fn finds_what_a_pointer_names() {
    let event = r#" {"a": {"b\"": [10, {"c": 1.50}, "]"], "e/f": null}, "": true, "ä ö": "x"} "#;
    let cases = [
        ("/a/b%22/0", Some("10")),
        ("/a/b%22/1/c", Some("1.50")),
        ("/a/b%22/2", Some(r#""]""#)),
        ("/a/b%22/3", None),
        ("/a/b%22/01", None),
        ("/a/b%22/-", None),
        ("/a/e~1f", Some("null")),
        ("/a/e~1f/g", None),
        ("/", Some("true")),
        ("/ä%20ö", Some(r#""x""#)),
        ("/c", None),
    ];
    for (pointer, expected) in cases {
        assert_eq!(Pointer::parse(pointer).expect(pointer).find(event), expected, "{pointer}");
    }
    assert_eq!(Pointer::parse("").expect("the whole value").find(" [1] "), Some("[1]"));
    assert_eq!(Pointer::parse("/0").expect("an index").find("[]"), None);
}

#[test]
fn pointers_keep_their_meaning_as_text() {
    for text in ["", "/", "/a/0", "/a~1b~0/c%20d", "/%C3%A4"] {
        assert_eq!(Pointer::parse(text).expect(text).to_string(), text);
    }
    for text in ["a", "/a~", "/~2", "/%", "/%g0", "/%ff"] {
        assert!(Pointer::parse(text).is_err(), "{text}");
    }
}

#[test]
fn other_input_gives_no_panic() {
    let pointer = Pointer::parse("/a/0/b").expect("a pointer");
    for text in [
        "",
        "{",
        "[",
        "\"",
        "\"\\",
        "{\"",
        "{\"a",
        "{\"a\"",
        "{\"a\":",
        "{\"a\":[",
        "{\"a\":[{\"b\\",
        "}",
        "]",
        ",",
        "{,,,",
    ] {
        let _ = pointer.find(text);
        let mut scanner = Scanner::new(text);
        let _ = (scanner.name(), scanner.has_element(), scanner.value(), scanner.value(), wtf8(text));
    }
}

#[test]
fn strings_are_written_as_json() {
    let controls: String = ('\0'..='\u{7f}').collect();
    for text in ["", "plain", "ä한👋", "a\"b\\c", &controls] {
        let mut json = Vec::new();
        write_wtf8(text.as_bytes(), &mut json);
        let json = String::from_utf8(json).expect("text");
        assert_eq!(json, serde_json::Value::from(text).to_string());
        assert_eq!(wtf8(&json).as_deref(), Some(text.as_bytes()), "{json}");
    }
}

#[test]
fn halves_of_surrogate_pairs_are_kept() {
    for (json, expected) in [
        (r#""\uD83D\uDC4B\/""#, r#""👋/""#),
        (r#""a\uD83D""#, r#""a\ud83d""#),
        (r#""\udc4b\ud83d\ud83d\udc4b\ud83d\u0041""#, r#""\udc4b\ud83d👋\ud83dA""#),
    ] {
        let mut written = Vec::new();
        write_wtf8(&wtf8(json).expect(json), &mut written);
        assert_eq!(str::from_utf8(&written), Ok(expected));
    }
}

#[test]
fn a_pointer_takes_the_last_of_equal_names() {
    let event = r#"{"a": {"b": 1, "c": 2}, "\u0061": {"b": 3, "b": 4}}"#;
    assert_eq!(Pointer::parse("/a/b").expect("a pointer").find(event), Some("4"));
    assert_eq!(Pointer::parse("/a/c").expect("a pointer").find(event), None);
}
