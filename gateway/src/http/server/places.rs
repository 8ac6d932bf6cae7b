//! The places for the connections of a listener. Must not know requests, only their buckets.
//!
//! A connection counts for the bucket of its latest request, also while it is idle. A bucket gets about four fifths
//! of the places if it is alone, so the listener can still accept the connections of other buckets. The live readers of
//! all buckets together get less, because they would wait for ever for writers that find no place. A request over
//! HTTP/2 needs no connection of its own, but memory, so it counts in a second budget.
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
use tokio::time::{sleep, timeout};
use ursula_common::BucketName;
use ursula_common::budget::{Budget, Limits, Reservation, Share};
use ursula_common::resources::Resources;
use ursula_common::workers::accept;

use crate::http::origin::Peer;

/// A listener is crowded once a connection has waited this long for a place, and until its backlog is empty.
const CROWDED_AFTER: Duration = Duration::from_millis(500);

/// The most places that live readers leave for other requests.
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

/// The shares of buckets in one kind of place.
struct Shares {
    all: Budget,
    /// Live readers count here, too.
    live: Budget,
    /// One more place for each bucket, but not for its live readers. Many busy buckets can take all of `all`.
    spare: Budget,
    /// The same for a live reader.
    spare_live: Budget,
}

/// What a request holds of the [`Shares`].
pub(crate) type Held = [Option<Reservation>; 2];

impl Shares {
    /// A single bucket gets seven eighths.
    fn new(all: usize) -> Shares {
        let budget = |all| Budget::with_limits(Limits { all, bucket: Share::TimesFree(7), part: all });
        let for_writers = (all / 4).min(WRITER_PLACES_MAX);
        let spare = |all| Budget::with_limits(Limits::fixed(all, 1));

        Shares {
            all: budget(all),
            live: budget(all - for_writers),
            spare: spare(all / 8),
            spare_live: spare(for_writers / 3),
        }
    }

    fn try_reserve(&self, user: &User) -> Option<Held> {
        let reserve_in = |budget: &Budget| budget.share(&user.bucket).try_reserve(1);
        if !user.is_live {
            let place = reserve_in(&self.all).or_else(|| reserve_in(&self.spare))?;
            return Some([Some(place), None]);
        }

        if let Some(live) = reserve_in(&self.live)
            && let Some(place) = reserve_in(&self.all)
        {
            return Some([Some(place), Some(live)]);
        }

        let place = reserve_in(&self.spare_live)?;
        Some([Some(place), None])
    }
}

/// The places of one listener.
pub(super) struct ConnectionPlaces {
    free: Arc<Semaphore>,
    connections: Shares,
    http2_requests: Shares,
    is_crowded: AtomicBool,
}

impl ConnectionPlaces {
    pub(super) fn new(connections_max: usize) -> Arc<ConnectionPlaces> {
        let resources = Resources::of_process();
        // Connections need a place before their request can name a bucket.
        let for_new_connections = connections_max / 16;

        Arc::new(ConnectionPlaces {
            free: Arc::new(Semaphore::new(connections_max.min(Semaphore::MAX_PERMITS))),
            connections: Shares::new(connections_max - for_new_connections),
            http2_requests: Shares::new(resources.tier_memory_bytes() / 4 / REQUEST_BYTES),
            is_crowded: AtomicBool::new(false),
        })
    }

    /// Accepts the next connection, and waits for its place.
    pub(super) async fn accept(
        self: &Arc<ConnectionPlaces>,
        listener: &TcpListener,
    ) -> (TcpStream, SocketAddr, ConnectionPlace) {
        let (socket, from) = match accept(listener).now_or_never() {
            Some(from_backlog) => from_backlog,
            None => {
                self.is_crowded.store(false, Ordering::Relaxed);
                accept(listener).await
            }
        };
        (socket, from, self.take().await)
    }

    async fn take(self: &Arc<ConnectionPlaces>) -> ConnectionPlace {
        let permit = loop {
            match timeout(CROWDED_AFTER, self.free.clone().acquire_owned()).await {
                Ok(permit) => break permit.expect("invariant: the semaphore is never closed"),
                Err(_) => self.is_crowded.store(true, Ordering::Relaxed),
            }
        };
        ConnectionPlace {
            peer: None,
            places: self.clone(),
            _permit: permit,
            share: Mutex::default(),
            refused: Notify::new(),
        }
    }
}

/// The place of one connection.
pub(crate) struct ConnectionPlace {
    /// Where the connection comes from, once that is known.
    pub(crate) peer: Option<Peer>,
    places: Arc<ConnectionPlaces>,
    _permit: OwnedSemaphorePermit,
    share: Mutex<Option<(User, Held)>>,
    refused: Notify,
}

impl ConnectionPlace {
    /// Counts the connection for a bucket. Returns `false` if the bucket has its share already; the connection then ends.
    pub(crate) fn count_for(&self, user: &User) -> bool {
        let mut share = self.share.lock();
        if share.as_ref().is_some_and(|(counted, _)| counted == user) {
            return true;
        }

        // The old share is returned first, because the connection needs only one place.
        *share = None;
        let Some(held) = self.places.connections.try_reserve(user) else {
            self.refused.notify_one();
            return false;
        };
        *share = Some((user.clone(), held));
        true
    }

    /// A place for a request over HTTP/2; `None` if its bucket has its share already.
    pub(crate) fn for_http2_request(&self, user: &User) -> Option<Held> {
        self.places.http2_requests.try_reserve(user)
    }

    /// Returns when a request was refused by [`ConnectionPlace::count_for`].
    pub(super) async fn refused(&self) {
        self.refused.notified().await;
    }

    /// Returns when the connection has had `time`, and others wait for its place.
    pub(super) async fn wanted_after(&self, time: Duration) {
        sleep(time).await;
        while !self.is_wanted() {
            sleep(CROWDED_AFTER).await;
        }
    }

    /// Whether other connections have been waiting for a place.
    pub(super) fn is_wanted(&self) -> bool {
        self.places.is_crowded.load(Ordering::Relaxed)
    }
}

#[cfg(test)]
mod tests;
