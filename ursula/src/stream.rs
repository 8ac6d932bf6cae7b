//! `ursula stream`: the commands of a client of the HTTP API. Content goes to standard output unchanged, messages go to standard
//! error.

mod append;
mod deleted;
mod erase;
mod http;
mod input;
mod lines;
mod messages;
mod read;
mod restore;
mod sink;
mod snapshot;
mod state;

use std::process::ExitCode;
use std::time::Duration;

use clap::{Args, Subcommand};
use serde_json::{Value, json};
use ursula_client::request::Repeat;
use ursula_client::{Client, Offset, Properties};
use ursula_common::cli;

pub(crate) use self::http::{ServerFlags, delete};
use self::read::Reader;
use self::sink::Sink;
use crate::cluster::failure::{End, Failure};
use crate::cluster::output::Output;
use crate::format::Format;
use crate::time_flag;

/// Arguments of `ursula stream`.
#[derive(Debug, Args)]
pub(crate) struct StreamArguments {
    #[command(subcommand)]
    command: StreamCommand,
    #[command(flatten)]
    server: ServerFlags,
}

#[derive(Debug, Subcommand)]
enum StreamCommand {
    /// List the streams of a bucket, one name per line.
    Ls {
        /// Only names with this prefix.
        #[arg(long, default_value = "")]
        prefix: String,
        /// List the deleted streams that the bucket keeps: id, when deleted, until when kept, bytes and name.
        #[arg(long)]
        deleted: bool,
        #[command(flatten)]
        report: Report,
    },
    /// Create a stream, unless it exists with the same settings.
    Create {
        /// Name of the stream.
        name: String,
        #[command(flatten)]
        settings: Settings,
        #[command(flatten)]
        report: Report,
    },
    /// Append one record, or one record per line of the input.
    Append {
        /// The name of the stream.
        name: String,
        #[command(flatten)]
        flags: append::AppendFlags,
        #[command(flatten)]
        report: Report,
    },
    /// Print a stream from an offset or a time to its tail; a JSON stream with one message per line.
    Read {
        /// The name of the stream.
        name: String,
        /// First offset: one that the server returned, or -1 for the beginning.
        #[arg(long, default_value = "-1", allow_hyphen_values = true)]
        offset: String,
        /// Begin with the first record of this time or later, such as 2030-01-31T12:00:00Z, 14:32 (UTC), or milliseconds since 1970.
        #[arg(long, value_name = "TIME", conflicts_with = "offset", value_parser = time_flag::for_server)]
        at: Option<String>,
        #[command(flatten)]
        flags: read::ReadFlags,
    },
    /// Print new content as it arrives, until the stream is closed or Ctrl-C.
    Tail {
        /// The name of the stream.
        name: String,
        /// First offset: one that the server returned, -1 for the beginning, or now.
        #[arg(long, default_value = "now", allow_hyphen_values = true)]
        offset: String,
        /// Begin with the first record of this time or later, such as 2030-01-31T12:00:00Z, 14:32 (UTC), or milliseconds since 1970.
        #[arg(long, value_name = "TIME", conflicts_with = "offset", value_parser = time_flag::for_server)]
        at: Option<String>,
    },
    /// Print the newest snapshot of a stream, or an earlier one.
    Snapshot {
        /// The name of the stream.
        name: String,
        #[command(flatten)]
        wanted: snapshot::WantedFlags,
    },
    /// Print the state that a fold of the bucket computes from a stream, now or at an earlier position.
    State {
        /// The name of the stream.
        name: String,
        #[command(flatten)]
        wanted: state::WantedFlags,
    },
    /// List the snapshots of a stream, one per line, the oldest first.
    Snapshots {
        /// The name of the stream.
        name: String,
        #[command(flatten)]
        report: Report,
    },
    /// Store a snapshot of a stream: the state that a client computed from it, up to an offset.
    Publish {
        /// The name of the stream.
        name: String,
        #[command(flatten)]
        flags: snapshot::PublishFlags,
        #[command(flatten)]
        report: Report,
    },
    /// Show the properties of a stream.
    Head {
        /// The name of the stream.
        name: String,
        #[command(flatten)]
        report: Report,
    },
    /// Close a stream, so that it accepts no more appends.
    Close {
        /// The name of the stream.
        name: String,
        #[command(flatten)]
        report: Report,
    },
    /// Delete a stream and its content.
    Delete {
        /// The name of the stream.
        name: String,
        #[command(flatten)]
        report: Report,
    },
    /// Bring back a deleted stream that its bucket keeps.
    Undelete {
        #[command(flatten)]
        flags: deleted::UndeleteFlags,
        #[command(flatten)]
        report: Report,
    },
    /// Remove streams for good, also from disks and from the object store. This cannot be undone.
    Erase {
        #[command(flatten)]
        flags: erase::EraseFlags,
        #[command(flatten)]
        report: Report,
    },
    /// Show whether an erasure is done, or wait for that.
    Erasure {
        /// The id that `erase` printed.
        id: String,
        #[command(flatten)]
        wait: erase::WaitFlags,
        #[command(flatten)]
        report: Report,
    },
    /// Delete the beginning of a stream.
    Trim {
        /// The name of the stream.
        name: String,
        /// First offset to keep.
        #[arg(long, value_name = "OFFSET")]
        before: String,
        #[command(flatten)]
        report: Report,
    },
    /// Copy a stream, or all with a prefix, from an object store into the running cluster, under new names.
    Restore {
        #[command(flatten)]
        flags: Box<restore::RestoreFlags>,
        #[command(flatten)]
        report: Report,
    },
}

/// The flag of the output format.
#[derive(Debug, Clone, Args)]
struct Report {
    /// Output format. With json, one object on standard output, or for `ls` one per line.
    #[arg(long, value_enum, default_value_t = Format::Text)]
    output: Format,
}

/// Settings of a new stream; each is a header.
#[derive(Debug, Args)]
struct Settings {
    /// Content type. A stream of application/json has messages, any other stream has bytes.
    #[arg(long, value_name = "TYPE")]
    content_type: Option<String>,
    /// Delete the stream when it was not used for this time.
    #[arg(long, value_name = "SECONDS")]
    ttl: Option<u64>,
    /// Delete the stream at this time, such as 2030-01-31T12:00:00Z.
    #[arg(long, value_name = "TIME", conflicts_with = "ttl")]
    expires_at: Option<String>,
    /// Delete records that are older.
    #[arg(long, value_name = "SECONDS")]
    max_age: Option<u64>,
    /// Delete the oldest records when the stream is larger.
    #[arg(long, value_name = "BYTES")]
    max_bytes: Option<u64>,
    /// Keep this many snapshots instead of one.
    #[arg(long, value_name = "NUMBER")]
    max_snapshots: Option<u8>,
    /// Let this fold of the bucket compute the state of the stream.
    #[arg(long, value_name = "NAME")]
    fold: Option<String>,
    /// Create a fork of this stream, which is in the same bucket.
    #[arg(long, value_name = "NAME")]
    fork_of: Option<String>,
    /// Fork at this offset instead of the tail.
    #[arg(long, value_name = "OFFSET", requires = "fork_of")]
    fork_offset: Option<String>,
}

/// Runs a command. docs/cli.md lists the exit codes.
pub(crate) fn run(arguments: &StreamArguments) -> ExitCode {
    let output = Output::new(arguments.command.report().is_some_and(|report| report.output == Format::Json));
    let runtime = match tokio::runtime::Builder::new_current_thread().enable_all().build() {
        Ok(runtime) => runtime,
        Err(error) => return output.failed(&Failure::refused(error.to_string())),
    };
    let outcome = runtime.block_on(dispatch(arguments, &output));
    // A thread that reads standard input may be blocked for good.
    runtime.shutdown_background();
    match outcome {
        Ok(()) => ExitCode::SUCCESS,
        Err(failure) => output.failed(&failure),
    }
}

async fn dispatch(arguments: &StreamArguments, output: &Output) -> Result<(), Failure> {
    let client = &arguments.server.client()?;
    let (text, value) = match &arguments.command {
        StreamCommand::Ls { prefix, deleted: true, report } => {
            let listing = deleted::list(client, prefix, report.output);
            return until_stopped(listing, async || "interrupted".to_owned()).await;
        }
        StreamCommand::Ls { prefix, deleted: false, report } => {
            return until_stopped(list(client, prefix, report.output), async || "interrupted".to_owned()).await;
        }
        StreamCommand::Read { name, offset, at: time, flags } => {
            let sink = Sink::new();
            let reader = Reader::new(client, name, &sink, offset, time.as_deref());
            let read = until_stopped(reader.read(flags), async || interrupted(&reader).await).await;
            let closed = read.map_err(|failure| reader.reached(failure))?;
            say(&at(&reader.next(), closed));
            return Ok(());
        }
        StreamCommand::Tail { name, offset, at: time } => {
            let sink = Sink::new();
            let reader = Reader::new(client, name, &sink, offset, time.as_deref());
            let followed = until_stopped(reader.follow(), async || interrupted(&reader).await).await;
            followed.map_err(|failure| reader.reached(failure))?;
            say(&at(&reader.next(), true));
            return Ok(());
        }
        StreamCommand::Snapshots { name, report } => {
            let stream = client.stream(name);
            return until_stopped(snapshot::list(client, &stream, report.output), async || "interrupted".to_owned())
                .await;
        }
        StreamCommand::Snapshot { name, wanted } => {
            let (stream, sink) = (client.stream(name), Sink::new());
            let read = snapshot::read(client, &stream, wanted, &sink);
            let offset = until_stopped(read, async || "interrupted before the end of the snapshot".to_owned()).await?;
            say(&at(&offset, false));
            return Ok(());
        }
        StreamCommand::State { name, wanted } => {
            let (stream, sink) = (client.stream(name), Sink::new());
            let read = state::read(client, &stream, wanted, &sink);
            let offset = until_stopped(read, async || "interrupted before the end of the state".to_owned()).await?;
            say(&at(&offset, false));
            return Ok(());
        }
        StreamCommand::Publish { name, flags, .. } => {
            let answer = snapshot::publish(client, &client.stream(name), flags).await?;
            let (is_new, offset) = (answer.header("location").is_some(), answer.header("stream-snapshot-offset"));
            let text = if is_new { "published" } else { "already published" };
            (text.to_owned(), json!({ "published": is_new, "snapshot_offset": offset }))
        }
        StreamCommand::Append { name, flags, .. } => {
            let (stream, progress) = (client.stream(name), lines::Progress::default());
            let work = append::append(client, &stream, flags, &progress);
            let stopped = async || progress.after("interrupted, appends in flight may be stored");
            let lines::Stored { records, next } = until_stopped(work, stopped).await?;
            let what = if records == 1 { "1 record".to_owned() } else { format!("{records} records") };
            let next_text = next.as_ref().map(|next| format!(", next offset {next}")).unwrap_or_default();
            (format!("appended {what}{next_text}"), json!({ "records": records, "next_offset": next }))
        }
        StreamCommand::Create { name, settings, .. } => {
            let created = client.stream(name).create(&settings.for_client()).await?;
            let text = if created.is_new { "created" } else { "exists already with these settings" };
            let value = json!({ "created": created.is_new, "next_offset": created.next });
            (format!("{text}, next offset {}", created.next), value)
        }
        StreamCommand::Head { name, .. } => about(&client.stream(name).properties().await?),
        StreamCommand::Close { name, .. } => {
            let next = client.stream(name).close().await?;
            (format!("closed at {next}"), json!({ "closed": true, "next_offset": next }))
        }
        StreamCommand::Delete { name, .. } => {
            delete(client, client.stream(name).path(), Repeat::Never).await?;
            ("deleted".to_owned(), json!({ "deleted": true }))
        }
        StreamCommand::Undelete { flags, .. } => deleted::undelete(client, flags).await?,
        StreamCommand::Erase { flags, .. } => erase::erase(client, flags, output).await?,
        StreamCommand::Erasure { id, wait, .. } => erase::show(client, id, wait, output).await?,
        StreamCommand::Trim { name, before, .. } => {
            let earliest = client.stream(name).trim(&Offset::from(&**before)).await?;
            (format!("the stream now begins at {earliest}"), json!({ "earliest_offset": earliest }))
        }
        StreamCommand::Restore { flags, .. } => restore::restore(client, &arguments.server, flags, output).await?,
    };
    output.result(&text, &value);
    Ok(())
}

/// Completes `work`, or fails with the text of `stopped` when a signal stops the process. The work continues while `stopped` waits.
async fn until_stopped<T>(
    work: impl Future<Output = Result<T, Failure>>,
    stopped: impl AsyncFnOnce() -> String,
) -> Result<T, Failure> {
    let stop = cli::stop_signal().map_err(|error| Failure::refused(error.to_string()))?;
    let stopped = async {
        stop.await;
        stopped().await
    };
    tokio::select! {
        biased;
        done = work => done,
        text = stopped => Err(Failure::of(End::Interrupted, text)),
    }
}

/// The message of a reader that a signal stops.
async fn interrupted(reader: &Reader<'_>) -> String {
    let is_complete = reader.finish_printing().await;
    let position = at(&reader.next(), false);
    if is_complete {
        position
    } else {
        format!("{position}; the output is blocked, and ends with a part of what follows")
    }
}

/// The message after the last content. A reader that begins at a time has no offset before the first response.
fn at(next: &str, closed: bool) -> String {
    match (next, closed) {
        ("", _) => "nothing was read".to_owned(),
        (next, true) => format!("closed at {next}"),
        (next, false) => format!("next offset {next}"),
    }
}

/// Prints a message beside the content.
fn say(text: &str) {
    use std::io::Write;
    // There is no other place to report a failure.
    let _ = writeln!(std::io::stderr(), "{text}");
}

/// The headers that `ursula stream head` prints, and their names in the output.
const SHOWN: [(&str, &str); 12] = [
    ("content-type", "content_type"),
    ("stream-next-offset", "next_offset"),
    ("stream-earliest-offset", "earliest_offset"),
    ("stream-closed", "closed"),
    ("stream-ttl", "ttl_seconds"),
    ("stream-expires-at", "expires_at"),
    ("stream-retention-max-age", "max_age_seconds"),
    ("stream-retention-max-bytes", "max_bytes"),
    ("stream-retention-max-snapshots", "max_snapshots"),
    ("stream-retention-snapshot", "begins_at_snapshot"),
    ("stream-snapshot-offset", "snapshot_offset"),
    ("stream-fold", "fold"),
];

fn about(properties: &Properties) -> (String, Value) {
    let mut shown = serde_json::Map::new();
    let mut text = String::new();
    for (header, name) in SHOWN {
        if let Some(value) = properties.header(header) {
            text += &format!("{name:<20}{value}\n");
            // Numbers and booleans are valid JSON, other values become strings.
            shown.insert(name.to_owned(), serde_json::from_str(value).unwrap_or_else(|_| json!(value)));
        }
    }
    (text, Value::Object(shown))
}

async fn list(client: &Client, prefix: &str, format: Format) -> Result<(), Failure> {
    let (sink, mut after) = (Sink::new(), String::new());
    loop {
        let page = client.names(prefix, &after).await?;
        let line = |name: &String| match format {
            Format::Text => format!("{name}\n"),
            Format::Json => format!("{}\n", json!({ "name": name })),
        };
        sink.write(page.names.iter().map(line).collect::<String>().as_bytes()).await?;
        match page.next {
            Some(next) => after = next,
            None => return Ok(()),
        }
    }
}

impl Settings {
    fn for_client(&self) -> ursula_client::Settings {
        ursula_client::Settings {
            content_type: self.content_type.clone(),
            ttl: self.ttl.map(Duration::from_secs),
            expires_at: self.expires_at.clone(),
            max_age: self.max_age.map(Duration::from_secs),
            max_bytes: self.max_bytes,
            max_snapshots: self.max_snapshots.map(u32::from),
            fold: self.fold.clone(),
            fork_of: self.fork_of.clone(),
            fork_offset: self.fork_offset.as_deref().map(Offset::from),
            ..ursula_client::Settings::default()
        }
    }
}

impl StreamCommand {
    /// The output format. Commands that print content have none.
    fn report(&self) -> Option<&Report> {
        match self {
            StreamCommand::Read { .. }
            | StreamCommand::Tail { .. }
            | StreamCommand::Snapshot { .. }
            | StreamCommand::State { .. } => None,
            StreamCommand::Ls { report, .. }
            | StreamCommand::Snapshots { report, .. }
            | StreamCommand::Create { report, .. }
            | StreamCommand::Append { report, .. }
            | StreamCommand::Publish { report, .. }
            | StreamCommand::Head { report, .. }
            | StreamCommand::Close { report, .. }
            | StreamCommand::Delete { report, .. }
            | StreamCommand::Undelete { report, .. }
            | StreamCommand::Erase { report, .. }
            | StreamCommand::Erasure { report, .. }
            | StreamCommand::Restore { report, .. }
            | StreamCommand::Trim { report, .. } => Some(report),
        }
    }
}

#[cfg(test)]
mod tests;
