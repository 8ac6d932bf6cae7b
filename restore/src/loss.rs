//! Accepts the loss of damaged objects. This is a marker in the store, so that it also reaches a single server, which has no
//! listener for operators. The leader of the group then replaces the object: see `compactor/repair.rs`.

use bytes::Bytes;
use ursula_cold::pack::PackId;
use ursula_cold::store::{Name, Store, StoreError};

/// An object that an operator has named.
#[derive(Debug, Clone, Copy)]
pub struct LostObject(PackId);

impl LostObject {
    /// Whether a leader has found it damaged, and has not replaced it.
    ///
    /// # Errors
    /// If the store fails.
    pub async fn is_damaged(self, store: &dyn Store) -> Result<bool, StoreError> {
        match store.size(&self.0.marker()).await {
            Err(StoreError::NotFound(_)) => Ok(false),
            size => size.map(|_| true),
        }
    }

    /// Lets the leader give up the bytes that no source has.
    ///
    /// # Errors
    /// If the store fails.
    pub async fn accept(self, store: &dyn Store) -> Result<(), StoreError> {
        store.put(&self.0.acceptance(), Bytes::from_static(b"\n")).await.map(drop)
    }
}

impl std::str::FromStr for LostObject {
    type Err = String;

    fn from_str(text: &str) -> Result<LostObject, String> {
        let id = Name::parse(text).ok().as_ref().and_then(PackId::parse);
        id.map(LostObject).ok_or_else(|| "name the object as the log does: packs/GROUP/FIRST-LAST-NONCE".to_owned())
    }
}

impl std::fmt::Display for LostObject {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        self.0.fmt(f)
    }
}
