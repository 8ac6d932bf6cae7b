//! Complete, split and malformed frames, and the errors in responses.

use super::*;

const DELIVERY: &[u8] = b"MSG a.b 2 $JS.ACK.s.c.1.42.7.1766188800.3 4\r\na\r\nb\r\n";
const NO_RESPONDERS: &[u8] = b"HMSG inbox 1 16 16\r\nNATS/1.0 503\r\n\r\n\r\n";

fn message(input: &[u8]) -> Message<'_> {
    match Frame::parse(input) {
        Ok(Some((Frame::Message(message), _))) => message,
        other => panic!("{other:?}"),
    }
}

#[test]
fn a_frame_is_complete_only_with_its_last_byte() {
    for frame in [DELIVERY, NO_RESPONDERS, b"MSG a 1  0\r\n\r\n", b"PING\r\n", b"INFO {}\r\n", b"-ERR 'Stale'\r\n"] {
        for cut in 0..frame.len() {
            assert_eq!(Frame::parse(&frame[..cut]), Ok(None), "{} cut at {cut}", frame.escape_ascii());
        }
        let followed = [frame, b"PONG\r\n"].concat();
        assert_eq!(Frame::parse(&followed).expect("valid").expect("complete").1, frame.len());
    }
}

#[test]
fn a_delivery_has_its_position() {
    let delivery = message(DELIVERY);
    assert_eq!((delivery.subscription, delivery.payload), (&b"2"[..], &b"a\r\nb"[..]));
    assert_eq!(delivery.position(), Some((42, 3)));
    assert_eq!(message(NO_RESPONDERS).position(), None);
}

#[test]
fn refuses_malformed_frames() {
    for frame in ["HTTP/1.1 400\r\n", "\r\n", "MSG\r\n", "MSG a 1\r\n", "MSG a 1 1\r\nabc\r\n", "HMSG a 1 2 1\r\nx\r\n"]
    {
        assert!(Frame::parse(frame.as_bytes()).is_err(), "{frame}");
    }
}

#[test]
fn only_a_stored_message_is_acknowledged() {
    let check = |payload: &str| {
        let frame = format!("MSG inbox 1 {}\r\n{payload}\r\n", payload.len());
        message(frame.as_bytes()).acknowledgement()
    };
    check(r#"{"stream":"s", "seq":1}"#).expect("stored");
    check(r#"{"seq":1,"stream":"s"}"#).expect("stored");
    for refusal in [
        check(r#"{"error":{"code":503,"description":"full"},"stream":"s","seq":0}"#),
        check(r#"{"stream":"s","seq":0,"error":{"code":503}}"#),
        message(NO_RESPONDERS).acknowledgement(),
    ] {
        assert!(matches!(refusal, Err(Error::Refused { code, .. }) if code == "503"));
    }
    assert!(check("").is_err() && check("{}").is_err());
}
