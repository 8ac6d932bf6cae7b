//! Common accidents in a healthy cluster. Clients must be served again in time without any restart, and afterwards
//! another node may fail.

use std::ops::Range;
use std::time::Duration;

use rand::RngExt as _;
use rand::seq::{IndexedRandom as _, SliceRandom as _};
use ursula_storage_node::Work;

use super::{Action, CLOCK_JUMPS_MS, Nemesis};
use crate::machine::Files;
use crate::operator::{Order, glance};
use crate::plan::{Accident, Disks};
use crate::simulation::{LoadControl, World};

/// Timeout until clients are served at the start.
const BEGIN_MAX: Duration = Duration::from_secs(60);
/// Time until another node leads if the disk of a leader hangs.
const TAKEOVER: Duration = Duration::from_secs(10);
/// Time within which clients that waited for a response retry.
const ASK_AGAIN: Duration = Duration::from_secs(8);
/// Timeout until clients are served after disks have recovered, or nodes have failed.
pub(super) const SERVED_MAX: Duration = Duration::from_secs(15);
/// Timeout until a restarted node has caught up, also with an older copy of its data.
const HEALED_MAX: Duration = Duration::from_secs(60);
/// A hang that outlasts the usual patience of clients.
const LONG_HANG: Duration = Duration::from_secs(120);
/// Pause between the parts of an accident, in milliseconds.
const PAUSE_MS: Range<u64> = 1000..3000;

impl Nemesis {
    /// Runs an accident until the cluster is healthy again.
    pub(crate) fn run_accident(&mut self, world: &mut World, desk: &LoadControl, accident: Accident) {
        let begun = world.step_until(BEGIN_MAX, |_, _| desk.found().is_some());
        if !begun || !self.wait_until_served(world, desk, BEGIN_MAX, "from the begin on") {
            return;
        }
        let survivors = match accident {
            Accident::Hang { disks, works, time } => self.hang(world, desk, disks, works, time),
            Accident::OlderCopies => self.restore_older_copies(world, desk),
            Accident::Clocks => self.jump_clocks(world),
            Accident::WrongClockAtStart(direction) => self.start_with_wrong_clock(world, desk, direction),
            Accident::Failovers => self.kill_leaders(world, desk),
            Accident::UnfitSurvivor => self.leave_unfit_survivor(world, desk),
            Accident::LaggingFollower => self.leave_followers_behind(world, desk),
            Accident::UnreadableTables { nodes } => self.break_and_repair_tables(world, desk, nodes),
            Accident::Lasting(fault) => return self.leave_fault(world, desk, fault),
            Accident::SharedRequests => return self.count_turns(world, desk),
            Accident::Outage(outage) => return self.take_cluster_away(world, desk, outage),
            Accident::CorrectedClocks(clocks) => return self.correct_wrong_clocks(world, desk, clocks),
            // The cluster cannot lose another node until the replica is repaired.
            Accident::DamagedLeader => return self.damage_leader(world, desk),
            Accident::DamagedRecords => return self.damage_records(world),
            Accident::LostLog => return self.lose_log(world),
        };
        if !world.is_good() || !desk.is_good() {
            return;
        }
        // Five nodes may host groups with three replicas, so only one of the others fails.
        let Some(dead) = self.voters().into_iter().find(|index| !survivors.contains(index)) else { return };
        self.note(world, format!("node {} dies", dead + 1));
        self.stop(world, dead, true);
        self.wait_until_served(world, desk, SERVED_MAX, "by the others after a node has died");
        self.later_by(world, Duration::ZERO, Action::Start(dead));
        self.wait_until_served(world, desk, SERVED_MAX, "after the node has restarted");
        self.next = Duration::ZERO;
    }

    /// Makes disk calls hang. Returns a majority that contains as many of these nodes as possible.
    fn hang(
        &mut self,
        world: &mut World,
        desk: &LoadControl,
        disks: Disks,
        works: &[Work],
        time: Duration,
    ) -> Vec<usize> {
        let mut voters = self.voters();
        let leader = self.find_leader(world).unwrap_or(voters[0]);
        // The leader comes first.
        voters.sort_by_key(|index| *index != leader);
        let hung = match disks {
            Disks::OfLeader => voters[..1].to_vec(),
            Disks::OfFollower => voters[1..2].to_vec(),
            Disks::All => voters.clone(),
        };
        let end = world.sim.elapsed() + time;
        self.note(world, format!("{works:?} of the disks of nodes {:?} hangs for {time:?}", names(&hung)));
        for index in &hung {
            self.disk_faults[*index].hung = true;
            world.machines[*index].hang(works, end);
        }
        if disks != Disks::All && time > TAKEOVER {
            self.pass(world, TAKEOVER);
            self.wait_until_served(world, desk, ASK_AGAIN, "while one disk hangs");
            if hung.iter().all(|index| world.machines[*index].has_hanging_call(world.sim.elapsed())) {
                tracing::info!(situation = "service_beside_a_hanging_disk", "clients are served");
            }
        }
        let left = end.saturating_sub(world.sim.elapsed());
        self.pass(world, left);
        self.wait_until_served(world, desk, SERVED_MAX, "after disks have recovered");
        if time >= LONG_HANG {
            tracing::info!(situation = "recoveries_after_two_minutes", "clients are served");
        }
        let pause = self.time(PAUSE_MS);
        self.pass(world, pause);
        self.majority_with(&hung)
    }

    /// Restores nodes from older copies of their data directories, one after the other. Returns these nodes, a
    /// majority.
    fn restore_older_copies(&mut self, world: &mut World, desk: &LoadControl) -> Vec<usize> {
        let victims = self.majority_with(&[]);
        for index in &victims {
            let copy = self.copy_node(world, desk, *index);
            let pause = self.time(PAUSE_MS);
            self.pass(world, pause);
            self.put_copy_back(world, *index, &copy);
            let pause = self.time(PAUSE_MS);
            self.pass(world, pause);
            self.heal(world, desk, *index, "it was restored from an older copy");
            if !world.is_good() || !desk.is_good() {
                break;
            }
        }
        victims
    }

    /// Stops a node, copies its files, and starts it again.
    pub(super) fn copy_node(&mut self, world: &mut World, desk: &LoadControl, index: usize) -> Files {
        self.stop(world, index, false);
        let copy = world.machines[index].copy_files();
        self.later_by(world, Duration::ZERO, Action::Start(index));
        self.wait_until_served(world, desk, SERVED_MAX, "while a node is copied");
        copy
    }

    /// Restarts a node with older files.
    pub(super) fn put_copy_back(&mut self, world: &mut World, index: usize, copy: &Files) {
        self.stop(world, index, false);
        self.note(world, format!("node {} gets an older copy of its data directory", index + 1));
        world.machines[index].replace_files(copy);
        self.later_by(world, Duration::ZERO, Action::Start(index));
    }

    /// Waits until a node has caught up. Adds a violation if that takes too long `after` an event.
    pub(super) fn heal(&mut self, world: &mut World, desk: &LoadControl, index: usize, after: &str) {
        self.desk.order(Order::Heal(index as u64 + 1));
        let healed = world.step_until(HEALED_MAX, |world, _| {
            self.run_scheduled(world);
            self.desk.is_idle() || !world.is_good() || !desk.is_good()
        });
        if !healed {
            world.add_violation(&format!("node {} has not caught up {HEALED_MAX:?} after {after}", index + 1));
        }
    }

    /// The machine that leads most groups with streams.
    pub(super) fn find_leader(&self, world: &mut World) -> Option<usize> {
        self.find_leader_within(world, glance(self.plan.latency_max))
    }

    /// The same among the nodes that answer within `patience`.
    pub(super) fn find_leader_within(&self, world: &mut World, patience: Duration) -> Option<usize> {
        self.desk.order(Order::Look(patience));
        world.step_until(BEGIN_MAX, |_, _| self.desk.is_idle());
        self.desk.leader().map(|node| node as usize - 1)
    }

    /// Makes clocks of nodes jump for a moment, one after the other. The last clock may stay wrong.
    fn jump_clocks(&mut self, world: &mut World) -> Vec<usize> {
        let mut voters = self.voters();
        voters.shuffle(&mut self.random);
        for (count, index) in voters.iter().enumerate() {
            let ms = *CLOCK_JUMPS_MS.choose(&mut self.random).expect("some jumps");
            self.note(world, format!("the clock of node {} is wrong by {ms} ms", index + 1));
            world.machines[*index].clock.set_error_ms(ms);
            let pause = self.time(PAUSE_MS);
            self.pass(world, pause);
            if count + 1 < voters.len() || self.random.random_ratio(1, 2) {
                self.note(world, format!("the clock of node {} is right", index + 1));
                world.machines[*index].clock.set_error_ms(0);
                self.pass(world, pause);
            } else {
                self.wrong_clock = Some(*index);
            }
        }
        self.majority_with(&[])
    }

    /// The clock to change instead of that of machine `index`: always the same one if streams have lifetimes.
    pub(super) fn clock_to_jump(&mut self, world: &World, index: usize) -> usize {
        if self.plan.load.lifetimes == 0 || index >= world.machines.len() {
            return index;
        }
        *self.wrong_clock.get_or_insert(index)
    }

    pub(super) fn voters(&self) -> Vec<usize> {
        self.members.iter().map(|member| *member as usize - 1).collect()
    }

    /// A minimal majority of voters that contains as many of `wanted` as possible.
    pub(super) fn majority_with(&mut self, wanted: &[usize]) -> Vec<usize> {
        let mut voters = self.voters();
        voters.shuffle(&mut self.random);
        voters.sort_by_key(|index| !wanted.contains(index));
        voters.truncate(voters.len() / 2 + 1);
        voters
    }

    pub(super) fn pass(&mut self, world: &mut World, time: Duration) {
        world.step_until(time, |world, _| {
            self.run_scheduled(world);
            !world.is_good()
        });
    }

    /// Waits until every stream has accepted an append. Adds a violation after `time`.
    pub(super) fn wait_until_served(
        &mut self,
        world: &mut World,
        desk: &LoadControl,
        time: Duration,
        when: &str,
    ) -> bool {
        let Some(found) = desk.found().filter(|_| world.is_good()) else { return false };
        found.expect_service();
        let served = world.step_until(time, |world, _| {
            self.run_scheduled(world);
            found.is_served() || !world.is_good() || !desk.is_good()
        });
        if !served {
            world.add_violation(&format!("clients are not served within {time:?} {when}"));
        }
        world.is_good() && desk.is_good()
    }
}

fn names(indexes: &[usize]) -> Vec<usize> {
    indexes.iter().map(|index| index + 1).collect()
}
