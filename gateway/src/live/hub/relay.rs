//! Writes new frames of a feed to the sockets of all its readers on one thread, from one task.
//!
//! A relay handles only the common case: small, whole frames for clients that keep up. In every other case it releases the
//! reader, whose own task continues at the same position.
//!
//! With 1,000 readers, waking a task for each would take a quarter of the CPU time. hyper keeps the connection, so keep-alive,
//! timeouts and draining have no second implementation.

use std::collections::BTreeMap;
use std::sync::{Arc, Weak};
use std::thread::{self, ThreadId};

use parking_lot::{Mutex, MutexGuard};
use tokio::sync::{Notify, oneshot};
use tokio::task::coop::unconstrained;
use tokio::task::{AbortHandle, yield_now};
use tokio::time::Instant;
use ursula_common::Offset;
use ursula_common::task::spawn;

use super::feed::Feed;
use crate::live::outlet::{EncodedChunk, Outlet, Sent};

/// The most bytes of events in one write. They are copied once, and a slow client keeps them in memory.
const BATCH_BYTES_MAX: usize = 32 << 10;
/// Writes before the other tasks of the thread have their turn.
const WRITES_PER_YIELD: usize = 128;
/// Up to this many readers on the thread of their feed get their frames from its task. That saves most streams a wake-up.
const DIRECT_WRITES_MAX: usize = 8;

/// The relays of one feed.
#[derive(Default)]
pub(super) struct Relays(Mutex<Vec<(ThreadId, Weak<Relay>)>>);

/// The task that writes the frames of one feed for the readers of one thread. Ends with its last reader.
pub(super) struct Relay {
    members: Arc<Mutex<Members>>,
    news: Arc<Notify>,
    task: AbortHandle,
}

#[derive(Default)]
struct Members {
    by_id: BTreeMap<u64, Member>,
    next_id: u64,
}

/// A reader that waits while the relay writes for it.
struct Member {
    outlet: Outlet,
    progress: Progress,
    /// Dropped to release the reader.
    release: Option<oneshot::Sender<()>>,
}

/// What a reader has received.
#[derive(Debug, Clone, Copy)]
pub(super) struct Progress {
    pub(super) next: Offset,
    /// The time of the relay's last write.
    pub(super) sent_at: Option<Instant>,
}

/// What the relay does for the readers at one position.
pub(super) enum Action {
    Wait,
    Release,
    Send { chunk: EncodedChunk, frames: u64, next: Offset },
}

impl Relays {
    /// The relay of the calling thread; starts it if there is none.
    pub(super) fn local(&self, feed: &Arc<Feed>) -> Arc<Relay> {
        let (mut relays, here) = (lock(&self.0), thread::current().id());
        relays.retain(|(_, relay)| relay.strong_count() > 0);

        let known = relays.iter().filter(|(thread, _)| *thread == here).find_map(|(_, relay)| relay.upgrade());
        if let Some(relay) = known {
            return relay;
        }

        let (members, news) = (Arc::<Mutex<Members>>::default(), Arc::<Notify>::default());
        // With tokio's budget, writes to a ready socket would be pending after a while.
        let task = spawn(unconstrained(run(feed.clone(), news.clone(), members.clone())));
        let relay = Arc::new(Relay { members, news, task: task.abort_handle() });
        relays.push((here, Arc::downgrade(&relay)));
        relay
    }

    /// Passes on a change of the frames of the feed.
    pub(super) fn notify(&self, feed: &Feed) {
        let here = thread::current().id();

        for (thread, relay) in lock(&self.0).iter() {
            let Some(relay) = relay.upgrade() else { continue };

            if *thread == here && lock(&relay.members).by_id.len() <= DIRECT_WRITES_MAX {
                write(feed, lock(&relay.members).by_id.values_mut());
            } else {
                relay.news.notify_one();
            }
        }
    }
}

impl Relay {
    /// Writes the frames after `next` to `outlet`, until the relay releases the reader or `interrupted` returns. Also returns
    /// whether it was interrupted. If the future is dropped, the position is lost and the response must end.
    pub(super) async fn serve(
        &self,
        feed: &Feed,
        outlet: &Outlet,
        next: Offset,
        interrupted: impl Future<Output = ()>,
    ) -> (Progress, bool) {
        outlet.require_flush();
        let (release, released) = oneshot::channel();
        let progress = Progress { next, sent_at: None };
        let membership =
            Membership::new(&self.members, Member { outlet: outlet.clone(), progress, release: Some(release) });
        // Joins, then reads, then waits: the relay may have passed on a frame just before.
        let is_interrupted = matches!(feed.relay_action(next, 0), Action::Wait)
            && tokio::select! {
                _ = released => false,
                () = interrupted => true,
            };
        (membership.end().expect("invariant: only its membership removes a member"), is_interrupted)
    }
}

impl Drop for Relay {
    fn drop(&mut self) {
        self.task.abort();
    }
}

/// Removes a member when it is dropped.
struct Membership<'a> {
    members: &'a Mutex<Members>,
    id: u64,
}

impl Membership<'_> {
    fn new(members: &Mutex<Members>, member: Member) -> Membership<'_> {
        let mut all = lock(members);
        let id = all.next_id;
        all.next_id += 1;
        all.by_id.insert(id, member);
        Membership { members, id }
    }

    fn end(&self) -> Option<Progress> {
        lock(self.members).by_id.remove(&self.id).map(|member| member.progress)
    }
}

impl Drop for Membership<'_> {
    fn drop(&mut self) {
        self.end();
    }
}

async fn run(feed: Arc<Feed>, news: Arc<Notify>, members: Arc<Mutex<Members>>) {
    loop {
        news.notified().await;

        // Readers that join later look at the feed themselves.
        let mut ids = 0..lock(&members).next_id;
        while !ids.is_empty() {
            ids.start = {
                let mut members = lock(&members);
                let mut rest = members.by_id.range_mut(ids.clone());
                write(&feed, rest.by_ref().take(WRITES_PER_YIELD).map(|(_, member)| member));
                rest.next().map_or(ids.end, |(id, _)| *id)
            };
            yield_now().await;
        }
    }
}

/// Brings members to the tail of the feed, or releases them.
fn write<'a>(feed: &Feed, members: impl Iterator<Item = &'a mut Member>) {
    let sent_at = Some(Instant::now());
    let (mut deliveries, mut bytes) = (0, 0);
    // Neighbours nearly always have the same position.
    let mut last: Option<(Offset, Action)> = None;
    for member in members.filter(|member| member.release.is_some()) {
        let from = member.progress.next;
        last.take_if(|(position, _)| *position != from);
        match &last.get_or_insert_with(|| (from, feed.relay_action(from, BATCH_BYTES_MAX))).1 {
            Action::Wait => {}
            Action::Release => member.release = None,
            Action::Send { chunk, frames, next } => {
                let sent = member.outlet.send(chunk);
                if sent != Sent::Refused {
                    member.progress = Progress { next: *next, sent_at };
                    deliveries += frames;
                    bytes += next.0 - from.0;
                }
                if sent != Sent::Whole {
                    member.release = None;
                }
            }
        }
    }
    feed.count_relayed(deliveries, bytes);
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock()
}
