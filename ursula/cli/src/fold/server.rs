//! Pushes, lists and removes folds on a server.

use std::path::Path;
use std::process::ExitCode;

use bytes::Bytes;
use clap::Args;
use http::Method;
use serde::Deserialize;
use serde_json::{Value, json};
use ursula_client::request::{Repeat, Request, encoded};

use super::{EngineFlags, module};
use crate::failure::Failure;
use crate::format::Format;
use crate::output::Output;
use crate::stream::{ServerFlags, hints};

/// Flags of all these commands.
#[derive(Debug, Args)]
pub(super) struct CommonFlags {
    #[command(flatten)]
    server: ServerFlags,
    /// Output format. With json, one object on standard output, or for `ls` one per line.
    #[arg(long, value_enum, default_value_t = Format::Text)]
    output: Format,
}

#[derive(Debug, Args)]
pub(super) struct PushFlags {
    /// A WASM module, a script in JavaScript, or a built-in fold such as "count by /type".
    fold: String,
    /// Name of the fold in its bucket. The default is the name of the file, or the first word of a built-in fold.
    #[arg(long)]
    name: Option<String>,
    /// The fold computes the states of streams whose names begin with this; '' stands for all.
    #[arg(long, required_unless_present = "opt_in")]
    prefix: Option<String>,
    /// The fold computes the states of streams that choose it: `ursula stream create --fold`.
    #[arg(long, conflicts_with = "prefix")]
    opt_in: bool,
    /// Skip the events that the fold refuses, instead of stopping at the first one. States say how many were skipped.
    #[arg(long)]
    skip_refused: bool,
    #[command(flatten)]
    engine: EngineFlags,
    #[command(flatten)]
    pub(super) common: CommonFlags,
}

#[derive(Debug, Args)]
pub(super) struct ListFlags {
    #[command(flatten)]
    pub(super) common: CommonFlags,
}

#[derive(Debug, Args)]
pub(super) struct RemoveFlags {
    /// Name of the fold.
    name: String,
    #[command(flatten)]
    pub(super) common: CommonFlags,
}

/// What a command prints, as text and as JSON. A list has several values.
pub(super) struct Printed(String, Vec<Value>);

/// Runs a command, and prints its result.
pub(super) fn run(flags: &CommonFlags, work: impl Future<Output = Result<Printed, Failure>>) -> ExitCode {
    let output = Output::new(flags.output == Format::Json);
    let runtime = match tokio::runtime::Builder::new_current_thread().enable_all().build() {
        Ok(runtime) => runtime,
        Err(error) => return output.failed(&Failure::refused(error.to_string())),
    };
    match runtime.block_on(work) {
        Ok(Printed(text, values)) => {
            match flags.output {
                Format::Text if text.is_empty() => {}
                Format::Text => output.result(&text, &Value::Null),
                Format::Json => values.iter().for_each(|value| output.result("", value)),
            }
            ExitCode::SUCCESS
        }
        Err(failure) => output.failed(&runtime.block_on(hints::for_any_command(failure, &flags.server))),
    }
}

pub(super) async fn push(flags: &PushFlags) -> Result<Printed, Failure> {
    let PushFlags { fold, name, prefix, skip_refused, engine, common, .. } = flags;
    let path = Path::new(fold);
    let is_file = path.is_file() || ["wasm", "js", "mjs"].iter().any(|kind| path.extension() == Some(kind.as_ref()));
    let (body, default) = match is_file {
        true => {
            let name = path.file_stem().map(|name| name.to_string_lossy().into_owned());
            (Bytes::from(module(path, engine)?), name)
        }
        false => (Bytes::from(fold.clone()), fold.split_whitespace().next().map(str::to_owned)),
    };
    let name = name.clone().or(default).unwrap_or_default();
    let (query, streams) = match prefix {
        Some(prefix) => (format!("prefix={}", encoded(prefix)), format!("with the prefix '{prefix}'")),
        None => ("opt-in=true".to_owned(), "that choose it".to_owned()),
    };
    let skip = if *skip_refused { "&skip-refused=true" } else { "" };
    let path = format!("{}?{query}{skip}", fold_path(common, &name));
    let mut request = Request::new(Method::PUT, path, Repeat::Idempotent);
    request.body = body;
    let response = common.server.client()?.send(&request).await?;
    let pushed: Value = serde_json::from_slice(&response.body).map_err(|error| unexpected(&error))?;
    let Some(version) = pushed["version"].as_str() else {
        return Err(Failure::refused("the server did not return a fold: check --url"));
    };
    Ok(Printed(format!("pushed {name} for streams {streams}: {version}{}", options(&pushed)), vec![pushed.clone()]))
}

#[derive(Deserialize)]
struct Folds {
    folds: Vec<Value>,
}

pub(super) async fn list(flags: &ListFlags) -> Result<Printed, Failure> {
    let path = format!("{}/folds", flags.common.server.control_path());
    let response = flags.common.server.client()?.send(&Request::new(Method::GET, path, Repeat::Read)).await?;
    let Folds { folds } = serde_json::from_slice(&response.body).map_err(|error| unexpected(&error))?;
    let line = |fold: &Value| {
        let text = |name: &str| fold[name].as_str().unwrap_or_default();
        let prefix = fold["prefix"].as_str().unwrap_or("(opt-in)");
        format!("{:<20}  {prefix:<20}  {}{}\n", text("name"), text("version"), options(fold))
    };
    Ok(Printed(folds.iter().map(line).collect(), folds))
}

pub(super) async fn remove(flags: &RemoveFlags) -> Result<Printed, Failure> {
    crate::stream::delete(&flags.common.server.client()?, fold_path(&flags.common, &flags.name), Repeat::Never).await?;
    Ok(Printed(format!("removed {}", flags.name), vec![json!({ "removed": true })]))
}

/// What follows the version of a fold.
fn options(fold: &Value) -> &'static str {
    if fold["skipRefused"] == true { "  (skips refused events)" } else { "" }
}

fn fold_path(common: &CommonFlags, name: &str) -> String {
    format!("{}/folds/{}", common.server.control_path(), encoded(name))
}

fn unexpected(error: &serde_json::Error) -> Failure {
    Failure::refused(format!("the server did not answer like one with folds: {error}; check --url"))
}
