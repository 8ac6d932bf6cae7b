//! The encoding of a group's state; `proto/state.proto` and `docs/formats/snapshot.md` describe it.
//!
//! A version byte, then records, each with its length before it: the head, maintenance, packs, every bucket followed by
//! its streams, sessions, sagas, recent removals, the cluster (meta group), an import, and the end. If tables have the
//! streams, a summary of them follows the buckets instead.

mod decode;
mod encode;
mod garbage;
mod maintenance;
mod purge;
mod quota;
mod record;
mod summary;
mod timers;

#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;

use bytes::{Buf, Bytes};
use prost::Message;
use ursula_common::{GroupId, StreamId, StreamKey};

pub(crate) use self::record::Bounds;
use self::record::{Kind, Record};
use crate::stream::Stream;
use crate::{CodecError, PackPlan, State, Tables, View};

/// Persisted: the first byte of every snapshot.
const VERSION: u8 = 1;
/// A chunk ends with the record that reaches this size.
const CHUNK_BYTES: usize = 256 << 10;

impl View<'_> {
    /// The whole state as bytes.
    pub fn encode(&self) -> Vec<u8> {
        self.encode_chunks().collect::<Vec<_>>().concat()
    }

    /// The same bytes in chunks of about 256 KiB, encoded on demand.
    pub fn encode_chunks(&self) -> impl Iterator<Item = Vec<u8>> {
        chunks(encode::records(self))
    }
}

impl State {
    /// The state without its streams, for [`State::decode_onto`] with the same tables.
    ///
    /// # Panics
    /// If tables lack changes.
    pub fn encode_head(&self) -> impl Iterator<Item = Vec<u8>> {
        assert_eq!(self.streams.changed.bytes, 0, "invariant: tables have all streams");
        chunks(encode::head_records(self))
    }

    /// Decodes what [`View::encode`] wrote.
    ///
    /// # Errors
    /// A [`CodecError`] for anything else, also if the end is missing.
    pub fn decode(bytes: Bytes) -> Result<State, CodecError> {
        decode(bytes, |state| state, &mut None)
    }

    /// Decodes what [`State::encode_head`] wrote for these tables, or what [`View::encode`] wrote into empty ones. See
    /// [`State::with_tables`]. Blocks.
    ///
    /// # Errors
    /// A [`CodecError`], or an error of the tables.
    pub fn decode_onto(bytes: Bytes, tables: Arc<dyn Tables>, budget_bytes: usize) -> io::Result<State> {
        let mut failure = None;
        let state = decode(bytes, |state| state.with_tables(tables, budget_bytes), &mut failure);
        failure.map_or(state.map_err(io::Error::other), Err)
    }
}

/// `prepare` gets the empty state. After an error of its tables, that is in `failure`.
fn decode(
    mut bytes: Bytes,
    prepare: impl FnOnce(State) -> State,
    failure: &mut Option<io::Error>,
) -> Result<State, CodecError> {
    match bytes.try_get_u8() {
        Ok(VERSION) => {}
        Ok(other) => return Err(CodecError::UnknownVersion(other)),
        Err(_) => return Err(CodecError::Damaged),
    }
    let Kind::Head(head) = next_record(&mut bytes)? else { return Err(CodecError::Damaged) };
    let mut decoder = decode::Decoder::new(head, prepare)?;
    while failure.is_none() {
        match next_record(&mut bytes)? {
            Kind::End(end) if bytes.is_empty() => return decoder.finish(end),
            kind => decoder.add(kind)?,
        }
        *failure = decoder.spill().err();
    }
    Err(CodecError::Damaged)
}

/// The record of a stream in a table, without its name.
pub(crate) fn encode_stream(stream: &Stream) -> Vec<u8> {
    encode::stream("", stream).encode_to_vec()
}

/// Decodes what [`encode_stream`] wrote.
pub(crate) fn decode_stream(record: &[u8]) -> Option<Stream> {
    decode::stream_in(record::Stream::decode(record).ok()?).ok()
}

fn chunks(mut records: impl Iterator<Item = Kind>) -> impl Iterator<Item = Vec<u8>> {
    let mut chunk = vec![VERSION];
    std::iter::from_fn(move || {
        while chunk.len() < CHUNK_BYTES
            && let Some(kind) = records.next()
        {
            put(&mut chunk, kind);
        }
        (!chunk.is_empty()).then(|| std::mem::take(&mut chunk))
    })
}

/// The metadata of a pack: a snapshot with only those streams that are whole in the pack. It describes them as
/// they are once the pack is committed.
pub(crate) fn encode_pack(state: &State, plan: &PackPlan, omits_buckets: bool) -> Vec<u8> {
    let mut bytes = vec![VERSION];
    encode::pack_records(state, plan, omits_buckets).for_each(|kind| put(&mut bytes, kind));
    bytes
}

/// The metadata of a pack with only these streams.
pub(crate) fn encode_streams(
    group: GroupId,
    data_groups: u32,
    next_stream: StreamId,
    streams: &BTreeMap<&StreamKey, &Stream>,
    unfinished_copy: Option<u64>,
) -> Vec<u8> {
    let mut bytes = vec![VERSION];
    let records = encode::stream_records(group, data_groups, next_stream, streams, unfinished_copy);
    records.for_each(|kind| put(&mut bytes, kind));
    bytes
}

fn put(bytes: &mut Vec<u8>, kind: Kind) {
    let record = Record { kind: Some(kind) };
    bytes.reserve(record.encoded_len() + prost::length_delimiter_len(record.encoded_len()));
    // Encoding into a vector cannot fail.
    let _ = record.encode_length_delimited(bytes);
}

fn next_record(bytes: &mut Bytes) -> Result<Kind, CodecError> {
    Record::decode_length_delimited(bytes)?.kind.ok_or(CodecError::Damaged)
}
