//! Finds out whether the object store in the settings of a single server belongs to another cluster than its data directory,
//! as it does when that directory was lost. A server in its place would tell clients that their streams do not exist.
//! Changes neither.

use ursula_cold::store::DirectoryStore;

use crate::config::{NodeConfig, StoreLocation};
use crate::disk::data_dir::stored_cluster;
use crate::history::object_store::owner_of;

/// Whether a single server may use its store.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum StoreOwner {
    /// The store is unused or its own, or there is none.
    ThisServer,
    /// The store belongs to another cluster. The sentence says what to do.
    Other(String),
    /// The store has failed.
    Unknown,
}

impl StoreOwner {
    /// Asks the store once. What is wrong with the directory or the settings is left to the start of the node.
    pub async fn of(config: &NodeConfig) -> StoreOwner {
        let (Some(dir), Ok(Some(location))) = (&config.data_dir, StoreLocation::of(config)) else {
            return StoreOwner::ThisServer;
        };
        let (url, owner) = match location {
            StoreLocation::Directory(path) => {
                let Ok(store) = DirectoryStore::beside(&path) else { return StoreOwner::ThisServer };
                (format!("file://{}", path.canonicalize().unwrap_or(path).display()), owner_of(&store).await)
            }
            StoreLocation::S3(options) => {
                let Ok(store) = options.open().await else { return StoreOwner::Unknown };
                (config.store.clone().unwrap_or_default(), owner_of(&*store).await)
            }
        };
        let Ok(owner) = owner else { return StoreOwner::Unknown };
        // A log without an identity has an error of its own.
        let is_damaged = dir.join("log").exists() && !dir.join("identity.toml").exists();
        match (owner, stored_cluster(dir)) {
            (Some(owner), Ok(own)) if own != Some(owner) && !is_damaged => StoreOwner::Other(format!(
                "the object store {url} belongs to cluster {owner}, and the data directory {} does not: start with the \
                 directory of that cluster, unless it is lost. {}. To begin without its streams, choose another `store`, \
                 or move this one away",
                dir.display(),
                config.restore_advice()
            )),
            _ => StoreOwner::ThisServer,
        }
    }
}
