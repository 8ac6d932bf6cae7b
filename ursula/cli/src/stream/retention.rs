//! Gives existing streams another lifetime or retention. A stricter rule shows what it would remove first.

use std::io::{IsTerminal, stdin};

use bytesize::ByteSize;
use clap::{ArgGroup, Args};
use serde_json::json;
use ursula_client::{ChangedStream, Client, Error, RetentionChange};

use super::terminal::{Meter, counted, printable};
use super::{deleted, say, until_stopped};
use crate::failure::{End, Failure};
use crate::limit_flag::Limit;
use crate::output::Output;
use crate::time_flag;

/// The streams that a question names among those that would lose data.
const SAMPLE_STREAMS: u64 = 10;

/// Flags of `ursula stream retention`.
#[derive(Debug, Args)]
#[command(group = ArgGroup::new("streams").required(true).args(["name", "prefix", "all"]))]
#[command(group = ArgGroup::new("limits").required(true).multiple(true).args(["ttl", "expires_at", "max_age", "max_bytes"]))]
pub(super) struct RetentionFlags {
    /// The name of the stream.
    pub(super) name: Option<String>,
    /// All streams whose names begin with this text, which must end with a slash.
    #[arg(long)]
    prefix: Option<String>,
    /// Accept a --prefix that does not end with a slash: user/1 then also changes user/10.
    #[arg(long, requires = "prefix")]
    open_ended: bool,
    /// All streams of the bucket.
    #[arg(long)]
    all: bool,
    /// Delete a stream when it was not used for this time: a time such as 30d, or none.
    #[arg(long, value_name = "DURATION", value_parser = Limit::seconds)]
    ttl: Option<Limit>,
    /// Delete a stream at this time, such as 2030-01-31T12:00:00Z or 10m (from now).
    #[arg(long, value_name = "TIME", conflicts_with = "ttl", value_parser = time_flag::future)]
    expires_at: Option<String>,
    /// Delete records that are older: a time such as 30d, or none.
    #[arg(long, value_name = "DURATION", value_parser = Limit::seconds)]
    max_age: Option<Limit>,
    /// Delete the oldest records when a stream is larger: a size such as 64MiB, or none.
    #[arg(long, value_name = "BYTES", value_parser = Limit::bytes)]
    max_bytes: Option<Limit>,
    /// Print each stream that would change with what it would lose, and change nothing.
    #[arg(long)]
    dry_run: bool,
    /// Apply a stricter rule without a preview and a question.
    #[arg(long, conflicts_with = "dry_run")]
    yes: bool,
    /// Go on if the state of a stream's fold cannot be saved first, and so becomes incomplete.
    #[arg(long)]
    lose_state: bool,
}

impl RetentionFlags {
    fn change(&self) -> RetentionChange {
        let mut change = match (&self.name, &self.prefix) {
            (Some(name), _) => RetentionChange::stream(name),
            (None, Some(prefix)) => RetentionChange::prefix(prefix),
            (None, None) => RetentionChange::all(),
        };

        if let Some(ttl) = self.ttl {
            change = change.ttl(ttl.time());
        }
        if let Some(time) = &self.expires_at {
            change = change.expires_at(time);
        }
        if let Some(age) = self.max_age {
            change = change.max_age(age.time());
        }
        if let Some(Limit(bytes)) = self.max_bytes {
            change = change.max_bytes(bytes);
        }
        change.open_ended(self.open_ended).lose_state(self.lose_state)
    }
}

/// The sums of a preview.
#[derive(Default)]
struct Summary {
    streams: u64,
    stricter: u64,
    expiring: u64,
    trimmed: u64,
    removed_bytes: u64,
}

impl Summary {
    fn add(&mut self, stream: &ChangedStream) {
        self.streams += 1;
        self.stricter += u64::from(stream.stricter);
        self.expiring += u64::from(stream.expires);
        self.trimmed += u64::from(!stream.expires && stream.removed_bytes > 0);
        self.removed_bytes += stream.removed_bytes;
    }

    fn text(&self) -> String {
        let Summary { streams, stricter, expiring, trimmed, removed_bytes } = *self;
        format!(
            "{} would change, {stricter} to a stricter rule: {expiring} would expire and {trimmed} would be trimmed, \
             which removes {} now",
            counted(streams, "stream"),
            ByteSize(removed_bytes),
        )
    }
}

pub(super) async fn change(client: &Client, flags: &RetentionFlags, output: &Output) -> Result<(), Failure> {
    let change = flags.change();
    let mut is_confirmed = flags.yes;

    if !flags.yes {
        let preview = preview(client, &change, flags.dry_run, output);
        let summary = until_stopped(preview, async || "interrupted: nothing was changed".to_owned()).await?;
        if flags.dry_run {
            say(&format!("{}; nothing was changed", summary.text()));
            return Ok(());
        }

        if summary.stricter > 0 {
            say(&summary.text());
            until_stopped(ask(), async || "interrupted: nothing was changed".to_owned()).await?;
            is_confirmed = true;
        }
    }

    let changing = async { client.change_retention(&change.confirm(is_confirmed)).await.map_err(failure) };
    let streams = until_stopped(changing, async || "interrupted".to_owned()).await.map_err(|mut failure| {
        if matches!(failure.end, End::Unknown | End::Interrupted) {
            failure.text += "; some streams may have changed: run the command again to change the rest";
        }
        failure
    })?;

    output.result(&format!("changed {}", counted(streams, "stream")), &json!({ "streams": streams }));
    Ok(())
}

/// Prints all streams that would change as the result, or else some that would lose data as messages.
async fn preview(
    client: &Client,
    change: &RetentionChange,
    lists_all: bool,
    output: &Output,
) -> Result<Summary, Failure> {
    let mut streams = client.preview_retention(change);
    let mut summary = Summary::default();
    let mut meter = Meter::new(!lists_all);

    while let Some(stream) = streams.next().await {
        let stream = stream.map_err(failure)?;
        let ChangedStream { name, stricter, expires, removed_bytes, .. } = &stream;
        let value = json!({ "name": name, "stricter": stricter, "expires": expires, "removed_bytes": removed_bytes });

        if lists_all && !output.line(&line(&stream), &value) {
            return Err(Failure::of(End::Unread, String::new()));
        }
        if !lists_all && (*expires || *removed_bytes > 0) && summary.expiring + summary.trimmed < SAMPLE_STREAMS {
            meter.say(&line(&stream));
        }

        summary.add(&stream);
        meter.show(|| format!("looked at {}", counted(summary.streams, "stream")));
    }
    Ok(summary)
}

/// Says what the server has refused in the words of this command.
fn failure(error: Error) -> Failure {
    if let Some(code @ "stream_not_found") = error.code() {
        let failure = Failure::refused("the stream does not exist; --prefix changes the streams of a folder");
        return Failure { code: Some(code.to_owned()), ..failure };
    }

    let mut failure = deleted::failure(error);
    for (parameter, flag) in [("--stream", "the stream"), ("all=true", "--all"), ("open-ended=true", "--open-ended")] {
        failure.text = failure.text.replace(parameter, flag);
    }
    failure
}

fn line(stream: &ChangedStream) -> String {
    let effect = match stream {
        ChangedStream { expires: true, .. } => "expires",
        ChangedStream { removed_bytes: 1.., .. } => "trimmed",
        ChangedStream { stricter: true, .. } => "stricter",
        _ => "looser",
    };
    format!("{effect:<8}  {:>10}  {}", ByteSize(stream.removed_bytes).to_string(), printable(&stream.name))
}

/// Succeeds if the person at the terminal confirms.
async fn ask() -> Result<(), Failure> {
    if stdin().is_terminal() {
        say("This cannot be undone. Type yes to apply it:");
        let answer = tokio::task::spawn_blocking(|| stdin().lines().next()).await;

        if matches!(answer, Ok(Some(Ok(line))) if line.trim() == "yes") {
            return Ok(());
        }
    }

    let failure =
        Failure::refused("nothing was changed: --yes applies the stricter rule, and --dry-run lists all streams");
    Err(Failure { code: Some("confirmation_required".to_owned()), ..failure })
}
