//! Nodes of two clusters claim a store that ignores conditions, in random order. Time is paused.

use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use parking_lot::Mutex;
use rand::rngs::StdRng;
use rand::{RngExt as _, SeedableRng as _};
use ursula_cold::store::fault::{Fault, FaultStore};
use ursula_cold::store::{Answer, Listed, MemoryStore, Put};

use super::*;

/// Each request arrives after a random time.
#[derive(Debug)]
struct Unconditional {
    store: FaultStore,
    random: Mutex<StdRng>,
}

impl Unconditional {
    fn late<'a, T: 'a>(&'a self, request: impl FnOnce() -> Answer<'a, T> + Send + 'a) -> Answer<'a, T> {
        let delay = Duration::from_millis(1 << self.random.lock().random_range(0..8));
        Box::pin(async move {
            tokio::time::sleep(delay).await;
            self.store.plan([Some(Fault::Overwrites)]);
            request().await
        })
    }
}

impl Store for Unconditional {
    fn put<'a>(&'a self, name: &'a Name, body: Bytes) -> Answer<'a, Put> {
        self.late(|| self.store.put(name, body))
    }

    fn get<'a>(&'a self, name: &'a Name, range: Range<u64>) -> Answer<'a, Bytes> {
        self.late(|| self.store.get(name, range))
    }

    fn size<'a>(&'a self, name: &'a Name) -> Answer<'a, u64> {
        self.late(|| self.store.size(name))
    }

    fn delete<'a>(&'a self, name: &'a Name) -> Answer<'a, ()> {
        self.late(|| self.store.delete(name))
    }

    fn list<'a>(&'a self, folder: &'a Name, after: Option<&'a Name>) -> Answer<'a, Vec<Listed>> {
        self.late(move || self.store.list(folder, after))
    }
}

#[tokio::test(start_paused = true)]
async fn exactly_one_cluster_gets_a_store_that_ignores_conditions() {
    for seed in 0..300 {
        let random = Mutex::new(StdRng::seed_from_u64(seed));
        let store = &Unconditional { store: FaultStore::new(Arc::new(MemoryStore::default())), random };

        // Like a leader, which tries again after a failure.
        let node = async |cluster| {
            let claim = Claim { cluster: ClusterId(cluster), has_packs: false, needs_probe: true };
            for _ in 0..20 {
                if claim.make(store).await.is_ok() {
                    return Some(claim.cluster);
                }
            }
            None
        };
        let results = join_all([1, 1, 2, 2].map(node)).await;

        let owner = owner_of(store).await.expect("read");
        assert_eq!(Vec::from_iter(results.into_iter().flatten().map(Some)), [owner; 2], "seed {seed}");
    }
}
