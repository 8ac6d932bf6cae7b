//! PUT: create a stream or a fork.

use bytes::Bytes;
use http::{HeaderMap, HeaderName, HeaderValue, Response, Uri};
use time::OffsetDateTime;
use time::format_description::well_known::Rfc3339;
use ursula_common::limits::{EXPIRES_AT_BYTES_MAX, RETENTION_BYTES_MAX, SNAPSHOTS_MAX, TTL_SECONDS_MAX};
use ursula_common::verb::{Create, Created, ForkFrom, Lifetime, Op, Retention};
use ursula_common::{Attributes, Check, ClientOffset, ContentType, Millis, StreamKey};

use crate::body::{self, StoredBody};
use crate::fold_name::{FoldName, stored_type};
use crate::headers::{
    self, CONTENT_TYPE, LOCATION, STREAM_EXPIRES_AT, STREAM_FOLD, STREAM_FORK_OFFSET, STREAM_FORK_SUB_OFFSET,
    STREAM_FORKED_FROM, STREAM_RETENTION_MAX_AGE, STREAM_RETENTION_MAX_BYTES, STREAM_RETENTION_MAX_SNAPSHOTS,
    STREAM_RETENTION_SNAPSHOT, STREAM_TRIMMED_BYTES, STREAM_TTL,
};
use crate::response::{self, content_type, position};
use crate::{ProtocolError, Route, at, attributes, route, status};

/// The head of a create request.
#[derive(Debug, Clone, PartialEq)]
pub struct CreateParts {
    /// The stream to create.
    pub key: StreamKey,
    /// The fold that the stream chooses. It takes effect with [`CreateParts::choose_fold`].
    pub fold: Option<FoldName>,
    content_type: Option<ContentType>,
    lifetime: Lifetime,
    retention: Retention,
    closed: bool,
    fork: Option<ForkFrom>,
    /// The check of the offset of the fork.
    fork_check: Check,
    attributes: Option<Attributes>,
    trimmed_bytes: u64,
}

impl CreateParts {
    pub(crate) fn parse(key: StreamKey, headers: &HeaderMap) -> Result<Self, ProtocolError> {
        headers::check_length(headers)?;
        let (content_type, lifetime, mut retention) =
            (body::content_type(headers)?, lifetime(headers)?, retention(headers)?);
        let closed = headers::closed(headers)?;
        let (fork, fork_check) = fork(headers)?;
        // A fork may differ from its source, and any other stream retains one snapshot by default.
        if fork.is_none() && retention.max_snapshots == Some(1) {
            retention.max_snapshots = None;
        }
        let fold = headers::single(headers, STREAM_FOLD)?.map(FoldName::parse).transpose()?;
        let attributes = attributes::in_header(headers)?;
        let trimmed_bytes = trimmed_bytes(headers)?;
        if trimmed_bytes > 0 && fork.is_some() {
            return Err(headers::invalid(STREAM_TRIMMED_BYTES, "cannot be combined with Stream-Forked-From"));
        }
        Ok(CreateParts {
            key,
            fold,
            content_type,
            lifetime,
            retention,
            closed,
            fork,
            fork_check,
            attributes,
            trimmed_bytes,
        })
    }

    /// The attributes of the new stream.
    pub fn attributes(&self) -> Option<&Attributes> {
        self.attributes.as_ref()
    }

    pub(crate) fn with_attributes(self, attributes: Option<Attributes>) -> Self {
        CreateParts { attributes, ..self }
    }

    /// The source of a fork.
    pub fn source(&self) -> Option<&StreamKey> {
        self.fork.as_ref().map(|fork| &fork.source)
    }

    /// The source of a fork with the offset that the client has named.
    pub fn fork_offset(&self) -> Option<(&StreamKey, ClientOffset)> {
        let fork = self.fork.as_ref()?;
        Some((&fork.source, ClientOffset { at: fork.offset?, check: self.fork_check }))
    }

    /// Refuses a stream that has expired at `now`.
    ///
    /// # Errors
    /// [`ProtocolError::ExpiresInThePast`].
    pub fn check_lifetime(&self, now: Millis) -> Result<(), ProtocolError> {
        match &self.lifetime {
            Lifetime::ExpiresAt { at, .. } if *at <= now => {
                Err(ProtocolError::ExpiresInThePast { now: at::in_seconds(now) })
            }
            _ => Ok(()),
        }
    }

    /// The source stream, if its type must be known before `body` or a fold can be stored: a fork without a type inherits
    /// that of its source. Then call [`CreateParts::set_content_type`].
    pub fn needs_source_type(&self, body: &Bytes) -> Option<&StreamKey> {
        let fork =
            self.fork.as_ref().filter(|_| self.content_type.is_none() && (!body.is_empty() || self.fold.is_some()))?;
        Some(&fork.source)
    }

    /// Sets the content type, as if the client had sent it.
    pub fn set_content_type(&mut self, content_type: ContentType) {
        self.content_type = Some(content_type);
    }

    /// Stores the chosen fold, if there is one, with the final content type.
    ///
    /// # Errors
    /// If both together are too long.
    pub fn choose_fold(&mut self) -> Result<(), ProtocolError> {
        if let Some(name) = &self.fold {
            self.content_type = Some(stored_type(&self.content_type.take().unwrap_or_default(), name)?);
        }
        Ok(())
    }

    /// Checks the body, which may be empty, and converts it to its stored form.
    ///
    /// # Errors
    /// [`ProtocolError::InvalidJson`], [`ProtocolError::BodyTooLarge`], or a stream that begins trimmed has a body.
    pub fn store(&self, body: Bytes) -> Result<StoredBody, ProtocolError> {
        match &self.content_type {
            _ if body.is_empty() => Ok(StoredBody::EMPTY),
            _ if self.trimmed_bytes > 0 => {
                Err(headers::invalid(STREAM_TRIMMED_BYTES, "cannot be combined with a body"))
            }
            Some(content_type) => StoredBody::new(content_type, body),
            None => StoredBody::new(&ContentType::default(), body),
        }
    }

    /// Makes the verb from the result of [`CreateParts::store`].
    pub fn into_op(self, body: StoredBody) -> Op {
        Op::Create(Create {
            key: self.key,
            content_type: self.content_type,
            lifetime: self.lifetime,
            retention: self.retention,
            closed: self.closed,
            body: body.into_bytes(),
            fork: self.fork.map(Box::new),
            numbered: true,
            trimmed_bytes: self.trimmed_bytes,
            attributes: self.attributes,
        })
    }
}

fn lifetime(headers: &HeaderMap) -> Result<Lifetime, ProtocolError> {
    match (headers::single(headers, STREAM_TTL)?, headers::single(headers, STREAM_EXPIRES_AT)?) {
        (None, None) => Ok(Lifetime::Forever),
        (Some(_), Some(_)) => {
            Err(headers::invalid(STREAM_TTL, "cannot be combined with Stream-Expires-At: send one of them"))
        }
        (Some("none"), None) => Ok(Lifetime::NoDefault),
        (Some(text), None) => {
            let problem = "must be a whole number of seconds without leading zeros, from 1 to 100 years, or none \
                           for a stream that does not expire";
            let seconds = headers::canonical_digits(text).filter(|seconds| (1..=TTL_SECONDS_MAX).contains(seconds));
            seconds.map(Lifetime::Ttl).ok_or_else(|| headers::invalid(STREAM_TTL, problem))
        }
        (None, Some(text)) => {
            let problem = "must be an RFC 3339 date and time with a zone, like 2030-01-31T12:00:00Z";
            let at = point_in_time(text).ok_or_else(|| headers::invalid(STREAM_EXPIRES_AT, problem))?;
            Ok(Lifetime::ExpiresAt { text: text.into(), at })
        }
    }
}

fn retention(headers: &HeaderMap) -> Result<Retention, ProtocolError> {
    let limit = |name: HeaderName, most, problem| match headers::single(headers, name.clone())? {
        None => Ok(None),
        Some(text) => {
            let limit = headers::canonical_digits(text).filter(|limit| (1..=most).contains(limit));
            limit.map(Some).ok_or_else(|| headers::invalid(name, problem))
        }
    };
    let seconds = "must be a whole number of seconds without leading zeros, from 1 to 100 years";
    let bytes = "must be a whole number of bytes without leading zeros, from 1 to 2^53 - 1";
    let snapshots = "must be a number without leading zeros, from 1 to 100";
    let max_snapshots = limit(STREAM_RETENTION_MAX_SNAPSHOTS, SNAPSHOTS_MAX.into(), snapshots)?;
    Ok(Retention {
        max_age: limit(STREAM_RETENTION_MAX_AGE, TTL_SECONDS_MAX, seconds)?,
        max_bytes: limit(STREAM_RETENTION_MAX_BYTES, RETENTION_BYTES_MAX, bytes)?,
        snapshot: match headers::single(headers, STREAM_RETENTION_SNAPSHOT)? {
            None => false,
            Some(text) if text.eq_ignore_ascii_case("true") => true,
            Some(_) => return Err(headers::invalid(STREAM_RETENTION_SNAPSHOT, "must be true, or omitted")),
        },
        max_snapshots: max_snapshots.and_then(|snapshots| snapshots.try_into().ok()),
    })
}

fn trimmed_bytes(headers: &HeaderMap) -> Result<u64, ProtocolError> {
    let Some(text) = headers::single(headers, STREAM_TRIMMED_BYTES)? else { return Ok(0) };
    let problem = "must be a whole number of bytes without leading zeros, below 2^32";
    let bytes = headers::canonical_digits(text).filter(|bytes| u32::try_from(*bytes).is_ok());
    bytes.ok_or_else(|| headers::invalid(STREAM_TRIMMED_BYTES, problem))
}

pub(crate) fn point_in_time(text: &str) -> Option<Millis> {
    if text.len() > EXPIRES_AT_BYTES_MAX {
        return None;
    }
    let nanos = OffsetDateTime::parse(text, &Rfc3339).ok()?.unix_timestamp_nanos();
    // A time before 1970 has passed, like 1970 itself.
    Some(Millis(u64::try_from(nanos / 1_000_000).unwrap_or(0)))
}

fn fork(headers: &HeaderMap) -> Result<(Option<ForkFrom>, Check), ProtocolError> {
    let source = headers::single(headers, STREAM_FORKED_FROM)?;
    let offset = headers::single(headers, STREAM_FORK_OFFSET)?;
    let sub_offset = headers::single(headers, STREAM_FORK_SUB_OFFSET)?;
    let Some(source) = source else {
        return match (offset, sub_offset) {
            (None, None) => Ok((None, Check::NONE)),
            (Some(_), _) => Err(headers::invalid(STREAM_FORK_OFFSET, "needs Stream-Forked-From")),
            _ => Err(headers::invalid(STREAM_FORK_SUB_OFFSET, "needs Stream-Forked-From")),
        };
    };
    let offset: Option<ClientOffset> = match offset.map(str::parse) {
        None => None,
        Some(Ok(offset)) => Some(offset),
        Some(Err(_)) => return Err(headers::invalid(STREAM_FORK_OFFSET, "must be an offset of the source")),
    };
    let sub_offset = match sub_offset.map(headers::canonical_digits) {
        None => 0,
        Some(Some(sub_offset)) => sub_offset,
        Some(None) => {
            let problem = "must be a whole number without leading zeros";
            return Err(headers::invalid(STREAM_FORK_SUB_OFFSET, problem));
        }
    };

    let fork = ForkFrom { source: source_key(source)?, offset: offset.map(|offset| offset.at), sub_offset };
    Ok((Some(fork), offset.map_or(Check::NONE, |offset| offset.check)))
}

/// Parses the path of a stream, or a whole URL of this server.
fn source_key(text: &str) -> Result<StreamKey, ProtocolError> {
    let problem = "must be the path of a stream on this server, like /v1/stream/<name>";
    match text.parse::<Uri>().ok().and_then(|uri| route(uri.path()).ok()) {
        Some(Route::Stream(key)) => Ok(key),
        _ => Err(headers::invalid(STREAM_FORKED_FROM, problem)),
    }
}

/// The stream exists; `location` is sent if it is new.
pub fn created(reply: &Created, location: Option<HeaderValue>) -> Response<Bytes> {
    let mut response = response::new(status::created(reply.new), Bytes::new());
    let headers = response.headers_mut();
    headers.insert(CONTENT_TYPE, content_type(&reply.content_type));
    position(headers, reply.end(), reply.closed);
    if let Some(location) = location.filter(|_| reply.new) {
        headers.insert(LOCATION, location);
    }
    response
}

#[cfg(test)]
mod tests;
