//! Fetches blocks of one stream from one pack: adjacent blocks with one GET, each verified.

use std::ops::Range;
use std::sync::Weak;
use std::sync::atomic::AtomicU64;

use bytes::Bytes;
use futures_util::StreamExt as _;
use futures_util::future::join_all;
use ursula_common::Offset;

use super::cache::{FetchGuard, Item, Pin};
use super::gate::StorePermit;
use super::trail::Step;
use super::{Counters, Inner, REFETCHES_MAX, Wanted};
use crate::pack::{Block, Pack};
use crate::store::{Body, StoreError};

/// The most bytes of one GET, unless a single block is larger: a whole pack of one stream. Blocks enter the cache as
/// they arrive, so a large GET needs no extra memory, and a reader of the first block does not wait for the last.
pub(super) const GET_BYTES: u64 = 8 << 20;

/// A larger block is not pinned for a reader: it is a single record that would need more space than reserved, and a
/// second GET for it is cheap.
const PINNED_BYTES_MAX: usize = 256 << 10;

/// A fetched block and its stored bytes.
pub(super) struct Fetched {
    pub(super) block: Block,
    pub(super) bytes: Bytes,
    /// Its expected end, unless it is the last one in a page of positions.
    pub(super) end: Option<Offset>,
}

/// Adjacent blocks.
struct Part<'a, 'b> {
    blocks: &'b [Block],
    /// One for each block; none if another reader fetches or has fetched the only one.
    guards: Vec<FetchGuard<'a>>,
}

/// The result of a part: the bytes of its first blocks, and the state of the rest.
struct Got {
    bytes: Vec<Bytes>,
    rest: Rest,
}

enum Rest {
    /// All blocks are here.
    Nothing,
    /// The rest must be requested again.
    Later,
    Failed(StoreError),
    /// This block is damaged.
    Damaged(Block),
}

/// The response to a GET.
struct Incoming<'a> {
    body: Body<'a>,
    /// Received bytes that were not taken yet.
    piece: Bytes,
}

impl Incoming<'_> {
    /// Returns the next bytes as a copy: a cached block must not keep the memory of its neighbours.
    async fn take(&mut self, bytes: usize) -> Result<Bytes, StoreError> {
        let mut taken = Vec::with_capacity(bytes);
        while taken.len() < bytes {
            if self.piece.is_empty() {
                let ended = || Err(StoreError::Unavailable("the answer ended early".into()));
                self.piece = self.body.next().await.unwrap_or_else(ended)?;
            }
            let more = self.piece.split_to(self.piece.len().min(bytes - taken.len()));
            taken.extend_from_slice(&more);
        }
        Ok(taken.into())
    }
}

fn before_gap(blocks: &[Block]) -> &[Block] {
    &blocks[..blocks.iter().position(Block::is_gap).unwrap_or(blocks.len())]
}

/// Whether a block is adjacent to others and fits into one GET with them.
fn follows(before: &[Block], start: u64, end: u64) -> bool {
    let (first, last) = (before[0].range(), before[before.len() - 1].range());
    last.end == start && end - first.start <= GET_BYTES
}

impl Inner {
    /// Returns the blocks of a row that cover a range: at least the first one, not always all.
    pub(super) async fn blocks(
        &self,
        wanted: &Wanted,
        step: &Step,
        range: Range<Offset>,
    ) -> Result<Vec<Fetched>, StoreError> {
        let pack = self.pack(wanted, &step.object).await?;
        let (page, places) = self.page_with(wanted, &pack, step, range.start).await?;
        let own = Block::from_offset(&places, range.start);
        let within = &own[..own.partition_point(|block| block.start < range.end).max(1).min(own.len())];
        if within.first().is_none_or(|first| first.start > range.start) {
            return Err(step.damaged(wanted, &format!("no block contains {}", range.start)));
        }
        let within = before_gap(within);
        if within.is_empty() {
            return Err(StoreError::Lost(pack.head().id.name()));
        }

        let parts = match self.blocks_of_region(wanted, &pack, within).await {
            Some(bytes) => vec![Got { bytes, rest: Rest::Nothing }],
            // All parts at the same time, so that a wait for one delays no other.
            None => join_all(self.parts(&pack, within).into_iter().map(|part| self.part_of(wanted, &pack, part))).await,
        };
        let mut found = Vec::with_capacity(within.len());
        for part in parts {
            for bytes in part.bytes {
                let next = own.get(found.len() + 1).map(|next| next.start);
                let end = next.or((page == *step.row.pages().end()).then_some(step.row.end));
                found.push(Fetched { block: own[found.len()], bytes, end });
            }
            match part.rest {
                Rest::Nothing => {}
                Rest::Failed(error) if found.is_empty() => return Err(error),
                Rest::Damaged(block) if found.is_empty() => {
                    let until = self.block_after(wanted, step, block.start).await?;
                    let reason = format!("its bytes from {} to {until} are not what was stored", block.start);
                    return Err(step.damaged(wanted, &reason));
                }
                Rest::Later | Rest::Failed(_) | Rest::Damaged(_) => break,
            }
        }
        Ok(found)
    }

    /// Fetches the blocks of a row that cover a range into the cache, unless another reader does, and pins them until
    /// the reader has passed.
    pub(super) async fn blocks_ahead(
        &self,
        wanted: &Wanted,
        step: &Step,
        range: Range<Offset>,
        reader: &Weak<AtomicU64>,
    ) -> Result<(), StoreError> {
        let pack = self.pack(wanted, &step.object).await?;
        let (first, _) = self.page_with(wanted, &pack, step, range.start).await?;
        for page in first..=*step.row.pages().end() {
            let places = self.places(wanted, &pack, &step.row, page).await?;
            let own = Block::from_offset(&places, range.start);
            let begun = own.partition_point(|block| block.start < range.end);
            let within = before_gap(&own[..begun]);
            let parts = self.parts(&pack, within).into_iter().filter(|part| !part.guards.is_empty());
            let fetched = join_all(parts.map(|part| self.fetch(wanted, &pack, part, Some(reader)))).await;
            if within.len() < own.len() || !fetched.iter().all(|got| matches!(got.rest, Rest::Nothing)) {
                break;
            }
        }
        Ok(())
    }

    /// Splits blocks into parts for one step each: a cached block, a block that another reader fetches, or adjacent
    /// missing blocks.
    fn parts<'a, 'b>(&'a self, pack: &Pack, blocks: &'b [Block]) -> Vec<Part<'a, 'b>> {
        let id = pack.head().id;
        let mut parts: Vec<Part<'_, '_>> = Vec::new();
        for (at, block) in blocks.iter().enumerate() {
            let Range { start, end } = block.range();
            let guard = self.cache.guard(id, start);
            match (parts.last_mut(), guard) {
                (Some(Part { blocks: before, guards }), Some(guard))
                    if !guards.is_empty() && follows(before, start, end) =>
                {
                    *before = &blocks[at - before.len()..=at];
                    guards.push(guard);
                }
                (_, guard) => parts.push(Part { blocks: &blocks[at..=at], guards: guard.into_iter().collect() }),
            }
        }
        parts
    }

    async fn part_of(&self, wanted: &Wanted, pack: &Pack, mut part: Part<'_, '_>) -> Got {
        if part.guards.is_empty() {
            match self.cache.block(pack.head().id, part.blocks[0].range().start).await {
                Ok(bytes) => {
                    Counters::add(&self.counters().hits, 1);
                    return Got { bytes: vec![bytes], rest: Rest::Nothing };
                }
                // The other reader failed or gave up.
                Err(guard) => part.guards.push(guard),
            }
        }
        self.fetch(wanted, pack, part, None).await
    }

    /// Finds the page of positions with the block at an offset by binary search: the last page whose first block of
    /// the row begins at or before it.
    async fn page_with(
        &self,
        wanted: &Wanted,
        pack: &Pack,
        step: &Step,
        at: Offset,
    ) -> Result<(usize, Vec<Block>), StoreError> {
        let (mut low, mut high) = step.row.pages().into_inner();
        while low < high {
            let middle = (low + high).div_ceil(2);
            let places = self.places(wanted, pack, &step.row, middle).await?;
            match places.first().is_some_and(|first| first.start <= at) {
                true => low = middle,
                false => high = middle - 1,
            }
        }
        Ok((low, self.places(wanted, pack, &step.row, low).await?))
    }

    /// Fetches adjacent blocks with one GET. With `ahead_of` the blocks go into the cache only.
    async fn fetch(
        &self,
        wanted: &Wanted,
        pack: &Pack,
        Part { blocks, guards }: Part<'_, '_>,
        ahead_of: Option<&Weak<AtomicU64>>,
    ) -> Got {
        let (start, end) = (blocks[0].range().start, blocks[blocks.len() - 1].range().end);
        let store = self.store.enter(&wanted.bucket).await;
        Counters::add(&self.counters().misses, guards.len() as u64);
        let mut incoming = match pack.stream(&store, start..end).await {
            Ok(body) => Some(Incoming { body, piece: Bytes::new() }),
            Err(error) => return Got { bytes: Vec::new(), rest: Rest::Failed(error) },
        };
        let mut fetched = Vec::new();
        for (block, guard) in blocks.iter().zip(guards) {
            let Some(mut body) = incoming.take() else { return Got { bytes: fetched, rest: Rest::Later } };
            let Range { start, end } = block.range();
            let bytes = match body.take((end - start) as usize).await {
                Ok(bytes) if block.is(&bytes) => {
                    incoming = Some(body);
                    bytes
                }
                come => {
                    // Closes the response, so that the next GET can start.
                    drop(body);
                    Counters::add(&self.counters().damaged, u64::from(come.is_ok()));
                    match self.refetch(&store, pack, block).await {
                        Ok(Some(bytes)) => bytes,
                        Ok(None) => return Got { bytes: fetched, rest: Rest::Damaged(*block) },
                        Err(error) => return Got { bytes: fetched, rest: Rest::Failed(error) },
                    }
                }
            };
            if ahead_of.is_none() {
                fetched.push(bytes.clone());
            }
            let reader = ahead_of.filter(|_| bytes.len() <= PINNED_BYTES_MAX);
            let pin = reader.map(|reader| Pin { reader: reader.clone(), start: block.start });
            drop(guard.insert(Item::Block(bytes, pin)));
        }
        Got { bytes: fetched, rest: Rest::Nothing }
    }

    /// Fetches a single block again; `None` if its checksum is wrong each time.
    async fn refetch(&self, store: &StorePermit, pack: &Pack, block: &Block) -> Result<Option<Bytes>, StoreError> {
        for _ in 0..REFETCHES_MAX {
            let bytes = pack.get(store, block.range()).await?;
            if block.is(&bytes) {
                return Ok(Some(bytes));
            }
            Counters::add(&self.counters().damaged, 1);
        }
        Ok(None)
    }

    /// The end of the block at an offset: the start of the next block of the row.
    pub(super) async fn block_after(&self, wanted: &Wanted, step: &Step, at: Offset) -> Result<Offset, StoreError> {
        let pack = self.pack(wanted, &step.object).await?;
        let (page, _) = self.page_with(wanted, &pack, step, at).await?;
        for page in page..=*step.row.pages().end().min(&(page + 1)) {
            let places = self.places(wanted, &pack, &step.row, page).await?;
            if let Some(next) = places.iter().find(|next| next.start > at) {
                return Ok(next.start);
            }
        }
        Ok(step.row.end)
    }
}
