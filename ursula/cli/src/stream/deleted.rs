//! Lists the deleted streams that a bucket keeps, and brings them back. See docs/guides/deletion.md.

use clap::Args;
use serde_json::{Value, json};
use time::OffsetDateTime;
use time::format_description::well_known::Rfc3339;
use ursula_client::{Client, DeletedStream, Error, UndeleteOptions};

use super::http::{ServerFlags, reworded};
use super::sink::Sink;
use crate::advice::Advice;
use crate::failure::Failure;
use crate::format::Format;

/// Flags of `ursula stream undelete`.
#[derive(Debug, Args)]
pub(super) struct UndeleteFlags {
    /// The name that the stream had.
    name: String,
    /// Which stream of this name, from `ls --deleted`. The default is the one that was deleted last.
    #[arg(long)]
    id: Option<String>,
    /// Another name for the stream, in the same bucket.
    #[arg(long = "as", value_name = "NEW_NAME")]
    as_name: Option<String>,
}

/// Prints the id, the times, the size and the name of each deleted stream.
pub(super) async fn list(client: &Client, prefix: &str, format: Format) -> Result<(), Failure> {
    let (sink, mut after) = (Sink::new(), None);
    loop {
        let page = client.deleted_page(prefix, after.as_deref()).await.map_err(failure)?;
        sink.write(page.streams.iter().map(|stream| line(stream, format)).collect::<String>().as_bytes()).await?;
        after = page.next;
        if after.is_none() {
            return Ok(());
        }
    }
}

fn line(stream: &DeletedStream, format: Format) -> String {
    let DeletedStream { name, id, content_type, bytes, .. } = stream;
    let [deleted_at, kept_until] = [stream.deleted_at, stream.kept_until].map(date);
    match format {
        // The name is last, because it can contain spaces.
        Format::Text => format!("{id}  {deleted_at}  {kept_until}  {bytes:>10}  {name}\n"),
        Format::Json => {
            let value = json!({
                "name": name, "id": id, "content_type": content_type, "bytes": bytes,
                "deleted_at": deleted_at, "kept_until": kept_until,
            });
            format!("{value}\n")
        }
    }
}

/// Brings a stream back. Returns the result as text and as JSON.
pub(super) async fn undelete(
    client: &Client,
    server: &ServerFlags,
    flags: &UndeleteFlags,
) -> Result<(String, Value), Failure> {
    let mut options = UndeleteOptions::default();
    if let Some(id) = &flags.id {
        options = options.id(id);
    }
    if let Some(name) = &flags.as_name {
        options = options.as_name(name);
    }
    let back = client.undelete_with(&flags.name, &options).await.map_err(|error| {
        let text = match error.code() {
            Some("stream_exists") => "the name is in use (stream_exists); choose another one with --as".to_owned(),
            Some("deleted_stream_not_found") => {
                let list = server.in_bucket(Advice::new("stream ls --deleted"));
                format!("the bucket keeps no such deleted stream (deleted_stream_not_found); `{list}` shows those that it keeps")
            }
            _ => return failure(error),
        };
        reworded(&error, text)
    })?;
    let text = if back.is_new { "undeleted" } else { "already undeleted" };
    Ok((format!("{text}, next offset {}", back.next), json!({ "undeleted": back.is_new, "next_offset": back.next })))
}

/// The failure for an error. Each query parameter of these requests has a flag of the same name.
pub(super) fn failure(error: Error) -> Failure {
    let text = match error.code() {
        Some("invalid_query") => error.message().replace("the query parameter ", "--"),
        Some("bucket_not_found") => "the bucket does not exist (bucket_not_found); check --bucket".to_owned(),
        _ => return error.into(),
    };
    reworded(&error, text)
}

/// A time of the server in the form of RFC 3339.
pub(super) fn date(time: impl Into<OffsetDateTime>) -> String {
    time.into().format(&Rfc3339).unwrap_or_default()
}
