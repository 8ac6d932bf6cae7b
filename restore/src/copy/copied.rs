//! What the new packs have of each stream, by its address in the old cluster. In temporary files.

use std::io;
use std::ops::Range;

use ursula_common::{GroupId, Offset, PackSet};
use ursula_stream_core::FOOTPRINT_RANGES_MAX;

use crate::temporary::scratch::StreamAddress;
use crate::temporary::stream_map::StreamMap;

/// The numbers of a [`Copied`] before its footprint, which has one for each range.
const FIELDS: usize = 4;
const NUMBERS: usize = FIELDS + FOOTPRINT_RANGES_MAX;

/// The progress of all streams.
#[derive(Debug, Default)]
pub(crate) struct CopiedStreams(StreamMap<NUMBERS>);

/// How far a stream has come. Offsets are those of the new cluster.
#[derive(Debug, Clone)]
pub(crate) struct Copied {
    /// Its new group.
    pub(crate) group: GroupId,
    /// From the first needed byte when its copy began, to the end of its records in packs and in waiting rows.
    pub(crate) offsets: Range<Offset>,
    /// Its newest pack; 0 if no pack has the bytes before its next row.
    pub(crate) pack: u64,
    /// The packs with its rows.
    pub(crate) footprint: PackSet,
}

impl CopiedStreams {
    pub(crate) fn get(&self, old: StreamAddress) -> io::Result<Option<Copied>> {
        Ok(self.0.get(old)?.map(Copied::decode))
    }

    pub(crate) fn put(&self, old: StreamAddress, copied: &Copied) -> io::Result<()> {
        self.0.put(old, copied.encode())
    }

    /// Notes that a pack of a group has a row of a stream.
    pub(crate) fn add_row(
        &self,
        old: StreamAddress,
        (group, pack): (GroupId, u64),
        row: Range<Offset>,
    ) -> io::Result<()> {
        let earlier = self.get(old)?;
        let start = earlier.as_ref().map_or(row.start, |earlier| earlier.offsets.start);

        let footprint = earlier.map(|earlier| earlier.footprint).unwrap_or_default();
        let footprint = footprint.union(&PackSet::of(pack..=pack)).limited(FOOTPRINT_RANGES_MAX);
        self.put(old, &Copied { group, offsets: start..row.end, pack, footprint })
    }

    pub(crate) fn all(&self) -> impl Iterator<Item = io::Result<(StreamAddress, Copied)>> + use<> {
        self.0.scan(None).map(|entry| entry.map(|(old, numbers)| (old, Copied::decode(numbers))))
    }
}

impl Copied {
    /// A stream of which nothing is copied yet.
    pub(crate) fn before(group: GroupId, start: Offset) -> Copied {
        Copied { group, offsets: start..start, pack: 0, footprint: PackSet::default() }
    }

    /// A new cluster has far fewer than 2^32 packs.
    fn encode(&self) -> [u64; NUMBERS] {
        let mut numbers = [0; NUMBERS];
        numbers[..FIELDS].copy_from_slice(&[self.group.0.into(), self.offsets.start.0, self.offsets.end.0, self.pack]);

        for (number, range) in numbers[FIELDS..].iter_mut().zip(self.footprint.ranges()) {
            *number = range.start() << 32 | range.end();
        }
        numbers
    }

    fn decode(numbers: [u64; NUMBERS]) -> Copied {
        let [group, start, end, pack, ranges @ ..] = numbers;
        let ranges = ranges.into_iter().take_while(|number| *number > 0);
        let footprint = ranges.map(|number| number >> 32..=number & u64::from(u32::MAX)).collect();

        Copied { group: GroupId(group as u32), offsets: Offset(start)..Offset(end), pack, footprint }
    }
}
