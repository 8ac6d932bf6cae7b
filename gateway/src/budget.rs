//! Memory budgets. A budget limits the bytes that concurrent requests hold together, and refuses or delays the others.

pub(crate) mod shares;

use std::hash::{BuildHasher, RandomState};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};

use tokio::sync::{Mutex, Notify};
use ursula_common::BucketName;
use ursula_common::limits::{APPEND_BYTES_MAX, PAGE_BYTES_MAX};

/// The smallest budget in which every page fits: a page may end with a record as large as an append.
pub(crate) const PAGE_BUDGET_BYTES_MIN: usize = PAGE_BYTES_MAX + APPEND_BYTES_MAX;

/// A bucket can always have enough for the largest body and its decoder. Beyond that, it has at most so many times what is free,
/// so some memory is left however many buckets want all of it.
const SHARE_BYTES_MIN: usize = 2 * APPEND_BYTES_MAX;
const SHARE_FACTOR: usize = 3;
/// Buckets are counted by a random hash, which needs no lock. Few of them have to share a count.
const SHARES: usize = 1024;

/// A number of bytes that reservations share, perhaps with the index of the share of a bucket. Cheap to clone.
#[derive(Debug, Clone)]
pub(crate) struct Budget(Arc<Inner>, Option<usize>);

#[derive(Debug)]
struct Inner {
    bytes: AtomicUsize,
    bytes_max: usize,
    shares: Box<[AtomicUsize]>,
    hasher: RandomState,
    reservations: AtomicUsize,
    /// Held by the reservation that waits, so that the next one waits behind it.
    turn: Mutex<()>,
    is_awaited: AtomicBool,
    freed: Notify,
}

impl Budget {
    pub(crate) fn new(bytes_max: usize) -> Budget {
        Budget(
            Arc::new(Inner {
                bytes: AtomicUsize::new(0),
                bytes_max,
                shares: (0..SHARES).map(|_| AtomicUsize::new(0)).collect(),
                hasher: RandomState::new(),
                reservations: AtomicUsize::new(0),
                turn: Mutex::new(()),
                is_awaited: AtomicBool::new(false),
                freed: Notify::new(),
            }),
            None,
        )
    }

    /// The same budget, of which a bucket gets only its fair share.
    pub(crate) fn share(&self, bucket: &BucketName) -> Budget {
        Budget(self.0.clone(), Some(self.0.hasher.hash_one(bucket) as usize % SHARES))
    }

    /// The bytes of the bucket, if this is a share.
    fn own(&self) -> Option<&AtomicUsize> {
        self.1.map(|index| &self.0.shares[index])
    }

    fn release(&self, bytes: usize) {
        self.0.bytes.fetch_sub(bytes, Ordering::SeqCst);
        self.own().map(|own| own.fetch_sub(bytes, Ordering::Relaxed));
    }

    /// An empty reservation, which can grow.
    pub(crate) fn open(&self) -> Reservation {
        self.0.reservations.fetch_add(1, Ordering::Relaxed);
        Reservation { budget: self.clone(), bytes: 0 }
    }

    /// Waits until `bytes` are free. Reservations that wait are served in order.
    pub(crate) async fn reserve(&self, bytes: usize) -> Reservation {
        let mut reservation = self.open();
        let _turn = self.0.turn.lock().await;
        while !reservation.grow(bytes) {
            self.0.is_awaited.store(true, Ordering::SeqCst);
            // Bytes may have been freed before the flag was set.
            if reservation.grow(bytes) {
                break;
            }
            self.0.freed.notified().await;
        }
        reservation
    }

    /// Bytes that are reserved.
    pub(crate) fn bytes(&self) -> usize {
        self.0.bytes.load(Ordering::Relaxed)
    }

    /// The number of reservations, including empty ones.
    pub(crate) fn reservations(&self) -> usize {
        self.0.reservations.load(Ordering::Relaxed)
    }

    /// Whether forced growth has exceeded the budget.
    pub(crate) fn is_exceeded(&self) -> bool {
        self.bytes() > self.0.bytes_max
    }
}

/// A share of a budget, returned when this is dropped.
#[derive(Debug)]
pub(crate) struct Reservation {
    budget: Budget,
    bytes: usize,
}

impl Reservation {
    pub(crate) fn bytes(&self) -> usize {
        self.bytes
    }

    /// Reserves `bytes` more; returns `false` if the budget has less. The only bytes in a budget may exceed it, so that
    /// nothing is too large for ever.
    pub(crate) fn grow(&mut self, bytes: usize) -> bool {
        let Inner { bytes: used, bytes_max, .. } = &*self.budget.0;
        let before = used.fetch_add(bytes, Ordering::SeqCst);
        let own = self.budget.own().map_or(0, |own| own.fetch_add(bytes, Ordering::Relaxed) + bytes);
        let is_fair = |free: usize| own <= SHARE_BYTES_MIN.max(free.saturating_mul(SHARE_FACTOR));
        let fits = bytes == 0 || before == 0 || bytes_max.checked_sub(before + bytes).is_some_and(is_fair);
        if fits {
            self.bytes += bytes;
        } else {
            self.budget.release(bytes);
        }
        fits
    }

    /// Grows to `bytes` in all. The only reservation with any bytes may exceed the budget.
    pub(crate) fn grow_to(&mut self, bytes: usize) -> bool {
        let more = bytes.saturating_sub(self.bytes);
        if self.budget.bytes() == self.bytes {
            self.force_grow(more);
            return true;
        }
        self.grow(more)
    }

    /// Reserves `bytes` more, even beyond the budget.
    pub(crate) fn force_grow(&mut self, bytes: usize) {
        self.budget.0.bytes.fetch_add(bytes, Ordering::SeqCst);
        self.budget.own().map(|own| own.fetch_add(bytes, Ordering::Relaxed));
        self.bytes += bytes;
    }

    /// Returns all but `bytes`.
    pub(crate) fn shrink_to(&mut self, bytes: usize) {
        let Inner { is_awaited, freed, .. } = &*self.budget.0;
        let spare = self.bytes.saturating_sub(bytes);
        self.bytes -= spare;
        self.budget.release(spare);
        if is_awaited.load(Ordering::SeqCst) && is_awaited.swap(false, Ordering::SeqCst) {
            freed.notify_one();
        }
    }
}

impl Drop for Reservation {
    fn drop(&mut self) {
        self.shrink_to(0);
        self.budget.0.reservations.fetch_sub(1, Ordering::Relaxed);
    }
}

#[cfg(test)]
mod tests;
