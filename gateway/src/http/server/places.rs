//! The places for the connections of a listener. Must not know requests, only their buckets.
//!
//! A connection counts for the bucket of its latest request, also while it is idle. A bucket gets seven eighths of the
//! places if it is alone, so the listener can still accept the connections of other buckets.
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
use ursula_common::workers::accept;

use crate::http::origin::Peer;

/// A listener is crowded once a connection has waited this long for a place, and until its backlog is empty.
const CROWDED_AFTER: Duration = Duration::from_millis(500);

/// The places of one listener.
pub(super) struct Places {
    free: Arc<Semaphore>,
    shares: Budget,
    is_crowded: AtomicBool,
}

impl Places {
    pub(super) fn new(connections_max: usize) -> Arc<Places> {
        let limits = Limits { bucket: Share::TimesFree(7), ..Limits::elastic(connections_max) };
        Arc::new(Places {
            free: Arc::new(Semaphore::new(connections_max.min(Semaphore::MAX_PERMITS))),
            shares: Budget::with_limits(limits),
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

/// The place of one connection.
pub(crate) struct Place {
    /// Where the connection comes from, once that is known.
    pub(crate) peer: Option<Peer>,
    places: Arc<Places>,
    _permit: OwnedSemaphorePermit,
    share: Mutex<Option<(BucketName, Reservation)>>,
    refused: Notify,
}

impl Place {
    /// Counts the connection for a bucket. Returns `false` if the bucket has its share already; the connection then ends.
    pub(crate) fn count_for(&self, bucket: &BucketName) -> bool {
        let mut share = self.share.lock();
        if share.as_ref().is_some_and(|(counted, _)| counted == bucket) {
            return true;
        }

        // The old share is returned first, because the connection needs only one place.
        *share = None;
        let Some(reservation) = self.places.shares.share(bucket).try_reserve(1) else {
            self.refused.notify_one();
            return false;
        };
        *share = Some((bucket.clone(), reservation));
        true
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
