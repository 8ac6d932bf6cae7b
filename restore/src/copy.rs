//! Copies the bytes of a backup into packs of a new cluster. Each stream is copied in order and without gaps, so the first packs
//! of a group are always a valid beginning for another attempt. Memory is bounded.

mod copied;
mod fetch;
mod finish;
mod follower;
mod new_packs;
mod resume;
mod scrub;

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::ops::{Range, RangeInclusive};
use std::sync::Arc;

use bytes::Bytes;
use bytesize::ByteSize;
use futures_util::{StreamExt, stream};
use ursula_cold::history::Object;
use ursula_cold::pack::{Pack, PackId, Row, Version};
use ursula_cold::store::Store;
use ursula_common::limits::PACK_STREAMS_MAX;
use ursula_common::{GroupId, Millis, Offset, PackSet, StreamId, StreamKey};
use ursula_storage_node::offline::StoredBlock;
use ursula_stream_core::encode_stream_metadata;

use crate::error::BackupError;
use crate::plan::{Plan, Rewind, Route};
use crate::progress::Progress;
use crate::store::REQUESTS_MAX;
use crate::temporary::scratch::StreamAddress;
use crate::temporary::spool::Spool;
use copied::{Copied, CopiedStreams};
use fetch::{Condition, Fetcher};
pub(crate) use follower::Follower;
pub(crate) use new_packs::ImportTarget;
use new_packs::{NewPacks, NewRow, Part, Treatment};
use resume::{delete_useless, find_leftovers};

/// The size at which a pack is begun, unless memory is full before.
const PACK_BYTES: u64 = 64 << 20;
/// A later pass over fewer bytes tells no progress.
const QUIET_BYTES: u64 = 1 << 30;

/// Copies the streams of a plan.
pub(crate) struct Copier {
    plan: Plan,
    options: CopyOptions,
    /// See [`Plan::copy_id`].
    id: u64,
    packs: NewPacks,
    groups: BTreeMap<GroupId, NewGroup>,
    /// The memory of the rows that wait in all groups.
    waiting_bytes: u64,
    copied: CopiedStreams,
    /// Packs that may have bytes of removed streams: see `copy/scrub.rs`.
    unscrubbed: BTreeSet<(GroupId, u64)>,
    is_first_pass: bool,
    has_replaced_another: bool,
    /// The stream records of all import steps.
    steps: Spool,
}

#[derive(Clone, Copy)]
pub(crate) struct CopyOptions {
    /// The time of the new packs.
    pub(crate) now: Millis,
    pub(crate) rewind: Option<Rewind>,
    /// The memory for each of three stages: objects that are read, blocks that wait for a pack, and packs that are stored.
    pub(crate) stage_bytes: u64,
}

struct NewGroup {
    /// The content of its next pack.
    waiting: BTreeMap<StreamId, NewRow>,
    waiting_bytes: u64,
    /// Where its import steps are.
    steps: Vec<Range<u64>>,
    /// Its packs with bytes that were trimmed after their copy.
    trimmed: PackSet,
}

/// What a pass leaves to the next one.
#[derive(Default)]
pub(crate) struct Left {
    /// The packs of each old group with bytes that could not be copied yet.
    pub(crate) packs: BTreeMap<GroupId, Vec<RangeInclusive<u64>>>,
    /// Whether the pass has ended at an object that was deleted meanwhile.
    pub(crate) lacks_object: bool,
}

impl CopyOptions {
    pub(crate) fn new(now: Millis, rewind: Option<Rewind>, memory_bytes: u64) -> CopyOptions {
        // A pack that is being built has its bytes twice.
        CopyOptions { now, rewind, stage_bytes: memory_bytes / 4 }
    }
}

impl Left {
    fn add(&mut self, id: PackId) {
        self.packs.entry(id.group).or_default().push(id.first..=id.last);
    }
}

/// The offsets of a stream that are not copied yet.
fn lacking(route: &Route, copied: Option<&Copied>) -> Range<Offset> {
    copied.map_or(Offset::ZERO, |copied| copied.offsets.end).max(route.offsets.start)..route.offsets.end
}

impl Copier {
    /// Begins to copy to groups that import, after what an earlier attempt of the same copy has stored.
    pub(crate) async fn begin(
        store: Arc<dyn Store>,
        plan: &Plan,
        begun: &BTreeMap<GroupId, ImportTarget>,
        options: CopyOptions,
    ) -> Result<Copier, BackupError> {
        let mut copier = Copier {
            plan: plan.clone(),
            options,
            id: plan.copy_id(options.rewind)?,
            packs: NewPacks::new(store.clone(), plan.cluster, options.now, options.stage_bytes),
            groups: BTreeMap::new(),
            waiting_bytes: 0,
            copied: CopiedStreams::default(),
            unscrubbed: BTreeSet::new(),
            is_first_pass: true,
            has_replaced_another: false,
            steps: Spool::default(),
        };

        let mut useless = Vec::new();
        for (&group, &target) in begun {
            let id = copier.id;
            let note_rows = |pack, rows: &[Row]| Ok(copier.note_earlier_rows((group, pack), rows)?);
            let leftovers = find_leftovers(&*store, group, target, id, note_rows).await?;
            copier.packs.add_group(group, target, &leftovers);
            copier.has_replaced_another |= leftovers.has_other_copy;
            useless.push(leftovers.useless);

            let (waiting, steps, trimmed) = Default::default();
            copier.groups.insert(group, NewGroup { waiting, waiting_bytes: 0, steps, trimmed });
        }

        delete_useless(&*store, useless).await?;
        Ok(copier)
    }

    /// Whether it has deleted the packs of another copy.
    pub(crate) fn has_replaced_another(&self) -> bool {
        self.has_replaced_another
    }

    fn note_earlier_rows(&mut self, pack: (GroupId, u64), rows: &[Row]) -> io::Result<()> {
        for row in rows {
            let Some(old) = self.plan.old_address((pack.0, row.stream))? else { continue };
            self.copied.add_row(old, pack, row.start..row.end)?;

            if self.plan.is_provisional() && self.plan.must_scrub(old, row.start)? {
                self.unscrubbed.insert(pack);
            }
        }
        Ok(())
    }

    /// Continues with a later plan of the same copy.
    pub(crate) fn set_plan(&mut self, plan: Plan) {
        self.plan = plan;
    }

    /// Sets the time of the next packs. `rewind` cannot change the commit times of what is copied already.
    pub(crate) fn set_times(&mut self, now: Millis, rewind: Option<Rewind>) {
        self.packs.now = now;
        self.options.rewind = rewind;
    }

    /// Copies the bytes that the new packs lack, as far as the backup has them. `tell` gets lines about the progress.
    pub(crate) async fn copy(&mut self, from: &Arc<dyn Store>, tell: impl Fn(&str)) -> Result<(), BackupError> {
        self.copy_objects(from, self.plan.objects(), tell).await.map(drop)
    }

    /// The same for some objects.
    pub(crate) async fn copy_objects(
        &mut self,
        from: &Arc<dyn Store>,
        mut objects: Vec<Object>,
        tell: impl Fn(&str),
    ) -> Result<Left, BackupError> {
        // An earlier run has restored all groups.
        if self.groups.is_empty() {
            return Ok(Left::default());
        }

        let is_first_pass = std::mem::take(&mut self.is_first_pass);
        if is_first_pass && self.stored_bytes() > 0 {
            tell(&format!("continuing after the {} that an earlier run has stored", ByteSize(self.stored_bytes())));
            objects = self.still_needed(&**from, objects).await?;
        }

        let bytes = objects.iter().map(|object| object.bytes).sum();
        let mut progress = (is_first_pass || bytes > QUIET_BYTES).then(|| Progress::new("copied", bytes));
        let mut left = Left::default();
        let mut ids = Vec::from_iter(objects.iter().map(|object| object.head.id)).into_iter();
        let mut fetcher = Fetcher::new(from.clone(), objects, self.options.stage_bytes);

        while let Some((object, fetched)) = fetcher.next().await? {
            let id = object.head.id;
            match fetched.condition {
                // Later objects would only meet the gap. The next pass knows the object that has replaced this one.
                Condition::Missing if self.plan.is_provisional() => break,
                Condition::Damaged if self.plan.is_provisional() => {
                    return Err(BackupError::SourceDamaged(format!("object {id} cannot be read completely")));
                }
                Condition::Whole | Condition::Damaged | Condition::Missing => ids.next(),
            };

            let mut is_done = true;
            for block in fetched.blocks {
                is_done &= self.take(id, block).await?;
            }
            if !is_done {
                left.add(id);
            }
            progress.iter_mut().for_each(|progress| progress.add(object.bytes, &tell));
        }
        left.lacks_object = ids.len() > 0;
        ids.for_each(|id| left.add(id));

        for group in Vec::from_iter(self.groups.keys().copied()) {
            self.flush(group).await?;
        }
        self.packs.complete().await?;
        Ok(left)
    }

    fn stored_bytes(&self) -> u64 {
        self.groups.keys().flat_map(|group| self.packs.stored(*group)).map(|pack| pack.bytes).sum()
    }

    /// Leaves out the objects that have nothing to add. Reads only their rows.
    async fn still_needed(&self, from: &dyn Store, objects: Vec<Object>) -> Result<Vec<Object>, BackupError> {
        let with_rows = |object: Object| async move {
            let rows = async { Pack::open_sized(from, object.head.id, object.bytes).await?.all_rows(from).await };
            (object, rows.await)
        };

        let mut all = stream::iter(objects).map(with_rows).buffered(REQUESTS_MAX);
        let mut needed = Vec::new();
        while let Some((object, rows)) = all.next().await {
            let is_needed = match rows {
                Ok(rows) => self.lacks_any(object.head.id.group, &rows)?,
                Err(error) if error.defective().is_some() => true,
                Err(error) => return Err(error.into()),
            };
            needed.extend(is_needed.then_some(object));
        }
        Ok(needed)
    }

    fn lacks_any(&self, group: GroupId, rows: &[Row]) -> io::Result<bool> {
        for row in rows {
            let old = (group, row.stream);
            let is_lacking = match self.route(old)? {
                Some(route) => self.may_lack(&route, self.copied.get(old)?.as_ref(), route.translate(row.end)),
                None => self.may_return(old)?,
            };
            if is_lacking {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Whether a stream may need bytes before `end` that are not copied. The tail of a provisional plan can still grow.
    fn may_lack(&self, route: &Route, copied: Option<&Copied>, end: Offset) -> bool {
        let lacking = lacking(route, copied);
        end > lacking.start && (self.plan.is_provisional() || !lacking.is_empty())
    }

    /// Whether a stream without a route may get one.
    fn may_return(&self, old: StreamAddress) -> io::Result<bool> {
        Ok(self.plan.may_return(old)? && self.plan.route(old)?.is_none())
    }

    /// `None` also for a stream whose group an earlier attempt has restored.
    fn route(&self, old: StreamAddress) -> io::Result<Option<Route>> {
        Ok(self.plan.route(old)?.filter(|route| self.groups.contains_key(&route.to.0)))
    }

    /// Adds a block to the next pack of its new group, if it continues its stream. Returns whether no later pass needs it.
    async fn take(&mut self, source: PackId, stored: StoredBlock) -> Result<bool, BackupError> {
        let old = (source.group, stored.stream);
        let Some(route) = self.route(old)? else { return Ok(!self.may_return(old)?) };
        let (group, stream) = route.to;
        let (start, end) = (route.translate(stored.block.start), route.translate(stored.end));

        let copied = self.copied.get(old)?;
        let lacking = lacking(&route, copied.as_ref());
        if lacking.is_empty() || !(start..end).contains(&lacking.start) {
            return Ok(!self.may_lack(&route, copied.as_ref(), end));
        }

        // A stream may be trimmed within a record, and a pack can have records after the tail.
        let mut copied = copied.unwrap_or_else(|| Copied::before(group, lacking.start));
        let mut wanted = lacking.start..end.min(lacking.end);
        if copied.offsets.end <= route.offsets.start {
            wanted.start = Offset(start.0 + stored.record_start(lacking.start.0 - start.0));
            copied.pack = 0;
        }
        copied.offsets.end = wanted.end;
        self.copied.put(old, &copied)?;

        let is_done = wanted.end == end;
        let treatment = self.treatment(&stored, wanted == (start..end));
        let mut block = stored.block;
        block.start = start;
        // A slice would keep the whole object in memory.
        let part = Part { source, block, stored: Bytes::copy_from_slice(&stored.bytes), wanted, treatment };
        let row = NewRow { old, prev: (copied.pack > 0).then_some(copied.pack), parts: Vec::new() };

        self.add_part((group, stream), row, part).await?;
        Ok(is_done)
    }

    fn treatment(&self, stored: &StoredBlock, is_whole: bool) -> Treatment {
        let rewind = self.options.rewind.filter(|rewind| rewind.has_commit_times);
        let latest = rewind.map_or(Millis(u64::MAX), |rewind| rewind.to);

        if is_whole && stored.version == Version::LATEST && stored.block.time <= latest {
            return Treatment::Verbatim;
        }
        Treatment::Recode { latest }
    }

    /// `row` is for a stream that has no waiting one.
    async fn add_part(&mut self, (group, stream): StreamAddress, row: NewRow, part: Part) -> Result<(), BackupError> {
        let new = self.groups.get_mut(&group).expect("invariant: a route leads to a group that imports");
        new.waiting_bytes += part.memory_bytes();
        self.waiting_bytes += part.memory_bytes();

        let parts = &mut new.waiting.entry(stream).or_insert(row).parts;
        parts.reserve_exact(usize::from(parts.is_empty()));
        parts.push(part);

        if new.waiting_bytes >= PACK_BYTES || new.waiting.len() >= PACK_STREAMS_MAX {
            return self.flush(group).await;
        }
        if self.waiting_bytes >= self.options.stage_bytes {
            let fullest = self.groups.iter().max_by_key(|(_, new)| new.waiting_bytes).map_or(group, |(id, _)| *id);
            return self.flush(fullest).await;
        }
        Ok(())
    }

    /// Begins a pack with the rows that wait in a group.
    async fn flush(&mut self, group: GroupId) -> Result<(), BackupError> {
        let Some(new) = self.groups.get_mut(&group).filter(|new| !new.waiting.is_empty()) else { return Ok(()) };
        let rows = std::mem::take(&mut new.waiting);
        self.waiting_bytes -= std::mem::take(&mut new.waiting_bytes);

        let pack = (group, self.packs.next(group));
        for NewRow { old, parts, .. } in rows.values() {
            self.copied.add_row(*old, pack, parts[0].wanted.start..parts[parts.len() - 1].wanted.end)?;
        }

        let metadata = encode_stream_metadata(group, self.plan.data_groups, StreamId(1), &[], Some(self.id));
        self.packs.begin(group, rows, metadata).await?;
        Ok(())
    }

    /// After [`Copier::copy`]: the number of streams that lack bytes because the backup is damaged, and the first of them.
    pub(crate) fn damaged_streams(&self) -> io::Result<Option<(usize, StreamKey)>> {
        let (mut count, mut first) = (0, None);
        for old in self.plan.old_addresses() {
            let old = old?;
            let Some(route) = self.route(old)? else { continue };

            // A copy with more bytes than its source is of another one.
            let lacking = lacking(&route, self.copied.get(old)?.as_ref());
            if lacking.start != lacking.end {
                count += 1;
                first = first.or(Some(old));
            }
        }
        first.map(|old| Ok((count, self.plan.key(old)?))).transpose()
    }
}
