//! The members of one line, and the append that they stand for.

use std::borrow::Cow;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use bytes::{Bytes, BytesMut};
use serde::{Deserialize, Deserializer};
use serde_json::value::RawValue;
use ursula_common::json::Copier;
use ursula_common::{ContentType, StreamKey, StreamName};

use super::invalid;
use crate::append::{checked_producer, checked_stream_seq};
use crate::body::{self, StoredBody};
use crate::content::DataKind;
use crate::headers::{self, IF_MATCH};
use crate::{AppendParts, ProtocolError};

#[derive(Default, Deserialize)]
#[serde(deny_unknown_fields, expecting = "an object")]
pub(super) struct Members<'a> {
    #[serde(borrow)]
    pub(super) stream: Cow<'a, str>,
    #[serde(borrow, default, deserialize_with = "also_null")]
    data: Option<&'a RawValue>,
    /// Instead of `data`, if that is converted already; with the length of its text.
    #[serde(skip)]
    messages: Option<(StoredBody, usize)>,
    base64: Option<String>,
    content_type: Option<String>,
    #[serde(borrow)]
    producer: Option<ProducerMembers<'a>>,
    close: Option<bool>,
    if_match: Option<String>,
    stream_seq: Option<String>,
    #[serde(borrow)]
    pub(super) create: Option<&'a RawValue>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields, expecting = "an object with id, epoch and seq")]
struct ProducerMembers<'a> {
    #[serde(borrow)]
    id: Cow<'a, str>,
    epoch: u64,
    seq: u64,
}

/// `null` is a message.
fn also_null<'de, D: Deserializer<'de>>(from: D) -> Result<Option<&'de RawValue>, D::Error> {
    Deserialize::deserialize(from).map(Some)
}

/// Parses a line. Its messages may be stored in `buffer`.
#[inline]
pub(super) fn parse<'a>(text: &'a [u8], buffer: &mut BytesMut) -> Result<Members<'a>, ProtocolError> {
    let text =
        simdutf8::basic::from_utf8(text).map_err(|_| ProtocolError::InvalidJson("it is not UTF-8".to_owned()))?;

    match parse_usual(text, buffer) {
        Some(members) => Ok(members),
        None => parse_other(text),
    }
}

/// Parses a valid line with only `stream`, `data` and `producer` in one pass. Each token takes this path.
fn parse_usual<'a>(text: &'a str, buffer: &mut BytesMut) -> Option<Members<'a>> {
    let (mut stream, mut messages, mut producer) = (None, None, None);
    let mut json = Copier::new(text.as_bytes());

    each_member(text, &mut json, |name, json| {
        match name {
            "stream" if stream.is_none() => stream = Some(&text[json.plain_string()?]),
            "producer" if producer.is_none() => producer = Some(parse_producer(text, json)?),
            "data" if messages.is_none() => {
                let start = (!json.is_at_end()).then(|| json.position())?;
                messages = Some((StoredBody::of_next(json, buffer)?, json.position() - start));
            }
            _ => return None,
        }
        Some(())
    })?;

    json.is_at_end().then_some(Members { stream: stream?.into(), messages, producer, ..Members::default() })
}

fn parse_producer<'a>(text: &'a str, json: &mut Copier<'_>) -> Option<ProducerMembers<'a>> {
    let (mut id, mut epoch, mut seq) = (None, None, None);

    each_member(text, json, |name, json| {
        match name {
            "id" if id.is_none() => id = Some(&text[json.plain_string()?]),
            "epoch" if epoch.is_none() => epoch = Some(json.whole_number()?),
            "seq" if seq.is_none() => seq = Some(json.whole_number()?),
            _ => return None,
        }
        Some(())
    })?;

    Some(ProducerMembers { id: id?.into(), epoch: epoch?, seq: seq? })
}

/// Passes an object with at least one member. `value` gets each name, and passes its value.
fn each_member(
    text: &str,
    json: &mut Copier<'_>,
    mut value: impl FnMut(&str, &mut Copier<'_>) -> Option<()>,
) -> Option<()> {
    json.accept(b'{').then_some(())?;

    loop {
        let name = &text[json.plain_string()?];
        json.accept(b':').then_some(())?;
        value(name, json)?;

        if !json.accept(b',') {
            return json.accept(b'}').then_some(());
        }
    }
}

#[cold]
fn parse_other(text: &str) -> Result<Members<'_>, ProtocolError> {
    // The library would also take a list of the values.
    if text.trim_ascii_start().starts_with('[') {
        return Err(invalid("it must be an object"));
    }

    serde_json::from_str(text).map_err(unparsed)
}

/// The stream of a line whose other members are not valid.
pub(super) fn name_in(text: &[u8]) -> Option<StreamName> {
    #[derive(Deserialize)]
    struct Named {
        stream: String,
    }

    StreamName::parse(&serde_json::from_slice::<Named>(text).ok()?.stream).ok()
}

impl Members<'_> {
    pub(super) fn append(&self, key: StreamKey, json: &ContentType) -> Result<AppendParts, ProtocolError> {
        let content_type = match (&self.content_type, &self.base64) {
            (Some(text), _) => body::checked_type(text)?.ok_or(ProtocolError::MissingContentType)?,
            (None, Some(_)) => ContentType::default(),
            (None, None) => json.clone(),
        };
        let producer = |it: &ProducerMembers<'_>| checked_producer(it.id.trim_ascii(), Some(it.epoch), Some(it.seq));
        let offset = |text: &str| {
            text.parse().map_err(|_| headers::invalid(IF_MATCH, "must be an offset that this stream returned"))
        };

        Ok(AppendParts {
            key,
            content_type: Some(content_type),
            close: self.close.unwrap_or_default(),
            expected_offset: self.if_match.as_deref().map(offset).transpose()?,
            producer: self.producer.as_ref().map(producer).transpose()?,
            stream_seq: self.stream_seq.as_ref().map(|text| checked_stream_seq(text.trim_ascii())).transpose()?,
            if_match: true,
        })
    }

    /// Takes the content in its stored form.
    pub(super) fn take_body(&mut self, append: &AppendParts) -> Result<StoredBody, ProtocolError> {
        let not_empty =
            |stored: StoredBody| if stored.is_empty() { Err(ProtocolError::EmptyArray) } else { Ok(stored) };
        if let Some((messages, _)) = self.messages.take() {
            return not_empty(messages);
        }

        let is_json = append.content_type.as_ref().is_some_and(ContentType::is_json);
        let bytes: Bytes = match (self.data, &self.base64) {
            (Some(data), None) if is_json => return not_empty(StoredBody::of_json(data.get())?),
            (Some(_), None) if has_other_charset(append) => {
                return Err(invalid("data is stored as UTF-8: send text with another charset as base64"));
            }
            (Some(data), None) => {
                let text = serde_json::from_str::<String>(data.get());
                text.map_err(|_| invalid("with this content_type, data must be a string of whole characters"))?.into()
            }
            (None, Some(text)) => STANDARD.decode(text).map_err(|error| invalid(&format!("base64: {error}")))?.into(),
            (Some(_), Some(_)) => return Err(invalid("it has both data and base64")),
            (None, None) if append.close => Bytes::new(),
            (None, None) => return Err(invalid("it needs data or base64, or close")),
        };
        append.store(bytes)
    }

    /// The length of the text of its content.
    pub(super) fn content_bytes(&self) -> usize {
        let data = self.messages.as_ref().map(|(_, bytes)| *bytes).or(self.data.map(|data| data.get().len()));
        data.unwrap_or(0) + self.base64.as_ref().map_or(0, String::len)
    }
}

fn has_other_charset(append: &AppendParts) -> bool {
    matches!(append.content_type.as_ref().map(DataKind::of), Some(DataKind::Converted(_)))
}

fn unparsed(error: serde_json::Error) -> ProtocolError {
    if error.is_data() { invalid(&error.to_string()) } else { ProtocolError::InvalidJson(error.to_string()) }
}

#[cfg(test)]
mod tests;
