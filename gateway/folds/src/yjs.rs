//! Built-in fold of Yjs documents: joins all updates of a document into one, as `Y.encodeStateAsUpdate` does.
//!
//! The order of the characters is not computed: readers do that. So an update costs the same in a document of any size, and
//! an update that depends on a missing one is kept until the missing one arrives. The crate `yrs` computes the order, and panics
//! on some invalid updates, which would end a gateway.

mod item;
mod ranges;
mod wire;

use std::cmp::Reverse;
use std::collections::BTreeMap;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use ursula_common::json::{Pointer, type_of, wtf8};

use crate::builtin::Reduce;
use crate::cached::CachedMap;
use item::Item;
use ranges::{Deletes, Ranges};
use wire::{Invalid, NUMBER_MAX, Reader, put_number};

/// A document, which is all of its updates in one.
pub(crate) struct Document {
    /// Where an event has the update, in base64.
    update: Pointer,
    /// In the order in which Yjs writes them.
    clients: CachedMap<Reverse<u64>, Client>,
    deletes: Deletes,
    /// The clocks of each client that were inserted or deleted since the last compaction.
    changed: BTreeMap<u64, Ranges>,
    /// An upper bound of the size.
    bytes: usize,
    /// The size after the last compaction.
    compacted: usize,
}

/// The insertions of one client.
#[derive(Default)]
struct Client {
    /// By their clocks. They do not overlap.
    items: CachedMap<u64, Item>,
    /// The clocks of all items.
    known: Ranges,
}

/// What updates may add to a document before it is compacted, beside its own size.
const COMPACTED_BYTES: usize = 1 << 20;

impl Document {
    pub(crate) fn new(update: Pointer) -> Document {
        let (clients, deletes) = (CachedMap::default(), Deletes::default());
        Document { update, clients, deletes, changed: BTreeMap::new(), bytes: 2, compacted: 2 }
    }

    /// Adds an update of version 1. An error changes nothing.
    fn apply(&mut self, update: &[u8]) -> Result<(), Invalid> {
        let mut reader = Reader::new(update);
        let mut items = Vec::new();
        for _ in 0..reader.number()? {
            let count = reader.number()?;
            let (client, mut clock) = (reader.number()?, reader.number()?);
            for _ in 0..count {
                let item = Item::read(&mut reader)?;
                let next = Some(clock + item.len()).filter(|next| *next <= NUMBER_MAX).ok_or(Invalid)?;
                if !item.is_skip() && next > clock {
                    items.push((client, clock, item));
                }
                clock = next;
            }
        }
        let deletes = Deletes::read(&mut reader)?;
        reader.end()?;
        for (client, clock, item) in items {
            self.changed.entry(client).or_default().add(clock, clock + item.len());
            self.clients.get_or_default(Reverse(client)).add((client, clock), item);
        }
        for (client, start, end) in deletes {
            self.changed.entry(client).or_default().add(start, end);
            self.deletes.add(client, start, end);
        }
        self.bytes += update.len();
        if self.bytes > 2 * self.compacted + COMPACTED_BYTES {
            self.tidy();
        }
        Ok(())
    }

    /// Drops deleted content, joins items, and makes `bytes` exact. Returns the document as one update.
    fn tidy(&mut self) -> Vec<u8> {
        for (id, changed) in std::mem::take(&mut self.changed) {
            if let Some(client) = self.clients.get_mut(&Reverse(id)) {
                client.compact(id, &changed, self.deletes.of(id));
            }
        }
        let update = self.encode();
        (self.compacted, self.bytes) = (update.len(), update.len());
        update
    }

    /// One update with the whole document.
    fn encode(&mut self) -> Vec<u8> {
        let mut out = Vec::with_capacity(self.bytes);
        put_number(self.clients.len() as u64, &mut out);
        self.clients.write(&mut out, |Reverse(client), Client { items, known }, out| {
            let first = items.keys().next().copied().unwrap_or_default();
            for number in [(items.len() + known.gaps()) as u64, *client, first] {
                put_number(number, out);
            }
            items.write(out, |clock, item, out| {
                if let Some(gap) = known.gap_before(*clock) {
                    Item::skip(gap).write(out);
                }
                item.write(out);
            });
        });
        self.deletes.write(&mut out);
        out
    }
}

impl Reduce for Document {
    fn add(&mut self, event: &str) -> Result<(), String> {
        // Other messages have the presence of editors.
        let Some(value) = self.update.find(event).filter(|value| *value != "null") else { return Ok(()) };
        let text = wtf8(value).ok_or_else(|| format!("the update is {}, not a string", type_of(value)))?;
        let update = STANDARD.decode(&*text).map_err(|error| format!("the update is not in base64: {error}"))?;
        self.add_binary(&update)
    }

    fn add_binary(&mut self, update: &[u8]) -> Result<(), String> {
        self.apply(update).map_err(|Invalid| "the update is not an update of Yjs in version 1".to_owned())
    }

    fn save(&mut self) -> Vec<u8> {
        self.tidy()
    }

    fn load(&mut self, state: &[u8]) -> Result<(), String> {
        // A saved state is compact.
        let mut loaded = Document { bytes: 0, compacted: state.len(), ..Document::new(self.update.clone()) };
        loaded.apply(state).map_err(|Invalid| "it is not an update of Yjs in version 1".to_owned())?;
        *self = loaded;
        Ok(())
    }

    fn bytes(&self) -> usize {
        self.bytes
    }

    fn overhead(&self) -> usize {
        // Trees are half full, and the first node of each has room for eleven items.
        let items: usize = self.clients.values().map(|client| 2 * client.items.len() + 11).sum();
        items * size_of::<(u64, Item)>() + self.deletes.memory()
    }

    /// Does nothing after few updates. Otherwise each update of a document at the limit would cost as much as all of it.
    fn compact(&mut self) {
        if self.bytes - self.compacted > self.compacted / 1024 {
            self.tidy();
        }
    }
}

impl Client {
    /// Adds what is new of an item.
    fn add(&mut self, id: (u64, u64), item: Item) {
        let (clock, end) = (id.1, id.1 + item.len());
        if let Some((&start, _)) = self.items.last_key_value().filter(|(start, last)| **start + last.len() == clock)
            && let Some(last) = self.items.get_mut(&start)
        {
            // The usual case: a client continues.
            if let Some(item) = last.join((id.0, start), item) {
                self.items.insert(clock, item);
            }
        } else {
            let (changes, mut is_known) = self.known.changes(clock, end);
            for (clock, part) in item.cut(id, &changes) {
                if !is_known {
                    self.items.insert(clock, part);
                }
                is_known = !is_known;
            }
        }
        self.known.add(clock, end);
    }

    /// Compacts the items with changed clocks, and their neighbours. That also renews the gap that is encoded with the next item.
    fn compact(&mut self, client: u64, changed: &Ranges, deletes: Option<&Ranges>) {
        let mut spans = Ranges::default();
        for (start, end) in changed.iter() {
            // The item with `start` may begin earlier, and the one before it is its neighbour.
            let first = self.items.range(..=start).rev().take(2).last().map_or(start, |(clock, _)| *clock);
            let last = self.items.range(end..).next().map_or(end, |(clock, _)| *clock);
            spans.add(first, last + 1);
        }
        for (start, end) in spans.iter() {
            let clocks: Vec<u64> = self.items.range(start..end).map(|(clock, _)| *clock).collect();
            if clocks.len() == self.items.len() {
                // After `load`. Building a tree is much faster than changing each item of it.
                let items = std::mem::take(&mut self.items).into_entries();
                self.items = compacted(client, items, deletes).into_iter().collect();
                return;
            }
            let items = clocks.into_iter().filter_map(|clock| Some((clock, self.items.remove(&clock)?)));
            for (clock, item) in compacted(client, items, deletes) {
                self.items.insert(clock, item);
            }
        }
    }
}

/// The same items, where deleted ones have no content, and neighbours are joined where possible.
fn compacted(client: u64, items: impl Iterator<Item = (u64, Item)>, deletes: Option<&Ranges>) -> Vec<(u64, Item)> {
    let mut done: Vec<(u64, Item)> = Vec::new();
    for (clock, item) in items {
        let end = clock + item.len();
        let (changes, mut is_deleted) = deletes.map(|deletes| deletes.changes(clock, end)).unwrap_or_default();
        for (clock, mut part) in item.cut((client, clock), &changes) {
            if is_deleted {
                part.delete();
            }
            is_deleted = !is_deleted;
            let rest = match done.last_mut() {
                Some((start, last)) if *start + last.len() == clock => last.join((client, *start), part),
                _ => Some(part),
            };
            done.extend(rest.map(|part| (clock, part)));
        }
    }
    done
}

#[cfg(test)]
mod tests;
