//! Snapshots on the walk: each upload gets a new number. If a stream was trimmed to a snapshot, the packs alone
//! must have that snapshot.

use super::*;
use crate::stream::{Presence, Stream};

/// The uploads that ops are about: those that were not published, and the newest snapshots.
#[derive(Default)]
pub(super) struct Uploads {
    last: u64,
    known: BTreeMap<StreamKey, Vec<u64>>,
}

impl Walk {
    /// Makes an op about an upload use an existing one, mostly of an existing stream.
    pub(super) fn choose_upload(&mut self, op: &mut Op) {
        match op {
            Op::Create(Create { key, .. }) if key.name.is_companion() => {
                *key = self.any_stream(key);
                self.uploads.last += 1;
                *key = key.companion(self.uploads.last);
                self.uploads.known.entry(key.owner()).or_default().push(self.uploads.last);
            }
            Op::Append(Append { key, .. }) | Op::Delete(key) | Op::Touch(key) if key.name.is_companion() => {
                *key = key.companion(self.any_upload(key));
            }
            Op::PublishSnapshot(publish) => {
                publish.key = self.any_stream(&publish.key);
                publish.upload = self.any_upload(&publish.key);
                let uploaded = self.model.streams.get(&publish.key.companion(publish.upload));
                if let Some(uploaded) = uploaded.filter(|_| self.dice.chance(90)) {
                    publish.bytes = uploaded.bytes.len() as u64;
                }
                let stream = self.model.streams.get(&publish.key).map(|stream| (stream.earliest.0, stream.tail().0));
                if let Some((earliest, tail)) = stream.filter(|_| self.dice.chance(90)) {
                    publish.at = Offset(earliest + self.dice.below(tail - earliest + 1));
                }
            }
            _ => {}
        }
    }

    /// Mostly a stream with a snapshot retention.
    fn any_stream(&mut self, key: &StreamKey) -> StreamKey {
        let plain = self.model.streams.iter().filter(|(key, _)| !key.name.is_companion());
        let retained: Vec<_> =
            plain.filter(|(_, stream)| stream.retention.snapshot).map(|(key, _)| key.clone()).collect();
        if retained.is_empty() || self.dice.chance(20) { key.clone() } else { self.dice.pick(&retained) }
    }

    /// Mostly one of the newest uploads.
    fn any_upload(&mut self, key: &StreamKey) -> u64 {
        let known = self.uploads.known.get(&key.owner()).map_or(&[][..], Vec::as_slice);
        let newest = &known[known.len().saturating_sub(3)..];
        if newest.is_empty() { 1 << 32 } else { self.dice.pick(newest) }
    }

    /// Applies an op about snapshots to the model. Packs may need what it drops, which clients cannot name any more.
    pub(super) fn change_snapshots(
        &mut self,
        key: &StreamKey,
        change: impl FnOnce(&mut Model) -> Result<Reply, Error>,
    ) -> Result<Reply, Error> {
        let named = |model: &Model| -> BTreeSet<u64> {
            let snapshots = model.streams.get(key).into_iter().flat_map(|stream| &stream.snapshots);
            snapshots.map(|known| known.upload).collect()
        };
        let before = named(&self.model);
        let answer = change(&mut self.model);
        let after = named(&self.model);
        if let Some(known) = self.uploads.known.get_mut(key) {
            known.retain(|upload| !before.contains(upload) || after.contains(upload));
        }
        answer
    }

    pub(super) fn compare_snapshots(&self, key: &StreamKey) {
        let state = self.world.state(home(key));
        let (Ok(info), Ok(all)) = (state.view().info(key, self.world.now), state.view().snapshots(key, self.world.now))
        else {
            return;
        };
        let expected = &self.model.streams[key].snapshots;
        assert_eq!(info.snapshot.as_deref(), expected.last(), "{key}");
        let usable: Vec<_> = expected.iter().filter(|known| known.at >= info.earliest).collect();
        assert_eq!(all.iter().map(|(known, _)| known).collect::<Vec<_>>(), usable, "{key}");
        assert!(all.iter().all(|(_, time)| (START..=self.world.now).contains(time)), "{key}");
    }

    /// Packs never had what was trimmed before offload was enabled.
    pub(super) fn begin_packs(&mut self, group: GroupId) {
        for key in self.model.streams.keys().filter(|key| home(key) == group).cloned().collect::<Vec<_>>() {
            self.observe(&key);
            let stream = self.model.streams.get_mut(&key).expect("the stream exists");
            stream.trimmed = stream.trimmed.max(stream.earliest);
        }
    }

    /// Checks all streams in packs: a restored stream begins at its newest complete snapshot, or before it.
    pub(super) fn check_restored<'a>(&self, streams: impl Iterator<Item = (&'a StreamKey, &'a Stream)>) {
        let streams: BTreeMap<_, _> = streams.map(|(key, stream)| ((key, stream.id), stream)).collect();
        let is_whole =
            |key: &StreamKey, bytes| streams.iter().any(|((known, _), upload)| *known == key && upload.is_whole(bytes));
        for ((key, id), stream) in &streams {
            let (Some(retained), Some(model)) = (stream.retained(), self.model.streams.get(key)) else { continue };
            // The removal of the stream may not be in packs yet.
            let known = self.world.state(home(key)).stream(key);
            let is_there = known.is_some_and(|known| known.id == *id && known.presence == Presence::Live);
            if !is_there || stream.presence != Presence::Live || retained.has_limits() {
                continue;
            }
            let named = stream.snapshots().into_iter().flat_map(|all| all.iter()).rev();
            let mut whole = named.filter(|known| is_whole(&key.companion(known.info.upload), known.info.bytes));
            let begins = whole.next().map_or(model.trimmed, |newest| newest.info.at.max(model.trimmed));
            assert!(
                retained.earliest <= begins,
                "{key} is restored from {} on, its snapshot is at {begins}",
                retained.earliest
            );
        }
    }
}
