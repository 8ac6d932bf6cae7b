//! Removing streams frees a full disk, as `disk_full` and the alert TablesFailing advise.

use std::path::Path;
use std::time::Duration;

use tokio::task::LocalSet;
use ursula_common::verb::{Create, Lifetime, Op, Trim};
use ursula_common::{Attributes, Error};
use ursula_tests::noise;
use ursula_wal::Io;

use super::{DISK_BYTES, Machine, SEGMENT_BYTES, add_runs, run, settle};
use crate::gate::Gate;
use crate::world::{BINARY, World, append, create, created, eventually, key};

const FAILURES: &str = "ursula_node_table_failures_total";
const TABLE_BYTES: &str = "ursula_node_table_bytes";

async fn is_full(world: &mut World) -> bool {
    // The node refuses an append before it looks for the stream.
    world.submit(append(&key("missing"), BINARY, "x")).await == Err(Error::DiskFull)
}

/// Shrinks the disk until this much is free although the node has given up all that it can spare.
async fn leave_free(machine: &Machine, world: &mut World, bytes: u64) {
    let free = || machine.disk.free(Path::new("/data")).expect("a disk");
    while free() != bytes {
        machine.disk.set_capacity(DISK_BYTES);
        machine.disk.set_capacity(DISK_BYTES - free() + bytes);
        settle().await;
    }
    assert!(is_full(world).await);
}

#[tokio::test(start_paused = true)]
#[ignore = "slow"]
async fn the_expiry_of_a_tenth_frees_a_disk_that_tables_have_filled() {
    let test = async {
        let machine = Machine::new();
        let mut world = machine.start().await;
        add_runs(&mut world, 0..30, Lifetime::Ttl(60)).await;
        add_runs(&mut world, 30..300, Lifetime::Forever).await;
        settle().await;
        let table_bytes = world.metric(TABLE_BYTES);
        // Many times `disk_reserve_bytes` are still free.
        leave_free(&machine, &mut world, SEGMENT_BYTES + table_bytes as u64).await;
        machine.clock.advance(Duration::from_secs(61));
        eventually("smaller tables", async || world.metric(TABLE_BYTES) < 0.95 * table_bytes).await;
        settle().await;
        assert!(!is_full(&mut world).await);
        assert_eq!(world.metric(FAILURES), 0.0);
    };
    LocalSet::new().run_until(test).await;
}

#[tokio::test(start_paused = true)]
#[ignore = "slow"]
async fn a_merge_without_room_blocks_no_other_and_runs_after_deletions_or_on_a_larger_disk() {
    for is_enlarged in [false, true] {
        let test = async {
            let machine = Machine::new();
            let mut world = machine.start().await;
            add_runs(&mut world, 0..300, Lifetime::Forever).await;
            leave_free(&machine, &mut world, 200 << 10).await;
            let table_bytes = world.metric(TABLE_BYTES);
            let tables = world.metric("ursula_node_group_tables");
            for number in 0..100 {
                world.delete(&run(&world, number)).await;
                tokio::time::sleep(Duration::from_millis(400)).await;
            }
            assert!(world.metric(FAILURES) > 0.0 && is_full(&mut world).await);
            assert!(world.metric("ursula_node_group_tables") < tables + 10.0, "20 flushes were merged");
            if is_enlarged {
                machine.disk.set_capacity(DISK_BYTES);
            }
            for number in 100..if is_enlarged { 200 } else { 280 } {
                world.delete(&run(&world, number)).await;
            }
            eventually("the merge", async || world.metric(TABLE_BYTES) < 0.75 * table_bytes).await;
            settle().await;
            let failures = world.metric(FAILURES);
            settle().await;
            assert_eq!(world.metric(FAILURES), failures);
            world.append(&run(&world, 299), BINARY, "again").await;
        };
        LocalSet::new().run_until(test).await;
    }
}

#[tokio::test(start_paused = true)]
#[ignore = "slow"]
async fn a_merge_gives_its_room_to_the_tombstones_of_later_deletions() {
    let test = async {
        let machine = Machine::new();
        let mut world = machine.start().await;
        // The tables consist of names, so the tombstones are as large as what they delete.
        let attributes = Attributes::from_stored(r#"{"tags":["a","b","c","d","e","f"]}"#).expect("attributes");
        for number in 0..100 {
            let key = world.key_in(1, &format!("{number}-{}", "x".repeat(900)));
            let Op::Create(plain) = create(&key, BINARY) else { unreachable!() };
            let lifetime = Lifetime::Ttl(if number < 10 { 60 } else { 120 });
            let tagged = Create { lifetime, attributes: Some(attributes.clone()), ..plain };
            created(world.submit(Op::Create(tagged)).await);
        }
        settle().await;
        let table_bytes = world.metric(TABLE_BYTES);
        leave_free(&machine, &mut world, (1.1 * table_bytes) as u64).await;
        machine.clock.advance(Duration::from_secs(61));
        // The merge after the first tenth has ended, and the next checkpoint has not begun.
        tokio::time::sleep(Duration::from_secs(1)).await;
        machine.clock.advance(Duration::from_secs(60));
        eventually("a failed checkpoint", async || world.metric(FAILURES) > 0.0).await;
        eventually("smaller tables", async || world.metric(TABLE_BYTES) < 0.1 * table_bytes).await;
        settle().await;
        assert!(!is_full(&mut world).await);
    };
    LocalSet::new().run_until(test).await;
}

#[tokio::test(start_paused = true)]
#[ignore = "slow"]
async fn deletions_and_trims_free_the_log_between_records_that_stay() {
    let test = async {
        let machine = Machine::new();
        let mut world = machine.start().await;
        let [kept, deleted, trimmed] = ["kept", "deleted", "trimmed"].map(|name| world.key_in(1, name));
        let other = world.key_in(2, "other");
        for key in [&kept, &deleted, &trimmed, &other] {
            world.create(key, BINARY).await;
        }
        for key in [&deleted, &other, &trimmed] {
            world.append(&kept, BINARY, "k").await;
            for _ in 0..20 {
                world.append(key, BINARY, vec![7; 60_000]).await;
            }
        }
        let to = world.describe(&trimmed).await.expect("a stream").tail;
        world.append(&trimmed, BINARY, "rest").await;
        for op in [Op::Delete(deleted), Op::Trim(Trim { key: trimmed.clone(), to, cut: None })] {
            leave_free(&machine, &mut world, 100 << 10).await;
            world.submit(op).await.expect("accepted on a full disk");
            settle().await;
            world.append(&kept, BINARY, "k").await;
        }
        let written = world.metric("ursula_node_table_written_bytes_total");
        settle().await;
        assert_eq!(world.metric("ursula_node_table_written_bytes_total"), written, "merges come to an end");
        let world = machine.restart(world).await;
        assert_eq!(world.content(&kept, 0).await, b"kkkkk");
        assert_eq!(world.content(&trimmed, to.0).await, b"rest");
        assert!(world.content(&other, 0).await == vec![7; 20 * 60_000]);
    };
    LocalSet::new().run_until(test).await;
}

#[tokio::test(start_paused = true)]
#[ignore = "slow"]
async fn a_purge_on_a_disk_without_room_leaves_the_log_writable_and_ends_on_a_larger_one() {
    let test = async {
        let machine = Machine::new();
        let mut world = machine.start().await;
        let kept = key("kept");
        world.create(&kept, BINARY).await;
        world.append(&kept, BINARY, vec![7; 200_000]).await;
        leave_free(&machine, &mut world, 50 << 10).await;
        world.submit(Op::RequestPurge).await.expect("accepted on a full disk");
        for _ in 0..3 {
            settle().await;
        }
        assert_eq!(world.metric("ursula_node_erasures_pending"), 1.0);
        machine.disk.set_capacity(DISK_BYTES);
        eventually("the end of the purge", async || world.metric("ursula_node_erasures_pending") == 0.0).await;
        settle().await;
        world.append(&kept, BINARY, "again").await;
    };
    LocalSet::new().run_until(test).await;
}

#[tokio::test(start_paused = true)]
#[ignore = "slow"]
async fn a_local_store_drops_a_small_share_of_deleted_bytes_once_the_disk_is_full() {
    let test = async {
        let mut machine = Machine::new();
        machine.platform.store = Some(Gate::new());
        machine.config.store = Some("local".to_owned());
        machine.config.gc_grace_ms = Some(1000);
        let mut world = machine.start().await;
        for number in 0..8 {
            world.create(&run(&world, number), BINARY).await;
            world.append(&run(&world, number), BINARY, noise(number as u64, 5000)).await;
        }
        settle().await;
        world.delete(&run(&world, 4)).await;
        settle().await;
        let deleted = "ursula_node_store_deleted_total";
        assert_eq!(world.metric(deleted), 0.0);
        leave_free(&machine, &mut world, 200 << 10).await;
        eventually("the deletion of the old object", async || world.metric(deleted) == 1.0).await;
        assert!(world.content(&run(&world, 5), 0).await == noise(5, 5000));
    };
    LocalSet::new().run_until(test).await;
}

#[tokio::test(start_paused = true)]
#[ignore = "slow"]
async fn a_local_store_writes_no_merged_object_without_room_for_it() {
    let test = async {
        let mut machine = Machine::new();
        machine.platform.store = Some(Gate::new());
        machine.config.store = Some("local".to_owned());
        let mut world = machine.start().await;
        for number in 0..8 {
            world.create(&run(&world, number), BINARY).await;
            world.append(&run(&world, number), BINARY, noise(number as u64, 50_000)).await;
        }
        leave_free(&machine, &mut world, 200 << 10).await;
        world.delete(&run(&world, 4)).await;
        world.submit(Op::RequestPurge).await.expect("accepted on a full disk");
        for _ in 0..3 {
            settle().await;
        }
        let merged = "ursula_node_store_merged_total";
        assert_eq!(world.metric(merged), 0.0);
        machine.disk.set_capacity(DISK_BYTES);
        eventually("the rewrite", async || world.metric(merged) > 0.0).await;
    };
    LocalSet::new().run_until(test).await;
}
