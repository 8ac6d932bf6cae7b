//! The scrub has its documented rate, continues after a restart, and goes on after an error.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use tokio::task::LocalSet;
use tokio::time::sleep;
use ursula_common::verb::{Lifetime, Op};
use ursula_wal::io::fault::Call;

use super::{Machine, SECTION_BYTES, SEGMENT_BYTES, add_runs, settle};
use crate::world::{BINARY, World, key};

const SCRUBBED: &str = "ursula_node_table_scrubbed_bytes_total";
const FAILURES: &str = "ursula_node_table_failures_total";

/// A node that has just begun to scrub its only table, with a read of 4 to 8 kB a second. Returns the table, too.
async fn with_one_table(machine: &mut Machine) -> (World, PathBuf) {
    let mut world = machine.start().await;
    add_runs(&mut world, 0..80, Lifetime::Forever).await;
    world.submit(Op::RequestPurge).await.expect("a purge");
    settle().await;
    let [(table, _)] = <[_; 1]>::try_from(machine.files("/tables/")).expect("a purge leaves one table");
    machine.config.log_scrub_bytes_per_second = SECTION_BYTES;
    (machine.restart(world).await, table)
}

#[tokio::test(start_paused = true)]
#[ignore = "slow"]
async fn finds_damage_late_in_a_table_although_no_process_lives_for_a_pass() {
    let test = async {
        let mut machine = Machine::new();
        let (mut world, table) = with_one_table(&mut machine).await;
        machine.disk.flip(&table, 8 * 200_000);
        for _ in 0..6 {
            sleep(Duration::from_secs(12)).await;
            if world.metric(FAILURES) > 0.0 {
                return;
            }
            assert!((40_000.0..100_000.0).contains(&world.metric(SCRUBBED)), "one group has the whole rate");
            world = machine.restart(world).await;
        }
        panic!("the scrub did not reach the damage");
    };
    LocalSet::new().run_until(test).await;
}

#[tokio::test(start_paused = true)]
#[ignore = "slow"]
async fn verifies_the_rest_of_a_table_after_an_error() {
    let test = async {
        let mut machine = Machine::new();
        let (world, table) = with_one_table(&mut machine).await;
        machine.disk.flip(&table, 8 * 20);
        settle().await;
        assert_eq!(world.metric(FAILURES), 1.0);
        assert!(world.metric(SCRUBBED) > 0.0);
    };
    LocalSet::new().run_until(test).await;
}

#[tokio::test(start_paused = true)]
#[ignore = "slow"]
async fn a_wrong_position_is_no_damage() {
    let test = async {
        let mut machine = Machine::new();
        let (world, table) = with_one_table(&mut machine).await;
        let name = table.to_string_lossy();
        let number = u64::from_str_radix(&name[name.len() - 16..], 16).expect("the number of a table");
        let slots = [u64::MAX, 0, 0, 0, number, 1001].map(u64::to_le_bytes);
        machine.disk.plant(Path::new("/data/scrub"), slots.as_flattened());
        let world = machine.restart(world).await;
        settle().await;
        assert_eq!(world.metric(FAILURES), 0.0);
        assert!(world.metric(SCRUBBED) > 0.0);
    };
    LocalSet::new().run_until(test).await;
}

#[tokio::test(start_paused = true)]
#[ignore = "slow"]
async fn continues_with_the_next_segment_after_a_restart() {
    let test = async {
        let mut machine = Machine::new();
        let mut world = machine.start().await;
        world.create(&key("long"), BINARY).await;
        for _ in 0..4 {
            world.append(&key("long"), BINARY, vec![7; 200_000]).await;
        }
        machine.config.log_scrub_bytes_per_second = SEGMENT_BYTES / 16;
        let opened = Arc::new(Mutex::new(BTreeSet::new()));
        for count in 1..=3 {
            world = machine.restart(world).await;
            settle().await;
            let segments = opened.clone();
            machine.disk.watch(move |_, call, path: &Path| {
                if call == Call::Open && path.extension() == Some("log".as_ref()) {
                    segments.lock().expect("no panic").insert(path.to_owned());
                }
                None
            });
            settle().await;
            machine.disk.unwatch();
            assert_eq!(opened.lock().expect("no panic").len(), count);
        }
    };
    LocalSet::new().run_until(test).await;
}
