//! Limits the webhooks in flight, so that a receiver that hangs delays neither other receivers nor other buckets.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, PoisonError, Weak};

use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use ursula_common::BucketName;

/// Webhooks in flight: to one host for one bucket, for one bucket, and in all. Each subscription has at most one that waits.
const HOST_MAX: usize = 256;
const BUCKET_MAX: usize = 512;
const ALL_MAX: usize = 2048;

/// A bucket, or one of its hosts.
type Share = (BucketName, Option<String>);

/// The places for webhooks of one gateway.
pub(super) struct Shares {
    all: Arc<Semaphore>,
    /// A share lives as long as a webhook has one of its places or waits for one.
    shares: Mutex<BTreeMap<Share, Weak<Semaphore>>>,
}

impl Shares {
    pub(super) fn new() -> Shares {
        Shares { all: Arc::new(Semaphore::new(ALL_MAX)), shares: Mutex::default() }
    }

    pub(super) fn in_flight(&self) -> usize {
        ALL_MAX - self.all.available_permits()
    }

    /// Waits for a place. The narrowest share comes first, so a webhook that waits for it takes nothing from the wider ones.
    pub(super) async fn acquire(&self, bucket: &BucketName, url: &str) -> Vec<OwnedSemaphorePermit> {
        let host = url.split(['/', '?', '#']).nth(2).unwrap_or(url).to_ascii_lowercase();
        let of_host = self.share((bucket.clone(), Some(host)), HOST_MAX);
        let mut places = Vec::new();
        for semaphore in [of_host, self.share((bucket.clone(), None), BUCKET_MAX), self.all.clone()] {
            places.push(semaphore.acquire_owned().await.expect("invariant: never closed"));
        }
        places
    }

    fn share(&self, share: Share, places: usize) -> Arc<Semaphore> {
        let mut shares = self.shares.lock().unwrap_or_else(PoisonError::into_inner);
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
