//! Requests that follow many streams.

use http::{HeaderMap, HeaderValue};

use super::*;
use crate::headers::ACCEPT;

const EVENTS: &str = "text/event-stream";

fn parse(query: &str, last: Option<&str>, accept: &str) -> Result<FollowParts, ProtocolError> {
    let bucket = BucketName::parse("logs").expect("a name");
    let mut headers = HeaderMap::from_iter([(ACCEPT, HeaderValue::from_str(accept).expect("a value"))]);
    headers.extend(last.map(|last| (LAST_EVENT_ID, HeaderValue::from_str(last).expect("a value"))));
    FollowParts::parse(&Method::GET, bucket, Some(query), &headers)
}

fn selected(query: &str) -> Vec<(String, bool)> {
    let parts = parse(query, None, "*/*").expect(query);
    parts.selection.parts().iter().map(|part| (part.text.clone(), part.is_name)).collect()
}

#[test]
fn selects_prefixes_and_names() {
    let part = |text: &str, is_name| (text.to_owned(), is_name);
    assert_eq!(selected("live=sse"), [part("", false)]);
    assert_eq!(selected("live=sse&prefix=agent%2F"), [part("agent/", false)]);
    assert_eq!(
        selected("live=sse&prefix=a&prefix=b&stream=a/1&stream=%C3%A9"),
        [part("a", false), part("b", false), part("é", true)]
    );
    assert!(parse("live=sse&stream=a&stream=b", None, "*/*").expect("two names").is_by_name());
    assert!(!parse("live=sse&stream=a&prefix=b", None, "*/*").expect("a prefix").is_by_name());
}

#[test]
fn begins_now_unless_the_client_says_otherwise() {
    let from = |query: &str, last| parse(query, last, EVENTS).map(|parts| (parts.from, parts.reconnect));
    let event = |id: &str| FollowFrom::Event(id.to_owned());
    assert_eq!(from("live=sse", None), Ok((FollowFrom::Now, Reconnect::No)));
    assert_eq!(from("live=sse&after=start", None), Ok((FollowFrom::Start, Reconnect::No)));
    assert_eq!(from("live=sse&after=abc", None), Ok((event("abc"), Reconnect::No)));
    assert_eq!(
        from("live=sse&at=1700000000000", None),
        Ok((FollowFrom::Time(Millis(1_700_000_000_000)), Reconnect::No))
    );
    // A browser repeats its URL.
    assert_eq!(from("live=sse&after=start", Some("xyz")), Ok((event("xyz"), Reconnect::EventSourceClient)));
    assert_eq!(from("live=sse&lastEventId=xyz", None), Ok((event("xyz"), Reconnect::EventSourceClient)));
    assert_eq!(from("live=sse", Some("end")), Ok((FollowFrom::Now, Reconnect::AfterEnd { is_polyfill: false })));
    let fetched = parse("live=sse", Some("xyz"), "*/*").map(|parts| parts.reconnect);
    assert_eq!(fetched, Ok(Reconnect::FetchClient));
}

#[test]
fn refuses_what_has_no_meaning_for_many_streams() {
    for (query, name) in [
        ("live=long-poll", "live"),
        ("live=", "live"),
        ("live=sse&after=start&at=0", "after"),
        ("live=sse&after=a&after=b", "after"),
        ("live=sse&at=yesterday", "at"),
        ("live=sse&limit=5", "limit"),
        ("live=sse&offset=now", "offset"),
    ] {
        let refused = parse(query, None, "*/*").expect_err(query);
        assert!(
            matches!(refused, ProtocolError::InvalidQuery { name: found, .. } if found == name),
            "{query}: {refused:?}"
        );
    }
    for name in ["", "a//b", "..", "__ds/x"] {
        assert!(
            matches!(parse(&format!("live=sse&stream={name}"), None, "*/*"), Err(ProtocolError::Name(_))),
            "{name}"
        );
    }
    let many = |count: usize| format!("live=sse{}", (0..count).map(|i| format!("&stream={i}")).collect::<String>());
    assert_eq!(selected(&many(SELECTED_MAX)).len(), SELECTED_MAX);
    assert!(parse(&many(SELECTED_MAX + 1), None, "*/*").is_err());
}

#[test]
fn a_post_selects_the_streams_of_its_body() {
    let select = |query: &str, body: &str| {
        let bucket = BucketName::parse("logs").expect("a name");
        let mut parts = FollowParts::parse(&Method::POST, bucket, Some(query), &HeaderMap::new())?;
        parts.select_from(body.as_bytes()).map(|()| parts.selection)
    };
    let of_get = |query| parse(query, None, "*/*").map(|parts| parts.selection);

    assert_eq!(select("live=sse", "stream=a%2Fb&stream=c+d\r\n"), of_get("live=sse&stream=a/b&stream=c%20d"));
    assert_eq!(select("live=sse&prefix=x", "stream=a"), of_get("live=sse&prefix=x&stream=a"));

    for wrong in ["", r#"{"stream":["a"]}"#, "stream=a&after=start", "stream=a&streams=b", &"stream=a&".repeat(4097)] {
        assert!(
            matches!(select("live=sse", wrong), Err(ProtocolError::InvalidQuery { name: "stream", .. })),
            "{wrong}"
        );
    }
}
