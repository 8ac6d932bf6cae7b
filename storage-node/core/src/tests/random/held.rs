//! Replies on the walk that wait for offload. When a reply may be sent, packs must have what it reports, and in
//! the end none may be left.

use super::*;
use crate::{OffloadProgress, OffloadTarget};

/// What a reply reports.
pub(super) struct Reported {
    pub(super) group: GroupId,
    pub(super) key: StreamKey,
    /// The stream and its tail, if the stream existed.
    pub(super) stream: Option<(StreamId, Offset)>,
    /// The earlier stream of the name, if the stream did not exist.
    pub(super) gone: Option<StreamId>,
}

#[derive(Default)]
pub(super) struct Held {
    answers: Vec<(OffloadTarget, Reported)>,
    /// The streams that the last replies reported.
    seen: BTreeMap<StreamKey, StreamId>,
}

impl Walk {
    /// Holds the reply to an op, if the bucket requires that.
    pub(super) fn hold(&mut self, group: GroupId, op: &Op) {
        let (Some(key), state) = (op.stream_key(), self.world.state(group)) else { return };
        if state.ack(&key.bucket) != Some(Ack::Offloaded) {
            return;
        }
        let stream = state.stream(key).map(|stream| (stream.id, stream.tail));
        let gone = self.held.seen.remove(key).filter(|_| stream.is_none());
        self.held.seen.extend(stream.map(|(id, _)| (key.clone(), id)));
        let reported = Reported { group, key: key.clone(), stream, gone };
        match state.view().offload_target(key) {
            Some(wanted) => self.held.answers.push((wanted, reported)),
            None => self.store.assert_offloaded(state, &reported),
        }
    }

    /// Releases replies after the commit of a pack.
    pub(super) fn release_replies(&mut self, group: GroupId, progress: &OffloadProgress) {
        let all = std::mem::take(&mut self.held.answers);
        let is_reached =
            |(wanted, reported): &(OffloadTarget, Reported)| reported.group == group && progress.reaches(wanted);
        let (released, held): (Vec<_>, Vec<_>) = all.into_iter().partition(is_reached);
        self.held.answers = held;
        released.iter().for_each(|(_, reported)| self.store.assert_offloaded(self.world.state(group), reported));
    }

    pub(super) fn assert_no_reply_waits(&self) {
        assert!(self.held.answers.is_empty(), "a reply waits although everything is offloaded");
    }
}
