//! Finds the streams with the latest appends, among all of a bucket or among those with a prefix.
//!
//! The index has the stamp of each stream, in the order of the names, in blocks and sections of blocks that know their greatest stamp.
//! That takes about ten bytes for each stream, and an append overwrites three numbers. A tree sorted by time would take four times as
//! much, and could not skip the streams of other prefixes. See `docs/adr/0047-recent-streams.md`.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BinaryHeap};
use std::ops::Bound::{Excluded, Included, Unbounded};
use std::sync::Arc;

use ursula_common::name::FIRST_NAME;
use ursula_common::{Selection, Stamp, StreamName};

use crate::stream::Stream;

/// A block with more stamps is split.
const BLOCK_MAX: usize = if cfg!(test) { 4 } else { 128 };
/// A section with more blocks is split.
const SECTION_MAX: usize = if cfg!(test) { 2 } else { 64 };
/// A block grows by this many stamps. Doubling would waste more memory than the stamps need.
const GROWTH: usize = 8;

/// The streams that an index describes.
pub(crate) type ByName = BTreeMap<StreamName, Arc<Stream>>;

/// Sections in the order of their names. Together they have one stamp for each stream of the bucket.
#[derive(Debug, Clone, Default)]
pub(crate) struct RecencyIndex(Vec<Section>);

/// Adjacent blocks, so that a list can pass over all of them at once.
#[derive(Debug, Clone)]
struct Section {
    /// The name of its first stream.
    first: StreamName,
    blocks: Blocks,
    greatest: Stamp,
}

/// Blocks by the name of their first stream.
#[derive(Debug, Clone, Default)]
struct Blocks(BTreeMap<StreamName, Block>);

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

impl Section {
    /// `None` without blocks.
    fn new(blocks: Blocks) -> Option<Section> {
        let greatest = blocks.0.values().map(|block| block.greatest).max()?;
        Some(Section { first: blocks.0.first_key_value()?.0.clone(), blocks, greatest })
    }
}

impl RecencyIndex {
    /// Adds a stream that `streams` has already.
    pub(crate) fn add(&mut self, streams: &ByName, name: &StreamName, stamp: Stamp) {
        if self.0.is_empty() {
            self.0 = vec![Section { first: name.clone(), blocks: Blocks::default(), greatest: stamp }];
        }
        let number = self.section_of(name.as_str());
        let section = &mut self.0[number];
        section.blocks.add(streams, name, stamp);
        section.greatest = section.greatest.max(stamp);
        if *name < section.first {
            section.first = name.clone();
        }
        if section.blocks.0.len() > SECTION_MAX {
            let mut first = std::mem::take(&mut section.blocks).0.into_iter();
            let halves = [first.by_ref().take(SECTION_MAX / 2).collect(), first.collect()];
            self.0.splice(number..=number, halves.into_iter().map(Blocks).filter_map(Section::new));
        }
    }

    /// Removes a stream that `streams` no longer has. Its name does not stay as that of a section or block: it may be erased.
    pub(crate) fn remove(&mut self, streams: &ByName, name: &StreamName) {
        let number = self.section_of(name.as_str());
        let mut blocks = std::mem::take(&mut self.0[number].blocks);
        blocks.remove(streams, name);
        let mut last = number;
        if let Some(next) =
            self.0.get_mut(number + 1).filter(|next| blocks.0.len() + next.blocks.0.len() <= SECTION_MAX / 2)
        {
            blocks.0.append(&mut next.blocks.0);
            last += 1;
        }
        self.0.splice(number..=last, Section::new(blocks));
    }

    /// Replaces the stamp of a stream by a greater one.
    pub(crate) fn renew(&mut self, streams: &ByName, name: &StreamName, old: Stamp, new: Stamp) {
        let number = self.section_of(name.as_str());
        let section = &mut self.0[number];
        section.blocks.renew(streams, name, old, new);
        section.greatest = section.greatest.max(new);
    }

    /// See [`Streams::latest`](crate::streams::Streams::latest).
    pub(crate) fn latest<'a>(
        &'a self,
        streams: &'a ByName,
        selection: &'a Selection,
        after: Option<(Stamp, &'a str)>,
    ) -> impl Iterator<Item = (&'a StreamName, &'a Stream)> {
        let after @ (limit, last) = after.unwrap_or((Stamp(u64::MAX), ""));
        let sections = self.selected(selection);
        // The next stream of each block, with the numbers of its section and block, and its place. Without a place, and for a section
        // without a block, there is only a bound for the stamp.
        let bounded = bounds(&sections, |section| (&section.first, section.greatest), after);
        let mut heads: BinaryHeap<_> =
            bounded.map(|(stamp, section)| (stamp, Reverse((section, None, None)))).collect();
        let mut blocks = vec![Vec::new(); sections.len()];
        let all = std::iter::from_fn(move || {
            loop {
                let (stamp, Reverse((section, number, at))) = heads.pop()?;
                let Some(number) = number else {
                    blocks[section] = sections[section].blocks.selected(selection);
                    let bounded = bounds(&blocks[section], |(first, block)| (first, block.greatest), after);
                    heads.extend(bounded.map(|(own, number)| (own.min(stamp), Reverse((section, Some(number), None)))));
                    continue;
                };
                let (first, block) = blocks[section][number];
                let keys = block.stamps.iter().enumerate().map(|(at, stamp)| (*stamp, Reverse(Some(at))));
                let next = keys.filter(|key| *key < (stamp, Reverse(at))).max();
                heads.extend(next.map(|(stamp, Reverse(at))| (stamp, Reverse((section, Some(number), at)))));
                if let Some(at) = at {
                    return Some(nth(streams, first, at));
                }
            }
        });
        all.filter(move |(name, stream)| {
            (stream.appended < limit || name.as_str() > last) && selection.contains(name.as_str())
        })
    }

    /// The sections that can have selected streams, in order. Kept streams come before all names of clients.
    fn selected(&self, selection: &Selection) -> Vec<&Section> {
        let mut sections = Vec::new();
        for part in selection.parts() {
            let from = self.section_of(part.text.as_str().max(FIRST_NAME));
            let Some((first, later)) = self.0[from..].split_first() else { break };
            sections.push(first);
            sections.extend(&later[..later.partition_point(|section| part.contains(section.first.as_str()))]);
        }
        sections.dedup_by(|a, b| std::ptr::eq(*a, *b));
        sections
    }

    /// The number of the section that has or would get a name.
    fn section_of(&self, name: &str) -> usize {
        self.0.get(1..).map_or(0, |later| later.partition_point(|section| section.first.as_str() <= name))
    }

    /// Asserts that the index agrees with the streams.
    pub(crate) fn check(&self, streams: &ByName) {
        for section in &self.0 {
            let expected = Section::new(section.blocks.clone()).map(|section| (section.first, section.greatest));
            assert_eq!(expected, Some((section.first.clone(), section.greatest)), "a section describes its blocks");
            assert!(section.blocks.0.len() <= SECTION_MAX, "the size of a section is limited");
        }
        let mut streams = streams.iter().peekable();
        for (first, block) in self.0.iter().flat_map(|section| &section.blocks.0) {
            assert_eq!(streams.peek().map(|(name, _)| *name), Some(first), "a block is named by its first stream");
            assert!((1..=BLOCK_MAX).contains(&block.stamps.len()), "the size of a block is limited");
            let stamps = streams.by_ref().take(block.stamps.len()).map(|(_, stream)| stream.appended);
            assert!(stamps.eq(block.stamps.iter().copied()), "a block has the stamps of its streams");
            assert_eq!(block.stamps.iter().max(), Some(&block.greatest), "a block knows its greatest stamp");
        }
        assert!(streams.next().is_none(), "each stream is in a block");
    }
}

impl Blocks {
    fn add(&mut self, streams: &ByName, name: &StreamName, stamp: Stamp) {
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

    fn remove(&mut self, streams: &ByName, name: &StreamName) {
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

    fn renew(&mut self, streams: &ByName, name: &StreamName, old: Stamp, new: Stamp) {
        let (first, block) = self.block_of(name);
        // A search for the old stamp is faster than a walk over the names. Only stamps of earlier versions and of restores repeat.
        let mut places = block.stamps.iter().enumerate().filter(|(_, stamp)| **stamp == old).map(|(at, _)| at);
        let at = places.next().filter(|_| places.next().is_none()).unwrap_or_else(|| place(streams, first, name));
        block.stamps[at] = new;
        block.greatest = block.greatest.max(new);
    }

    /// The blocks that can have selected streams, in order.
    fn selected(&self, selection: &Selection) -> Vec<(&StreamName, &Block)> {
        let mut blocks = Vec::new();
        for part in selection.parts() {
            let from = part.text.as_str().max(FIRST_NAME);
            blocks.extend(self.0.range::<str, _>((Unbounded, Included(from))).next_back());
            let later = self.0.range::<str, _>((Excluded(from), Unbounded));
            // Each look at a name is a cache miss.
            let has_all = self.0.last_key_value().is_some_and(|(last, _)| part.contains(last.as_str()));
            blocks.extend(later.take_while(|(first, _)| has_all || part.contains(first.as_str())));
        }
        blocks.dedup_by(|a, b| std::ptr::eq(a.1, b.1));
        blocks
    }

    fn block_of(&mut self, name: &StreamName) -> (&StreamName, &mut Block) {
        self.0.range_mut::<StreamName, _>(..=name).next_back().expect("invariant: each stream is in a block")
    }
}

/// For sections or blocks in order, their numbers and the greatest stamps that can follow a stamp and name. `describe` returns the
/// first name and the greatest stamp.
fn bounds<T>(
    parts: &[T],
    describe: fn(&T) -> (&StreamName, Stamp),
    (limit, last): (Stamp, &str),
) -> impl Iterator<Item = (Stamp, usize)> {
    // Streams with that stamp come next only if their names do, which they cannot in earlier parts.
    let earlier = parts.partition_point(|part| describe(part).0.as_str() <= last).saturating_sub(1);
    parts.iter().enumerate().filter_map(move |(number, part)| {
        let limit = if number < earlier { Stamp(limit.0.checked_sub(1)?) } else { limit };
        Some((describe(part).1.min(limit), number))
    })
}

/// The place of a name in the block that begins with `first`.
fn place(streams: &ByName, first: &StreamName, name: &StreamName) -> usize {
    streams.range::<StreamName, _>(first..name).count()
}

fn nth<'a>(streams: &'a ByName, first: &StreamName, place: usize) -> (&'a StreamName, &'a Stream) {
    let found = streams.range::<StreamName, _>(first..).nth(place);
    found.map(|(name, stream)| (name, &**stream)).expect("invariant: each stamp has its stream")
}
