//! Unreadable sectors: at random, and as an accident that must be noticed and repaired.

use std::path::PathBuf;
use std::time::Duration;

use rand::RngExt as _;
use rand::seq::IndexedRandom as _;
use ursula_wal::io::FaultIo;
use ursula_wal::io::fault::SECTOR_BYTES;

use super::Nemesis;
use super::accident::SERVED_MAX;
use super::disk::{LOG, TABLES, is_log, used_bits};
use crate::operator::Order;
use crate::simulation::{LoadControl, World};

/// Without the header of a segment a node does not start, and the operator has no machine to replace it.
const SEGMENT_HEADER_BYTES: u64 = 4096;
/// Timeout until a node has written a table, and has noticed that it is unreadable.
const NOTICED_MAX: Duration = Duration::from_secs(30);
/// Timeout until a new replica has its vote.
const REPAIRED_MAX: Duration = Duration::from_secs(60);
const PAUSE: Duration = Duration::from_secs(1);

impl Nemesis {
    /// Breaks a sector in a few files of a machine, always the same one as for other damage.
    pub(super) fn break_some_sectors(&mut self, world: &World) {
        let any = self.leader_or_any();
        let Some(index) = self.victim.or(any) else { return };
        let disk = &world.machines[index].disk;
        for folder in [LOG, TABLES, "checkpoints"] {
            let mut files = files_in(disk, folder);
            files.retain(|file| used_bits(disk, file) > 0);
            let Some(file) = files.choose(&mut self.random) else { continue };
            let first = if is_log(file) { SEGMENT_HEADER_BYTES } else { 0 };
            let bytes = first..used_bits(disk, file) / 8;
            if bytes.is_empty() || self.random.random_ratio(1, 2) {
                continue;
            }
            let byte = self.random.random_range(bytes);
            self.victim = Some(index);
            self.damaged = true;
            disk.break_sector(file, byte);
            self.note(world, format!("byte {byte} of {} of node {} is unreadable", file.display(), index + 1));
            tracing::debug!(situation = "unreadable_sectors", "a sector breaks");
        }
    }

    /// Breaks the tables of the leader, and of others, on so many `nodes` in all. One repair must heal each node.
    /// Needs three nodes and one group with streams. Returns a majority with these nodes.
    pub(super) fn break_and_repair_tables(
        &mut self,
        world: &mut World,
        desk: &LoadControl,
        nodes: usize,
    ) -> Vec<usize> {
        let leader = self.find_leader(world).unwrap_or_default();
        let victims: Vec<usize> = (leader..leader + nodes).map(|index| index % 3).collect();
        self.victim = Some(leader);
        self.damaged = true;
        for index in &victims {
            self.break_tables_until_noticed(world, *index);
            self.wait_until_served(world, desk, SERVED_MAX, "beside unreadable tables");
        }
        for index in &victims {
            if world.is_good() && desk.is_good() {
                self.rebuild(world, desk, *index);
            }
        }
        self.majority_with(&victims)
    }

    /// Repeats the fault, because a node may have no file yet, or only replaced ones.
    fn break_tables_until_noticed(&mut self, world: &mut World, index: usize) {
        self.note(world, format!("the tables of node {} are unreadable", index + 1));
        self.desk.order(Order::AwaitDamage(index as u64 + 1));
        let disk = world.machines[index].disk.clone();
        let late = world.sim.elapsed() + NOTICED_MAX;
        while world.is_good() && !self.desk.is_idle() {
            if world.sim.elapsed() >= late {
                return world.add_violation(&format!("node {} does not report its unreadable tables", index + 1));
            }
            for file in files_in(&disk, TABLES) {
                for byte in (0..used_bits(&disk, &file) / 8).step_by(SECTOR_BYTES) {
                    disk.break_sector(&file, byte);
                }
            }
            self.pass(world, PAUSE);
        }
    }

    fn rebuild(&mut self, world: &mut World, desk: &LoadControl, index: usize) {
        self.desk.order(Order::Rebuild(index as u64 + 1));
        if !world.step_until(REPAIRED_MAX, |_, _| self.desk.is_idle()) {
            return world.add_violation(&format!("node {} is not repaired within {REPAIRED_MAX:?}", index + 1));
        }
        // The followers learn of the new voters.
        self.pass(world, PAUSE);
        self.heal(world, desk, index, "its repair");
        tracing::info!(situation = "repairs_of_unreadable_tables", "a replica is whole again");
    }
}

fn files_in(disk: &FaultIo, folder: &str) -> Vec<PathBuf> {
    disk.files().into_iter().filter(|file| file.parent().is_some_and(|parent| parent.ends_with(folder))).collect()
}
