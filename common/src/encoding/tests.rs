//! Files of editors are decoded, wherever they are split.

use super::*;

fn utf16(text: &str, to_bytes: fn(u16) -> [u8; 2]) -> Vec<u8> {
    text.encode_utf16().flat_map(to_bytes).collect()
}

/// Decodes in parts of `size` bytes, up to the first error.
fn decoded(bytes: &[u8], size: usize) -> (String, Option<NotText>) {
    let (mut decoder, mut text) = (Decoder::default(), String::new());
    for part in bytes.chunks(size).chain([&b""[..]]) {
        let (more, error) = decoder.decode(part, part.is_empty());
        text += &more;
        if error.is_some() {
            return (text, error);
        }
    }
    (text, None)
}

#[test]
fn follows_a_mark_wherever_the_text_is_split() {
    let text = "{\"a\": 1}\r\n\"ü😀\"\r\n";
    let marked = format!("\u{feff}{text}");

    for form in [text.into(), marked.clone().into(), utf16(&marked, u16::to_le_bytes), utf16(&marked, u16::to_be_bytes)]
    {
        for size in 1..=form.len() {
            assert_eq!(decoded(&form, size), (text.to_owned(), None), "{form:x?} in parts of {size}");
        }
        assert_eq!(decode(&form).as_deref(), Ok(text));
    }
}

#[test]
fn names_the_first_line_that_is_no_text() {
    let unmarked = utf16("ab", u16::to_le_bytes);
    for (bytes, before, line, encoding) in [
        (&b"a\ncaf\xe9\nb"[..], "a\ncaf", 2, "UTF-8"),
        (b"a\n\xc3", "a\n", 2, "UTF-8"),
        (&unmarked, "a", 1, "UTF-8"),
        (b"\x1f\x8b\x08", "\x1f", 1, "UTF-8"),
        (b"\xff\xfea", "", 1, "UTF-16LE"),
        (b"\xff\xfe\0\0a\0\0\0", "", 1, "UTF-16LE"),
    ] {
        for size in 1..=bytes.len() {
            assert_eq!(decoded(bytes, size), (before.to_owned(), Some(NotText { line, encoding })), "{bytes:x?}");
        }
    }
}

#[test]
fn takes_a_named_encoding_with_its_nulls() {
    let mut named = Decoder::named("windows-1252").expect("an encoding");
    assert_eq!(named.decode(b"caf\xe9\0", true), ("café\0".to_owned(), None));
    assert!(Decoder::named("windows-1").is_none());
}

#[test]
fn a_whole_file_gets_line_feeds_for_carriage_returns() {
    assert_eq!(decode(b"a\rb\r\r").as_deref(), Ok("a\nb\n\n"));
}
