//! Finds which bytes of streams are needed, by the ids that the log and packs know. Only reads.

use std::collections::BTreeMap;
use std::io;

use ursula_common::{Millis, Offset, StreamId};

use crate::entries::{self, ID};
use crate::stream::Stream;
use crate::streams::damaged;
use crate::{Cursor, SharedMap, State, StreamRange};

/// The offsets from which on the own bytes of a stream are needed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct StreamBounds {
    /// Its end.
    pub tail: Offset,
    /// Readers or forks need the bytes from here on.
    pub floor: Offset,
    /// Packs lack the needed bytes from here on.
    pub offload_start: Offset,
    /// Packs must keep the bytes from here on: the floor in the newest metadata that they have.
    pub packed_floor: Offset,
}

/// The streams of a state at one moment. Reads block, and are fastest with ascending ids.
pub struct StreamsById {
    changed: BTreeMap<StreamId, StreamBounds>,
    removed: SharedMap<StreamId, ()>,
    stored: Option<Box<dyn Cursor>>,
}

impl State {
    /// The streams by their ids. Looks at all changed streams.
    pub fn by_id(&self) -> StreamsById {
        let changed = self.streams.changed.iter().filter_map(|(_, _, slot)| slot.as_ref());
        StreamsById {
            changed: changed.map(|stream| (stream.id, stream.bounds())).collect(),
            removed: self.streams.removed.clone(),
            stored: self.streams.reader.tables().map(|tables| tables.cursor(&[ID], Millis(0))),
        }
    }
}

impl StreamsById {
    /// `None` if the stream does not exist.
    ///
    /// # Errors
    /// If a table cannot be read.
    pub fn get(&mut self, id: StreamId) -> io::Result<Option<StreamBounds>> {
        let changed = self.changed.get(&id).copied();
        let Some(cursor) = self.stored.as_mut().filter(|_| changed.is_none() && self.removed.get(&id).is_none()) else {
            return Ok(changed);
        };
        let key = entries::number_key(ID, id.0);
        cursor.seek(&key)?;
        let found = cursor.entry().filter(|(found, _)| *found == key);
        found.map(|(_, value)| entries::decode_bounds(value).ok_or_else(damaged)).transpose()
    }

    /// The own bytes that readers or forks need and that are not offloaded, by ascending ids. Ends after an error.
    pub fn unoffloaded_ranges(mut self) -> impl Iterator<Item = io::Result<StreamRange>> + Send {
        let mut from = Some(StreamId(0));
        let all = std::iter::from_fn(move || {
            let next = self.next(from.take()?).transpose()?;
            from = next.as_ref().ok().map(|(id, _)| StreamId(id.0 + 1));
            Some(next.map(|(stream, bounds)| StreamRange { stream, start: bounds.offload_start, end: bounds.tail }))
        });
        all.filter(|range| !matches!(range, Ok(range) if range.start == range.end))
    }

    /// The first stream from an id on.
    fn next(&mut self, from: StreamId) -> io::Result<Option<(StreamId, StreamBounds)>> {
        let changed = self.changed.range(from..).next().map(|(id, bounds)| (*id, *bounds));
        Ok(changed.into_iter().chain(self.next_stored(from)?).min_by_key(|(id, _)| *id))
    }

    fn next_stored(&mut self, from: StreamId) -> io::Result<Option<(StreamId, StreamBounds)>> {
        let Some(cursor) = &mut self.stored else { return Ok(None) };
        cursor.seek(&entries::number_key(ID, from.0))?;
        while let Some((key, value)) = cursor.entry() {
            let id = StreamId(entries::split_number(&key[1..]).ok_or_else(damaged)?.0);
            if self.removed.get(&id).is_none() {
                return Ok(Some((id, entries::decode_bounds(value).ok_or_else(damaged)?)));
            }
            cursor.advance()?;
        }
        Ok(None)
    }
}

impl Stream {
    pub(crate) fn bounds(&self) -> StreamBounds {
        let packed_floor = self.retained().map_or(Offset::ZERO, |retained| retained.packed_floor);
        StreamBounds { tail: self.tail, floor: self.floor(), offload_start: self.offload_start(), packed_floor }
    }
}
