//! `ursula stream restore`: copies streams from an object store into a running cluster, through its HTTP API. Changes no
//! stream that exists.

use bytes::Bytes;
use clap::Args;
use http::Method;
use serde_json::value::RawValue;
use serde_json::{Value, json};
use ursula_client::request::{Repeat, Request};
use ursula_client::{Client, CreateOptions, Settings};
use ursula_common::{Attributes, BucketName, StreamKey, StreamName};
use ursula_storage_node::restore::{ExtractError, Extraction};

use super::ServerFlags;
use crate::backup::{Found, Source, damages_text};
use crate::cluster::failure::Failure;
use crate::cluster::output::Output;

/// Flags of `ursula stream restore`.
#[derive(Debug, Args)]
pub(super) struct RestoreFlags {
    /// Name of the stream in the object store.
    name: String,
    /// Name of the copy, which must not exist.
    new_name: String,
    /// Restore all streams whose names begin with NAME, and replace that part by NEW_NAME.
    #[arg(long)]
    prefix: bool,
    /// Bucket of the stream in the object store. The default is --bucket, or else that of /v1/stream/.
    #[arg(long, value_name = "BUCKET")]
    from_bucket: Option<String>,
    #[command(flatten)]
    from: Source,
}

/// A stream and its copy.
struct Target {
    from: String,
    name: String,
    content_type: String,
    attributes: Option<Attributes>,
    is_json: bool,
    is_closed: bool,
    is_trimmed: bool,
    /// The records that the copy has.
    records: u64,
}

/// Restores the streams. Returns the result as text and as JSON.
pub(super) async fn restore(
    client: &Client,
    server: &ServerFlags,
    flags: &RestoreFlags,
    output: &Output,
) -> Result<(String, Value), Failure> {
    let found = flags.from.read(output).await?;
    if !found.backup.damages.is_empty() {
        let what = damages_text(&found.backup.damages, &[]);
        return Err(Failure::refused(format!(
            "the object store is damaged, and nothing was restored: {}",
            what.trim_end()
        )));
    }
    let default = BucketName::default_bucket();
    let bucket = flags.from_bucket.as_deref().or(server.bucket()).unwrap_or(default.as_str());
    let is_wanted = |key: &StreamKey| {
        let rest = key.name.as_str().strip_prefix(&flags.name);
        key.bucket.as_str() == bucket && rest.is_some_and(|rest| flags.prefix || rest.is_empty())
    };
    let extraction = Extraction::new(&found.backup, is_wanted)?;
    let mut targets = targets(&extraction, flags);
    if targets.is_empty() {
        let (what, name) = (if flags.prefix { "with the prefix" } else { "named" }, &flags.name);
        return Err(Failure::refused(format!(
            "the object store has no stream {what} {name} in the bucket {bucket}: for a deleted stream, give a time before the \
             deletion with --at"
        )));
    }
    for target in &targets {
        check_free(client, &target.name).await?;
    }
    let mut created = 0;
    if let Err(mut failure) = copy(client, &found, extraction, &mut targets, &mut created).await {
        if let Some(last) = targets[..created].last() {
            let (first, last) = (&targets[0].name, &last.name);
            failure.text += &format!("; {created} copies may be incomplete, from {first} to {last}: delete them");
        }
        return Err(failure);
    }
    let lines: Vec<String> = targets.iter().map(Target::text).collect();
    Ok((lines.join("\n"), json!({ "streams": targets.iter().map(Target::value).collect::<Vec<_>>() })))
}

fn targets(extraction: &Extraction<'_>, flags: &RestoreFlags) -> Vec<Target> {
    let targets = extraction.streams().iter().map(|stream| {
        let from = stream.key().name.to_string();
        Target {
            name: from.replacen(&flags.name, &flags.new_name, 1),
            from,
            content_type: stream.content_type().to_string(),
            attributes: stream.attributes().cloned(),
            is_json: stream.content_type().is_json(),
            is_closed: stream.is_closed(),
            is_trimmed: stream.earliest().bytes() > 0,
            records: 0,
        }
    });
    targets.collect()
}

async fn check_free(client: &Client, name: &str) -> Result<(), Failure> {
    StreamName::parse(name).map_err(|error| Failure::refused(format!("{name}: {error}")))?;
    match client.stream(name).properties().await {
        Ok(_) => Err(taken(name)),
        Err(error) if error.status().is_some_and(|status| status == 404) => Ok(()),
        Err(error) => Err(error.into()),
    }
}

fn taken(name: &str) -> Failure {
    Failure::refused(format!("the stream {name} exists: choose another name"))
}

/// Creates, fills and closes the copies. `created` counts those that exist.
async fn copy(
    client: &Client,
    found: &Found,
    extraction: Extraction<'_>,
    targets: &mut [Target],
    created: &mut usize,
) -> Result<(), Failure> {
    for target in &*targets {
        let reply = client.stream(&target.name).create_with(&target.options()?).await?;
        // A repeated request finds the stream that it has created, and that is empty.
        if !reply.is_new && reply.next.to_string().parse().is_ok_and(|next: ursula_common::Offset| next.bytes() > 0) {
            return Err(taken(&target.name));
        }
        *created += 1;
    }
    extraction.read(&found.store, async |index, record| targets[index].append(client, record).await).await?;
    for target in targets.iter().filter(|target| target.is_closed) {
        client.stream(&target.name).close().await?;
    }
    Ok(())
}

impl Target {
    /// What the copy is created with.
    fn options(&self) -> Result<CreateOptions, Failure> {
        let options =
            CreateOptions::new(Settings { content_type: Some(self.content_type.clone()), ..Settings::default() });
        let Some(attributes) = &self.attributes else { return Ok(options) };
        let damaged = |error| Failure::refused(format!("the attributes of {} are damaged: {error}", self.from));
        Ok(options.attributes(serde_json::from_str::<&RawValue>(attributes.as_str()).map_err(damaged)?)?)
    }

    /// Appends a record in its stored form, exactly once.
    async fn append(&mut self, client: &Client, record: Bytes) -> Result<(), Failure> {
        let mut request = Request::new(Method::POST, client.stream(&self.name).path(), Repeat::Idempotent);
        request.headers.extend([
            ("content-type", self.content_type.clone()),
            ("producer-id", "ursula-stream-restore".to_owned()),
            ("producer-epoch", "0".to_owned()),
            ("producer-seq", self.records.to_string()),
        ]);
        // Each stored message ends with a comma.
        request.body = match record.strip_suffix(b",").filter(|_| self.is_json) {
            Some(messages) => [b"[", messages, b"]"].concat().into(),
            None => record.clone(),
        };
        client.send(&request).await?;
        self.records += 1;
        Ok(())
    }

    fn text(&self) -> String {
        let note =
            if self.is_trimmed { "; it was trimmed, and the copy lacks its beginning and snapshots" } else { "" };
        format!("restored {} as {}: {} records{note}", self.from, self.name, self.records)
    }

    fn value(&self) -> Value {
        json!({ "from": self.from, "stream": self.name, "records": self.records, "trimmed": self.is_trimmed })
    }
}

impl From<ExtractError> for Failure {
    fn from(error: ExtractError) -> Failure {
        Failure::refused(error.to_string())
    }
}
