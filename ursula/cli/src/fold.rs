//! `ursula fold`: creates and tests folds, which needs no server, and pushes them to one.

mod engine;
mod new;
mod server;

use std::fmt::Display;
use std::fs;
use std::io::{self, Read, Write};
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::time::Duration;

use clap::{Args, Subcommand};
use rand::RngExt as _;
use serde_json::value::RawValue;
use serde_json::{Value, json};
use tokio::time::Instant;
use ursula_common::encoding;
use ursula_common::units::{self, UnitError};
use ursula_folds::javascript::{is_current, pack};
use ursula_folds::{Checked, Fold, FoldError, Input, Instance, Limits, check, log};

pub(crate) use self::engine::EngineFlags;
use crate::failure::Failure;
use crate::format::Format;
use crate::output::Output;

/// Arguments of `ursula fold`.
#[derive(Debug, Args)]
pub struct FoldArguments {
    #[command(subcommand)]
    command: FoldCommand,
}

#[derive(Debug, Subcommand)]
enum FoldCommand {
    /// Create a folder with a fold to start from.
    New(new::NewFlags),
    /// Fold events from a file, and check that saving and loading the state at random points does not change the result.
    Test(TestFlags),
    /// Push a fold to a bucket, or a new version of it.
    Push(server::PushFlags),
    /// List the folds of a bucket: name, prefix and version.
    Ls(server::ListFlags),
    /// Remove a fold from a bucket.
    Rm(server::RemoveFlags),
}

#[derive(Debug, Args)]
struct TestFlags {
    /// A WASM module, a script in JavaScript, or a built-in fold such as "count by /type".
    fold: String,
    /// A file with events: a JSON array, or one value after the other. - is standard input.
    events: PathBuf,
    /// Write the state to this file.
    #[arg(long, value_name = "FILE")]
    write: Option<PathBuf>,
    /// Skip the events that the fold refuses, and count them.
    #[arg(long)]
    skip_refused: bool,
    /// How long one call of a WASM module may take, like fold_time_ms_max of a gateway.
    #[arg(long, value_name = "MS", default_value_t = 1000, value_parser = call_millis)]
    time_ms_max: u32,
    #[command(flatten)]
    engine: EngineFlags,
    /// Output format.
    #[arg(long, value_enum, default_value_t = Format::Text)]
    output: Format,
}

/// How long the speed is measured.
const MEASURED: Duration = Duration::from_millis(200);

/// Runs a command.
pub fn run(FoldArguments { command }: &FoldArguments) -> ExitCode {
    let (output, done) = match command {
        FoldCommand::New(flags) => (Output::new(false), new::run(flags)),
        FoldCommand::Test(flags) => (Output::new(flags.output == Format::Json), test(flags)),
        FoldCommand::Push(flags) => return server::run(&flags.common, server::push(flags)),
        FoldCommand::Ls(flags) => return server::run(&flags.common, server::list(flags)),
        FoldCommand::Rm(flags) => return server::run(&flags.common, server::remove(flags)),
    };
    match done {
        Ok((text, value)) => {
            output.result(&text, &value);
            ExitCode::SUCCESS
        }
        Err(failure) => output.failed(&failure),
    }
}

fn test(flags: &TestFlags) -> Result<(String, Value), Failure> {
    let limits = Limits { time: Duration::from_millis(flags.time_ms_max.into()), ..Limits::default() };
    let fold = find(&flags.fold, &flags.engine, &limits)?;
    let text = read_text(&flags.events)?;
    let events = events(&text).map_err(|error| Failure::refused(format!("{}: {error}", flags.events.display())))?;
    if let Some(log) = log(&fold, &events, &limits) {
        note(log.trim_end());
    }
    let mut random = rand::rng();
    let Checked { state, skipped } =
        check(&fold, &events, &limits, flags.skip_refused, |below| random.random_range(0..below))
            .map_err(|flaw| Failure::refused(flaw.to_string()))?;
    let start = || {
        let mut instance = fold.start(Input::Json, &limits)?;
        if flags.skip_refused {
            instance.skip_refused();
        }
        Ok(instance)
    };
    if is_script(Path::new(&flags.fold)) && state == "null" && stays_null(start()?, &events) {
        return Err(Failure::refused(
            "the state is null after every event: reduce must return the next state".to_owned(),
        ));
    }
    if let Some(path) = &flags.write {
        fs::write(path, &state)
            .map_err(|error| Failure::refused(format!("cannot write {}: {error}", path.display())))?;
    }
    let speed = speed(start, &events)?;
    let shown = match str::from_utf8(&state) {
        Ok(text) => text.to_owned(),
        Err(_) => format!("{} bytes of {}: use --write", state.len(), fold.content_type()),
    };
    let skips = if flags.skip_refused { format!(" {skipped} skipped,") } else { String::new() };
    let text =
        format!("{shown}\n\n{} events,{skips} {speed} in a second. Saving and loading changes nothing.", events.len());
    let state = serde_json::from_slice(&state).unwrap_or_else(|_| Value::from(shown));
    let value = json!({
        "fold": fold.id(), "content_type": fold.content_type(), "events": events.len(), "events_per_second": speed,
        "state": state, "skipped": skipped,
    });
    Ok((text, value))
}

/// Whether there are events, and none of them gives a state other than `null`.
fn stays_null(mut instance: Instance, events: &[&RawValue]) -> bool {
    let gives_null = |event| {
        instance.fold(format!("[{event}]").as_bytes()).and_then(|()| instance.save()).is_ok_and(|state| state == "null")
    };
    !events.is_empty() && events.iter().all(gives_null)
}

/// Writes to standard error. There is no other place to report a failure of that.
fn note(text: &str) {
    let _ = writeln!(io::stderr(), "{text}");
}

fn is_script(path: &Path) -> bool {
    path.extension().is_some_and(|extension| extension == "js" || extension == "mjs")
}

/// A module in a file, or a built-in fold.
pub(crate) fn find(text: &str, engine: &EngineFlags, limits: &Limits) -> Result<Fold, Failure> {
    let path = Path::new(text);
    if !path.is_file() {
        return Fold::parse(text).map_err(|error| {
            let is_path = text.contains('.') && !text.contains(' ');
            Failure::refused(if is_path { format!("there is no file {text}") } else { error.to_string() })
        });
    }
    let module = module(path, engine)?;
    Fold::compile(&module, limits).map_err(|error| Failure::refused(format!("{text}: {error}")))
}

/// The module in a file. A script becomes a module.
pub(crate) fn module(path: &Path, engine: &EngineFlags) -> Result<Vec<u8>, Failure> {
    if !is_script(path) {
        return read(path);
    }
    // The version of a fold is the digest of its module, which must not depend on the editor. Line ends mean nothing in JavaScript.
    let script = read_text(path)?.replace("\r\n", "\n");
    let file = engine.find_or_build()?;
    let engine = read(&file)?;
    if !is_current(&engine) {
        note(&format!(
            "warning: {} is the engine of another version of ursula. Without this file and --javascript or URSULA_JAVASCRIPT, \
             the current engine is built.",
            file.display()
        ));
    }
    pack(&engine, &script).map_err(|error| Failure::refused(format!("{}: {error}", path.display())))
}

/// Reads a file; - is standard input.
fn read(path: &Path) -> Result<Vec<u8>, Failure> {
    let mut bytes = Vec::new();
    let read = if path == Path::new("-") { io::stdin().read_to_end(&mut bytes).map(|_| bytes) } else { fs::read(path) };
    read.map_err(|error| unreadable(path, &error))
}

fn read_text(path: &Path) -> Result<String, Failure> {
    encoding::decode(&read(path)?).map_err(|error| unreadable(path, &error))
}

fn unreadable(path: &Path, error: &dyn Display) -> Failure {
    Failure::refused(format!("cannot read {}: {error}", path.display()))
}

/// The elements of the only array, or all values.
fn events(text: &str) -> serde_json::Result<Vec<&RawValue>> {
    let values: Vec<&RawValue> = serde_json::Deserializer::from_str(text).into_iter().collect::<Result<_, _>>()?;
    if let [only] = values[..]
        && only.get().starts_with('[')
    {
        return serde_json::from_str(only.get());
    }
    Ok(values)
}

/// How many events the fold processes in a second.
fn speed(start: impl Fn() -> Result<Instance, FoldError>, events: &[&RawValue]) -> Result<u64, FoldError> {
    let page = format!("[{}]", events.iter().map(|event| event.get()).collect::<Vec<_>>().join(","));
    let mut folded = 0u32;
    let begin = Instant::now();
    loop {
        start()?.fold(page.as_bytes())?;
        folded += 1;
        let elapsed = begin.elapsed();
        if elapsed >= MEASURED {
            return Ok((f64::from(folded) * events.len() as f64 / elapsed.as_secs_f64()) as u64);
        }
    }
}

fn call_millis(text: &str) -> Result<u32, String> {
    let millis = units::millis(text).map_err(|error| error.to_string())?;
    if millis == 0 {
        return Err("a call needs at least a millisecond".to_owned());
    }

    u32::try_from(millis).map_err(|_| UnitError::TooLarge.to_string())
}

#[cfg(test)]
mod tests;
