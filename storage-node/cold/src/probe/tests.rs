//! Probes of stores that lack one thing each.

use std::sync::Arc;

use super::*;
use crate::store::MemoryStore;
use crate::store::fault::{Fault, FaultStore};

const WHOLE: Abilities = Abilities { has_conditions: true, lists_at_once: true, deletion: Ok(()), versions: Ok(false) };

async fn probed(faults: impl IntoIterator<Item = Option<Fault>>) -> Result<Abilities, StoreError> {
    let memory = Arc::new(MemoryStore::default());
    let store = FaultStore::new(memory.clone());
    store.plan(faults);

    let probed = probe(&store, 7).await;
    if probed.as_ref().is_ok_and(|abilities| abilities.deletion.is_ok()) || probed.is_err() {
        assert_eq!(list_all(&*memory, &Name::parse("probes").unwrap()).await.unwrap(), [], "nothing stays");
    }
    probed
}

#[tokio::test]
async fn finds_what_a_store_lacks() {
    assert_eq!(probed([]).await.unwrap(), WHOLE);
    assert_eq!(probed([Some(Fault::Overwrites); 50]).await.unwrap(), Abilities { has_conditions: false, ..WHOLE });
    assert_eq!(probed([Some(Fault::Stale); 50]).await.unwrap(), Abilities { lists_at_once: false, ..WHOLE });

    let undeletable = probed([None; 6].into_iter().chain([Some(Fault::Denied)])).await.unwrap();
    assert!(undeletable.problems().any(|problem| problem.starts_with("deleted data stays")), "{undeletable:?}");
}

#[tokio::test]
async fn refuses_a_store_that_keeps_returning_other_bytes() {
    assert_eq!(probed([None, Some(Fault::Flipped)]).await.unwrap(), WHOLE);

    let error = probed([Some(Fault::Flipped); 50]).await.unwrap_err();
    assert!(error.to_string().contains("unsuitable: it does not return a range"), "{error}");
    assert!(matches!(probed([Some(Fault::Denied)]).await, Err(StoreError::Denied(_))));
}
