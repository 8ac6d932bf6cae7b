//! The record of purges. Persisted: field numbers are never reused or changed.

use std::sync::Arc;

use prost::Message;
use ursula_common::{Fingerprints, Millis};

use crate::purge::ErasedNames;
use crate::{CodecError, GroupPurge, Purge, Purges, Requests, State, StorePurge};

/// The purges of the cluster in the meta group, and the progress of any other group.
#[derive(Clone, PartialEq, Message)]
pub(super) struct PurgeRecord {
    #[prost(uint64, tag = "1")]
    last: u64,
    #[prost(uint64, tag = "2")]
    done: u64,
    #[prost(uint64, optional, tag = "3")]
    running: Option<u64>,
    #[prost(uint64, tag = "4")]
    running_count: u64,
    #[prost(uint64, tag = "5")]
    running_oldest: u64,
    #[prost(uint64, tag = "6")]
    waiting_count: u64,
    #[prost(uint64, tag = "7")]
    waiting_oldest: u64,
    #[prost(uint64, tag = "8")]
    marked: u64,
    #[prost(bool, tag = "9")]
    must_rewrite: bool,
    #[prost(uint64, optional, tag = "10")]
    must_delete_until: Option<u64>,
    /// Empty for all names.
    #[prost(uint32, repeated, tag = "11")]
    running_names: Vec<u32>,
    #[prost(uint32, repeated, tag = "12")]
    waiting_names: Vec<u32>,
    #[prost(bool, tag = "13")]
    store_keeps_versions: bool,
    #[prost(uint64, tag = "14")]
    held_count: u64,
    /// The first and the last number of each range.
    #[prost(uint64, repeated, tag = "15")]
    held_ranges: Vec<u64>,
}

impl PurgeRecord {
    /// `None` for a state that knows of no purge.
    pub(super) fn of(state: &State) -> Option<PurgeRecord> {
        let Purges { last, done, running, waiting, held, store_keeps_versions } = state.purges;
        let GroupPurge { number, store } = state.purge;
        let encode = |names: &Option<Fingerprints>| names.as_ref().map(Fingerprints::encode).unwrap_or_default();
        let requests = running.map(|purge| purge.requests).unwrap_or_default();
        let record = PurgeRecord {
            last: last.0,
            done: done.0,
            running: running.map(|purge| purge.number.0),
            running_count: requests.count,
            running_oldest: requests.oldest.0,
            waiting_count: waiting.count,
            waiting_oldest: waiting.oldest.0,
            marked: number.0,
            must_rewrite: store == StorePurge::Rewrite,
            must_delete_until: match store {
                StorePurge::Delete(until) => Some(until.0),
                StorePurge::Rewrite | StorePurge::Done => None,
            },
            running_names: encode(&state.erased_names.running),
            waiting_names: encode(&state.erased_names.waiting),
            store_keeps_versions,
            held_count: held.count,
            held_ranges: state.held_requests.iter().flat_map(|(first, last)| [first.0, last.0]).collect(),
        };
        (record != PurgeRecord::default()).then_some(record)
    }

    pub(super) fn add_to(self, state: &mut State) -> Result<(), CodecError> {
        if self.last.max(self.running_count).max(self.waiting_count).max(self.held_count) >= 1 << 62 {
            return Err(CodecError::Damaged);
        }

        let (held, []) = self.held_ranges.as_chunks() else { return Err(CodecError::Damaged) };
        state.held_requests = Arc::new(held.iter().map(|[first, last]| (Millis(*first), Millis(*last))).collect());
        let oldest_held = state.held_requests.first().map_or(Millis(0), |(first, _)| *first);

        let requests = Requests { count: self.running_count, oldest: Millis(self.running_oldest) };
        state.purges = Purges {
            last: Millis(self.last),
            done: Millis(self.done),
            running: self.running.map(|number| Purge { number: Millis(number), requests }),
            waiting: Requests { count: self.waiting_count, oldest: Millis(self.waiting_oldest) },
            held: Requests { count: self.held_count, oldest: oldest_held },
            store_keeps_versions: self.store_keeps_versions,
        };

        let decode = |names: &[u32]| match names {
            [] => Ok(None),
            names => Fingerprints::decode(names).map(Some).ok_or(CodecError::Damaged),
        };
        state.erased_names =
            ErasedNames { running: decode(&self.running_names)?, waiting: decode(&self.waiting_names)? };

        let store = match (self.must_rewrite, self.must_delete_until) {
            (true, None) => StorePurge::Rewrite,
            (false, Some(until)) => StorePurge::Delete(Millis(until)),
            (false, None) => StorePurge::Done,
            (true, Some(_)) => return Err(CodecError::Damaged),
        };
        state.purge = GroupPurge { number: Millis(self.marked), store };
        Ok(())
    }
}
