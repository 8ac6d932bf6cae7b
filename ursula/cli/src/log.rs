//! `ursula log`: inspects the log of a storage node. Only reads, also while the node runs, and continues after damage with
//! which the node would not start.

mod dump;

use std::path::PathBuf;
use std::process::ExitCode;

use clap::{Args, Subcommand};

use crate::format::Format;

/// Arguments of `ursula log`.
#[derive(Debug, Args)]
pub struct LogArguments {
    #[command(subcommand)]
    command: LogCommand,
}

#[derive(Debug, Subcommand)]
enum LogCommand {
    /// Print every record in the log of a storage node, and all damage. The node may run.
    ///
    /// Exit codes: 0 no damage, 1 the log cannot be read, 3 something is damaged, missing or foreign.
    Dump {
        /// The data directory of the node.
        #[arg(value_name = "DIRECTORY")]
        dir: PathBuf,
        /// Output format. With json, one object per line; the last is a summary.
        #[arg(long, value_enum, default_value_t = Format::Text)]
        output: Format,
        /// Print only the damage and the summary.
        #[arg(long)]
        summary: bool,
    },
}

/// Runs a command and returns its exit code.
pub fn run(arguments: &LogArguments) -> ExitCode {
    let LogCommand::Dump { dir, output, summary } = &arguments.command;
    dump::run(dir, *output == Format::Json, *summary)
}
