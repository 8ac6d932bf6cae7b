//! `ursula demo`: writes the sample streams of the console (`gateway/console/src/demo.json`).
//! It changes no stream and no fold that exists.

mod samples;

use std::process::ExitCode;
use std::time::Duration;

use bytes::Bytes;
use clap::Args;
use http::Method;
use serde::Deserialize;
use ursula_client::request::{Repeat, Request, encoded};
use ursula_client::{Client, CreateOptions, Error, Settings, Stream};

use self::samples::{Fold, Sample, Samples};
use crate::failure::Failure;
use crate::output::Output;
use crate::stream::{ServerFlags, hints, until_stopped};

const WORD_PAUSE: Duration = Duration::from_millis(40);

/// Flags of `ursula demo`.
#[derive(Debug, Args)]
pub struct DemoFlags {
    /// Write everything at once, without the pauses of the live stream.
    #[arg(long)]
    fast: bool,
    #[command(flatten)]
    server: ServerFlags,
}

/// Runs the command. docs/reference/cli.md lists the exit codes.
pub fn run(flags: &DemoFlags) -> ExitCode {
    let output = Output::new(false);
    let runtime = match tokio::runtime::Builder::new_current_thread().enable_all().build() {
        Ok(runtime) => runtime,
        Err(error) => return output.failed(&Failure::refused(error.to_string())),
    };
    let stopped = async || "interrupted: the sample streams are incomplete".to_owned();
    match runtime.block_on(until_stopped(Box::pin(write(flags, &output)), stopped)) {
        Ok(()) => ExitCode::SUCCESS,
        Err(failure) => output.failed(&runtime.block_on(hints::for_any_command(failure, &flags.server))),
    }
}

async fn write(flags: &DemoFlags, output: &Output) -> Result<(), Failure> {
    let Samples { folds, mut streams } = Samples::embedded();
    let client = flags.server.client()?;
    let (server, bucket) = client.server_and_bucket().await?;
    let has_folds = push_folds(&client, &bucket, &folds).await?;
    output.progress("Writing sample streams. The data is generated: no real orders, people or models.");
    if !has_folds {
        output.progress("The token does not permit folds, so none was added. The console can still preview states.");
    }
    streams.sort_by_key(|sample| sample.live);
    for sample in &streams {
        let stream = create(&client, sample).await?;
        let pauses = sample.live && !flags.fast;
        if pauses {
            output.progress("This one is being written now. Open it to watch:");
        }
        output.progress(&format!("  {server}/console/#/{bucket}/stream/{}", stream.name()));
        play(&stream, sample, pauses).await?;
    }
    output.progress(&format!("Wrote {} streams.", streams.len()));
    Ok(())
}

/// Adds the folds whose name and prefix are both free. False if the token does not permit it.
async fn push_folds(client: &Client, bucket: &str, folds: &[Fold]) -> Result<bool, Failure> {
    #[derive(Deserialize)]
    struct Listed {
        folds: Vec<Present>,
    }
    #[derive(Deserialize)]
    struct Present {
        name: String,
        prefix: Option<String>,
    }
    let path = format!("/{}/__ds/folds", encoded(bucket));
    let response = client.send(&Request::new(Method::GET, path.clone(), Repeat::Read)).await?;
    let listed: Listed = serde_json::from_slice(&response.body)
        .map_err(|error| Failure::refused(format!("the response is no list of folds: {error}; check --url")))?;
    for Fold { name, prefix, text } in folds {
        if listed.folds.iter().any(|fold| fold.name == *name || fold.prefix.as_ref() == Some(prefix)) {
            continue;
        }
        let path = format!("{path}/{}?prefix={}", encoded(name), encoded(prefix));
        let mut request = Request::new(Method::PUT, path, Repeat::Idempotent);
        request.body = Bytes::from(text.clone());
        match client.send(&request).await {
            Ok(_) => {}
            Err(error) if error.code() == Some("forbidden") => return Ok(false),
            Err(error) => return Err(error.into()),
        }
    }
    Ok(true)
}

/// Creates the stream under the first name that is free.
async fn create(client: &Client, sample: &Sample) -> Result<Stream, Error> {
    let settings = Settings { content_type: Some("application/json".to_owned()), ..Settings::default() };
    let options = CreateOptions::new(settings).attributes(&sample.attributes)?;
    let (mut stream, mut copy) = (client.stream(&sample.name), 1_u64);
    loop {
        match stream.create_with(&options).await {
            Ok(created) if created.is_new => return Ok(stream),
            Err(error) if error.code() != Some("stream_exists") => return Err(error),
            Ok(_) | Err(_) => copy += 1,
        }
        stream = client.stream(&format!("{}-{copy}", sample.name));
    }
}

/// Writes the steps of a sample. The client retries each request, and the server stores a repeated append once.
async fn play(stream: &Stream, sample: &Sample, pauses: bool) -> Result<(), Error> {
    for step in &sample.steps {
        for event in step.events() {
            stream.append_bytes(event).await?;
            if pauses && step.split.is_some() {
                tokio::time::sleep(WORD_PAUSE).await;
            }
        }
        if pauses && let Some(pause_ms) = step.pause_ms {
            tokio::time::sleep(Duration::from_millis(pause_ms)).await;
        }
        if let Some(patch) = &step.attributes {
            stream.update_attributes(patch).await?;
        }
        if step.close {
            stream.close().await?;
        }
    }
    Ok(())
}
