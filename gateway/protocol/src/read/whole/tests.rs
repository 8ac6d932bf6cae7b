//! The pages of a response form one body.

use super::*;

#[test]
fn parts_make_one_array() {
    let json = ContentType::parse("application/json");
    let text = ContentType::parse("text/plain");
    let table: [&[&str]; 4] = [&["1,"], &["1,", "[2,3],"], &["1,", "\"a,\",", "{},"], &[""]];
    for parts in table {
        let stored = parts.concat();
        let sent = |content_type| -> Vec<u8> {
            let parts = parts.iter().enumerate().map(|(at, bytes)| {
                let place = Part { is_first: at == 0, is_last: at + 1 == parts.len() };
                part(content_type, vec![Bytes::from_static(bytes.as_bytes())], place).concat()
            });
            parts.collect::<Vec<_>>().concat()
        };
        assert_eq!(sent(&text), stored.as_bytes());
        let array = format!("[{}]", stored.strip_suffix(',').unwrap_or_default());
        assert_eq!(sent(&json), array.as_bytes());
        assert_eq!(response_bytes(&json, stored.len() as u64), array.len() as u64);
        assert_eq!(response_bytes(&text, stored.len() as u64), stored.len() as u64);
    }
}
