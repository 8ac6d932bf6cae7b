//! Responses as a client of HTTP/2 receives them.

use hyper::client::conn::http2;
use ursula_common::clock::SystemClock;

use super::*;
use crate::GatewayConfig;

#[tokio::test]
async fn the_response_to_a_head_has_a_length_but_no_body() {
    let gateway = Gateway::start(GatewayConfig::default(), Vec::new(), Arc::new(SystemClock)).expect("a gateway");
    let (client, server) = tokio::io::duplex(1 << 16);
    tokio::spawn(serve_socket(gateway, server));
    let handshake = http2::handshake(TokioExecutor::new(), TokioIo::new(client));
    let (mut sender, connection) = handshake.await.expect("a connection");
    tokio::spawn(connection);
    for (path, status) in [("/health", 200), ("/v1/missing", 404)] {
        let request = Request::head(format!("http://localhost{path}")).body(Body::empty()).expect("a request");
        let response = sender.send_request(request).await.expect("a response");
        assert_eq!(response.status(), status);
        assert_ne!(response.headers()[CONTENT_LENGTH], "0");
        let body = axum::body::to_bytes(Body::new(response.into_body()), usize::MAX).await;
        assert!(body.expect("a clean end").is_empty());
    }
}
