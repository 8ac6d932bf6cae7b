//! The record that stands for the streams of a state if tables have them: what a decoder would otherwise count.

use ursula_common::{Millis, StreamId};

use super::record::Summary;
use crate::indexes::StoredOrders;
use crate::quota::PerQuota;
use crate::quota::usage::Usage;
use crate::{CodecError, State};

impl Summary {
    pub(super) fn of(state: &State) -> Summary {
        let shares = state.buckets.values().flat_map(|bucket| [bucket.shares.streams, bucket.shares.bytes]);
        let usage = state.buckets.values().filter(|_| state.works_in_batches()).map(|bucket| &bucket.usage);
        Summary {
            streams: state.stream_count as u64,
            kept: state.kept.count as u64,
            unoffloaded_bytes: state.packs.as_ref().map_or(0, |packs| packs.bytes),
            tickets: state.stored.tickets as u64,
            first_ticket: state.stored.first_ticket,
            first_deadline: state.stored.first_deadline.map(|(at, _)| at.0),
            used: shares.flatten().map(|share| share.used).collect(),
            usage: usage.flat_map(|usage| [usage.records, usage.used.streams, usage.used.bytes]).collect(),
            timers: state.timers.pending as u64,
        }
    }

    pub(super) fn add_to(self, state: &mut State) -> Result<(), CodecError> {
        let Summary { streams, kept, unoffloaded_bytes, tickets, first_ticket, first_deadline, used, usage, timers } =
            self;
        let has_tables = state.needs_tables() || (streams == 0 && state.tables().is_some());
        if !has_tables
            || state.stream_count > 0
            || kept.max(tickets) > streams
            || streams.max(unoffloaded_bytes).max(timers) >= 1 << 62
        {
            return Err(CodecError::Damaged);
        }
        (state.stream_count, state.kept.count) = (streams as usize, kept as usize);
        let first_deadline = first_deadline.map(|at| (Millis(at), StreamId(0)));
        state.stored = StoredOrders { first_deadline, tickets: tickets as usize, first_ticket };
        state.timers.pending = timers as usize;
        state.timers.first_stored = (timers > 0).then_some((Millis(0), StreamId(0)));
        state.packs.iter_mut().for_each(|packs| packs.bytes = unoffloaded_bytes);
        if state.works_in_batches() && usage.len() != 3 * state.buckets.len() {
            return Err(CodecError::Damaged);
        }
        for (bucket, &[records, streams, bytes]) in state.buckets.values_mut().zip(usage.as_chunks().0) {
            bucket.usage = Usage { records, used: PerQuota { streams, bytes } };
        }
        let mut used = used.into_iter();
        for share in state
            .buckets
            .values_mut()
            .flat_map(|bucket| [&mut bucket.shares.streams, &mut bucket.shares.bytes])
            .flatten()
        {
            share.used = used.next().ok_or(CodecError::Damaged)?;
        }
        used.next().map_or(Ok(()), |_| Err(CodecError::Damaged))
    }
}
