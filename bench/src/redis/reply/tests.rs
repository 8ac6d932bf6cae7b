//! Complete, split and malformed replies.

use super::*;

const READ: &[u8] = b"*1\r\n*2\r\n$1\r\nk\r\n*2\r\n\
    *2\r\n$3\r\n1-0\r\n*2\r\n$1\r\nd\r\n$4\r\na\r\nb\r\n*2\r\n$3\r\n1-1\r\n*2\r\n$1\r\nd\r\n$0\r\n\r\n";

#[test]
fn a_reply_is_complete_only_with_its_last_byte() {
    for reply in
        [READ, b"+PONG\r\n", b":7\r\n", b"-OOM no room\r\n", b"$3\r\n1-0\r\n", b"$-1\r\n", b"*-1\r\n", b"*0\r\n"]
    {
        for cut in 0..reply.len() {
            assert_eq!(reply_length(&reply[..cut]), Ok(None), "{} cut at {cut}", reply.escape_ascii());
        }
        assert_eq!(reply_length(&[reply, b"+next\r\n"].concat()), Ok(Some(reply.len())));
    }
}

#[test]
fn finds_the_entries_of_a_read() {
    assert_eq!(entries(READ).collect::<Vec<_>>(), [(&b"1-0"[..], &b"a\r\nb"[..]), (b"1-1", b"")]);
    assert_eq!(entries(b"*-1\r\n").count(), 0);
}

#[test]
fn refuses_malformed_replies() {
    for reply in ["HTTP/1.1 400\r\n", "\r\n", "$x\r\n", "$-2\r\n", "*99999999999999999999\r\n", "$1\r\nabc\r\n"] {
        assert!(reply_length(reply.as_bytes()).is_err(), "{reply}");
    }
}
