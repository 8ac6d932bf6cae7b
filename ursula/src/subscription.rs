//! `ursula subscription`: creates, inspects and deletes subscriptions through the HTTP API.

mod show;

use std::process::ExitCode;

use clap::{ArgGroup, Args, Subcommand};
use http::Method;
use serde::Deserialize;
use serde_json::{Map, Value, json};
use ursula_client::Client;
use ursula_client::request::{Repeat, Request, Response, encoded};

use crate::failure::{End, Failure};
use crate::format::Format;
use crate::output::Output;
use crate::stream::ServerFlags;

/// Arguments of `ursula subscription`.
#[derive(Debug, Args)]
pub(crate) struct SubscriptionArguments {
    #[command(subcommand)]
    command: SubscriptionCommand,
    #[command(flatten)]
    server: ServerFlags,
    /// Output format. With json, one object on standard output, or for `ls` one per line.
    #[arg(long, global = true, value_enum, default_value_t = Format::Text)]
    output: Format,
}

#[derive(Debug, Subcommand)]
enum SubscriptionCommand {
    /// List the subscriptions of a bucket, one per line: id, type, status and description.
    Ls,
    /// Show a subscription, and how far each of its streams was processed.
    Show {
        /// Id of the subscription.
        id: String,
        /// List only the streams with work.
        #[arg(long)]
        pending_only: bool,
    },
    /// Create a subscription, unless it exists with the same settings.
    Create {
        /// Id of the subscription.
        id: String,
        #[command(flatten)]
        settings: Settings,
    },
    /// Delete a subscription. Its streams stay.
    Delete {
        /// Id of the subscription.
        id: String,
    },
}

/// Settings of a new subscription; each is a field of the request.
#[derive(Debug, Args)]
#[command(group = ArgGroup::new("streams").required(true).multiple(true).args(["pattern", "stream"]))]
#[command(group = ArgGroup::new("target").required(true).args(["wake_stream", "webhook"]))]
struct Settings {
    /// Streams whose names match, also later ones: * stands for one segment, ** for any number.
    #[arg(long)]
    pattern: Option<String>,
    /// A stream, which need not exist yet. Repeat the flag for more.
    #[arg(long, value_name = "NAME")]
    stream: Vec<String>,
    /// Wake workers with an event in this JSON stream.
    #[arg(long, value_name = "NAME")]
    wake_stream: Option<String>,
    /// Wake a program with a request to this URL.
    #[arg(long, value_name = "URL")]
    webhook: Option<String>,
    /// List all streams in each webhook, not only those with work.
    #[arg(long, conflicts_with = "wake_stream")]
    all_streams: bool,
    /// Move a message to this JSON stream when workers fail on it repeatedly.
    #[arg(long, value_name = "NAME")]
    dead_letter: Option<String>,
    /// The attempts before a message is moved, 1 to 1000. The default of the server is 5.
    #[arg(long, value_name = "COUNT", requires = "dead_letter")]
    max_attempts: Option<u32>,
    /// How long a worker keeps its lease without a sign of life, 1000 to 600000. The default of the server is 30000.
    #[arg(long, value_name = "MS")]
    lease: Option<u64>,
    /// What a lease is for. With stream, several workers or webhooks work at a time. The default of the server is subscription.
    #[arg(long, value_name = "KIND", value_parser = ["subscription", "stream"], conflicts_with = "all_streams")]
    leases: Option<String>,
    /// A text for people.
    #[arg(long, value_name = "TEXT")]
    description: Option<String>,
}

/// A page of a list.
#[derive(Deserialize)]
struct Page {
    subscriptions: Vec<Value>,
    next: Option<String>,
}

/// Runs a command. docs/cli.md lists the exit codes.
pub(crate) fn run(arguments: &SubscriptionArguments) -> ExitCode {
    let output = Output::new(arguments.output == Format::Json);
    let runtime = match tokio::runtime::Builder::new_current_thread().enable_all().build() {
        Ok(runtime) => runtime,
        Err(error) => return output.failed(&Failure::refused(error.to_string())),
    };
    match runtime.block_on(dispatch(arguments, &output)) {
        Ok(()) => ExitCode::SUCCESS,
        Err(failure) => output.failed(&failure),
    }
}

async fn dispatch(arguments: &SubscriptionArguments, output: &Output) -> Result<(), Failure> {
    let client = arguments.server.client()?;
    let root = format!("{}/subscriptions", arguments.server.control_path());
    let path = |id: &str| format!("{root}/{}", encoded(id));
    match &arguments.command {
        SubscriptionCommand::Ls => return list(&client, &root, output).await,
        SubscriptionCommand::Show { id, pending_only } => {
            let target = format!("{}?pending_only={pending_only}", path(id));
            let found = object(&client.send(&Request::new(Method::GET, target, Repeat::Read)).await?)?;
            output.result(&show::about(&found), &found);
        }
        SubscriptionCommand::Create { id, settings } => {
            let mut request = Request::new(Method::PUT, path(id), Repeat::Idempotent);
            request.headers.push(("content-type", "application/json".to_owned()));
            request.body = settings.to_json().to_string().into();
            let response = client.send(&request).await?;
            let created = object(&response)?;
            if settings.leases.as_deref() == Some("stream") && created["leases"] != "stream" {
                let advice = "the subscription has one lease for all streams; delete it, and upgrade all gateways";
                return Err(Failure::refused(format!("this gateway ignores --leases: {advice}")));
            }
            // A repeated request finds what the first one has created.
            let text = if response.status == 201 { "created" } else { "exists already with these settings" };
            output.result(text, &created);
        }
        SubscriptionCommand::Delete { id } => {
            crate::stream::delete(&client, path(id), Repeat::Idempotent).await?;
            output.result("deleted", &json!({ "deleted": true }));
        }
    }
    Ok(())
}

async fn list(client: &Client, root: &str, output: &Output) -> Result<(), Failure> {
    let mut after = String::new();
    loop {
        let path = format!("{root}?after={}", encoded(&after));
        let response = client.send(&Request::new(Method::GET, path, Repeat::Read)).await?;
        let Page { subscriptions, next } = serde_json::from_slice(&response.body).map_err(|_| unexpected())?;
        if !subscriptions.iter().all(|found| output.line(&show::line(found), found)) {
            return Err(Failure::of(End::Unread, String::new()));
        }
        match next {
            Some(next) => after = next,
            None => return Ok(()),
        }
    }
}

fn object(response: &Response) -> Result<Value, Failure> {
    let parsed: Result<Map<String, Value>, _> = serde_json::from_slice(&response.body);
    parsed.map(Value::Object).map_err(|_| unexpected())
}

fn unexpected() -> Failure {
    Failure::refused("the server did not return a subscription: check --url")
}

impl Settings {
    fn to_json(&self) -> Value {
        let Settings {
            pattern,
            stream,
            wake_stream,
            webhook,
            all_streams,
            dead_letter,
            max_attempts,
            lease,
            leases,
            description,
        } = self;
        let dead_letter = dead_letter.as_ref().map(|stream| match max_attempts {
            Some(attempts) => json!({ "stream": stream, "max_attempts": attempts }),
            None => json!({ "stream": stream }),
        });
        let fields = [
            ("type", Some(json!(if webhook.is_some() { "webhook" } else { "pull-wake" }))),
            ("pattern", pattern.as_ref().map(|pattern| json!(pattern))),
            ("streams", (!stream.is_empty()).then(|| json!(stream))),
            ("wake_stream", wake_stream.as_ref().map(|name| json!(name))),
            ("webhook", webhook.as_ref().map(|url| json!({ "url": url }))),
            ("pending_only", (webhook.is_some() && !all_streams).then_some(json!(true))),
            ("dead_letter", dead_letter),
            ("lease_ttl_ms", lease.map(|ms| json!(ms))),
            ("leases", leases.as_ref().map(|kind| json!(kind))),
            ("description", description.as_ref().map(|text| json!(text))),
        ];
        let given = fields.into_iter().filter_map(|(name, value)| Some((name.to_owned(), value?)));
        Value::Object(given.collect())
    }
}

#[cfg(test)]
mod tests;
