//! Reads, lists and publishes snapshots of a stream. See docs/guides/snapshots.md.

use std::path::PathBuf;

use clap::Args;
use http::Method;
use http_body_util::BodyExt;
use serde::Deserialize;
use serde_json::Value;
use ursula_client::request::{Repeat, Request, Response, encoded};
use ursula_client::{Client, Stream};
use ursula_common::encoding::Decoder;

use super::append::is_text;
use super::http::foreign;
use super::input::Input;
use super::sink::Sink;
use crate::failure::Failure;
use crate::format::Format;
use crate::time_flag;

/// The largest snapshot that this program sends. Gateways have a limit of their own.
pub(super) const SNAPSHOT_BYTES_MAX: usize = 1 << 30;

#[derive(Debug, Args)]
pub(super) struct PublishFlags {
    /// Offset up to which the snapshot covers the stream.
    #[arg(long, value_name = "OFFSET")]
    at: String,
    /// File with the snapshot. The default, and `-`, is standard input.
    #[arg(long, value_name = "FILE")]
    file: Option<PathBuf>,
    /// Content type of the snapshot.
    #[arg(long, value_name = "TYPE", default_value = "application/octet-stream")]
    content_type: String,
}

/// Which snapshot to read.
#[derive(Debug, Args)]
#[group(multiple = false)]
pub(super) struct WantedFlags {
    /// The newest snapshot at or before this offset.
    #[arg(long, value_name = "OFFSET")]
    before: Option<String>,
    /// The newest snapshot until this time, such as 2030-01-31T12:00:00Z, 14:32Z, 10m (ago), or milliseconds since 1970.
    #[arg(long, value_name = "TIME", value_parser = time_flag::for_server)]
    pub(super) at: Option<String>,
}

impl WantedFlags {
    fn query(&self) -> String {
        match (&self.before, &self.at) {
            (Some(offset), _) => format!("?before={}", encoded(offset)),
            (None, Some(time)) => format!("?at={}", encoded(time)),
            (None, None) => String::new(),
        }
    }
}

#[derive(Deserialize)]
struct Snapshots {
    snapshots: Vec<Value>,
}

/// Prints the offset, the time, the size and the type of each snapshot.
pub(super) async fn list(client: &Client, stream: &Stream, format: Format) -> Result<(), Failure> {
    let request = Request::new(Method::GET, format!("{}/snapshot?list", stream.path()), Repeat::Read);
    let response = client.send(&request).await?;
    let Snapshots { snapshots } = serde_json::from_slice(&response.body).map_err(|error| {
        Failure::refused(format!("the server did not return a list of snapshots: {error}; check --url"))
    })?;
    let line = |snapshot: &Value| match format {
        Format::Json => format!("{snapshot}\n"),
        Format::Text => {
            let text = |name: &str| snapshot[name].as_str().unwrap_or_default();
            let bytes = snapshot["bytes"].as_u64().unwrap_or_default();
            format!("{}  {}  {bytes:>10}  {}\n", text("offset"), text("time"), text("content_type"))
        }
    };
    Sink::new().write(snapshots.iter().map(line).collect::<String>().as_bytes()).await
}

/// Prints a snapshot; returns its offset.
pub(super) async fn read(
    client: &Client,
    stream: &Stream,
    wanted: &WantedFlags,
    sink: &Sink,
) -> Result<String, Failure> {
    let path = format!("{}/snapshot{}", stream.path(), wanted.query());
    let request = Request::new(Method::GET, path, Repeat::Read);
    let (head, mut body) = client.open(&request).await?.into_parts();
    while let Some(frame) = body.frame().await {
        let frame = frame.map_err(|error| {
            Failure::late(format!(
                "the connection was lost within the snapshot ({error}), maybe because a newer one replaced it: read it again"
            ))
        })?;
        sink.write(frame.data_ref().map_or(&[], |bytes| bytes)).await?;
    }
    let offset = head.headers.get("stream-snapshot-offset").and_then(|value| value.to_str().ok());
    Ok(offset.unwrap_or_default().to_owned())
}

/// Publishes a snapshot.
pub(super) async fn publish(client: &Client, stream: &Stream, flags: &PublishFlags) -> Result<Response, Failure> {
    let decoder = is_text(&flags.content_type).then(Decoder::default);
    let body = Input::open(flags.file.as_deref(), decoder).await?.whole(SNAPSHOT_BYTES_MAX).await?.freeze();
    let path = format!("{}/snapshot/{}", stream.path(), encoded(&flags.at));
    let mut request = Request::new(Method::PUT, path, Repeat::Idempotent);
    (request.headers, request.body) = (vec![("content-type", flags.content_type.clone())], body);

    let response = client.send(&request).await?;
    if response.header("stream-snapshot-offset").is_none() {
        return Err(foreign(&response));
    }
    Ok(response)
}
