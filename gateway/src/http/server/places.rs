//! The places for the connections of a listener. Must not know requests, only their buckets.
//!
//! A connection counts for the bucket of its latest request, also while it is idle. A bucket gets about four fifths
//! of the places if it is alone, so the listener can still accept the connections of other buckets. Its live readers get
//! less, because they would wait for ever for writers that find no place. A request over HTTP/2 needs no connection of its
//! own, but memory, so it counts in a second budget.
//!
//! Many buckets, or clients that name none, can still take all places. The listener is then crowded: connections close
//! after their next response or a short idle time, so that those in the backlog get their turns.

use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use futures_util::FutureExt;
use parking_lot::Mutex;
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{Notify, OwnedSemaphorePermit, Semaphore};
use tokio::time::timeout;
use ursula_common::BucketName;
use ursula_common::budget::{Budget, Limits, Reservation, Share};
use ursula_common::resources::Resources;
use ursula_common::workers::accept;

use crate::http::origin::Peer;

/// A listener is crowded once a connection has waited this long for a place, and until its backlog is empty.
const CROWDED_AFTER: Duration = Duration::from_millis(500);

/// The most places in the share of a bucket that its live readers leave for its other requests.
const WRITER_PLACES_MAX: usize = 1024;
/// The memory of a live reader over HTTP/2.
const REQUEST_BYTES: usize = 24 << 10;

/// What a request counts for.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct User {
    pub(crate) bucket: BucketName,
    /// Whether it waits for new events.
    pub(crate) is_live: bool,
}

impl User {
    fn try_reserve(&self, budget: &Budget) -> Option<Reservation> {
        let share = budget.share(&self.bucket);
        if self.is_live { share.part("live").try_reserve(1) } else { share.try_reserve(1) }
    }
}

/// The places of one listener.
pub(super) struct Places {
    free: Arc<Semaphore>,
    shares: Budget,
    http2_requests: Budget,
    is_crowded: AtomicBool,
}

impl Places {
    pub(super) fn new(connections_max: usize) -> Arc<Places> {
        let resources = Resources::of_process();
        // Connections need a place before their request can name a bucket.
        let for_new_connections = connections_max / 16;

        Arc::new(Places {
            free: Arc::new(Semaphore::new(connections_max.min(Semaphore::MAX_PERMITS))),
            shares: shares_of(connections_max - for_new_connections),
            http2_requests: shares_of(resources.tier_memory_bytes() / 4 / REQUEST_BYTES),
            is_crowded: AtomicBool::new(false),
        })
    }

    /// Accepts the next connection, and waits for its place.
    pub(super) async fn accept(self: &Arc<Places>, listener: &TcpListener) -> (TcpStream, SocketAddr, Place) {
        let (socket, from) = match accept(listener).now_or_never() {
            Some(from_backlog) => from_backlog,
            None => {
                self.is_crowded.store(false, Ordering::Relaxed);
                accept(listener).await
            }
        };
        (socket, from, self.take().await)
    }

    async fn take(self: &Arc<Places>) -> Place {
        let permit = loop {
            match timeout(CROWDED_AFTER, self.free.clone().acquire_owned()).await {
                Ok(permit) => break permit.expect("invariant: the semaphore is never closed"),
                Err(_) => self.is_crowded.store(true, Ordering::Relaxed),
            }
        };
        Place { peer: None, places: self.clone(), _permit: permit, share: Mutex::default(), refused: Notify::new() }
    }
}

/// A single bucket gets seven eighths.
fn shares_of(all: usize) -> Budget {
    let for_writers = (all / 4).min(WRITER_PLACES_MAX);
    Budget::with_limits(Limits { all, bucket: Share::TimesFree(7), part: all - all / 8 - for_writers })
}

/// The place of one connection.
pub(crate) struct Place {
    /// Where the connection comes from, once that is known.
    pub(crate) peer: Option<Peer>,
    places: Arc<Places>,
    _permit: OwnedSemaphorePermit,
    share: Mutex<Option<(User, Reservation)>>,
    refused: Notify,
}

impl Place {
    /// Counts the connection for a bucket. Returns `false` if the bucket has its share already; the connection then ends.
    pub(crate) fn count_for(&self, user: &User) -> bool {
        let mut share = self.share.lock();
        if share.as_ref().is_some_and(|(counted, _)| counted == user) {
            return true;
        }

        // The old share is returned first, because the connection needs only one place.
        *share = None;
        let Some(reservation) = user.try_reserve(&self.places.shares) else {
            self.refused.notify_one();
            return false;
        };
        *share = Some((user.clone(), reservation));
        true
    }

    /// A place for a request over HTTP/2; `None` if its bucket has its share already.
    pub(crate) fn for_http2_request(&self, user: &User) -> Option<Reservation> {
        user.try_reserve(&self.places.http2_requests)
    }

    /// Returns when a request was refused by [`Place::count_for`].
    pub(super) async fn refused(&self) {
        self.refused.notified().await;
    }

    /// Whether other connections have been waiting for a place.
    pub(super) fn is_wanted(&self) -> bool {
        self.places.is_crowded.load(Ordering::Relaxed)
    }
}

#[cfg(test)]
mod tests;
