//! One run: a cluster, its load, faults, and a complete read at the end.

use std::fs;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use ursula_tests::{Cluster, Options};

use crate::client::Gateways;
use crate::load::{FOLD_SNAPSHOT_AFTER_BYTES, Load, LoadOptions, Shared};
use crate::nemesis::{Kind, Nemesis, Strike};
use crate::program::{Program, Running};
use crate::report::{self, Report};
use crate::store::Store;

/// The options of a run.
#[derive(Debug, Clone)]
pub struct RunOptions {
    /// The processes.
    pub cluster: Options,
    /// Whether the run starts an object store for the nodes.
    pub with_store: bool,
    /// The load.
    pub load: LoadOptions,
    /// Faults to choose from.
    pub kinds: Vec<Kind>,
    /// Includes faults that the cluster cannot survive, such as the end of a node in memory.
    pub fatal: bool,
    /// The longest time that disks hang.
    pub hang_max: Duration,
    /// The run ends after this many acknowledged appends...
    pub appends: u64,
    /// ...and this many faults...
    pub faults: usize,
    /// ...and this time; with one of the others, it is the deadline.
    pub time: Duration,
    /// A program of a client library that runs meanwhile. It needs a number of faults.
    pub program: Option<Program>,
    /// The directory for the output of the processes after a failure.
    pub logs: Option<PathBuf>,
}

const PROGRESS_EVERY: Duration = Duration::from_secs(5);
/// The time before the first fault.
const WARM_UP: Duration = Duration::from_secs(2);
const STEP: Duration = Duration::from_millis(200);
/// A run with a store that takes longer must have merged compressed packs.
const MERGED_AFTER: Duration = Duration::from_secs(60);

/// Runs the test; `tell` receives progress lines.
///
/// # Errors
/// If it cannot start.
pub fn run(options: RunOptions, tell: &mut dyn FnMut(&str)) -> std::io::Result<Report> {
    let mut layout = options.cluster.clone();
    if options.load.features.is_some() {
        layout.gateway_settings +=
            &format!("webhook_loopback = true\nfold_snapshot_after_bytes = {FOLD_SNAPSHOT_AFTER_BYTES}\n");
    }
    let store = options.with_store.then(|| Store::start(&mut layout));
    let mut cluster = Cluster::start(layout);
    let gateways = Arc::new(Gateways::over_tcp());
    gateways.set(cluster.gateways());
    for gateway in 0..gateways.count() {
        gateways.set_old(gateway, cluster.options().earlier.is_some());
    }
    let mut load_options = options.load.clone();
    if options.kinds.contains(&Kind::DisksHang) && cluster.disk_of(1).is_some() {
        load_options.planned_outage = options.hang_max;
    }
    let load = Load::start(load_options, gateways.clone())?;
    let shared = load.shared.clone();
    let mut program = options.program.clone().map(|program| Running::start(program, gateways, options.faults.max(1)));
    let strikes = strike_on(&options, &mut cluster, &shared, program.as_mut(), tell);
    if let Some(program) = &mut program {
        tell("the program reads everything again");
        program.finish();
    }
    let elapsed = shared.acks.now();
    let mut missing = Vec::new();
    let acked = shared.counters.acked.load(std::sync::atomic::Ordering::Relaxed);
    if acked < options.appends {
        missing.push(format!("{acked} of {} appends", options.appends));
    }
    if strikes.len() < options.faults {
        missing.push(format!("{} of {} faults", strikes.len(), options.faults));
    }
    tell("the load ends; everything is read again, by way of every gateway");
    load.finish();
    if let Some(merges) = store.as_ref().map(Store::compressed_merges) {
        tell(&format!("the store has {merges} merged objects with compressed blocks"));
        if merges == 0 && elapsed > MERGED_AFTER {
            missing.push("a merge of compressed packs".to_owned());
        }
    }
    match program.as_ref().map(Running::result) {
        Some(Ok(output)) => tell(&output),
        Some(Err(error)) => missing.push(error),
        None => {}
    }
    let report = Report::new(&shared, strikes, elapsed, missing, memory(&cluster));
    for violation in shared.findings.after(0) {
        tell(&violation.to_string());
    }
    if let Some(folder) = options.logs.filter(|_| !report.good) {
        leave_logs(&cluster, &folder)?;
        tell(&format!("the output of the processes is in {}", folder.display()));
    }
    Ok(report)
}

/// Injects faults until the run is complete.
fn strike_on(
    options: &RunOptions,
    cluster: &mut Cluster,
    shared: &Shared,
    program: Option<&mut Running>,
    tell: &mut dyn FnMut(&str),
) -> Vec<Strike> {
    let counted = options.appends > 0 || options.faults > 0;
    let mut strikes: Vec<Strike> = Vec::new();
    let told = std::cell::Cell::new((Duration::ZERO, 0, 0));
    let (tell, program) = (std::cell::RefCell::new(tell), std::cell::RefCell::new(program));
    let mut idle = || {
        let (last, faults, found) = told.get();
        let new = shared.findings.after(found);
        for violation in &new {
            tell.borrow_mut()(&format!("VIOLATION {violation}"));
        }
        let now = shared.acks.now();
        if let Some(program) = program.borrow_mut().as_mut() {
            program.step(now, faults);
        }
        let due = now - last >= PROGRESS_EVERY;
        if due {
            tell.borrow_mut()(&report::progress(shared, faults));
        }
        told.set((if due { now } else { last }, faults, found + new.len()));
    };
    let mut nemesis = Nemesis::new(cluster, shared, &options.kinds, options.fatal, options.hang_max, &mut idle);
    nemesis.wait(WARM_UP);
    loop {
        let acked = shared.counters.acked.load(std::sync::atomic::Ordering::Relaxed);
        let enough = acked >= options.appends && strikes.len() >= options.faults;
        let has_failed = program.borrow().as_ref().is_some_and(|program| program.has_ended());
        let over = shared.acks.now() >= options.time || has_failed;
        if over || (counted && enough) {
            return strikes;
        }
        let wants_fault = nemesis.has_faults() && (options.faults == 0 || strikes.len() < options.faults);
        if !wants_fault {
            nemesis.wait(STEP);
            continue;
        }
        let strike = nemesis.strike();
        tell.borrow_mut()(&report::strike(&strike));
        strikes.push(strike);
        let (last, _, found) = told.get();
        told.set((last, strikes.len(), found));
    }
}

/// The resident memory of each running process in MiB.
fn memory(cluster: &Cluster) -> Vec<(String, u64)> {
    let resident = |pid: u32| {
        let status = fs::read_to_string(format!("/proc/{pid}/status")).ok()?;
        let line = status.lines().find_map(|line| line.strip_prefix("VmRSS:"))?;
        Some(line.split_whitespace().next()?.parse::<u64>().ok()? / 1024)
    };
    let members = cluster.members().into_iter();
    let pids = members.filter_map(|member| Some((member.to_string(), cluster.process(member)?.id())));
    let pids = pids.chain([("this".to_owned(), std::process::id())]);
    pids.filter_map(|(name, pid)| Some((name, resident(pid)?))).collect()
}

fn leave_logs(cluster: &Cluster, folder: &PathBuf) -> std::io::Result<()> {
    fs::create_dir_all(folder)?;
    for member in cluster.members() {
        let output = cluster.process(member).map(ursula_tests::Process::output).unwrap_or_default();
        fs::write(folder.join(format!("{}.log", member.to_string().replace(' ', "-"))), output)?;
    }
    Ok(())
}
