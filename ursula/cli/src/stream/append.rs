//! `ursula stream append`: appends one record, or one record per line.

use std::path::PathBuf;

use bytes::{Bytes, BytesMut};
use clap::Args;
use http::Method;
use serde_json::Value;
use serde_json::value::RawValue;
use ursula_client::request::{Repeat, Request};
use ursula_client::{Client, ContentKind, Error, EventData, Offset, Stream, WriterOptions};
use ursula_common::encoding::Decoder;
use ursula_common::limits::APPEND_BYTES_MAX;

use super::archive::{converted_charset, other_charset};
use super::input::Input;
use super::lines::{self, Progress, Stored};
use super::messages::{Found, Messages};
use crate::failure::Failure;

/// How often a single record is sent again because a concurrent run has the same producer.
const RETRIES_MAX: u32 = 10;

#[derive(Debug, Args)]
pub(super) struct AppendFlags {
    /// The record. The default, and `-`, is standard input. Text that begins with a dash follows `--`.
    #[arg(conflicts_with = "file", allow_negative_numbers = true)]
    data: Option<String>,
    /// File with the record; `-` is standard input.
    #[arg(long, value_name = "FILE")]
    file: Option<PathBuf>,
    /// Append each line as a record, in order, as the lines arrive. For a JSON stream, append each line or each element of an
    /// array as a message.
    #[arg(long)]
    lines: bool,
    /// With --lines, take each line for one message, also an array that is the only line.
    #[arg(long, requires = "lines")]
    keep_arrays: bool,
    /// Encoding of the input, such as windows-1252. The text is stored as UTF-8. Without this flag, the input must be UTF-8,
    /// or have a byte order mark.
    #[arg(long, value_name = "NAME", conflicts_with = "data", value_parser = encoding_of)]
    encoding: Option<String>,
    /// Content type. The default is that of the stream.
    #[arg(long, value_name = "TYPE")]
    content_type: Option<String>,
    /// Append as this producer, so that retries store nothing twice. A later run with the same name fences earlier runs. With
    /// --lines, each run without a name is a producer of its own.
    #[arg(long, value_name = "NAME")]
    producer: Option<String>,
}

/// Appends the input that the flags name.
pub(super) async fn append(
    client: &Client,
    stream: &Stream,
    flags: &AppendFlags,
    progress: &Progress,
) -> Result<Stored, Failure> {
    let content_type = match &flags.content_type {
        Some(given) => given.clone(),
        None => stream.properties().await?.content_type().to_owned(),
    };
    check_charset(&content_type, flags)?;

    let is_text = is_text(&content_type) || flags.lines && other_charset(&content_type).is_none();
    let decoder = flags.encoding.as_deref().map_or_else(|| is_text.then(Decoder::default), Decoder::named);
    let input = match flags.data.as_ref().filter(|data| *data != "-") {
        Some(data) => Input::new(std::io::Cursor::new(data.clone()), None),
        None => Input::open(flags.file.as_deref(), decoder).await?.with_encoding_flag(),
    };
    let is_json = ContentKind::of(&content_type) == ContentKind::Json;
    let input = if is_json { input.with_line_feeds() } else { input };
    let options = WriterOptions::default().content_type(&content_type).creates(false).joins(flags.lines && is_json);
    // The message of a failure says how much is stored.
    let options = options.warns(false);
    let options = match &flags.producer {
        Some(name) => options.name(name),
        None => options,
    };
    if flags.lines {
        let appended =
            lines::append(stream.writer_with(options), &content_type, input, flags.keep_arrays, progress).await;
        return appended.map_err(|failure| Failure { text: progress.after(&failure.text), ..failure });
    }
    let mut record = input.whole(APPEND_BYTES_MAX).await?;
    if is_json {
        record = value_of(record)?;
    }
    let next = if flags.producer.is_some() {
        produce(stream, &options, record.freeze(), &content_type).await?
    } else {
        let mut request = Request::new(Method::POST, stream.path(), Repeat::Never);
        (request.headers, request.body) = (vec![("content-type", content_type)], record.freeze());
        Some(client.send(&request).await?.next_offset()?)
    };
    Ok(Stored { records: 1, next: next.map(|next| next.to_string()) })
}

/// Refuses input that would be stored in another charset than that of its stream.
fn check_charset(content_type: &str, flags: &AppendFlags) -> Result<(), Failure> {
    let Some(charset) = converted_charset(content_type) else { return Ok(()) };
    let is_wide = ["utf-16", "utf-32", "ucs-"].iter().any(|family| charset.starts_with(family));

    let why = match flags.data.as_deref() {
        _ if flags.encoding.is_some() => "--encoding stores UTF-8: omit it",
        _ if flags.lines && is_wide => "--lines cannot find its line ends: omit it",
        Some(text) if text != "-" && (is_wide || !text.is_ascii()) => "an argument is UTF-8: use --file",
        _ => return Ok(()),
    };
    Err(Failure::refused(format!("the stream has the charset {charset}, but {why}, and send text in that charset")))
}

/// Appends one record as a named producer. Runs that start together fence each other, so a run tries again if the
/// stream shows that its record is not stored.
async fn produce(
    stream: &Stream,
    options: &WriterOptions,
    record: Bytes,
    content_type: &str,
) -> Result<Option<Offset>, Error> {
    let is_json = ContentKind::of(content_type) == ContentKind::Json;
    // The elements of an array are messages, as they are without a producer.
    let messages = serde_json::from_slice::<Vec<&RawValue>>(&record).ok().filter(|_| is_json);
    let first = messages.iter().flatten().next().map_or(&record[..], |message| message.get().as_bytes());
    let is_utf8 = is_text(content_type) && str::from_utf8(first).is_ok();

    let mut retries = 0;
    loop {
        let tail = match stream.properties().await {
            Ok(properties) => properties.next_offset(),
            Err(error) if error.is_temporary() => return Err(error),
            // The token need not permit reading.
            Err(_) => None,
        };
        let writer = stream.writer_with(options.clone());
        match &messages {
            Some(messages) => writer.append_many(messages).await?,
            None => writer.append_bytes(record.clone()).await?,
        }
        let error = match writer.flush().await {
            Ok(stored) => return Ok(stored.next),
            Err(error) => error,
        };
        let is_fenced = error.code() == Some("producer_epoch_stale");
        match tail {
            Some(tail) if is_fenced && retries < RETRIES_MAX && is_absent(stream, &tail, first, is_utf8).await => {
                retries += 1
            }
            _ => return Err(error),
        }
    }
}

/// Whether a message or record is certainly not stored after an offset.
async fn is_absent(stream: &Stream, from: &Offset, wanted: &[u8], is_utf8: bool) -> bool {
    let wanted_json = serde_json::from_slice::<Value>(wanted).ok();
    let mut events = stream.read(from);
    while let Some(event) = events.next().await {
        let Ok(event) = event else { return false };
        let is_content = matches!(event.data, EventData::Json(_) | EventData::Binary(_));
        // Text that is not UTF-8 may be read back changed, even if its bytes would be valid as UTF-8.
        let is_comparable = matches!(event.data, EventData::Binary(_)) || is_utf8;
        let is_same_json = matches!(event.data, EventData::Json(_)) && event.json::<Value>().ok() == wanted_json;
        if !is_content || !is_comparable || is_same_json || event.bytes().is_ok_and(|bytes| bytes == wanted) {
            return false;
        }
    }
    true
}

fn encoding_of(name: &str) -> Result<String, String> {
    let known = Decoder::named(name).map(|_| name.to_owned());
    known.ok_or_else(|| {
        "use a name of the WHATWG Encoding standard: utf-8, utf-16le, windows-1252, shift_jis".to_owned()
    })
}

/// Whether content of this type is text in UTF-8. Other content is stored unchanged.
pub(super) fn is_text(content_type: &str) -> bool {
    ContentKind::of(content_type) != ContentKind::Binary && other_charset(content_type).is_none()
}

/// The text if it is one JSON value; otherwise an array of the values in it.
fn value_of(text: BytesMut) -> Result<BytesMut, Failure> {
    if serde_json::from_slice::<&RawValue>(&text).is_ok() {
        return Ok(text);
    }
    let (mut rest, mut messages, mut array) = (text, Messages::default(), BytesMut::from("["));
    let not_json = |failure| Failure { code: Some("invalid_json".to_owned()), ..failure };
    while let Found::Message(message) = messages.take(&mut rest, true).map_err(not_json)? {
        if array.len() > 1 {
            array.extend_from_slice(b",");
        }
        array.extend_from_slice(&message);
    }
    array.extend_from_slice(b"]");
    match array.len() > 2 {
        true => Ok(array),
        false => Err(Failure::refused("there is nothing to send: the input has no message")),
    }
}
