//! Opens a log directory: locks it, lists its files, reads and checks them, and only then writes. Errors are
//! for the operator, and say what to do, unless data is lost: only the caller knows where a copy is.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::AtomicU64;

use parking_lot::Mutex;
use ursula_common::GroupId;

use crate::dir::{Claim, Shared};
use crate::io::{File, Io, Lock, is_unreadable};
use crate::options::{Options, OptionsError};
use crate::recover::{Gap, Outcome, Recovered, Replay};
use crate::scan::{self, End, Scan};
use crate::segment::{self, Header, HeaderBlock, Name, SegmentId};
use crate::spare::{self, Pool};
use crate::summary::Summary;
use crate::table::Table;

const LOCK: &str = "lock";

/// Why a log directory was not opened.
#[derive(Debug, thiserror::Error)]
pub enum OpenError {
    /// Another process uses the directory.
    #[error("{path}: another process uses this log: stop it, or give this one a directory of its own")]
    Locked {
        /// The directory.
        path: PathBuf,
    },
    /// A file of another program.
    #[error("{path} is not a segment of a log of this server: move it out of the directory")]
    Foreign {
        /// The file.
        path: PathBuf,
    },
    /// Written by a later release.
    #[error(
        "{path} has format {version}, and this release knows formats up to {known}: start the release that wrote \
         it, or a later one"
    )]
    Newer {
        /// The file.
        path: PathBuf,
        /// Its version.
        version: u16,
        /// The latest version that is known.
        known: u16,
    },
    /// Written by another node, or for another cluster.
    #[error(
        "{path} was written by another node or for another cluster: give this node its own directory, and do not \
         mix files of several"
    )]
    Identity {
        /// The file.
        path: PathBuf,
    },
    /// Renamed since it was written.
    #[error("{path} holds segment {segment}: give it back the name it had, {segment}.log")]
    Misnamed {
        /// The file.
        path: PathBuf,
        /// The segment in it.
        segment: SegmentId,
    },
    /// Shorter than it was written.
    #[error("{path} has {len} bytes of {expected}: it was cut off")]
    Truncated {
        /// The file.
        path: PathBuf,
        /// Its size.
        len: u64,
        /// The expected size.
        expected: u64,
    },
    /// Both copies of the header are damaged.
    #[error("the header of {path} is damaged")]
    Header {
        /// The file.
        path: PathBuf,
    },
    /// A segment is missing.
    #[error("{path}: entry {index} of group {group} should be here, and is in none of the files: a segment is missing")]
    Gap {
        /// The directory.
        path: PathBuf,
        /// The group.
        group: GroupId,
        /// The first entry that is missing.
        index: u64,
    },
    /// The caller refused what was found.
    #[error("{path}: {reason}")]
    Unfit {
        /// The directory.
        path: PathBuf,
        /// What is lost.
        reason: String,
    },
    /// Invalid settings.
    #[error(transparent)]
    Options(#[from] OptionsError),
    /// The disk failed.
    #[error("{path}: {error}")]
    Io {
        /// The file or directory.
        path: PathBuf,
        /// The error.
        error: io::Error,
    },
}

impl OpenError {
    /// Whether files are damaged or missing.
    pub fn is_damage(&self) -> bool {
        match self {
            OpenError::Truncated { .. }
            | OpenError::Header { .. }
            | OpenError::Gap { .. }
            | OpenError::Unfit { .. } => true,
            OpenError::Io { error, .. } => is_unreadable(error),
            OpenError::Locked { .. }
            | OpenError::Foreign { .. }
            | OpenError::Newer { .. }
            | OpenError::Identity { .. }
            | OpenError::Misnamed { .. }
            | OpenError::Options(_) => false,
        }
    }
}

/// The result of a replay, the end of each segment, and the segments with a summary.
type Replayed = (Outcome, BTreeMap<SegmentId, End>, BTreeSet<SegmentId>);

/// A log directory that is being checked.
struct Opening {
    io: Arc<dyn Io>,
    path: PathBuf,
    options: Options,
    segments: BTreeMap<SegmentId, Header>,
    /// Sizes of their files.
    lens: BTreeMap<SegmentId, u32>,
    /// Segments that were created and never written.
    blank: Vec<SegmentId>,
    spares: Vec<u64>,
    summaries: BTreeSet<SegmentId>,
    /// Index files, and the segment of each.
    indexes: Vec<(SegmentId, String)>,
    /// Files that were not finished.
    unfinished: Vec<String>,
}

pub(crate) fn open(
    io: Arc<dyn Io>,
    path: &Path,
    options: Options,
    applied: &dyn Fn(GroupId) -> Option<u64>,
    against: &dyn Fn(&Recovered) -> Option<String>,
) -> Result<(Shared, Recovered), OpenError> {
    options.check()?;
    let failed = |error| OpenError::Io { path: path.to_owned(), error };
    io.create_dir(path).map_err(failed)?;
    let lock = io.lock(&path.join(LOCK)).map_err(failed)?;
    let lock = lock.ok_or_else(|| OpenError::Locked { path: path.to_owned() })?;
    load(io, path, options, Some(lock), applied, against)
}

/// Reads a log. Only with its lock are the files prepared for writers.
pub(crate) fn load(
    io: Arc<dyn Io>,
    path: &Path,
    options: Options,
    lock: Option<Box<dyn Lock>>,
    applied: &dyn Fn(GroupId) -> Option<u64>,
    against: &dyn Fn(&Recovered) -> Option<String>,
) -> Result<(Shared, Recovered), OpenError> {
    let (opening, highest) = Opening::list(io, path, options)?;
    let (outcome, ends, summarized) = opening.replay(applied)?;
    if let Some(reason) = against(&outcome.recovered) {
        return Err(OpenError::Unfit { path: path.to_owned(), reason });
    }
    let pool = if lock.is_some() { opening.prepare_files(&ends)? } else { Pool::default() };

    let Outcome { mut recovered, logs, notes } = outcome;
    recovered.torn = ends.iter().filter(|(_, end)| !end.sealed).map(|(id, end)| (*id, end.at)).collect();
    let mut table = Table::default();
    for header in opening.segments.values() {
        let len = opening.with_segment(header.id, |file| file.len())?;
        table.add(*header, len, false, summarized.contains(&header.id));
    }
    for ((segment, group), note) in &notes {
        table.note(*segment, *group, note);
    }
    let damaged = |group: &_| recovered.groups.get(group).is_some_and(|group| group.damage.is_some());
    let claim = |(group, log)| (group, Claim::recovered(log, damaged(&group)));
    let claims = logs.into_iter().map(claim).collect();
    let shared = Shared {
        io: opening.io,
        path: opening.path,
        options: opening.options,
        next: AtomicU64::new(highest + 1),
        table: Mutex::new(table),
        pool: Mutex::new(pool),
        files: Mutex::default(),
        maintenance: Mutex::default(),
        claims: Mutex::new(claims),
        writing_index: Mutex::default(),
        lock: Mutex::new(lock),
    };
    Ok((shared, recovered))
}

impl Opening {
    /// Looks at every file. Also returns the highest id of a segment in any file name.
    fn list(io: Arc<dyn Io>, path: &Path, options: Options) -> Result<(Opening, u64), OpenError> {
        let mut opening = Opening {
            io,
            path: path.to_owned(),
            options,
            segments: BTreeMap::new(),
            lens: BTreeMap::new(),
            blank: Vec::new(),
            spares: Vec::new(),
            summaries: BTreeSet::new(),
            indexes: Vec::new(),
            unfinished: Vec::new(),
        };
        let names = opening.io.list(path).map_err(|error| opening.failed("", error))?;
        let mut highest = 0;
        for name in names {
            match Name::parse(&name) {
                Name::Segment(id) => {
                    highest = highest.max(id.0);
                    opening.check_segment(id)?;
                }
                Name::Index(id, _) => {
                    highest = highest.max(id.0);
                    opening.indexes.push((id, name));
                }
                Name::Summary(id) => {
                    highest = highest.max(id.0);
                    opening.summaries.insert(id);
                }
                Name::Spare(number) => opening.spares.push(number),
                Name::Unfinished => opening.unfinished.push(name),
                Name::Foreign => return Err(OpenError::Foreign { path: path.join(name) }),
                Name::Other => {}
            }
        }
        opening.spares.sort_unstable();
        opening.check_blank_segments()?;
        Ok((opening, highest))
    }

    fn check_segment(&mut self, id: SegmentId) -> Result<(), OpenError> {
        let name = segment::file_name(id);
        let path = self.path.join(&name);
        let file = self.io.open(&path).map_err(|error| self.failed(&name, error))?;
        let len = file.len().map_err(|error| self.failed(&name, error))?;
        let truncated = |path, expected: u32| OpenError::Truncated { path, len, expected: expected.into() };
        let found = scan::read_header(&*file).map_err(|error| self.failed(&name, error))?;
        let header = match found {
            None => return Err(truncated(path, segment::HEADER_BYTES)),
            Some(HeaderBlock::Blank) => {
                self.blank.push(id);
                return Ok(());
            }
            Some(HeaderBlock::Header(header)) => header,
            Some(HeaderBlock::Foreign) => return Err(OpenError::Foreign { path }),
            Some(HeaderBlock::Newer(version)) => {
                return Err(OpenError::Newer { path, version, known: segment::VERSION });
            }
            Some(HeaderBlock::Damaged) => return Err(OpenError::Header { path }),
        };
        if header.identity != self.options.identity {
            return Err(OpenError::Identity { path });
        }
        if header.id != id {
            return Err(OpenError::Misnamed { path, segment: header.id });
        }
        // A sealed segment may be shorter than its full size. The scan will find out whether this one is
        // sealed.
        self.lens.insert(id, len.min(header.size.into()) as u32);
        self.segments.insert(id, header);
        Ok(())
    }

    /// A process may end before it writes the header of a new segment, and the next one starts without that
    /// segment. An older blank segment, or one that another segment followed, must have had a header.
    fn check_blank_segments(&self) -> Result<(), OpenError> {
        let salt = self.segments.values().next_back().map(|header| header.salt);
        let older = self.segments.values().filter(|header| Some(header.salt) != salt);
        let older = older.map(|header| header.id).max().unwrap_or_default();
        for id in &self.blank {
            if *id < older || self.segments.values().any(|header| header.previous == *id) {
                return Err(OpenError::Header { path: self.path.join(segment::file_name(*id)) });
            }
        }
        Ok(())
    }

    /// Replays all records. Also returns the end of each segment, and which segments have a valid summary.
    fn replay(&self, applied: &dyn Fn(GroupId) -> Option<u64>) -> Result<Replayed, OpenError> {
        let mut replay = Replay::default();
        let (mut ends, mut summarized) = (BTreeMap::new(), BTreeSet::new());
        for (id, header) in &self.segments {
            replay.begin(header);
            let len = self.lens[id];
            let complete = is_complete(&self.segments, header);
            if let Some(summary) = self.summary(header).filter(|_| complete) {
                summarized.insert(*id);
                let wanted = |file: Arc<dyn File>| summary.has_unapplied_entries(&*file, header, len, applied);
                if self.with_segment(*id, wanted)? {
                    let shown = summary.visit(&mut |item| {
                        replay.item(item);
                        Ok(())
                    });
                    shown.map_err(|error| self.failed(&segment::summary_name(*id), error))?;
                    ends.insert(*id, summary.end);
                    continue;
                }
            }
            let scan =
                |file: Arc<dyn File>| Scan::new(&*file, header, len, complete).run(&mut |item| replay.item(item));
            let end = self.with_segment(*id, scan)?;
            if end.is_cut_off(len, header.size) {
                let path = self.path.join(segment::file_name(*id));
                return Err(OpenError::Truncated { path, len: len.into(), expected: header.size.into() });
            }
            ends.insert(*id, end);
        }
        let gap = |Gap { group, index }| OpenError::Gap { path: self.path.clone(), group, index };
        Ok((replay.finish().map_err(gap)?, ends, summarized))
    }

    /// The summary of a segment, if it has a valid one.
    fn summary(&self, header: &Header) -> Option<Summary> {
        let name = self.summaries.get(&header.id).map(|id| segment::summary_name(*id))?;
        let file = self.io.open(&self.path.join(name)).ok()?;
        // A summary is much shorter than its segment, whatever its content claims.
        let len = file.len().ok().filter(|len| *len <= 2 * u64::from(header.size))?;
        let mut bytes = vec![0; len as usize];
        file.read_at(&mut bytes, 0).ok()?;
        Summary::decode(bytes, header)
    }

    /// Prepares the files for a new process.
    fn prepare_files(&self, ends: &BTreeMap<SegmentId, End>) -> Result<Pool, OpenError> {
        for (id, header) in &self.segments {
            if !is_complete(&self.segments, header) {
                self.with_segment(*id, |file| scan::seal(&*file, header, ends[id]))?;
            }
        }
        let mut pool = Pool::after(self.spares.last().copied().unwrap_or_default());
        let mut ready = self.spares.clone();
        let orphans =
            self.indexes.iter().filter(|(id, _)| !self.segments.contains_key(id)).map(|(_, name)| name.clone());
        let summaries = self.summaries.iter().filter(|id| !self.segments.contains_key(id));
        let orphans = orphans.chain(summaries.map(|id| segment::summary_name(*id)));
        for name in &self.unfinished.iter().cloned().chain(orphans).collect::<Vec<_>>() {
            self.io.remove(&self.path.join(name)).map_err(|error| self.failed(name, error))?;
        }
        for id in &self.blank {
            pool.next += 1;
            let (from, to) = (segment::file_name(*id), segment::spare_name(pool.next));
            let renamed = self.io.rename(&self.path.join(&from), &self.path.join(to));
            renamed.map_err(|error| self.failed(&from, error))?;
            ready.push(pool.next);
        }
        // Before the spare files are changed: until the names are durable, a crash may turn one back into a
        // segment.
        self.io.sync_dir(&self.path).map_err(|error| self.failed("", error))?;
        for number in ready {
            let name = segment::spare_name(number);
            if self.keep_spare(&name, pool.ready.len()).map_err(|error| self.failed(&name, error))? {
                // A copy of the directory can have holes instead of zeros, and a write there would fail on a full disk.
                self.io.fill_holes(&self.path.join(&name));
                pool.ready.push(number);
            }
        }
        Ok(pool)
    }

    fn with_segment<T>(&self, id: SegmentId, f: impl FnOnce(Arc<dyn File>) -> io::Result<T>) -> Result<T, OpenError> {
        let name = segment::file_name(id);
        self.io.open(&self.path.join(&name)).and_then(f).map_err(|error| self.failed(&name, error))
    }

    /// Keeps a spare file if it has the right size and is wanted.
    fn keep_spare(&self, name: &str, have: usize) -> io::Result<bool> {
        let path = self.path.join(name);
        let file = self.io.open(&path)?;
        if file.len()? != u64::from(self.options.segment_bytes) || have >= self.options.spares as usize {
            self.io.remove(&path)?;
            return Ok(false);
        }
        spare::clear_header(&*file)?;
        Ok(true)
    }

    fn failed(&self, name: &str, error: io::Error) -> OpenError {
        let path = if name.is_empty() { self.path.clone() } else { self.path.join(name) };
        OpenError::Io { path, error }
    }
}

/// Whether a later segment proves that this one was complete and synced.
pub(crate) fn is_complete(segments: &BTreeMap<SegmentId, Header>, of: &Header) -> bool {
    let proof = |header: &Header| header.salt != of.salt || header.writer == of.writer;
    segments.range(of.id..).skip(1).any(|(_, header)| proof(header))
}
