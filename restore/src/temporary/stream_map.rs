//! A map from streams to a few numbers each, in bounded memory. Blocks.
//!
//! Packs list streams by id, so a restore visits neighbours together. They share a page, and one lookup in a table.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::io;

use bytes::{Buf, BufMut};
use parking_lot::Mutex;
use ursula_common::{GroupId, StreamId};

use super::scratch::{Scratch, StreamAddress, address_key, address_of};

/// The range of ids in a page.
const PAGE_IDS: u64 = if cfg!(test) { 3 } else { 64 };
/// The most pages in memory.
const PAGES_MAX: usize = if cfg!(test) { 2 } else { 4096 };
/// The only kind of keys.
const PAGE: u8 = 0;

/// The map.
#[derive(Debug, Default)]
pub(crate) struct StreamMap<const N: usize> {
    /// A write-back cache of `stored`, by the first address of each page.
    cache: Mutex<BTreeMap<StreamAddress, Page<N>>>,
    stored: Scratch,
}

#[derive(Debug)]
struct Page<const N: usize> {
    /// Sorted by id.
    entries: Vec<(StreamId, [u64; N])>,
    is_dirty: bool,
}

impl<const N: usize> StreamMap<N> {
    pub(crate) fn get(&self, address: StreamAddress) -> io::Result<Option<[u64; N]>> {
        self.with_page(address, |page| page.position(address.1).ok().map(|at| page.entries[at].1))
    }

    pub(crate) fn put(&self, address: StreamAddress, numbers: [u64; N]) -> io::Result<()> {
        self.with_page(address, |page| {
            page.is_dirty = true;
            match page.position(address.1) {
                Ok(at) => page.entries[at].1 = numbers,
                Err(at) => page.entries.insert(at, (address.1, numbers)),
            }
        })
    }

    /// The entries of one group or of all, in order, as they are now.
    pub(crate) fn scan(
        &self,
        group: Option<GroupId>,
    ) -> impl Iterator<Item = io::Result<(StreamAddress, [u64; N])>> + use<N> {
        let failure = self.write_back(&mut self.cache.lock()).err();
        let prefix = group.map_or_else(Vec::new, |group| group.0.to_be_bytes().to_vec());
        let pages = self.stored.scan(PAGE, &prefix);
        let entries = move |(rest, value): (Vec<u8>, Vec<u8>)| -> io::Result<Vec<_>> {
            let (group, _) = address_of(&[&prefix[..], &rest].concat())?;
            let page = Page::<N>::decode(&value);
            Ok(page.entries.into_iter().map(|(id, numbers)| Ok(((group, id), numbers))).collect())
        };
        let all = pages.flat_map(move |page| page.and_then(&entries).unwrap_or_else(|error| vec![Err(error)]));
        failure.map(Err).into_iter().chain(all)
    }

    fn with_page<T>(&self, (group, id): StreamAddress, visit: impl FnOnce(&mut Page<N>) -> T) -> io::Result<T> {
        let first = (group, StreamId(id.0 - id.0 % PAGE_IDS));
        let mut cache = self.cache.lock();
        if cache.len() >= PAGES_MAX && !cache.contains_key(&first) {
            self.write_back(&mut cache)?;
            cache.clear();
        }
        let page = match cache.entry(first) {
            Entry::Occupied(cached) => cached.into_mut(),
            Entry::Vacant(slot) => {
                let bytes = self.stored.get(PAGE, &address_key(first))?.unwrap_or_default();
                slot.insert(Page::decode(&bytes))
            }
        };
        Ok(visit(page))
    }

    fn write_back(&self, cache: &mut BTreeMap<StreamAddress, Page<N>>) -> io::Result<()> {
        for (first, page) in cache.iter_mut().filter(|(_, page)| page.is_dirty) {
            self.stored.put(PAGE, &address_key(*first), &page.encode())?;
            page.is_dirty = false;
        }
        self.stored.flush()
    }
}

impl<const N: usize> Page<N> {
    fn position(&self, id: StreamId) -> Result<usize, usize> {
        self.entries.binary_search_by_key(&id, |(id, _)| *id)
    }

    /// Leaves out the zeros at the end of each entry.
    fn encode(&self) -> Vec<u8> {
        let mut bytes = Vec::new();
        for (id, numbers) in &self.entries {
            let count = numbers.iter().rposition(|number| *number > 0).map_or(0, |last| last + 1);
            bytes.put_u64_le(id.0);
            bytes.put_u8(count as u8);
            numbers[..count].iter().for_each(|number| bytes.put_u64_le(*number));
        }
        bytes
    }

    fn decode(mut bytes: &[u8]) -> Page<N> {
        let mut entries = Vec::new();
        while bytes.has_remaining() {
            let id = StreamId(bytes.get_u64_le());
            let count = usize::from(bytes.get_u8());
            entries.push((id, std::array::from_fn(|index| if index < count { bytes.get_u64_le() } else { 0 })));
        }
        Page { entries, is_dirty: false }
    }
}
