//! Parsing of read requests.

use http::HeaderValue;
use ursula_common::{Millis, Offset};

use super::*;

const OFFSET: &str = "0000000000000000_0000000000000042";
const AT: ReadFrom = ReadFrom::At(Offset(42));

fn parse(query: &str, headers: &HeaderMap) -> Result<ReadParts, ProtocolError> {
    let key = StreamKey::parse("logs", "a").expect("a valid key");
    ReadParts::parse(key, Some(query), headers)
}

#[test]
fn parses_offset_and_live() {
    let table = [
        ("", ReadFrom::Start, Live::No, None),
        ("offset=-1", ReadFrom::Start, Live::No, None),
        ("offset=now", ReadFrom::Now, Live::No, None),
        ("offset=0000000000000000_0000000000000042", AT, Live::No, None),
        ("offset=0000000000000000%5F0000000000000042", AT, Live::No, None),
        ("%6Fffset=now", ReadFrom::Now, Live::No, None),
        ("foo=bar&&offset=now&baz", ReadFrom::Now, Live::No, None),
        ("offset=-1&live=long-poll&cursor=17", ReadFrom::Start, Live::LongPoll, Some(17)),
        ("cursor=x&live=sse&offset=now", ReadFrom::Now, Live::Sse, None),
    ];
    for (query, from, live, cursor) in table {
        let parts = parse(query, &HeaderMap::new()).expect(query);
        assert_eq!((parts.from, parts.live, parts.cursor), (from, live, cursor), "{query}");
    }
}

#[test]
fn refuses_invalid_parameters() {
    let bad = [
        "offset",
        "offset=",
        "offset=a&offset=b",
        "offset=-1&offset=-1",
        "offset=0,1",
        "offset=0 1",
        "offset=0+1",
        "offset=-1%00",
        "offset=-1%0A",
        "offset=now%0D%0A",
        "offset=..%2F",
        "offset=NOW",
        "offset=-2",
        "offset=%",
        "offset=%FF",
        "offset=9999999999999999_9999999999999999",
        "offset=%2B0000000000000000_000000000000042",
    ];
    for query in bad {
        let refused = parse(query, &HeaderMap::new()).expect_err(query);
        assert!(matches!(refused, ProtocolError::InvalidQuery { name: "offset", .. }), "{query}");
    }
    let modes = ["longpoll", "true", "", "SSE", "websocket"].map(|mode| format!("offset=now&live={mode}"));
    for query in ["live=sse", "live=long-poll", "cursor=1&live=sse"].into_iter().chain(modes.iter().map(|mode| &**mode))
    {
        let refused = parse(query, &HeaderMap::new()).expect_err(query);
        assert!(matches!(refused, ProtocolError::InvalidQuery { name: "live", .. }), "{query}");
    }
}

#[test]
fn parses_a_time() {
    let from = |query: &str| parse(query, &HeaderMap::new()).map(|parts| (parts.from, parts.live));
    let noon = ReadFrom::Time(Millis(1_766_404_800_000));
    assert_eq!(from("at=1766404800000"), Ok((noon, Live::No)));
    assert_eq!(from("at=2025-12-22T12:00:00Z&live=sse"), Ok((noon, Live::Sse)));
    assert_eq!(from("live=long-poll&at=2025-12-22T14:00:00+02:00"), Ok((noon, Live::LongPoll)), "+ means a space");
    assert_eq!(from("at=2025-12-22T14%3A00%3A00%2B02%3A00"), Ok((noon, Live::No)));
    for query in ["at=", "at", "at=now", "at=1&at=1", "offset=-1&at=1"] {
        assert!(matches!(from(query), Err(ProtocolError::InvalidQuery { name: "at", .. })), "{query}");
    }
    assert!(matches!(from("at=1&offset=-1"), Err(ProtocolError::InvalidQuery { name: "offset", .. })));
    // A browser that reconnects repeats its first URL.
    let headers = HeaderMap::from_iter([(LAST_EVENT_ID, HeaderValue::from_static(OFFSET))]);
    assert_eq!(from_headers("at=1766404800000&live=sse", &headers), AT);
}

fn from_headers(query: &str, headers: &HeaderMap) -> ReadFrom {
    parse(query, headers).expect("valid").from
}

#[test]
fn parses_the_limit() {
    let limit = |query: &str| parse(query, &HeaderMap::new()).map(|parts| parts.limit);
    assert_eq!(limit("offset=-1"), Ok(None));
    assert_eq!(limit("offset=-1&limit=1"), Ok(Some(1)));
    assert_eq!(limit("limit=18446744073709551615"), Ok(Some(u64::MAX)));
    assert_eq!(limit("offset=-1&live=sse&limit=9"), Ok(Some(9)));
    assert_eq!(limit("offset=-1&live=long-poll&limit=0009"), Ok(Some(9)));
    let bad = ["=", "=0", "=x", "=-1", "=1.5", "=%2B1", "=1e3", "=18446744073709551616", "=1&limit=1", "=1&limit=2"];
    for value in bad {
        let refused = limit(&format!("offset=-1&limit{value}"));
        assert!(matches!(refused, Err(ProtocolError::InvalidQuery { name: "limit", .. })), "{value}");
    }
}

#[test]
fn parses_the_format() {
    let format = |query: &str| parse(query, &HeaderMap::new()).map(|parts| parts.format);
    assert_eq!(format("offset=-1"), Ok(Format::Content));
    for query in ["format=records", "format=records&format=records", "live=sse&offset=now&format=%72ecords"] {
        assert_eq!(format(query), Ok(Format::Records), "{query}");
    }
    for query in ["format=", "format", "format=Records", "format=json", "format=records&format=content"] {
        assert!(matches!(format(query), Err(ProtocolError::InvalidQuery { name: "format", .. })), "{query}");
    }
}

#[test]
fn continues_after_the_last_event_of_a_browser() {
    let mut headers = HeaderMap::new();
    headers.insert(LAST_EVENT_ID, HeaderValue::from_static(OFFSET));
    assert_eq!(parse("offset=-1&live=sse", &headers).expect("valid").from, AT);
    assert_eq!(parse("offset=-1&live=long-poll", &headers).expect("valid").from, ReadFrom::Start);
    assert_eq!(parse("offset=-1", &headers).expect("valid").from, ReadFrom::Start);
    headers.insert(LAST_EVENT_ID, HeaderValue::from_static(""));
    assert_eq!(parse("offset=now&live=sse", &headers).expect("valid").from, ReadFrom::Now);
    headers.insert(LAST_EVENT_ID, HeaderValue::from_static("17"));
    assert!(parse("offset=-1&live=sse", &headers).is_err());
}

#[test]
fn continues_after_the_last_event_of_a_polyfill() {
    let none = HeaderMap::new();
    for name in ["lastEventId", "Last-Event-ID", "Last-Event-Id", "lastEventID", "evs_last_event_id"] {
        let from =
            |id: &str, headers| parse(&format!("offset=-1&live=sse&{name}={id}"), headers).map(|parts| parts.from);
        assert_eq!(from(OFFSET, &none), Ok(AT), "{name}");
        assert_eq!(from("", &none), Ok(ReadFrom::Start), "{name}: nothing was seen");
        assert!(matches!(from("17", &none), Err(ProtocolError::InvalidQuery { name: "lastEventId", .. })), "{name}");
        // A program may set the parameter, and the browser adds the header when it reconnects.
        let newer = HeaderMap::from_iter([(LAST_EVENT_ID, HeaderValue::from_static(OFFSET))]);
        assert_eq!(from("0000000000000000_0000000000000007", &newer), Ok(AT), "{name}");
    }
    assert_eq!(parse(&format!("offset=-1&lastEventId={OFFSET}"), &none).expect("valid").from, ReadFrom::Start);
}

#[test]
fn recognises_an_event_source() {
    let reconnect = |id: &'static str, accept: Option<&'static str>| {
        let accept = accept.map(|types| (ACCEPT, HeaderValue::from_static(types)));
        let id = Some((LAST_EVENT_ID, HeaderValue::from_static(id)));
        let headers = HeaderMap::from_iter(accept.into_iter().chain(id));
        parse("offset=-1&live=sse", &headers).expect("valid").reconnect
    };
    assert_eq!(reconnect("", Some("text/event-stream")), Reconnect::No);
    assert_eq!(reconnect(OFFSET, None), Reconnect::FetchClient);
    assert_eq!(reconnect(OFFSET, Some("*/*")), Reconnect::FetchClient);
    assert_eq!(reconnect(OFFSET, Some("text/html, text/event-stream;q=0.9")), Reconnect::EventSourceClient);
    assert_eq!(reconnect("end", None), Reconnect::AfterEnd { is_polyfill: false });
    let in_query = parse("offset=-1&live=sse&lastEventId=end", &HeaderMap::new()).expect("valid");
    assert_eq!(in_query.reconnect, Reconnect::AfterEnd { is_polyfill: true });
}

#[test]
fn waits_for_a_missing_stream_only_with_sse() {
    let waits = |query| parse(query, &HeaderMap::new()).map(|parts| parts.waits_for_stream);
    assert_eq!(waits("offset=-1&live=sse"), Ok(false));
    assert_eq!(waits("offset=-1&live=sse&missing=wait"), Ok(true));
    for query in ["offset=-1&live=sse&missing=", "missing=wait", "offset=-1&live=long-poll&missing=wait"] {
        assert!(matches!(waits(query), Err(ProtocolError::InvalidQuery { name: "missing", .. })), "{query}");
    }
}
