//! A store is the right one if it has anything of the group.

use std::sync::Arc;

use bytes::Bytes;
use ursula_cold::pack::PackId;
use ursula_cold::store::fault::{Fault, FaultStore};
use ursula_cold::store::{MemoryStore, Name, Store, StoreError};
use ursula_common::GroupId;

use super::{check_presence, has_history};

#[tokio::test]
async fn a_store_without_the_packs_of_a_group_is_another_one() {
    let store = FaultStore::new(Arc::new(MemoryStore::default()));
    let id = |group, last| PackId { group: GroupId(group), first: last, last, nonce: last };
    store.put(&id(1, 1).name(), Bytes::from_static(b"pack")).await.expect("stored");
    has_history(&store, id(1, 1)).await.expect("the newest");
    has_history(&store, id(1, 2)).await.expect("one before it: the newest was lost or merged");
    let missing = has_history(&store, id(2, 3)).await.expect_err("nothing of the group");
    assert!(
        matches!(&missing, StoreError::Foreign(why) if why.contains("the `store` of the other nodes")),
        "{missing:?}"
    );
    store.plan([Some(Fault::Refused)]);
    assert!(has_history(&store, id(2, 3)).await.expect_err("no answer").is_transient());
}

#[tokio::test]
async fn a_store_that_looks_empty_is_away() {
    let pack = PackId { group: GroupId(1), first: 1, last: 1, nonce: 1 };
    for witness in [Name::owner(), pack.name()] {
        let store = MemoryStore::default();
        assert!(check_presence(&store, pack.group).await.expect_err("it is empty").is_transient());

        store.put(&witness, Bytes::from_static(b"any")).await.expect("stored");
        check_presence(&store, pack.group).await.expect("it is there");
    }
}
