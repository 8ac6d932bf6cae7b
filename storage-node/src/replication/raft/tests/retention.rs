//! A member that was absent gets entries while those are cheaper than a snapshot, and within the limits.

use std::sync::atomic::Ordering;
use std::time::Duration;

use tokio::time::sleep;

use super::command;
use super::world::{Mode, SIZES, with_voters};

/// A follower misses entries of about 100 bytes, and the leader writes a checkpoint.
#[derive(Clone, Copy)]
struct Absence {
    entries: u64,
    snapshot_bytes: u64,
    is_disk_full: bool,
}

const LONG: Absence = Absence { entries: 4 * SIZES.entries_kept, snapshot_bytes: 1 << 30, is_disk_full: false };

async fn needs_snapshot(absence: Absence) -> bool {
    let mut snapshots = 0;
    with_voters(3, 1, async |world| {
        let leader = world.leader().await;
        let away = leader % 3 + 1;
        world.append(1).await;
        world.agreed(&[1, 2, 3], 1).await;
        world.set(away, Mode::Cut);
        let replica = world.replica(leader).clone();
        let disk = replica.disk.as_ref().expect("a disk");
        replica.set_unoffloaded_bytes(absence.snapshot_bytes);
        if absence.is_disk_full {
            disk.dir.log().reserve_for_upkeep(1 << 40, 0);
            disk.dir.run_maintenance().await.expect("a check of the space");
        }
        let last = absence.entries + 1;
        for at in 2..=last {
            replica.propose(vec![command(at, 100)]).await.expect("committed");
        }
        replica.checkpoint().await;
        sleep(Duration::from_secs(5)).await;
        world.set(away, Mode::Open);
        world.agreed(&[1, 2, 3], last).await;
        snapshots = world.wires[&(leader, away)].snapshots.load(Ordering::Relaxed);
        sleep(Duration::from_secs(1)).await;
        assert!(disk.log.first() + SIZES.entries_kept >= last, "the entries go when the member has them");
    })
    .await;
    snapshots > 0
}

#[tokio::test(start_paused = true)]
async fn a_checkpoint_leaves_the_newest_entries() {
    assert!(!needs_snapshot(Absence { entries: SIZES.entries_kept / 2, snapshot_bytes: 0, ..LONG }).await);
}

#[tokio::test(start_paused = true)]
async fn more_entries_stay_while_they_are_cheaper_than_a_snapshot() {
    assert!(!needs_snapshot(LONG).await);
    assert!(needs_snapshot(Absence { snapshot_bytes: 5000, ..LONG }).await);
}

#[tokio::test(start_paused = true)]
#[ignore = "slow"]
async fn memory_and_disk_limit_the_entries_for_an_absent_member() {
    assert!(needs_snapshot(Absence { entries: 33 * SIZES.entries_kept, ..LONG }).await);
    assert!(needs_snapshot(Absence { is_disk_full: true, ..LONG }).await);
}
