//! `ursula bucket`: creates, lists, shows, changes and deletes buckets through the HTTP API.

mod settings;

use std::process::ExitCode;

use clap::{Args, Subcommand};
use http::Method;
use serde_json::{Value, json};
use ursula_client::Client;
use ursula_client::request::{Repeat, Request, Response};

use self::settings::Settings;
use crate::advice::Advice;
use crate::failure::{End, Failure};
use crate::output::Output;
use crate::stream::{self, Report, ServerFlags, bucket_of, bucket_page, printable};

/// Arguments of `ursula bucket`.
#[derive(Debug, Args)]
// These commands take the name of the bucket as an argument.
#[command(mut_arg("bucket", |flag| flag.hide(true)))]
pub struct BucketArguments {
    #[command(subcommand)]
    command: BucketCommand,
    #[command(flatten)]
    server: ServerFlags,
}

#[derive(Debug, Subcommand)]
enum BucketCommand {
    /// List the buckets, one per line. With an access token, those in which it permits something.
    Ls {
        /// Only names with this prefix.
        prefix: Option<String>,
        /// Also show what each uses: its streams, its stored bytes and the totals of its traffic.
        #[arg(long)]
        usage: bool,
        #[command(flatten)]
        report: Report,
    },
    /// Create a bucket, unless it exists with these settings.
    Create {
        #[command(flatten)]
        target: Target,
        /// When changes are acknowledged: once a majority of the replicas has them, which is the default, or once they are also in
        /// the object store. Cannot be changed later.
        #[arg(long, value_name = "WHEN", value_parser = ["quorum", "offloaded"])]
        ack: Option<String>,
        #[command(flatten)]
        settings: Settings,
    },
    /// Show the settings of a bucket, and what it uses.
    Show {
        #[command(flatten)]
        target: Target,
    },
    /// Change the named settings of a bucket, and keep the others.
    Update {
        #[command(flatten)]
        target: Target,
        #[command(flatten)]
        settings: Settings,
    },
    /// Delete a bucket that has no streams.
    Delete {
        #[command(flatten)]
        target: Target,
    },
}

/// The arguments of all commands for one bucket.
#[derive(Debug, Args)]
struct Target {
    /// Name of the bucket.
    #[arg(value_parser = bucket_of)]
    name: String,
    #[command(flatten)]
    report: Report,
}

/// The fields that `ursula bucket show` prints: where they are in a response, and their names in the output.
const SHOWN: [(&str, &str); 16] = [
    ("/bucket", "bucket"),
    ("/ack", "ack"),
    ("/public", "public"),
    ("/keep_deleted", "keep_deleted_seconds"),
    ("/default_ttl", "default_ttl_seconds"),
    ("/usage/streams", "streams"),
    ("/max_streams", "max_streams"),
    ("/usage/bytes", "bytes"),
    ("/max_bytes", "max_bytes"),
    ("/max_requests_per_second", "max_requests_per_second"),
    ("/max_bytes_per_second", "max_bytes_per_second"),
    ("/max_readers", "max_readers"),
    ("/usage/requests", "requests"),
    ("/usage/received_bytes", "received_bytes"),
    ("/usage/sent_bytes", "sent_bytes"),
    ("/usage/traffic_since", "traffic_since"),
];

/// The figures that `ursula bucket ls --usage` prints.
const USAGE: [&str; 5] = ["streams", "bytes", "requests", "received_bytes", "sent_bytes"];

/// Runs a command. docs/reference/cli.md lists the exit codes.
pub fn run(BucketArguments { command, server }: &BucketArguments) -> ExitCode {
    let (name, report) = match command {
        BucketCommand::Ls { report, .. } => (None, report),
        BucketCommand::Create { target, .. }
        | BucketCommand::Show { target }
        | BucketCommand::Update { target, .. }
        | BucketCommand::Delete { target } => (Some(target.name.clone()), &target.report),
    };
    let server = server.for_bucket(name);

    stream::with_client(&server, report.output, async |client, output| {
        dispatch(command, client, output).await.map_err(|failure| with_advice(failure, &server))
    })
}

async fn dispatch(command: &BucketCommand, client: &Client, output: &Output) -> Result<(), Failure> {
    match command {
        BucketCommand::Ls { prefix, usage, .. } => {
            list(client, prefix.as_deref().unwrap_or_default(), *usage, output).await?
        }
        BucketCommand::Create { target, ack, settings } => {
            let mut request = Request::new(Method::PUT, target.path(), Repeat::Idempotent);
            request.headers = settings.headers();
            request.headers.extend(ack.clone().map(|ack| ("bucket-ack", ack)));

            let response = client.send(&request).await?;
            let bucket = description(&response)?;

            let text = if response.status == 201 { "created" } else { "exists already with these settings" };
            output.result(text, &bucket);
        }
        BucketCommand::Show { target } => {
            let get = async |query| client.send(&Request::new(Method::GET, target.path() + query, Repeat::Read)).await;
            let response = match get("?usage=true").await {
                Err(error) if error.code() == Some("forbidden") => {
                    output.note("to see what the bucket uses, a token must read or manage all of it");
                    get("").await?
                }
                response => response?,
            };

            let bucket = description(&response)?;
            output.result(&about(&bucket), &bucket);
        }
        BucketCommand::Update { target, settings } => {
            let mut request = Request::new(Method::PATCH, target.path(), Repeat::Idempotent);
            request.headers = settings.headers();
            if request.headers.is_empty() {
                return Err(Failure::refused("name a setting to change: see --help"));
            }

            let bucket = description(&client.send(&request).await?)?;
            output.result("updated", &bucket);
        }
        BucketCommand::Delete { target } => {
            stream::delete(client, target.path(), Repeat::Never).await?;
            output.result("deleted", &json!({ "deleted": true }));
        }
    }
    Ok(())
}

impl Target {
    fn path(&self) -> String {
        format!("/{}", self.name)
    }
}

async fn list(client: &Client, prefix: &str, with_usage: bool, output: &Output) -> Result<(), Failure> {
    let mut after = String::new();
    let mut headings = with_usage.then(|| usage_line(USAGE.map(str::to_owned), "bucket") + "\n");

    loop {
        let page = bucket_page(client, prefix, &after, with_usage).await?;
        for bucket in &page.buckets {
            let mut line = printable(bucket["bucket"].as_str().unwrap_or_default());
            if with_usage {
                let figure = |name| bucket["usage"][name].as_u64().map_or("-".to_owned(), |figure| figure.to_string());
                line = headings.take().unwrap_or_default() + &usage_line(USAGE.map(figure), &line);
            }

            if !output.line(&line, bucket) {
                return Err(Failure::of(End::Unread, String::new()));
            }
        }

        let Some(next) = page.next else { return Ok(()) };
        after = next;
    }
}

fn usage_line(figures: [String; USAGE.len()], name: &str) -> String {
    figures.map(|figure| format!("{figure:>14}  ")).concat() + name
}

/// The bucket that a response describes.
fn description(response: &Response) -> Result<Value, Failure> {
    let bucket: Value = serde_json::from_slice(&response.body).unwrap_or_default();
    if !bucket["bucket"].is_string() {
        return Err(Failure::refused("the server did not return a bucket: check --url"));
    }

    Ok(bucket)
}

/// A line for each setting that the bucket has.
fn about(bucket: &Value) -> String {
    let mut text = String::new();
    for (field, name) in SHOWN {
        let value = match bucket.pointer(field) {
            None => continue,
            Some(Value::String(value)) => printable(value),
            Some(value) => value.to_string(),
        };
        text += &format!("{name:<25}{value}\n");
    }
    text
}

/// Adds the command that helps after a conflict.
fn with_advice(mut failure: Failure, server: &ServerFlags) -> Failure {
    let Some(name) = server.bucket() else { return failure };

    match failure.code.as_deref() {
        Some("bucket_exists") => {
            let show = server.at_server(Advice::new("bucket show").operand(name));
            failure.text += &format!("; `{show}` shows its settings");
        }
        Some("bucket_not_empty") => {
            failure.text += &format!("; `{}` shows its streams", server.in_bucket(Advice::new("stream ls")));
        }
        _ => {}
    }
    failure
}
