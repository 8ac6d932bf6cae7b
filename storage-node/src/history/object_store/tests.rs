//! The owner of a store.

use std::sync::Arc;

use tokio::sync::watch;
use ursula_cold::store::fault::{Fault, FaultStore};
use ursula_cold::store::{MemoryStore, Store, StoreError};
use ursula_common::ClusterId;

use super::{ObjectStore, owner_of};
use crate::config::NodeConfig;
use crate::runtime::Runtime;

/// A node with this store.
fn node(store: &Arc<MemoryStore>) -> ObjectStore {
    with(store.clone())
}

fn with(store: Arc<dyn Store>) -> ObjectStore {
    ObjectStore::new(store, &NodeConfig::default(), watch::channel(Some(ClusterId(1))).1, Runtime::default().network())
}

#[tokio::test]
async fn a_place_belongs_to_its_first_cluster() {
    let store = Arc::<MemoryStore>::default();
    let (one, other) = (ClusterId(1), ClusterId(2));
    node(&store).claim(one, false).await.expect("the first");
    node(&store).claim(one, false).await.expect("another node of it");
    let refused = node(&store).claim(other, false).await.expect_err("another cluster");
    assert!(matches!(refused, StoreError::Foreign(_)), "{refused:?}");
    let says = refused.to_string();
    assert!(says.contains(&one.to_string()) && says.contains("choose another prefix"), "{says}");
    assert!(says.contains("`ursula restore --from`"), "{says}");
    assert!(!node(&store).record_result::<()>(Err(refused)), "nothing is stored there");
}

#[tokio::test]
async fn does_not_claim_a_new_place_if_packs_are_elsewhere() {
    let store = Arc::<MemoryStore>::default();
    let refused = node(&store).claim(ClusterId(1), true).await.expect_err("the packs are elsewhere");
    assert!(matches!(&refused, StoreError::Foreign(says) if says.contains("the value that it had")), "{refused:?}");
    assert_eq!(owner_of(&*store).await.expect("an answer"), None, "nothing was written");
    node(&store).claim(ClusterId(1), false).await.expect("the first");
    node(&store).claim(ClusterId(1), true).await.expect("where it was");
}

#[tokio::test]
async fn retries_a_claim_without_a_response() {
    let store = Arc::new(FaultStore::new(Arc::new(MemoryStore::default())));
    let node = with(store.clone());
    store.plan([Some(Fault::Denied)]);
    assert!(matches!(node.claim(ClusterId(1), false).await, Err(StoreError::Denied(_))));
    // The object is missing, is stored although the response is lost, and then exists.
    store.plan([None, Some(Fault::Unanswered)]);
    node.claim(ClusterId(1), false).await.expect("claimed");
    assert!(store.is_calm());
    node.claim(ClusterId(1), false).await.expect("known");
}

#[tokio::test(start_paused = true)]
async fn limits_the_rate_of_the_scrub() {
    let node = node(&Arc::default());
    assert!(node.admit_scrub(64 << 20));
    tokio::time::advance(std::time::Duration::from_secs(15)).await;
    assert!(!node.admit_scrub(1));
    tokio::time::advance(std::time::Duration::from_secs(1)).await;
    assert!(node.admit_scrub(1));
}
