//! Parses requests for snapshots: publish, remove and read.

pub(crate) mod response;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use http::{HeaderMap, HeaderName};
use ursula_common::verb::{Op, PublishSnapshot, RemoveSnapshot, SnapshotCondition};
use ursula_common::{ClientOffset, ContentType, Millis, StreamKey};

use crate::headers::{self, CONTENT_DIGEST, CONTENT_LENGTH, IF_MATCH, IF_NONE_MATCH, REPR_DIGEST};
use crate::{IfNoneMatch, ProtocolError, at, body, etag, query};

/// The supported algorithm in [`CONTENT_DIGEST`] and [`REPR_DIGEST`].
const SHA_256: &str = "sha-256";

/// The head of a request that publishes a snapshot.
#[derive(Debug, Clone, PartialEq)]
pub struct PublishParts {
    /// The stream.
    pub key: StreamKey,
    /// The offset of the snapshot.
    pub at: ClientOffset,
    /// The type of the snapshot.
    pub content_type: ContentType,
    condition: SnapshotCondition,
    /// The expected SHA-256 of the body, with the header that names it.
    digests: Vec<(HeaderName, [u8; 32])>,
    /// The `Content-Length`. Numbers beyond 64 bits count as the largest one.
    length: Option<u64>,
}

impl PublishParts {
    pub(crate) fn parse(key: StreamKey, at: ClientOffset, headers: &HeaderMap) -> Result<Self, ProtocolError> {
        let mut digests = Vec::new();
        for name in [CONTENT_DIGEST, REPR_DIGEST] {
            digests.extend(sha_256(headers, &name)?.map(|digest| (name, digest)));
        }
        let length = headers::single(headers, CONTENT_LENGTH)?;
        Ok(PublishParts {
            key,
            at,
            content_type: body::content_type(headers)?.unwrap_or_default(),
            condition: condition(headers)?,
            digests,
            length: length.map(|text| headers::digits(text).unwrap_or(u64::MAX)),
        })
    }

    /// Rejects a request whose `Content-Length` exceeds `bytes_max`.
    ///
    /// # Errors
    /// [`ProtocolError::SnapshotTooLarge`].
    pub fn check_length(&self, bytes_max: u64) -> Result<(), ProtocolError> {
        match self.length {
            Some(length) if length > bytes_max => Err(ProtocolError::SnapshotTooLarge { bytes_max }),
            _ => Ok(()),
        }
    }

    /// Accepts digests of the compressed body. RFC 9530 defines the digest after compression, but some libraries
    /// compress a body after the program computed its digest, so both are valid.
    pub fn accept_encoded_digest(&mut self, digest: &[u8; 32]) {
        self.digests.retain(|(_, expected)| expected != digest);
    }

    /// Makes the verb for an upload with this size and SHA-256.
    ///
    /// # Errors
    /// [`ProtocolError::DigestMismatch`].
    pub fn into_op(self, upload: u64, bytes: u64, digest: [u8; 32]) -> Result<Op, ProtocolError> {
        if let Some((name, _)) = self.digests.into_iter().find(|(_, expected)| *expected != digest) {
            return Err(ProtocolError::DigestMismatch(name));
        }
        Ok(Op::PublishSnapshot(PublishSnapshot {
            key: self.key,
            at: self.at.at,
            cut: None,
            upload,
            content_type: self.content_type,
            bytes,
            digest,
            condition: self.condition,
        }))
    }
}

/// The head of a request that reads a snapshot.
#[derive(Debug, Clone, PartialEq)]
pub struct SnapshotParts {
    /// The stream.
    pub key: StreamKey,
    /// Which of its snapshots.
    pub wanted: WantedSnapshot,
    /// The versions that the client has.
    pub if_none_match: IfNoneMatch,
}

/// The snapshot that a client requests.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum WantedSnapshot {
    /// The newest one.
    Newest,
    /// The one at this offset.
    At(ClientOffset),
    /// The newest one at or before this offset.
    Before(ClientOffset),
    /// The newest one that was uploaded at or before this time.
    AsOf(Millis),
}

impl SnapshotParts {
    pub(crate) fn new(key: StreamKey, wanted: WantedSnapshot, headers: &HeaderMap) -> Self {
        SnapshotParts { key, wanted, if_none_match: IfNoneMatch::from_headers(headers) }
    }
}

impl WantedSnapshot {
    /// Parses the query of a path without an offset; `None` for a list of all snapshots.
    pub(crate) fn parse(text: Option<&str>) -> Result<Option<WantedSnapshot>, ProtocolError> {
        let (mut wanted, mut is_list) = (None, false);
        for (name, value) in query::pairs(text) {
            let invalid = |problem| ProtocolError::InvalidQuery { name, problem };
            let parsed = match name {
                "list" => {
                    is_list = true;
                    continue;
                }
                "before" => match value.parse() {
                    Ok(offset) => Ok(WantedSnapshot::Before(offset)),
                    Err(_) => Err(invalid("must be an offset that the stream returned")),
                },
                "at" => at::parse(&value).map(WantedSnapshot::AsOf),
                _ => continue,
            };
            if wanted.is_some() {
                return Err(invalid("must be the only one of before and at"));
            }
            wanted = Some(parsed?);
        }
        match wanted {
            Some(_) if is_list => {
                Err(ProtocolError::InvalidQuery { name: "list", problem: "cannot be combined with before or at" })
            }
            _ if is_list => Ok(None),
            wanted => Ok(Some(wanted.unwrap_or(WantedSnapshot::Newest))),
        }
    }
}

/// Parses a request that removes a snapshot.
pub(crate) fn remove(key: StreamKey, at: ClientOffset, headers: &HeaderMap) -> Result<RemoveSnapshot, ProtocolError> {
    match condition(headers)? {
        SnapshotCondition::Absent => Err(headers::invalid(IF_NONE_MATCH, "is not supported here: send If-Match")),
        condition => Ok(RemoveSnapshot { key, at: at.at, condition }),
    }
}

fn condition(headers: &HeaderMap) -> Result<SnapshotCondition, ProtocolError> {
    match (headers::single(headers, IF_MATCH)?, headers::single(headers, IF_NONE_MATCH)?) {
        (None, None) => Ok(SnapshotCondition::Any),
        (Some(_), Some(_)) => Err(headers::invalid(IF_MATCH, "cannot be combined with If-None-Match")),
        (Some(tag), None) => match etag::to_digest(tag) {
            Some(digest) => Ok(SnapshotCondition::Is(digest)),
            None => Err(headers::invalid(IF_MATCH, "must be the ETag of one snapshot")),
        },
        (None, Some("*")) => Ok(SnapshotCondition::Absent),
        (None, Some(_)) => Err(headers::invalid(IF_NONE_MATCH, "must be * here")),
    }
}

/// The SHA-256 in a digest header, as in RFC 9530; `None` if the header only has other algorithms.
fn sha_256(headers: &HeaderMap, name: &HeaderName) -> Result<Option<[u8; 32]>, ProtocolError> {
    let text = headers::single(headers, name.clone())?.unwrap_or_default();
    // The last one counts.
    let mut members = text.rsplit(',').filter_map(|member| member.split_once('='));
    let Some((_, value)) = members.find(|(algorithm, _)| algorithm.trim() == SHA_256) else {
        return Ok(None);
    };
    let value = value.split(';').next().unwrap_or_default().trim();
    let base64 = value.strip_prefix(':').and_then(|value| value.strip_suffix(':'));
    let digest = base64.and_then(|base64| STANDARD.decode(base64).ok()).and_then(|digest| digest.try_into().ok());
    match digest {
        Some(digest) => Ok(Some(digest)),
        None => Err(headers::invalid(name.clone(), "must have the form sha-256=:<32 bytes in base64>:")),
    }
}

/// The value of [`REPR_DIGEST`] for a SHA-256.
pub(crate) fn repr_digest(digest: &[u8; 32]) -> String {
    format!("{SHA_256}=:{}:", STANDARD.encode(digest))
}

#[cfg(test)]
mod tests;
