//! Stops a local cluster: the gateways, and the nodes once their store has everything.

use std::time::Duration;

use tokio::time::sleep;
use ursula_common::cli;
use ursula_proto::Dialer;

use super::{LocalFlags, Member, NODES, address, say};
use crate::cluster::change::Worker;
use crate::cluster::view::describe;
use crate::cluster::writes;
use crate::failure::Failure;
use crate::output::Output;

/// The longest wait for the object store.
const OFFLOAD_TIMEOUT: Duration = Duration::from_secs(30);
/// The longest time for the offload and for resuming the writes after it.
const STOP_TIMEOUT: Duration = Duration::from_secs(45);

/// Ends all processes. A failed offload loses nothing: it continues at the next start.
pub(super) async fn stop(flags: &LocalFlags, members: Vec<Member>, should_offload: bool) {
    let (gateways, nodes) = members.into_iter().partition(|member| member.name.starts_with("gateway"));
    kill_all(gateways);

    if should_offload && let Err(failure) = offload(flags).await {
        say(&format!("The object store lacks the last changes; the data directories have them: {}\n", failure.text));
    }
    kill_all(nodes);
}

/// Another signal ends the wait.
async fn offload(flags: &LocalFlags) -> Result<(), Failure> {
    let signal = cli::stop_signal().map_err(|error| Failure::refused(error.to_string()))?;
    let give_up = async {
        tokio::select! {
            () = signal => {}
            () = sleep(OFFLOAD_TIMEOUT) => {}
        }
    };
    let output = Output::new(false);
    let worker = Worker::new(&output, Dialer::new(None), false, STOP_TIMEOUT);

    for id in 1..=flags.nodes {
        let node = address(flags, NODES, id).to_string();
        if describe(&worker.dialer, &node).await.is_ok() {
            return writes::offload(&worker, &node, give_up).await;
        }
    }
    Err(Failure::refused("no node answers"))
}

fn kill_all(members: Vec<Member>) {
    for mut member in members {
        // The process may have exited already.
        drop(member.child.kill());
        drop(member.child.wait());
    }
}
