//! Names of buckets and streams, checked once when they are parsed.

mod internal;
mod kind;
mod soft_deleted;

use std::borrow::Borrow;
use std::fmt;
use std::sync::Arc;

use crate::limits::{BUCKET_NAME_BYTES_MAX, STREAM_NAME_BYTES_MAX};
pub use internal::{InternalKind, is_internal};
pub use kind::StreamKind;
pub use soft_deleted::{FIRST_NAME, soft_deleted_prefix};

/// Bucket names that are reserved for routes of the server.
pub const RESERVED_BUCKETS: [&str; 5] = ["v1", "health", "ready", "metrics", "console"];
/// The bucket of `/v1/stream/`. It always exists.
pub const DEFAULT_BUCKET: &str = "default";
/// The first segment of stream names that are reserved for control routes of the protocol.
pub const RESERVED_SEGMENT: &str = "__ds";
/// Separates the name of a stream from the number of an upload. Names of clients have no empty segments, so they cannot
/// contain it.
const COMPANION: &str = "//";
/// The hexadecimal digits of that number.
const UPLOAD_DIGITS: usize = 16;

/// Why a name is invalid. The message states the rule.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum InvalidName {
    /// A bucket name outside `[a-z0-9][a-z0-9_-]{1,63}`.
    #[error("a bucket name is 2 to 64 characters of a-z, 0-9, _ and -, and starts with a letter or digit")]
    Bucket,
    /// A bucket name that is reserved for a route of the server.
    #[error("this bucket name is reserved for the server: choose another")]
    ReservedBucket,
    /// An empty stream name.
    #[error("the stream name is empty: add a name to the path, after the bucket")]
    EmptyStream,
    /// A stream name longer than [`STREAM_NAME_BYTES_MAX`].
    #[error("a stream name is at most {STREAM_NAME_BYTES_MAX} bytes of UTF-8")]
    LongStream,
    /// A control character in a stream name.
    #[error("a stream name must not contain control characters")]
    ControlCharacter,
    /// An empty, `.` or `..` segment in a stream name.
    #[error("a stream name must not contain an empty, `.` or `..` segment")]
    Segment,
    /// A stream name that begins with `__ds/`.
    #[error("stream names under `__ds` are reserved for the protocol's control routes")]
    ReservedStream,
    /// The name of an internal stream.
    #[error("stream names that begin with `~ds/` and end with `/bootstrap` are reserved for the server")]
    InternalStream,
}

/// The name of a bucket: `[a-z0-9][a-z0-9_-]{1,63}` and not reserved.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct BucketName(Arc<str>);

impl BucketName {
    /// Checks `name`.
    ///
    /// # Errors
    /// [`InvalidName::Bucket`] or [`InvalidName::ReservedBucket`].
    pub fn parse(name: &str) -> Result<Self, InvalidName> {
        let word = |b: u8| b.is_ascii_lowercase() || b.is_ascii_digit();
        let bytes = name.as_bytes();
        let valid = (2..=BUCKET_NAME_BYTES_MAX).contains(&bytes.len())
            && word(bytes[0])
            && bytes.iter().all(|b| word(*b) || matches!(b, b'_' | b'-'));
        if RESERVED_BUCKETS.contains(&name) {
            Err(InvalidName::ReservedBucket)
        } else if !valid {
            Err(InvalidName::Bucket)
        } else {
            Ok(BucketName(name.into()))
        }
    }

    /// The bucket behind `/v1/stream/`.
    pub fn default_bucket() -> Self {
        BucketName(DEFAULT_BUCKET.into())
    }

    /// The name as text.
    pub fn as_str(&self) -> &str {
        &self.0
    }
}

/// The name of a stream within its bucket: UTF-8 segments separated by `/`. Internally also the name of a companion,
/// `<stream>//<upload>`, the stream that holds the bytes of a snapshot, that of an internal stream, or that of a
/// soft-deleted stream. Text of a client can name none of these: they come from [`StreamName::companion`], from an
/// [`InternalKind`], and from storage nodes.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct StreamName(Arc<str>);

impl StreamName {
    /// Parses a name that a client sent, after percent-decoding.
    ///
    /// # Errors
    /// The rule that the name breaks.
    pub fn parse(name: &str) -> Result<Self, InvalidName> {
        if is_internal(name) { Err(InvalidName::InternalStream) } else { Self::parse_plain(name) }
    }

    /// Parses a name that was stored or sent by another tier. It may be the name of an internal or a soft-deleted
    /// stream.
    ///
    /// # Errors
    /// The rule that the name breaks.
    pub fn parse_stored(name: &str) -> Result<Self, InvalidName> {
        Self::parse_soft_deleted(name).map_or_else(|| Self::parse_plain(name), Ok)
    }

    fn parse_plain(name: &str) -> Result<Self, InvalidName> {
        if name.is_empty() {
            return Err(InvalidName::EmptyStream);
        }
        if name.len() > STREAM_NAME_BYTES_MAX {
            return Err(InvalidName::LongStream);
        }
        if !is_usual(name) {
            check_segments(name)?;
        }
        Ok(StreamName(name.into()))
    }

    /// Like [`StreamName::parse_stored`], but it may also be the name of a companion.
    ///
    /// # Errors
    /// The rule that the name breaks.
    pub fn parse_any(name: &str) -> Result<Self, InvalidName> {
        if name.len() <= STREAM_NAME_BYTES_MAX && is_usual(name) {
            return Ok(StreamName(name.into()));
        }

        let companion = split_companion(name).and_then(|(owner, upload)| {
            let companion = Self::parse_plain(owner).ok()?.companion(u64::from_str_radix(upload, 16).ok()?);
            (companion.as_str() == name).then_some(companion)
        });
        companion.map_or_else(|| Self::parse_stored(name), Ok)
    }

    /// What its stream is for.
    pub fn kind(&self) -> StreamKind {
        if self.is_soft_deleted() {
            StreamKind::SoftDeleted
        } else if is_internal(&self.0) {
            StreamKind::Internal
        } else if self.is_companion() {
            StreamKind::Companion
        } else {
            StreamKind::Client
        }
    }

    /// The name of the companion of this stream for an upload.
    pub fn companion(&self, upload: u64) -> Self {
        StreamName(format!("{}{COMPANION}{upload:0UPLOAD_DIGITS$x}", self.owner()).into())
    }

    /// Whether this is the name of a companion.
    pub fn is_companion(&self) -> bool {
        split_companion(&self.0).is_some()
    }

    /// Whether this is a companion of a stream with the name that `stream` has or had.
    pub fn is_companion_of(&self, stream: &StreamName) -> bool {
        self.is_companion() && !stream.is_companion() && self.owner() == stream.owner()
    }

    /// The name that clients know: for a companion that of its stream, for a soft-deleted stream the one before its
    /// deletion.
    pub fn owner(&self) -> &str {
        soft_deleted::split(&self.0).or_else(|| split_companion(&self.0)).map_or(&self.0, |(owner, _)| owner)
    }

    /// The name as text.
    pub fn as_str(&self) -> &str {
        &self.0
    }
}

/// Whether a name is valid at first sight: printable ASCII, in segments that do not begin with a dot.
fn is_usual(name: &str) -> bool {
    let bytes = name.as_bytes();
    let begins_segment = |at: usize| at == 0 || bytes[at - 1] == b'/';
    let is_allowed = |(at, byte): (usize, &u8)| match byte {
        b'0'..=b'~' => true,
        b'/' | b'.' => !begins_segment(at),
        _ => (b' '..b'0').contains(byte),
    };

    !begins_segment(bytes.len()) && !name.starts_with(RESERVED_SEGMENT) && bytes.iter().enumerate().all(is_allowed)
}

fn check_segments(name: &str) -> Result<(), InvalidName> {
    if name.chars().any(char::is_control) {
        return Err(InvalidName::ControlCharacter);
    }

    let mut segments = name.split('/');
    if segments.clone().any(|segment| matches!(segment, "" | "." | "..")) {
        return Err(InvalidName::Segment);
    }
    if segments.next() == Some(RESERVED_SEGMENT) { Err(InvalidName::ReservedStream) } else { Ok(()) }
}

/// Splits the name of a companion into stream and upload.
fn split_companion(name: &str) -> Option<(&str, &str)> {
    let (rest, upload) = name.split_at_checked(name.len().checked_sub(UPLOAD_DIGITS)?)?;
    Some((rest.strip_suffix(COMPANION)?, upload))
}

/// Allows lookups in an ordered map by any text, which need not be a valid name.
impl Borrow<str> for StreamName {
    fn borrow(&self) -> &str {
        &self.0
    }
}

impl Borrow<str> for BucketName {
    fn borrow(&self) -> &str {
        &self.0
    }
}

/// A bucket and the name of a stream in it.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct StreamKey {
    /// The bucket.
    pub bucket: BucketName,
    /// The name in the bucket.
    pub name: StreamName,
}

impl StreamKey {
    /// Parses both names, as clients send them.
    ///
    /// # Errors
    /// The rule that a name breaks.
    pub fn parse(bucket: &str, name: &str) -> Result<Self, InvalidName> {
        Ok(StreamKey { bucket: BucketName::parse(bucket)?, name: StreamName::parse(name)? })
    }

    /// Parses both names, as they are stored or sent between tiers. The stream may be an internal one.
    ///
    /// # Errors
    /// The rule that a name breaks.
    pub fn parse_stored(bucket: &str, name: &str) -> Result<Self, InvalidName> {
        Ok(StreamKey { bucket: BucketName::parse(bucket)?, name: StreamName::parse_stored(name)? })
    }

    /// Like [`StreamKey::parse_stored`], but the stream may also be a companion.
    ///
    /// # Errors
    /// The rule that a name breaks.
    pub fn parse_any(bucket: &str, name: &str) -> Result<Self, InvalidName> {
        Ok(StreamKey { bucket: BucketName::parse(bucket)?, name: StreamName::parse_any(name)? })
    }

    /// The key with the name that clients know: see [`StreamName::owner`].
    pub fn owner(&self) -> Self {
        StreamKey { bucket: self.bucket.clone(), name: StreamName(self.name.owner().into()) }
    }

    /// The key of the companion of this stream for an upload.
    pub fn companion(&self, upload: u64) -> Self {
        StreamKey { bucket: self.bucket.clone(), name: self.name.companion(upload) }
    }
}

impl fmt::Display for BucketName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

impl fmt::Display for StreamName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

impl fmt::Display for StreamKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/{}", self.bucket, self.name)
    }
}

impl fmt::Debug for BucketName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:?}", &*self.0)
    }
}

impl fmt::Debug for StreamName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:?}", &*self.0)
    }
}

impl fmt::Debug for StreamKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:?}", self.to_string())
    }
}

#[cfg(test)]
mod tests;
