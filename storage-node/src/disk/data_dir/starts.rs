//! Start numbers of this directory and of other nodes (`proto/src/starts.rs`). They reveal a directory that was
//! restored from an old copy: other nodes remember later numbers. Such a directory has also lost what it acknowledged
//! since the copy.
//!
//! This module compares and stores numbers; `replication/peers/starts.rs` decides how to react.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::path::Path;

use parking_lot::MutexGuard;
use serde::{Deserialize, Serialize};
use tracing::warn;
use ursula_common::GroupId;
use ursula_proto::{ProcessRun, Start, Starts};
use ursula_wal::Io;

use super::{DataDir, checkpoints, files};

const FILE: &str = "starts.toml";
/// Number of stored process runs. Older ones are not compared.
const OWN_MAX: usize = 16;
/// Number of stored directories of other nodes, unless the cluster has more.
const SEEN_MAX: usize = 64;

/// Content of `starts.toml`.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct StartNumbers {
    starts: Starts,
    /// Groups whose replica here may have lost acknowledged entries, each with the reason.
    doubted: BTreeMap<GroupId, String>,
}

/// Result of comparing start numbers with another node. Both directories may be outdated copies.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct StartComparison {
    /// A start of this directory that it does not know itself. All its groups are doubted from now on, and its
    /// numbers continue after this one.
    pub(crate) forgotten: Option<Start>,
    /// A start of the other directory that it does not know itself.
    pub(crate) forgotten_there: Option<Start>,
}

impl StartNumbers {
    /// Reads the file. An unreadable file counts as missing: other nodes then treat the directory as an outdated
    /// copy, and its replicas are repaired.
    pub(super) fn read(io: &dyn Io, path: &Path) -> StartNumbers {
        let read = || {
            let Some(bytes) = files::read(io, &path.join(FILE))? else { return Ok(StartNumbers::default()) };
            let text = String::from_utf8(bytes).map_err(io::Error::other)?;
            let stored: Stored = toml::from_str(&text).map_err(io::Error::other)?;
            stored.into_numbers().ok_or_else(|| io::Error::from(io::ErrorKind::InvalidData))
        };
        read().unwrap_or_else(|error: io::Error| {
            warn!(%error, "cannot read {FILE}: start numbers begin again");
            StartNumbers::default()
        })
    }

    /// Records the start of this process before other nodes learn of it. If the disk is full, the previous number
    /// continues.
    pub(super) fn begin(&mut self, io: &dyn Io, path: &Path, random: u64) {
        let mut counted = self.clone();
        let number = counted.starts.own.first().map_or(0, |run| run.last) + 1;
        counted.starts.own.insert(0, ProcessRun { first: number, last: number, random });
        counted.starts.own.truncate(OWN_MAX);
        match counted.write(io, path) {
            Ok(()) => *self = counted,
            Err(error) => warn!(%error, "cannot store the number of this start"),
        }
    }

    fn write(&self, io: &dyn Io, path: &Path) -> io::Result<()> {
        let text = toml::to_string(&Stored::from(self)).map_err(io::Error::other)?;
        files::write(io, path, FILE, text.as_bytes())
    }

    /// Compares and merges the numbers of another node. `own` and `other` are the directories, `groups` is the number of groups,
    /// `random` identifies a new start.
    fn compare(&mut self, own: u64, other: u64, reported: &Starts, groups: u32, random: u64) -> StartComparison {
        let forgotten = reported.seen.get(&own).copied().filter(|known| !Starts::remember(&self.starts.own, *known));
        if let Some(known) = forgotten {
            let next = self.starts.own.first().map_or(0, |run| run.last).max(known.number).saturating_add(1);
            let before = ProcessRun { first: known.number, last: known.number, random: known.random };
            self.starts.own = vec![ProcessRun { first: next, last: next, random }, before];
            let reason = "another node remembers a later start of it".to_owned();
            self.doubted = (0..=groups).map(|group| (GroupId(group), reason.clone())).collect();
        }
        let known = self.starts.seen.get(&other).copied();
        let forgotten_there = known.filter(|known| !Starts::remember(&reported.own, *known));
        let newest = reported.own.first().filter(|_| forgotten_there.is_none()).map(|run| (other, run.newest()));
        let others = reported.seen.iter().map(|(directory, start)| (*directory, *start));
        for (directory, start) in newest.into_iter().chain(others.filter(|(directory, _)| *directory != own)) {
            let known = self.starts.seen.entry(directory).or_insert(start);
            if known.number < start.number {
                *known = start;
            }
        }
        StartComparison { forgotten, forgotten_there }
    }

    /// Removes directories that do not belong to the cluster, if there are many.
    fn trim(&mut self, members: &BTreeSet<u64>) {
        if self.starts.seen.len() > SEEN_MAX {
            self.starts.seen.retain(|directory, _| members.contains(directory));
        }
    }
}

impl DataDir {
    /// All known start numbers.
    pub(crate) fn starts(&self) -> Starts {
        self.start_numbers().starts.clone()
    }

    /// The current start of this directory.
    pub(crate) fn start(&self) -> Option<Start> {
        self.start_numbers().starts.own.first().map(ProcessRun::newest)
    }

    /// The last known start of another directory.
    pub(crate) fn start_of(&self, directory: u64) -> Option<Start> {
        self.start_numbers().starts.seen.get(&directory).copied()
    }

    /// Increments the start number, so that copies become outdated without a restart. Blocks.
    pub(super) fn advance_start(&self) {
        self.change_numbers(|numbers| {
            if let Some(run) = numbers.starts.own.first_mut() {
                run.last = run.last.saturating_add(1);
            }
        });
    }

    /// Compares and merges the numbers of another node and stores them before it returns. Blocks.
    pub(crate) fn compare_starts(
        &self,
        other: u64,
        reported: &Starts,
        members: &BTreeSet<u64>,
        random: u64,
    ) -> StartComparison {
        let identity = self.identity();
        self.change_numbers(|numbers| {
            let comparison = numbers.compare(identity.incarnation, other, reported, identity.groups, random);
            numbers.trim(members);
            comparison
        })
    }

    /// Why the replica of a group here may have lost entries, if it may.
    pub(crate) fn doubted(&self, group: GroupId) -> Option<String> {
        self.start_numbers().doubted.get(&group).cloned()
    }

    /// Marks the replica of a group as possibly incomplete. Blocks.
    pub(crate) fn doubt(&self, group: GroupId, reason: String) {
        self.change_numbers(|numbers| drop(numbers.doubted.insert(group, reason)));
    }

    /// Clears the mark: a tombstone records what the replica must have. Blocks.
    pub(super) fn doubt_no_more(&self, group: GroupId) {
        self.change_numbers(|numbers| drop(numbers.doubted.remove(&group)));
    }

    /// Index of the last entry in the checkpoint of a group. Blocks.
    pub(crate) fn checkpointed(&self, group: GroupId) -> Option<u64> {
        checkpoints::applied(&*self.0.io, &self.0.path, group).ok().flatten()
    }

    /// Path of the directory, as text for operators.
    pub(crate) fn name(&self) -> String {
        self.0.path.display().to_string()
    }

    fn start_numbers(&self) -> MutexGuard<'_, StartNumbers> {
        self.0.starts.lock()
    }

    /// Changes are serialized. Cores read the state and must not wait for the disk, so a change becomes visible after
    /// it is written. If the write fails, the change still holds for this process.
    fn change_numbers<T>(&self, change: impl FnOnce(&mut StartNumbers) -> T) -> T {
        let _one = self.0.writes_starts.lock();
        let before = self.start_numbers().clone();
        let mut numbers = before.clone();
        let result = change(&mut numbers);
        if numbers != before {
            if let Err(error) = numbers.write(&*self.0.io, &self.0.path) {
                warn!(%error, "cannot store start numbers");
            }
            *self.start_numbers() = numbers;
        }
        result
    }
}

/// Persisted: `starts.toml`. Versions without start numbers ignore the file.
#[derive(Serialize, Deserialize)]
struct Stored {
    own: String,
    seen: String,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    doubted: Vec<Doubted>,
}

#[derive(Serialize, Deserialize)]
struct Doubted {
    group: u32,
    reason: String,
}

impl From<&StartNumbers> for Stored {
    fn from(numbers: &StartNumbers) -> Stored {
        let (own, seen) = numbers.starts.to_texts();
        let doubted = numbers.doubted.iter().map(|(group, reason)| Doubted { group: group.0, reason: reason.clone() });
        Stored { own, seen, doubted: doubted.collect() }
    }
}

impl Stored {
    fn into_numbers(self) -> Option<StartNumbers> {
        let starts = Starts::from_texts(&self.own, &self.seen)?;
        let doubted = self.doubted.into_iter().map(|doubted| (GroupId(doubted.group), doubted.reason)).collect();
        Some(StartNumbers { starts, doubted })
    }
}

#[cfg(test)]
mod tests;
