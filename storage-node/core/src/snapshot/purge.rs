//! The record of purges.

use std::sync::Arc;

use ursula_common::{Fingerprints, Millis};

use super::record;
use crate::purge::ErasedNames;
use crate::{CodecError, GroupPurge, Purge, Purges, Requests, State, StorePurge};

impl record::Purges {
    /// `None` for a state that knows of no purge.
    pub(super) fn of(state: &State) -> Option<record::Purges> {
        let Purges { last, done, running, waiting, held, store_keeps_versions } = state.purges;
        let GroupPurge { number, store } = state.purge;
        let encode = |names: &Option<Fingerprints>| names.as_ref().map(Fingerprints::encode).unwrap_or_default();
        let requests = running.map(|purge| purge.requests).unwrap_or_default();
        let record = record::Purges {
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
        (record != record::Purges::default()).then_some(record)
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
