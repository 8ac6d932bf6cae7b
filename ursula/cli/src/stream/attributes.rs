//! `ursula stream attributes`: shows and changes the attributes of a stream. Numbers keep their digits.

use std::path::PathBuf;

use clap::Args;
use serde_json::value::RawValue;
use serde_json::{Value, json};
use ursula_client::Stream;
use ursula_common::limits::APPEND_BYTES_MAX;
use ursula_common::{AttributePatch, encoding};

use super::input::Input;
use super::say;
use super::sink::Sink;
use super::terminal::printable;
use crate::failure::Failure;
use crate::format::Format;

/// Flags of `ursula stream attributes`.
#[derive(Debug, Args)]
#[command(group = clap::ArgGroup::new("change").args(["patch", "file"]))]
pub(super) struct AttributeFlags {
    /// A JSON merge patch, such as '{"status":"done","error":null}': its fields replace those of the same name, and null removes one.
    #[arg(value_parser = object_of)]
    patch: Option<Box<RawValue>>,
    /// File with the patch; `-` is standard input.
    #[arg(long, value_name = "FILE")]
    file: Option<PathBuf>,
    /// Change the attributes only if they still have this etag.
    #[arg(long, value_name = "ETAG", requires = "change")]
    if_match: Option<String>,
}

impl AttributeFlags {
    /// The patch; `None` if the attributes are to be shown.
    pub(super) async fn patch(&self) -> Result<Option<Box<RawValue>>, Failure> {
        let Some(file) = &self.file else { return Ok(self.patch.clone()) };
        let bytes = Input::open(Some(file), None).await?.whole(APPEND_BYTES_MAX).await?;
        let patch = encoding::decode(&bytes).map_err(|error| error.to_string()).and_then(|text| object_of(&text));
        patch.map(Some).map_err(|why| Failure::refused(format!("{}: {why}", file.display())))
    }
}

/// Prints the attributes, and their etag beside them.
pub(super) async fn show(stream: &Stream, format: Format) -> Result<(), Failure> {
    let found = stream.attributes().await?;
    let (text, etag) = (printable(found.data.text()), found.etag.trim_start_matches("W/").trim_matches('"'));
    match format {
        Format::Text => {
            Sink::new().write(format!("{text}\n").as_bytes()).await?;
            say(&format!("etag {etag}"));
            Ok(())
        }
        Format::Json => {
            Sink::new().write(format!("{{\"attributes\":{text},\"etag\":{}}}\n", json!(etag)).as_bytes()).await
        }
    }
}

/// Applies a patch. Returns the result as text and as JSON.
pub(super) async fn change(
    stream: &Stream,
    patch: &RawValue,
    flags: &AttributeFlags,
) -> Result<(String, Value), Failure> {
    let etag = match &flags.if_match {
        // Shells remove the quotes that an etag has in a header.
        Some(etag) => stream.update_attributes_if_match(patch, &format!("\"{}\"", etag.trim_matches('"'))).await?,
        None => stream.update_attributes(patch).await?,
    };
    let etag = etag.trim_start_matches("W/").trim_matches('"');
    Ok((format!("changed, etag {etag}"), json!({ "changed": true, "etag": etag })))
}

/// Parses a flag with attributes or a patch.
pub(super) fn object_of(text: &str) -> Result<Box<RawValue>, String> {
    let patch = AttributePatch::parse(text.as_bytes()).map_err(|why| format!("the attributes are refused: {why}"))?;
    RawValue::from_string(patch.as_str().to_owned()).map_err(|error| error.to_string())
}
