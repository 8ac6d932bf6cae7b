//! Requests that together reach every part of `docs/openapi.yaml`, in an order in which each finds what it needs.

mod folds;
mod retention;
mod timers;

use std::fmt;

use serde_json::Value;

pub(super) struct Request {
    /// The `operationId`.
    pub(super) operation: &'static str,
    pub(super) url: String,
    pub(super) headers: Vec<(String, String)>,
    pub(super) body: String,
    /// The expected one.
    pub(super) status: u16,
}

impl Request {
    fn with(mut self, header: &str) -> Request {
        let (name, value) = header.split_once(": ").expect("a header");
        self.headers.push((name.to_owned(), value.to_owned()));
        self
    }

    fn body(mut self, body: &str) -> Request {
        body.clone_into(&mut self.body);
        self
    }

    /// Replaces `<5>` by the offset after 5 bytes, `<etag>` by the latest `ETag`, `<token>` and `<wake>` by those of the latest
    /// claim, `<id>` by that of the latest erasure or deleted stream.
    pub(super) fn fill(mut self, etag: &str, claim: &Value, id: &str) -> Request {
        let of_claim = |name: &str| claim[name].as_str().unwrap_or_default();
        let (token, wake) = (of_claim("token"), of_claim("wake_id"));
        self.body = self.body.replace("<wake>", wake).replace("<token>", token);
        let fill = |text: &str| {
            let mut text = text.replace("<etag>", etag).replace("<token>", token).replace("<id>", id);
            while let Some((before, (bytes, after))) =
                text.split_once('<').and_then(|(a, b)| Some((a, b.split_once('>')?)))
            {
                let bytes: u64 = bytes.parse().expect("a number of bytes");
                text = format!("{before}{:016}_{bytes:016}{after}", 0);
            }
            text
        };
        self.url = fill(&self.url);
        self.headers.iter_mut().for_each(|(_, value)| *value = fill(value));
        self
    }

    /// The names of query parameters and headers, without those that OpenAPI describes otherwise.
    pub(super) fn parameters(&self) -> Vec<&str> {
        let query = self.url.split_once('?').map_or("", |(_, query)| query);
        let query =
            query.split('&').filter(|pair| !pair.is_empty()).map(|pair| pair.split('=').next().unwrap_or_default());
        let headers = self.headers.iter().map(|(name, _)| name.as_str());
        query.chain(headers.filter(|name| !matches!(*name, "Content-Type" | "Accept" | "Authorization"))).collect()
    }
}

impl fmt::Display for Request {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {} ({})", self.operation, self.url, self.status)
    }
}

fn request(operation: &'static str, url: &str, status: u16) -> Request {
    Request { operation, url: url.to_owned(), headers: Vec::new(), body: String::new(), status }
}

const TEXT: &str = "Content-Type: text/plain";
const JSON: &str = "Content-Type: application/json";

pub(super) fn all() -> Vec<Request> {
    let of_streams = [health(), console(), buckets(), bucket_lists(), creates(), appends(), reads(), finds()];
    let others = [timers::all(), retention::all(), snapshots(), subscriptions(), folds::all(), deletes(), deletions()];
    of_streams.into_iter().chain(others).flatten().collect()
}

fn console() -> Vec<Request> {
    let requests = |operation| {
        [
            request(operation, "/console/index.html", 200),
            request(operation, "/console/index.html", 304).with("If-None-Match: <etag>"),
            request(operation, "/console/missing.js", 404),
        ]
    };
    ["readConsoleFile", "checkConsoleFile"].into_iter().flat_map(requests).collect()
}

fn bucket_lists() -> Vec<Request> {
    let queries = [("", 200), ("?limit=1&usage=true", 200), ("?prefix=s&after=a", 200), ("?limit=0", 400)];
    let requests =
        |operation| queries.map(|(query, status)| request(operation, &format!("/v1/buckets{query}"), status));
    let top = ["readTop", "checkTop"].map(|operation| request(operation, "/v1/top?bucket=shop&limit=1", 200));

    ["listBuckets", "checkBuckets"].into_iter().flat_map(requests).chain(top).collect()
}

fn health() -> Vec<Request> {
    ["health", "checkHealth"]
        .map(|operation| request(operation, "/health", 200))
        .into_iter()
        .chain(["ready", "checkReady"].map(|operation| request(operation, "/ready", 200)))
        .chain(["describeCluster", "checkCluster"].map(|operation| request(operation, "/v1/cluster", 200)))
        .collect()
}

fn buckets() -> Vec<Request> {
    vec![
        request("createBucket", "/shop", 201).with("Bucket-Ack: quorum"),
        request("createBucket", "/shop", 200),
        request("createBucket", "/shop", 409).with("Bucket-Ack: offloaded"),
        request("createBucket", "/shop", 400).with("Bucket-Ack: never"),
        request("createBucket", "/empty", 201),
        request("createBucket", "/limited", 201)
            .with("Bucket-Public: false")
            .with("Bucket-Keep-Deleted: 60")
            .with("Bucket-Default-TTL: 6000")
            .with("Bucket-Max-Streams: 10")
            .with("Bucket-Max-Bytes: 1000")
            .with("Bucket-Max-Requests-Per-Second: 1000")
            .with("Bucket-Max-Bytes-Per-Second: 1000000")
            .with("Bucket-Max-Readers: 10"),
        request("changeBucket", "/limited", 200)
            .with("Bucket-Public: true")
            .with("Bucket-Keep-Deleted: 600")
            .with("Bucket-Default-TTL: 7000")
            .with("Bucket-Max-Streams: none")
            .with("Bucket-Max-Bytes: 2000")
            .with("Bucket-Max-Requests-Per-Second: none")
            .with("Bucket-Max-Bytes-Per-Second: none")
            .with("Bucket-Max-Readers: none"),
        request("changeBucket", "/limited", 400).with("Bucket-Max-Readers: many"),
        request("changeBucket", "/missing", 404).with("Bucket-Max-Readers: none"),
        request("describeBucket", "/shop?usage=true", 200),
        request("checkBucket", "/shop", 200),
        request("describeBucket", "/missing", 404),
        request("checkBucket", "/missing", 404),
    ]
}

fn creates() -> Vec<Request> {
    let create = |name: &str, status| request("createStream", &format!("/shop/{name}"), status);
    vec![
        create("text", 201).with(TEXT).body("first"),
        create("text", 200).with(TEXT),
        create("text", 409).with(JSON),
        create("text", 400).with("Stream-TTL: soon"),
        request("createStream", "/missing/text", 404),
        create("old", 201).with("Stream-Expires-At: 2100-01-31T12:00:00Z"),
        create("kept", 201)
            .with(JSON)
            .with("Stream-TTL: 3600")
            .with("Stream-Retention-Max-Age: 3600")
            .with("Stream-Retention-Max-Bytes: 1000")
            .with("Stream-Retention-Max-Snapshots: 24")
            .with("Stream-Retention-Snapshot: true"),
        create("closed", 201).with(TEXT).with("Stream-Closed: true").with("Content-Encoding: identity").body("hello"),
        create("binary", 201).with("Stream-Closed: true").body("hello"),
        create("long", 201).with(TEXT).body(&"a line\n".repeat(300)),
        create("fork", 201)
            .with("Stream-Forked-From: /shop/text")
            .with("Stream-Fork-Offset: <0>")
            .with("Stream-Fork-Sub-Offset: 2"),
        create("trimmed-copy", 201).with(TEXT).with("Stream-Trimmed-Bytes: 5"),
        // A slash in a name can be encoded.
        create("orders%2F2030", 201).with(TEXT),
        request("describeStream", "/shop/orders/2030", 200),
        request("describeBucket", "/shop?list&prefix=o&after=old&limit=1", 200),
        // Other responses with events have no end.
        request("describeBucket", "/shop?live=sse&stream=old&at=2030-01-31T12:00:00Z", 204).with("Last-Event-ID: end"),
    ]
}

fn appends() -> Vec<Request> {
    let append = |status| request("append", "/shop/text", status).with(TEXT).body("+");
    let produce = |epoch: u32, seq: u32, status| {
        let (epoch, seq) = (format!("Producer-Epoch: {epoch}"), format!("Producer-Seq: {seq}"));
        append(status).with("Producer-Id: p").with(&epoch).with(&seq)
    };
    vec![
        append(204).with("Stream-Seq: a").with("Content-Encoding: identity"),
        append(409).with("Stream-Seq: a"),
        append(204).with("If-Match: \"<6>\""),
        append(412).with("If-Match: \"<6>\""),
        append(204).with("Stream-Expected-Offset: <7>"),
        append(409).with("Stream-Expected-Offset: <7>"),
        produce(1, 0, 200),
        produce(1, 0, 204),
        produce(1, 2, 409),
        produce(0, 0, 403),
        append(400).with("Producer-Id: p"),
        request("append", "/shop/missing", 404).with(TEXT).body("+"),
        request("append", "/shop/closed", 409).with(TEXT).body("+"),
        request("append", "/shop/kept", 204).with(JSON).body("[1,2]"),
        request("append", "/shop/old", 204).with("Stream-Closed: true"),
        request("appendToMany", "/shop/__ds/append?wait=60000&order=lines", 200)
            .body("{\"stream\":\"missing\",\"data\":1}"),
        request("appendToMany", "/shop/__ds/append", 400),
        request("exportTelemetry", "/shop/__ds/otlp/v1/traces", 200).with(JSON).with("Stream-TTL: 60").body("{}"),
        request("exportTelemetry", "/shop/__ds/otlp/v1/logs", 400).with(JSON),
        request("exportTelemetryToFolder", "/shop/__ds/otlp/a/v1/logs", 200)
            .with(JSON)
            .with("Stream-TTL: 60")
            .body("{}"),
        with_settings(request("exportTelemetry", "/shop/__ds/otlp/v1/traces", 200)),
        with_settings(request("exportTelemetryToFolder", "/shop/__ds/otlp/a/v1/traces", 200)),
    ]
}

fn with_settings(export: Request) -> Request {
    export
        .with(JSON)
        .with("Stream-Attributes: {}")
        .with("Stream-Expires-At: 2099-01-01T00:00:00Z")
        .with("Stream-Fold: offered")
        .with("Stream-Retention-Max-Age: 3600")
        .with("Stream-Retention-Max-Bytes: 1000")
        .with("Stream-Retention-Max-Snapshots: 24")
        .with("Stream-Retention-Snapshot: true")
        .body("{}")
}

fn reads() -> Vec<Request> {
    let read = |name: &str, status| request("readStream", &format!("/shop/{name}"), status);
    vec![
        read("kept", 200),
        read("text?offset=-1&limit=1", 200),
        read("text?offset=-1&limit=1", 304).with("If-None-Match: <etag>"),
        read("text", 200).with("Stream-Renew: false"),
        read("text?offset=soon", 400),
        read("text?at=2030-01-31T12:00:00Z", 200),
        read("text?at=noon", 400),
        read("text?format=records&limit=2", 200),
        read("text?format=records&bytes=raw", 200),
        read("missing", 404),
        read("long", 200).with("Accept-Encoding: gzip"),
        read("text?offset=<5>&live=long-poll&cursor=1", 200),
        read("closed?offset=now&live=long-poll", 204),
        read("closed?offset=-1&live=sse&missing=wait&heartbeat=active", 200),
        read("closed?offset=-1&live=sse&lastEventId=<2>", 200),
        read("closed?offset=-1&live=sse", 204).with("Last-Event-ID: end"),
        read("binary?offset=-1&live=sse", 200),
        read("closed", 206).with("Range: bytes=1-2"),
        read("closed", 200).with("Range: bytes=1-2").with("If-Range: \"other\""),
        read("closed", 416).with("Range: bytes=9-"),
        request("describeStream", "/shop/kept", 200),
        request("describeStream", "/shop/old", 200),
        request("describeStream", "/shop/old", 304).with("If-None-Match: *"),
        request("describeStream", "/shop/missing", 404),
    ]
}

fn snapshots() -> Vec<Request> {
    let publish = |status| request("publishSnapshot", "/shop/text/snapshot/<5>", status).with(TEXT);
    let digest = "sha-256=:LPJNul+wow4m6DsqxbninhsWHlwfp0JecwQzYpOLmCQ=:";
    let mut requests = vec![
        publish(201).body("hello").with(&format!("Content-Digest: {digest}")).with("If-None-Match: *"),
        publish(200).body("hello").with(&format!("Repr-Digest: {digest}")).with("Content-Encoding: identity"),
        publish(409).body("other"),
        publish(412).body("other").with(&format!("If-Match: \"{}\"", "0".repeat(64))),
        publish(400).body("other").with(&format!("Content-Digest: {digest}")),
        request("publishSnapshot", "/shop/missing/snapshot/<0>", 404),
        request("describeStream", "/shop/text", 200),
    ];
    for operation in ["readNewestSnapshot", "describeNewestSnapshot"] {
        requests.push(request(operation, "/shop/text/snapshot", 200));
        requests.push(request(operation, "/shop/text/snapshot", 304).with("If-None-Match: <etag>"));
        requests.push(request(operation, "/shop/kept/snapshot", 404));
        requests.push(request(operation, "/shop/text/snapshot?before=<6>", 200));
        requests.push(request(operation, "/shop/text/snapshot?at=2100-01-31T12:00:00Z", 200));
        requests.push(request(operation, "/shop/text/snapshot?at=14:32", 400));
        requests.push(request(operation, "/shop/text/snapshot?list", 200));
    }
    for operation in ["readSnapshot", "describeSnapshot"] {
        requests.push(request(operation, "/shop/text/snapshot/<5>", 200));
        requests.push(request(operation, "/shop/text/snapshot/<5>", 304).with("If-None-Match: <etag>"));
        requests.push(request(operation, "/shop/text/snapshot/<6>", 404));
    }
    for operation in ["bootstrap", "checkBootstrap"] {
        requests.push(request(operation, "/shop/text/bootstrap", 200));
        requests.push(request(operation, "/shop/text/bootstrap?format=json", 200));
        requests.push(request(operation, "/shop/missing/bootstrap", 404));
    }
    let delete = |status| request("deleteSnapshot", "/shop/text/snapshot/<5>", status);
    requests.extend([
        delete(412).with(&format!("If-Match: \"{}\"", "0".repeat(64))),
        delete(204).with("If-Match: <etag>"),
        delete(404),
    ]);
    requests
}

fn subscriptions() -> Vec<Request> {
    let ask = |operation, path: &str, status| request(operation, &format!("/shop/__ds/subscriptions{path}"), status);
    let create = |status, stream| {
        let body = format!("{{\"type\":\"pull-wake\",\"streams\":[\"{stream}\"],\"wake_stream\":\"wakes\"}}");
        ask("createSubscription", "/s", status).body(&body)
    };
    let work = |operation, status| {
        let path = if operation == "acknowledge" { "/s/ack" } else { "/s/release" };
        let body = "{\"wake_id\":\"<wake>\",\"generation\":1}";
        ask(operation, path, status).with("Authorization: Bearer <token>").body(body)
    };
    let claim = |path, status| ask("claimSubscription", path, status).body("{\"worker\":\"w\"}");
    let none = "{\"streams\":[]}";
    let renewal = r#"{"leases":[{"token":"<token>","wake_id":"<wake>","generation":1}]}"#;
    vec![
        create(201, "later"),
        create(200, "later"),
        create(409, "other"),
        ask("createSubscription", "/s", 400).body("{}"),
        ask("listSubscriptions", "?after=a&limit=1", 200),
        ask("checkSubscriptions", "?after=a&limit=1", 200),
        ask("describeSubscription", "/s", 200),
        ask("checkSubscription", "/s", 200),
        ask("describeSubscription", "/s?pending_only=true&stream=a", 200),
        ask("checkSubscription", "/s?pending_only=true&stream=a", 200),
        ask("describeSubscription", "/missing", 404),
        ask("checkSubscription", "/missing", 404),
        ask("linkStreams", "/s/streams", 204).body(none),
        ask("linkStreams", "/missing/streams", 404).body(none),
        ask("unlinkStream", "/s/streams/other", 204),
        ask("unlinkStream", "/missing/streams/other", 404),
        claim("/s/claim", 409),
        claim("/missing/claim", 404),
        request("createStream", "/shop/later", 201).with(TEXT).body("new"),
        claim("/s/claim", 200),
        ask("renewLeases", "/s/renew", 200).body(renewal),
        work("acknowledge", 200),
        work("releaseSubscription", 204),
        ask("renewLeases", "/s/renew", 200).body(renewal),
        ask("renewLeases", "/missing/renew", 404).body(renewal),
        ask("waitForWork", "/s/wait", 200),
        ask("waitForWork", "/missing/wait", 404),
        work("acknowledge", 409),
        work("releaseSubscription", 409),
        ask("acknowledge", "/missing/ack", 404).body("{\"wake_id\":\"\",\"generation\":1}"),
        ask("releaseSubscription", "/missing/release", 404).body("{\"wake_id\":\"\",\"generation\":1}"),
        ask("callBack", "/missing/callback", 404).body("{\"wake_id\":\"\",\"generation\":1}"),
        request("createStream", "/shop/dead", 201).with(JSON),
        ask("updateSubscription", "/s", 200).body(r#"{"dead_letter":{"stream":"dead"}}"#),
        ask("updateSubscription", "/missing", 404).body("{}"),
        ask("replayDeadLetters", "/s/replay", 200).body("{}"),
        ask("replayDeadLetters", "/missing/replay", 404).body("{}"),
        request("deleteStream", "/shop/dead", 204),
        ask("deleteSubscription", "/s", 204),
        request("readKeys", "/shop/__ds/jwks.json", 200),
        request("checkKeys", "/shop/__ds/jwks.json", 200),
    ]
}

fn finds() -> Vec<Request> {
    let (read, attributes) =
        (|rest: &str| request("readStream", &format!("/shop/{rest}"), 200), "/shop/__ds/attributes/run");
    let in_bucket = |query: &str| request("describeBucket", &format!("/shop?{query}"), 200);
    let mut requests = vec![
        request("createStream", "/shop/run", 201).with(JSON).with("Stream-Attributes: {\"a\":1}").body("[1,2]"),
        request("createStream", "/shop/run", 200).with(JSON).with("Stream-Attributes: {}"),
        request("readAttributes", attributes, 200),
        request("checkAttributes", attributes, 200),
        request("patchAttributes", attributes, 204).with("If-Match: <etag>").body("{\"a\":2}"),
        request("patchAttributes", attributes, 412).with("If-Match: \"0000000000000000\"").body("{}"),
        request("describeStream", "/shop/fork", 200),
        read("run?last=1&before=<2>"),
        read("run?until=<2>"),
        read("run?where==2&contains=2&ignore-case=true&join=/a"),
        request("readStream", "/shop/closed?offset=-1&live=long-poll&contains=missing", 204),
        in_bucket("list&order=recent&where=/a&limit=1"),
        in_bucket("list&delimiter=/"),
        in_bucket("contains=L&ignore-case=true&join=none&having=!/b&last=1&until=2100-01-31T12:00:00Z&limit=1"),
        request("describeBucket", "/shop?live=sse&attributes=true&data=false&heartbeat=idle", 204)
            .with("Last-Event-ID: end"),
        request("followStreams", "/shop?live=sse", 204).with("Last-Event-ID: end").body("stream=old"),
        request("followStreams", "/missing?live=sse", 404).body("stream=old"),
    ];
    requests.extend(on_attributes("missing", 404));
    requests
}

fn on_attributes(stream: &str, status: u16) -> [Request; 3] {
    let ask = |operation| request(operation, &format!("/shop/__ds/attributes/{stream}"), status);
    [ask("readAttributes"), ask("checkAttributes"), ask("patchAttributes").body("{}")]
}

/// A trimmed stream, then a deleted one that a fork still needs.
fn deletes() -> Vec<Request> {
    let mut requests = vec![
        request("deleteStream", "/shop/text?before=<5>&lose-state=true", 204),
        request("deleteStream", "/shop/text?before=soon", 400),
        request("readStream", "/shop/text?offset=<1>", 410),
        request("readStream", "/shop/text", 200),
        request("createStream", "/shop/late", 410)
            .with("Stream-Forked-From: /shop/text")
            .with("Stream-Fork-Offset: <1>"),
        request("deleteStream", "/shop/missing", 404),
        request("deleteStream", "/shop/text", 204),
        request("append", "/shop/text", 410).with(TEXT).body("+"),
        request("publishSnapshot", "/shop/text/snapshot/<5>", 410),
    ];
    let gone = ["readStream", "describeStream", "deleteStream"].map(|operation| request(operation, "/shop/text", 410));
    requests.extend(gone);
    requests.extend(on_attributes("text", 410));
    requests.extend(timers::each("text", 410));
    let newest = ["readNewestSnapshot", "describeNewestSnapshot"];
    requests.extend(newest.map(|operation| request(operation, "/shop/text/snapshot", 410)));
    let at = ["readSnapshot", "describeSnapshot", "deleteSnapshot"];
    requests.extend(at.map(|operation| request(operation, "/shop/text/snapshot/<5>", 410)));
    requests.extend(["bootstrap", "checkBootstrap"].map(|operation| request(operation, "/shop/text/bootstrap", 410)));
    requests.extend([
        request("deleteBucket", "/empty", 204),
        request("deleteBucket", "/empty", 404),
        request("deleteBucket", "/shop", 409),
        request("deleteBucket", "/default", 403),
    ]);
    requests
}

fn deletions() -> Vec<Request> {
    let undelete = |rest: &str, status| request("undeleteStream", &format!("/limited/__ds/undelete/{rest}"), status);
    let erase = |query: &str, status| request("erase", &format!("/limited/__ds/erasures?{query}"), status);
    let mut requests = vec![
        request("createStream", "/limited/a", 201).with(TEXT).with("Stream-Closed: true"),
        request("createStream", "/limited/b", 201).with(TEXT),
        request("deleteStream", "/limited/a", 204),
        request("deleteStream", "/limited/b", 204),
        request("listDeleted", "/limited/__ds/deleted?prefix=&after=0:0&limit=1", 200),
        request("listDeleted", "/missing/__ds/deleted", 404),
        request("checkDeleted", "/limited/__ds/deleted", 200),
        request("checkDeleted", "/missing/__ds/deleted", 404),
        undelete("a?as=copy", 201),
        undelete("b?as=copy", 409),
        undelete("a?id=<id>", 201),
        undelete("a?id=<id>", 200),
        undelete("missing", 404),
        erase("stream=a", 409),
        erase("prefix=a&forks=true", 400),
        erase("prefix=a&open-ended=true&forks=true", 202),
        erase("matching=true&within=a/&where=/a&before=5&limit=1", 202),
        erase("all=true&after=x", 400),
        erase("all=true", 202),
        request("erase", "/missing/__ds/erasures?all=true", 404),
        request("describeErasure", "/limited/__ds/erasures/<id>", 200),
        request("checkErasure", "/limited/__ds/erasures/<id>", 200),
        request("describeErasure", "/limited/__ds/erasures/0", 404),
        request("checkErasure", "/limited/__ds/erasures/0", 404),
    ];
    for preview in ["previewErasure", "checkErasurePreview"] {
        requests.extend([
            request(preview, "/default/__ds/erasures?all=true&forks=true&limit=1&open-ended=true", 200),
            request(preview, "/default/__ds/erasures?stream=a&prefix=a&after=x", 400),
            request(preview, "/missing/__ds/erasures?matching=true&within=a&where=/a&before=5", 404),
        ]);
    }
    requests
}
