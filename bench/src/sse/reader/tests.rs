//! The formats of events, and the check of their order.

use super::*;
use crate::args::ServerArgs;

#[test]
fn events_carry_their_number_and_time() {
    let sent = Duration::from_micros(123_456_789);
    for bytes in [EVENT_BYTES_MIN, 256, 5000] {
        let event = event(42, sent, bytes);
        assert_eq!(event.len(), bytes);
        assert_eq!(parse_event(&event), Some((42, sent)));
    }
    assert_eq!(parse_event(b"short"), None);
    assert_eq!(parse_event(&[b'x'; 256]), None);
}

#[test]
fn parses_control_events() {
    let parse = |control: &str| parse_control(control.as_bytes());
    assert_eq!(parse(r#"{"streamNextOffset":"0_7","upToDate":true}"#), Some(("0_7".to_owned(), true)));
    assert_eq!(parse(r#"{"streamNextOffset":"0_7"}"#), Some(("0_7".to_owned(), false)));
    assert_eq!(parse(r#"{"upToDate":true}"#), None);
    assert_eq!(parse("not json"), None);
}

/// Delivers events with these numbers; returns how many were in order and how many were not.
async fn deliver(numbers: &[u64]) -> (u64, u64) {
    let args = ServerArgs {
        url: "http://127.0.0.1:1".to_owned(),
        root: "/v1/stream".to_owned(),
        create_bucket: false,
        ca: None,
        token: None,
        server_pid: Vec::new(),
    };
    let target = Target::prepare(&args).await.expect("nothing is sent");
    let mut reader = Reader::new(Arc::new(Run::new(Endpoint::Http(target), 1, 64, Live::Sse)), 0);
    for number in numbers {
        reader.deliver(&event(*number, Duration::ZERO, 64), Instant::now());
    }
    (reader.run.delivered.load(Ordering::Relaxed), reader.run.misplaced.load(Ordering::Relaxed))
}

#[tokio::test]
async fn notices_lost_repeated_and_misplaced_events() {
    assert_eq!(deliver(&[0, 1, 2, 3]).await, (4, 0));
    assert_eq!(deliver(&[0, 1, 1, 2]).await, (3, 1), "twice");
    assert_eq!(deliver(&[0, 2, 3]).await, (2, 1), "lost: one event less than was sent");
    assert_eq!(deliver(&[1, 0, 2]).await, (1, 2), "out of order");
}
