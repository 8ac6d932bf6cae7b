//! Copies the bytes of a backup into packs of a new cluster. Each stream is copied in order and without gaps, so the first packs
//! of a group are always a valid beginning for another attempt. Memory is bounded.

use std::collections::BTreeMap;
use std::io;
use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use futures_util::{StreamExt, stream};
use ursula_cold::history::Object;
use ursula_cold::pack::{Pack, PackId, Row, Version};
use ursula_cold::store::Store;
use ursula_common::limits::PACK_STREAMS_MAX;
use ursula_common::packs::PackRef;
use ursula_common::{GroupId, Millis, Offset, StreamId, StreamKey};
use ursula_stream_core::{StreamMetadata, encode_copy_metadata, encode_stream_metadata};

use super::blocks::StoredBlock;
use super::fetch::Fetcher;
use super::future_times::Rewind;
use super::new_packs::{ImportTarget, NewPacks, NewRow, Part, Treatment};
use super::place_map::PlaceMap;
use super::plan::Route;
use super::resume::{delete_useless, find_leftovers};
use super::scratch::Place;
use super::spool::Spool;
use super::{BackupError, Plan, Progress, REQUESTS_MAX, mebibytes};

/// The size at which a pack is begun, unless memory is full before.
const PACK_BYTES: u64 = 64 << 20;
/// The stream records in one step of an import. A node copies most of its memtable for each step, so small steps are
/// expensive.
const STEP_STREAMS: usize = 4096;
/// The stream records in a pack.
const PACK_STREAMS: usize = 16 << 10;

/// Copies the streams of a plan.
pub(super) struct Copier<'a> {
    plan: &'a Plan,
    options: CopyOptions,
    /// See [`Plan::copy_id`].
    id: u64,
    packs: NewPacks,
    groups: BTreeMap<GroupId, NewGroup>,
    /// The memory of the rows that wait in all groups.
    waiting_bytes: u64,
    /// A [`Copied`] for each new place.
    copied: Arc<PlaceMap<2>>,
    /// The stream records of all import steps.
    steps: Spool,
}

#[derive(Clone, Copy)]
pub(super) struct CopyOptions {
    /// The time of the new packs.
    pub(super) now: Millis,
    pub(super) rewind: Option<Rewind>,
    /// The memory for each of three stages: objects that are read, blocks that wait for a pack, and packs that are stored.
    pub(super) stage_bytes: u64,
}

struct NewGroup {
    version: Version,
    /// The content of its next pack.
    waiting: BTreeMap<StreamId, NewRow>,
    waiting_bytes: u64,
    /// Where its import steps are.
    steps: Vec<Range<u64>>,
}

/// How far a stream has come.
#[derive(Clone, Copy)]
struct Copied {
    /// The end of its records in packs and in waiting rows.
    end: Offset,
    /// Its newest pack; 0 before the first.
    pack: u64,
}

impl Copied {
    fn of(all: &PlaceMap<2>, place: Place) -> io::Result<Option<Copied>> {
        Ok(all.get(place)?.map(|[end, pack]| Copied { end: Offset(end), pack }))
    }

    fn note(self, all: &PlaceMap<2>, place: Place) -> io::Result<()> {
        all.put(place, [self.end.0, self.pack])
    }
}

/// The offsets of a stream that are not copied yet.
fn lacking(route: &Route, copied: Option<Copied>) -> Range<Offset> {
    copied.map_or(route.offsets.start, |copied| copied.end)..route.offsets.end
}

impl<'a> Copier<'a> {
    /// Begins to copy to groups that import, after what an earlier attempt of the same copy has stored.
    pub(super) async fn begin(
        store: Arc<dyn Store>,
        plan: &'a Plan,
        begun: &BTreeMap<GroupId, ImportTarget>,
        options: CopyOptions,
    ) -> Result<Copier<'a>, BackupError> {
        let id = plan.copy_id(options.rewind)?;
        let mut packs = NewPacks::new(store.clone(), plan.cluster, options.now, options.stage_bytes);
        let copied = Arc::<PlaceMap<2>>::default();
        let mut groups = BTreeMap::new();
        let mut useless = Vec::new();

        for (&group, &target) in begun {
            let note_rows = |pack, rows: &[Row]| {
                let note = |row: &Row| Copied { end: row.end, pack }.note(&copied, (group, row.stream));
                Ok(rows.iter().try_for_each(note)?)
            };
            let leftovers = find_leftovers(&*store, group, target, id, note_rows).await?;
            packs.add_group(group, target, &leftovers.kept);
            useless.push(leftovers.useless);

            let (waiting, steps) = Default::default();
            groups.insert(group, NewGroup { version: target.version, waiting, waiting_bytes: 0, steps });
        }

        delete_useless(&*store, useless).await?;
        Ok(Copier { plan, options, id, packs, groups, waiting_bytes: 0, copied, steps: Spool::default() })
    }

    /// Copies the bytes that the new packs lack, as far as the backup has them. `tell` gets lines about the progress.
    pub(super) async fn copy(&mut self, from: &Arc<dyn Store>, tell: impl Fn(&str)) -> Result<(), BackupError> {
        let mut objects = self.plan.objects();
        let earlier = self.groups.keys().flat_map(|group| self.packs.stored(*group));
        let earlier_bytes: u64 = earlier.map(|pack| pack.bytes).sum();
        if earlier_bytes > 0 {
            tell(&format!("continuing after the {} that an earlier run has stored", mebibytes(earlier_bytes)));
            objects = self.still_needed(&**from, objects).await?;
        }

        let mut progress = Progress::new("copied", objects.iter().map(|object| object.bytes).sum());
        let mut fetcher = Fetcher::new(from.clone(), objects, self.options.stage_bytes);
        while let Some((object, blocks)) = fetcher.next().await? {
            for block in blocks {
                self.take(object.head.id, block).await?;
            }
            progress.add(object.bytes, &tell);
        }

        for group in Vec::from_iter(self.groups.keys().copied()) {
            self.flush(group).await?;
        }
        Ok(self.packs.complete().await?)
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
            let Some(route) = self.route((group, row.stream))? else { continue };
            let lacking = lacking(&route, Copied::of(&self.copied, route.to)?);
            if !lacking.is_empty() && route.translate(row.end) > lacking.start {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// `None` also for a stream whose group an earlier attempt has restored.
    fn route(&self, old: Place) -> io::Result<Option<Route>> {
        Ok(self.plan.route(old)?.filter(|route| self.groups.contains_key(&route.to.0)))
    }

    /// Adds a block to the next pack of its new group, if it continues its stream.
    async fn take(&mut self, source: PackId, stored: StoredBlock) -> Result<(), BackupError> {
        let Some(route) = self.route((source.group, stored.stream))? else { return Ok(()) };
        let (group, stream) = route.to;
        let (start, end) = (route.translate(stored.block.start), route.translate(stored.end));

        let copied = Copied::of(&self.copied, route.to)?;
        let lacking = lacking(&route, copied);
        if lacking.is_empty() || !(start..end).contains(&lacking.start) {
            return Ok(());
        }

        // A stream may be trimmed within a record, so it begins with a whole block. A pack can have records after the tail.
        let wanted = copied.map_or(start, |copied| copied.end)..end.min(lacking.end);
        let pack = copied.map_or(0, |copied| copied.pack);
        Copied { end: wanted.end, pack }.note(&self.copied, route.to)?;

        let treatment = self.treatment(group, &stored, wanted == (start..end));
        let mut block = stored.block;
        block.start = start;
        // A slice would keep the whole object in memory.
        let part = Part { source, block, stored: Bytes::copy_from_slice(&stored.bytes), wanted, treatment };
        self.add_part(group, stream, pack, part).await
    }

    fn treatment(&self, group: GroupId, stored: &StoredBlock, is_whole: bool) -> Treatment {
        let rewind = self.options.rewind.filter(|rewind| rewind.has_commit_times);
        let latest = rewind.map_or(Millis(u64::MAX), |rewind| rewind.to);

        // The records of version 1 have the time of their pack.
        let has_same_format = stored.version == self.groups[&group].version && stored.version > Version::V1;
        if is_whole && has_same_format && stored.block.time <= latest {
            return Treatment::Verbatim;
        }
        Treatment::Recode { latest }
    }

    async fn add_part(&mut self, group: GroupId, stream: StreamId, pack: u64, part: Part) -> Result<(), BackupError> {
        let new = self.groups.get_mut(&group).expect("invariant: a route leads to a group that imports");
        new.waiting_bytes += part.memory_bytes();
        self.waiting_bytes += part.memory_bytes();

        let prev = (pack > 0).then_some(pack);
        new.waiting.entry(stream).or_insert_with(|| NewRow { prev, parts: Vec::with_capacity(1) }).parts.push(part);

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

        let end_of = |(stream, row): (&StreamId, &NewRow)| Some((*stream, row.parts.last()?.wanted.end));
        let ends: Vec<(StreamId, Offset)> = rows.iter().filter_map(end_of).collect();
        let metadata = encode_copy_metadata(group, self.plan.data_groups, StreamId(1), &[], self.id);
        let pack = self.packs.begin(group, rows, metadata).await?;

        for (stream, end) in ends {
            Copied { end, pack }.note(&self.copied, (group, stream))?;
        }
        Ok(())
    }

    /// After [`Copier::copy`]: the number of streams that lack bytes because the backup is damaged, and the first of them.
    pub(super) fn damaged_streams(&self) -> io::Result<Option<(usize, StreamKey)>> {
        let (mut count, mut first) = (0, None);
        for old in self.plan.old_places() {
            let old = old?;
            let Some(route) = self.route(old)? else { continue };

            if !lacking(&route, Copied::of(&self.copied, route.to)?).is_empty() {
                count += 1;
                first = first.or(Some(old));
            }
        }
        first.map(|old| Ok((count, self.plan.key(old)?))).transpose()
    }

    /// Stores the records of all streams, so that the new store is restorable itself.
    ///
    /// All packs so far say that the copy is unfinished. Only when the store has them in all groups, each group gets a last
    /// one that does not.
    pub(super) async fn finish(&mut self) -> Result<(), BackupError> {
        let Plan { data_groups, next_stream, .. } = *self.plan;
        for (group, new) in &mut self.groups {
            for some in images(self.plan, *group, self.copied.clone(), self.options.rewind) {
                let some = some?;
                for step in some.chunks(STEP_STREAMS).flat_map(|step| encode_steps(self.plan, *group, step)) {
                    new.steps.push(self.steps.push(&step)?);
                }

                let metadata = encode_copy_metadata(*group, data_groups, next_stream, &some, self.id);
                self.packs.begin(*group, BTreeMap::new(), metadata).await?;
            }
        }
        self.packs.complete().await?;

        for (group, _) in self.groups.iter().filter(|(_, new)| !new.steps.is_empty()) {
            let metadata = encode_stream_metadata(*group, data_groups, next_stream, &[]);
            self.packs.begin(*group, BTreeMap::new(), metadata).await?;
        }
        self.packs.complete().await?;
        Ok(self.packs.confirm().await?)
    }

    /// The import steps of a group, after [`Copier::finish`]: its packs, and then its streams.
    pub(super) fn steps(&self, group: GroupId) -> impl Iterator<Item = Result<(Vec<PackRef>, Bytes), BackupError>> {
        let packs: Vec<Vec<PackRef>> = self.packs.stored(group).chunks(STEP_STREAMS).map(<[_]>::to_vec).collect();
        let steps = self.groups.get(&group).into_iter().flat_map(|new| &new.steps);

        let streams = steps.map(|step| Ok((Vec::new(), self.steps.get(step)?)));
        packs.into_iter().map(|packs| Ok((packs, Bytes::new()))).chain(streams)
    }
}

/// Splits stream records into steps of limited size.
fn encode_steps(plan: &Plan, group: GroupId, images: &[StreamMetadata]) -> Vec<Bytes> {
    let next = images.last().map_or(StreamId(1), |last| StreamId(last.id().0 + 1));
    let records = encode_stream_metadata(group, plan.data_groups, next, images);
    if records.len() <= plan.step_bytes || images.len() == 1 {
        return vec![records.into()];
    }
    let (first, second) = images.split_at(images.len() / 2);
    [encode_steps(plan, group, first), encode_steps(plan, group, second)].concat()
}

/// The streams of a new group with their newest packs, as many at a time as fit into a pack.
fn images(
    plan: &Plan,
    group: GroupId,
    copied: Arc<PlaceMap<2>>,
    rewind: Option<Rewind>,
) -> impl Iterator<Item = io::Result<Vec<StreamMetadata>>> {
    let mut all = plan.images(group).map(move |image| {
        let mut image = image?;
        let pack = Copied::of(&copied, (group, image.id()))?.map_or(0, |copied| copied.pack);
        image.relocate(image.id(), pack);
        if let Some(Rewind { to, has_commit_times }) = rewind {
            image.rewind_durations(to);
            if has_commit_times {
                image.rewind_commit_times(to);
            }
        }
        Ok(image)
    });
    std::iter::from_fn(move || {
        Some(all.by_ref().take(PACK_STREAMS).collect::<io::Result<Vec<_>>>())
            .filter(|some| !some.as_ref().is_ok_and(Vec::is_empty))
    })
}
