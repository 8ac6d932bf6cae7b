//! The command line of the soak test. Everything else is in the library.

use std::io::Write as _;
use std::os::unix::process::CommandExt as _;
use std::path::PathBuf;
use std::process::{Command, ExitCode};
use std::time::Duration;

use clap::{Parser, ValueEnum};
use ursula_soak::{FeatureOptions, Kind, LoadOptions, Program, RunOptions, TimerOptions, run};
use ursula_tests::Options;

/// Tests a cluster of real processes under load and faults, and checks every response.
#[derive(Debug, Parser)]
#[command(name = "ursula-soak", version)]
struct Cli {
    /// Run until this many appends are acknowledged.
    #[arg(long, default_value_t = 0)]
    appends: u64,
    /// Run until there were this many faults.
    #[arg(long, default_value_t = 0)]
    faults: usize,
    /// Run for this time; with --appends or --faults, fail if they take longer.
    #[arg(long, default_value_t = 10.0)]
    minutes: f64,
    /// Seed of the faults and of random choices.
    #[arg(long, default_value_t = 1)]
    seed: u64,
    /// Kinds of faults, or "none"; by default all that suit the cluster.
    #[arg(long, value_delimiter = ',')]
    kinds: Vec<String>,
    /// Storage nodes; 0 tests a single process.
    #[arg(long, default_value_t = 3)]
    nodes: u32,
    /// Gateways.
    #[arg(long, default_value_t = 2)]
    gateways: u32,
    /// Keep data in memory, on one storage node or in a single process.
    #[arg(long)]
    in_memory: bool,
    /// Longest time that a disk hangs, in seconds.
    #[arg(long, default_value_t = 120)]
    hang_max: u64,
    /// Leave out faults of disks, which need the right to mount.
    #[arg(long)]
    no_disk: bool,
    /// Start no object store for the storage nodes, and leave out the load of old chats.
    #[arg(long)]
    no_store: bool,
    /// Limit of appends per second.
    #[arg(long)]
    rate: Option<f64>,
    /// Streams with writers.
    #[arg(long, default_value_t = LoadOptions::default().slots)]
    streams: usize,
    /// Connections that append.
    #[arg(long, default_value_t = LoadOptions::default().writers)]
    writers: usize,
    /// Records after which a stream is closed, read completely and replaced.
    #[arg(long, default_value_t = LoadOptions::default().records_max)]
    records: usize,
    /// Connections that create, fork, close and delete short-lived streams.
    #[arg(long, default_value_t = LoadOptions::default().lives)]
    lives: usize,
    /// Connections that trim streams and publish their snapshots.
    #[arg(long, default_value_t = LoadOptions::default().keepers)]
    keepers: usize,
    /// Connections that create streams with a time to live, an expiry or a retention by age.
    #[arg(long, default_value_t = 1)]
    lifetimes: usize,
    /// Live readers.
    #[arg(long, default_value_t = LoadOptions::default().followers)]
    followers: usize,
    /// Leave out the load of many-stream reads, states, subscriptions, quotas, finding, chains of forks and timers.
    #[arg(long)]
    no_features: bool,
    /// Program of a client library that writes and follows streams meanwhile, and checks them: see
    /// clients/testing/README.md. It needs --faults.
    #[arg(long, value_name = "COMMAND", requires = "faults")]
    program: Option<String>,
    /// Messages that this program writes.
    #[arg(long, default_value_t = 200_000)]
    messages: u64,
    /// Additional flag for each storage node.
    #[arg(long, allow_hyphen_values = true)]
    node_flag: Vec<String>,
    /// Additional flag for each gateway.
    #[arg(long, allow_hyphen_values = true)]
    gateway_flag: Vec<String>,
    /// Directory for the output of the processes after a failure.
    #[arg(long, default_value = "target/soak")]
    logs: PathBuf,
    /// Format of the result; progress goes to standard error.
    #[arg(long, value_enum, default_value_t = Output::Text)]
    output: Output,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
enum Output {
    /// Lines for people.
    Text,
    /// One JSON object on one line.
    Json,
}

/// The size of the test disks, and the space that appends leave free: the default is for larger disks.
const DISK_BYTES: u64 = 2 << 30;
const DISK_RESERVE_BYTES: u64 = 256 << 20;
/// Set once mounts are private.
const PRIVATE: &str = "SOAK_MOUNTS_ARE_PRIVATE";

fn main() -> ExitCode {
    let cli = Cli::parse();
    let say = |line: &str| {
        // A failure to print cannot be reported.
        let _ = writeln!(std::io::stderr(), "{line}");
    };
    let kinds = match cli.kinds.as_slice() {
        [] => Ok(Kind::ALL.to_vec()),
        [none] if none == "none" => Ok(Vec::new()),
        names => names.iter().map(|name| Kind::parse(name)).collect(),
    };
    let kinds = match kinds {
        Ok(kinds) => kinds,
        Err(error) => {
            say(&format!("error: --kinds: {error}"));
            return ExitCode::from(2);
        }
    };
    let wants_disk = !cli.no_disk && !cli.in_memory && kinds.iter().any(|kind| kind.needs_disk());
    let can_mount = wants_disk && make_mounts_private(&say);
    let mut node_flags = cli.node_flag;
    let names_store = node_flags.iter().any(|flag| flag.split('=').next() == Some("--store"));
    let with_store = cli.nodes > 0 && !cli.in_memory && !cli.no_store && !names_store;
    if can_mount {
        node_flags.extend(["--disk-reserve-bytes".to_owned(), DISK_RESERVE_BYTES.to_string()]);
    }
    let calm = if kinds.is_empty() { Duration::MAX } else { Duration::ZERO };
    let options = RunOptions {
        cluster: Options {
            nodes: if cli.in_memory { cli.nodes.min(1) } else { cli.nodes },
            gateways: if cli.nodes == 0 { 1 } else { cli.gateways },
            durable: !cli.in_memory,
            disk_bytes: can_mount.then_some(DISK_BYTES),
            disk_for_each: true,
            node_flags,
            gateway_flags: cli.gateway_flag,
            ..Options::default()
        },
        with_store,
        load: LoadOptions {
            seed: cli.seed,
            slots: cli.streams,
            writers: cli.writers,
            followers: cli.followers,
            lives: cli.lives,
            keepers: cli.keepers,
            lifetimes: cli.lifetimes,
            seekers: if cli.no_features { 0 } else { 2 },
            chats: with_store,
            forks: !cli.no_features,
            timers: (!cli.no_features).then(TimerOptions::default),
            parallel: true,
            records_max: cli.records,
            rate: cli.rate,
            features: (!cli.no_features).then_some(FeatureOptions { calm, steady_clocks: true, small_windows: false }),
            ..LoadOptions::default()
        },
        kinds,
        fatal: false,
        hang_max: Duration::from_secs(cli.hang_max),
        appends: cli.appends,
        faults: cli.faults,
        time: Duration::from_secs_f64(cli.minutes * 60.0),
        program: cli.program.map(|command| Program { command, messages: cli.messages }),
        logs: Some(cli.logs),
    };
    let report = match run(options, &mut |line| say(line)) {
        Ok(report) => report,
        Err(error) => {
            say(&format!("error: {error}"));
            return ExitCode::from(2);
        }
    };
    let text = match cli.output {
        Output::Text => report.text(),
        Output::Json => format!("{}\n", report.json()),
    };
    let printed = std::io::stdout().write_all(text.as_bytes()).is_ok();
    if report.good && printed { ExitCode::SUCCESS } else { ExitCode::FAILURE }
}

/// Restarts the program in a private mount namespace, so that mounts end with the last process. Returns false if that
/// is not allowed.
fn make_mounts_private(say: &impl Fn(&str)) -> bool {
    if std::env::var_os(PRIVATE).is_some() {
        return true;
    }
    let allowed =
        Command::new("unshare").args(["--mount", "true"]).output().is_ok_and(|output| output.status.success());
    if let (true, Ok(this)) = (allowed, std::env::current_exe()) {
        let mut again = Command::new("unshare");
        again.args(["--mount", "--propagation", "private", "--"]).arg(this).args(std::env::args_os().skip(1));
        say(&format!("unshare: {}", again.env(PRIVATE, "1").exec()));
    }
    say("no right to mount: no faults of the disk");
    false
}
