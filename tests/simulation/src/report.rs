//! Simulates a seed in this process and prints the result.

use std::collections::BTreeMap;
use std::fmt::{Debug, Display};

use tracing::Level;
use tracing::level_filters::LevelFilter;
use tracing_subscriber::layer::SubscriberExt as _;
use tracing_subscriber::util::SubscriberInitExt as _;
use tracing_subscriber::{EnvFilter, Layer as _, filter, fmt};

use crate::choice::Choice;
use crate::damage::DamageReports;
use crate::formation::{self, FormationPlan};
use crate::plan::Plan;
use crate::seeds::Scenario;
use crate::simulation::{Outcome, simulate};
use crate::situations::Situations;
use crate::trace::Fingerprint;

/// Log levels with --verbose.
const VERBOSE: &str = "info,openraft=warn,turmoil=warn,ursula=debug";

/// Simulates a seed and passes the result to `tell`. Returns whether nothing was wrong. A panic ends the process.
pub fn report(
    scenario: Scenario,
    choice: &Choice,
    seed: u64,
    verbose: bool,
    trace: bool,
    tell: &mut dyn FnMut(&str),
) -> bool {
    let say = std::panic::take_hook();
    std::panic::set_hook(Box::new(move |panic| {
        say(panic);
        std::process::exit(101);
    }));
    let fingerprint = Fingerprint::default();
    let directives = std::env::var("URSULA_LOG").unwrap_or_else(|_| VERBOSE.to_owned());
    let messages = verbose.then(|| fmt::layer().with_timer(Since).with_filter(EnvFilter::new(directives)));
    let counted = filter::filter_fn(|metadata| Fingerprint::counts(metadata.target()));
    let traced = trace.then(|| fingerprint.clone().with_filter(counted));
    let complaints = DamageReports::default();
    let of_nodes = filter::filter_fn(|metadata| {
        *metadata.level() == Level::ERROR && DamageReports::is_from_node(metadata.target())
    });
    let heard = complaints.clone().with_filter(of_nodes.with_max_level_hint(LevelFilter::ERROR));
    let situations = Situations::default();
    let marks = filter::filter_fn(Situations::is_mark).with_max_level_hint(LevelFilter::DEBUG);
    let marked = situations.clone().with_filter(marks);
    // An absent layer would enable all spans, which cost a tenth of the time.
    let needed = filter::filter_fn(move |metadata| {
        verbose || trace || *metadata.level() == Level::ERROR || Situations::is_mark(metadata)
    });
    tracing_subscriber::registry().with(messages).with(traced).with(heard).with(marked).with(needed).init();
    let mut show = |plan: &dyn Debug| {
        if verbose {
            tell(&format!("{plan:#?}"));
        }
    };
    let mut outcome = match scenario {
        Scenario::Faults => {
            let plan = Plan::new(seed, choice);
            show(&plan);
            simulate(&plan)
        }
        Scenario::Formation => {
            let plan = FormationPlan::of(seed);
            show(&plan);
            formation::simulate(plan)
        }
    };
    if !outcome.damaged {
        let complaint = complaints
            .first_except(&outcome.repeatedly_corrupted)
            .map(|said| format!("a node reports damage, but its files were not changed: {said}"));
        outcome.violations.extend(complaint);
    }
    let Outcome { violations, acked, checked, faults, time, disk_calls, .. } = &outcome;
    if verbose {
        faults.iter().for_each(|fault| tell(fault));
    }
    violations.iter().for_each(|violation| tell(violation));
    let (count, seconds) = (faults.len(), time.as_secs_f64());
    tell(&format!("seed {seed}: {acked} appends, {count} faults, {seconds:.3} s, {disk_calls} calls of disks"));
    tell_counts("checked", checked, tell);
    tell_counts("reached", &situations.counts(), tell);
    if trace {
        let (hash, events) = fingerprint.get();
        tell(&format!("fingerprint {hash:016x} of {events} events"));
    }
    violations.is_empty()
}

fn tell_counts(title: &str, counts: &BTreeMap<impl Display, u64>, tell: &mut dyn FnMut(&str)) {
    let counts: Vec<String> = counts.iter().map(|(what, count)| format!("{count} {what}")).collect();
    if !counts.is_empty() {
        tell(&format!("{title}: {}", counts.join(", ")));
    }
}

/// Prints simulated time.
struct Since;

impl fmt::time::FormatTime for Since {
    fn format_time(&self, to: &mut fmt::format::Writer<'_>) -> std::fmt::Result {
        write!(to, "{:.3}", turmoil::sim_elapsed().unwrap_or_default().as_secs_f64())
    }
}
