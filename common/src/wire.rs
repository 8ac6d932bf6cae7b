//! The encoding of ops and outcomes. The same bytes travel on lanes and are stored in the log.
//!
//! The messages are generated from `proto/ops.proto` and the files that it imports. This module converts them to the
//! types of the vocabulary and back. Decoding checks everything that these types promise.

mod append;
mod bucket;
pub mod cluster;
pub mod direct;
mod erase;
mod error;
mod field;
mod ops;
mod packs;
mod quota;
pub mod reply;
mod snapshot;
pub mod timer;

#[allow(missing_docs, clippy::all)]
mod schema {
    include!(concat!(env!("OUT_DIR"), "/ursula.ops.v1.rs"));
}

use bytes::Bytes;
use prost::Message;

use crate::limits::{
    APPEND_BYTES_MAX, EXPIRES_AT_BYTES_MAX, PRODUCER_ID_BYTES_MAX, PRODUCER_NUMBER_MAX, RETENTION_BYTES_MAX,
    SNAPSHOTS_MAX, STREAM_SEQ_BYTES_MAX, TTL_SECONDS_MAX,
};
use crate::{AttributePatch, Attributes, Error, Millis, RecordEnd, StreamKey, verb};
pub use append::OpDecoder;
pub use bucket::{decode_settings, encode_settings};
use field::{Field, fields, messages};
pub use quota::{decode_quota, encode_quota};
pub use schema::*;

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

messages! {
    Retention = verb::Retention { max_age, max_bytes, snapshot, max_snapshots } if is_valid_retention;

    Create = verb::Create {
        key, content_type, lifetime, closed, body, fork, numbered, retention, attributes, trimmed_bytes
    } if |create| {
        let may_be_trimmed = create.body.is_empty() && create.fork.is_none() && !create.key.name.is_companion();
        create.body.len() <= APPEND_BYTES_MAX
            && !(create.fork.is_some() && create.key.name.is_companion())
            && (create.trimmed_bytes == 0 || may_be_trimmed)
    };

    PatchAttributes = verb::PatchAttributes { key, patch, expected_tag };

    Append = verb::Append { key, content_type, body, close, producer, stream_seq, expected_offset, expected_check }
        if is_valid_append;

    Producer = verb::Producer { id, epoch, seq } if is_valid_producer;

    Trim = verb::Trim { key, to, cut };

    ChangeRetention = verb::ChangeRetention { stream, change, boundaries } if |op| op.stream.key.name.kind().is_visible();

    RetentionChange = verb::RetentionChange { lifetime, max_age, max_bytes } if |change| {
        is_valid_retention(&change.applied_to(verb::Retention::default())) && change.lifetime != verb::Lifetime::Ttl(0)
    };

    Boundary = RecordEnd { end, time };

    ForkFrom = verb::ForkFrom { source, offset, sub_offset };

    ForkRef = verb::ForkRef { source, fork, fork_id };

    AcquireFork = verb::AcquireFork { fork_ref, offset, sub_offset, content_type, cut };

    ForkCut = verb::ForkCut { stream, at };

    SagaStep = verb::SagaStep { saga, message, outcome };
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

fn is_valid_retention(retention: &verb::Retention) -> bool {
    retention.max_age.is_none_or(|seconds| (1..=TTL_SECONDS_MAX).contains(&seconds))
        && retention.max_bytes.is_none_or(|bytes| (1..=RETENTION_BYTES_MAX).contains(&bytes))
        && retention.max_snapshots.is_none_or(|snapshots| (1..=SNAPSHOTS_MAX).contains(&snapshots))
}

fn is_valid_append(append: &verb::Append) -> bool {
    (append.close || !append.body.is_empty())
        && append.body.len() <= APPEND_BYTES_MAX
        && append.stream_seq.as_ref().is_none_or(|seq| seq.len() <= STREAM_SEQ_BYTES_MAX)
}

fn is_valid_producer(producer: &verb::Producer) -> bool {
    (1..=PRODUCER_ID_BYTES_MAX).contains(&producer.id.len()) && producer.epoch.max(producer.seq) <= PRODUCER_NUMBER_MAX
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
