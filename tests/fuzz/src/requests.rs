//! Heads of requests, resume tokens, and bodies in JSON.

use std::collections::HashSet;

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use bytes::Bytes;
use http::{HeaderMap, HeaderName, HeaderValue, Method, Uri};
use serde_json::Value;
use serde_json::value::RawValue;
use ursula_common::verb::Op;
use ursula_common::work::{self, Meter};
use ursula_common::{AttributePatch, Attributes, BucketName, Millis, StreamKey, json};
use ursula_protocol::follow::{FollowPosition, Origin};
use ursula_protocol::sse::DataKind;
use ursula_protocol::{self as protocol, Cors, Filter, JsonCheck, Request};
use xxhash_rust::xxh3::xxh3_64;

use crate::{Target, split_line};

/// A method, a path with a query, and a header on each further line.
pub(crate) const HEADS: Target = Target {
    name: "requests",
    parse: head,
    examples: &[
        b"GET /v1/stream/a%20b?offset=0000000000000001_0000000000000004&live=long-poll&cursor=9&limit=3&format=records",
        b"GET /shop/a?at=2030-01-02T03:04:05.678Z&live=sse&access_token=a\naccept:text/event-stream\nif-none-match:W/\"1\", *",
        b"GET /shop?live=sse&prefix=a/&stream=b&after=start\nlast-event-id:AQ\nauthorization:Bearer a",
        b"GET /shop?list&prefix=a&after=b&limit=7\norigin:https://a.example.com\nhost:[::1]:80",
        b"PUT /shop/a\ncontent-type:text/plain; charset=\"utf-8\"\nstream-ttl:60\nstream-retention-max-bytes:9\nstream-fold:f",
        b"PUT /shop/a\nstream-expires-at:2040-01-01T00:00:00+01:00\nstream-retention-max-age:5\nstream-closed:true",
        b"PUT /shop/b\nstream-forked-from:/shop/a\nstream-fork-offset:0000000000000000_0000000000000004\nstream-fork-sub-offset:1",
        b"POST /shop/a\nproducer-id:p\nproducer-epoch:1\nproducer-seq:2\nstream-seq:a\ncontent-encoding:gzip, br\ncontent-length:4",
        b"POST /shop/a\nif-match:\"0000000000000000_0000000000000004\"\ncontent-type:application/json\ntransfer-encoding:chunked",
        b"PUT /shop/a/snapshot/0000000000000000_0000000000000004\nif-none-match:*\n\
          content-digest:sha-256=:47DEQpj8HBSa+/TImW+5JCeuQeRkm5NMpJWZG3hSuFU=:",
        b"GET /shop/a?last=20&before=0000000000000000_0000000000000004&where=/a~1b/0%3E=-1.5e3&contains=%C3%9C&ignore-case=true",
        b"GET /shop?list&order=recent&where=!%22/a=b%22&after=__ds/AAAA",
        b"GET /shop?contains=a&until=2030-01-02T03:04:05Z&last=1",
        b"PUT /shop/a\nstream-attributes:{\"a\":[1,{\"b\":\"\\u00fc\"}],\"c\":null}",
        b"PATCH /shop/__ds/attributes/a\nif-match:\"0123456789abcdef\"",
b"POST /shop/__ds/erasures?matching=true&within=a/&where=%22/a=%22!=b&before=5&limit=9&after=AgE",
b"PATCH /shop\nbucket-default-ttl:60",
        b"PUT /shop/__ds/timers/a?id=%C3%BC&key=jobs@1%230\nproducer-id:p\nproducer-epoch:1",
        b"POST /shop/__ds/append?wait=100",
        b"GET /shop/a/bootstrap?format=json",
        b"GET /shop/a/snapshot?at=1900000000000",
        b"DELETE /shop/a?before=0000000000000000_0000000000000004",
        b"PATCH /shop\nbucket-public:true\nbucket-max-bytes:none\nbucket-max-requests-per-second:9",
        b"PUT /shop/__ds/folds/f?prefix=a&skip-refused=true",
        b"GET /shop/__ds/state/a?live=sse&patch=true\nlast-event-id:0000000000000000_0000000000000004",
        b"DELETE /shop/__ds/subscriptions/s/streams/a%2Fb",
        b"GET /shop/~ds/folds/table/bootstrap",
        b"OPTIONS /shop\naccess-control-request-headers:a, b",
    ],
};

fn head(input: &[u8]) -> bool {
    let (line, rest) = split_line(input);
    let Some((method, uri)) = str::from_utf8(line).ok().and_then(|line| line.split_once(' ')) else { return false };
    let (Ok(method), Ok(mut uri)) = (method.parse::<Method>(), uri.parse::<Uri>()) else { return false };
    let header = |line: &[u8]| {
        let colon = line.iter().position(|byte| *byte == b':')?;
        HeaderName::from_bytes(&line[..colon]).ok().zip(HeaderValue::from_bytes(&line[colon + 1..]).ok())
    };
    // The HTTP library refuses more.
    let headers: HeaderMap = rest.split(|byte| *byte == b'\n').filter_map(header).take(100).collect();
    drop(protocol::take_query_token(&mut uri));
    assert_eq!(protocol::take_query_token(&mut uri), Ok(None), "the token is gone");
    drop((protocol::header_token(&headers), protocol::check_host(&headers), protocol::preflight(&headers)));
    drop(Cors::parse(&["https://*.example.com".to_owned()]).map(|cors| cors.origin(&headers)));
    drop(protocol::respond::location(None, None, &uri, &headers));
    let request = match protocol::parse(&method, &uri, &headers) {
        Ok(request) => request,
        Err(rejection) => return protocol::rejection(&rejection).status().is_success(),
    };
    let is_of_client = |key: &StreamKey| key.name.kind().is_visible();
    match request {
        Request::Create(parts) => {
            assert!(is_of_client(&parts.key) && parts.source().is_none_or(is_of_client), "{parts:?}");
            drop(parts.check_lifetime(Millis(1_800_000_000_000)));
            drop(parts.store(Bytes::from_static(b"1")).map(|stored| parts.into_op(stored)));
        }
        Request::Append(parts) => assert!(is_of_client(&parts.key), "{parts:?}"),
        Request::Read(parts) => {
            assert!(is_of_client(&parts.key), "{parts:?}");
            filter(&parts.filter, br#"{"a/b":[-2e3,"\u00dc"]}"#);
        }
        Request::PatchAttributes(parts) => assert!(is_of_client(&parts.key), "{parts:?}"),
        Request::SetTimer(parts) | Request::CancelTimer(parts) | Request::RenewTimer(parts) => {
            assert!(is_of_client(&parts.key), "{parts:?}")
        }
        Request::Delete(key) | Request::ListTimers(key, _) | Request::Attributes(key) | Request::Bootstrap(key, _) => {
            assert!(is_of_client(&key), "{key}")
        }
        _ => {}
    }
    true
}

/// The content of the id of an event of many streams. The checksum is no secret, so a client can forge any content.
pub(crate) const POSITIONS: Target = Target {
    name: "positions",
    parse: position,
    examples: &[b"\0\x90\x4e\x05\x06\x07", b"\x02\x09\x08\x07\x06\x05\x03a/b\x01\x02"],
};

fn position(input: &[u8]) -> bool {
    let bucket = BucketName::default_bucket();
    let origin = Origin { cluster: None, bucket: &bucket };
    drop(FollowPosition::parse(&String::from_utf8_lossy(input), &origin, 3));
    let mut bytes = [&[1, 0, 0, 0, 0], input].concat();
    let checksum = xxh3_64(&[&[0; 16], bucket.as_str().as_bytes(), &[0], &bytes].concat()) as u32;
    bytes[1..5].copy_from_slice(&checksum.to_be_bytes());
    let Some(position) = FollowPosition::parse(&URL_SAFE_NO_PAD.encode(bytes), &origin, 3) else { return false };
    assert!(FollowPosition::parse(&position.text(&origin), &origin, 3).is_some(), "{position:?}");
    true
}

/// The body of an append to a JSON stream.
pub(crate) const JSON: Target = Target {
    name: "json",
    parse: append,
    examples: &[
        br#"[1, "a,\"]", {"b": [true, null, -1.5e+3]}, []]"#,
        " {\"\\u00fc\": \"ü\"}\r\n".as_bytes(),
        b"\"\\ud83d\\ude00\"",
    ],
};

/// The stored messages are those that another parser finds.
fn append(input: &[u8]) -> bool {
    let mut check = JsonCheck::default();
    input.chunks(7).for_each(|part| check.push(part));
    let text = String::from_utf8_lossy(input);
    assert!(!check.is_value() || serde_json::from_str::<&RawValue>(&text).is_ok(), "it is no JSON");
    std::hint::black_box((json::cut(input, 2), json::is_boundary(input, 3), json::messages(input).count()));
    for query in ["where=/b/2%3C0", "where=/*/*==[1,a]", "contains=%C3%9C&ignore-case=true"] {
        filter(&Filter::parse(Some(query)).expect("a filter"), input);
    }
    if let Ok(patch) = AttributePatch::parse(input) {
        assert_eq!(AttributePatch::parse(patch.as_str().as_bytes()).as_ref(), Ok(&patch), "the form is canonical");
        let once = Attributes::default().patched(&patch);
        assert_eq!(once.clone().and_then(|once| once.patched(&patch)), once, "a patch can be repeated");
    }

    let headers = HeaderMap::from_iter([(http::header::CONTENT_TYPE, HeaderValue::from_static("application/json"))]);
    let Ok(Request::Append(parts)) = protocol::parse(&Method::POST, &Uri::from_static("/shop/a"), &headers) else {
        panic!("an append");
    };
    let Ok(stored) = parts.store(Bytes::copy_from_slice(input)) else { return false };
    let Op::Append(append) = parts.into_op(stored).op else { panic!("an append") };
    assert_eq!(json::message_ends(&append.body).last(), Some(append.body.len()));
    assert!(json::messages(&append.body).all(|message| serde_json::from_slice::<&RawValue>(message).is_ok()));
    if let Ok(sent) = serde_json::from_slice::<Value>(input) {
        let messages: Vec<Value> =
            json::messages(&append.body).filter_map(|one| serde_json::from_slice(one).ok()).collect();
        assert_eq!(messages, sent.as_array().cloned().unwrap_or_else(|| vec![sent]));
    }
    true
}

/// The body of an append to many streams.
pub(crate) const LINES: Target = Target {
    name: "lines",
    parse: lines,
    examples: &[
        b"{\"stream\":\"a\",\"data\":[1,\"\\n\"],\"producer\":{\"id\":\"p\",\"epoch\":1,\"seq\":0}}\r\n\n{\"stream\":\"b\",\"close\":true}",
        br#"{"stream":"a/\u00fc","data":null,"if_match":"0000000000000000_0000000000000000","stream_seq":"a","create":{}}"#,
        b"{\"stream\":\"a\",\"base64\":\"/wA=\"}\n{\"stream\":\"a\",\"content_type\":\"text/plain\",\"data\":\"x\"}",
        br#"{"stream":"~ds/folds/table/bootstra","data":{},"create":{"ttl":60,"fold":"f","attributes":{"a":[1]}}}"#,
        b"\xef\xbb\xbf{\"stream\":\"a\",\"data\":1,\"create\":{\"expires_at\":\"2040-01-01T00:00:00Z\",\"retention_snapshot\":true}}",
    ],
};

/// Valid lines name streams of clients, and store whole messages of JSON.
fn lines(input: &[u8]) -> bool {
    let parsed = protocol::parse(&Method::POST, &Uri::from_static("/shop/__ds/append"), &HeaderMap::new());
    let Ok(Request::MultiAppend(parts)) = parsed else { panic!("an append to many streams") };
    let mut names = HashSet::new();
    for line in parts.lines(input).unwrap_or_default().into_iter().filter_map(|(_, line)| line.ok()) {
        let key = line.append.key.clone();
        assert!(key.name.kind().is_visible(), "{key}");
        assert!(names.insert(key.name.clone()) || line.sequence.is_some(), "{key}");
        assert!(line.create.is_none_or(|create| create.key == key && create.source().is_none()), "{key}");
        if let Op::Append(append) = line.append.into_op(line.data).op
            && append.content_type.is_some_and(|content_type| content_type.is_json())
        {
            assert!(json::messages(&append.body).all(|message| serde_json::from_slice::<&RawValue>(message).is_ok()));
        }
    }
    !names.is_empty()
}

fn filter(filter: &Filter, message: &[u8]) {
    std::hint::black_box(work::finish(filter.matches(DataKind::Json, message, &mut Meter::default())));
}
