//! The messages about packs.

use prost::Message;

use super::field::{Field, message};
use crate::limits::{MERGED_OBJECTS_MAX, PACK_STREAMS_MAX};
use crate::packs::PackRef;
use crate::verb::{self, PackedStream};
use crate::{Error, Offset, StreamId};

message! {
    Pack = PackRef {
        first: u64 = 1 (uint64),
        last: u64 = 2 (uint64),
        nonce: u64 = 3 (fixed64),
        bytes: u64 = 4 (uint64),
        hash: Vec<u8> = 5 (bytes = "vec"),
    } if |pack| pack.first > 0 && pack.first <= pack.last
}

message! {
    MergePacks = verb::MergePacks {
        replaced: Vec<Pack> = 1 (message, repeated),
        object: Pack = 2 (message, required),
    } if |merge| (1..=MERGED_OBJECTS_MAX).contains(&merge.replaced.len())
}

/// The message for [`verb::Op::ConfirmDeleted`].
#[derive(Clone, PartialEq, Message)]
pub struct ConfirmDeleted {
    /// The deleted objects.
    #[prost(message, repeated, tag = 1)]
    pub packs: Vec<Pack>,
}

impl TryFrom<ConfirmDeleted> for Vec<PackRef> {
    type Error = Error;

    fn try_from(deleted: ConfirmDeleted) -> Result<Vec<PackRef>, Error> {
        let is_valid = (1..=MERGED_OBJECTS_MAX).contains(&deleted.packs.len());
        if is_valid { Field::from_wire(deleted.packs) } else { Err(Error::Malformed) }
    }
}

/// The message for [`verb::CommitPack`]. A pack can have very many streams, so each field of [`PackedStream`] is a list
/// with one value for each stream. Tickets and stream ids are differences to the previous ones.
#[derive(Clone, PartialEq, Message)]
pub struct CommitPack {
    /// The object.
    #[prost(message, required, tag = 1)]
    pub pack: Pack,
    /// See [`verb::CommitPack::as_of`].
    #[prost(uint64, tag = 2)]
    pub as_of: u64,
    /// Differences, never 0.
    #[prost(uint64, repeated, tag = 3)]
    pub tickets: Vec<u64>,
    /// Differences.
    #[prost(sint64, repeated, tag = 4)]
    pub streams: Vec<i64>,
    /// See [`PackedStream::bytes`].
    #[prost(uint64, repeated, tag = 5)]
    pub bytes: Vec<u64>,
    /// Absent if all are 0.
    #[prost(uint64, repeated, tag = 6)]
    pub skipped: Vec<u64>,
    /// Absent if all are 0.
    #[prost(uint64, repeated, tag = 7)]
    pub floors: Vec<u64>,
    /// Absent if all are false.
    #[prost(bool, repeated, tag = 8)]
    pub named: Vec<bool>,
}

impl From<verb::CommitPack> for CommitPack {
    fn from(commit: verb::CommitPack) -> CommitPack {
        let (mut ticket, mut stream) = (0, 0);
        let list = &commit.streams;
        CommitPack {
            pack: commit.pack.into_wire(),
            as_of: commit.as_of,
            tickets: list
                .iter()
                .map(|packed| packed.ticket.wrapping_sub(std::mem::replace(&mut ticket, packed.ticket)))
                .collect(),
            streams: list
                .iter()
                .map(|packed| {
                    packed.stream.0.wrapping_sub(std::mem::replace(&mut stream, packed.stream.0)).cast_signed()
                })
                .collect(),
            bytes: list.iter().map(|packed| packed.bytes).collect(),
            skipped: unless_none(list.iter().map(|packed| packed.skipped)),
            floors: unless_none(list.iter().map(|packed| packed.floor.0)),
            named: unless_none(list.iter().map(|packed| packed.named)),
        }
    }
}

/// Omits a list that only has default values.
fn unless_none<T: Default + PartialEq>(list: impl Iterator<Item = T> + Clone) -> Vec<T> {
    if list.clone().all(|one| one == T::default()) { Vec::new() } else { list.collect() }
}

impl TryFrom<CommitPack> for verb::CommitPack {
    type Error = Error;

    fn try_from(commit: CommitPack) -> Result<verb::CommitPack, Error> {
        let CommitPack { pack, as_of, tickets, streams, bytes, mut skipped, mut floors, mut named } = commit;
        let count = tickets.len();
        for list in [&mut skipped, &mut floors] {
            if list.is_empty() {
                *list = vec![0; count.min(PACK_STREAMS_MAX)];
            }
        }
        if named.is_empty() {
            named = vec![false; count.min(PACK_STREAMS_MAX)];
        }
        let counts = [streams.len(), bytes.len(), skipped.len(), floors.len(), named.len()];
        if count > PACK_STREAMS_MAX || counts != [count; 5] || floors.iter().any(|floor| *floor > Offset::MAX.0) {
            return Err(Error::Malformed);
        }
        let (mut ticket, mut stream) = (0u64, 0u64);
        let packed = |place: usize| {
            let (waited, skipped, bytes, named) = (tickets[place], skipped[place], bytes[place], named[place]);
            ticket = ticket.checked_add(waited).filter(|_| waited > 0).ok_or(Error::Malformed)?;
            stream = stream.wrapping_add_signed(streams[place]);
            Ok(PackedStream { ticket, stream: StreamId(stream), skipped, bytes, floor: Offset(floors[place]), named })
        };
        let streams = (0..count).map(packed).collect::<Result<_, Error>>()?;
        Ok(verb::CommitPack { pack: Field::from_wire(pack)?, as_of, streams })
    }
}
