//! `ursula stream`: the commands of `ursula-cli`, and `restore`, which reads an object store as a storage node does.

mod restore;

use std::process::ExitCode;

use clap::{Args, Subcommand};
use ursula_cli::stream::{self, Report, ServerFlags, StreamCommand};

/// Arguments of `ursula stream`.
#[derive(Debug, Args)]
pub(crate) struct StreamArguments {
    #[command(subcommand)]
    command: Command,
    #[command(flatten)]
    server: ServerFlags,
}

#[derive(Debug, Subcommand)]
enum Command {
    #[command(flatten)]
    Client(Box<StreamCommand>),
    /// Copy a stream, or all with a prefix, from an object store into the running cluster, under new names.
    Restore {
        #[command(flatten)]
        flags: Box<restore::RestoreFlags>,
        #[command(flatten)]
        report: Report,
    },
}

/// Runs a command. docs/reference/cli.md lists the exit codes.
pub(crate) fn run(arguments: &StreamArguments) -> ExitCode {
    let StreamArguments { command, server } = arguments;
    match command {
        Command::Client(command) => stream::run(command, server),
        Command::Restore { flags, report } => stream::with_client(server, report.output, async |client, output| {
            let (text, value) = restore::restore(client, server, flags, output).await?;
            output.result(&text, &value);

            Ok(())
        }),
    }
}
