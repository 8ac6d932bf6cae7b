//! What pointers name.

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
fn a_pointer_takes_the_last_of_equal_names() {
    let event = r#"{"a": {"b": 1, "c": 2}, "\u0061": {"b": 3, "b": 4}}"#;
    assert_eq!(Pointer::parse("/a/b").expect("a pointer").find(event), Some("4"));
    assert_eq!(Pointer::parse("/a/c").expect("a pointer").find(event), None);
}
