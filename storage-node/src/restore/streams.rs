//! The streams of a backup, each with its newest record, by place and by name. They are collected from packs, the newest first.

use std::collections::BTreeMap;
use std::io;

use ursula_common::verb::{ForkLink, SnapshotInfo};
use ursula_common::{GroupId, StreamKey};
use ursula_stream_core::{PackMetadata, StreamMetadata};

use super::Backup;
use super::scratch::{Place, place_key, place_of};

/// Kinds of keys: a stream, with an empty value if it was removed or its name was used again; and the place of a name.
const STREAM: u8 = 0;
const NAME: u8 = 1;

impl Backup {
    /// Adds the streams of a pack that no later one has.
    pub(super) fn add_streams(&mut self, images: PackMetadata) -> io::Result<()> {
        let group = images.group;
        // A stream and its deletion are never in the same pack.
        for id in images.removed {
            if !self.knows((group, id))? {
                self.scratch.put(STREAM, &place_key((group, id)), &[])?;
            }
        }
        for image in images.streams {
            let (place, name) = (place_key((group, image.id())), name_key(image.key()));
            if self.scratch.has(STREAM, &place)? {
                continue;
            }
            // A reused name belongs to the stream in the later pack. The deletion of the other one is in no pack yet.
            if self.scratch.has(NAME, &name)? {
                self.scratch.put(STREAM, &place, &[])?;
                continue;
            }
            self.scratch.put(STREAM, &place, &image.encode())?;
            self.scratch.put(NAME, &name, &place)?;
            self.groups.entry(group).or_default().streams += 1;
        }
        Ok(())
    }

    /// Whether packs have a record or the deletion of a stream.
    pub(super) fn knows(&self, place: Place) -> io::Result<bool> {
        self.scratch.has(STREAM, &place_key(place))
    }

    /// The stream at a place.
    pub(super) fn stream(&self, place: Place) -> io::Result<Option<StreamMetadata>> {
        self.scratch.get(STREAM, &place_key(place))?.map_or(Ok(None), |value| decode(&value))
    }

    /// The stream with a stored name, and its group.
    pub(super) fn named(&self, key: &StreamKey) -> io::Result<Option<(GroupId, StreamMetadata)>> {
        let Some(place) = self.scratch.get(NAME, &name_key(key))? else { return Ok(None) };
        let place = place_of(&place)?;
        Ok(self.stream(place)?.map(|image| (place.0, image)))
    }

    /// The source of a fork, which may be kept.
    pub(super) fn source(&self, link: &ForkLink) -> io::Result<Option<(GroupId, StreamMetadata)>> {
        let with_id = |key: &StreamKey| Ok(self.named(key)?.filter(|(_, image)| image.id() == link.source_id));
        with_id(&link.source).transpose().or_else(|| with_id(&link.source.kept(link.source_id)).transpose()).transpose()
    }

    /// The complete uploads of the snapshots of a stream, by their numbers.
    pub(super) fn whole_uploads(&self, image: &StreamMetadata) -> io::Result<BTreeMap<u64, (GroupId, StreamMetadata)>> {
        let mut whole = BTreeMap::new();
        for SnapshotInfo { upload, bytes, .. } in image.snapshots() {
            let found = self.named(&image.key().companion(*upload))?;
            whole.extend(found.filter(|(_, companion)| companion.is_whole(*bytes)).map(|found| (*upload, found)));
        }
        Ok(whole)
    }

    /// All streams with their groups, in the order of their places.
    pub fn all(&self) -> impl Iterator<Item = io::Result<(GroupId, StreamMetadata)>> + use<> {
        let decode = |(place, value): (Vec<u8>, Vec<u8>)| {
            decode(&value)?.map(|image| Ok((place_of(&place)?.0, image))).transpose()
        };
        self.scratch.scan(STREAM, &[]).filter_map(move |entry| entry.and_then(decode).transpose())
    }

    /// Makes it as if packs lacked a stream.
    #[cfg(test)]
    pub(super) fn forget(&self, key: &StreamKey) {
        let (group, image) = self.named(key).expect("read").expect("a stream");
        self.scratch.put(STREAM, &place_key((group, image.id())), &[]).expect("written");
    }
}

fn name_key(key: &StreamKey) -> Vec<u8> {
    [key.bucket.as_str().as_bytes(), &[0], key.name.as_str().as_bytes()].concat()
}

fn decode(value: &[u8]) -> io::Result<Option<StreamMetadata>> {
    (!value.is_empty()).then(|| StreamMetadata::decode(value).ok_or(io::ErrorKind::InvalidData.into())).transpose()
}
