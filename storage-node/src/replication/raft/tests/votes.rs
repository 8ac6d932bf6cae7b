//! What a replica must remember before it votes.

use std::time::Duration;

use openraft::storage::RaftLogStorage;
use openraft::{RaftLogReader, Vote};
use tokio::task::LocalSet;
use tokio::time::sleep;
use ursula_wal::FaultIo;
use ursula_wal::io::fault::{Keep, Part};

use super::super::{DiskLog, Storage};
use super::world::{GROUP, open, with_voters};
use crate::disk::data_dir::Tombstone;

async fn open_log(disk: &FaultIo) -> DiskLog {
    let Storage::Disk { dir, journal, found, .. } = open(disk, 1)(GROUP) else { panic!("a log in memory") };
    DiskLog::open(GROUP, journal, dir.sizes(), found).await.expect("a log")
}

#[tokio::test(start_paused = true)]
async fn a_saved_vote_survives_a_loss_of_power() {
    let test = async {
        let disk = FaultIo::new(64 << 20);
        let vote = Vote::new(7, 2);
        open_log(&disk).await.save_vote(&vote).await.expect("saved");

        disk.power_loss(Keep { sectors: Part::None, names: Part::None });

        assert_eq!(open_log(&disk).await.read_vote().await.expect("read"), Some(vote));
    };

    LocalSet::new().run_until(test).await;
}

/// Its vote could elect a leader that lacks entries which only the removed replica had acknowledged.
#[tokio::test(start_paused = true)]
async fn a_removed_replica_votes_only_when_it_has_its_entries_again() {
    with_voters(3, 1, async |world| {
        world.append(1).await;
        world.agreed(&[1, 2, 3], 1).await;
        let leader = world.leader().await;
        let (removed, candidate) = (leader % 3 + 1, (leader + 1) % 3 + 1);
        let status = world.replica(leader).status(GROUP);
        let term = world.replica(leader).led_term().expect("it leads");

        let dead_leader = world.kill(leader).await;
        let removal = Tombstone { group: GROUP.0, term, last: status.last + 1 };
        world.replica(removed).disk.as_ref().expect("a disk").dir.write_tombstone(removal).expect("a tombstone");
        let dead = world.kill(removed).await;
        world.restart(dead).await;

        sleep(Duration::from_secs(30)).await;
        assert!(!world.replica(candidate).leads() && !world.replica(removed).leads());

        // With the old leader there is a quorum, and the replica catches up.
        world.restart(dead_leader).await;
        world.append(2).await;
        world.agreed(&[1, 2, 3], 2).await;
        sleep(Duration::from_secs(1)).await;

        let leader = world.leader().await;
        world.kill(leader).await;
        world.append(3).await;
    })
    .await;
}
