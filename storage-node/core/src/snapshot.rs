//! The encoding of a group's state; `docs/formats/snapshot.md` describes it. The meaning of a field number must
//! never change.
//!
//! A version byte, then records, each with its length before it: the head, packs, every bucket followed by its
//! streams, sessions, sagas, recent removals, the cluster (meta group), an import, and the end.

mod decode;
mod encode;
mod purge;
mod quota;
mod record;

#[cfg(test)]
mod tests;

use std::collections::BTreeMap;

use bytes::{Buf, Bytes};
use prost::Message;
use ursula_common::{GroupId, Millis, StreamId, StreamKey};

use self::record::{Kind, Record};
use crate::keep::KeptIndex;
use crate::stream::{ContentTypes, Stream};
use crate::{CodecError, PackPlan, State};

/// Persisted: the first byte of every snapshot.
const VERSION: u8 = 1;
/// A chunk ends with the record that reaches this size.
const CHUNK_BYTES: usize = 256 << 10;

/// The state at one moment, to be encoded on another thread while the original goes on.
#[derive(Debug)]
pub struct Frozen(State);

impl Frozen {
    /// The chunks that [`State::encode_chunks`] would have returned at that moment.
    pub fn encode_chunks(&self) -> impl Iterator<Item = Vec<u8>> {
        self.0.encode_chunks()
    }
}

impl State {
    /// A copy of the current state. It takes a small part of the time that encoding takes, because streams are
    /// shared until they change.
    pub fn freeze(&self) -> Frozen {
        Frozen(State {
            group: self.group,
            data_groups: self.data_groups,
            now: self.now,
            last_stamp: self.last_stamp,
            next_stream: self.next_stream,
            first_stream: self.first_stream,
            stream_count: self.stream_count,
            buckets: self.buckets.clone(),
            dropped_buckets: self.dropped_buckets.clone(),
            released_forks: self.released_forks.clone(),
            sessions: self.sessions.clone(),
            sagas: self.sagas.clone(),
            cluster: self.cluster.clone(),
            packs: self.packs.as_ref().map(|packs| Box::new(packs.without_streams())),
            import: self.import.clone(),
            eviction: self.eviction,
            counting: self.counting,
            bucket_settings_enabled: self.bucket_settings_enabled,
            max_snapshots_enabled: self.max_snapshots_enabled,
            writes_stopped: self.writes_stopped,
            purges: self.purges,
            purge: self.purge,
            // Decoders derive these from the streams.
            deadlines: BTreeMap::new(),
            kept: KeptIndex::default(),
            content_types: ContentTypes::default(),
        })
    }

    /// The whole state as bytes.
    pub fn encode(&self) -> Vec<u8> {
        self.encode_chunks().collect::<Vec<_>>().concat()
    }

    /// The same bytes in chunks of about 256 KiB, encoded on demand.
    pub fn encode_chunks(&self) -> impl Iterator<Item = Vec<u8>> {
        let mut records = encode::records(self).peekable();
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

    /// Decodes what [`State::encode`] wrote.
    ///
    /// # Errors
    /// A [`CodecError`] for anything else, also if the end is missing.
    pub fn decode(mut bytes: Bytes) -> Result<State, CodecError> {
        match bytes.try_get_u8() {
            Ok(VERSION) => {}
            Ok(other) => return Err(CodecError::UnknownVersion(other)),
            Err(_) => return Err(CodecError::Damaged),
        }
        let Kind::Head(head) = next_record(&mut bytes)? else { return Err(CodecError::Damaged) };
        let mut decoder = decode::Decoder::new(head)?;
        loop {
            match next_record(&mut bytes)? {
                Kind::End(end) if bytes.is_empty() => return decoder.finish(end),
                kind => decoder.add(kind)?,
            }
        }
    }
}

/// The time of the last command in a snapshot, from its first part. No record of the group was committed later.
pub fn snapshot_time(first: &[u8]) -> Option<Millis> {
    let record = Record::decode_length_delimited(first.strip_prefix(&[VERSION])?).ok()?;
    match record.kind? {
        Kind::Head(head) => Some(Millis(head.now)),
        _ => None,
    }
}

/// The metadata of a pack: a snapshot with only those streams that are whole in the pack. It describes them as
/// they are once the pack is committed.
pub(crate) fn encode_pack(state: &State, plan: &PackPlan) -> Vec<u8> {
    let mut bytes = vec![VERSION];
    encode::pack_records(state, plan).for_each(|kind| put(&mut bytes, kind));
    bytes
}

/// The metadata of a pack with only these streams.
pub(crate) fn encode_streams(
    group: GroupId,
    data_groups: u32,
    next_stream: StreamId,
    streams: &BTreeMap<&StreamKey, &Stream>,
) -> Vec<u8> {
    let mut bytes = vec![VERSION];
    encode::stream_records(group, data_groups, next_stream, streams).for_each(|kind| put(&mut bytes, kind));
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
