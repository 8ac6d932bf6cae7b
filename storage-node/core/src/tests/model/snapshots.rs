//! Snapshots in the model: those of each stream that readers get, and uploads as ordinary streams.

use ursula_common::verb::{Lifetime, PublishSnapshot, RemoveSnapshot, Reply, SnapshotCondition, SnapshotInfo};
use ursula_common::{Error, Offset, StreamKey};

use super::Model;

impl Model {
    pub(in crate::tests) fn publish(&mut self, publish: &PublishSnapshot) -> Result<Reply, Error> {
        let PublishSnapshot { key, upload, bytes, digest, .. } = publish;
        let (now, companion) = (self.now, key.companion(*upload));
        let stream = self.live_stream(key)?;
        let (at, old) = (stream.place(publish.at), stream.snapshots.clone());
        if at.first() != stream.first || at < stream.earliest {
            return Err(Error::OffsetGone { earliest: stream.earliest.into(), snapshot: None });
        }
        if at > stream.tail() {
            return Err(Error::OffsetInvalid);
        }
        if let Some(newest) = old.last().filter(|newest| newest.at > at) {
            return Err(Error::SnapshotStale { newest: newest.at.into() });
        }
        let here = old.last().filter(|newest| newest.at == at);
        condition(publish.condition, here)?;
        let is_old = old.iter().any(|old| old.upload == *upload);
        if here.is_some_and(|here| here.digest == *digest) {
            if !is_old {
                self.streams.remove(&companion);
            }
            return Ok(Reply::SnapshotPublished { new: false, at });
        }
        if here.is_some() && publish.condition == SnapshotCondition::Any {
            return Err(Error::SnapshotDiffers);
        }
        if is_old {
            return Err(Error::Malformed);
        }
        let uploaded = self.live_stream(&companion).ok().filter(|uploaded| uploaded.bytes.len() as u64 == *bytes);
        let uploaded = uploaded.ok_or(Error::SnapshotIncomplete)?;
        (uploaded.lifetime, uploaded.closed) = (Lifetime::Forever, true);
        let content_type = publish.content_type.clone();
        let info = SnapshotInfo { at, upload: *upload, content_type, bytes: *bytes, digest: *digest };
        let stream = self.streams.get_mut(key).expect("it was there");
        stream.touched = now;
        stream.published.push(at);
        let kept = stream.retention.snapshots();
        self.drop_snapshot(key, at);
        let snapshots = &mut self.streams.get_mut(key).expect("it was there").snapshots;
        snapshots.push(info);
        if snapshots.len() > kept {
            let oldest = snapshots.remove(0);
            self.streams.remove(&key.companion(oldest.upload));
        }
        Ok(Reply::SnapshotPublished { new: true, at })
    }

    pub(in crate::tests) fn remove_snapshot(&mut self, remove: &RemoveSnapshot) -> Result<Reply, Error> {
        let stream = self.live_stream(&remove.key)?;
        let at = stream.place(remove.at);
        let here = stream.snapshots.iter().find(|here| here.at == at).ok_or(Error::SnapshotNotFound)?;
        condition(remove.condition, Some(here))?;
        self.drop_snapshot(&remove.key, at);
        let stream = self.streams.get_mut(&remove.key).expect("it was there");
        if stream.snapshots.is_empty() {
            stream.trimmed = stream.earliest;
        }
        Ok(Reply::Done)
    }

    /// Drops the snapshot at an offset, and those before the beginning of the stream.
    fn drop_snapshot(&mut self, key: &StreamKey, at: Offset) {
        let stream = self.streams.get_mut(key).expect("it was there");
        let earliest = stream.earliest;
        let gone: Vec<_> = stream.snapshots.extract_if(.., |old| old.at == at || old.at < earliest).collect();
        gone.iter().for_each(|gone| drop(self.streams.remove(&key.companion(gone.upload))));
    }
}

fn condition(wanted: SnapshotCondition, here: Option<&SnapshotInfo>) -> Result<(), Error> {
    let current = here.map(|here| here.digest);
    match wanted {
        SnapshotCondition::Absent if current.is_some() => Err(Error::SnapshotMismatch { current }),
        SnapshotCondition::Is(digest) if current != Some(digest) => Err(Error::SnapshotMismatch { current }),
        _ => Ok(()),
    }
}
