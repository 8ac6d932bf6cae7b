//! The message about an existing stream.

use ursula_common::verb::{ForkFrom, ForkLink, Retention};
use ursula_common::{Offset, StreamId, StreamKey};

use super::*;

fn key(name: &str) -> StreamKey {
    StreamKey::parse("logs", name).expect("a key")
}

fn create() -> Create {
    Create {
        key: key("a"),
        content_type: Some(ContentType::parse("text/plain")),
        lifetime: Lifetime::Forever,
        retention: Retention::default(),
        closed: false,
        body: bytes::Bytes::new(),
        fork: None,
        numbered: true,
        trimmed_bytes: 0,
        attributes: None,
    }
}

fn found() -> StreamInfo {
    StreamInfo {
        id: StreamId(1),
        content_type: ContentType::parse("Text/Plain; charset=utf-8"),
        tail: Offset(9),
        ..crate::respond::tests::info(Lifetime::Forever, false)
    }
}

fn message(create: &Create, found: Option<&StreamInfo>) -> String {
    let response =
        stream_exists(&Error::StreamExists { tail: Offset(9).into(), closed: false }, create, found).response();
    assert_eq!(
        (response.status().as_u16(), &response.headers()["stream-next-offset"]),
        (409, &crate::response::offset(Offset(9).into()))
    );
    let body: serde_json::Value = serde_json::from_slice(response.body()).expect("JSON");
    assert_eq!(body["error"]["code"], "stream_exists");
    body["error"]["message"].as_str().expect("a text").to_owned()
}

#[test]
fn names_each_different_setting_with_both_values() {
    let json = StreamInfo { content_type: ContentType::parse("application/json"), ..found() };
    let ends = |text: &str| Lifetime::ExpiresAt { text: text.into(), at: Default::default() };
    let retention = Retention { max_age: Some(60), snapshot: true, ..Retention::default() };
    let link = ForkLink {
        source: key("s"),
        source_id: StreamId(2),
        anchor: Offset(4),
        sub_offset: 0,
        at: Offset(4),
        depth: 1,
    };
    let fork = StreamInfo { fork: Some(link), lifetime: Lifetime::Ttl(5), ..found() };
    let from = Box::new(ForkFrom { source: key("s"), offset: Some(Offset(5)), sub_offset: 0 });
    let table = [
        (create(), json, "Content-Type is application/json there and text/plain in this request"),
        (create(), StreamInfo { closed: true, ..found() }, "Stream-Closed is true there and false in this request"),
        (
            Create { lifetime: Lifetime::Ttl(60), ..create() },
            StreamInfo { lifetime: ends("2100-01-31T12:00:00Z"), ..found() },
            "Stream-TTL is none there and 60 in this request, Stream-Expires-At is 2100-01-31T12:00:00Z there and none in this request",
        ),
        (
            Create { retention, ..create() },
            found(),
            "Stream-Retention-Max-Age is none there and 60 in this request, Stream-Retention-Snapshot is false there and true in this request",
        ),
        (
            create(),
            StreamInfo { retention: Retention { max_snapshots: Some(24), ..Retention::default() }, ..found() },
            "Stream-Retention-Max-Snapshots is 24 there and 1 in this request",
        ),
        (
            Create { fork: Some(from), content_type: None, ..create() },
            fork.clone(),
            "Stream-Fork-Offset is 0000000000000000_0000000000000004 there and 0000000000000000_0000000000000005 in this request",
        ),
        (
            create(),
            fork,
            "Stream-Forked-From is logs/s there and none in this request, Stream-TTL is 5 there and none in this request",
        ),
    ];
    for (create, found, expected) in table {
        let told = message(&create, Some(&found));
        assert!(told.ends_with(&format!(": {expected}")), "{told}");
    }
    // The stream was changed or deleted meanwhile.
    for found in [None, Some(&found())] {
        assert!(message(&create(), found).contains("send the same settings"));
    }
}
