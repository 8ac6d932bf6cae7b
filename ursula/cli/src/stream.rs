//! `ursula stream`: the commands of a client of the HTTP API. Content goes to standard output unchanged, messages go to standard
//! error.

mod append;
mod archive;
mod attributes;
mod command;
pub mod copy;
mod deleted;
mod diff;
mod erase;
mod events;
mod excerpt;
mod export;
mod filter;
mod first;
mod grep;
pub(crate) mod hints;
mod http;
mod import;
mod input;
mod lines;
mod list;
mod mark;
mod messages;
mod other_buckets;
mod read;
mod retention;
mod sink;
mod snapshot;
pub mod spool;
mod state;
mod terminal;
mod timers;

use std::process::ExitCode;

use serde_json::{Value, json};
use ursula_client::request::Repeat;
use ursula_client::{Client, Offset, Properties, Stream, TrimOptions};
use ursula_common::cli;

use self::command::Settings;
pub use self::command::{Report, StreamCommand};
pub use self::http::ServerFlags;
pub(crate) use self::http::{bucket_of, delete};
pub(crate) use self::other_buckets::bucket_page;
use self::read::Reader;
use self::sink::Sink;
pub use self::terminal::counted;
pub(crate) use self::terminal::printable;
use crate::advice::Advice;
use crate::failure::{End, Failure};
use crate::format::Format;
use crate::output::Output;

/// Runs a command. docs/reference/cli.md lists the exit codes.
pub fn run(command: &StreamCommand, server: &ServerFlags) -> ExitCode {
    let format = command.report().map_or(Format::Text, |report| report.output);
    with_client(server, format, async |client, output| match dispatch(command, server, client, output).await {
        Ok(()) => Ok(()),
        Err(failure) => Err(hints::for_stream_command(failure, server, command).await),
    })
}

/// Runs work with a client of the server, and reports its failure.
pub fn with_client(
    server: &ServerFlags,
    format: Format,
    work: impl AsyncFnOnce(&Client, &Output) -> Result<(), Failure>,
) -> ExitCode {
    let output = Output::new(format == Format::Json);
    let runtime = match tokio::runtime::Builder::new_current_thread().enable_all().build() {
        Ok(runtime) => runtime,
        Err(error) => return output.failed(&Failure::refused(error.to_string())),
    };

    let outcome = runtime.block_on(async {
        match work(&server.client()?, &output).await {
            Ok(()) => Ok(()),
            Err(failure) => Err(hints::for_any_command(failure, server).await),
        }
    });
    // A thread that reads standard input may be blocked for good.
    runtime.shutdown_background();
    match outcome {
        Ok(()) => ExitCode::SUCCESS,
        Err(failure) => output.failed(&failure),
    }
}

async fn dispatch(
    command: &StreamCommand,
    server: &ServerFlags,
    client: &Client,
    output: &Output,
) -> Result<(), Failure> {
    let (text, value) = match command {
        StreamCommand::Ls { flags, report } => {
            return until_stopped(list::list(client, server, flags, report.output), async || "interrupted".to_owned())
                .await;
        }
        StreamCommand::Grep { flags, report } => {
            return grep::grep(client, flags, report.output).await;
        }
        StreamCommand::Diff { flags, report } => return diff::diff(client, server, flags, report.output).await,
        StreamCommand::First { name, flags, report } => {
            let stream = client.without_renewal().stream(name);
            let search = Box::pin(first::first(&stream, flags, report.output));
            return until_stopped(search, async || "interrupted".to_owned()).await;
        }
        StreamCommand::Export { flags } => {
            let stopped = async || format!("interrupted: {}", flags.incomplete());
            return until_stopped(Box::pin(export::export(client, server, flags)), stopped).await;
        }
        StreamCommand::Import { flags, .. } => {
            let stopped = async || "interrupted: run the import again to continue".to_owned();
            until_stopped(Box::pin(import::import(client, server, flags)), stopped).await?
        }
        StreamCommand::Attributes { name, flags, report } => match flags.patch().await? {
            Some(patch) => attributes::change(&client.stream(name), &patch, flags).await?,
            None => return attributes::show(&client.stream(name), report.output).await,
        },
        StreamCommand::SetTimer { name, flags, .. } => timers::set(&client.stream(name), flags).await?,
        StreamCommand::CancelTimer { name, flags, .. } => timers::cancel(&client.stream(name), flags).await?,
        StreamCommand::Timers { name, report } => return timers::list(&client.stream(name), report.output).await,
        StreamCommand::Read { name, offset, selection, flags } => {
            let sink = Sink::new();
            let reader = Reader::new(client, server, name, &sink, offset, selection);
            let read = until_stopped(reader.read(flags), async || interrupted(&reader).await).await;
            let closed = read.map_err(|failure| reader.reached(failure))?;
            say(&at(&reader.next(), closed));
            return Ok(());
        }
        StreamCommand::Tail { name: None, prefix, offset, selection } => {
            let prefix = prefix.as_deref().unwrap_or_default();
            let note = async {
                other_buckets::note_prefix(server, prefix).await;
                std::future::pending().await
            };
            let follow = async {
                tokio::select! {
                    followed = read::follow_prefix(client, prefix, offset, selection) => followed,
                    never = note => never,
                }
            };
            return until_stopped(follow, async || "interrupted".to_owned()).await;
        }
        StreamCommand::Tail { name: Some(name), offset, selection, .. } => {
            let sink = Sink::new();
            let reader = Reader::new(client, server, name, &sink, offset, selection);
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
            let lines::Stored { records, next } = match until_stopped(work, async || String::new()).await {
                Err(failure) if failure.end == End::Interrupted => {
                    return Err(Failure { text: progress.interrupted().await, ..failure });
                }
                appended => appended?,
            };
            let what = if records == 1 { "1 record".to_owned() } else { format!("{records} records") };
            let next_text = next.as_ref().map(|next| format!(", next offset {next}")).unwrap_or_default();
            (format!("appended {what}{next_text}"), json!({ "records": records, "next_offset": next }))
        }
        StreamCommand::Create { name, settings, .. } => {
            return create(&client.stream(name), server, settings, output).await;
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
        StreamCommand::Undelete { flags, .. } => deleted::undelete(client, server, flags).await?,
        StreamCommand::Erase { flags, .. } if flags.dry_run => return erase::list(client, flags, output).await,
        StreamCommand::Erase { flags, .. } => erase::erase(client, server, flags, output).await?,
        StreamCommand::Erasure { id, wait, .. } => erase::show(client, server, id, wait, output).await?,
        StreamCommand::Retention { flags, .. } => return retention::change(client, flags, output).await,
        StreamCommand::Trim { name, before, lose_state, .. } => {
            let options = TrimOptions::default().lose_state(*lose_state);
            let earliest = client.stream(name).trim_with(&Offset::from(&**before), &options).await?;
            (format!("the stream now begins at {earliest}"), json!({ "earliest_offset": earliest }))
        }
    };
    output.result(&text, &value);
    Ok(())
}

/// Creates a stream, and says what a user may not expect of it.
async fn create(stream: &Stream, server: &ServerFlags, settings: &Settings, output: &Output) -> Result<(), Failure> {
    let created = stream.create_with(&settings.for_client()?).await?;
    if settings.attributes.is_some() && !created.is_new {
        let change = server.in_bucket(Advice::new("stream attributes").operand(stream.name()));
        say(&format!(
            "the stream keeps the attributes that it has: `{change}` shows them, and changes them with a patch"
        ));
    }

    let text = if created.is_new { "created" } else { "exists already with these settings" };
    let value = json!({ "created": created.is_new, "next_offset": created.next });
    output.result(&format!("{text}, next offset {}", created.next), &value);

    if created.is_new && settings.has_default_type() {
        output.note(
            "the stream holds bytes; for JSON messages, as libraries write them, use --content-type application/json",
        );
    }
    Ok(())
}

/// Completes `work`, or fails with the text of `stopped` when a signal stops the process. The work continues while `stopped` waits.
pub async fn until_stopped<T>(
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
pub fn say(text: &str) {
    use std::io::Write;
    // There is no other place to report a failure.
    let _ = writeln!(std::io::stderr(), "{text}");
}

/// The headers that `ursula stream head` prints, and their names in the output.
const SHOWN: [(&str, &str); 16] = [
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
    ("stream-created-at", "created_at"),
    ("stream-appended-at", "appended_at"),
    ("stream-source", "forked_from"),
    ("stream-source-offset", "fork_offset"),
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

#[cfg(test)]
mod tests;
