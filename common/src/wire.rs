//! The encoding of ops and outcomes. The same bytes travel on lanes and are stored in the log.
//!
//! Protocol Buffers, declared here with `prost`. Numbers are never reused or changed; `docs/formats/ops.md` lists them,
//! with those that are reserved. `wire/field.rs` converts messages to the types of the vocabulary and back. Decoding checks
//! everything that these types promise.

mod append;
mod bucket;
pub mod cluster;
mod erase;
mod error;
mod field;
pub mod import;
mod op;
pub mod packs;
mod quota;
pub mod reply;
pub mod snapshot;
pub mod timer;

use bytes::Bytes;
use prost::Message;

use crate::limits::{
    APPEND_BYTES_MAX, EXPIRES_AT_BYTES_MAX, PRODUCER_ID_BYTES_MAX, PRODUCER_NUMBER_MAX, RETENTION_BYTES_MAX,
    SNAPSHOTS_MAX, STREAM_SEQ_BYTES_MAX, TTL_SECONDS_MAX,
};
use crate::{AttributePatch, Attributes, Error, Millis, StreamKey, verb};
pub use append::OpDecoder;
pub use bucket::{
    BucketChange, BucketConfig, BucketLimits, BucketSettings, BucketStep, ConfigureBucket, Limit, decode_settings,
    encode_settings,
};
pub use erase::{EraseUnchanged, GarbageStep, Incarnation, MarkErasure, PurgeStep, RequestErasure};
use field::{Field, fields, message};
pub use op::{Kind, Op};
pub use quota::{Allotment, AskAllotment, CollectAllotment, SetAllotment, decode_quota, encode_quota};

/// Encodes an op.
pub fn encode_op(op: &verb::Op) -> Vec<u8> {
    let mut bytes = Vec::with_capacity(append_len(op));
    put_op(op, &mut bytes);
    bytes
}

/// Encodes ops into one buffer, and says where each ends. The buffer of appends has their exact size.
pub fn encode_ops(ops: &[&verb::Op]) -> (Vec<u8>, Vec<usize>) {
    let mut bytes = Vec::with_capacity(ops.iter().copied().map(append_len).sum());
    let mut ends = Vec::with_capacity(ops.len());

    for op in ops {
        put_op(op, &mut bytes);
        ends.push(bytes.len());
    }
    (bytes, ends)
}

fn put_op(op: &verb::Op, bytes: &mut Vec<u8>) {
    if let verb::Op::Append(append) = op {
        return append::put(append, bytes);
    }

    let op = Op::from(op.clone());
    bytes.reserve(op.encoded_len());
    op.encode_raw(bytes);
}

/// The length of the encoding of an append. Zero for other ops, whose length is known only after a conversion.
fn append_len(op: &verb::Op) -> usize {
    if let verb::Op::Append(append) = op { append::op_len(append) } else { 0 }
}

/// Decodes an op. Its body is a slice of `bytes`, not a copy.
///
/// # Errors
/// [`Error::Malformed`] for anything that [`encode_op`] does not write.
pub fn decode_op(bytes: Bytes) -> Result<verb::Op, Error> {
    Op::decode(bytes).map_err(|_| Error::Malformed)?.try_into()
}

/// The number of an [`verb::Ack`]. Stored and sent: a number is never reused or changed.
pub fn encode_ack(ack: verb::Ack) -> u32 {
    match ack {
        verb::Ack::Quorum => 0,
        verb::Ack::Offloaded => 1,
    }
}

/// The [`verb::Ack`] with this number.
///
/// # Errors
/// [`Error::Malformed`] for an unknown number, because this version could not keep the promise.
pub fn decode_ack(number: u32) -> Result<verb::Ack, Error> {
    match number {
        0 => Ok(verb::Ack::Quorum),
        1 => Ok(verb::Ack::Offloaded),
        _ => Err(Error::Malformed),
    }
}

/// A message without fields.
#[derive(Clone, PartialEq, Message)]
pub struct Empty {}

/// The key of a stream.
#[derive(Clone, PartialEq, Message)]
pub struct Key {
    /// The name of the bucket.
    #[prost(string, tag = 1)]
    pub bucket: String,
    /// The name of the stream.
    #[prost(string, tag = 2)]
    pub name: String,
}

/// The key of a stream or a companion, encoded like [`Key`].
#[derive(Clone, PartialEq, Message)]
pub struct AnyKey {
    /// The name of the bucket.
    #[prost(string, tag = 1)]
    pub bucket: String,
    /// The name of the stream or companion.
    #[prost(string, tag = 2)]
    pub name: String,
}

/// `ttl_seconds`, both of `expires_at` and `expires_at_ms`, or `no_default`.
/// A stream that lives for ever has no such message.
#[derive(Clone, PartialEq, Message)]
pub struct Lifetime {
    /// Sliding.
    #[prost(uint64, optional, tag = 1)]
    pub ttl_seconds: Option<u64>,
    /// Absolute, as the client wrote it.
    #[prost(string, optional, tag = 2)]
    pub expires_at: Option<String>,
    /// Absolute, in milliseconds since the Unix epoch.
    #[prost(uint64, tag = 3)]
    pub expires_at_ms: u64,
    /// See [`verb::Lifetime::NoDefault`].
    #[prost(bool, tag = 4)]
    pub no_default: bool,
}

message! {
    #[derive(Copy)]
    Retention = verb::Retention {
        max_age: Option<u64> = 1 (uint64, optional),
        max_bytes: Option<u64> = 2 (uint64, optional),
        snapshot: bool = 3 (bool),
        max_snapshots: Option<u32> = 4 (uint32, optional),
    } if |retention| {
        retention.max_age.is_none_or(|seconds| (1..=TTL_SECONDS_MAX).contains(&seconds))
            && retention.max_bytes.is_none_or(|bytes| (1..=RETENTION_BYTES_MAX).contains(&bytes))
            && retention.max_snapshots.is_none_or(|snapshots| (1..=SNAPSHOTS_MAX).contains(&snapshots))
    }
}

message! {
    Create = verb::Create {
        key: AnyKey = 1 (message, required),
        content_type: Option<String> = 2 (string, optional),
        lifetime: Option<Lifetime> = 3 (message, optional),
        closed: bool = 4 (bool),
        body: Bytes = 5 (bytes = "bytes"),
        fork: Option<ForkFrom> = 6 (message, optional),
        numbered: bool = 7 (bool),
        retention: Option<Retention> = 8 (message, optional),
        attributes: Option<String> = 9 (string, optional),
        trimmed_bytes: u64 = 10 (uint64),
    } if |create| {
        let may_be_trimmed = create.body.is_empty() && create.fork.is_none() && !create.key.name.is_companion();
        create.body.len() <= APPEND_BYTES_MAX
            && !(create.fork.is_some() && create.key.name.is_companion())
            && (create.trimmed_bytes == 0 || may_be_trimmed)
    }
}

message! {
    PatchAttributes = verb::PatchAttributes {
        key: Key = 1 (message, required),
        patch: String = 2 (string),
        expected_tag: Option<u64> = 3 (fixed64, optional),
    }
}

message! {
    Append = verb::Append {
        key: AnyKey = 1 (message, required),
        content_type: Option<String> = 2 (string, optional),
        body: Bytes = 3 (bytes = "bytes"),
        close: bool = 4 (bool),
        producer: Option<Producer> = 5 (message, optional),
        stream_seq: Option<String> = 6 (string, optional),
        expected_offset: Option<u64> = 7 (uint64, optional),
        expected_check: u64 = 8 (uint64),
    } if is_valid_append
}

message! {
    Producer = verb::Producer {
        id: String = 1 (string),
        epoch: u64 = 2 (uint64),
        seq: u64 = 3 (uint64),
    } if is_valid_producer
}

fn is_valid_append(append: &verb::Append) -> bool {
    (append.close || !append.body.is_empty())
        && append.body.len() <= APPEND_BYTES_MAX
        && append.stream_seq.as_ref().is_none_or(|seq| seq.len() <= STREAM_SEQ_BYTES_MAX)
}

fn is_valid_producer(producer: &verb::Producer) -> bool {
    (1..=PRODUCER_ID_BYTES_MAX).contains(&producer.id.len()) && producer.epoch.max(producer.seq) <= PRODUCER_NUMBER_MAX
}

message! {
    Trim = verb::Trim {
        key: Key = 1 (message, required),
        to: u64 = 2 (uint64),
        cut: Option<ForkCut> = 3 (message, optional),
    }
}

message! {
    ForkFrom = verb::ForkFrom {
        source: Key = 1 (message, required),
        offset: Option<u64> = 2 (uint64, optional),
        sub_offset: u64 = 3 (uint64),
    }
}

message! {
    ForkRef = verb::ForkRef {
        source: Key = 1 (message, required),
        fork: Key = 2 (message, required),
        fork_id: u64 = 3 (uint64),
    }
}

message! {
    AcquireFork = verb::AcquireFork {
        fork_ref: ForkRef = 1 (message, required),
        offset: Option<u64> = 2 (uint64, optional),
        sub_offset: u64 = 3 (uint64),
        content_type: Option<String> = 4 (string, optional),
        cut: Option<ForkCut> = 5 (message, optional),
    }
}

message! {
    ForkCut = verb::ForkCut {
        stream: u64 = 1 (uint64),
        at: u64 = 2 (uint64),
    }
}

message! {
    SagaStep = verb::SagaStep {
        saga: u64 = 1 (uint64),
        message: u32 = 2 (uint32),
        outcome: reply::Outcome = 3 (message, required),
    }
}

fields! {
    StreamKey as Key: |key| Key { bucket: key.bucket.to_string(), name: key.name.to_string() },
        |key| StreamKey::parse_stored(&key.bucket, &key.name).ok();
    StreamKey as AnyKey: |key| AnyKey { bucket: key.bucket.to_string(), name: key.name.to_string() },
        |key| StreamKey::parse_any(&key.bucket, &key.name).ok();
    Attributes as String: |attributes| attributes.as_str().to_owned(), |text| Attributes::from_stored(&text).ok();
    AttributePatch as String: |patch| patch.as_str().to_owned(), |text| AttributePatch::parse(text.as_bytes()).ok();
    verb::Ack as u32: encode_ack, |number| decode_ack(number).ok();
    verb::Lifetime as Option<Lifetime>: lifetime_into_wire, lifetime_from_wire;
    verb::Retention as Option<Retention>: |retention| (retention != verb::Retention::default()).then(|| retention.into()),
        |retention| retention.map_or(Some(verb::Retention::default()), |retention| retention.try_into().ok());
}

fn lifetime_into_wire(lifetime: verb::Lifetime) -> Option<Lifetime> {
    match lifetime {
        verb::Lifetime::Forever => None,
        verb::Lifetime::NoDefault => Some(Lifetime { no_default: true, ..Lifetime::default() }),
        verb::Lifetime::Ttl(seconds) => Some(Lifetime { ttl_seconds: Some(seconds), ..Lifetime::default() }),
        verb::Lifetime::ExpiresAt { text, at } => {
            Some(Lifetime { expires_at: Some(text.to_string()), expires_at_ms: at.0, ..Lifetime::default() })
        }
    }
}

fn lifetime_from_wire(lifetime: Option<Lifetime>) -> Option<verb::Lifetime> {
    let Some(lifetime) = lifetime else { return Some(verb::Lifetime::Forever) };
    match (lifetime.ttl_seconds, lifetime.expires_at) {
        (None, None) if lifetime.no_default => Some(verb::Lifetime::NoDefault),
        (Some(seconds), None) if seconds <= TTL_SECONDS_MAX => Some(verb::Lifetime::Ttl(seconds)),
        (None, Some(text)) if text.len() <= EXPIRES_AT_BYTES_MAX => {
            Some(verb::Lifetime::ExpiresAt { text: text.into(), at: Millis(lifetime.expires_at_ms) })
        }
        _ => None,
    }
}

impl From<StreamKey> for Key {
    fn from(key: StreamKey) -> Key {
        key.into_wire()
    }
}

impl TryFrom<Key> for StreamKey {
    type Error = Error;

    fn try_from(key: Key) -> Result<StreamKey, Error> {
        Field::from_wire(key)
    }
}

#[cfg(test)]
mod tests;
