//! Erases streams for good, and shows or awaits an erasure. See docs/deletion.md.

use std::time::Duration;

use clap::{ArgGroup, Args};
use serde_json::{Value, json};
use ursula_client::{Client, Erase, Erasure, Error};

use super::deleted::{date, failure};
use super::http::reworded;
use super::until_stopped;
use crate::failure::{End, Failure};
use crate::output::Output;

/// Flags of `ursula stream erase`.
#[derive(Debug, Args)]
#[command(group = ArgGroup::new("streams").required(true).args(["name", "prefix", "all"]))]
pub(super) struct EraseFlags {
    /// The name of the stream.
    name: Option<String>,
    /// All streams whose names begin with this text, which must not be empty.
    #[arg(long)]
    prefix: Option<String>,
    /// All streams of the bucket.
    #[arg(long)]
    all: bool,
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
    #[arg(long, value_name = "SECONDS", requires = "wait")]
    timeout: Option<u64>,
}

impl EraseFlags {
    fn streams(&self) -> Result<Erase, Failure> {
        let streams = match (self.name.as_deref(), self.prefix.as_deref(), self.all) {
            (Some(name), None, false) if !name.is_empty() => Erase::stream(name),
            (None, Some(prefix), false) if !prefix.is_empty() => Erase::prefix(prefix),
            (None, None, true) => Erase::all(),
            // A script passes an empty text when its variable is not set.
            _ => return Err(Failure::refused("the name or --prefix is empty: --all erases all streams of the bucket")),
        };
        Ok(streams.forks(self.forks))
    }
}

/// Erases streams. Returns the result as text and as JSON.
pub(super) async fn erase(client: &Client, flags: &EraseFlags, output: &Output) -> Result<(String, Value), Failure> {
    let erasure = client.erase(&flags.streams()?).await.map_err(refusal)?;
    finish(client, erasure, &flags.wait, output).await
}

/// Describes an erasure. Returns the result as text and as JSON.
pub(super) async fn show(
    client: &Client,
    id: &str,
    flags: &WaitFlags,
    output: &Output,
) -> Result<(String, Value), Failure> {
    finish(client, client.erasure(id).await?, flags, output).await
}

fn refusal(error: Error) -> Failure {
    if error.code() != Some("stream_has_forks") {
        return failure(error);
    }
    // The server names only the forks that the token may know.
    let forks = if error.forks().is_empty() { String::new() } else { format!(": {}", error.forks().join(", ")) };
    reworded(&error, format!("forks inherit the content{forks} (stream_has_forks); erase them too with --forks"))
}

/// Waits for the erasure if the flags say so, and describes it.
async fn finish(
    client: &Client,
    mut erasure: Erasure,
    flags: &WaitFlags,
    output: &Output,
) -> Result<(String, Value), Failure> {
    if flags.wait && !erasure.is_done {
        let waiting = async {
            output.progress(&text(&erasure));
            wait(client, &erasure.id, flags.timeout.map_or(Duration::MAX, Duration::from_secs)).await
        };
        until_stopped(waiting, async || "interrupted".to_owned()).await.map_err(|mut stopped| {
            if matches!(stopped.end, End::Late | End::Interrupted) {
                stopped.text += &format!("; the erasure continues: `ursula stream erasure {} --wait`", erasure.id);
                stopped.text += ", with the same --url and --bucket";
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
