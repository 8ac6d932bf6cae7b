//! The last messages, filters, searches, lists with details, and attributes.

use super::row::{Request, Row, ask, row};
use super::world::{BUCKET, BYTES, ELSEWHERE, JSON, JSON_BYTES, MISSING, TEXT, offset};

const ATTRIBUTES: &str = "/v1/stream/__ds/attributes/bad/json";

pub(crate) fn rows() -> Vec<Row> {
    let get = |path: &str, query: &str| ask("GET", format!("{path}?{query}"));
    let invalid = |path: &str, query: &str| row(format!("{path}?{query:.60}"), get(path, query), 400, "invalid_query");
    let long = "a".repeat(1025);
    let filters = [
        format!("contains={long}"),
        format!("where=/{long}"),
        "where=/a&".repeat(17),
        "where=/a&contains=a&".repeat(9),
    ];
    let filters = filters.iter().map(String::as_str).chain(FILTERS);
    let mut rows: Vec<Row> = READS.map(|query| invalid(JSON, &query.replace("OFFSET", &offset(0)))).into();
    rows.extend(filters.flat_map(|query| {
        [invalid(JSON, query), invalid(BUCKET, query), invalid(BUCKET, &format!("live=sse&{query}"))]
    }));
    rows.extend(OF_BUCKETS.map(|query| invalid(BUCKET, query)));
    for end in ["last=1&before", "until", "contains=a&until", "offset=-1&live=sse&until"] {
        let ending = |what: &str, path, at: &str, status, code| {
            row(format!("{end} {what}"), get(path, &format!("{end}={at}")), status, code)
        };
        rows.extend([
            ending("within a message", JSON, &offset(5), 400, "offset_invalid"),
            ending("within a binary record", BYTES, &offset(2), 400, "offset_invalid"),
            ending("beyond the tail", JSON, &offset(JSON_BYTES + 1), 400, "offset_invalid"),
            ending("of another stream", JSON, ELSEWHERE, 410, "offset_gone"),
            ending("of a missing stream", MISSING, &offset(0), 404, "stream_not_found"),
        ]);
    }
    for live in ["", "&offset=-1&live=long-poll", "&offset=-1&live=sse", "&last=1"] {
        rows.push(row(format!("a condition on text{live}"), get(TEXT, &format!("where=/a{live}")), 400, "not_json"));
    }
    let (deep, large) = (format!("{}1{}", "{\"a\":".repeat(17), "}".repeat(17)), |bytes| {
        format!("{{\"a\":\"{}\"}}", "x".repeat(bytes))
    });
    for (what, text, code) in [
        ("no JSON", "{a}", "invalid_attributes"),
        ("an array", "[]", "invalid_attributes"),
        ("null", "null", "invalid_attributes"),
        ("empty", "", "invalid_attributes"),
        ("too deep", &deep, "invalid_attributes"),
        ("too large", &large(4089), "attributes_too_large"),
        ("far too large", &large(17_000), "invalid_attributes"),
    ] {
        rows.push(row(format!("a patch that is {what}"), patch().body(text), 400, code));
        rows.push(row(
            format!("attributes that are {what}"),
            ask("PUT", MISSING).with(format!("Stream-Attributes: {text}")),
            400,
            code,
        ));
    }
    let conditional = |line: &str| patch().with(line).body("{\"a\":1}");
    rows.extend([
        row(
            "attributes in Latin-1",
            ask("PUT", MISSING).with(b"Stream-Attributes: {\"a\":\"\xe9\"}"),
            400,
            "invalid_attributes",
        ),
        row(
            "attributes twice",
            ask("PUT", MISSING).with("Stream-Attributes: {}").with("Stream-Attributes: {}"),
            400,
            "repeated_header",
        ),
        row("a patch of other attributes", conditional("If-Match: \"0000000000000000\""), 412, "attributes_mismatch"),
        row("a patch with a tag without quotes", conditional("If-Match: 0000000000000000"), 400, "invalid_header"),
        row("a patch with If-None-Match", conditional("If-None-Match: *"), 400, "invalid_header"),
        row(
            "a patch of a missing stream",
            ask("PATCH", format!("{ATTRIBUTES}-missing")).body("{}"),
            404,
            "stream_not_found",
        ),
        row("attributes of a snapshot", ask("GET", format!("{ATTRIBUTES}/snapshot")), 400, "invalid_name"),
        row("PUT attributes", ask("PUT", ATTRIBUTES), 405, "method_not_allowed")
            .telling("allow", "GET, HEAD, PATCH, OPTIONS"),
    ]);
    rows
}

fn patch() -> Request {
    ask("PATCH", ATTRIBUTES)
}

const READS: [&str; 17] = [
    "last=0",
    "last=-1",
    "last=",
    "last=all",
    "last=100001",
    "last=99999999999999999999999999",
    "last=1&last=2",
    "last=1&offset=-1",
    "last=1&at=0",
    "last=1&limit=1",
    "before=OFFSET",
    "last=1&before=now",
    "last=1&before=OFFSET&until=OFFSET",
    "last=1&before=OFFSET&live=sse",
    "until=yesterday",
    "until=1_2",
    "offset=-1&live=sse&until=2200-01-31T12:00:00Z",
];

const FILTERS: [&str; 14] = [
    "where=",
    "where=type%3Da",
    "where=/a~2",
    "where=/a==1",
    "where=/a==[1",
    "contains=a&join=text",
    "contains=a&join=/a&join=/b",
    "where=/a+=+1",
    "where=/a=%22b",
    "where=/%FF",
    "contains=",
    "contains=%FF",
    "contains=a&ignore-case=yes",
    "where=/a&ignore-case=true",
];

const OF_BUCKETS: [&str; 25] = [
    "list&order=size",
    "list&order=recent&order=name",
    "list&order=recent&delimiter=/",
    "list&delimiter=-",
    "list&where=a",
    "list&contains=a&delimiter=/",
    "list&at=soon",
    "list&having=/a",
    "having=/a",
    "contains=a&having=a",
    "where=/a&join=/text",
    "live=sse&contains=a&join=deltas",
    "list&order=recent&after=held",
    "list&order=recent&after=__ds/AAAA",
    "list&after=__ds/AAAA",
    "order=recent",
    "last=1",
    "contains=a&after=held",
    "contains=a&limit=0",
    "contains=a&limit=100001",
    "contains=a&last=0",
    "contains=a&until=soon",
    "contains=a&offset=-1",
    "live=sse&last=1",
    "live=sse&attributes=yes",
];
