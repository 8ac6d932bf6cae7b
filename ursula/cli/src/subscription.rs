//! `ursula subscription`: creates, changes, inspects and deletes subscriptions through the HTTP API.

mod settings;
mod show;

use std::io::{IsTerminal, stdout};
use std::process::ExitCode;
use std::time::Duration;

use clap::{Args, Subcommand};
use http::Method;
use serde::Deserialize;
use serde_json::{Value, json};
use ursula_client::Client;
use ursula_client::request::{Repeat, Request, Response, encoded};

use crate::advice::Advice;
use crate::failure::{End, Failure};
use crate::format::Format;
use crate::output::Output;
use crate::stream::{ServerFlags, with_client};
use settings::{Changes, Settings};

/// Pause of a replay while the subscription has no room for more dead letters.
const REPLAY_PAUSE: Duration = Duration::from_millis(200);
/// How many failing streams, and how many of all streams, `show` prints on a terminal.
const TERMINAL_STREAMS_MAX: usize = 20;

/// Arguments of `ursula subscription`.
#[derive(Debug, Args)]
pub struct SubscriptionArguments {
    #[command(subcommand)]
    command: SubscriptionCommand,
    #[command(flatten)]
    server: ServerFlags,
    /// Output format. With json, one object on standard output, or for `ls` one per line.
    #[arg(long, global = true, value_enum, default_value_t = Format::Text)]
    output: Format,
    /// The same as --output json.
    #[arg(long, global = true, conflicts_with = "output")]
    json: bool,
}

#[derive(Debug, Subcommand)]
enum SubscriptionCommand {
    /// List the subscriptions of a bucket, one per line: id, type, status and description.
    Ls,
    /// Show a subscription, its failures and dead letters, and how far each of its streams was processed.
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
    /// Change the settings of a subscription. Its pending work stays, and its workers go on.
    Update {
        /// Id of the subscription.
        id: String,
        #[command(flatten)]
        changes: Changes,
    },
    /// Hand the dead letters that were not replayed yet to the workers again.
    Replay {
        /// Id of the subscription.
        id: String,
    },
    /// Delete a subscription, and with it its pending work. Its streams stay.
    Delete {
        /// Id of the subscription.
        id: String,
    },
}

/// A page of a list.
#[derive(Deserialize)]
struct Page {
    subscriptions: Vec<Value>,
    next: Option<String>,
}

/// One step of a replay.
#[derive(Deserialize)]
struct Replayed {
    replayed: u64,
    missing: u64,
    more: bool,
    until: String,
}

/// Runs a command. docs/reference/cli.md lists the exit codes.
pub fn run(arguments: &SubscriptionArguments) -> ExitCode {
    let format = if arguments.json { Format::Json } else { arguments.output };
    with_client(&arguments.server, format, async |client, output| dispatch(arguments, client, output).await)
}

async fn dispatch(arguments: &SubscriptionArguments, client: &Client, output: &Output) -> Result<(), Failure> {
    let root = format!("{}/subscriptions", arguments.server.control_path());
    let path = |id: &str| format!("{root}/{}", encoded(id));
    match &arguments.command {
        SubscriptionCommand::Ls => return list(client, &root, output).await,
        SubscriptionCommand::Show { id, pending_only } => {
            let target = format!("{}?pending_only={pending_only}", path(id));
            let found = object(&client.send(&Request::new(Method::GET, target, Repeat::Read)).await?)?;
            let replay = arguments.server.in_bucket(Advice::new("subscription replay").operand(id));
            // A program that reads the lines needs all of them.
            let streams_max = if stdout().is_terminal() { TERMINAL_STREAMS_MAX } else { usize::MAX };
            output.result(&show::about(&found, &replay, streams_max), &found);
        }
        SubscriptionCommand::Create { id, settings } => {
            let created = create(client, &path(id), settings, output).await?;
            warn_of_missing_streams(client, &created, &arguments.server, output).await;
        }
        SubscriptionCommand::Update { id, changes } => {
            let changes = changes.to_json();
            if changes == json!({}) {
                return Err(Failure::refused("name a setting to change: see --help"));
            }
            check_gateway(client, &path(id), "change a subscription").await?;
            let updated = client.send(&with_body(Method::PATCH, &path(id), &changes)).await?;
            let updated = object(&updated)?;
            output.result("updated", &updated);
            warn_of_missing_streams(client, &updated, &arguments.server, output).await;
        }
        SubscriptionCommand::Replay { id } => replay(client, &path(id), output).await?,
        SubscriptionCommand::Delete { id } => {
            // A token that may delete a subscription need not be able to see it.
            let found = client.send(&Request::new(Method::GET, path(id) + "?pending_only=true", Repeat::Read)).await;
            crate::stream::delete(client, path(id), Repeat::Idempotent).await?;
            if let Some(warning) = found.ok().and_then(|found| show::dropped_work(&object(&found).ok()?)) {
                output.warning(&warning);
            }
            output.result("deleted", &json!({ "deleted": true }));
        }
    }
    Ok(())
}

async fn create(client: &Client, path: &str, settings: &Settings, output: &Output) -> Result<Value, Failure> {
    let wanted = settings.to_json();
    if wanted["from"] == "start" {
        check_gateway(client, path, "begin a subscription at the start").await?;
    }
    let response = client.send(&with_body(Method::PUT, path, &wanted)).await?;
    let created = object(&response)?;
    for (field, value) in [("leases", "stream"), ("from", "start")] {
        if wanted[field] == value && created[field] != value {
            let advice = "the subscription was created without it; delete it, and upgrade all gateways";
            return Err(Failure::refused(format!("this gateway ignores --{field}: {advice}")));
        }
    }
    // A repeated request finds what the first one has created.
    let text = if response.status == 201 { "created" } else { "exists already with these settings" };
    output.result(text, &created);
    Ok(created)
}

/// The server appends wake-ups and dead letters to streams that it does not create.
async fn warn_of_missing_streams(client: &Client, subscription: &Value, server: &ServerFlags, output: &Output) {
    // A stream outside of a token has the same error as a missing one.
    if server.has_token() {
        return;
    }

    for (pointer, content) in [("/wake_stream", "wake-ups"), ("/dead_letter/stream", "dead letters")] {
        let Some(name) = subscription.pointer(pointer).and_then(Value::as_str) else { continue };
        let Err(error) = client.stream(name).info().await else { continue };

        if error.code() == Some("stream_not_found") {
            let create = Advice::new("stream create").operand(name).flag("--content-type", "application/json");
            let create = server.in_bucket(create);
            output.warning(&format!("the stream for {content} does not exist yet: create it with `{create}`"));
        }
    }
}

/// Replays up to where the dead-letter stream ends now, so that messages that fail again do not keep it going.
async fn replay(client: &Client, path: &str, output: &Output) -> Result<(), Failure> {
    check_gateway(client, path, "replay dead letters").await?;
    let mut body = json!({});
    let mut replayed = 0;
    let mut missing = 0;
    loop {
        let response = client.send(&with_body(Method::POST, &format!("{path}/replay"), &body)).await?;
        let step: Replayed = serde_json::from_slice(&response.body).map_err(|_| unexpected())?;
        replayed += step.replayed;
        missing += step.missing;
        if !step.more {
            break;
        }
        if step.replayed + step.missing == 0 {
            output.progress(&format!("{replayed} so far; the rest waits until workers have handled some of them"));
            tokio::time::sleep(REPLAY_PAUSE).await;
        }
        body = json!({ "until": step.until });
    }
    let result = json!({ "replayed": replayed, "missing": missing });
    output.result(&format!("dead letters handed to the workers again: {replayed}"), &result);
    if missing > 0 {
        output.warning(&format!(
            "not replayed, because their streams were deleted, trimmed or unlinked: {missing}. The dead-letter stream still has their data"
        ));
    }
    Ok(())
}

/// Fails at a gateway of version 0.3.0 or earlier, which has no `PATCH`. An empty patch changes nothing.
async fn check_gateway(client: &Client, path: &str, task: &str) -> Result<(), Failure> {
    match client.send(&with_body(Method::PATCH, path, &json!({}))).await {
        Err(error) if error.code() == Some("method_not_allowed") => Err(Failure::refused(format!(
            "this gateway is too old to {task}, and nothing was changed: upgrade all gateways"
        ))),
        Err(error) if error.code() != Some("SUBSCRIPTION_NOT_FOUND") => Err(error.into()),
        Ok(_) | Err(_) => Ok(()),
    }
}

fn with_body(method: Method, path: &str, body: &Value) -> Request {
    let mut request = Request::new(method, path.to_owned(), Repeat::Idempotent);
    request.headers.push(("content-type", "application/json".to_owned()));
    request.body = body.to_string().into();
    request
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
    let parsed: Value = serde_json::from_slice(&response.body).map_err(|_| unexpected())?;
    if parsed["id"].is_string() { Ok(parsed) } else { Err(unexpected()) }
}

fn unexpected() -> Failure {
    Failure::refused("the server did not return a subscription: check --url")
}

#[cfg(test)]
mod tests;
