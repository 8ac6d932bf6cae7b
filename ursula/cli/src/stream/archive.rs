//! The lines of an export, which `export` writes and `import` reads. docs/formats/export.md defines the format, and a change
//! that an import would misread needs a new [`VERSION`].

use std::borrow::Cow;
use std::collections::BTreeSet;
use std::time::Duration;

use serde::{Deserialize, Deserializer, Serialize};
use serde_json::value::RawValue;
use ursula_client::{ContentKind, Offset, Settings};

use super::terminal::counted;

/// The version of the format. Version 1 has no snapshots.
pub(super) const VERSION: u64 = 2;

/// A line. Readers parse [`Kind`] first, because serde cannot keep the text of a value within a tagged enum.
#[derive(Serialize)]
#[serde(tag = "kind", rename_all = "snake_case")]
pub(super) enum Line<'a> {
    Export(Box<Beginning>),
    Stream(Box<Description>),
    Record(Record<'a>),
    Gap(Gap),
    Snapshot(SnapshotPart),
    End(Totals),
}

/// The field that every line has.
#[derive(Deserialize)]
pub(super) struct Kind<'a> {
    #[serde(borrow)]
    pub(super) kind: Cow<'a, str>,
}

/// The first line.
#[derive(Serialize, Deserialize)]
pub(super) struct Beginning {
    pub(super) version: u64,
    #[serde(default)]
    pub(super) prefix: String,
    pub(super) exported_at: Option<String>,
    /// The URL and the bucket, as the command got them.
    pub(super) source: Option<String>,
    #[serde(flatten)]
    pub(super) selection: Selection,
}

/// What selects the streams beside their prefix.
#[derive(Serialize, Deserialize)]
pub(super) struct Selection {
    #[serde(rename = "where", default, skip_serializing_if = "BTreeSet::is_empty")]
    pub(super) conditions: BTreeSet<String>,
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub(super) contains: BTreeSet<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) at: Option<TimeLimit>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) until: Option<TimeLimit>,
}

/// A limit for the time of the last append.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct TimeLimit {
    /// As it was typed, such as `7d`.
    pub(super) flag: String,
    /// What that meant when the export began.
    pub(super) time: String,
}

/// The line before the records of a stream.
#[derive(Serialize, Deserialize)]
pub(super) struct Description {
    pub(super) stream: String,
    pub(super) content_type: String,
    pub(super) closed: bool,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) earliest: Option<Offset>,
    pub(super) tail: Offset,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) created_at: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) appended_at: Option<String>,
    /// Orders streams with the same `appended_at`: a greater number is less recent.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) recent_rank: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) forked_from: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) fork_offset: Option<Offset>,
    #[serde(default)]
    pub(super) settings: Kept,
    pub(super) attributes: Box<RawValue>,
    /// The pending timers, as the API lists them. An import only counts them.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(super) timers: Vec<Box<RawValue>>,
}

/// The lifetime, the retention and the fold of a stream, with the names of `ursula stream head`.
#[derive(Default, Serialize, Deserialize)]
pub(super) struct Kept {
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) ttl_seconds: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) expires_at: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    max_age_seconds: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    max_bytes: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    max_snapshots: Option<u32>,
    #[serde(skip_serializing_if = "Option::is_none")]
    begins_at_snapshot: Option<bool>,
    #[serde(skip_serializing_if = "Option::is_none")]
    fold: Option<String>,
}

impl Kept {
    pub(super) fn of(settings: &Settings) -> Kept {
        Kept {
            ttl_seconds: settings.ttl.map(|ttl| ttl.as_secs()),
            expires_at: settings.expires_at.clone(),
            max_age_seconds: settings.max_age.map(|age| age.as_secs()),
            max_bytes: settings.max_bytes,
            max_snapshots: settings.max_snapshots,
            begins_at_snapshot: settings.trims_at_snapshot.then_some(true),
            fold: settings.fold.clone(),
        }
    }

    pub(super) fn settings(&self) -> Settings {
        Settings {
            ttl: self.ttl_seconds.map(Duration::from_secs),
            expires_at: self.expires_at.clone(),
            max_age: self.max_age_seconds.map(Duration::from_secs),
            max_bytes: self.max_bytes,
            max_snapshots: self.max_snapshots,
            trims_at_snapshot: self.begins_at_snapshot == Some(true),
            fold: self.fold.clone(),
            ..Settings::default()
        }
    }
}

/// A message of a JSON stream, or a record of another stream. The server sends the same object without `stream`.
#[derive(Serialize, Deserialize)]
pub(super) struct Record<'a> {
    #[serde(borrow, default)]
    pub(super) stream: Cow<'a, str>,
    #[serde(borrow)]
    pub(super) offset: Cow<'a, str>,
    #[serde(borrow)]
    pub(super) next: Cow<'a, str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) time: Option<String>,
    #[serde(borrow, default, deserialize_with = "present", skip_serializing_if = "Option::is_none")]
    pub(super) data: Option<&'a RawValue>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) base64: Option<String>,
}

/// In the place of records whose loss an operator has accepted.
#[derive(Serialize, Deserialize)]
pub(super) struct Gap {
    pub(super) stream: String,
    pub(super) offset: Offset,
    pub(super) next: Offset,
}

/// A snapshot, or a part of a large one. It follows the record that ends at its offset.
#[derive(Serialize, Deserialize)]
pub(super) struct SnapshotPart {
    pub(super) stream: String,
    pub(super) offset: Offset,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) time: Option<String>,
    pub(super) content_type: String,
    /// The size of the whole snapshot.
    pub(super) bytes: u64,
    /// Counted from 0.
    pub(super) part: u64,
    pub(super) base64: String,
}

/// The last line, which shows that the export is complete.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Totals {
    pub(super) streams: u64,
    pub(super) records: u64,
    #[serde(default)]
    pub(super) snapshots: u64,
    #[serde(default, skip_serializing_if = "is_zero")]
    pub(super) gaps: u64,
}

impl Totals {
    /// The numbers for people.
    pub(super) fn text(self) -> String {
        let mut text = format!("{} with {}", counted(self.streams, "stream"), counted(self.records, "record"));
        text.extend((self.snapshots > 0).then(|| format!(" and {}", counted(self.snapshots, "snapshot"))));
        text.extend((self.gaps > 0).then(|| format!(", and {} where records are lost", counted(self.gaps, "gap"))));
        text
    }
}

fn is_zero(count: &u64) -> bool {
    *count == 0
}

/// Tells the message `null` from an absent field.
fn present<'de, D: Deserializer<'de>>(field: D) -> Result<Option<&'de RawValue>, D::Error> {
    <&RawValue>::deserialize(field).map(Some)
}

/// The number of stored bytes before an offset. A message of a JSON stream is stored with a comma after it.
pub(super) fn position(offset: &str) -> Result<u64, String> {
    let parsed = offset.parse::<ursula_common::ClientOffset>();
    parsed.map(|offset| offset.at.bytes()).map_err(|_| format!("{offset:?} is no offset"))
}

/// The position where a stream begins.
pub(super) fn beginning(earliest: Option<&Offset>) -> Result<u64, String> {
    earliest.map_or(Ok(0), |earliest| position(&earliest.to_string()))
}

/// The charset of a content type, in lower case, unless it is UTF-8 or ASCII.
pub(super) fn other_charset(content_type: &str) -> Option<String> {
    let parameters = content_type.to_ascii_lowercase();
    let value = parameters.split(';').find_map(|part| part.trim().strip_prefix("charset"))?;
    let charset = value.trim_matches(['=', '"', ' ']);

    (!matches!(charset, "utf-8" | "utf8" | "us-ascii")).then(|| charset.to_owned())
}

/// The charset from which the server converts the records of a stream.
pub(super) fn converted_charset(content_type: &str) -> Option<String> {
    other_charset(content_type).filter(|_| ContentKind::of(content_type) == ContentKind::Text)
}
