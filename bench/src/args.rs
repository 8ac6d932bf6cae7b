//! The command line: the kind of load, its rate and its duration.

use std::path::PathBuf;
use std::time::Duration;

use clap::{Args, Subcommand, ValueEnum};

/// Puts load on a Durable Streams server and measures it. `C` is [`Command`] or only [`Load`].
#[derive(Debug, Args)]
pub struct Bench<C: Subcommand = Command> {
    #[command(subcommand)]
    pub(crate) command: C,
    /// Output format.
    #[arg(long, global = true, value_enum, default_value_t = Output::Table)]
    pub(crate) output: Output,
    /// Threads of the load generator; use more than one only on a machine with idle cores.
    #[arg(long, global = true, default_value_t = 1, value_parser = positive)]
    pub(crate) threads: usize,
}

/// Load on a running server.
#[derive(Debug, Subcommand)]
#[expect(private_interfaces, reason = "what stands in them is between the command line and this crate")]
pub enum Load {
    /// Append to many streams over a fixed number of connections.
    Append(AppendArgs),
    /// Deliver events of streams to many live readers.
    Sse(SseArgs),
    /// Create streams as fast as possible, and measure their memory.
    Create(CreateArgs),
    /// Write one long stream, then read it from its start.
    Catchup(CatchupArgs),
}

/// All benchmarks, including those that start a server.
#[derive(Debug, Subcommand)]
#[expect(private_interfaces, reason = "what stands in them is between the command line and this crate")]
pub enum Command {
    /// On a running server.
    #[command(flatten)]
    Load(Load),
    /// Fill a server, kill it, and measure how long it takes until it serves again.
    Restart(RestartArgs),
    /// Write more bytes to a server than it may keep in memory, and check its memory.
    Memory(MemoryArgs),
    /// Read a long stream from the object store, and compare the speed with a plain GET of its objects.
    Cold(ColdArgs),
}

impl From<Load> for Command {
    fn from(load: Load) -> Command {
        Command::Load(load)
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub(crate) enum Output {
    /// One figure per line, for people.
    Table,
    /// One JSON object on one line, for programs.
    Json,
}

/// The server under load.
#[derive(Debug, Args)]
pub(crate) struct ServerArgs {
    /// Address of the server: http://host:port or https://host:port. Append and sse also take redis://host:port and
    /// nats://host:port,host:port,...
    #[arg(long)]
    pub(crate) url: String,
    /// Trust the authorities in this PEM file, in addition to those of this machine.
    #[arg(long, env = "URSULA_CA", value_name = "FILE")]
    pub(crate) ca: Option<PathBuf>,
    /// Access token, which must permit creating, appending to and reading streams.
    #[arg(long, env = "URSULA_TOKEN", hide_env_values = true)]
    pub(crate) token: Option<String>,
    /// Path of the streams.
    #[arg(long, default_value = "/v1/stream")]
    pub(crate) root: String,
    /// First create the bucket that --root names.
    #[arg(long)]
    pub(crate) create_bucket: bool,
    /// Processes of the server, for CPU time and memory.
    #[arg(long, value_delimiter = ',', value_name = "PID")]
    pub(crate) server_pid: Vec<u32>,
}

/// How a NATS server stores the streams.
#[derive(Debug, Clone, Copy, Args)]
pub(crate) struct NatsArgs {
    /// With nats://, the number of JetStream streams; each stream of the benchmark is a subject of one of them.
    #[arg(long, default_value_t = 1, value_parser = positive)]
    pub(crate) nats_streams: usize,
    /// With nats://, the replicas of each JetStream stream.
    #[arg(long, default_value_t = 1, value_parser = positive)]
    pub(crate) nats_replicas: usize,
}

#[derive(Debug, Args)]
pub(crate) struct AppendArgs {
    #[command(flatten)]
    pub(crate) server: ServerArgs,
    /// Streams to append to, in turn.
    #[arg(long, default_value_t = 500, value_parser = positive)]
    pub(crate) streams: usize,
    /// Connections; each has one append in flight.
    #[arg(long, default_value_t = 64, value_parser = positive)]
    pub(crate) connections: usize,
    /// Size of an append.
    #[arg(long, default_value = "256", value_parser = size)]
    pub(crate) bytes: usize,
    /// Append JSON messages, which the server has to parse.
    #[arg(long)]
    pub(crate) json: bool,
    /// Send this many JSON messages of --bytes in each append: as one array, as a pipeline to Redis, or as publishes in
    /// flight to NATS.
    #[arg(long, value_name = "N", value_parser = positive)]
    pub(crate) batch: Option<usize>,
    /// Send one JSON message of --bytes to each of this many streams at once: as the lines of one request, as a pipeline to
    /// Redis, or as publishes in flight to NATS.
    #[arg(long, value_name = "N", value_parser = positive, conflicts_with_all = ["batch", "producers"])]
    pub(crate) lines: Option<usize>,
    /// Number the appends like an idempotent producer, one producer per connection.
    #[arg(long)]
    pub(crate) producers: bool,
    /// Duration of the measurement.
    #[arg(long, default_value = "10s", value_parser = duration)]
    pub(crate) duration: Duration,
    /// End a closed loop when this many appends are acknowledged, those of the warm-up included. Appends in flight still
    /// complete. The run fails if --duration ends first.
    #[arg(long, value_name = "APPENDS", value_parser = positive, conflicts_with = "rate")]
    pub(crate) stop_after: Option<usize>,
    /// Load before the measurement.
    #[arg(long, default_value = "2s", value_parser = duration)]
    pub(crate) warmup: Duration,
    /// Appends per second, independent of the server; without it every connection appends as fast as it can.
    #[arg(long, value_parser = rate)]
    pub(crate) rate: Option<f64>,
    #[command(flatten)]
    pub(crate) nats: NatsArgs,
}

/// How readers wait for new events.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub(crate) enum Live {
    Sse,
    LongPoll,
}

#[derive(Debug, Args)]
pub(crate) struct SseArgs {
    #[command(flatten)]
    pub(crate) server: ServerArgs,
    /// Streams; the readers are spread over them.
    #[arg(long, default_value_t = 1, value_parser = positive)]
    pub(crate) streams: usize,
    /// Readers, each with its own connection.
    #[arg(long, default_value_t = 1000, value_parser = positive)]
    pub(crate) readers: usize,
    /// Kind of live read over HTTP.
    #[arg(long, value_enum, default_value_t = Live::Sse)]
    pub(crate) live: Live,
    /// Connect the readers one after another in this time, while events are sent; without it all connect before.
    #[arg(long, default_value = "0s", value_parser = duration)]
    pub(crate) join_over: Duration,
    /// Appends per second to all streams together.
    #[arg(long, default_value = "20", value_parser = rate)]
    pub(crate) rate: f64,
    /// Size of an event, at least 20.
    #[arg(long, default_value = "256", value_parser = size)]
    pub(crate) bytes: usize,
    /// Duration of the measurement.
    #[arg(long, default_value = "10s", value_parser = duration)]
    pub(crate) duration: Duration,
    /// Load before the measurement.
    #[arg(long, default_value = "1s", value_parser = duration)]
    pub(crate) warmup: Duration,
    #[command(flatten)]
    pub(crate) nats: NatsArgs,
}

#[derive(Debug, Args)]
pub(crate) struct CreateArgs {
    #[command(flatten)]
    pub(crate) server: ServerArgs,
    /// Streams to create.
    #[arg(long, default_value_t = 100_000, value_parser = positive)]
    pub(crate) streams: usize,
    /// Connections; each has one request in flight.
    #[arg(long, default_value_t = 32, value_parser = positive)]
    pub(crate) connections: usize,
    /// Pause before the memory of the server is measured.
    #[arg(long, default_value = "2s", value_parser = duration)]
    pub(crate) settle: Duration,
}

#[derive(Debug, Args)]
pub(crate) struct CatchupArgs {
    #[command(flatten)]
    pub(crate) server: ServerArgs,
    /// Size of the stream.
    #[arg(long, default_value = "64MiB", value_parser = size)]
    pub(crate) bytes_total: usize,
    /// Size of each append that writes it.
    #[arg(long, default_value = "64KiB", value_parser = size)]
    pub(crate) append_bytes: usize,
    /// Concurrent readers, each of the whole stream.
    #[arg(long, default_value_t = 1, value_parser = positive)]
    pub(crate) readers: usize,
}

/// A server that the benchmark starts in a temporary directory.
#[derive(Debug, Args)]
pub(crate) struct OwnServerArgs {
    /// Command of the server, which must stay in the foreground. {dir} is replaced by the directory, {port}, {port2}
    /// and {port3} by free ports.
    #[arg(long, value_name = "COMMAND")]
    pub(crate) server: String,
    /// Directory on the disk to measure; it must not exist yet, and is removed at the end.
    #[arg(long)]
    pub(crate) dir: PathBuf,
    /// Path that returns 200 once the server is ready.
    #[arg(long, default_value = "/ready")]
    pub(crate) ready: String,
    /// Path of the streams.
    #[arg(long, default_value = "/v1/stream")]
    pub(crate) root: String,
}

/// The data to write.
#[derive(Debug, Clone, Copy, Args)]
pub(crate) struct FillArgs {
    /// Streams to append to, in turn.
    #[arg(long, default_value_t = 100_000, value_parser = positive)]
    pub(crate) streams: usize,
    /// Connections; each has one append in flight.
    #[arg(long, default_value_t = 64, value_parser = positive)]
    pub(crate) connections: usize,
    /// Size of an append.
    #[arg(long, default_value = "1KiB", value_parser = size)]
    pub(crate) bytes: usize,
    /// Bytes to append to all streams together.
    #[arg(long, default_value = "1GiB", value_parser = size)]
    pub(crate) total: usize,
    /// Delete a stream that has reached this size, and replace it with a new one.
    #[arg(long, value_parser = size)]
    pub(crate) stream_bytes: Option<usize>,
}

#[derive(Debug, Args)]
pub(crate) struct RestartArgs {
    #[command(flatten)]
    pub(crate) server: OwnServerArgs,
    #[command(flatten)]
    pub(crate) fill: FillArgs,
    /// Restarts with the files in the page cache; one more follows without them.
    #[arg(long, default_value_t = 3, value_parser = positive)]
    pub(crate) rounds: usize,
    /// Longest acceptable restart.
    #[arg(long, default_value = "10s", value_parser = duration)]
    pub(crate) limit: Duration,
}

#[derive(Debug, Args)]
pub(crate) struct MemoryArgs {
    #[command(flatten)]
    pub(crate) server: OwnServerArgs,
    #[command(flatten)]
    pub(crate) fill: FillArgs,
    /// Readers that read random streams from their start while data is written.
    #[arg(long, default_value_t = 2)]
    pub(crate) readers: usize,
    /// Limit of resident memory: the memory that the server is configured to use for bytes, and its caches.
    #[arg(long, value_parser = size)]
    pub(crate) budget: usize,
    /// Additional limit for each stream, in bytes.
    #[arg(long, default_value_t = 400, value_parser = positive)]
    pub(crate) stream_budget: usize,
}

#[derive(Debug, Args)]
pub(crate) struct ColdArgs {
    #[command(flatten)]
    pub(crate) server: OwnServerArgs,
    /// Size of the stream.
    #[arg(long, default_value = "1GiB", value_parser = size)]
    pub(crate) total: usize,
    /// Size of each append that writes it.
    #[arg(long, default_value = "64KiB", value_parser = size)]
    pub(crate) bytes: usize,
    /// Shell command that succeeds once the bytes are only in the object store; it may contain {port}, {port2} and
    /// {port3}.
    #[arg(long, value_name = "COMMAND")]
    pub(crate) gone: String,
    /// Shell command that gets the objects and prints their total size in bytes.
    #[arg(long, value_name = "COMMAND")]
    pub(crate) plain: String,
    /// Measurements of both, in turn; each begins with a restarted server.
    #[arg(long, default_value_t = 3, value_parser = positive)]
    pub(crate) rounds: usize,
    /// Lowest acceptable speed, as a fraction of that of the plain GET.
    #[arg(long, default_value_t = 0.5)]
    pub(crate) ratio: f64,
    /// Most resident memory that the reads may add.
    #[arg(long, default_value = "64MiB", value_parser = size)]
    pub(crate) memory: usize,
}

fn positive(text: &str) -> Result<usize, String> {
    text.parse().ok().filter(|number| *number > 0).ok_or_else(|| "expected a whole number above 0".to_owned())
}

fn rate(text: &str) -> Result<f64, String> {
    let rate = text.parse().ok().filter(|rate: &f64| *rate > 0.0 && *rate <= 1e7);
    rate.ok_or_else(|| "expected a number above 0 and up to 10 million".to_owned())
}

fn duration(text: &str) -> Result<Duration, String> {
    let (number, unit) = split_unit(text);
    let scale = match unit {
        "ms" => 0.001,
        "s" => 1.0,
        "m" => 60.0,
        _ => return Err("expected a duration such as 500ms, 10s or 2m".to_owned()),
    };
    let seconds = number.parse().ok().map(|number: f64| number * scale).filter(|seconds| *seconds <= 86_400.0);
    seconds
        .and_then(|seconds| Duration::try_from_secs_f64(seconds).ok())
        .ok_or_else(|| "expected a duration of at most a day".to_owned())
}

fn size(text: &str) -> Result<usize, String> {
    let (number, unit) = split_unit(text);
    let scale: usize = match unit {
        "" | "B" => 1,
        "KiB" => 1 << 10,
        "MiB" => 1 << 20,
        "GiB" => 1 << 30,
        _ => return Err("expected a size such as 256, 64KiB or 1MiB".to_owned()),
    };
    let bytes = number.parse().ok().and_then(|number: usize| number.checked_mul(scale)).filter(|bytes| *bytes > 0);
    bytes.ok_or_else(|| "expected a whole number of bytes above 0".to_owned())
}

fn split_unit(text: &str) -> (&str, &str) {
    text.split_at(text.find(|c: char| c.is_ascii_alphabetic()).unwrap_or(text.len()))
}

#[cfg(test)]
mod tests;
