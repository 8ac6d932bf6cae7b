//! `ursula`: the program for users and operators. Parses the command line, and has the commands that need a tier in this process.
//! All others are in `ursula-cli`.

mod backup;
mod command_line;
mod dev;
mod restore;
mod stream;
mod unfinished_dir;

use std::os::unix::process::parent_id;
use std::process::ExitCode;

use clap::{CommandFactory, FromArgMatches, Parser, Subcommand};
use ursula_cli::failure::Failure;
use ursula_cli::output::Output;
use ursula_cli::{bucket, certificate, cluster, debug, demo, fold, log, subscription, token, top};
use ursula_common::cli;

/// Each append passes several threads, which would wait for each other in the system's allocator.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

/// A server for append-only event streams over plain HTTP.
#[derive(Debug, Parser)]
#[command(version)]
struct Arguments {
    /// Exit when the parent, which has this process id, exits.
    #[arg(long, value_name = "PROCESS", hide = true)]
    end_with: Option<u32>,
    #[command(subcommand)]
    command: Option<Command>,
}

#[derive(Debug, Subcommand)]
enum Command {
    /// Run a gateway and a storage node in one process. This is the default command.
    Dev(dev::DevFlags),
    /// Write generated sample streams to a running server, and print their links in the console.
    Demo(demo::DemoFlags),
    /// Create, inspect and change a cluster.
    Cluster(cluster::ClusterArguments),
    /// Create, write, read and follow streams.
    Stream(stream::StreamArguments),
    /// Create, list, change and delete buckets: sets of streams with common settings and quotas.
    Bucket(bucket::BucketArguments),
    /// Show the busiest buckets, streams and users of all gateways, and why requests were slow.
    Top(top::TopArguments),
    /// Create, inspect and delete subscriptions, which wake workers when streams receive data.
    Subscription(subscription::SubscriptionArguments),
    /// Create, test and push folds, which compute the state of a stream.
    Fold(fold::FoldArguments),
    /// Create keys and access tokens, and explain tokens.
    Token(token::TokenArguments),
    /// Verify the data of a cluster in an object store.
    Backup(backup::BackupArguments),
    /// Restore the data in an object store into a new cluster of any size, or into a new directory for `ursula dev`.
    Restore(Box<restore::RestoreFlags>),
    /// Create certificates for HTTPS, and for connections between gateways and storage nodes.
    Certificate(certificate::CertificateArguments),
    /// Measure a running server under load.
    Bench(ursula_bench::Bench),
    /// Print shell completions.
    Completions {
        /// The shell.
        shell: clap_complete::Shell,
    },
    /// Inspect the log of a storage node, also while the node runs or if the log is damaged.
    Log(log::LogArguments),
    /// Collect diagnostic data about a cluster.
    Debug(debug::DebugArguments),
    /// Run a gateway, like the program ursula-gateway.
    Gateway(ursula_gateway::process::Arguments),
    /// Run a storage node, like the program ursula-storage-node.
    StorageNode(Box<ursula_storage_node::process::Arguments>),
}

fn main() -> ExitCode {
    let Arguments { end_with, command } = parse_arguments();
    if end_with.is_some_and(|parent| !exit_with_parent(parent)) {
        return ExitCode::FAILURE;
    }
    ursula_cli::output::exit_code(run(command.unwrap_or_else(|| Command::Dev(dev::DevFlags::default()))))
}

fn run(command: Command) -> ExitCode {
    match command {
        Command::Demo(flags) => demo::run(&flags),
        Command::Cluster(arguments) => cluster::run(&arguments),
        Command::Stream(arguments) => stream::run(&arguments),
        Command::Bucket(arguments) => bucket::run(&arguments),
        Command::Top(arguments) => top::run(&arguments),
        Command::Subscription(arguments) => subscription::run(&arguments),
        Command::Fold(arguments) => fold::run(&arguments),
        Command::Token(arguments) => token::run(&arguments),
        Command::Backup(arguments) => backup::run(&arguments),
        Command::Restore(flags) => restore::run(&flags),
        Command::Certificate(arguments) => certificate::run(&arguments),
        Command::Bench(bench) => run_bench(bench),
        Command::Completions { shell } => print_completions(shell),
        Command::Log(arguments) => log::run(&arguments),
        Command::Debug(arguments) => debug::run(&arguments),
        Command::Gateway(arguments) => ursula_gateway::process::run(&arguments),
        Command::StorageNode(arguments) => ursula_storage_node::process::run(&arguments),
        Command::Dev(flags) => cli::run(|| dev::run(&flags)),
    }
}

/// Exits if the command line is not valid, or asks for help.
fn parse_arguments() -> Arguments {
    let mut program = command_line::complete(Arguments::command());
    let matches = program.try_get_matches_from_mut(std::env::args_os()).unwrap_or_else(|error| {
        let first_word = std::env::args_os().nth(1).unwrap_or_default();
        command_line::with_tip(error, &first_word.to_string_lossy()).exit()
    });

    Arguments::from_arg_matches(&matches).unwrap_or_else(|error| error.format(&mut program).exit())
}

fn run_bench(bench: ursula_bench::Bench) -> ExitCode {
    ursula_bench::run(bench).unwrap_or_else(|error| Output::new(false).failed(&Failure::refused(error.to_string())))
}

fn print_completions(shell: clap_complete::Shell) -> ExitCode {
    let mut script = Vec::new();
    clap_complete::generate(shell, &mut command_line::complete(Arguments::command()), "ursula", &mut script);
    ursula_cli::output::print(&script);
    ExitCode::SUCCESS
}

/// Makes the system kill this process when its parent exits. False if the parent has exited already.
#[cfg(target_os = "linux")]
fn exit_with_parent(parent: u32) -> bool {
    use rustix::process::{Signal, set_parent_process_death_signal};

    set_parent_process_death_signal(Some(Signal::KILL)).is_ok() && parent_id() == parent
}

/// Other systems have no such signal, so a thread watches for the new parent that an orphan gets.
#[cfg(not(target_os = "linux"))]
#[expect(clippy::disallowed_methods, reason = "the simulation does not run this program")]
fn exit_with_parent(parent: u32) -> bool {
    std::thread::spawn(move || {
        while parent_id() == parent {
            std::thread::sleep(std::time::Duration::from_millis(200));
        }
        std::process::exit(1);
    });

    parent_id() == parent
}
