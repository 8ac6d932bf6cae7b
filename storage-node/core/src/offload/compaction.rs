//! Compaction: which objects replace others, and what happens to the replaced ones. Makes and deletes no
//! object.
//!
//! A replaced object stays listed until the store has confirmed its deletion, so that none is left there for
//! ever.
//!
//! The newest object is never merged, because the next pack names it. Objects are deleted only after a newer pack is committed: a
//! deposed leader may have stored a second pack with the newest number, and a restore that chooses the second pack needs the
//! replaced objects.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use bytes::Bytes;
use ursula_common::packs::PackRef;
use ursula_common::verb::{MergePacks, Op, Reply};
use ursula_common::{Error, Millis, StreamId, StreamKey};

use super::Queued;
use crate::state::Bucket;
use crate::stream::Stream;
use crate::{CodecError, SharedMap, State, View};

/// Largest number of replaced objects that may still be in the store. Beyond it, no more are replaced.
pub(crate) const REPLACED_MAX: usize = 16 << 10;
/// The same for [`Op::MergePacksKeepingMore`]: 13 days of a pack every 5 seconds.
pub(crate) const REPLACED_MORE_MAX: usize = 256 << 10;

/// A replaced object.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Replaced {
    /// The object.
    pub object: PackRef,
    /// When it was replaced.
    pub at: Millis,
    /// The newest pack at that time. The object is needed until there is a newer one: until then a restore may
    /// take another object of the same number for the newest pack, and that object may record fewer trims and
    /// refer to bytes in this one.
    pub newest: u64,
}

/// Replaces several objects by one.
pub(crate) fn merge(state: &mut State, merge: MergePacks, replaced_max: usize) -> Result<Reply, Error> {
    let MergePacks { replaced, object } = merge;
    let now = state.now;
    let Some(packs) = &mut state.packs else { return Err(Error::Malformed) };
    let fits = packs.catalogue.can_replace(&replaced, &object) && packs.replaced.len() + replaced.len() <= replaced_max;
    if !fits {
        return Err(Error::Malformed);
    }
    let newest = packs.catalogue.next() - 1;
    Arc::make_mut(&mut packs.catalogue).replace(&replaced, object);
    Arc::make_mut(&mut packs.replaced).extend(replaced.into_iter().map(|object| Replaced { object, at: now, newest }));
    // A pack must follow, even if nothing else changes: see `Replaced::newest`.
    state.mark_group_changed();
    Ok(Reply::Done)
}

/// Forgets replaced objects that the store has deleted. A repeated command changes nothing.
pub(crate) fn confirm_deleted(state: &mut State, gone: &[PackRef]) -> Result<Reply, Error> {
    let Some(packs) = &mut state.packs else { return Err(Error::Malformed) };
    let gone: BTreeSet<u64> = gone.iter().map(|object| object.nonce).collect();
    Arc::make_mut(&mut packs.replaced).retain(|replaced| !gone.contains(&replaced.object.nonce));
    Ok(Reply::Done)
}

impl State {
    /// The op that can replace `count` more objects; `None` until some are deleted.
    pub fn merge_op(&self, count: usize) -> Option<fn(Box<MergePacks>) -> Op> {
        match self.replaced_objects().len() + count {
            all if all <= REPLACED_MAX => Some(Op::MergePacks),
            all if all <= REPLACED_MORE_MAX => Some(Op::MergePacksKeepingMore),
            _ => None,
        }
    }

    /// Replaced objects that may still be in the store, oldest first.
    pub fn replaced_objects(&self) -> impl ExactSizeIterator<Item = &Replaced> {
        self.packs.as_ref().map(|packs| packs.replaced.iter()).unwrap_or_default()
    }

    /// Removed streams that packs may still have as if they existed.
    pub fn removed_streams(&self) -> impl Iterator<Item = StreamId> {
        self.packs.iter().flat_map(|packs| packs.queue.iter()).filter_map(|(_, waiting)| match waiting {
            Queued::Removed(stream) => Some(*stream),
            Queued::Stream(_) => None,
        })
    }
}

/// The metadata of an object that replaces others: the newest state of the group, the newest metadata of each
/// wanted stream, and the removals that are needed because earlier packs may have their streams.
///
/// # Errors
/// If the metadata of an object is damaged, or there are no objects.
pub fn merge_metadata(
    oldest_first: Vec<Bytes>,
    is_wanted: impl Fn(StreamId) -> bool,
    needs_removal: impl Fn(StreamId) -> bool,
) -> Result<Vec<u8>, CodecError> {
    let mut merged: Option<State> = None;
    let (mut streams, mut known) = (BTreeMap::<StreamKey, Arc<Stream>>::new(), BTreeSet::new());
    let mut removed = SharedMap::default();

    for records in oldest_first.into_iter().rev() {
        let mut state = State::decode(records)?;
        let waiting = state.packs.as_mut().map(|packs| std::mem::take(&mut packs.queue)).unwrap_or_default();

        // A pack may have a stream that a later one records as removed. No pack has both.
        for (&ticket, gone) in waiting.iter() {
            let Queued::Removed(id) = *gone else { return Err(CodecError::Damaged) };
            known.insert(id);
            removed.extend(needs_removal(id).then_some((ticket, Queued::Removed(id))));
        }

        for (key, stream) in state.changed_streams() {
            if !known.insert(stream.id) || !is_wanted(stream.id) {
                continue;
            }
            if let Some((merged, bucket)) = merged.as_mut().zip(state.buckets.get(&key.bucket)) {
                let settings = bucket.settings;
                merged.buckets.get_or_insert_with(&key.bucket, || Bucket { settings, ..Bucket::default() });
            }
            // A name that was used again belongs to the stream in the later pack. The other stream has changed since.
            streams.entry(key).or_insert_with(|| stream.clone());
        }

        state.forget_streams();
        state.stream_count = 0;
        match &mut merged {
            None => merged = Some(state),
            Some(merged) if merged.pack_notes.omits_buckets => {
                merged.buckets = state.buckets;
                merged.pack_notes.omits_buckets = state.pack_notes.omits_buckets;
            }
            Some(_) => {}
        }
    }

    let mut merged = merged.ok_or(CodecError::Damaged)?;
    if let Some(packs) = &mut merged.packs {
        packs.queue = removed;
    }
    for (key, stream) in streams {
        merged.insert_unchanged(&key, Arc::unwrap_or_clone(stream));
    }
    merged.drop_fork_names();
    merged.pack_notes.is_final = false;

    // A decoded state has no tables, so no read can fail.
    Ok(View(&merged).encode())
}
