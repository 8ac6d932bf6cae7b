//! One stream of an import: creates it, and appends the records that it lacks. Each append has the tail as its condition, so neither
//! a retry nor a second import stores a record twice.

use std::mem::take;

use bytes::Bytes;
use http::Method;
use ursula_client::request::{Repeat, Request};
use ursula_client::{Client, CreateOptions, Error, Info, Offset, Stream};
use ursula_common::{Attributes, ContentType};

use super::parse::Wanted;
use super::present::{Present, conflict};
use crate::cluster::failure::Failure;
use crate::stream::archive::{other_charset, position};
use crate::stream::http::reworded;
use crate::stream::terminal::Meter;

/// Messages of a JSON stream share an append up to this size.
const BATCH_BYTES: usize = 256 << 10;

/// What a pass over an export does.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Pass {
    /// Finds conflicts, and changes nothing.
    Check,
    Store,
}

pub(super) struct Target<'a> {
    client: &'a Client,
    stream: Stream,
    wanted: Wanted,
    pass: Pass,
    /// The content that the stream had before; `None` if it is new.
    present: Option<Present>,
    is_closed: bool,
    tail: Offset,
    /// Records in their stored form that are not appended yet.
    batch: Vec<u8>,
    /// The producer of the appends, and the number of the next one.
    producer: String,
    sequence: u64,
}

impl<'a> Target<'a> {
    pub(super) async fn open(
        client: &'a Client,
        wanted: Wanted,
        pass: Pass,
        meter: &mut Meter,
    ) -> Result<Target<'a>, Failure> {
        let mut target = Target {
            client,
            stream: client.stream(&wanted.name),
            wanted,
            pass,
            present: None,
            is_closed: false,
            tail: Offset::start(),
            batch: Vec::new(),
            producer: format!("ursula-stream-import-{:032x}", rand::random::<u128>()),
            sequence: 0,
        };
        match target.stream.info().await {
            Ok(info) => target.adopt(info, meter).await?,
            Err(error) if error.code() != Some("stream_not_found") => return Err(error.into()),
            Err(_) if pass == Pass::Store => target.create().await?,
            Err(_) => {}
        }
        Ok(target)
    }

    pub(super) fn name(&self) -> &str {
        &self.wanted.name
    }

    pub(super) fn is_new(&self) -> bool {
        self.present.is_none()
    }

    /// Adds a record in its stored form. False if the stream has it already.
    pub(super) async fn add(&mut self, stored: Vec<u8>) -> Result<bool, Failure> {
        if let Some(present) = &mut self.present
            && present.has(self.client, &self.stream, &stored).await?
        {
            return Ok(false);
        }
        if self.is_closed {
            return Err(conflict("it is closed before this record"));
        }
        if self.pass == Pass::Store {
            // Records of other types keep their boundaries.
            if !self.wanted.content_type.is_json() || self.batch.len() + stored.len() > BATCH_BYTES {
                self.flush().await?;
            }
            self.batch.extend(stored);
        }
        Ok(true)
    }

    /// Completes the stream after its last record.
    pub(super) async fn finish(mut self) -> Result<(), Failure> {
        if let Some(present) = &self.present {
            present.check_end(self.wanted.is_closed)?;
        }
        self.flush().await?;
        if self.pass == Pass::Store && self.wanted.is_closed && !self.is_closed {
            self.stream.close().await.map_err(changed)?;
        }
        Ok(())
    }

    async fn create(&mut self) -> Result<(), Failure> {
        let mut options = CreateOptions::new(self.wanted.settings.clone());
        if self.wanted.attributes.get() != Attributes::NONE {
            options = options.attributes(&self.wanted.attributes)?;
        }
        self.tail = self
            .stream
            .create_with(&options)
            .await
            .map_err(|error| match error.code() {
                Some("fold_not_found") => {
                    reworded(&error, format!("{}; push the fold, or use --no-settings", error.message()))
                }
                _ => error.into(),
            })?
            .next;
        // A repeated request finds the stream that it has created, and that is empty.
        match position(&self.tail.to_string()) {
            Ok(0) => Ok(()),
            _ => Err(Failure::refused("another client has created the stream during the import")),
        }
    }

    /// Continues a stream that exists. Its settings stay, and so do attributes that it has.
    async fn adopt(&mut self, info: Info, meter: &mut Meter) -> Result<(), Failure> {
        let content_type = ContentType::parse(info.settings.content_type.as_deref().unwrap_or_default());
        let [found, wanted] = [&content_type, &self.wanted.content_type].map(|it| other_charset(it.as_str()));
        if !content_type.same_media_type(&self.wanted.content_type) || found != wanted {
            return Err(conflict(&format!("it has the type {content_type}")));
        }
        (self.present, self.is_closed, self.tail) = (Some(Present::new(&info)?), info.is_closed, info.tail);
        if self.pass == Pass::Check {
            return Ok(());
        }
        if self.wanted.is_trimmed && position(&self.tail.to_string()) != Ok(0) {
            let name = self.name();
            meter.say(&format!(
                "{name} exists, and was trimmed before this export: if its records are from an earlier export, new ones with the \
                 same content are left out"
            ));
        }
        let found = self.stream.attributes().await.map_err(changed)?;
        match found.data.text() {
            same if same == self.wanted.attributes.get() => {}
            Attributes::NONE => {
                self.stream.update_attributes_if_match(&self.wanted.attributes, &found.etag).await.map_err(changed)?;
            }
            _ => meter.say(&format!("{} keeps its attributes, which differ from those of the export", self.name())),
        }
        Ok(())
    }

    async fn flush(&mut self) -> Result<(), Failure> {
        if self.batch.is_empty() {
            return Ok(());
        }
        let stored = take(&mut self.batch);
        let expected = position(&self.tail.to_string()).map_err(Failure::refused)? + stored.len() as u64;
        let mut request = Request::new(Method::POST, self.stream.path(), Repeat::Idempotent);
        request.headers.extend([
            ("content-type", self.wanted.content_type.to_string()),
            ("if-match", format!("\"{}\"", self.tail)),
            ("producer-id", self.producer.clone()),
            ("producer-epoch", "0".to_owned()),
            ("producer-seq", self.sequence.to_string()),
        ]);
        request.body = if self.wanted.content_type.is_json() { json_body(stored) } else { stored.into() };
        self.tail = self.client.send(&request).await.map_err(changed)?.next_offset()?;
        self.sequence += 1;
        // The response to a retry has the current tail, which may lie after appends of others.
        if position(&self.tail.to_string()) == Ok(expected) { Ok(()) } else { Err(Failure::refused(CHANGED)) }
    }
}

const CHANGED: &str = "the stream was changed during the import";

/// The body of an append with these stored messages.
fn json_body(mut stored: Vec<u8>) -> Bytes {
    stored.pop();
    // A larger batch is one message, which may be too large for brackets around it.
    if stored.len() > BATCH_BYTES && !stored.starts_with(b"[") {
        stored.into()
    } else {
        [b"[", &*stored, b"]"].concat().into()
    }
}

/// The failure for an error of a request to a stream that existed a moment ago.
pub(super) fn changed(error: Error) -> Failure {
    match error.code() {
        Some(
            code @ ("offset_mismatch" | "offset_gone" | "stream_not_found" | "stream_closed" | "attributes_mismatch"),
        ) => reworded(&error, format!("{CHANGED} ({code})")),
        _ => error.into(),
    }
}
