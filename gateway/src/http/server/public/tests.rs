//! Which handler the router chooses, and that it leaves responses as they are.

use http::header::{ACCEPT, ALLOW, CONTENT_LENGTH, ETAG, HOST, IF_NONE_MATCH};
use http::request::Builder;
use ursula_common::clock::SystemClock;

use super::*;
use crate::{Gateway, GatewayConfig};

/// The listener of a gateway without storage nodes.
fn public() -> Public {
    let gateway = Gateway::start(GatewayConfig::default(), Vec::new(), Arc::new(SystemClock)).expect("a gateway");
    Public::new(gateway.app())
}

fn request(method: &str, path: &str) -> Builder {
    Request::builder().method(method).uri(path).header(HOST, "localhost")
}

async fn send(public: &Public, request: Builder) -> Response<Body> {
    public.answer(None, request.body(Body::empty()).expect("a request")).await
}

#[tokio::test]
async fn each_fixed_path_has_a_route() {
    let public = public();
    let statuses = [
        ("/health?offset=now", 200),
        ("/ready", 503),
        ("/", 302),
        ("/console", 302),
        ("/console/", 200),
        ("/console/run/traces.js", 200),
        ("/console/%ff", 404),
    ];
    for (path, status) in statuses {
        for method in ["GET", "HEAD"] {
            let response = send(&public, request(method, path).header(ACCEPT, "text/html")).await;
            assert_eq!(response.status(), status, "{method} {path}");
        }
    }
}

#[tokio::test]
async fn the_protocol_answers_other_methods_at_fixed_paths() {
    let public = public();
    assert_eq!(send(&public, request("OPTIONS", "/health")).await.status(), 204);
    for method in ["POST", "PUT"] {
        let refusal = send(&public, request(method, "/health")).await;
        assert_eq!(refusal.status(), 405);
        assert_eq!(refusal.headers()[ALLOW], "GET, HEAD, OPTIONS");
    }
}

#[tokio::test]
async fn empty_responses_get_no_content_length() {
    let public = public();
    let page = send(&public, request("GET", "/console/")).await;
    let unchanged = send(&public, request("GET", "/console/").header(IF_NONE_MATCH, &page.headers()[ETAG])).await;
    assert_eq!(unchanged.status(), 304);
    assert_eq!(unchanged.headers().get(CONTENT_LENGTH), None);
    let preflight = send(&public, request("OPTIONS", "/agent/run-1")).await;
    assert_eq!(preflight.headers().get(CONTENT_LENGTH), None);
}
