//! Invalid input: it changes nothing, and neither appends nor other folds notice it.

use serde_json::json;
use ursula_tests::Server;

use super::{FOLDS, JSON, add, push, state, value};

#[test]
fn refuses_invalid_folds() {
    let server = Server::dev();
    push(&server, "good", "good/", "count");
    let rows: [(&str, &str, &[u8], u16, &str); 14] = [
        ("PUT", "/default/__ds/folds/bad?prefix=", b"", 400, "invalid_fold"),
        ("PUT", "/default/__ds/folds/bad?prefix=", b"average /amount", 400, "invalid_fold"),
        ("PUT", "/default/__ds/folds/bad?prefix=", b"latest by", 400, "invalid_fold"),
        ("PUT", "/default/__ds/folds/bad?prefix=", b"\xff\xfe", 400, "invalid_fold"),
        ("PUT", "/default/__ds/folds/bad?prefix=", b"\0asm", 400, "invalid_fold"),
        ("PUT", "/default/__ds/folds/bad?prefix=", b"\0asm\x01\0\0\0", 400, "invalid_fold"),
        ("PUT", "/default/__ds/folds/bad", b"count", 400, "invalid_query"),
        ("PUT", "/default/__ds/folds/bad?prefix=%ff", b"count", 400, "invalid_query"),
        ("PUT", "/default/__ds/folds/b%20d?prefix=", b"count", 400, "invalid_name"),
        ("PUT", "/default/__ds/folds/bad?prefix=good/", b"count", 409, "fold_prefix_taken"),
        ("PUT", "/missing/__ds/folds/bad?prefix=", b"count", 404, "bucket_not_found"),
        ("POST", "/default/__ds/folds/good", b"count", 405, "method_not_allowed"),
        ("DELETE", "/default/__ds/folds/bad", b"", 404, "fold_not_found"),
        ("GET", "/default/__ds/folds/bad", b"", 404, "fold_not_found"),
    ];
    for (method, path, body, status, code) in rows {
        let response = server.request(method, path, &[], body);
        assert_eq!(response.status, status, "{method} {path}: {}", response.text());
        assert!(response.has_code(code), "{method} {path}: {}", response.text());
    }
    let folds = json!({ "folds": [{ "name": "good", "prefix": "good/", "version": "count" }] });
    assert_eq!(value(&state(&server, FOLDS)), folds);
}

#[test]
fn refuses_states_that_do_not_exist() {
    let server = Server::dev();
    push(&server, "sum", "sums/", "sum /n");
    let mut http = server.connect();
    let end = add(&mut http, "PUT", "/v1/stream/sums/a", &json!([{ "n": 1 }, { "n": 2 }]));
    add(&mut http, "PUT", "/v1/stream/other", &json!([1]));
    assert_eq!(http.request("PUT", "/v1/stream/sums/text", &[("Content-Type", "text/plain")], "1").status, 201);
    let stem = end.strip_suffix("16").expect("an offset after 16 bytes");
    let (within, beyond) = (format!("{stem}03"), format!("{stem}17"));
    let rows = [
        ("sums/missing".to_owned(), 404, "stream_not_found"),
        ("other".to_owned(), 404, "state_not_found"),
        ("sums/text".to_owned(), 409, "fold_failed"),
        (format!("sums/a?offset={within}"), 400, "offset_invalid"),
        (format!("sums/a?offset={beyond}"), 400, "offset_invalid"),
        ("sums/a?offset=soon".to_owned(), 400, "invalid_query"),
        ("sums/a?live=long-poll".to_owned(), 400, "invalid_query"),
        ("sums/a/snapshot".to_owned(), 400, "invalid_name"),
    ];
    for (stream, status, code) in rows {
        let response = server.request("GET", &format!("/default/__ds/state/{stream}"), &[], "");
        assert_eq!(response.status, status, "{stream}: {}", response.text());
        assert!(response.has_code(code), "{stream}: {}", response.text());
    }
    assert_eq!(value(&state(&server, "/default/__ds/state/sums/a")), json!(3));
}

#[test]
fn a_failing_fold_keeps_its_last_valid_state() {
    let server = Server::dev();
    let mut http = server.connect();
    push(&server, "sum", "a/", "sum /n");
    push(&server, "count", "b/", "count");
    add(&mut http, "PUT", "/v1/stream/a/1", &json!([{ "n": 1 }]));
    let valid = add(&mut http, "POST", "/v1/stream/a/1", &json!([{ "n": 2 }]));
    add(&mut http, "POST", "/v1/stream/a/1", &json!([{ "n": "three" }, { "n": 4 }]));
    for _ in 0..2 {
        let stopped = state(&server, "/v1/stream/a/1/state?partial=true");
        assert_eq!((value(&stopped), stopped.header("stream-next-offset")), (json!(3), Some(&*valid)));
        assert_eq!(stopped.header("stream-up-to-date"), None);
        let problem = stopped.header("stream-fold-error").expect("a reason");
        assert!(problem.starts_with("invalid_event: "), "{problem}");
        // Appends and other folds go on.
        add(&mut http, "POST", "/v1/stream/a/1", &json!([{ "n": 5 }]));
    }
    add(&mut http, "PUT", "/v1/stream/b/1", &json!([1, 2]));
    assert_eq!(value(&state(&server, "/v1/stream/b/1/state")), json!(2));
    let earlier = state(&server, &format!("/v1/stream/a/1/state?offset={valid}"));
    assert_eq!((value(&earlier), earlier.header("stream-fold-error")), (json!(3), None));
    // Another version gets further.
    push(&server, "sum", "a/", "count");
    let counted = state(&server, "/v1/stream/a/1/state");
    assert_eq!((value(&counted), counted.header("stream-fold-error")), (json!(6), None));
}

/// Folds are stored in streams of the bucket, which nobody sees.
#[test]
fn a_bucket_with_folds_and_no_streams_is_empty() {
    let server = Server::tiers();
    assert_eq!(server.request("PUT", "/shop", &[], "").status, 201);
    let pushed = server.request("PUT", "/shop/__ds/folds/count?prefix=", &[], "count");
    assert_eq!(pushed.status, 201, "{}", pushed.text());
    assert_eq!(value(&state(&server, "/shop?list")), json!({ "bucket": "shop", "streams": [] }));
    assert_eq!(server.request("PUT", "/shop/a", &[JSON], "[1]").status, 201);
    assert_eq!(value(&state(&server, "/shop?list&limit=1"))["streams"], json!([{ "name": "a" }]));
    assert!(server.request("DELETE", "/shop", &[], "").has_code("bucket_not_empty"));
    assert_eq!(value(&state(&server, "/shop/a/state")), json!(1), "the folds stay with the streams");
    assert_eq!(server.request("DELETE", "/shop/a", &[], "").status, 204);
    let deleted = server.request("DELETE", "/shop", &[], "");
    assert_eq!(deleted.status, 204, "{}", deleted.text());
    assert_eq!(server.request("PUT", "/shop", &[], "").status, 201);
    assert_eq!(value(&state(&server, "/shop/__ds/folds")), json!({ "folds": [] }));
}
