//! The end of a copy: stores the records of all streams, and prepares the steps of the import.

use std::collections::BTreeMap;
use std::io;

use bytes::Bytes;
use ursula_common::packs::PackRef;
use ursula_common::{GroupId, PackSet, StreamId};
use ursula_stream_core::{GROUP_RANGES_MAX, StreamMetadata, encode_stream_metadata};

use super::Copier;
use crate::error::BackupError;
use crate::plan::{Plan, Rewind};
use crate::temporary::scratch::StreamAddress;

/// The stream records in one step of an import. A node copies most of its memtable for each step, so small steps are
/// expensive.
const STEP_STREAMS: usize = 4096;
/// The stream records in a pack.
const PACK_STREAMS: usize = 16 << 10;

impl Copier {
    /// Stores the records of all streams, so that the new store is restorable itself.
    ///
    /// All packs so far say that the copy is unfinished. Only when the store has them in all groups, each group gets a last
    /// one that does not.
    pub(crate) async fn finish(&mut self) -> Result<(), BackupError> {
        let groups = Vec::from_iter(self.groups.keys().copied());
        for group in &groups {
            self.store_streams(*group).await?;
        }
        self.packs.complete().await?;

        for group in groups.into_iter().filter(|group| !self.packs.stored(*group).is_empty()).collect::<Vec<_>>() {
            let metadata = encode_stream_metadata(group, self.plan.data_groups, self.plan.next_stream, &[], None);
            self.packs.begin(group, BTreeMap::new(), metadata).await?;
        }
        self.packs.complete().await?;
        Ok(self.packs.confirm().await?)
    }

    /// The import steps of a group, after [`Copier::finish`]: its packs, and then its streams.
    pub(crate) fn steps(&self, group: GroupId) -> impl Iterator<Item = Result<(Vec<PackRef>, Bytes), BackupError>> {
        let packs: Vec<Vec<PackRef>> = self.packs.stored(group).chunks(STEP_STREAMS).map(<[_]>::to_vec).collect();
        let steps = self.groups.get(&group).into_iter().flat_map(|new| &new.steps);

        let streams = steps.map(|step| Ok((Vec::new(), self.steps.get(step)?)));
        packs.into_iter().map(|packs| Ok((packs, Bytes::new()))).chain(streams)
    }

    async fn store_streams(&mut self, group: GroupId) -> Result<(), BackupError> {
        let mut images = self.plan.images(group);

        loop {
            let pack = self.packs.next(group);
            let address =
                |image: io::Result<(StreamAddress, StreamMetadata)>| image.and_then(|image| self.placed(image, pack));
            let some: Vec<StreamMetadata> =
                images.by_ref().take(PACK_STREAMS).map(address).collect::<Result<_, _>>()?;
            if some.is_empty() {
                return Ok(());
            }

            let new = self.groups.get_mut(&group).expect("invariant: the group imports");
            for step in some.chunks(STEP_STREAMS).flat_map(|step| encode_steps(&self.plan, group, step)) {
                new.steps.push(self.steps.push(&step)?);
            }

            let Plan { data_groups, next_stream, .. } = self.plan;
            let metadata = encode_stream_metadata(group, data_groups, next_stream, &some, Some(self.id));
            self.packs.begin(group, BTreeMap::new(), metadata).await?;
        }
    }

    /// A stream with its packs. Its record will be in `record_pack`.
    fn placed(
        &mut self,
        (old, mut image): (StreamAddress, StreamMetadata),
        record_pack: u64,
    ) -> io::Result<StreamMetadata> {
        let copied = self.copied.get(old)?;

        // A stream that was trimmed to its tail needs none of its rows.
        let newest =
            copied.as_ref().filter(|copied| copied.offsets.end > image.start()).map_or(0, |copied| copied.pack);
        image.relocate(image.id(), newest);

        if let Some(copied) = copied.as_ref().filter(|copied| copied.offsets.start < image.start())
            && let Some(new) = self.groups.get_mut(&copied.group)
        {
            new.trimmed = new.trimmed.union(&copied.footprint).limited(GROUP_RANGES_MAX);
        }

        let rows = copied.map(|copied| copied.footprint).unwrap_or_default();
        image.set_footprint(rows.union(&PackSet::of(record_pack..=record_pack)));

        if let Some(Rewind { to, has_commit_times }) = self.options.rewind {
            image.rewind_durations(to);
            if has_commit_times {
                image.rewind_commit_times(to);
            }
        }
        Ok(image)
    }
}

/// Splits stream records into steps of limited size.
fn encode_steps(plan: &Plan, group: GroupId, images: &[StreamMetadata]) -> Vec<Bytes> {
    let next = images.last().map_or(StreamId(1), |last| StreamId(last.id().0 + 1));
    let records = encode_stream_metadata(group, plan.data_groups, next, images, None);
    if records.len() <= plan.step_bytes || images.len() == 1 {
        return vec![records.into()];
    }

    let (first, second) = images.split_at(images.len() / 2);
    [encode_steps(plan, group, first), encode_steps(plan, group, second)].concat()
}
