//! Gives the offsets of a restored stream another incarnation number, so that offsets of lost records address nothing.
//! Must move every offset that a stream has.
//!
//! The number rises, because clients compare offsets. The id of the new cluster chooses it, so that two restores of one backup
//! usually differ. Former offsets up to the restored tail still work, because nearly all readers have lost nothing.

use std::sync::Arc;

use ursula_common::{Former, Offset};

use crate::StreamMetadata;

impl StreamMetadata {
    /// Records the id and the tail that the stream has in the old cluster.
    pub fn record_former(&mut self) {
        let stream = Arc::make_mut(&mut self.stream);
        let earlier = &stream.former()[stream.former().len().saturating_sub(Former::MAX - 1)..];
        let former = earlier.iter().copied().chain([Former { id: stream.id, tail: stream.tail }]).collect();
        stream.set_former(former);
    }

    /// Where [`StreamMetadata::renumber`] moves an offset.
    pub fn renumbered_offset(offset: Offset, random: u64) -> Offset {
        offset.renumbered(Offset::first_of(next_number(offset.number(), random)))
    }

    /// Moves all offsets to a number that `random` chooses. A fork and its source have the same number, and
    /// get the same one.
    pub fn renumber(&mut self, random: u64) {
        let stream = Arc::make_mut(&mut self.stream);
        let first = StreamMetadata::renumbered_offset(stream.tail.first(), random);
        // Clients compare offsets, and might drop records whose offsets are lower than the one that they asked for.
        if first < stream.tail.first() {
            stream.set_former(Box::default());
        }
        let mut offsets = vec![&mut stream.tail];
        offsets.extend(stream.offload.as_mut().map(|offload| &mut offload.end));
        if let Some(rare) = stream.rare.as_deref_mut() {
            offsets.extend(rare.fork.iter_mut().flat_map(|link| [&mut link.anchor, &mut link.at]));
            offsets.extend(rare.forks.values_mut().flat_map(|fork| [&mut fork.anchor, &mut fork.at, &mut fork.from]));
            offsets.extend(rare.snapshots.iter_mut().flat_map(|all| all.offsets_mut()));
            if let Some(retained) = &mut rare.retained {
                retained.renumber(first);
            }
        }
        for offset in offsets {
            *offset = offset.renumbered(first);
        }
    }
}

/// A higher number, unless `number` is the highest. It is random, so that two restores of one backup differ, and leaves half
/// of the higher numbers to later restores.
fn next_number(number: u64, random: u64) -> u64 {
    let highest = Offset::NUMBERS - 1;
    let after = if number < highest { number } else { 0 };
    after + 1 + random % (highest - after).div_ceil(2)
}

#[cfg(test)]
mod tests;
