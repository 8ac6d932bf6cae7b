//! Simulates several seeds, each in its own process.

use std::io::Read as _;
use std::path::PathBuf;
use std::process::{Child, Command, Stdio};
use std::time::Duration;

use clap::ValueEnum;

use crate::choice::Choice;

/// What a seed simulates.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub enum Scenario {
    /// An operator forms a cluster, which then meets every kind of load and fault.
    Faults,
    /// Nodes with a list of peers form a cluster, join it and replace lost disks, without an operator.
    Formation,
}

/// The seeds to simulate.
#[derive(Debug, Clone)]
pub struct Seeds {
    /// What they simulate.
    pub scenario: Scenario,
    /// Their load and their faults.
    pub choice: Choice,
    /// The first seed.
    pub first: u64,
    /// Number of seeds.
    pub count: u64,
    /// Number of parallel processes.
    pub jobs: usize,
    /// Whether to stop at the first failure.
    pub stop_at_first: bool,
}

const LOOK_EVERY: Duration = Duration::from_millis(10);
/// A seed hangs after this many checks, which take 5 minutes. (The clock of this process is simulated.)
const LOOKS_MAX: u32 = 30_000;
/// Interval of progress reports, in seeds.
const TELL_EVERY: u64 = 50;

struct Running {
    seed: u64,
    child: Child,
    looks: u32,
}

/// Simulates seeds with the current program. `tell` gets a line for each failure. Returns the seeds that failed.
pub fn run_seeds(seeds: &Seeds, tell: &mut dyn FnMut(&str)) -> Vec<u64> {
    run_seeds_with(&std::env::current_exe().expect("this program has a path"), seeds, tell)
}

/// The same with another program.
pub fn run_seeds_with(program: &PathBuf, seeds: &Seeds, tell: &mut dyn FnMut(&str)) -> Vec<u64> {
    let (mut next, end) = (seeds.first, seeds.first + seeds.count);
    let (mut running, mut failed, mut done) = (Vec::<Running>::new(), Vec::new(), 0);
    let scenario = seeds.scenario.to_possible_value().expect("no scenario is hidden");
    while !running.is_empty() || next < end {
        while running.len() < seeds.jobs && next < end {
            let mut command = Command::new(program);
            command.args(["--scenario", scenario.get_name(), "--seed", &next.to_string()]).args(seeds.choice.flags());
            command.stdout(Stdio::piped()).stderr(Stdio::piped());
            running.push(Running { seed: next, child: command.spawn().expect("it starts"), looks: 0 });
            next += 1;
        }
        std::thread::sleep(LOOK_EVERY);
        for index in (0..running.len()).rev() {
            running[index].looks += 1;
            let late = running[index].looks > LOOKS_MAX;
            let ended = running[index].child.try_wait().expect("it is a child");
            if ended.is_none() && !late {
                continue;
            }
            let Running { seed, mut child, .. } = running.swap_remove(index);
            done += 1;
            if ended.is_some_and(|status| status.success()) {
                if done % TELL_EVERY == 0 {
                    tell(&format!("{done} of {} seeds", seeds.count));
                }
                continue;
            }
            let _ = child.kill();
            let _ = child.wait();
            let said = if late { "timeout".to_owned() } else { output(&mut child) };
            tell(&format!("seed {seed} FAILED: {said}"));
            failed.push(seed);
            if seeds.stop_at_first {
                next = end;
            }
        }
    }
    tell(&format!("{done} seeds, {} failed: {failed:?}", failed.len()));
    failed
}

/// The output of a process that has ended.
fn output(child: &mut Child) -> String {
    let mut text = String::new();
    // The output is only for people, so errors do not matter.
    let _ = child.stdout.take().map(|mut pipe| pipe.read_to_string(&mut text));
    let _ = child.stderr.take().map(|mut pipe| pipe.read_to_string(&mut text));
    text
}
