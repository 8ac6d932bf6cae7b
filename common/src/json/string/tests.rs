//! Escapes of strings.

use super::*;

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
