//! Arrays of messages on lines.

use super::sink::lines_of;

#[test]
fn prints_messages_unchanged_on_one_line_each() {
    let lines = lines_of(b"[ {\"a\" : 1.0e5},\n\"\\n\" ,[1,\r\n2]]").expect("an array");
    assert_eq!(String::from_utf8_lossy(&lines), "{\"a\" : 1.0e5}\n\"\\n\"\n[1,  2]\n");
    assert_eq!(lines_of(b"[]").expect("an array"), b"");
    assert!(lines_of(b"{}").is_err() && lines_of(b"[1").is_err());
}
