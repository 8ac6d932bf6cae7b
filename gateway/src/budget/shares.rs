//! Places for concurrent work, of which each bucket gets a share: one that hangs or is busy does not delay the others.

use std::collections::BTreeMap;
use std::sync::{Arc, Weak};

use parking_lot::Mutex;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use ursula_common::BucketName;

/// The places for one part of a bucket, such as a host of webhooks, for one bucket, and in all.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Places {
    pub(crate) part: usize,
    pub(crate) bucket: usize,
    pub(crate) all: usize,
}

/// A bucket, or one of its parts.
type Share = (BucketName, Option<String>);

/// The places of one gateway for one kind of work. Its callers limit the work that waits.
pub(crate) struct Shares {
    places: Places,
    all: Arc<Semaphore>,
    /// A share lives as long as some work has one of its places or waits for one.
    shares: Mutex<BTreeMap<Share, Weak<Semaphore>>>,
}

/// A place in each share, until this is dropped.
pub(crate) type Place = Vec<OwnedSemaphorePermit>;

impl Shares {
    pub(crate) fn new(places: Places) -> Shares {
        Shares { places, all: Arc::new(Semaphore::new(places.all)), shares: Mutex::default() }
    }

    pub(crate) fn in_flight(&self) -> usize {
        self.places.all - self.all.available_permits()
    }

    /// Waits for a place. The narrowest share comes first, so work that waits for it takes nothing from the wider ones.
    pub(crate) async fn acquire(&self, bucket: &BucketName, part: &str) -> Place {
        self.acquire_many(bucket, part, 1).await
    }

    /// The same for work that takes several places, at most those of a part.
    pub(crate) async fn acquire_many(&self, bucket: &BucketName, part: &str, places: u32) -> Place {
        let of_part = self.share((bucket.clone(), Some(part.to_owned())), self.places.part);
        let mut place = Vec::new();
        for semaphore in [of_part, self.share((bucket.clone(), None), self.places.bucket), self.all.clone()] {
            place.push(semaphore.acquire_many_owned(places).await.expect("invariant: never closed"));
        }
        place
    }

    fn share(&self, share: Share, places: usize) -> Arc<Semaphore> {
        let mut shares = self.shares.lock();
        shares.get(&share).and_then(Weak::upgrade).unwrap_or_else(|| {
            shares.retain(|_, semaphore| semaphore.strong_count() > 0);
            let semaphore = Arc::new(Semaphore::new(places));
            shares.insert(share, Arc::downgrade(&semaphore));
            semaphore
        })
    }
}

#[cfg(test)]
mod tests;
