//! Disk faults: calls that are slow, fail or crash the machine, and damaged files.

use std::io::ErrorKind;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use rand::RngExt as _;
use rand::seq::IndexedRandom as _;
use ursula_soak::IN_EVERY_RECORD;
use ursula_wal::io::FaultIo;
use ursula_wal::io::fault::{Call, Fault};

use super::{Action, DOWN_MS, HOLD_MS, Nemesis, SLOW_DISK_MS, pairs};
use crate::operator::Order;
use crate::simulation::World;

/// The fault of a disk.
#[derive(Default)]
pub(super) struct DiskFault {
    /// Whether the planned call has failed or crashed the machine.
    happened: Arc<AtomicBool>,
    crashes: bool,
    /// Whether the disk was full.
    pub(super) full: bool,
    /// Whether its calls hung for long.
    pub(super) hung: bool,
}

impl DiskFault {
    pub(super) fn disarm(&mut self, disk: &FaultIo) {
        disk.unwatch();
    }
}

/// Kinds of calls that may not fail unnoticed. The fault hits one of this many next calls.
const CALLS: [(Call, u32); 7] = [
    (Call::Write, 40),
    (Call::Sync, 40),
    (Call::Sync, 10),
    (Call::Rename, 5),
    (Call::SyncDir, 20),
    (Call::SyncDir, 5),
    (Call::Create, 5),
];
/// The directory of the log.
pub(super) const LOG: &str = "log";
/// The directory of the tables.
pub(super) const TABLES: &str = "tables";
/// Maximum number of flipped bits.
const FLIPS_MAX: u32 = 8;
/// How long a node lags before its leader's bytes are damaged.
const LAGS: Duration = Duration::from_millis(600);
/// After this time, a mark follows written bytes and proves that they were synced. Before, damage looks like a write
/// that was cut off by a crash.
const PROVEN_AFTER: Duration = Duration::from_secs(1);

impl Nemesis {
    /// Lets single calls of all disks take seconds for a while.
    pub(super) fn slow_calls(&mut self, world: &World) {
        let time = self.paced(HOLD_MS);
        self.note(world, format!("single disk calls are slow for {time:?}"));
        world.machines.iter().for_each(|machine| machine.slow_calls(world.sim.elapsed() + time));
    }

    /// Makes a disk call fail, or crashes the machine during or after the call. Sometimes calls are slow as well.
    pub(super) fn arm_disk_fault(&mut self, world: &mut World, crashes: bool) {
        let Some(index) = self.any_up() else { return };
        let (call, ahead) = *CALLS.choose(&mut self.random).expect("some calls");
        let left = self.random.random_range(0..ahead);
        let after = crashes && self.random.random_ratio(1, 2);
        let what = if !crashes {
            "fails"
        } else if after {
            "stops after"
        } else {
            "stops at"
        };
        self.note(world, format!("node {} {what} call {} of kind {call:?}", index + 1, left + 1));
        if self.random.random_ratio(1, 3) {
            self.slow_disk(world, index);
        }
        self.arm(world, index, crashes, after, left, move |made, _| made == call);
    }

    /// Stops a machine, preferably the leader, after its next checkpoint is in place while its log is slow.
    pub(super) fn arm_fault_after_checkpoint(&mut self, world: &mut World) {
        let Some(index) = self.leader_or_any() else { return };
        let time = self.time(SLOW_DISK_MS);
        self.note(world, format!("node {} stops after a checkpoint, and its log takes {time:?}", index + 1));
        world.machines[index].set_log(time);
        self.later(world, HOLD_MS, Action::QuickenDisk(index));
        self.arm(world, index, true, true, 0, |made, path| {
            made == Call::SyncDir && !path.ends_with(LOG) && !path.ends_with(TABLES)
        });
    }

    /// Arms the fault for the call after `left` other calls of that kind. If the machine is to crash after the call,
    /// for the next one.
    fn arm(
        &mut self,
        world: &World,
        index: usize,
        crashes: bool,
        after: bool,
        mut left: u32,
        counts: impl Fn(Call, &Path) -> bool + Send + 'static,
    ) {
        let happened = Arc::<AtomicBool>::default();
        self.disk_faults[index].happened = happened.clone();
        self.disk_faults[index].crashes = crashes;
        let mut reached = false;
        world.machines[index].disk.watch(move |_: u64, made: Call, path: &Path| {
            let counted = counts(made, path);
            let springs = if reached { after } else { counted && left == 0 && !after };
            reached |= counted && left == 0;
            left -= u32::from(counted && left > 0);
            if !springs || happened.swap(true, Ordering::Relaxed) {
                return None;
            }
            Some(if crashes { Fault::Crash } else { Fault::Fail(ErrorKind::Other) })
        });
        self.later(world, HOLD_MS, Action::Disarm(index));
    }

    /// Stops machines that crashed within a call, and checks nodes that ended on their own: they need a reason.
    pub(super) fn check_machines(&mut self, world: &mut World) {
        for index in 0..world.machines.len() {
            if self.down[index] {
                continue;
            }
            let happened = self.disk_faults[index].happened.load(Ordering::Relaxed);
            let ended = world.machines[index].take_result();
            if let Some(ended) = &ended {
                // A node that was removed from the cluster does not start again.
                let removed = self.changed_members && !self.members.contains(&(index as u64 + 1));
                let trap = &self.disk_faults[index];
                let excused = happened || trap.full || trap.hung || self.damaged() == Some(index as u64 + 1) || removed;
                tracing::info!("node {} has ended: {ended:?}", index + 1);
                if !excused {
                    world.add_violation(&format!("node {} has ended: {ended:?}", index + 1));
                }
            }
            if ended.is_some() || happened && self.disk_faults[index].crashes {
                let power = self.disk_faults[index].crashes || self.random.random_ratio(1, 2);
                self.disk_faults[index].happened = Arc::default();
                self.disk_faults[index].crashes = false;
                self.stop(world, index, power);
                self.later(world, DOWN_MS, Action::Start(index));
            }
        }
    }

    /// Schedules damage on a machine, always the same one.
    pub(super) fn schedule_damage(&mut self, world: &World) {
        let any = self.leader_or_any();
        let Some(index) = self.victim.or(any).filter(|index| !self.down[*index]) else { return };
        let disk = &world.machines[index].disk;
        let mut files: Vec<PathBuf> = disk.files().into_iter().filter(|file| is_log(file)).collect();
        let lags = self.random.random_ratio(1, 2);
        if lags {
            files.drain(..files.len().saturating_sub(1));
        } else if self.plan.has_tiny_tables && self.random.random_ratio(1, 2) {
            self.victim = Some(index);
            return self.damage_table(world, index);
        }
        let Some(file) = files.choose(&mut self.random) else { return };
        self.victim = Some(index);
        let file = file.clone();
        if lags {
            // An isolated node will need these bytes later, whatever their state is then.
            let mut others = self.hosts(world);
            let victim = others.remove(index);
            let alone = others.swap_remove(self.random.random_range(0..others.len()));
            others.push(victim);
            self.note(world, format!("{alone} is cut off before damage"));
            pairs(std::slice::from_ref(&alone), &others, |one, other| world.sim.partition(one, other));
            self.later_by(world, LAGS + PROVEN_AFTER + PROVEN_AFTER / 10, Action::Repair(vec![alone], others));
            let from = used_bits(disk, &file);
            self.later_by(world, LAGS, Action::ProveBytes(index, file, from));
        } else {
            self.later_by(world, Duration::ZERO, Action::ProveBytes(index, file, 0));
        }
    }

    /// Replaces the damaged node with the spare if an erasure waits for it. Damage in the seal of a shortened log file looks like a
    /// file that was cut off, so the node refuses to start, and asks for this.
    pub(crate) fn replace_absent_victim(&mut self, world: &mut World) {
        let Some(old) = self.damaged().filter(|_| world.removed.is_none()) else { return };
        let absence = format!("erasures: node {old} does not answer");
        let is_awaited = self.desk.trouble().is_some_and(|trouble| trouble.starts_with(&absence));
        if !is_awaited || !self.down[old as usize - 1] {
            return;
        }

        let new = self.plan.machines();
        self.note(world, format!("node {old} does not start, and node {new} takes its place"));
        if !std::mem::replace(&mut self.changed_members, true) {
            self.desk.order(Order::Admit(new));
            self.members.push(new);
        }

        self.remove_member(world, old);
        tracing::debug!(situation = "replaced_victims", old, new, "an erasure has waited for a node that cannot start");
    }

    /// Flips bits in a table of streams, or deletes it.
    fn damage_table(&mut self, world: &World, index: usize) {
        let disk = &world.machines[index].disk;
        let files: Vec<PathBuf> =
            disk.files().into_iter().filter(|file| file.parent().is_some_and(|dir| dir.ends_with(TABLES))).collect();
        let Some(file) = files.choose(&mut self.random) else { return };
        match used_bits(disk, file) {
            bits @ 1.. if self.random.random_ratio(3, 4) => self.damage(world, index, file, 0..bits),
            _ => {
                self.damaged = true;
                self.note(world, format!("{} of node {} is lost", file.display(), index + 1));
                disk.lose(file);
            }
        }
    }

    /// Schedules damage from this position on, once the bytes are provably synced.
    pub(super) fn damage_when_proven(&mut self, world: &World, index: usize, file: PathBuf, from: u64) {
        let to = used_bits(&world.machines[index].disk, &file);
        if from < to {
            self.later_by(world, PROVEN_AFTER, Action::Damage(index, file, from..to));
        }
    }

    /// Flips a bit in each record in the log of a follower, and leaves time for a purge to find that.
    pub(super) fn damage_records(&mut self, world: &mut World) {
        let index = usize::from(self.find_leader(world) == Some(0));
        self.flip_records(world, index);
        self.pass(world, PROVEN_AFTER + Duration::from_millis(self.plan.erasures.map_or(0, |it| it.deadline_ms)));
    }

    /// Stops a follower, and deletes the files of its log.
    pub(super) fn lose_log(&mut self, world: &mut World) {
        let index = usize::from(self.find_leader(world) == Some(0));
        (self.victim, self.damaged) = (Some(index), true);
        self.note(world, format!("node {} loses its log", index + 1));
        self.stop(world, index, false);

        let disk = &world.machines[index].disk;
        disk.files().iter().filter(|file| is_log(file)).for_each(|file| disk.lose(file));
        self.later(world, DOWN_MS, Action::Start(index));
    }

    /// Flips a bit in each record in the log of a machine.
    pub(super) fn flip_records(&mut self, world: &World, index: usize) {
        (self.victim, self.damaged) = (Some(index), true);
        self.note(world, format!("the records in the log of node {} are damaged", index + 1));
        let disk = &world.machines[index].disk;
        for file in disk.files().iter().filter(|file| is_log(file)) {
            let contents = disk.contents(file).unwrap_or_default();
            let places = (0..used_bits(disk, file) / 8).zip(contents.windows(IN_EVERY_RECORD.len()));
            places.filter(|(_, bytes)| *bytes == IN_EVERY_RECORD).for_each(|(at, _)| disk.flip(file, at * 8));
        }
    }

    /// Flips a few bits of a file. The machine should notice, even if it stops first.
    pub(super) fn damage(&mut self, world: &World, index: usize, file: &Path, bits: Range<u64>) {
        let disk = &world.machines[index].disk;
        if self.down[index] || disk.contents(file).is_none() {
            return;
        }
        self.damaged = true;
        for _ in 0..self.random.random_range(1..=FLIPS_MAX) {
            let bit = self.random.random_range(bits.clone());
            disk.flip(file, bit);
            self.note(world, format!("bit {bit} of {} of node {} is flipped", file.display(), index + 1));
        }
    }
}

pub(super) fn is_log(file: &Path) -> bool {
    file.extension().is_some_and(|extension| extension == "log")
}

/// The number of bits up to the last byte that is not zero.
pub(super) fn used_bits(disk: &FaultIo, file: &Path) -> u64 {
    let contents = disk.contents(file).unwrap_or_default();
    let mut used = &contents[..];
    // Most of a preallocated file is empty, and whole blocks are compared much faster than bytes.
    while let Some(before) = used.strip_suffix(&[0; 4096]) {
        used = before;
    }
    used.iter().rposition(|byte| *byte != 0).map_or(0, |last| (last as u64 + 1) * 8)
}
