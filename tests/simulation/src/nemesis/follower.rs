//! An accident in which a follower misses trims and compaction while a gateway reads from it. Gateways prefer the
//! leader, so the script forces both ways to a follower: a feed that resumes there, and a hedged read.

mod trimmed;

use std::time::Duration;

use super::accident::SERVED_MAX;
use super::{Action, Nemesis, pairs};
use crate::gateway;
use crate::simulation::{LoadControl, World};
use trimmed::TrimmedStream;

/// The gateway that reads from the follower. The other one serves the writers meanwhile.
const GATEWAY: usize = 1;
/// Time for the load to fill its streams and to open its feeds.
const WARM_UP: Duration = Duration::from_secs(3);
/// How far the feeds are behind the follower: enough for their next records to leave its log.
const FEED_LAG: Duration = Duration::from_secs(3);
/// How far the follower is behind at the first read: enough for trims, and for the deletion of replaced objects.
const FOLLOWER_LAG: Duration = Duration::from_secs(6);
/// How long the gateway reaches only the follower.
const RESUMING: Duration = Duration::from_secs(4);
/// A latency with which a round trip exceeds the hedge delay of 500 ms.
const SLOW_LINK: Duration = Duration::from_millis(300);
/// Time for an acknowledged append to reach every replica.
const REPLICATION: Duration = Duration::from_millis(300);

impl Nemesis {
    /// Lets one follower at a time fall behind. Needs three nodes, one group with streams, and two gateways.
    pub(super) fn leave_followers_behind(&mut self, world: &mut World, desk: &LoadControl) -> Vec<usize> {
        self.pass(world, WARM_UP);
        if let Some(follower) = self.find_follower(world, desk, 0) {
            self.resume_feeds_at(world, follower);
            self.reconnect_follower(world, desk, follower);
        }
        self.forget_recent_changes(world, desk);
        // Hedged reads go to the follower that the topology lists first, which can be either.
        for rank in 0..2 {
            if let Some(follower) = self.find_follower(world, desk, rank) {
                if let Err(violation) = self.hedge_reads_to(world, follower, format!("run-{rank}")) {
                    world.add_violation(&violation);
                }
                self.reconnect_follower(world, desk, follower);
            }
        }
        self.majority_with(&[])
    }

    /// Makes feeds ask the follower for records whose objects compaction has replaced and deleted.
    fn resume_feeds_at(&mut self, world: &mut World, follower: usize) {
        let gateway = vec![gateway::host(GATEWAY)];
        let (alone, others) = self.alone(world, follower);
        self.note(world, format!("{gateway:?} is cut off from all nodes"));
        pairs(&gateway, &self.hosts(world), |one, other| world.sim.partition(one, other));
        self.pass(world, FEED_LAG);
        self.leave_behind(world, follower);
        self.pass(world, FOLLOWER_LAG);

        self.note(world, format!("{gateway:?} reaches only {alone:?}"));
        let misses_before = world.objects.misses();
        self.run_action(world, Action::Repair(gateway.clone(), alone));
        self.pass(world, RESUMING);
        if world.objects.misses() > misses_before {
            tracing::info!(situation = "reads_of_deleted_packs", "a replica lists objects that are gone");
        }
        self.run_action(world, Action::Repair(gateway, others));
    }

    /// Restarts each node, so that a new reader of many streams has to search them.
    fn forget_recent_changes(&mut self, world: &mut World, desk: &LoadControl) {
        for index in self.voters() {
            self.note(world, format!("node {} is restarted", index + 1));
            self.stop(world, index, false);
            self.later_by(world, Duration::ZERO, Action::Start(index));
            self.heal(world, desk, index, "it was restarted");
        }
        self.wait_until_served(world, desk, SERVED_MAX, "after all nodes were restarted");
    }

    /// Makes the gateway get descriptions from the leader, and pages from the follower.
    fn hedge_reads_to(&mut self, world: &mut World, follower: usize, name: String) -> Result<(), String> {
        let gateway = vec![gateway::host(GATEWAY)];
        let (_, others) = self.alone(world, follower);
        let stream = TrimmedStream::create(world, name)?;
        self.pass(world, REPLICATION);
        self.leave_behind(world, follower);
        stream.trim_and_append(world)?;
        self.note(world, format!("between {gateway:?} and {others:?} all takes {SLOW_LINK:?}"));
        pairs(&gateway, &others, |one, other| world.sim.set_link_latency(one, other, SLOW_LINK));
        stream.check_reads(world)?;
        self.run_action(world, Action::Quicken(gateway, others));
        Ok(())
    }

    /// Cuts the follower off from the other nodes.
    fn leave_behind(&mut self, world: &mut World, follower: usize) {
        let (alone, others) = self.alone(world, follower);
        self.note(world, format!("{alone:?} misses trims and compaction"));
        pairs(&alone, &others, |one, other| world.sim.partition(one, other));
    }

    fn reconnect_follower(&mut self, world: &mut World, desk: &LoadControl, follower: usize) {
        let (alone, others) = self.alone(world, follower);
        self.run_action(world, Action::Repair(alone, others));
        self.heal(world, desk, follower, "it was reconnected");
        self.wait_until_served(world, desk, SERVED_MAX, "after a follower has caught up");
    }

    /// The machine of the first or the second follower. `None` after a violation, or without a leader.
    fn find_follower(&self, world: &mut World, desk: &LoadControl, rank: usize) -> Option<usize> {
        if !world.is_good() || !desk.is_good() {
            return None;
        }
        let leader = self.find_leader(world)?;
        self.voters().into_iter().filter(|index| *index != leader).nth(rank)
    }
}
