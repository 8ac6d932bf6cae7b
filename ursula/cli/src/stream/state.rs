//! Reads the state that a fold computes from a stream. See docs/guides/folds.md.

use clap::Args;
use http::Method;
use ursula_client::request::{Repeat, Request, encoded};
use ursula_client::{Client, Stream};

use super::say;
use super::sink::Sink;
use crate::advice::renamed_flag;
use crate::failure::Failure;
use crate::time_flag;

/// Which state to read.
#[derive(Debug, Args)]
#[command(arg = renamed_flag("preview", "fold"))]
pub(super) struct WantedFlags {
    /// The state at this offset; -1 is the beginning.
    #[arg(long, value_name = "OFFSET", conflicts_with = "at", allow_hyphen_values = true)]
    offset: Option<String>,
    /// The state at this time, such as 2030-01-31T12:00:00Z, 14:32Z, 10m (ago), or milliseconds since 1970.
    #[arg(long, value_name = "TIME", value_parser = time_flag::for_server)]
    pub(super) at: Option<String>,
    /// Preview the state of this built-in fold, such as "count by /type", which need not be pushed. Stores nothing.
    #[arg(long, value_name = "FOLD")]
    fold: Option<String>,
    /// Let the previewed fold skip the events that it refuses, instead of stopping at the first one.
    #[arg(long, requires = "fold")]
    skip_refused: bool,
    /// Print the state even if it lacks events, because the fold has stopped or they were trimmed.
    #[arg(long)]
    partial: bool,
}

/// Prints a state; returns its offset. Says what a partial state lacks.
pub(super) async fn read(
    client: &Client,
    stream: &Stream,
    wanted: &WantedFlags,
    sink: &Sink,
) -> Result<String, Failure> {
    let request = Request::new(Method::GET, target(&stream.path(), wanted), Repeat::Read);
    let response = client.send(&request).await?;
    sink.write(&response.body).await?;
    let offset = response.header("stream-next-offset").unwrap_or_default();
    if let Some(skipped) = response.header("stream-fold-skipped") {
        say(&format!("refused events that the fold has skipped: {skipped}"));
    }
    if let Some(text) = shortfall(offset, response.header("stream-fold-start"), response.header("stream-fold-error")) {
        say(&text);
    }
    Ok(offset.to_owned())
}

/// What a state at this offset lacks.
fn shortfall(offset: &str, start: Option<&str>, problem: Option<&str>) -> Option<String> {
    let begins = start.map(|start| format!("the state is incomplete: it lacks the trimmed events before {start}"));
    // This error repeats `start`.
    let stop = problem.filter(|problem| start.is_none() || !problem.starts_with("incomplete:"));
    let ends = stop.map(|problem| format!("the state ends at {offset}, because the fold stopped: {problem}"));
    [begins, ends].into_iter().flatten().reduce(|begins, ends| format!("{begins}; {ends}"))
}

/// The path and the query of the request for the stream with this path.
fn target(stream: &str, wanted: &WantedFlags) -> String {
    let skip_refused = wanted.skip_refused.then(|| "true".to_owned());
    let partial = wanted.partial.then(|| "true".to_owned());
    let parameters = [
        ("offset", &wanted.offset),
        ("at", &wanted.at),
        ("fold", &wanted.fold),
        ("skip-refused", &skip_refused),
        ("partial", &partial),
    ];

    let resource = if wanted.fold.is_some() { "preview" } else { "state" };
    let mut target = resource_path(stream, resource);
    let mut separator = '?';
    for (name, value) in parameters {
        if let Some(value) = value {
            target += &format!("{separator}{name}={}", encoded(value));
            separator = '&';
        }
    }
    target
}

/// The path of the `state` or the `preview` of the stream with this path. The short form, `<stream>/state`, could name another
/// stream.
fn resource_path(stream: &str, resource: &str) -> String {
    const MOUNT: &str = "/v1/stream";
    let (bucket, name) = match stream.strip_prefix(MOUNT) {
        Some(name) => (MOUNT, name),
        None => stream.split_at(stream.get(1..).and_then(|rest| rest.find('/')).map_or(stream.len(), |at| at + 1)),
    };
    format!("{bucket}/__ds/{resource}{name}")
}

#[cfg(test)]
mod tests;
