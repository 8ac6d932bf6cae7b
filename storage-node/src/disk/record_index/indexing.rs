//! Brings the chains of streams up to date in the background: writes the index files of full segments, and drops the chains of streams
//! that have ended. One of the two runs at a time.

use std::io;

use ursula_common::{GroupId, StreamId};
use ursula_wal::{LogDir, NewRow, SegmentId};

use super::chains::{Chain, Chains, Edited};
use super::group::Unindexed;
use super::{GroupIndex, RecordIndex};

/// The records of a group that get an index file.
struct Job {
    group: GroupId,
    /// See [`RecordIndex::version`].
    version: (u64, u64),
    chains: Chains,
    records: Unindexed,
}

impl RecordIndex {
    /// Writes the index file of the oldest segment without one, if `is_settled` says that all its entries are
    /// applied. Returns whether there was one.
    ///
    /// # Errors
    /// If the index cannot be written.
    pub(crate) async fn index_oldest(&self, is_settled: impl Fn(SegmentId) -> bool) -> io::Result<bool> {
        let Some(segment) = self.first_unindexed().filter(|segment| is_settled(*segment)) else { return Ok(false) };
        let Ok(_guard) = self.0.editing.try_lock() else { return Ok(false) };
        let job = |(group, index): (&GroupId, &GroupIndex)| {
            let records = index.unindexed.get(&segment)?.clone();
            Some(Job { group: *group, version: self.version(*group), chains: index.chains.clone(), records })
        };
        let jobs: Vec<Job> = self.0.groups.borrow().iter().filter_map(job).collect();
        let journal = self.0.journal.pinned();
        let dir = journal.dir().clone();
        let done = journal.blocking(move || write(&dir, segment, jobs)).await?;
        let (mut failure, mut garbage) = (Ok(true), Vec::new());
        for (job, edited) in done {
            match edited {
                Ok(edited) => self.edit(job.group, job.version, |index| {
                    index.chains.apply(edited);
                    garbage.extend(index.forget_indexed(segment, &job.records));
                }),
                Err(error) => {
                    journal.report_damage(job.group, &error);
                    failure = Err(error);
                }
            }
            garbage.push(job.records);
        }
        journal.runtime().discard(garbage);
        failure
    }

    /// Drops the chains of the streams that have ended, so that their segments can be removed.
    ///
    /// # Errors
    /// If a table cannot be read or written.
    pub(crate) async fn drop_removed(&self) -> io::Result<()> {
        let Ok(_guard) = self.0.editing.try_lock() else { return Ok(()) };
        let groups: Vec<GroupId> =
            self.0.groups.borrow().iter().filter(|(_, it)| !it.removed.is_empty()).map(|(group, _)| *group).collect();
        let mut result = Ok(());
        for group in groups {
            let (GroupIndex { chains, removed, .. }, version) = (self.places(group), self.version(group));
            let streams: Vec<StreamId> = removed.iter().map(|(stream, ())| *stream).collect();
            let edited = match chains.segments() {
                Some(_) => self.0.journal.blocking_read(group, move || without(&chains, &streams)).await,
                None => chains.edit().finish(),
            };
            result = result.and(edited.map(|edited| {
                self.edit(group, version, |index| {
                    index.chains.apply(edited);
                    removed.iter().for_each(|(stream, ())| _ = index.removed.remove(stream));
                });
            }));
        }
        result
    }

    /// Changes whenever the index of a group is replaced or released.
    fn version(&self, group: GroupId) -> (u64, u64) {
        (self.restored(group), self.0.groups.borrow().get(&group).map_or(0, |index| index.chains.spans.first))
    }

    /// Changes the index of a group, unless that has another version by now.
    fn edit(&self, group: GroupId, version: (u64, u64), edit: impl FnOnce(&mut GroupIndex)) {
        if self.version(group) == version {
            self.0.groups.borrow_mut().get_mut(&group).map(edit);
        }
    }
}

/// A group whose chains cannot be read gets no rows, and does not hold up the others.
fn write(dir: &LogDir, segment: SegmentId, jobs: Vec<Job>) -> io::Result<Vec<(Job, io::Result<Edited>)>> {
    let (mut rows, mut found) = (Vec::new(), Vec::new());
    for job in &jobs {
        let (mut reader, streams) = (job.chains.reader(), &job.records.streams);
        let chains: io::Result<Vec<Option<Chain>>> = streams.iter().map(|(stream, _)| reader.get(*stream)).collect();
        for ((stream, extents), chain) in streams.iter().zip(chains.iter().flatten()) {
            rows.push(NewRow {
                group: job.group,
                stream: *stream,
                prev: chain.map(|chain| chain.newest),
                extents: extents.clone(),
            });
        }
        found.push(chains);
    }
    let mut written = if rows.is_empty() { Vec::new() } else { dir.write_index(segment, &rows)? }.into_iter();
    drop(rows);
    let edit = |(job, chains): (Job, io::Result<Vec<Option<Chain>>>)| {
        let edited = chains.and_then(|chains| {
            let mut edit = job.chains.edit();
            for (((stream, _), old), newest) in job.records.streams.iter().zip(chains).zip(&mut written) {
                edit.replace(
                    *stream,
                    old,
                    Some(Chain { newest, oldest: old.map_or(segment, |old| old.oldest.min(segment)) }),
                );
            }
            edit.finish()
        });
        (job, edited)
    };
    Ok(jobs.into_iter().zip(found).map(edit).collect())
}

fn without(chains: &Chains, streams: &[StreamId]) -> io::Result<Edited> {
    let (mut reader, mut edit) = (chains.reader(), chains.edit());
    for stream in streams {
        edit.replace(*stream, reader.get(*stream)?, None);
    }
    edit.finish()
}
