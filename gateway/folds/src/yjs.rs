//! Built-in fold of Yjs documents: joins all updates of a document into one, as `Y.encodeStateAsUpdate` does.
//!
//! The order of the characters is not computed: readers do that. So an update costs the same in a document of any size, and
//! an update that depends on a missing one is kept until the missing one arrives. The crate `yrs` computes the order, and panics
//! on some invalid updates, which would end a gateway.

mod item;
mod ranges;
mod wire;

use std::collections::BTreeMap;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;

use crate::builtin::Reduce;
use crate::json::{Pointer, string, type_of};

use item::Item;
use ranges::{Deletes, Ranges};
use wire::{Invalid, NUMBER_MAX, Reader, put_number};

/// A document, which is all of its updates in one.
pub(crate) struct Document {
    /// Where an event has the update, in base64.
    update: Pointer,
    clients: BTreeMap<u64, Client>,
    deletes: Deletes,
    /// An upper bound of the size.
    bytes: usize,
    /// The size after the last compaction.
    compacted: usize,
}

/// The insertions of one client.
#[derive(Default)]
struct Client {
    /// By their clocks. They do not overlap.
    items: BTreeMap<u64, Item>,
    /// The clocks of all items.
    known: Ranges,
}

/// What updates may add to a document before it is compacted, beside its own size.
const COMPACTED_BYTES: usize = 1 << 20;

impl Document {
    pub(crate) fn new(update: Pointer) -> Document {
        Document { update, clients: BTreeMap::new(), deletes: Deletes::default(), bytes: 2, compacted: 2 }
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
            self.clients.entry(client).or_default().add((client, clock), item);
        }
        self.deletes.add_all(deletes);
        self.bytes += update.len();
        if self.bytes > 2 * self.compacted + COMPACTED_BYTES {
            self.tidy();
        }
        Ok(())
    }

    /// Drops deleted content, joins items, and makes `bytes` exact. Returns the document as one update.
    fn tidy(&mut self) -> Vec<u8> {
        for (client, Client { items, .. }) in &mut self.clients {
            *items = compacted(*client, std::mem::take(items), self.deletes.of(*client));
        }
        let update = self.encode();
        (self.compacted, self.bytes) = (update.len(), update.len());
        update
    }

    /// One update with the whole document. The clients are in the order in which Yjs writes them.
    fn encode(&self) -> Vec<u8> {
        let mut out = Vec::with_capacity(self.bytes);
        put_number(self.clients.len() as u64, &mut out);
        for (client, Client { items, .. }) in self.clients.iter().rev() {
            let first = items.keys().next().copied().unwrap_or_default();
            let (mut count, mut next, mut body) = (0, first, Vec::new());
            for (clock, item) in items {
                if *clock > next {
                    Item::skip(clock - next).write(&mut body);
                    count += 1;
                }
                item.write(&mut body);
                count += 1;
                next = clock + item.len();
            }
            for number in [count, *client, first] {
                put_number(number, &mut out);
            }
            out.append(&mut body);
        }
        self.deletes.write(&mut out);
        out
    }
}

impl Reduce for Document {
    fn add(&mut self, event: &str) -> Result<(), String> {
        // Other messages have the presence of editors.
        let Some(value) = self.update.find(event).filter(|value| *value != "null") else { return Ok(()) };
        let text = string(value).ok_or_else(|| format!("the update is {}, not a string", type_of(value)))?;
        let update = STANDARD.decode(&*text).map_err(|error| format!("the update is not in base64: {error}"))?;
        self.apply(&update).map_err(|Invalid| "the update is not an update of Yjs in version 1".to_owned())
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

    fn entries(&self) -> usize {
        self.clients.values().map(|client| client.items.len()).sum()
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
        if let Some(mut last) = self.items.last_entry()
            && last.key() + last.get().len() == clock
        {
            // The usual case: a client continues.
            let start = *last.key();
            if let Some(item) = last.get_mut().join((id.0, start), item) {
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
}

/// The same items, where deleted ones have no content, and neighbours are joined where possible.
fn compacted(client: u64, items: BTreeMap<u64, Item>, deletes: Option<&Ranges>) -> BTreeMap<u64, Item> {
    let mut done: Vec<(u64, Item)> = Vec::with_capacity(items.len());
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
    done.into_iter().collect()
}

#[cfg(test)]
mod tests;
