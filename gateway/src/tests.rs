//! Shared by the tests of this crate: a fake storage node, and paused time.

mod changes;
mod fake;
mod groups;
mod lane;
mod stored;
mod tails;
mod topologies;

use std::sync::Arc;
use std::time::Duration;

use tokio::time::{sleep, timeout};

use crate::GatewayConfig;
use crate::metrics::Metrics;
use crate::platform::{Executor, FilterScheduler};
pub(crate) use changes::FakeChanges;
pub(crate) use fake::{FakeNode, Mode, OFFLOADED, Role};
pub(crate) use groups::{FakeGroups, Incarnation, RECORD_BYTES};
pub(crate) use lane::{FakeLane, SentOp};
pub(crate) use stored::Stored;
pub(crate) use topologies::{address, nodes, topology, topology_of};

/// Metrics of a gateway with default settings.
pub(crate) fn metrics() -> Arc<Metrics> {
    Metrics::new(&GatewayConfig::default()).expect("metrics")
}

/// The output of `future`, which must complete within a while of paused time.
pub(crate) async fn within<T>(future: impl Future<Output = T>) -> T {
    timeout(Duration::from_secs(600), future).await.expect("something happens")
}

/// Returns when every other task waits: paused time advances only then.
pub(crate) async fn quiet() {
    sleep(Duration::from_millis(1)).await;
}

/// One thread for filters, on which a turn takes a millisecond.
pub(crate) fn scheduler() -> FilterScheduler {
    FilterScheduler::new(Executor::Inline(|| Duration::from_millis(1)), 1)
}

/// The code in the body of an error response; empty for any other response.
pub(crate) async fn error_code(response: http::Response<axum::body::Body>) -> String {
    if response.status().is_success() {
        return String::new();
    }
    let body = axum::body::to_bytes(response.into_body(), usize::MAX).await.expect("a body");
    let body: serde_json::Value = serde_json::from_slice(&body).unwrap_or_default();
    let of_otlp = body["message"].as_str().and_then(|message| message.split(':').next());
    body["error"]["code"].as_str().or(of_otlp).unwrap_or_default().to_owned()
}
