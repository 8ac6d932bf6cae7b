//! Erases streams for good, and shows or awaits an erasure. See docs/guides/deletion.md.

use std::time::Duration;

use clap::{ArgGroup, Args};
use serde_json::{Value, json};
use tokio::time::{Instant, timeout_at};
use ursula_client::{Client, Erase, Erasure, Error, SelectedStream};
use ursula_common::Millis;
use ursula_common::clock::{Clock, SystemClock};

use super::deleted::{date, failure};
use super::filter::filter_of;
use super::http::ServerFlags;
use super::http::reworded;
use super::terminal::{counted, printable};
use super::{say, until_stopped};
use crate::advice::Advice;
use crate::failure::{End, Failure};
use crate::output::Output;
use crate::time_flag;

/// Limits of the sample that precedes an erasure. A whole list would read all streams twice.
const SAMPLE_STREAMS: usize = 10;
const SAMPLE_TIME: Duration = Duration::from_secs(5);

/// Flags of `ursula stream erase`.
#[derive(Debug, Args)]
#[command(group = ArgGroup::new("names").args(["name", "prefix", "all"]))]
#[command(group = ArgGroup::new("streams").required(true).multiple(true))]
pub(super) struct EraseFlags {
    /// The name of the stream.
    #[arg(group = "streams")]
    name: Option<String>,
    /// All streams whose names begin with this text, which must end with a slash.
    #[arg(long, group = "streams")]
    prefix: Option<String>,
    /// Accept a --prefix that does not end with a slash: user/1 then also erases user/10.
    #[arg(long, requires = "prefix")]
    open_ended: bool,
    /// All streams of the bucket.
    #[arg(long, group = "streams")]
    all: bool,
    /// The streams of the bucket or of --prefix whose attributes match this condition, such as /user=ada. Repeatable.
    #[arg(long = "where", value_name = "CONDITION", group = "streams", conflicts_with_all = ["name", "all"])]
    conditions: Vec<String>,
    /// Only streams whose last append is before this time, such as 30d (ago) or 2030-01-31T12:00:00Z.
    #[arg(long, value_name = "TIME", value_parser = time_flag::past)]
    #[arg(group = "streams", conflicts_with_all = ["name", "all"])]
    before: Option<Millis>,
    /// Print all selected streams, and erase nothing.
    #[arg(long)]
    pub(super) dry_run: bool,
    /// Also erase their forks and the forks of those, in any bucket.
    #[arg(long)]
    forks: bool,
    #[command(flatten)]
    wait: WaitFlags,
}

/// Whether a command waits for an erasure.
#[derive(Debug, Args)]
pub(super) struct WaitFlags {
    /// Wait until no file and no object has the data any more, which can take hours.
    #[arg(long)]
    wait: bool,
    /// How long to wait; by default without a limit. The erasure continues after that.
    #[arg(long, value_name = "SECONDS", requires = "wait", value_parser = ursula_common::units::seconds)]
    timeout: Option<u64>,
}

impl EraseFlags {
    fn streams(&self) -> Result<Erase, Failure> {
        let has_conditions = !self.conditions.is_empty() || self.before.is_some();
        let mut streams = match (self.name.as_deref(), self.prefix.as_deref(), self.all) {
            (Some(name), None, false) if !name.is_empty() => Erase::stream(name),
            (None, Some(prefix), false) if !prefix.is_empty() => Erase::prefix(prefix),
            (None, None, true) => Erase::all(),
            (None, None, false) if has_conditions => Erase::all(),
            // A script passes an empty text when its variable is not set.
            _ => return Err(Failure::refused("the name or --prefix is empty: --all erases all streams of the bucket")),
        };
        if !self.conditions.is_empty() {
            streams = streams.matching(filter_of(&self.conditions, &[]));
        }
        if let Some(before) = self.before {
            streams = streams.before(time_flag::date_of(before).into());
        }
        Ok(streams.forks(self.forks).open_ended(self.open_ended))
    }

    fn check_prefix(&self) -> Result<(), Failure> {
        let is_open = |prefix: &&str| !prefix.ends_with('/') && !self.open_ended;
        let Some(prefix) = self.prefix.as_deref().filter(is_open).map(printable) else { return Ok(()) };

        Err(Failure::refused(format!(
            "--prefix must be a folder, such as {prefix}/, because {prefix} also selects longer names, such as {prefix}0: \
             nothing was erased; --open-ended erases those, too"
        )))
    }

    /// The selection in words.
    fn text(&self) -> String {
        let mut text = match (&self.name, &self.prefix) {
            (Some(name), _) => format!("the streams named {name}"),
            (None, Some(prefix)) => format!("the streams with the prefix {prefix}"),
            (None, None) => "all streams of the bucket".to_owned(),
        };
        if !self.conditions.is_empty() {
            text += &format!(" where {}", self.conditions.join(" and "));
        }
        if let Some(before) = self.before {
            text += &format!(" with no append since {}", date(time_flag::date_of(before)));
        }
        if self.forks {
            text += ", and their forks";
        }
        printable(&text)
    }
}

/// Erases streams. Returns the result as text and as JSON.
pub(super) async fn erase(
    client: &Client,
    server: &ServerFlags,
    flags: &EraseFlags,
    output: &Output,
) -> Result<(String, Value), Failure> {
    let streams = flags.streams()?;
    flags.check_prefix()?;

    let sample = until_stopped(sample(client, &streams), async || "interrupted: nothing was erased".to_owned()).await?;
    say(&format!("selected {}", flags.text()));
    for line in sample {
        say(&format!("  {line}"));
    }
    let progress = |count| say(&format!("erased {} so far", counted(count, "stream")));
    let erasing = async { client.erase_with_progress(&streams, progress).await.map_err(refusal) };
    let erasure = until_stopped(erasing, async || "interrupted".to_owned()).await.map_err(|mut failure| {
        if matches!(failure.end, End::Unknown | End::Interrupted) {
            failure.text += "; the erasure may be incomplete: run the command again to finish it";
        }
        failure
    })?;
    finish(client, server, erasure, &flags.wait, output).await
}

/// Prints all selected streams.
pub(super) async fn list(client: &Client, flags: &EraseFlags, output: &Output) -> Result<(), Failure> {
    let streams = flags.streams()?;
    flags.check_prefix()?;

    let mut selected = client.preview_erasure(&streams);
    let mut count = 0;
    while let Some(stream) = selected.next().await {
        let stream = stream.map_err(refusal)?;
        let mut value = json!({ "name": stream.name, "deleted": stream.is_deleted });
        if let Some(bucket) = &stream.bucket {
            value["bucket"] = json!(bucket);
        }
        if !output.line(&line(&stream), &value) {
            return Ok(());
        }
        count += 1;
    }
    say(&format!("selected {}; nothing was erased", counted(count, "stream")));
    Ok(())
}

/// Lines with the first selected streams.
async fn sample(client: &Client, streams: &Erase) -> Result<Vec<String>, Failure> {
    let deadline = Instant::now() + SAMPLE_TIME;
    let mut selected = client.preview_erasure(streams);
    let mut lines = Vec::new();
    let last = loop {
        match timeout_at(deadline, selected.next()).await {
            Ok(None) => return Ok(lines),
            Ok(Some(Ok(_))) if lines.len() == SAMPLE_STREAMS => break "(and more)",
            Ok(Some(Ok(stream))) => lines.push(line(&stream)),
            Ok(Some(Err(error))) => return Err(refusal(error)),
            Err(_) => break "(the search continues during the erasure)",
        }
    };
    lines.push(last.to_owned());
    Ok(lines)
}

fn line(stream: &SelectedStream) -> String {
    let mark = if stream.is_deleted { " (deleted)" } else { "" };
    let bucket = stream.bucket.as_ref().map(|bucket| format!(" (in the bucket {bucket})")).unwrap_or_default();
    printable(&format!("{}{bucket}{mark}", stream.name))
}

/// Describes an erasure. Returns the result as text and as JSON.
pub(super) async fn show(
    client: &Client,
    server: &ServerFlags,
    id: &str,
    flags: &WaitFlags,
    output: &Output,
) -> Result<(String, Value), Failure> {
    finish(client, server, client.erasure(id).await?, flags, output).await
}

fn refusal(error: Error) -> Failure {
    if error.code() != Some("stream_has_forks") {
        let mut failure = failure(error);
        // Beside conditions, the parameter for the prefix has another name.
        failure.text = failure.text.replace("--within", "--prefix");
        return failure;
    }
    // The server names only the forks that the token may know.
    let forks = if error.forks().is_empty() { String::new() } else { format!(": {}", error.forks().join(", ")) };
    reworded(&error, format!("forks inherit the content{forks} (stream_has_forks); erase them too with --forks"))
}

/// Waits for the erasure if the flags say so, and describes it.
async fn finish(
    client: &Client,
    server: &ServerFlags,
    mut erasure: Erasure,
    flags: &WaitFlags,
    output: &Output,
) -> Result<(String, Value), Failure> {
    if !erasure.is_done && erasure.deadline < time_flag::date_of(SystemClock.now()) {
        say("the erasure is overdue: `ursula cluster status` says what it waits for");
    }

    if flags.wait && !erasure.is_done {
        let waiting = async {
            output.progress(&text(&erasure));
            wait(client, &erasure.id, flags.timeout.map_or(Duration::MAX, Duration::from_secs)).await
        };
        until_stopped(waiting, async || "interrupted".to_owned()).await.map_err(|mut stopped| {
            if matches!(stopped.end, End::Late | End::Interrupted) {
                let wait = server.in_bucket(Advice::new("stream erasure --wait").operand(&erasure.id));
                stopped.text += &format!("; the erasure continues: `{wait}`");
            }
            stopped
        })?;
        erasure.is_done = true;
    }
    let mut value = json!({
        "id": erasure.id,
        "status": if erasure.is_done { "done" } else { "pending" },
        "requested_at": date(erasure.requested_at),
        "deadline": date(erasure.deadline),
    });
    if let Some(streams) = erasure.streams {
        value["streams"] = json!(streams);
    }
    Ok((text(&erasure), value))
}

async fn wait(client: &Client, id: &str, timeout: Duration) -> Result<Erasure, Failure> {
    let late = |_| Failure::late(format!("not done within {} s", timeout.as_secs()));
    Ok(tokio::time::timeout(timeout, client.wait_for_erasure(id)).await.map_err(late)??)
}

fn text(erasure: &Erasure) -> String {
    let of = match erasure.streams {
        Some(1) => " of 1 stream".to_owned(),
        Some(streams) => format!(" of {streams} streams"),
        None => String::new(),
    };
    let status =
        if erasure.is_done { "done".to_owned() } else { format!("pending, deadline {}", date(erasure.deadline)) };
    format!("erasure {}{of} is {status}", erasure.id)
}
