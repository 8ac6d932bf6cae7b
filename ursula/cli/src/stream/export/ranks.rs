//! The `recent_rank` of streams. Ranks arrive in the order of time and are needed in the order of names, so this is an
//! external sort.

use std::collections::VecDeque;
use std::ops::Range;

use crate::failure::Failure;
use crate::stream::spool::Spool;

/// The entries that are sorted in memory.
const RUN_ENTRIES: usize = 1 << 16;
/// The entries of each sorted run that are in memory during the merge.
const BLOCK_ENTRIES: usize = 256;

/// A name and its rank.
type Entry = (String, u64);

pub(super) struct RankSorter {
    unsorted: Vec<Entry>,
    sorted: Ranks,
}

pub(super) struct Ranks {
    spool: Spool,
    runs: Vec<SortedRun>,
}

#[derive(Default)]
struct SortedRun {
    loaded: VecDeque<Entry>,
    /// The places of the following entries in the spool.
    blocks: VecDeque<Range<u64>>,
}

impl RankSorter {
    pub(super) fn new() -> RankSorter {
        RankSorter { unsorted: Vec::new(), sorted: Ranks { spool: Spool::default(), runs: Vec::new() } }
    }

    pub(super) fn push(&mut self, name: String, rank: u64) -> Result<(), Failure> {
        self.unsorted.push((name, rank));
        if self.unsorted.len() == RUN_ENTRIES {
            self.spill()?;
        }
        Ok(())
    }

    pub(super) fn finish(mut self) -> Result<Ranks, Failure> {
        self.spill()?;
        Ok(self.sorted)
    }

    fn spill(&mut self) -> Result<(), Failure> {
        self.unsorted.sort_unstable();
        let mut run = SortedRun::default();
        for block in self.unsorted.chunks(BLOCK_ENTRIES) {
            let bytes = serde_json::to_vec(block).expect("texts and numbers are valid in JSON");
            run.blocks.push_back(self.sorted.spool.put(&bytes)?);
        }
        self.sorted.runs.push(run);
        self.unsorted.clear();
        Ok(())
    }
}

impl Ranks {
    /// The rank of a stream. Forgets all names up to this one.
    pub(super) fn take(&mut self, name: &str) -> Result<Option<u64>, Failure> {
        let mut found = None;
        for run in &mut self.runs {
            while let Some((listed, rank)) = run.pop_up_to(name, &mut self.spool)? {
                if listed == name {
                    found = Some(rank);
                }
            }
        }
        Ok(found)
    }
}

impl SortedRun {
    fn pop_up_to(&mut self, name: &str, spool: &mut Spool) -> Result<Option<Entry>, Failure> {
        if self.loaded.is_empty()
            && let Some(block) = self.blocks.pop_front()
        {
            let damaged = |error| Failure::refused(format!("a temporary file is damaged: {error}"));
            self.loaded = serde_json::from_slice(&spool.get(&[block])?).map_err(damaged)?;
        }
        Ok(self.loaded.pop_front_if(|(listed, _)| listed.as_str() <= name))
    }
}

#[cfg(test)]
mod tests;
