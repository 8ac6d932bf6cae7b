//! Simulates one seed in this process, or several in processes of their own.

use std::io::Write as _;
use std::process::ExitCode;

use clap::error::ErrorKind;
use clap::{CommandFactory as _, Parser};
use ursula_simulation::{Choice, Scenario, Seeds, report, run_seeds};

/// Simulates clusters with faults, and checks every response. The seed determines everything that happens.
#[derive(Debug, Parser)]
struct Arguments {
    /// The seed, or the first one with --count.
    #[arg(long, default_value_t = 1)]
    seed: u64,
    /// Number of seeds, each simulated in its own process.
    #[arg(long)]
    count: Option<u64>,
    /// What is simulated. Each scenario has seeds of its own.
    #[arg(long, value_enum, default_value_t = Scenario::Faults)]
    scenario: Scenario,
    #[command(flatten)]
    choice: Choice,
    /// Number of parallel processes.
    #[arg(long, default_value_t = 2)]
    jobs: usize,
    /// Stop at the first seed that fails.
    #[arg(long)]
    first: bool,
    /// Print the plan, the faults and the logs of nodes; without --count.
    #[arg(long, short)]
    verbose: bool,
    /// Print a fingerprint of all events; without --count.
    #[arg(long)]
    trace: bool,
}

fn main() -> ExitCode {
    let Arguments { seed, count, scenario, choice, jobs, first, verbose, trace } = Arguments::parse();
    if scenario == Scenario::Formation && !choice.flags().is_empty() {
        let why = "--profile, --load, --accident, --case and --faults belong to --scenario faults";
        Arguments::command().error(ErrorKind::ArgumentConflict, why).exit();
    }
    if let Some(case) = choice.foreign_case() {
        Arguments::command().error(ErrorKind::ArgumentConflict, format!("this accident has no case {case}")).exit();
    }

    let mut out = std::io::stdout();
    let mut tell = |line: &str| drop(writeln!(out, "{line}").and_then(|()| out.flush()));
    let good = match count {
        Some(count) => {
            run_seeds(&Seeds { scenario, choice, first: seed, count, jobs, stop_at_first: first }, &mut tell).is_empty()
        }
        None => report(scenario, &choice, seed, verbose, trace, &mut tell),
    };
    if good { ExitCode::SUCCESS } else { ExitCode::FAILURE }
}
