//! Replies as responses.

use std::vec;

use bytes::Bytes;
use http::{HeaderMap, HeaderValue, Response, Uri};
use ursula_common::verb::{
    Ack, Appended, BucketLimits, BucketSettings, Created, Lifetime, ReadFrom, Retention, SnapshotInfo, StreamInfo,
};
use ursula_common::{BucketName, Check, ContentType, GroupId, Lineage, Millis, Offset, StreamId, StreamName};

use super::*;
use crate::headers::{ACCESS_CONTROL_EXPOSE_HEADERS, ETAG, HOST, ORIGIN, STREAM_NEXT_OFFSET, VARY};
use crate::{Context, Format, IfNoneMatch, response, status};

const NOW: Millis = Millis(0);
pub(crate) const AT: &str = "0000000000000000_0000000000000042";
const CORS: [&str; 4] = [
    "access-control-allow-origin",
    "access-control-expose-headers",
    "cross-origin-resource-policy",
    "x-content-type-options",
];

/// The status, and the headers that other responses do not have, as lines ordered by name.
pub(crate) fn lines<B>(response: &Response<B>) -> (u16, Vec<String>) {
    let headers = response.headers();
    CORS.iter().for_each(|name| assert!(headers.contains_key(*name), "{name}"));
    let own = headers.iter().filter(|(name, _)| !CORS.contains(&name.as_str()));
    let mut own: Vec<_> = own.map(|(n, v)| format!("{n}: {}", v.to_str().expect("ASCII"))).collect();
    own.sort();
    (response.status().as_u16(), own)
}

/// The headers of a request from a browser.
fn of_a_page() -> HeaderMap {
    HeaderMap::from_iter([(ORIGIN, HeaderValue::from_static("https://example.com"))])
}

pub(crate) fn head_of_page() -> PageHead {
    PageHead {
        group: GroupId(1),
        stream: StreamId(2),
        content_type: ContentType::parse("text/plain"),
        format: Format::Content,
        has_raw_bytes: false,
        from: ReadFrom::Start,
        start: Offset(0),
        next: Offset(42),
        up_to_date: false,
        closed: false,
        earliest: Offset(0),
        lifetime: Lifetime::Forever,
        retention: Retention::default(),
        is_continued: false,
        cursor: None,
        lineage: Lineage::default(),
    }
}

pub(crate) fn if_none_match(tag: &'static str) -> IfNoneMatch {
    IfNoneMatch::from_headers(&HeaderMap::from_iter([(http::header::IF_NONE_MATCH, HeaderValue::from_static(tag))]))
}

#[test]
fn renders_creates() {
    let reply = |new, closed| Created {
        new,
        tail: Offset(42),
        closed,
        content_type: ContentType::parse("text/plain"),
        check: Check::NONE,
    };
    let location = Some(HeaderValue::from_static("http://h/v1/stream/a"));
    let new = lines(&created(&reply(true, true), location.clone()));
    let headers = ["content-type: text/plain", "location: http://h/v1/stream/a", "stream-closed: true"];
    assert_eq!(new, (201, [&headers.map(String::from)[..], &[format!("stream-next-offset: {AT}")]].concat()));
    let old = lines(&created(&reply(false, false), location));
    assert_eq!(old, (200, vec!["content-type: text/plain".into(), format!("stream-next-offset: {AT}")]));
}

#[test]
fn renders_absolute_locations() {
    let locate = |base, scheme, uri: &str, host: Option<&'static str>| {
        let host = host.map(|host| (HOST, HeaderValue::from_static(host)));
        let location = location(base, scheme, &uri.parse().expect("a URI"), &HeaderMap::from_iter(host));
        String::from_utf8(location.expect("a location").as_bytes().to_vec()).expect("UTF-8")
    };
    assert_eq!(locate(None, None, "/v1/stream/a%2Fb?x=y", Some("h:4437")), "http://h:4437/v1/stream/a%2Fb");
    assert_eq!(locate(None, None, "https://h2.example/logs/a", None), "https://h2.example/logs/a");
    assert_eq!(locate(None, None, "/logs/a", None), "/logs/a");
    assert_eq!(locate(None, None, "/logs/a", Some("")), "/logs/a");
    assert_eq!(locate(None, None, "/logs/café", None), "/logs/café");
    assert_eq!(locate(None, Some("https"), "/logs/a", Some("h")), "https://h/logs/a");
    assert_eq!(locate(None, Some("https"), "http://h2.example/logs/a", None), "https://h2.example/logs/a");
    assert_eq!(
        locate(Some("https://s.example/base/"), Some("http"), "/logs/a", Some("h")),
        "https://s.example/base/logs/a"
    );
}

#[test]
fn renders_appends() {
    let reply = Appended { tail: Offset(42), closed: false, duplicate: false, producer: None, check: Check::NONE };
    assert_eq!(
        lines(&appended(&reply, Context::default(), &of_a_page())),
        (204, vec![format!("stream-next-offset: {AT}")])
    );
    let reply = Appended { closed: true, producer: Some((3, 9)), ..reply };
    let headers = ["producer-epoch: 3", "producer-seq: 9", "stream-closed: true"].map(String::from);
    let headers = [&headers[..], &[format!("stream-next-offset: {AT}")]].concat();
    assert_eq!(lines(&appended(&reply, Context::default(), &of_a_page())), (200, headers.clone()));
    assert_eq!(
        lines(&appended(&Appended { duplicate: true, ..reply }, Context::default(), &of_a_page())),
        (204, headers)
    );

    let mut expected = appended(&reply, Context::default(), &of_a_page()).headers().clone();
    expected.remove(ACCESS_CONTROL_EXPOSE_HEADERS);
    assert_eq!(*appended(&reply, Context::default(), &HeaderMap::new()).headers(), expected);
}

pub(crate) fn info(lifetime: Lifetime, closed: bool) -> StreamInfo {
    StreamInfo {
        id: StreamId(1),
        content_type: ContentType::parse("text/plain"),
        earliest: Offset(0),
        retention: Retention::default(),
        tail: Offset(42),
        closed,
        lifetime,
        snapshot: None,
        fork: None,
        offloaded: None,
        former: Vec::new(),
        created: Default::default(),
        appended: Default::default(),
        timers: 0,
        attributes: None,
        lineage: Lineage::default(),
    }
}

#[test]
fn renders_metadata() {
    let head = |info: &StreamInfo| head(info, GroupId(1), &Uri::from_static("/a?offset=now"), &HeaderMap::new());
    let expected = |more: &[&str]| {
        let mut all = vec!["cache-control: no-store".into(), "content-type: text/plain".into()];
        all.extend(more.iter().map(|line| (*line).to_owned()));
        all.push(format!("stream-next-offset: {AT}"));
        all.sort();
        (200, all)
    };
    assert_eq!(lines(&head(&info(Lifetime::Forever, false))), expected(&[]));
    assert_eq!(lines(&head(&info(Lifetime::Ttl(60), true))), expected(&["stream-closed: true", "stream-ttl: 60"]));
    let text = "2030-01-31T13:00:00+01:00";
    let expires = Lifetime::ExpiresAt { text: text.into(), at: Millis(1) };
    assert_eq!(lines(&head(&info(expires, false))), expected(&["stream-expires-at: 2030-01-31T13:00:00+01:00"]));
    let retention = Retention { max_age: Some(60), max_bytes: Some(100), snapshot: true, max_snapshots: Some(24) };
    let digest = [7; 32];
    let content_type = ContentType::default();
    let snapshot = SnapshotInfo { at: Offset(9), upload: 1, content_type, bytes: 5, digest };
    let snapshot = Some(Box::new(snapshot));
    let kept = StreamInfo { retention, earliest: Offset(7), snapshot, ..info(Lifetime::Forever, false) };
    let lines_of_kept = [
        "stream-earliest-offset: 0000000000000000_0000000000000007",
        "stream-retention-max-age: 60",
        "stream-retention-max-bytes: 100",
        "stream-retention-max-snapshots: 24",
        "stream-retention-snapshot: true",
        "stream-snapshot-offset: 0000000000000000_0000000000000009",
    ];
    assert_eq!(lines(&head(&kept)), expected(&lines_of_kept));
}

#[test]
fn metadata_has_the_tag_of_a_read() {
    let (whole, tail) = (Some("\"1.1:0:42\""), Some("\"1.1:42:42\""));
    let table = [
        ("/a", whole),
        ("/a?offset=-1", whole),
        ("/a?offset=0000000000000000_0000000000000042", tail),
        ("/a?offset=now", None),
        ("/a?offset=soon", None),
        ("/a?at=0", None),
        ("/a?limit=1", None),
        ("/a?format=records", None),
    ];
    for (url, tag) in table {
        let (info, url) = (info(Lifetime::Forever, false), Uri::from_static(url));
        let ask = |sent: &HeaderMap| {
            let response = head(&info, GroupId(1), &url, sent);
            assert_eq!(response.headers()[STREAM_NEXT_OFFSET], AT);
            (response.status().as_u16(), response.headers().get(ETAG).cloned())
        };
        let tag = tag.map(HeaderValue::from_static);
        assert_eq!(ask(&HeaderMap::new()), (200, tag.clone()), "{url}");
        let sent = |value| HeaderMap::from_iter([(http::header::IF_NONE_MATCH, HeaderValue::from_static(value))]);
        assert_eq!(ask(&sent("\"1.1:0:41\"")), (200, tag.clone()), "{url}: something was appended");
        assert_eq!(ask(&sent("*")), (if tag.is_some() { 304 } else { 200 }, tag), "{url}");
    }
}

#[test]
fn a_trimmed_stream_has_its_earliest_offset() {
    let line = "stream-earliest-offset: 0000000000000001_0000000000000007";
    let at = Offset(Offset::first_of(1).0 + 7);
    assert_eq!(lines(&trimmed(at.into())), (204, vec![line.into()]));
    let response = page(&PageHead { earliest: at, ..head_of_page() }, &IfNoneMatch::default(), NOW, &[]);
    assert!(lines(&response).1.contains(&line.to_owned()));
    let response = page(&PageHead { earliest: at.first(), ..head_of_page() }, &IfNoneMatch::default(), NOW, &[]);
    assert!(!response.headers().contains_key("stream-earliest-offset"), "it has all that it ever had");
}

#[test]
fn renders_a_page_before_the_tail() {
    let response = page(&head_of_page(), &IfNoneMatch::default(), NOW, &[Bytes::from_static(b"abc")]);
    let expected = [
        "cache-control: no-cache",
        "content-type: text/plain",
        "etag: \"1.2:0:42\"",
        "stream-next-offset: 0000000000000000_0000000000000042",
        "vary: accept-encoding",
    ];
    assert_eq!(lines(&response), (200, expected.map(String::from).into()));
    assert_eq!(response.body(), &["abc"]);
}

#[test]
fn renders_the_last_page_of_a_closed_stream() {
    let head = PageHead { up_to_date: true, closed: true, cursor: Some(17), ..head_of_page() };
    let response = page(&head, &IfNoneMatch::default(), NOW, &[]);
    let expected = [
        "cache-control: no-cache",
        "content-type: text/plain",
        "etag: \"1.2:0:42:c\"",
        "stream-closed: true",
        "stream-cursor: 17",
        "stream-next-offset: 0000000000000000_0000000000000042",
        "stream-up-to-date: true",
        "vary: accept-encoding",
    ];
    assert_eq!(lines(&response), (200, expected.map(String::from).into()));
}

#[test]
fn reads_from_now_are_not_cached() {
    let content_type = ContentType::parse("application/json");
    let head = PageHead { from: ReadFrom::Now, up_to_date: true, content_type, ..head_of_page() };
    let response = page(&head, &if_none_match("*"), NOW, &[]);
    let expected = [
        "cache-control: no-store",
        "content-type: application/json",
        "stream-next-offset: 0000000000000000_0000000000000042",
        "stream-up-to-date: true",
        "vary: accept-encoding",
    ];
    assert_eq!(lines(&response), (200, expected.map(String::from).into()));
    assert_eq!(response.body(), &["[", "]"]);
}

#[test]
fn records_have_a_type_and_a_tag_of_their_own() {
    let head = PageHead { format: Format::Records, ..head_of_page() };
    let response = page_head(&head, &if_none_match("\"1.2:0:42\""), NOW);
    let expected = [
        "cache-control: no-cache",
        "content-type: application/x-ndjson",
        "etag: W/\"1.2:0:42:r\"",
        "stream-next-offset: 0000000000000000_0000000000000042",
        "vary: accept-encoding",
    ];
    assert_eq!(lines(&response), (200, expected.map(String::from).into()));
    assert!(response.into_body(), "the body is needed");
    assert!(!page_head(&head, &if_none_match("W/\"1.2:0:42:r\""), NOW).into_body());
}

#[test]
fn returns_304_for_a_known_tag() {
    let stored = [Bytes::from_static(b"abc")];
    let response = page(&head_of_page(), &if_none_match("\"1.2:0:42\""), NOW, &stored);
    assert_eq!((response.status().as_u16(), response.body().len()), (304, 0));
    assert_eq!(response.headers()[ETAG], "\"1.2:0:42\"");
    assert_eq!(response.headers()[VARY], "accept-encoding");
    let closed = PageHead { closed: true, ..head_of_page() };
    assert_eq!(page(&closed, &if_none_match("\"1.2:0:42\""), NOW, &stored).status().as_u16(), 200);
}

#[test]
fn renders_a_long_poll_without_data() {
    let expected = |closed: &[&str]| {
        let mut all = vec!["cache-control: no-store".to_owned()];
        all.extend(closed.iter().map(|line| (*line).to_owned()));
        all.extend(["stream-cursor: 17".into(), format!("stream-next-offset: {AT}"), "stream-up-to-date: true".into()]);
        (204, all)
    };
    assert_eq!(lines(&no_new_data(Offset(42).into(), 17, false)), expected(&[]));
    assert_eq!(lines(&no_new_data(Offset(42).into(), 17, true)), expected(&["stream-closed: true"]));
}

#[test]
fn renders_buckets_and_probes() {
    let logs = BucketName::parse("logs").expect("a bucket name");
    let names = ["a", "b/\"c\""].map(|name| StreamName::parse(name).expect("a stream name"));
    let table = [
        (bucket_created(&logs, BucketSettings::default(), true, None), 201, r#"{"bucket":"logs","ack":"quorum"}"#),
        (bucket_created(&logs, BucketSettings::default(), false, None), 200, r#"{"bucket":"logs","ack":"quorum"}"#),
        (bucket(&logs, BucketSettings::new(Ack::Offloaded)), 200, r#"{"bucket":"logs","ack":"offloaded"}"#),
        (list(&logs, &[], false), 200, r#"{"bucket":"logs","streams":[]}"#),
        (list(&logs, &names, false), 200, r#"{"bucket":"logs","streams":[{"name":"a"},{"name":"b/\"c\""}]}"#),
        (list(&logs, &names[..1], true), 200, r#"{"bucket":"logs","streams":[{"name":"a"}],"next":"a"}"#),
        (health(), 200, r#"{"status":"ok"}"#),
        (ready(Readiness::Ready), 200, r#"{"status":"ready"}"#),
        (ready(Readiness::Starting), 503, r#"{"status":"starting"}"#),
        (ready(Readiness::Disconnected), 503, r#"{"status":"disconnected"}"#),
        (ready(Readiness::Stopping), 503, r#"{"status":"stopping"}"#),
    ];
    for (response, status, body) in table {
        // HEAD has no body, so a header has the setting, too.
        let ack = body.split_once(r#""ack":""#).map(|(_, ack)| format!("bucket-ack: {}", ack.trim_end_matches("\"}")));
        let mut expected: Vec<String> = ack.into_iter().collect();
        expected.extend(["cache-control: no-store".into(), "content-type: application/json".into()]);
        assert_eq!(lines(&response), (status, expected));
        assert_eq!(response.body(), body);
    }
    assert_eq!(lines(&deleted()), (204, vec![]));
}

#[test]
fn renders_the_settings_of_a_bucket() {
    let limits = BucketLimits {
        streams: Some(0),
        bytes: Some(300),
        requests_per_second: Some(5),
        bytes_per_second: Some(6),
        readers: Some(7),
    };
    let settings = BucketSettings { ack: Ack::Quorum, is_public: true, limits, keep_deleted: None, default_ttl: None };
    let response = bucket(&BucketName::parse("logs").expect("a bucket name"), settings);
    let headers = [
        "bucket-ack: quorum",
        "bucket-max-bytes-per-second: 6",
        "bucket-max-bytes: 300",
        "bucket-max-readers: 7",
        "bucket-max-requests-per-second: 5",
        "bucket-max-streams: 0",
        "bucket-public: true",
        "cache-control: no-store",
        "content-type: application/json",
    ];
    assert_eq!(lines(&response), (200, headers.map(str::to_owned).into()));
    let body = r#"{"bucket":"logs","ack":"quorum","public":true,"max_streams":0,"max_bytes":300,"max_requests_per_second":5,"max_bytes_per_second":6,"max_readers":7}"#;
    assert_eq!(response.body(), body);
}

#[test]
fn exposes_all_headers_of_the_protocol_to_browsers() {
    let of_bucket = bucket(&BucketName::parse("logs").expect("a bucket name"), BucketSettings::default());
    let mut found = response::new(status::OK, ()).headers().clone();
    add_history(&mut found, &info(Lifetime::Forever, false), |_| true);
    has_more(&mut found, true);
    let sent = HeaderMap::from_iter([(crate::headers::STREAM_ATTRIBUTES, HeaderValue::from_static("{}"))]);
    crate::attributes::confirm(&sent, true, &mut found);
    let of_search = crate::search::response(crate::list::QueryId(0), None, 0);
    let all = [&found, of_bucket.headers(), of_search.headers()]
        .map(|headers| headers[ACCESS_CONTROL_EXPOSE_HEADERS].to_str().expect("ASCII").to_owned());
    let exposed: Vec<&str> = all.iter().flat_map(|exposed| exposed.split(", ")).collect();
    let own = ["bucket-", "producer-", "stream-"];
    let own = crate::headers::RESPONSE.iter().filter(|name| own.iter().any(|start| name.starts_with(start)));
    let standard = ["content-encoding", "content-type", "etag", "location", "retry-after", "vary"];
    own.chain(&standard).for_each(|name| assert!(exposed.contains(name), "{name}"));
}
