//! A purge zeroes the offloaded bytes that a replica has released. No checkpoint may refer to them then.

use std::path::Path;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use tokio::task::LocalSet;
use tokio::time::Instant;
use ursula_common::verb::Op;
use ursula_storage_node::Runtime;
use ursula_wal::io::fault::Call;

use super::{Machine, settle};
use crate::gate::{Gate, Mood};
use crate::world::BINARY;

const RELEASED: &[u8] = b"offloaded and released";

/// Delays the step of the purge that follows the first checkpoint, so that the release comes in between.
fn stall_after_the_checkpoint(machine: &mut Machine) {
    let checkpointed = Arc::new(Mutex::new(None));
    let noted = checkpointed.clone();
    machine.disk.watch(move |_, call, path: &Path| {
        if call == Call::Rename && path.starts_with("/data/checkpoints") {
            noted.lock().expect("no panic").get_or_insert_with(Instant::now);
        }
        None
    });
    // A purge looks for its checkpoint every 50 ms.
    let window = Duration::from_millis(20)..Duration::from_millis(60);
    machine.platform.runtime = Runtime::Tasks(Arc::new(move |_| match *checkpointed.lock().expect("no panic") {
        Some(at) if window.contains(&at.elapsed()) => Duration::from_secs(5),
        Some(_) | None => Duration::from_millis(1),
    }));
}

#[tokio::test(start_paused = true)]
#[ignore = "slow"]
async fn bytes_that_are_released_during_a_purge_are_no_damage_after_a_restart() {
    let test = async {
        let gate = Gate::new();
        let mut machine = Machine::new();
        machine.platform.store = Some(gate.clone());
        machine.config.log_retain_bytes = Some(0);
        stall_after_the_checkpoint(&mut machine);
        let mut world = machine.start().await;
        let [released, pinning] = [1, 2].map(|group| world.key_in(group, "stream"));
        world.create(&released, BINARY).await;
        world.append(&released, BINARY, RELEASED).await;
        settle().await;
        // Bytes that cannot be offloaded keep the segment, so the purge rewrites it.
        gate.set(Mood::Slow);
        world.create(&pinning, BINARY).await;
        world.append(&pinning, BINARY, "only in the log").await;
        world.submit(Op::RequestPurge).await.expect("a purge");
        settle().await;
        let has_released = |content: &[u8]| content.windows(RELEASED.len()).any(|part| part == RELEASED);
        assert!(!machine.files(".log").iter().any(|(_, content)| has_released(content)), "the purge zeroed them");

        // The next process must not release them once more.
        machine.config.log_retain_bytes = Some(1 << 30);
        gate.set(Mood::Open);
        let world = machine.restart(world).await;
        assert_eq!(world.content(&released, 0).await, RELEASED);
        assert_eq!(world.content(&pinning, 0).await, b"only in the log");
        settle().await;
        assert_eq!(world.metric("ursula_node_refused_replicas"), 0.0);
    };
    LocalSet::new().run_until(test).await;
}
