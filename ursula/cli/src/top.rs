//! `ursula top`: the busiest buckets, streams and subjects of all gateways, and their slow requests.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::io::{IsTerminal, stdout};
use std::process::ExitCode;
use std::time::Duration;

use bytesize::ByteSize;
use clap::Args;
use http::Method;
use serde::Deserialize;
use serde_json::Value;
use ursula_client::Client;
use ursula_client::request::{Repeat, Request};

use crate::failure::Failure;
use crate::format::Format;
use crate::output::Output;
use crate::stream::{self, Report, ServerFlags};
use crate::table::table;

const REFRESH_PAUSE: Duration = Duration::from_secs(2);

/// Arguments of `ursula top`.
#[derive(Debug, Args)]
#[command(mut_arg("bucket", |flag| flag.help("Only this bucket. The default is all that the token manages")))]
pub struct TopArguments {
    /// Rows of each table, up to 50.
    #[arg(long, value_name = "ROWS", default_value_t = 5)]
    limit: u32,
    /// Print the tables once. That is the default unless they go to a terminal.
    #[arg(long)]
    once: bool,
    #[command(flatten)]
    report: Report,
    #[command(flatten)]
    server: ServerFlags,
}

#[derive(Deserialize)]
struct Top {
    total: Load,
    buckets: Vec<Row>,
    streams: Vec<Row>,
    subjects: Vec<Row>,
    slow: Vec<SlowRequest>,
}

#[derive(Deserialize)]
struct Row {
    bucket: String,
    name: Option<String>,
    #[serde(flatten)]
    load: Load,
}

#[derive(Deserialize)]
struct Load {
    requests_per_second: f64,
    received_bytes_per_second: u64,
    sent_bytes_per_second: u64,
    readers: u64,
}

#[derive(Deserialize)]
struct SlowRequest {
    time: String,
    bucket: String,
    stream: Option<String>,
    operation: String,
    status: Option<u16>,
    received_bytes: u64,
    sent_bytes: u64,
    took_ms: u64,
    phases_ms: BTreeMap<String, u64>,
}

/// Runs the command. docs/reference/cli.md lists the exit codes.
pub fn run(TopArguments { limit, once, report, server }: &TopArguments) -> ExitCode {
    let is_live = !once && report.output == Format::Text && stdout().is_terminal();
    let of_bucket = server.bucket().map(|bucket| format!("&bucket={bucket}")).unwrap_or_default();
    let request = Request::new(Method::GET, format!("/v1/top?limit={limit}{of_bucket}"), Repeat::Read);

    stream::with_client(server, report.output, async |client, output| {
        if is_live {
            return watch(client, &request, output).await;
        }

        let (text, value) = ask(client, &request).await?;
        output.result(&text, &value);
        Ok(())
    })
}

/// Refreshes the tables until Ctrl-C. Old figures never stay on the screen as if they were current.
async fn watch(client: &Client, request: &Request, output: &Output) -> Result<(), Failure> {
    loop {
        let mut answer = std::pin::pin!(ask(client, request));
        let (text, value) = match tokio::time::timeout(REFRESH_PAUSE, &mut answer).await {
            Ok(answer) => answer?,
            Err(_) => {
                output.refresh("waiting for the server\n", &Value::Null);
                answer.await?
            }
        };

        if !output.refresh(&text, &value) {
            return Ok(());
        }
        tokio::time::sleep(REFRESH_PAUSE).await;
    }
}

/// The tables as text and as JSON.
async fn ask(client: &Client, request: &Request) -> Result<(String, Value), Failure> {
    let value: Value = serde_json::from_slice(&client.send(request).await?.body).unwrap_or_default();
    let top =
        Top::deserialize(&value).map_err(|_| Failure::refused("the server did not return its traffic: check --url"))?;

    Ok((text(&top), value))
}

fn text(top: &Top) -> String {
    let mut parts = Vec::new();

    if top.buckets.is_empty() {
        parts.push("no traffic in the last report of any gateway; they report every 5 s\n".to_owned());
    } else {
        let total = cells(&top.total, ["(all)".to_owned()]);
        let buckets = top.buckets.iter().map(|row| cells(&row.load, [row.bucket.clone()]));
        parts.push(loads(&["bucket"], buckets.chain([total])));
    }

    for (noun, rows) in [("stream", &top.streams), ("subject", &top.subjects)] {
        let named = |row: &Row| cells(&row.load, [row.bucket.clone(), row.name.clone().unwrap_or_default()]);
        parts.extend((!rows.is_empty()).then(|| loads(&["bucket", noun], rows.iter().map(named))));
    }

    if !top.slow.is_empty() {
        let headings = ["took", "bytes", "slow request", "status", "ended", "waited for", "bucket", "stream"];
        parts.push(table(&headings, 2, top.slow.iter().map(slow_cells)));
    }
    parts.join("\n")
}

fn loads(names: &[&str], rows: impl Iterator<Item = Vec<String>>) -> String {
    let figures = ["requests/s", "received/s", "sent/s", "readers"];
    table(&[&figures[..], names].concat(), figures.len(), rows)
}

fn cells(load: &Load, names: impl IntoIterator<Item = String>) -> Vec<String> {
    let figures = [
        format!("{:.1}", load.requests_per_second),
        ByteSize(load.received_bytes_per_second).to_string(),
        ByteSize(load.sent_bytes_per_second).to_string(),
        load.readers.to_string(),
    ];
    figures.into_iter().chain(names).collect()
}

fn slow_cells(request: &SlowRequest) -> Vec<String> {
    // Those with a tenth of the time or more.
    let mut phases = Vec::from_iter(request.phases_ms.iter().filter(|(_, ms)| **ms * 10 >= request.took_ms));
    phases.sort_by_key(|(_, ms)| Reverse(**ms));
    let phases = phases.into_iter().map(|(name, ms)| format!("{name} {}", seconds(*ms)));

    vec![
        seconds(request.took_ms),
        ByteSize(request.received_bytes + request.sent_bytes).to_string(),
        request.operation.clone(),
        request.status.map_or("client left".to_owned(), |status| status.to_string()),
        request.time.clone(),
        Vec::from_iter(phases).join(", "),
        request.bucket.clone(),
        request.stream.clone().unwrap_or_default(),
    ]
}

fn seconds(ms: u64) -> String {
    format!("{:.1} s", ms as f64 / 1000.0)
}
