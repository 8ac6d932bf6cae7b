//! Files of editors are decoded, wherever they are split.

use super::*;

fn utf16(text: &str, to_bytes: fn(u16) -> [u8; 2]) -> Vec<u8> {
    text.encode_utf16().flat_map(to_bytes).collect()
}

/// Decodes in parts of `size` bytes.
fn decoded(bytes: &[u8], size: usize) -> Result<Vec<u8>, Malformed> {
    let (mut decoder, mut text) = (Decoder::default(), Vec::new());
    for part in bytes.chunks(size) {
        text.extend_from_slice(&decoder.decode(part, false)?);
    }
    text.extend_from_slice(&decoder.decode(b"", true)?);
    Ok(text)
}

#[test]
fn decodes_utf16_and_marks_wherever_the_text_is_split() {
    let text = "{\"a\": 1}\r\n\"ü😀\"\r\n";
    let forms = [
        text.as_bytes().to_vec(),
        [b"\xef\xbb\xbf", text.as_bytes()].concat(),
        utf16(text, u16::to_le_bytes),
        utf16(text, u16::to_be_bytes),
        [b"\xff\xfe".to_vec(), utf16(text, u16::to_le_bytes)].concat(),
        [b"\xfe\xff".to_vec(), utf16(text, u16::to_be_bytes)].concat(),
    ];
    for form in &forms {
        for size in 1..=form.len() {
            assert_eq!(decoded(form, size).as_deref(), Ok(text.as_bytes()), "{form:x?} in parts of {size}");
        }
        assert_eq!(decode(form).as_deref(), Ok(text));
    }
    for whole in ["", "a", "ab", "\u{ef}", "é\n"] {
        assert_eq!(decode(whole.as_bytes()).as_deref(), Ok(whole));
    }
}

#[test]
fn passes_text_without_a_mark_unchanged() {
    for bytes in [&b"caf\xe9\n"[..], b"\xef\xbbx", b"\0\0\0\0", b"\x1f\x8b\x08\0"] {
        assert_eq!(decoded(bytes, 1).as_deref(), Ok(bytes));
    }
    assert_eq!(decode(b"a\ncaf\xe9\n"), Err(Malformed::Unknown { line: 2 }));
    let mut named = Decoder::named("windows-1252").expect("an encoding");
    assert_eq!(named.decode(b"caf\xe9", true).as_deref(), Ok("café".as_bytes()));
    assert!(Decoder::named("windows-1").is_none());
}

#[test]
fn refuses_text_that_contradicts_its_mark() {
    assert_eq!(decode(b"\xff\xfea"), Err(Malformed::In("UTF-16LE")));
    assert_eq!(decode(b"\xff\xfe\0\0a\0\0\0"), Err(Malformed::Utf32));
}

#[test]
fn a_whole_file_gets_line_feeds_for_carriage_returns() {
    assert_eq!(decode(b"a\rb\r\nc\r\r").as_deref(), Ok("a\nb\r\nc\n\n"));
    assert_eq!(decode(b"a\rcaf\xe9\r"), Err(Malformed::Unknown { line: 2 }));
}

#[test]
fn names_the_format_of_a_packed_file() {
    let tar = [&[b'a'; 100][..], &[0; 157], b"ustar"].concat();
    for (bytes, format) in
        [(&b"\x1f\x8b\x08"[..], "gzip"), (b"PK\x03\x04", "zip"), (b"BZh91AY&SY", "bzip2"), (&tar, "tar")]
    {
        assert_eq!(decode(bytes), Err(Malformed::Packed(format)));
    }
    assert_eq!(packing(b"BZh9 is text"), None);
}
