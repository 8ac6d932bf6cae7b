//! Finds the streams with the latest appends, among all of a bucket or among those with a prefix.
//!
//! The index has the stamp of each stream, in the order of the names, in blocks that know their greatest stamp. That takes about
//! ten bytes for each stream, and an append overwrites one number. A tree sorted by time would take four times as much, and could not
//! skip the streams of other prefixes. See `docs/adr/0047-recent-streams.md`.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BinaryHeap};
use std::ops::Bound::{Excluded, Included, Unbounded};

use ursula_common::name::FIRST_NAME;
use ursula_common::{Selection, Stamp, StreamName};

use crate::state::Streams;
use crate::stream::Stream;

/// A block with more stamps is split.
const BLOCK_MAX: usize = if cfg!(test) { 4 } else { 128 };
/// A block grows by this many stamps. Doubling would waste more memory than the stamps need.
const GROWTH: usize = 8;

/// Blocks by the name of their first stream. Together they have one stamp for each stream of the bucket.
#[derive(Debug, Clone, Default)]
pub(crate) struct RecencyIndex(BTreeMap<StreamName, Block>);

#[derive(Debug, Clone, Default)]
struct Block {
    stamps: Vec<Stamp>,
    greatest: Stamp,
}

impl Block {
    fn new(mut stamps: Vec<Stamp>) -> Block {
        stamps.shrink_to_fit();
        Block { greatest: stamps.iter().copied().max().unwrap_or_default(), stamps }
    }
}

impl RecencyIndex {
    /// Adds a stream that `streams` has already.
    pub(crate) fn add(&mut self, streams: &Streams, name: &StreamName, stamp: Stamp) {
        if self.0.first_key_value().is_none_or(|(first, _)| name < first) {
            let block = self.0.pop_first().map(|(_, block)| block).unwrap_or_default();
            self.0.insert(name.clone(), block);
        }
        let (first, block) = self.block_of(name);
        if block.stamps.len() == block.stamps.capacity() {
            block.stamps.reserve_exact(GROWTH);
        }
        block.stamps.insert(place(streams, first, name), stamp);
        block.greatest = block.greatest.max(stamp);
        if block.stamps.len() > BLOCK_MAX {
            let second = Block::new(block.stamps.split_off(BLOCK_MAX / 2));
            *block = Block::new(std::mem::take(&mut block.stamps));
            let name = nth(streams, first, BLOCK_MAX / 2).0.clone();
            self.0.insert(name, second);
        }
    }

    /// Removes a stream that `streams` no longer has. Its name does not stay as that of a block: it may be erased.
    pub(crate) fn remove(&mut self, streams: &Streams, name: &StreamName) {
        let first = self.block_of(name).0.clone();
        let mut stamps = self.0.remove(&first).unwrap_or_default().stamps;
        stamps.remove(place(streams, &first, name));
        if stamps.is_empty() {
            return;
        }
        let next = self.0.range::<StreamName, _>(name..).next();
        if let Some(next) = next.filter(|(_, next)| stamps.len() + next.stamps.len() <= BLOCK_MAX / 2) {
            stamps.extend(self.0.remove(&next.0.clone()).unwrap_or_default().stamps);
        }
        self.0.insert(nth(streams, &first, 0).0.clone(), Block::new(stamps));
    }

    /// Replaces the stamp of a stream by a greater one.
    pub(crate) fn renew(&mut self, streams: &Streams, name: &StreamName, old: Stamp, new: Stamp) {
        let (first, block) = self.block_of(name);
        // A search for the old stamp is faster than a walk over the names. Only stamps of earlier versions and of restores repeat.
        let mut places = block.stamps.iter().enumerate().filter(|(_, stamp)| **stamp == old).map(|(at, _)| at);
        let at = places.next().filter(|_| places.next().is_none()).unwrap_or_else(|| place(streams, first, name));
        block.stamps[at] = new;
        block.greatest = block.greatest.max(new);
    }

    /// The selected streams by descending stamp, and those with equal stamps by name. Begins after this stamp and name.
    pub(crate) fn latest<'a>(
        &'a self,
        streams: &'a Streams,
        selection: &'a Selection,
        after: Option<(Stamp, &'a str)>,
    ) -> impl Iterator<Item = (&'a StreamName, &'a Stream)> {
        let blocks = self.selected(selection);
        let (limit, last) = after.unwrap_or((Stamp(u64::MAX), ""));
        // Streams with the stamp of `after` come next only if their names do, which they cannot in earlier blocks.
        let earlier = blocks.partition_point(|(first, _)| first.as_str() <= last).saturating_sub(1);
        let bound = |(number, (_, block)): (usize, &(&StreamName, &Block))| {
            let limit = if number < earlier { Stamp(limit.0.checked_sub(1)?) } else { limit };
            Some((block.greatest.min(limit), Reverse(number), Reverse(None)))
        };
        // The next stream of each block; without a place, only a bound for its stamp.
        let mut heads: BinaryHeap<_> = blocks.iter().enumerate().filter_map(bound).collect();
        let all = std::iter::from_fn(move || {
            loop {
                let (stamp, Reverse(number), Reverse(at)) = heads.pop()?;
                let (first, block) = blocks[number];
                let keys = block.stamps.iter().enumerate().map(|(at, stamp)| (*stamp, Reverse(Some(at))));
                let next = keys.filter(|key| *key < (stamp, Reverse(at))).max();
                heads.extend(next.map(|(stamp, at)| (stamp, Reverse(number), at)));
                if let Some(at) = at {
                    return Some(nth(streams, first, at));
                }
            }
        });
        all.filter(move |(name, stream)| {
            (stream.appended < limit || name.as_str() > last) && selection.contains(name.as_str())
        })
    }

    /// The blocks that can have selected streams, in order. Kept streams come before all names of clients.
    fn selected(&self, selection: &Selection) -> Vec<(&StreamName, &Block)> {
        let mut blocks = Vec::new();
        for part in selection.parts() {
            let from = part.text.as_str().max(FIRST_NAME);
            blocks.extend(self.0.range::<str, _>((Unbounded, Included(from))).next_back());
            let later = self.0.range::<str, _>((Excluded(from), Unbounded));
            blocks.extend(later.take_while(|(first, _)| part.contains(first.as_str())));
        }
        blocks.dedup_by(|a, b| std::ptr::eq(a.1, b.1));
        blocks
    }

    fn block_of(&mut self, name: &StreamName) -> (&StreamName, &mut Block) {
        self.0.range_mut::<StreamName, _>(..=name).next_back().expect("invariant: each stream is in a block")
    }

    /// Asserts that the index agrees with the streams.
    pub(crate) fn check(&self, streams: &Streams) {
        let mut streams = streams.iter().peekable();
        for (first, block) in &self.0 {
            assert_eq!(streams.peek().map(|(name, _)| *name), Some(first), "a block is named by its first stream");
            assert!((1..=BLOCK_MAX).contains(&block.stamps.len()), "the size of a block is limited");
            let stamps = streams.by_ref().take(block.stamps.len()).map(|(_, stream)| stream.appended);
            assert!(stamps.eq(block.stamps.iter().copied()), "a block has the stamps of its streams");
            assert_eq!(block.stamps.iter().max(), Some(&block.greatest), "a block knows its greatest stamp");
        }
        assert!(streams.next().is_none(), "each stream is in a block");
    }
}

/// The place of a name in the block that begins with `first`.
fn place(streams: &Streams, first: &StreamName, name: &StreamName) -> usize {
    streams.range::<StreamName, _>(first..name).count()
}

fn nth<'a>(streams: &'a Streams, first: &StreamName, place: usize) -> (&'a StreamName, &'a Stream) {
    let found = streams.range::<StreamName, _>(first..).nth(place);
    found.map(|(name, stream)| (name, &**stream)).expect("invariant: each stamp has its stream")
}
