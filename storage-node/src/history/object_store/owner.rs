//! The object that names the cluster of a store. Of two clusters that claim one store at the same time, at most one may
//! succeed, also if the store ignores conditions.

use bytes::Bytes;
use tracing::warn;
use ursula_cold::probe::probe;
use ursula_cold::store::{Name, Store, StoreError, list_all};
use ursula_common::ClusterId;

use crate::runtime;

/// The size of the object, in this version.
const OWNER_BYTES: u64 = "ursula 1 \n".len() as u64 + 32;
/// The folder in which clusters announce their claims.
const CLAIMS: &str = "claims";

/// A cluster that wants to use a store.
#[derive(Debug, Clone, Copy)]
pub(super) struct Claim {
    pub(super) cluster: ClusterId,
    /// Then the store must be its own already.
    pub(super) has_packs: bool,
    /// Whether an unused store must first show what it can do.
    pub(super) needs_probe: bool,
}

impl Claim {
    /// Makes the cluster the owner of an unused store, and refuses the store of another one.
    pub(super) async fn make(self, store: &dyn Store) -> Result<(), StoreError> {
        let (name, cluster) = (Name::owner(), self.cluster);
        let found = match read_owner(store, &name).await {
            Err(StoreError::NotFound(_)) if self.has_packs => {
                return Err(StoreError::Foreign(format!(
                    "the store has no object {name}, so the packs that cluster {cluster} has already are elsewhere: give the \
                     setting `store` the value that it had, or copy everything that is there"
                )));
            }
            Err(StoreError::NotFound(_)) => {
                self.take(store).await?;
                // Of two clusters that write at the same time, one finds the name of the other when it reads.
                read_owner(store, &name).await?
            }
            found => found?,
        };

        if found == self.content() {
            return Ok(());
        }
        let found = String::from_utf8_lossy(&found).trim_end().to_owned();
        Err(StoreError::Foreign(format!(
            "the object {name} of the store says {found:?}, so what is there belongs to another cluster than {cluster}, or to \
             another version: choose another prefix in the setting `store`. To get the streams of that cluster back, then run \
             `ursula restore --from` with this prefix, before any client writes"
        )))
    }

    fn content(self) -> Bytes {
        format!("ursula 1 {}\n", self.cluster).into()
    }

    /// Writes the object, unless another cluster has.
    async fn take(self, store: &dyn Store) -> Result<(), StoreError> {
        if self.needs_probe {
            let abilities = probe(store, runtime::random()).await?;
            abilities.problems().for_each(|problem| warn!(%problem, "the object store lacks something"));

            if !abilities.has_conditions {
                return self.take_without_conditions(store).await;
            }
        }
        store.put(&Name::owner(), self.content()).await.map(drop)
    }

    /// Announces the claim first. Of two clusters, at least one lists the announcement of the other, or reads its name.
    async fn take_without_conditions(self, store: &dyn Store) -> Result<(), StoreError> {
        let own = format!("{CLAIMS}/{}-", self.cluster);
        let announcement = Name::parse(format!("{own}{:016x}", runtime::random())).expect("invariant: it is a name");

        let taken = async {
            store.put(&announcement, self.content()).await?;
            self.take_unless_contested(store, &own).await
        };
        let taken = taken.await;

        // One that stays keeps only other clusters out.
        let _ = store.delete(&announcement).await;
        taken
    }

    async fn take_unless_contested(self, store: &dyn Store, own: &str) -> Result<(), StoreError> {
        let announced = list_all(store, &Name::parse(CLAIMS).expect("invariant: it is a name")).await?;
        if let Some(other) = announced.iter().find(|listed| !listed.name.as_str().starts_with(own)) {
            return Err(StoreError::Foreign(format!(
                "another cluster is claiming the store: choose another prefix in the setting `store`, or delete the object \
                 {} if that cluster is gone",
                other.name
            )));
        }

        match read_owner(store, &Name::owner()).await {
            Err(StoreError::NotFound(_)) => store.put(&Name::owner(), self.content()).await.map(drop),
            found => found.map(drop),
        }
    }
}

/// The id of the cluster that owns the store; `None` if it is unused.
///
/// # Errors
/// If the store fails, or the content is unknown.
pub async fn owner_of(store: &dyn Store) -> Result<Option<ClusterId>, StoreError> {
    let name = Name::owner();
    let found = match read_owner(store, &name).await {
        Err(StoreError::NotFound(_)) => return Ok(None),
        found => found?,
    };
    let text = String::from_utf8_lossy(&found);
    let cluster = text.strip_prefix("ursula 1 ").and_then(|rest| rest.trim_end().parse().ok());
    cluster
        .map(Some)
        .ok_or_else(|| StoreError::Foreign(format!("the object {name} says {text:?}: it is of another version")))
}

async fn read_owner(store: &dyn Store, name: &Name) -> Result<Bytes, StoreError> {
    // Often the first request to a store. The response to a GET explains an error, unlike one to a HEAD.
    match store.get(name, 0..OWNER_BYTES).await {
        Err(StoreError::Damaged { .. }) => {
            let bytes = store.size(name).await?;
            store.get(name, 0..bytes).await
        }
        read => read,
    }
}

#[cfg(test)]
mod tests;
