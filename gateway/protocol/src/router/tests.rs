//! Parsing of methods, routes and listings. No input panics.

use bytes::Bytes;
use http::{HeaderName, HeaderValue};
use proptest::prelude::*;
use ursula_common::limits::LIST_ITEMS_MAX;
use ursula_common::verb::{Ack, BucketChange, ReadFrom};
use ursula_common::{Check, Offset};

use super::*;
use crate::Live;

fn ask(method: &str, uri: &str) -> Result<Request, ProtocolError> {
    let method = Method::from_bytes(method.as_bytes()).expect("a method");
    parse(&method, &uri.parse().expect("a URI"), &HeaderMap::new())
}

fn bucket() -> BucketName {
    BucketName::parse("logs").expect("a bucket name")
}

fn new_bucket() -> CreateBucketParts {
    CreateBucketParts { bucket: bucket(), ack: Ack::Quorum, settings: BucketChange::default() }
}

fn key() -> StreamKey {
    StreamKey::parse("logs", "a").expect("a valid key")
}

#[test]
fn parses_each_method_of_each_route() {
    let table = [
        ("GET", "/health", Request::Health),
        ("HEAD", "/health", Request::Health),
        ("GET", "/ready?x", Request::Ready),
        ("PUT", "/logs", Request::CreateBucket(new_bucket())),
        ("GET", "/logs", Request::DescribeBucket(bucket())),
        ("HEAD", "/logs", Request::DescribeBucket(bucket())),
        ("DELETE", "/logs", Request::DeleteBucket(bucket())),
        ("HEAD", "/logs/a", Request::Head(key())),
        ("DELETE", "/logs/a", Request::Delete(key())),
        ("OPTIONS", "/", Request::Preflight),
        ("OPTIONS", "*", Request::Preflight),
        ("OPTIONS", "/logs/%zz", Request::Preflight),
        ("OPTIONS", "/v1/stream/__ds/x", Request::Preflight),
    ];
    for (method, uri, expected) in table {
        assert_eq!(ask(method, uri), Ok(expected), "{method} {uri}");
    }
    assert!(matches!(ask("PUT", "/logs/a"), Ok(Request::Create(parts)) if parts.key == key()));
    assert!(matches!(ask("POST", "/logs/a"), Ok(Request::Append(parts)) if parts.key == key()));
    let at = Offset(42);
    let snapshot = format!("/logs/a/snapshot/{at}");
    assert!(
        matches!(ask("PUT", &snapshot), Ok(Request::PublishSnapshot(parts)) if parts.key == key() && parts.at == at.into())
    );
    assert!(matches!(ask("DELETE", &snapshot), Ok(Request::RemoveSnapshot(remove, _)) if remove.key == key()));
    let read = |wanted| SnapshotParts { key: key(), wanted, if_none_match: Default::default() };
    for (uri, wanted) in [(&*snapshot, WantedSnapshot::At(at.into())), ("/logs/a/snapshot", WantedSnapshot::Newest)] {
        assert_eq!(ask("GET", uri), Ok(Request::ReadSnapshot(read(wanted))));
        assert_eq!(ask("HEAD", uri), Ok(Request::HeadSnapshot(read(wanted))));
    }
    assert_eq!(ask("GET", "/logs/a/bootstrap"), Ok(Request::Bootstrap(key(), BootstrapForm::Multipart)));
    let Ok(Request::Read(read)) = ask("GET", "/logs/a?live=sse&offset=now") else { panic!("a read") };
    assert_eq!((read.key, read.from, read.live), (key(), ReadFrom::Now, Live::Sse));
}

#[test]
fn refuses_unsupported_methods() {
    let (read, bucket) = ("GET, HEAD, OPTIONS", "GET, HEAD, PUT, POST, PATCH, DELETE, OPTIONS");
    let snapshot = "GET, HEAD, PUT, DELETE, OPTIONS";
    let stream = "GET, HEAD, PUT, POST, DELETE, OPTIONS";
    let table = [
        ("POST", "/health", read),
        ("DELETE", "/ready", read),
        ("TRACE", "/logs", bucket),
        ("PATCH", "/logs/a", stream),
        ("get", "/logs/a", stream),
        ("TRACE", "/v1/stream/a", stream),
        ("POST", "/logs/a/snapshot/0000000000000000_0000000000000042", snapshot),
        ("POST", "/logs/a/snapshot", read),
        ("DELETE", "/logs/a/snapshot", read),
        ("POST", "/logs/a/bootstrap", read),
    ];
    for (method, uri, allow) in table {
        assert_eq!(ask(method, uri), Err(ProtocolError::Method { allow }), "{method} {uri}");
    }
    assert_eq!(ask("GET", "/"), Err(ProtocolError::NotFound));
    assert!(matches!(ask("POST", "/logs"), Err(ProtocolError::InvalidQuery { name: "live", .. })));
    for path in ["/logs/a/snapshot", "/logs/a/snapshot/x", "/logs/a/bootstrap"] {
        assert_eq!(ask("PUT", path), Err(ProtocolError::SnapshotPath), "{path}");
    }
}

#[test]
fn a_patch_changes_a_bucket() {
    let headers = HeaderMap::from_iter([(headers::BUCKET_PUBLIC, HeaderValue::from_static("true"))]);
    let change = BucketChange { is_public: Some(true), ..BucketChange::default() };
    let patch = parse(&Method::PATCH, &Uri::from_static("/logs"), &headers);
    assert_eq!(patch, Ok(Request::ChangeBucket(bucket(), change)));
    assert_eq!(ask("PATCH", "/logs"), Err(ProtocolError::NoSetting));
}

#[test]
fn parses_listings() {
    let list = |prefix: &str, after: Option<&str>, limit| {
        Request::List(ListParts { bucket: bucket(), prefix: prefix.into(), after: after.map(Into::into), limit })
    };
    let table = [
        ("list", list("", None, LIST_ITEMS_MAX)),
        ("list=", list("", None, LIST_ITEMS_MAX)),
        ("list&prefix=a%2Fb+c&after=%C3%A4&limit=10&x=y", list("a/b c", Some("\u{e4}"), 10)),
        ("limit=1&list", list("", None, 1)),
        ("list&limit=1001", list("", None, LIST_ITEMS_MAX)),
        ("list&limit=18446744073709551615", list("", None, LIST_ITEMS_MAX)),
        ("x=y", Request::DescribeBucket(bucket())),
    ];
    for (query, expected) in table {
        assert_eq!(ask("GET", &format!("/logs?{query}")), Ok(expected), "{query}");
    }
    for limit in ["", "0", "-1", "x", "1.0", "99999999999999999999"] {
        let refused = ask("GET", &format!("/logs?list&limit={limit}")).expect_err(limit);
        assert!(matches!(refused, ProtocolError::InvalidQuery { name: "limit", .. }), "{limit}");
    }
}

/// Every header that any verb reads.
const KNOWN: [&str; 23] = [
    "bucket-max-bytes",
    "bucket-public",
    "content-digest",
    "content-length",
    "content-range",
    "content-type",
    "if-match",
    "if-none-match",
    "last-event-id",
    "producer-epoch",
    "producer-id",
    "producer-seq",
    "repr-digest",
    "stream-closed",
    "stream-expected-offset",
    "stream-expires-at",
    "stream-fork-offset",
    "stream-fork-sub-offset",
    "stream-forked-from",
    "stream-retention-snapshot",
    "stream-seq",
    "stream-ttl",
    "host",
];

fn any_headers() -> impl Strategy<Value = HeaderMap> {
    let likely = prop_oneof![
        Just("0"),
        Just("true"),
        Just("application/json"),
        Just("0000000000000000_0000000000000001"),
        Just("/logs/a"),
        Just("\"0000000000000000_0000000000000001\""),
        Just("2030-01-31T12:00:00Z"),
    ];
    let value =
        prop_oneof![likely.prop_map(|text| text.as_bytes().to_vec()), prop::collection::vec(any::<u8>(), 0..40)];
    prop::collection::vec((prop::sample::select(&KNOWN[..]), value), 0..8).prop_map(|pairs| {
        let valid = |bytes: Vec<u8>| HeaderValue::from_bytes(&bytes).ok();
        let name = HeaderName::from_static;
        let pairs = pairs.into_iter().filter_map(|(known, bytes)| Some((name(known), valid(bytes)?)));
        let mut headers = HeaderMap::new();
        pairs.for_each(|(name, value)| _ = headers.append(name, value));
        headers
    })
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(2000))]

    #[test]
    fn nothing_panics(
        method in prop::sample::select(&["GET", "HEAD", "PUT", "POST", "DELETE", "OPTIONS", "PATCH"][..]),
        path in prop_oneof![
            Just(b"logs/a".to_vec()),
            Just(b"logs/a/snapshot/0000000000000000_0000000000000001".to_vec()),
            Just(b"logs/__ds/subscriptions/a".to_vec()),
            prop::collection::vec(any::<u8>(), 0..30),
        ],
        query in prop::collection::vec(any::<u8>(), 0..30),
        headers in any_headers(),
        body in prop::collection::vec(any::<u8>(), 0..30),
    ) {
        let text = [b"/", path.as_slice(), b"?offset=", query.as_slice()].concat();
        let Ok(uri) = Uri::try_from(text) else { return Ok(()) };
        let method = Method::from_bytes(method.as_bytes()).expect("a method");
        match parse(&method, &uri, &headers) {
            Ok(Request::Append(parts)) => _ = parts.store(Bytes::from(body)).map(|stored| parts.into_op(stored)),
            Ok(Request::Create(parts)) => _ = parts.store(Bytes::from(body)).map(|stored| parts.into_op(stored)),
            Ok(Request::PublishSnapshot(parts)) => _ = parts.into_op(1, body.len() as u64, [0; 32]),
            Ok(_) => {}
            Err(rejection) => prop_assert!(crate::rejection(&rejection).status().is_client_error()),
        }
        _ = crate::respond::location(None, None, &uri, &headers);
    }
}

#[test]
fn a_delete_with_an_offset_is_a_trim() {
    let parse = |query: &str| {
        let uri = format!("/logs/a{query}").parse().expect("a path");
        super::parse(&Method::DELETE, &uri, &HeaderMap::new())
    };
    let at = Offset(Offset::first_of(3).0 + 12);
    let trim = Request::Trim(Trim { key: key(), to: at, cut: None }, Check::NONE);
    assert_eq!(parse("?before=0000000000000003_0000000000000012"), Ok(trim.clone()));
    assert_eq!(parse("?before=0000000000000003%5F0000000000000012"), Ok(trim));
    assert_eq!(parse("?"), Ok(Request::Delete(key())));
    let offset = "0000000000000003_0000000000000012";
    let twice = format!("?before={offset}&before={offset}");
    // An invalid `before` never deletes the stream.
    for wrong in ["?before", "?before=", "?before=-1", "?before=now", "?before=12", "?x=1", &twice] {
        assert!(matches!(parse(wrong), Err(ProtocolError::InvalidQuery { name: "before", .. })), "{wrong}");
    }
}

#[test]
fn refuses_unsupported_conditions_and_ranges() {
    let ask = |method: &str, name: &'static str, value: &'static str| {
        let headers = HeaderMap::from_iter([(HeaderName::from_static(name), HeaderValue::from_static(value))]);
        let method = Method::from_bytes(method.as_bytes()).expect("a method");
        parse(&method, &Uri::from_static("/logs/a"), &headers).map(drop)
    };
    let refused = [
        ("POST", "if-none-match", "*"),
        ("POST", "content-range", "bytes 0-1/2"),
        ("PUT", "content-range", "bytes 0-1/2"),
        ("PUT", "if-none-match", "*"),
        ("GET", "if-match", "\"x\""),
        ("HEAD", "if-match", "\"x\""),
    ];
    for (method, name, value) in refused {
        let refused = ask(method, name, value).expect_err(name);
        assert!(
            matches!(&refused, ProtocolError::InvalidHeader { name: told, .. } if told == name),
            "{method} {refused:?}"
        );
    }
    // Headers that caches, browsers and libraries send automatically.
    let ignored = [
        ("GET", "if-match", "*"),
        ("GET", "if-none-match", "\"x\""),
        ("GET", "if-modified-since", "Tue, 22 Dec 2026 01:00:00 GMT"),
        ("POST", "if-unmodified-since", "Tue, 22 Dec 2026 01:00:00 GMT"),
        ("GET", "range", "bytes=0-1"),
        ("POST", "content-encoding", "gzip"),
        ("GET", "content-encoding", "unknown"),
    ];
    for (method, name, value) in ignored {
        assert_eq!(ask(method, name, value), Ok(()), "{method} {name}");
    }
}

#[test]
fn the_mount_follows_and_lists_the_default_bucket() {
    let ask = |method: Method, target: &str| parse(&method, &target.parse().expect("a URI"), &HeaderMap::new());
    for mount in ["/v1/stream", "/v1/stream/"] {
        for query in ["?live=sse&prefix=a/&after=start", "?list&prefix=a/"] {
            let expected = ask(Method::GET, &format!("/default{query}")).expect("a request");
            assert_eq!(ask(Method::GET, &format!("{mount}{query}")), Ok(expected));
        }
        for (method, query) in [(Method::GET, ""), (Method::DELETE, "?live=sse"), (Method::PUT, "?list")] {
            assert!(matches!(ask(method, &format!("{mount}{query}")), Err(ProtocolError::Name(_))));
        }
    }
}
