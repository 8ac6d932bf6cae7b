//! A load generator for servers of the Durable Streams protocol: appends, live readers, stream creation and catch-up
//! reads. For comparisons, appends and live readers also work with Redis Streams and NATS JetStream.
//!
//! It only uses the protocol and no other crate of this project, so it measures every server in the same way. It
//! shares the machine with the server, so it does as little work per request as possible.

mod append;
mod args;
mod catchup;
mod client;
mod create;
mod endpoint;
mod link;
mod nats;
mod pace;
mod procfs;
mod redis;
mod report;
mod response;
mod socket;
mod sse;
mod target;

use std::io::{self, Write as _};
use std::process::ExitCode;

pub use args::Bench;
use args::{Load, Output};

/// Why a run has no result.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// The address is not a URL that the benchmark supports.
    #[error(
        "the address must look like http://host:port or https://host:port; append and sse also take redis://host:port and \
         nats://host:port,host:port"
    )]
    Url,
    /// The authorities to trust cannot be read.
    #[error("{0}")]
    Authorities(String),
    /// A connection failed.
    #[error("connection: {0}")]
    Io(#[from] io::Error),
    /// The server sent something that its protocol does not allow.
    #[error(transparent)]
    Response(#[from] Malformed),
    /// The response head exceeds the buffer.
    #[error("the head of a response is too long")]
    HeadTooLong,
    /// Nodes redirect a request to each other.
    #[error("a request was redirected too often")]
    Redirects,
    /// The server refused a request that the run requires.
    #[error("the server answered {0} to a request that the run requires")]
    Status(u16),
    /// Redis or NATS answered with an error.
    #[error("the server answered {code}: {text}")]
    Refused {
        /// The kind of error.
        code: String,
        /// Its description.
        text: String,
    },
    /// The preparations failed.
    #[error("the preparations failed: {0}")]
    Setup(String),
    /// A process of the server cannot be inspected.
    #[error("a process of the server has ended or cannot be inspected: {path}: {source}")]
    Process {
        /// The file in `/proc`.
        path: String,
        /// The cause.
        source: io::Error,
    },
    /// The kernel reported a process in an unknown format.
    #[error("process {0} has no readable CPU time or memory")]
    ProcessFormat(String),
}

pub use response::Malformed;

/// Runs one benchmark and prints its result. The exit code is 1 if the server failed the benchmark.
///
/// # Errors
/// If there is no result to print.
pub fn run(bench: Bench) -> Result<ExitCode, Error> {
    raise_open_files();
    let runtime = tokio::runtime::Builder::new_multi_thread().worker_threads(bench.threads).enable_all().build()?;
    let report = runtime.block_on(async {
        match bench.load {
            Load::Append(args) => append::run(args).await,
            Load::Sse(args) => sse::run(args).await,
            Load::Create(args) => create::run(args).await,
            Load::Catchup(args) => catchup::run(args).await,
        }
    })?;
    runtime.shutdown_background();
    let text = match bench.output {
        Output::Table => report.table(),
        Output::Json => report.json(),
    };
    io::stdout().write_all(text.as_bytes())?;
    if report.passed {
        return Ok(ExitCode::SUCCESS);
    }
    writeln!(io::stderr(), "error: {}", report.cause.unwrap_or("the server failed the benchmark: see the figures"))?;
    Ok(ExitCode::FAILURE)
}

/// Raises the limit of open files, which a thousand readers exceed in most shells. If that is impossible, a
/// connection fails later with its own message.
fn raise_open_files() {
    use rustix::process::{Resource, getrlimit, setrlimit};
    let mut limit = getrlimit(Resource::Nofile);
    limit.current = limit.maximum;
    if cfg!(target_os = "macos") {
        // macOS reports no hard limit, but refuses to take none as the soft limit. This is its `OPEN_MAX`.
        limit.current = Some(10_240);
    }

    let _ = setrlimit(Resource::Nofile, limit);
}
