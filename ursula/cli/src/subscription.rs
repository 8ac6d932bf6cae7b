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
use ursula_client::request::{Repeat, Request, Response, encoded};
use ursula_client::{Client, Settings as StreamSettings};

use crate::advice::Advice;
use crate::failure::{End, Failure};
use crate::format::Format;
use crate::output::Output;
use crate::stream::{ServerFlags, with_client};
use settings::{Changes, Settings};

/// Pause of a replay while the subscription has no room for more dead letters.
const REPLAY_PAUSE: Duration = Duration::from_millis(200);
/// The retention of a new wake stream.
const WAKE_MAX_AGE: Duration = Duration::from_secs(3600);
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
    /// Create a subscription, unless it exists with the same settings, and its wake stream and dead-letter stream.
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
        SubscriptionCommand::Create { id, settings } => create(client, &path(id), settings, output).await?,
        SubscriptionCommand::Update { id, changes } => {
            let changes = changes.to_json();
            if changes == json!({}) {
                return Err(Failure::refused("name a setting to change: see --help"));
            }

            create_missing_streams(client, &changes).await?;
            let updated = client.send(&with_body(Method::PATCH, &path(id), &changes)).await?;
            output.result("updated", &object(&updated)?);
        }
        SubscriptionCommand::Replay { id } => replay(client, &path(id), output).await?,
        SubscriptionCommand::Delete { id } => {
            // A token that may delete a subscription need not be able to see it.
            let look = Request::new(Method::GET, path(id) + "?pending_only=true", Repeat::Read);
            let found = match client.send(&look).await {
                Err(error) if error.code() == Some("SUBSCRIPTION_NOT_FOUND") => {
                    let text = "the subscription does not exist: `ursula subscription ls` has the ids".to_owned();
                    return Err(Failure { text, server_message: None, ..error.into() });
                }
                found => found,
            };

            crate::stream::delete(client, path(id), Repeat::Idempotent).await?;
            if let Some(warning) = found.ok().and_then(|found| show::dropped_work(&object(&found).ok()?)) {
                output.warning(&warning);
            }
            output.result("deleted", &json!({ "deleted": true }));
        }
    }
    Ok(())
}

async fn create(client: &Client, path: &str, settings: &Settings, output: &Output) -> Result<(), Failure> {
    let wanted = settings.to_json();
    create_missing_streams(client, &wanted).await?;

    let response = match client.send(&with_body(Method::PUT, path, &wanted)).await {
        Err(error) if error.code() == Some("START_REQUIRED") => {
            let advice = "add --from start to handle them, or --from now to skip them for good";
            let text = format!("streams of this subscription have events already, so it was not created: {advice}");
            return Err(Failure { text, server_message: None, ..error.into() });
        }
        response => response?,
    };

    // A repeated request finds what the first one has created.
    let text = if response.status == 201 { "created" } else { "exists already with these settings" };
    output.result(text, &object(&response)?);
    Ok(())
}

/// Creates the streams for wakes and dead letters that a request names. They do not expire.
async fn create_missing_streams(client: &Client, request: &Value) -> Result<(), Failure> {
    for (pointer, max_age) in [("/wake_stream", Some(WAKE_MAX_AGE)), ("/dead_letter/stream", None)] {
        let Some(name) = request.pointer(pointer).and_then(Value::as_str) else { continue };
        let stream = client.stream(name.trim_matches('/'));

        let ttl = client.bucket_settings().await?.default_ttl.map(|_| StreamSettings::NO_TTL);
        let content_type = Some("application/json".to_owned());
        let settings = StreamSettings { content_type, ttl, max_age, ..StreamSettings::default() };
        let Err(refusal) = stream.create(&settings).await else { continue };

        let is_needed = match refusal.code() {
            Some("stream_exists") => false,
            // A subscriber needs only the permission to append to a stream that exists.
            Some("forbidden") => stream.info().await.is_err_and(|error| error.code() == Some("stream_not_found")),
            _ => true,
        };
        if is_needed {
            return Err(refusal.into());
        }
    }

    Ok(())
}

/// Replays up to where the dead-letter stream ends now, so that messages that fail again do not keep it going.
async fn replay(client: &Client, path: &str, output: &Output) -> Result<(), Failure> {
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

    let text = format!("dead letters handed to the workers again: {replayed}");
    if missing > 0 {
        let rest = format!("not replayed, because their events are gone or unlinked: {missing}");
        return Err(Failure::refused(format!("{text}; {rest}. Their dead letters stay in their stream")));
    }

    output.result(&text, &json!({ "replayed": replayed, "missing": missing }));
    Ok(())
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
