//! Chooses the streams that can be restored: forks need their sources, and snapshots their uploads.

use std::io;

use ursula_common::GroupId;
use ursula_common::verb::ForkLink;
use ursula_stream_core::StreamMetadata;

use super::{BEGINNING, FORK, IS_RESTORABLE, Plan, SNAPSHOT, SOURCE, SkippedStream};
use crate::source::streams::Summary;
use crate::temporary::scratch::{StreamAddress, address_key};

impl Plan {
    /// Notes what the live streams need, and which of them cannot be restored. Only forks could read a hidden one.
    pub(crate) fn choose(&mut self) -> io::Result<()> {
        let mut skipped = Vec::new();
        for stream in self.backup.summaries() {
            let (address @ (group, _), summary) = stream?;
            if summary.is_independent && !self.damaged.contains(&address) {
                continue;
            }
            let image = self.backup.record(&summary)?;
            match self.obstacle(group, &image)? {
                _ if !image.is_live() => {}
                Some(why) => {
                    let order = (!self.damaged.contains(&(group, image.id()))).then(|| depth(&image));
                    skipped.push((order, SkippedStream { group, key: image.key().clone(), why }));
                }
                None => {
                    self.shorten(group, &image)?;
                    self.note_needs((group, image))?;
                }
            }
        }
        // The causes come before their consequences.
        skipped.sort_by_key(|(order, _)| *order);
        self.skipped = skipped.into_iter().map(|(_, skipped)| skipped).collect();
        Ok(())
    }

    /// Why a stream cannot be restored. Forks need their source.
    fn obstacle(&self, group: GroupId, image: &StreamMetadata) -> io::Result<Option<String>> {
        if self.damaged.contains(&(group, image.id())) {
            return Ok(Some("bytes of it are damaged or missing".to_owned()));
        }
        let Some(link @ ForkLink { at, source: name, .. }) = image.fork() else { return Ok(None) };
        let source = self.backup.source(link)?.filter(|(_, source)| depth(source) < link.depth);
        Ok(match source {
            Some((group, source)) if self.is_restorable(group, &source)? => (source.tail() < *at)
                .then(|| format!("it is a fork of {name} at {at}, which is restored up to {}", source.tail())),
            Some(_) | None => Some(format!("it is a fork of {name}, which is not restored")),
        })
    }

    /// Remembers the answer for forks, so that a chain is followed once.
    fn is_restorable(&self, group: GroupId, image: &StreamMetadata) -> io::Result<bool> {
        let key = address_key((group, image.id()));
        if image.fork().is_none() {
            return Ok(self.obstacle(group, image)?.is_none());
        }
        if let Some(known) = self.scratch.get(IS_RESTORABLE, &key)? {
            return Ok(known == [1]);
        }
        let is_restorable = self.obstacle(group, image)?.is_none();
        self.scratch.put(IS_RESTORABLE, &key, &[is_restorable.into()]).map(|()| is_restorable)
    }

    /// Notes where a restorable fork must begin, if its sources lack what it has inherited. Groups offload at different moments,
    /// so packs can have a fork whose deletion has already released its source. A restored cluster can have such forks, too.
    fn shorten(&mut self, group: GroupId, image: &StreamMetadata) -> io::Result<()> {
        let (mut begin, mut end) = (image.earliest(), image.tail());
        let mut next = image.fork().cloned();
        while let Some(link) = next.filter(|link| begin < link.at) {
            let (_, source) = self.backup.source(&link)?.ok_or(io::ErrorKind::InvalidData)?;
            end = end.min(link.at);
            begin = begin.max(source.first_needed().min(end));
            next = source.fork().cloned();
        }
        if begin == image.earliest() {
            return Ok(());
        }

        let why =
            format!("it is a fork, and its sources no longer have its first {} bytes", begin.0 - image.earliest().0);
        self.shortened.push(SkippedStream { group, key: image.key().clone(), why });
        self.scratch.put(BEGINNING, &address_key((group, image.id())), &begin.0.to_be_bytes())
    }

    /// Notes the snapshots of a restored stream, and its sources as far as they are not noted yet.
    fn note_needs(&self, (mut group, mut image): (GroupId, StreamMetadata)) -> io::Result<()> {
        for (_, upload) in self.snapshots(&image)? {
            self.scratch.put(SNAPSHOT, &address_key(upload), &[])?;
        }
        while let Some((source_group, source)) =
            image.fork().map(|link| self.backup.source(link)).transpose()?.flatten()
        {
            let source_key = address_key((source_group, source.id()));
            self.scratch.put(FORK, &[&source_key[..], &address_key((group, image.id()))].concat(), &[])?;
            if self.scratch.has(SOURCE, &source_key)? {
                break;
            }
            self.scratch.put(SOURCE, &source_key, &[])?;
            (group, image) = (source_group, source);
        }
        Ok(())
    }

    /// The complete snapshots of a stream, with the addresses of their uploads: both were offloaded at different moments.
    pub(crate) fn snapshots(&self, image: &StreamMetadata) -> io::Result<Vec<(u64, StreamAddress)>> {
        let mut whole = self.backup.whole_uploads(image)?;
        whole.retain(|_, (group, upload)| !self.damaged.contains(&(*group, upload.id())));
        let chosen = image.restorable_snapshots(|upload, _| whole.contains_key(&upload));
        Ok(chosen.into_iter().map(|upload| (upload, (whole[&upload].0, whole[&upload].1.id()))).collect())
    }

    /// Leaves out deleted streams without restored forks, and uploads that are no snapshot.
    pub(crate) fn is_restored(&self, old: StreamAddress, summary: &Summary) -> io::Result<bool> {
        if summary.is_independent {
            return Ok(!self.damaged.contains(&old));
        }
        let image = self.backup.record(summary)?;
        match image.key().name.is_companion() {
            true => self.scratch.has(SNAPSHOT, &address_key(old)),
            false if image.is_live() => self.is_restorable(old.0, &image),
            false => self.scratch.has(SOURCE, &address_key(old)),
        }
    }
}

fn depth(image: &StreamMetadata) -> u32 {
    image.fork().map_or(0, |link| link.depth)
}
