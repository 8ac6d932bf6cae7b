//! The limiter for everything that clients share: memory, connections, and places for concurrent work. Each bucket gets
//! only a share of a budget, so a busy or slow tenant leaves room for the others. Must not know what it counts.
//!
//! A budget counts units, such as bytes. A [`Reservation`] holds some of them until it is dropped. A caller that cannot
//! wait is refused. Of the callers that wait, the bucket that would then hold the least is next.
//!
//! A share is a multiple of what stays free, as in the buffers of network switches. Fixed shares would waste most memory with one
//! tenant, and a few tenants could still take all.

mod ledger;

use std::hash::{BuildHasher, Hash};
use std::sync::Arc;

use foldhash::quality::RandomState;
use parking_lot::Mutex;
use tokio::sync::oneshot;

use crate::BucketName;
use ledger::{Ledger, Owner, Ticket};

/// The size of a budget, and of its shares.
#[derive(Debug, Clone, Copy)]
pub struct Limits {
    /// The units of all reservations together.
    pub all: usize,
    /// What one bucket gets of them.
    pub bucket: Share,
    /// The units for one part of a bucket, such as a stream or a host of webhooks. A single reservation may have more.
    pub part: usize,
}

/// The most that one bucket holds.
#[derive(Debug, Clone, Copy)]
pub enum Share {
    /// A fixed number of units.
    Fixed(usize),
    /// This many times the units that stay free. So some units stay free, however many buckets want all of them.
    TimesFree(usize),
}

impl Limits {
    /// A bucket gets three times what stays free: three quarters if it is alone, and three sevenths each if two want all.
    pub const fn elastic(all: usize) -> Limits {
        Limits { all, bucket: Share::TimesFree(3), part: all }
    }

    /// Like [`Limits::elastic`], and so large that a single bucket gets `units`.
    pub const fn elastic_for_one(units: usize) -> Limits {
        Limits::elastic(units + units / 3)
    }

    /// A bucket gets a fixed number of units.
    pub const fn fixed(all: usize, bucket: usize) -> Limits {
        Limits { all, bucket: Share::Fixed(bucket), part: bucket }
    }

    /// The same limits, with one for each part of a bucket.
    #[must_use]
    pub const fn with_part(self, part: usize) -> Limits {
        Limits { part, ..self }
    }
}

/// A handle to a budget, or to the share of one bucket in it. Cheap to clone.
#[derive(Debug, Clone)]
pub struct Budget {
    shared: Arc<Shared>,
    owner: Owner,
}

#[derive(Debug)]
struct Shared {
    ledger: Mutex<Ledger<oneshot::Sender<()>>>,
    /// Random, so that no client can choose a name with the hash of another.
    hasher: RandomState,
}

impl Budget {
    /// A budget with [elastic](Limits::elastic) shares.
    pub fn new(units: usize) -> Budget {
        Budget::with_limits(Limits::elastic(units))
    }

    /// A budget with any limits. The returned handle belongs to no bucket, so only [`Limits::all`] applies to it.
    pub fn with_limits(limits: Limits) -> Budget {
        let shared = Shared { ledger: Mutex::new(Ledger::new(limits)), hasher: RandomState::default() };
        Budget { shared: Arc::new(shared), owner: Owner::NONE }
    }

    /// The share of a bucket.
    #[must_use]
    pub fn share(&self, bucket: &BucketName) -> Budget {
        let owner = Owner::bucket(self.shared.hasher.hash_one(bucket));
        Budget { shared: self.shared.clone(), owner }
    }

    /// The share of a bucket, for work that may have none.
    #[must_use]
    pub fn share_if_any(&self, bucket: Option<&BucketName>) -> Budget {
        match bucket {
            Some(bucket) => self.share(bucket),
            None => self.clone(),
        }
    }

    /// A part of the share of a bucket.
    #[must_use]
    pub fn part(mut self, part: impl Hash) -> Budget {
        let hash = self.shared.hasher.hash_one((self.owner, part));
        self.owner = self.owner.part(hash);
        self
    }

    /// An empty reservation, which can grow.
    pub fn open(&self) -> Reservation {
        Reservation { budget: self.clone(), units: 0 }
    }

    /// Reserves units if they are free now.
    pub fn try_reserve(self, units: usize) -> Option<Reservation> {
        let mut reservation = Reservation { budget: self, units: 0 };
        reservation.grow(units).then_some(reservation)
    }

    /// Waits until the units are free. The waiters of a bucket are served in order, unless their part is full. A
    /// cancelled wait has no effect.
    pub async fn reserve(self, units: usize) -> Reservation {
        let mut reservation = Reservation { budget: self, units: 0 };
        if reservation.grow_unless_others_wait(units) {
            return reservation;
        }

        let budget = &reservation.budget;
        let (grant, granted) = oneshot::channel();
        let ticket = budget.change(|ledger| ledger.enqueue(budget.owner, units, grant));
        let waiting = Waiting { budget, ticket, units };

        granted.await.expect("invariant: only its owner removes a waiter without a grant");

        // The reservation takes over the units, which the guard would return.
        std::mem::forget(waiting);
        reservation.units = units;
        reservation
    }

    /// The units that all reservations hold.
    pub fn used(&self) -> usize {
        self.shared.ledger.lock().used()
    }

    /// The number of reservations that hold any units.
    pub fn reservations(&self) -> usize {
        self.shared.ledger.lock().reservations()
    }

    /// The number of callers that wait for units.
    pub fn waiters(&self) -> usize {
        self.shared.ledger.lock().waiters()
    }

    /// Whether forced growth has exceeded the budget, or this share of it.
    pub fn is_exceeded(&self) -> bool {
        !self.shared.ledger.lock().has_room(self.owner, 0)
    }

    /// Changes the ledger, and wakes the waiters that fit afterwards.
    fn change<T>(&self, change: impl FnOnce(&mut Ledger<oneshot::Sender<()>>) -> T) -> T {
        let mut ledger = self.shared.ledger.lock();
        let result = change(&mut ledger);

        while let Some(grant) = ledger.grant_next() {
            // A waiter that is being cancelled returns the units itself.
            let _ = grant.send(());
        }
        result
    }
}

/// Undoes a wait that is cancelled.
struct Waiting<'a> {
    budget: &'a Budget,
    ticket: Ticket,
    units: usize,
}

impl Drop for Waiting<'_> {
    fn drop(&mut self) {
        self.budget.change(|ledger| {
            let was_granted = !ledger.cancel(self.ticket);
            if was_granted {
                ledger.resize(self.budget.owner, self.units, 0);
            }
        });
    }
}

/// Units of a budget, which return when this is dropped.
#[derive(Debug)]
pub struct Reservation {
    budget: Budget,
    units: usize,
}

impl Reservation {
    /// The units that it holds.
    pub fn units(&self) -> usize {
        self.units
    }

    /// The units that all reservations of its bucket hold; 0 without a bucket.
    pub fn held_by_bucket(&self) -> usize {
        self.budget.shared.ledger.lock().held_by_bucket(self.budget.owner)
    }

    /// Reserves `more` units; returns `false` if they are not free. The only reservation of a budget may exceed every
    /// limit, so that nothing is too large for ever.
    pub fn grow(&mut self, more: usize) -> bool {
        if more == 0 {
            return true;
        }

        // Growth can fill the part of the first waiter, and then the next one may fit.
        self.budget.change(|ledger| {
            let is_alone = ledger.used() == self.units;
            if !is_alone && !ledger.has_room(self.budget.owner, more) {
                return false;
            }

            ledger.resize(self.budget.owner, self.units, self.units + more);
            self.units += more;
            true
        })
    }

    /// The usual case of [`Budget::reserve`], which needs no allocation.
    fn grow_unless_others_wait(&mut self, units: usize) -> bool {
        let mut ledger = self.budget.shared.ledger.lock();
        if ledger.waiters() > 0 || !ledger.has_room(self.budget.owner, units) {
            return false;
        }

        ledger.resize(self.budget.owner, 0, units);
        self.units = units;
        true
    }

    /// Grows to `units` in all, like [`Reservation::grow`].
    pub fn grow_to(&mut self, units: usize) -> bool {
        self.grow(units.saturating_sub(self.units))
    }

    /// Reserves `more` units even beyond the limits, for memory that is already in use.
    pub fn force_grow(&mut self, more: usize) {
        self.force_resize(self.units + more);
    }

    /// Returns all but `units`.
    pub fn shrink_to(&mut self, units: usize) {
        self.force_resize(units.min(self.units));
    }

    /// Holds exactly `units`, even beyond the limits.
    pub fn force_resize(&mut self, units: usize) {
        if units == self.units {
            return;
        }

        self.budget.change(|ledger| ledger.resize(self.budget.owner, self.units, units));
        self.units = units;
    }

    /// See [`Budget::is_exceeded`].
    pub fn is_exceeded(&self) -> bool {
        self.budget.is_exceeded()
    }
}

impl Drop for Reservation {
    fn drop(&mut self) {
        self.shrink_to(0);
    }
}

#[cfg(test)]
mod tests;
