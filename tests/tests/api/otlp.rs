//! The endpoint for exporters of OpenTelemetry: statuses, tokens and quotas. The tests of the agent frameworks run real exporters.

mod abandoned;

use std::io::Write as _;
use std::process::Command;

use flate2::Compression;
use flate2::write::GzEncoder;
use opentelemetry_proto::tonic::collector::trace::v1::{ExportTraceServiceRequest, ExportTraceServiceResponse};
use opentelemetry_proto::tonic::trace::v1::{ResourceSpans, ScopeSpans, Span};
use prost::Message;
use serde_json::{Value, json};
use ursula_tests::{Response, Server, eventually};

const JSON: (&str, &str) = ("Content-Type", "application/json");
const PROTOBUF: (&str, &str) = ("Content-Type", "application/x-protobuf");
const GZIP: (&str, &str) = ("Content-Encoding", "gzip");
const TRACES: &str = "/default/__ds/otlp/v1/traces";

/// Trace 0 is invalid, and span 1 is the root.
fn request(spans: impl IntoIterator<Item = (u128, u64)>) -> Vec<u8> {
    let span = |(trace, id): (u128, u64)| Span {
        trace_id: trace.to_be_bytes().into(),
        span_id: id.to_be_bytes().into(),
        parent_span_id: if id == 1 { Vec::new() } else { 1_u64.to_be_bytes().into() },
        name: format!("span {id}"),
        ..Span::default()
    };
    let scope_spans = vec![ScopeSpans { spans: spans.into_iter().map(span).collect(), ..ScopeSpans::default() }];
    ExportTraceServiceRequest { resource_spans: vec![ResourceSpans { scope_spans, ..ResourceSpans::default() }] }
        .encode_to_vec()
}

fn gzip(bytes: &[u8]) -> Vec<u8> {
    let mut encoder = GzEncoder::new(Vec::new(), Compression::fast());
    encoder.write_all(bytes).expect("memory");
    encoder.finish().expect("memory")
}

fn stream(trace: u128) -> String {
    format!("/default/traces/{trace:032x}")
}

fn get(server: &Server, path: &str) -> Value {
    serde_json::from_slice(&server.request("GET", path, &[], "").body).expect("JSON")
}

fn names(server: &Server, trace: u128) -> Vec<Value> {
    get(server, &stream(trace)).as_array().into_iter().flatten().map(|span| span["name"].clone()).collect()
}

/// The status, and the code with which the message of a `google.rpc.Status` begins.
fn refusal(response: &Response) -> (u16, String) {
    #[derive(Message)]
    struct Status {
        #[prost(string, tag = "2")]
        message: String,
    }
    assert_eq!(response.header("content-type"), Some(PROTOBUF.1), "{}", response.text());
    let message = Status::decode(&*response.body).expect("a status").message;
    (response.status, message.split(':').next().unwrap_or_default().to_owned())
}

#[test]
fn spans_reach_the_streams_of_their_traces_and_the_root_ends_the_run() {
    let server = Server::tiers();
    let attributes = || get(&server, &format!("/default/__ds/attributes/traces/{:032x}", 1));
    let response =
        server.request("POST", TRACES, &[PROTOBUF, ("Stream-TTL", "600")], request([(1, 3), (2, 1), (1, 2)]));
    assert_eq!((response.status, response.header("content-type"), response.body.len()), (200, Some(PROTOBUF.1), 0));
    assert_eq!(attributes(), json!({ "title": "span 3", "status": "running", "gen_ai": false }));
    assert_eq!(server.request("HEAD", &stream(1), &[], "").header("stream-ttl"), Some("600"));

    let (mut http, body) = (server.connect(), gzip(&request([(1, 1)])));
    http.send(format!("POST {TRACES} HTTP/1.1\r\nHost: localhost\r\nContent-Type: {}\r\n", PROTOBUF.1));
    http.send("Content-Encoding: gzip\r\nTransfer-Encoding: chunked\r\n\r\n");
    for chunk in body.chunks(7).chain([&[][..]]) {
        http.send([format!("{:x}\r\n", chunk.len()).as_bytes(), chunk, b"\r\n"].concat());
    }
    assert_eq!(http.response(false).status, 200);
    assert_eq!(
        (names(&server, 1), names(&server, 2)),
        (["span 3", "span 2", "span 1"].map(Value::from).into(), vec!["span 1".into()])
    );
    assert_eq!(attributes(), json!({ "title": "span 1", "status": "done", "duration_ms": 0, "gen_ai": false }));

    let response = server.request("POST", "/v1/stream/__ds/otlp/v1/metrics", &[JSON], r#"{"resourceMetrics":[{}]}"#);
    assert_eq!((response.status, response.text()), (200, "{}".to_owned()));
    assert_eq!(get(&server, "/default?list")["streams"].as_array().map(Vec::len), Some(2));
}

#[test]
fn concurrent_and_repeated_requests_through_two_gateways_give_the_same_attributes() {
    let server = Server::tiers();
    let other = server.another_gateway();
    let body = |id: u64| {
        let operation = if id == 1 { "invoke_agent" } else { "chat" };
        let span = |trace: u128| {
            json!({
                "traceId": format!("{trace:032x}"), "spanId": format!("{id:016x}"), "name": operation,
                "parentSpanId": format!("{:016x}", if id == 1 { 99 } else { 1 }),
                "attributes": [
                    { "key": "gen_ai.operation.name", "value": { "stringValue": operation } },
                    { "key": "gen_ai.usage.input_tokens", "value": { "intValue": 10 } },
                ],
            })
        };
        json!({ "resourceSpans": [{ "scopeSpans": [{ "spans": (1..=4).map(span).collect::<Vec<_>>() }] }] }).to_string()
    };
    std::thread::scope(|scope| {
        for (id, gateway) in (1..=7).chain(1..=3).zip([&server, &other].into_iter().cycle()) {
            scope.spawn(move || assert_eq!(gateway.request("POST", TRACES, &[JSON], body(id)).status, 200));
        }
    });
    let attributes = |trace: u128| get(&server, &format!("/default/__ds/attributes/traces/{trace:032x}"));
    for trace in 1..=4 {
        assert_eq!(
            attributes(trace),
            json!({ "title": "invoke_agent", "status": "done", "tokens": 60, "duration_ms": 0 })
        );
    }

    server.request("DELETE", &stream(1), &[], "");
    for id in [2, 3] {
        server.request("POST", TRACES, &[JSON], body(id));
    }
    assert_eq!(attributes(1), json!({ "title": "chat", "status": "running", "tokens": 20 }), "the old spans are gone");
}

#[test]
fn a_header_takes_effect_or_is_refused() {
    let server = Server::dev();
    let headers = [PROTOBUF, ("Stream-Retention-Max-Age", "600"), ("Stream-Attributes", r#"{"title":"mine"}"#)];
    for id in [2, 1] {
        server.request("POST", TRACES, &headers, request([(1, id)]));
    }
    assert_eq!(server.request("HEAD", &stream(1), &[], "").header("stream-retention-max-age"), Some("600"));
    let attributes = get(&server, &format!("/default/__ds/attributes/traces/{:032x}", 1));
    assert_eq!([&attributes["title"], &attributes["status"]], ["mine", "done"]);
    for (header, cause) in [
        (("Stream-Seq", "1"), "stream-seq"),
        (("Stream-Retention", "600"), "stream-retention"),
        (("Stream-Fold", "missing"), "fold"),
        (("Stream-Expires-At", "2001-01-01T00:00:00Z"), "expires-at"),
    ] {
        let response = server.request("POST", TRACES, &[PROTOBUF, header], request([(2, 1)]));
        let text = String::from_utf8_lossy(&response.body).to_lowercase();
        assert!(response.status >= 400 && text.contains(cause), "{text}");
    }
    assert_eq!(server.request("HEAD", &stream(2), &[], "").status, 404);
}

#[test]
fn a_refusal_names_the_setting_of_the_exporter() {
    let server = Server::dev();
    let mut http = server.connect();
    let length = (64 << 20) + 1;
    http.send(format!(
        "POST {TRACES} HTTP/1.1\r\nHost: localhost\r\nContent-Type: {}\r\nContent-Length: {length}\r\n\r\n",
        JSON.1
    ));
    let response = http.response(false);
    assert!(response.status == 413 && response.text().contains("OTEL_BSP_MAX_EXPORT_BATCH_SIZE"));
    server.gateway().line_with("OTEL_BSP_MAX_EXPORT_BATCH_SIZE");
    assert_eq!(server.gateway_metrics().value("ursula_gateway_otlp_oversized_requests_total"), 1.0);

    for path in ["/v1/traces", "/default/__ds/otlp", "/default/__ds/otlp/"] {
        let response = server.request("POST", path, &[PROTOBUF], "");
        assert!(response.status == 404 && response.text().contains("OTEL_EXPORTER_OTLP_ENDPOINT"), "{path}");
    }
    let path = "/opentelemetry.proto.collector.trace.v1.TraceService/Export";
    let response = server.request("POST", path, &[("Content-Type", "application/grpc")], "");
    assert_eq!(response.header("grpc-status"), Some("12"));
    assert!(response.header("grpc-message").is_some_and(|text| text.contains("OTEL_EXPORTER_OTLP_PROTOCOL")));
}

#[test]
#[ignore = "slow"]
fn large_requests_take_turns_and_leave_memory_for_appends() {
    let server = &Server::dev_with_settings("[gateway]\nupload_bytes_max = 67108864\nbody_timeout_ms = 300000\n");
    server.request("PUT", "/default/tokens", &[JSON], "");
    let export = |trace: u128| {
        let mut body = ExportTraceServiceRequest::decode(&*request((1..=17).map(|id| (trace, id)))).expect("a request");
        for span in &mut body.resource_spans[0].scope_spans[0].spans {
            span.trace_state = "x".repeat(1 << 20);
        }
        assert_eq!(server.request("POST", TRACES, &[PROTOBUF], body.encode_to_vec()).status, 200);
    };
    std::thread::scope(|scope| {
        let exports = [1, 2, 3, 4].map(|trace| scope.spawn(move || export(trace)));
        while !exports.iter().all(|export| export.is_finished()) {
            assert_eq!(server.request("POST", "/default/tokens", &[JSON], "1").status, 204);
        }
    });
    assert_eq!(server.gateway_metrics().value("ursula_gateway_otlp_stored_total"), 68.0);
}

#[test]
fn a_batch_counts_as_one_request_of_a_quota() {
    let server = Server::dev();
    server.request("PUT", "/slow", &[("Bucket-Max-Requests-Per-Second", "1")], "");
    eventually("the quota", || server.request("HEAD", "/slow/a", &[], "").header("ratelimit").map(drop));
    let body = request((1..=100).map(|trace| (trace, 1)));
    let export = || server.request("POST", "/slow/__ds/otlp/v1/traces", &[PROTOBUF], &body);
    eventually("room in the quota", || (export().status == 200).then_some(()));
    assert!(matches!(export().header("retry-after"), None | Some("1")));
}

#[test]
fn what_cannot_be_stored_is_counted_or_refused() {
    let server = Server::dev();
    server.request("PUT", &stream(2), &[JSON, ("Stream-Closed", "true")], "");
    let response = server.request("POST", TRACES, &[PROTOBUF], request([(2, 2), (1, 1), (2, 1)]));
    let partial =
        ExportTraceServiceResponse::decode(&*response.body).expect("a response").partial_success.expect("a part");
    assert_eq!((response.status, partial.rejected_spans, names(&server, 1).len()), (200, 2, 1));
    assert!(partial.error_message.contains("02: stream_closed"), "{}", partial.error_message);

    let spans = json!([{}, { "traceId": format!("{:032x}", 3), "spanId": "0000000000000001" }]);
    let body = json!({ "resourceSpans": [{ "scopeSpans": [{ "spans": spans }] }] }).to_string();
    let response: Value = serde_json::from_slice(&server.request("POST", TRACES, &[JSON], body).body).expect("JSON");
    assert_eq!(response["partialSuccess"]["rejectedSpans"], "1");
    assert!(server.request("POST", TRACES, &[JSON], "{").text().starts_with(r#"{"message":"invalid_otlp: "#));

    let good = request([(4, 1), (5, 1)]);
    for (path, headers, body, status, code) in [
        (TRACES, &[PROTOBUF][..], good[..good.len() - 1].to_vec(), 400, "invalid_otlp"),
        (TRACES, &[PROTOBUF], request([(0, 1)]), 400, "invalid_otlp"),
        (TRACES, &[PROTOBUF], request([(2, 1)]), 409, "stream_closed"),
        (TRACES, &[PROTOBUF, GZIP], gzip(&good)[..20].to_vec(), 400, "invalid_encoding"),
        (TRACES, &[PROTOBUF, GZIP], gzip(&vec![0; 65 << 20]), 413, "body_too_large"),
        ("/missing/__ds/otlp/v1/traces", &[PROTOBUF], good.clone(), 404, "bucket_not_found"),
    ] {
        assert_eq!(refusal(&server.request("POST", path, headers, body)), (status, code.to_owned()));
    }
    let response = server.request("POST", TRACES, &[("Content-Type", "text/plain")], good);
    assert!(response.status == 415 && response.has_code("unsupported_content_type"), "{}", response.text());
    assert_eq!(server.request("HEAD", &stream(4), &[], "").status, 404);
}

#[test]
fn an_exporter_is_told_to_try_again_while_the_nodes_are_away() {
    let server = Server::tiers_with(&["--op-timeout-ms", "300"], &[]);
    assert_eq!(server.request("POST", TRACES, &[PROTOBUF], request([(1, 2)])).status, 200);
    server.node().kill();
    let response = server.request("POST", TRACES, &[PROTOBUF], request([(1, 1), (0, 1)]));
    assert_eq!((refusal(&response).0, response.header("retry-after")), (503, None));
}

#[test]
fn a_request_beyond_a_quota_is_stored_whole_and_the_next_one_waits() {
    let server = Server::dev();
    server.request(
        "PUT",
        "/slow",
        &[("Bucket-Max-Requests-Per-Second", "5"), ("Bucket-Max-Bytes-Per-Second", "1024")],
        "",
    );
    eventually("the quota", || server.request("HEAD", "/slow/a", &[], "").header("ratelimit").map(drop));
    let export = || {
        server.request("POST", "/slow/__ds/otlp/v1/traces", &[PROTOBUF], request((1..=1500).map(|trace| (trace, 1))))
    };
    assert!(
        eventually("room in the quota", || Some(export()).filter(|response| response.status == 200)).body.is_empty()
    );
    assert_eq!(server.gateway_metrics().value("ursula_gateway_otlp_stored_total"), 1500.0);
    let response = export();
    assert!(refusal(&response).0 == 429 && response.header("retry-after").is_some());
}

#[test]
fn a_full_bucket_rejects_only_what_has_no_room_and_keeps_no_empty_run() {
    let server = Server::dev();
    server.request("PUT", "/full", &[("Bucket-Max-Bytes", "1000")], "");
    let export = |spans: Vec<_>| server.request("POST", "/full/__ds/otlp/v1/traces", &[PROTOBUF], request(spans));
    let large = || (1..20).map(|id| (2, id));
    assert_eq!(refusal(&export(large().collect())), (429, "quota_exceeded".to_owned()));
    assert_eq!(get(&server, "/full?list")["streams"], json!([]));
    let response =
        ExportTraceServiceResponse::decode(&*export(large().chain([(1, 1)]).collect()).body).expect("a response");
    assert_eq!(response.partial_success.map(|partial| partial.rejected_spans), Some(19));
}

#[test]
fn a_token_needs_create_and_append_for_the_prefix() {
    let folder = tempfile::tempdir().expect("a folder");
    let token = |arguments: &str| {
        let output = Command::new(ursula_tests::program("ursula"))
            .arg("token")
            .args(arguments.split(' '))
            .current_dir(&folder)
            .output();
        format!("Bearer {}", String::from_utf8_lossy(&output.expect("a token").stdout).trim())
    };
    token("key key");
    let server = Server::dev_with(&["--token-keys", folder.path().join("key.json").to_str().expect("text")]);
    let export = |allow: &str, prefix: &str| {
        let token = token(&format!("create --key key.pem --bucket default --prefix ada/ --allow {allow}"));
        server.request(
            "POST",
            &format!("/default/__ds/otlp/{prefix}v1/traces"),
            &[PROTOBUF, ("Authorization", &token)],
            request([(1, 1)]),
        )
    };
    assert_eq!(
        refusal(&server.request("POST", TRACES, &[PROTOBUF], request([(1, 1)]))),
        (401, "token_missing".to_owned())
    );
    for allow in ["append", "create", "read"] {
        assert_eq!(refusal(&export(allow, "ada/")), (403, "forbidden".to_owned()), "{allow}");
    }
    assert_eq!(refusal(&export("create,append", "bob/")).0, 403);
    assert_eq!(export("create,append", "ada/").status, 200);
}
