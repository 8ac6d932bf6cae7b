//! A gateway on a simulated host.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use tokio::runtime::Handle;
use ursula_gateway::{Executor, Gateway, GatewayConfig, LaneThreads, Platform, Seed, SubscriptionSizes, serve_socket};
use ursula_soak::FOLD_SNAPSHOT_AFTER_BYTES;

use crate::clock::SimulatedClock;
use crate::network;
use crate::plan::Plan;

/// The host of gateway number `index`.
pub(crate) fn host(index: usize) -> String {
    format!("gateway-{index}")
}

/// How long a fold waits for a thread: usually a moment, and sometimes long enough for its stream to change.
fn fold_delay() -> Duration {
    Duration::from_millis(rand::random_range(0..=if rand::random_ratio(1, 30) { 400 } else { 3 }))
}

/// With small sizes, processed streams leave the state of a subscription within one run, and two of three runs omit idle
/// streams. With small windows, each state also takes several records.
fn subscription_sizes(plan: &Plan) -> SubscriptionSizes {
    let mut sizes = SubscriptionSizes { batch: 1, ..SubscriptionSizes::default() };
    if plan.sweeps_early {
        sizes.open = 1;
    }
    if plan.load.features.is_some_and(|features| features.small_windows) {
        sizes.window = 1;
        sizes.record_bytes = 0;
    }
    sizes
}

/// Serves forever. `nodes` are hosts of storage nodes.
pub(crate) async fn run(nodes: Vec<String>, plan: Plan, clock: Arc<SimulatedClock>) -> io::Result<()> {
    let seed = |host: &String| {
        let name = network::address(host);
        let channel = network::connect(&name).map_err(io::Error::other)?;
        Ok::<_, io::Error>(Seed { name, channel })
    };
    let has_features = plan.load.features.is_some();
    let config = GatewayConfig {
        op_timeout_ms: plan.op_timeout_ms,
        scan_bytes_max: plan.scan_bytes_max,
        fold_threads: 1,
        fold_snapshot_after_bytes: FOLD_SNAPSHOT_AFTER_BYTES,
        webhook_loopback: has_features,
        allowed_hosts: Some(vec!["*".to_owned()]),
        ..GatewayConfig::default()
    };
    let seeds = nodes.iter().map(seed).collect::<Result<_, _>>()?;
    let (connect, network) = (Arc::new(network::connect), Arc::new(network::ToClients));
    let subscription_sizes = subscription_sizes(&plan);
    let runtimes = vec![Handle::current(); plan.lane_threads];
    let lane_threads = (plan.lane_threads > 0).then(|| LaneThreads { runtimes, connect: connect.clone() });
    let platform =
        Platform { connect, lane_threads, clock, network, executor: Executor::Inline(fold_delay), subscription_sizes };
    let gateway = Gateway::start_on(config, seeds, platform)?;
    // Repeated wake-ups would keep the cluster from offloading everything before a loss without load.
    if has_features || plan.load.mail && plan.loss.is_some_and(|loss| loss.under_load) {
        gateway.start_waking();
    }
    let listener = network::listen().await?;
    loop {
        let (socket, _) = listener.accept().await?;
        tokio::spawn(serve_socket(gateway.clone(), socket));
    }
}
