//! States as snapshots of their streams: lists, loads and publishes them. Never replaces a snapshot of a client that it has seen.

use metrics::Counter;
use sha2::{Digest, Sha256};
use tracing::debug;
use ursula_common::verb::{Op, PublishSnapshot, RemoveSnapshot, Reply, SnapshotCondition, SnapshotInfo, StreamInfo};
use ursula_common::{Error, StreamId, StreamKey};

use super::origin::{self, Origin};
use super::states::State;
use crate::cluster::pages::PageReader;
use crate::cluster::{Cluster, companions};

/// A snapshot that is a state of a fold.
#[derive(Debug, Clone)]
pub(super) struct Published {
    pub(super) info: SnapshotInfo,
    pub(super) origin: Origin,
}

impl Published {
    /// The newest snapshot of a stream, if a fold computed it.
    pub(super) fn newest(stream: &StreamInfo) -> Option<Published> {
        Published::of(stream.snapshot.as_deref()?)
    }

    fn of(info: &SnapshotInfo) -> Option<Published> {
        Origin::parse(&info.content_type).map(|origin| Published { info: info.clone(), origin })
    }
}

/// Whether clients publish the snapshots of this stream themselves.
pub(super) fn has_client_snapshot(stream: &StreamInfo) -> bool {
    stream.snapshot.as_ref().is_some_and(|newest| Origin::parse(&newest.content_type).is_none())
}

/// Whether the first byte of a stream is gone.
pub(super) fn is_trimmed(stream: &StreamInfo) -> bool {
    stream.earliest > stream.tail.first()
}

/// The snapshots of all streams. Cheap to clone.
#[derive(Clone)]
pub(super) struct Snapshots {
    cluster: Cluster,
    pages: PageReader,
    published: Counter,
}

impl Snapshots {
    /// `published` counts new snapshots.
    pub(super) fn new(cluster: Cluster, pages: PageReader, published: Counter) -> Snapshots {
        Snapshots { cluster, pages, published }
    }

    /// The states among the snapshots of a stream. They include the newest one of `stream`, even if it was replaced since.
    ///
    /// # Errors
    /// [`Error::StreamNotFound`] if the name belongs to another stream now, and those of the group.
    pub(super) async fn list(&self, key: &StreamKey, stream: &StreamInfo) -> Result<Vec<Published>, Error> {
        let mut all = Vec::from_iter(Published::newest(stream));
        if stream.snapshot.is_some() && stream.retention.snapshots() > 1 {
            let listed = self.cluster.list_snapshots(key, false).await?;
            if listed.info.id != stream.id {
                return Err(Error::StreamNotFound);
            }
            all.extend(listed.snapshots.iter().filter_map(|(snapshot, _)| Published::of(snapshot)));
        }
        Ok(all)
    }

    /// The replaced state at the beginning of a stream. A retention by snapshot trims only once the object store has the next
    /// snapshot, and until then the positions between the two have no other base.
    ///
    /// # Errors
    /// [`Error::SnapshotNotFound`] if the stream was trimmed or replaced since it was described, and those of the group.
    pub(super) async fn retired_base(&self, key: &StreamKey, stream: &StreamInfo) -> Result<Option<Published>, Error> {
        let may_exist =
            stream.retention.snapshot && stream.snapshot.as_ref().is_some_and(|newest| newest.at > stream.earliest);
        if !may_exist {
            return Ok(None);
        }

        let listed = match self.cluster.list_snapshots(key, false).await {
            // It may be the source of the stream that the caller reads.
            Err(Error::StreamGone) => return Err(Error::SnapshotNotFound),
            listed => listed?,
        };
        if (listed.info.id, listed.info.earliest) != (stream.id, stream.earliest) {
            return Err(Error::SnapshotNotFound);
        }
        let base = listed.retired_base.as_ref().and_then(Published::of);
        Ok(base.inspect(|_| debug!(situation = "retired_bases", "a state begins with a replaced snapshot")))
    }

    /// Reads a state.
    ///
    /// # Errors
    /// [`Error::SnapshotNotFound`] if a newer snapshot has replaced it, and those of the group.
    pub(super) async fn load(&self, key: &StreamKey, snapshot: &Published) -> Result<State, Error> {
        let content = companions::download(&self.pages, key, &snapshot.info).await?;
        Ok(State::new(
            content,
            origin::unmarked(&snapshot.info.content_type),
            snapshot.info.at,
            snapshot.origin.clone(),
        ))
    }

    /// Publishes a state of the stream `id`, unless the stream has a later snapshot, a more complete one, or one of a client.
    ///
    /// # Errors
    /// [`Error::OffsetInvalid`] if the state ends within a record, and those of the group. The attempt can be repeated.
    pub(super) async fn publish(&self, key: &StreamKey, id: StreamId, state: &State) -> Result<(), Error> {
        let upload = companions::new_upload();
        let companion = key.companion(upload);
        let published = async {
            companions::upload(&self.cluster, &companion, state.content.clone()).await?;
            self.commit(key, id, state, upload).await
        };
        let published = published.await;
        if published == Ok(true) {
            self.published.increment(1);
        } else {
            // If the snapshot was published after all, the deletion does nothing.
            drop(self.cluster.submit(&Op::Delete(companion)).await);
        }
        match published {
            Ok(_) | Err(Error::SnapshotStale { .. } | Error::SnapshotDiffers | Error::SnapshotMismatch { .. }) => {
                Ok(())
            }
            Err(Error::OutcomeUnknown | Error::ResultForgotten) => Err(Error::Unavailable),
            Err(error) => Err(error),
        }
    }

    /// Makes an upload the snapshot. Returns whether it is that now.
    async fn commit(&self, key: &StreamKey, id: StreamId, state: &State, upload: u64) -> Result<bool, Error> {
        // An upload ends with its stream. So after this check, the state cannot reach a new stream of the same name.
        let stream = self.cluster.describe(key).await?;
        let is_better = |newest: Published| {
            let Published { info, origin } = newest;
            origin.digest == state.origin.digest && info.at >= stream.earliest && origin.start < state.origin.start
        };
        if stream.id != id || has_client_snapshot(&stream) || Published::newest(&stream).is_some_and(is_better) {
            return Ok(false);
        }
        let (content_type, digest) = (state.origin.add_to(&state.content_type), Sha256::digest(&state.content).into());
        // A new version replaces the state of the old one at the same offset.
        let replaced = stream.snapshot.as_deref().filter(|newest| newest.at == state.at);
        let mut condition = replaced.map_or(SnapshotCondition::Any, |newest| SnapshotCondition::Is(newest.digest));
        if replaced.is_some_and(|old| old.digest == digest && old.content_type != content_type) && !is_trimmed(&stream)
        {
            // The same bytes would keep their old origin.
            self.cluster
                .submit(&Op::RemoveSnapshot(RemoveSnapshot { key: key.clone(), at: state.at, condition }))
                .await?;
            condition = SnapshotCondition::Any;
        }
        let (key, at, bytes) = (key.clone(), state.at, state.content.len() as u64);
        let publish = PublishSnapshot { key, at, cut: None, upload, content_type, bytes, digest, condition };
        let reply = self.cluster.submit(&Op::PublishSnapshot(publish)).await?;
        Ok(matches!(reply, Reply::SnapshotPublished { new: true, .. }))
    }
}
