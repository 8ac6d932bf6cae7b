//! Whether this node reaches the history of a group. It does not without a store, nor with another one than the nodes that
//! stored the packs. Such a replica must not lead: nothing would leave it, and readers would miss what left the log.
//! Changes nothing.

use ursula_cold::pack::{self, PackId};
use ursula_cold::store::{Name, Store, StoreError};
use ursula_common::GroupId;

use super::ObjectStore;

/// What is said of one with another store.
const OTHER_STORE: &str = "its `store` is not the one that has the packs of its groups: start it with the `store` of the other \
                           nodes, or copy everything that is there";

impl ObjectStore {
    /// Makes sure that the store is the one that has the packs of a group, of which this is the newest.
    ///
    /// # Errors
    /// [`StoreError::Foreign`] if it has none of them; those of the store.
    pub(crate) async fn has_history(&self, newest: PackId) -> Result<(), StoreError> {
        self.ask(move |store| async move { has_history(&*store, newest).await }).await
    }

    /// Tells a lost object from a store that is away. A directory that is not mounted, or a proxy without a backend, says of
    /// every object that it is missing.
    ///
    /// # Errors
    /// [`StoreError::Unavailable`] if the store has neither an owner nor a pack of the group; those of the store.
    pub(crate) async fn check_presence(&self, group: GroupId) -> Result<(), StoreError> {
        self.ask(move |store| async move { check_presence(&*store, group).await }).await
    }
}

async fn has_history(store: &dyn Store, newest: PackId) -> Result<(), StoreError> {
    match store.size(&newest.name()).await {
        Err(StoreError::NotFound(_)) => {}
        found => return found.map(drop),
    }
    // It may be lost, or merged since this replica heard of it: then others are there.
    if !pack::list(store, &PackId::folder(newest.group)).await?.is_empty() {
        return Ok(());
    }
    Err(StoreError::Foreign(OTHER_STORE.to_owned()))
}

async fn check_presence(store: &dyn Store, group: GroupId) -> Result<(), StoreError> {
    match store.size(&Name::owner()).await {
        Err(StoreError::NotFound(_)) => {}
        found => return found.map(drop),
    }
    // A rule that deletes old objects takes that of the owner first.
    if store.list(&PackId::folder(group), None).await?.is_empty() {
        return Err(StoreError::Unavailable("it looks empty: check its mount, or the way to it".to_owned()));
    }
    Ok(())
}

#[cfg(test)]
mod tests;
