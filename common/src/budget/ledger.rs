//! The accounts of a budget: what each bucket holds, and which waiter is next. Pure: it neither locks nor wakes.

use std::collections::hash_map::Entry;
use std::collections::{BTreeMap, HashMap};
use std::ops::Bound::{Excluded, Unbounded};

use foldhash::fast::FixedState;

use super::{Limits, Share};

/// The hash of a bucket, or of one of its parts. Hashes have 63 random bits, so a collision is too unlikely to matter.
type Account = u64;

/// Work without a bucket, or without a part.
const NO_ACCOUNT: Account = 0;

/// The accounts that a reservation counts in.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(super) struct Owner {
    bucket: Account,
    part: Account,
}

impl Owner {
    pub(super) const NONE: Owner = Owner { bucket: NO_ACCOUNT, part: NO_ACCOUNT };

    pub(super) fn bucket(hash: u64) -> Owner {
        Owner { bucket: hash | 1, part: NO_ACCOUNT }
    }

    pub(super) fn part(self, hash: u64) -> Owner {
        Owner { part: hash | 1, ..self }
    }
}

/// The place of a waiter. Tickets are ordered by bucket, then by part, then by arrival.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Ticket {
    owner: Owner,
    number: u64,
}

/// See the documentation of the module. `G` is what a waiter gets when it is granted its units.
#[derive(Debug)]
pub(super) struct Ledger<G> {
    limits: Limits,
    used: usize,
    reservations: usize,
    /// Accounts without units are not stored.
    held: HashMap<Account, usize, FixedState>,
    /// The units that each waiter wants. Callers limit the number of waiters.
    waiting: BTreeMap<Ticket, (usize, G)>,
    tickets: u64,
}

impl<G> Ledger<G> {
    pub(super) fn new(limits: Limits) -> Ledger<G> {
        Ledger { limits, used: 0, reservations: 0, held: HashMap::default(), waiting: BTreeMap::new(), tickets: 0 }
    }

    pub(super) fn used(&self) -> usize {
        self.used
    }

    pub(super) fn reservations(&self) -> usize {
        self.reservations
    }

    pub(super) fn waiters(&self) -> usize {
        self.waiting.len()
    }

    pub(super) fn held_by_bucket(&self, owner: Owner) -> usize {
        self.held(owner.bucket)
    }

    /// Whether `more` units are within all limits.
    pub(super) fn has_room(&self, owner: Owner, more: usize) -> bool {
        let Some(free) = self.limits.all.checked_sub(self.used + more) else { return false };
        if owner.bucket == NO_ACCOUNT {
            return true;
        }

        let of_bucket = self.held(owner.bucket) + more;
        let is_within_share = match self.limits.bucket {
            Share::Fixed(units) => of_bucket <= units,
            // Rounded down, so that a bucket can use a budget of one or two places.
            Share::TimesFree(factor) => of_bucket / factor <= free,
        };
        is_within_share && !self.is_part_full(owner, more)
    }

    /// Records that a reservation has changed its size.
    pub(super) fn resize(&mut self, owner: Owner, before: usize, after: usize) {
        self.used = self.used - before + after;
        self.reservations = self.reservations - usize::from(before > 0) + usize::from(after > 0);

        for account in [owner.bucket, owner.part] {
            if account == NO_ACCOUNT {
                continue;
            }
            match self.held.entry(account) {
                Entry::Occupied(held) if *held.get() + after == before => drop(held.remove()),
                Entry::Occupied(mut held) => *held.get_mut() = *held.get() - before + after,
                Entry::Vacant(_) if after == 0 => {}
                Entry::Vacant(held) => drop(held.insert(after)),
            }
        }
    }

    /// Adds a waiter, which [`Ledger::grant_next`] may return at once.
    pub(super) fn enqueue(&mut self, owner: Owner, units: usize, grant: G) -> Ticket {
        let ticket = Ticket { owner, number: self.tickets };
        self.tickets += 1;
        self.waiting.insert(ticket, (units, grant));
        ticket
    }

    /// Removes a waiter. Returns `false` if it has its units already.
    pub(super) fn cancel(&mut self, ticket: Ticket) -> bool {
        self.waiting.remove(&ticket).is_some()
    }

    /// Reserves the units of the next waiter, if they are free.
    ///
    /// If they are not, no bucket that holds more overtakes it. Otherwise a stream of small reservations could starve a
    /// large one.
    pub(super) fn grant_next(&mut self) -> Option<G> {
        if self.waiting.is_empty() {
            return None;
        }

        let (ticket, units) = self.next_waiter()?;
        if self.used > 0 && !self.has_room(ticket.owner, units) {
            return None;
        }

        self.resize(ticket.owner, 0, units);
        self.waiting.remove(&ticket).map(|(_, grant)| grant)
    }

    /// The first waiter of the bucket that would hold the least. A bucket that waits for its own fixed share delays no other.
    fn next_waiter(&self) -> Option<(Ticket, usize)> {
        let mut first_of_buckets: Vec<(Ticket, usize)> = Vec::new();
        for (ticket, units) in self.first_of_each_part() {
            if self.is_part_full(ticket.owner, units) {
                continue;
            }
            match first_of_buckets.last_mut() {
                Some(first) if first.0.owner.bucket == ticket.owner.bucket => {
                    if ticket.number < first.0.number {
                        *first = (ticket, units);
                    }
                }
                Some(_) | None => first_of_buckets.push((ticket, units)),
            }
        }

        first_of_buckets.retain(|(ticket, units)| self.used == 0 || !self.is_fixed_share_full(ticket.owner, *units));
        first_of_buckets
            .into_iter()
            .min_by_key(|(ticket, units)| (self.held(ticket.owner.bucket) + units, ticket.number))
    }

    /// The oldest waiter of each owner, with its units.
    fn first_of_each_part(&self) -> impl Iterator<Item = (Ticket, usize)> {
        let after = |ticket: &Ticket| {
            let last_of_owner = Ticket { number: u64::MAX, ..*ticket };
            self.waiting.range((Excluded(last_of_owner), Unbounded)).next()
        };
        let firsts = std::iter::successors(self.waiting.first_key_value(), move |(ticket, _)| after(ticket));
        firsts.map(|(ticket, (units, _))| (*ticket, *units))
    }

    fn is_part_full(&self, owner: Owner, more: usize) -> bool {
        let held = self.held(owner.part);
        held > 0 && held + more > self.limits.part
    }

    fn is_fixed_share_full(&self, owner: Owner, more: usize) -> bool {
        match self.limits.bucket {
            Share::Fixed(units) => owner.bucket != NO_ACCOUNT && self.held(owner.bucket) + more > units,
            Share::TimesFree(_) => false,
        }
    }

    fn held(&self, account: Account) -> usize {
        self.held.get(&account).copied().unwrap_or(0)
    }

    /// Whether no account is stored.
    #[cfg(test)]
    pub(super) fn is_empty(&self) -> bool {
        self.held.is_empty() && self.waiting.is_empty()
    }
}
