//! The command line: the kind of load, its rate and its duration.

use std::path::PathBuf;
use std::time::Duration;

use bytesize::ByteSize;
use clap::{Args, Subcommand, ValueEnum};

/// Puts load on a Durable Streams server and measures it.
#[derive(Debug, Args)]
pub struct Bench {
    #[command(subcommand)]
    pub(crate) load: Load,
    /// Output format.
    #[arg(long, global = true, value_enum, default_value_t = Output::Table)]
    pub(crate) output: Output,
    /// Threads of the load generator; use more than one only on a machine with idle cores.
    #[arg(long, global = true, default_value_t = 1, value_parser = positive)]
    pub(crate) threads: usize,
}

/// Load on a running server.
#[derive(Debug, Subcommand)]
pub(crate) enum Load {
    /// Append to many streams over a fixed number of connections.
    Append(AppendArgs),
    /// Deliver events of streams to many live readers.
    Sse(SseArgs),
    /// Create streams as fast as possible, and measure their memory.
    Create(CreateArgs),
    /// Write one long stream, then read it from its start.
    Catchup(CatchupArgs),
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

fn positive(text: &str) -> Result<usize, String> {
    text.parse().ok().filter(|number| *number > 0).ok_or_else(|| "expected a whole number above 0".to_owned())
}

fn rate(text: &str) -> Result<f64, String> {
    let rate = text.parse().ok().filter(|rate: &f64| *rate > 0.0 && *rate <= 1e7);
    rate.ok_or_else(|| "expected a number above 0 and up to 10 million".to_owned())
}

fn duration(text: &str) -> Result<Duration, String> {
    let duration = humantime::parse_duration(text).ok().filter(|duration| *duration <= Duration::from_hours(24));
    duration.ok_or_else(|| "expected a duration of at most a day, such as 500ms, 10s or 2m".to_owned())
}

fn size(text: &str) -> Result<usize, String> {
    let bytes = text.parse::<ByteSize>().ok().and_then(|size| u32::try_from(size.as_u64()).ok());
    let bytes =
        bytes.filter(|bytes| *bytes > 0).ok_or("expected a size above 0 and below 4GiB, such as 256 or 64KiB")?;
    Ok(bytes as usize)
}

#[cfg(test)]
mod tests;
