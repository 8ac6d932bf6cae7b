//! Converts the messages about packs, and those that import the streams of another cluster.

use super::field::{Field, messages};
use super::{CommitPack, ConfirmDeleted};
use crate::limits::{MERGED_OBJECTS_MAX, PACK_STREAMS_MAX};
use crate::packs::PackRef;
use crate::verb::{self, PackedStream};
use crate::{Error, Offset, StreamId};

messages! {
    Pack = PackRef { first, last, nonce, bytes, hash } if |pack| pack.first > 0 && pack.first <= pack.last;

    MergePacks = verb::MergePacks { replaced, object }
        if |merge| (1..=MERGED_OBJECTS_MAX).contains(&merge.replaced.len());

    ImportRun = verb::ImportRun { import, attempt };
    ImportStatus = verb::ImportStatus { run, is_ended, streams, next_stream };

    Import = verb::Import { run, packs, records };

    EndImport = verb::EndImport { run, streams, next_stream };
}

impl TryFrom<ConfirmDeleted> for Vec<PackRef> {
    type Error = Error;

    fn try_from(deleted: ConfirmDeleted) -> Result<Vec<PackRef>, Error> {
        let is_valid = (1..=MERGED_OBJECTS_MAX).contains(&deleted.packs.len());
        if is_valid { Field::from_wire(deleted.packs) } else { Err(Error::Malformed) }
    }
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
