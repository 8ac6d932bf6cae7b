//! Erasures: what a request selects, and the responses to it and to its preview.

mod position;

use std::time::Duration;

use bytes::Bytes;
use http::Response;
use serde::Serialize;
use ursula_common::selection::Part;
use ursula_common::{BucketName, ClusterId, Condition, Error, Millis, StreamKey};

use crate::deletion::{prefix, stream_in};
use crate::list::QueryId;
pub use crate::path::ErasureId;
use crate::query::{self, invalid};
use crate::refuse::Refusal;
use crate::{ProtocolError, at, filter, headers, response, status};
pub use position::{Pass, Phase, Position};

/// The most forks that a refusal names.
pub const NAMED_FORKS_MAX: usize = 100;
/// The most streams of a piece.
pub const PIECE_STREAMS_MAX: usize = 10_000;
/// How far the clock of a client may be ahead.
const AHEAD_MAX: Duration = Duration::from_secs(24 * 3600);

/// Removes streams for good, or asks which ones that would be.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct EraseParts {
    /// The bucket.
    pub bucket: BucketName,
    /// The names of the streams.
    pub part: Part,
    /// What their attributes must meet.
    pub conditions: Vec<Condition>,
    /// Only streams whose last append is before this time.
    pub before: Option<Millis>,
    /// Whether their forks are erased, too.
    pub with_forks: bool,
    /// The most streams of this request.
    pub limit: Option<usize>,
    /// The text of a [`Position`].
    pub after: Option<String>,
}

impl EraseParts {
    /// Parses an erasure. Its prefix must be a whole folder, unless the client says otherwise.
    pub(crate) fn parse(bucket: BucketName, text: Option<&str>) -> Result<EraseParts, ProtocolError> {
        let parts = EraseParts::parse_preview(bucket, text)?;
        if query::flag(text, "open-ended")? {
            return Ok(parts);
        }

        for name in ["prefix", "within"] {
            if prefix(text, name)?.is_some_and(|prefix| !prefix.ends_with('/')) {
                let problem = "does not end with /, so it also selects longer names, as user/1 selects user/10: end it \
                               with /, or add open-ended=true to erase those, too";
                return Err(invalid(name, problem));
            }
        }
        Ok(parts)
    }

    /// Parses a preview, which takes any prefix.
    pub(crate) fn parse_preview(bucket: BucketName, text: Option<&str>) -> Result<EraseParts, ProtocolError> {
        query::flag(text, "open-ended")?;
        let is_matching = query::flag(text, "matching")?;
        if !is_matching {
            let problem = "needs matching=true in place of stream, prefix or all; within then takes a prefix";
            query::refuse(text, &["where", "before", "within"], problem)?;
        }
        let parts = EraseParts {
            part: part(&bucket, text, is_matching)?,
            bucket,
            conditions: filter::conditions(text, "where")?,
            before: at::parameter(text, "before")?,
            with_forks: query::flag(text, "forks")?,
            limit: limit(text)?,
            after: query::single(text, "after")?,
        };
        if is_matching && !parts.is_conditional() {
            return Err(invalid("matching", "needs where or before: all=true erases all streams of the bucket"));
        }
        if parts.conditions.iter().any(has_empty_side) {
            let problem = r#"has nothing on one side of its operator: write /user=ada, or /user="" for the empty text"#;
            return Err(invalid("where", problem));
        }
        Ok(parts)
    }

    /// Whether it selects by attributes or age.
    pub fn is_conditional(&self) -> bool {
        !self.conditions.is_empty() || self.before.is_some()
    }

    /// Refuses a time far in the future, which has the wrong unit, and would select every stream.
    ///
    /// # Errors
    /// [`ProtocolError::InvalidQuery`].
    pub fn check_time(&self, now: Millis) -> Result<(), ProtocolError> {
        if self.before > Some(now.after(AHEAD_MAX)) {
            return Err(invalid("before", "must not be in the future: a number means milliseconds since 1970"));
        }
        Ok(())
    }

    /// What its positions belong to. After a restore, the streams before a position may be back.
    pub fn id(&self, cluster: Option<ClusterId>) -> QueryId {
        let conditions: Vec<&str> = self.conditions.iter().map(Condition::as_str).collect();
        let before = self.before.map(|time| time.0);
        QueryId::new(cluster, ("erasure", self.bucket.as_str(), &self.part, conditions, before, self.with_forks))
    }
}

/// Refuses empty prefixes: a variable that is not set must not erase a bucket.
fn part(bucket: &BucketName, text: Option<&str>, is_matching: bool) -> Result<Part, ProtocolError> {
    match (stream_in(bucket, text, "stream")?, prefix(text, "prefix")?, query::flag(text, "all")?, is_matching) {
        (Some(key), None, false, false) => Ok(Part::name(key.name.as_str())),
        (None, Some(prefix), false, false) if prefix.is_empty() => {
            Err(invalid("prefix", "must not be empty: all=true erases all streams of the bucket"))
        }
        (None, Some(prefix), false, false) => Ok(Part::prefix(prefix)),
        (None, None, true, false) => Ok(Part::prefix("")),
        (None, None, false, true) => match prefix(text, "within")?.as_deref() {
            Some("") => Err(invalid("within", "must not be empty: omit it to select in the whole bucket")),
            within => Ok(Part::prefix(within.unwrap_or_default())),
        },
        _ => {
            Err(invalid("stream", "or prefix, all=true or matching=true must say what to erase, and only one of them"))
        }
    }
}

fn limit(text: Option<&str>) -> Result<Option<usize>, ProtocolError> {
    let Some(limit) = query::single(text, "limit")? else { return Ok(None) };
    match headers::digits(&limit) {
        Some(limit) if (1..=PIECE_STREAMS_MAX as u64).contains(&limit) => Ok(Some(limit as usize)),
        _ => Err(invalid("limit", "must be a number from 1 to 10000")),
    }
}

/// Lists accept `/user!=` and `!=ada`, which come from variables that are not set, and select every stream.
fn has_empty_side(condition: &Condition) -> bool {
    const OPERATOR: [char; 4] = ['=', '!', '<', '>'];
    let text = condition.as_str();
    let mut strings = serde_json::Deserializer::from_str(text).into_iter::<String>();
    let pointer_end = match strings.next() {
        Some(Ok(_)) => strings.byte_offset(),
        _ => text.find(OPERATOR).unwrap_or(text.len()),
    };
    let (pointer, comparison) = text.split_at(pointer_end);
    let tests_presence = comparison.is_empty() || comparison.starts_with('!') && !comparison.starts_with("!=");
    !tests_presence && (matches!(pointer, "" | "/") || comparison.trim_start_matches(OPERATOR).is_empty())
}

/// What a request has erased.
#[derive(Debug, Clone, Serialize)]
pub struct Erased {
    /// The number of streams.
    pub streams: usize,
    /// Where the erasure continues, unless it is complete.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub next: Option<String>,
}

/// How far an erasure has come.
#[derive(Debug, Clone, Copy, Default)]
pub struct Status {
    /// Whether no file and no current object has the data any more.
    pub is_done: bool,
    /// Whether the object store is known to keep versions of deleted objects.
    pub store_keeps_versions: bool,
}

#[derive(Serialize)]
struct Erasure {
    id: String,
    status: &'static str,
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    store_keeps_versions: bool,
    requested_at: String,
    deadline: String,
    #[serde(flatten)]
    erased: Option<Erased>,
}

/// The state of an erasure. The response to its request also says what was `erased`.
pub fn described(id: ErasureId, deadline: Millis, status: Status, erased: Option<Erased>) -> Response<Bytes> {
    let body = Erasure {
        id: id.to_string(),
        status: if status.is_done { "done" } else { "pending" },
        store_keeps_versions: status.store_keeps_versions,
        requested_at: at::in_seconds(id.number),
        deadline: at::in_seconds(deadline),
        erased,
    };
    let mut response = response::json(if body.erased.is_some() { status::ACCEPTED } else { status::OK }, &body);
    response.extensions_mut().insert(id);
    response
}

/// A stream that an erasure would remove.
#[derive(Debug, Clone)]
pub struct Previewed {
    /// The name that it has or had.
    pub key: StreamKey,
    /// Whether only its bucket or its forks still keep it.
    pub is_deleted: bool,
}

#[derive(Serialize)]
struct Preview<'a> {
    streams: Vec<PreviewEntry<'a>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    next: Option<String>,
}

#[derive(Serialize)]
struct PreviewEntry<'a> {
    name: &'a str,
    deleted: bool,
    #[serde(skip_serializing_if = "Option::is_none")]
    bucket: Option<&'a str>,
}

/// A page of the preview of an erasure in this bucket.
pub fn preview(bucket: &BucketName, streams: &[Previewed], next: Option<String>) -> Response<Bytes> {
    let entries = streams.iter().map(|Previewed { key, is_deleted }| PreviewEntry {
        name: key.name.as_str(),
        deleted: *is_deleted,
        bucket: (key.bucket != *bucket).then(|| key.bucket.as_str()),
    });
    response::json(status::OK, &Preview { streams: entries.collect(), next })
}

/// The refusal, because of forks, of a request that began in this phase. `forks` are those that the client may know.
pub fn has_forks(forks: &[StreamKey], phase: Phase) -> Refusal {
    let names: Vec<String> = forks.iter().take(NAMED_FORKS_MAX).map(ToString::to_string).collect();
    let named = match &names[..] {
        [] => String::new(),
        [only] => format!(" ({only})"),
        [first, others @ ..] => format!(" ({first} and {} more)", others.len()),
    };
    let advice = match phase {
        Phase::Preview | Phase::Check => "nothing was erased; erase them too with forks=true",
        Phase::Remove => "earlier pieces may have erased other streams; begin again with forks=true",
    };
    Refusal::from(Error::HasForks).with_message(format!("forks inherit the content{named}: {advice}")).with_forks(names)
}

/// The same if the client may not erase a fork.
pub fn fork_forbidden(phase: Phase) -> Refusal {
    let refusal = Refusal::from(ProtocolError::ForkForbidden);
    let late = "the token lacks the permission erase on a fork; earlier pieces may have erased other streams";
    match phase {
        Phase::Preview | Phase::Check => refusal,
        Phase::Remove => refusal.with_message(late.to_owned()),
    }
}

#[cfg(test)]
mod tests;
