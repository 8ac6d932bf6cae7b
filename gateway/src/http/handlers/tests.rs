//! The memory that a request needs at its start.

mod slow_store;

use std::sync::Arc;

use axum::body::Body;
use http::Request;
use ursula_common::clock::SystemClock;

use super::serve;
use crate::{Gateway, GatewayConfig};

/// The largest size of the future of a request.
const FUTURE_BYTES_MAX: usize = 4 << 10;

#[tokio::test]
async fn the_future_of_a_request_is_small() {
    let gateway = Gateway::start(GatewayConfig::default(), Vec::new(), Arc::new(SystemClock)).expect("a gateway");
    let bytes = size_of_val(&serve(gateway.app(), None, Request::new(Body::empty())));
    assert!(bytes <= FUTURE_BYTES_MAX, "{bytes} bytes");
}
