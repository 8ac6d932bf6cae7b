//! The ops that wait for a place in the window of their session. Must not reorder the ops of a bucket.
//!
//! A group answers a session in order, so each op in the window delays all later ones. The window therefore holds about
//! what the group answers in a second. Further ops wait here without a sequence, and their buckets take turns. On an
//! overloaded node, the op of a quiet bucket then waits a second, and not until its deadline.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use tokio::time::Instant;
use ursula_common::{BucketName, Error};

use super::window::{Pending, Window};

/// A session is congested if its oldest op has waited for longer.
const DELAY_MAX: Duration = Duration::from_secs(1);
/// The smallest limit of a window while its session is not congested: a full entry.
const WINDOW_BYTES: usize = 4 << 20;
/// The same while it is congested: an entry of the smallest ops.
const CONGESTED_WINDOW_BYTES: usize = 256 << 10;

/// See the documentation of the module.
#[derive(Debug)]
pub(super) struct Backlog {
    /// Limited by the budget of the lanes. No queue is empty.
    queues: BTreeMap<Option<BucketName>, VecDeque<Pending>>,
    /// The keys of `queues`, the next one first.
    rotation: VecDeque<Option<BucketName>>,
    /// The window takes ops while it has fewer bytes than this.
    window_bytes_max: usize,
    /// When that limit was set; `None` if it never changes.
    limited_at: Option<Instant>,
    is_congested: bool,
}

impl Backlog {
    pub(super) fn new(now: Instant) -> Backlog {
        Backlog { window_bytes_max: WINDOW_BYTES, limited_at: Some(now), ..Backlog::unlimited() }
    }

    /// For ops that wait for the object store, whose delay says nothing about the load.
    pub(super) fn unlimited() -> Backlog {
        Backlog {
            queues: BTreeMap::new(),
            rotation: VecDeque::new(),
            window_bytes_max: usize::MAX,
            limited_at: None,
            is_congested: false,
        }
    }

    /// Adds an op to the window if it has room, and otherwise to the queue of its bucket.
    pub(super) fn push(&mut self, bucket: &Option<BucketName>, pending: Pending, window: &mut Window) {
        if self.rotation.is_empty() && window.bytes() < self.window_bytes_max {
            self.admit(pending, window);
            return;
        }

        if !self.queues.contains_key(bucket) {
            self.rotation.push_back(bucket.clone());
        }
        self.queues.entry(bucket.clone()).or_default().push_back(pending);
    }

    /// Moves ops to the window until it is full, one of each bucket in turn.
    pub(super) fn fill(&mut self, window: &mut Window) {
        while window.bytes() < self.window_bytes_max
            && let Some(bucket) = self.rotation.pop_front()
        {
            let queue = self.queues.get_mut(&bucket).expect("invariant: each bucket in the rotation has a queue");
            let pending = queue.pop_front().expect("invariant: no queue is empty");

            if queue.is_empty() {
                // Its bucket may be a quiet one, which has only waited for a large op of another.
                self.queues.remove(&bucket);
                window.push(pending);
            } else {
                self.rotation.push_back(bucket);
                self.admit(pending, window);
            }
        }
    }

    /// A congested session refuses an op that has used half of its time. It would probably expire on its way, with an
    /// unknown outcome, and leave the window although the node still has to apply it.
    fn admit(&self, pending: Pending, window: &mut Window) {
        if self.is_congested && pending.since.elapsed() > (pending.deadline - pending.since) / 2 {
            pending.reply.send(Err(Error::Overloaded));
        } else {
            window.push(pending);
        }
    }

    /// Once a second, limits the window to the bytes that were answered in that time.
    pub(super) fn adapt(&mut self, window: &mut Window, now: Instant) {
        let Some(limited_at) = self.limited_at else { return };
        let elapsed = now - limited_at;
        if elapsed < DELAY_MAX {
            return;
        }

        let answered = window.take_answered_bytes() as f64 * DELAY_MAX.div_duration_f64(elapsed);
        self.is_congested = window.oldest().is_some_and(|oldest| now - oldest.since > DELAY_MAX);
        let least = if self.is_congested { CONGESTED_WINDOW_BYTES } else { WINDOW_BYTES };

        self.window_bytes_max = least.max(answered as usize);
        self.limited_at = Some(now);
    }

    /// Fails ops that are past their deadline.
    pub(super) fn expire(&mut self, now: Instant) {
        self.fail(&Error::Unavailable, |pending| pending.deadline <= now);
    }

    /// Fails all ops, because the group no longer exists.
    pub(super) fn fail_all(&mut self) {
        self.fail(&Error::NOT_HERE, |_| true);
    }

    fn fail(&mut self, error: &Error, is_over: impl Fn(&Pending) -> bool) {
        for queue in self.queues.values_mut() {
            for pending in std::mem::take(queue) {
                if is_over(&pending) {
                    pending.reply.send(Err(error.clone()));
                } else {
                    queue.push_back(pending);
                }
            }
        }

        self.queues.retain(|_, queue| !queue.is_empty());
        self.rotation.retain(|bucket| self.queues.contains_key(bucket));
    }
}
