//! Opens the stores of a command. Each has settings of its own.

use std::sync::Arc;
use std::time::Duration;

use ursula_cold::retry::{RetryOptions, RetryingStore};
use ursula_cold::store::{DirectoryStore, S3Options, Store};
use ursula_common::ClusterId;
use ursula_storage_node::NodeConfig;
use ursula_storage_node::offline::{StoreLocation, owner_of};

/// The most concurrent requests of one kind in a copy.
pub(crate) const REQUESTS_MAX: usize = 32;

/// A store, and how to reach it.
#[derive(Debug, Clone, Default)]
pub struct Location {
    /// See [`NodeConfig::store`].
    pub url: String,
    /// See [`NodeConfig::store_endpoint`].
    pub endpoint: Option<String>,
    /// See [`NodeConfig::store_region`].
    pub region: Option<String>,
    /// See [`NodeConfig::store_path_style`].
    pub path_style: bool,
    /// See [`NodeConfig::store_encryption`].
    pub encryption: Option<String>,
    /// See [`S3Options::profile`].
    pub profile: Option<String>,
    /// See [`S3Options::flags`].
    pub flags: Option<&'static str>,
}

impl Location {
    /// Prepares the store, and sends no request yet.
    ///
    /// # Errors
    /// A sentence about what is wrong.
    pub async fn open(&self) -> Result<Arc<dyn Store>, String> {
        let store: Arc<dyn Store> = match StoreLocation::of(&self.config())? {
            Some(StoreLocation::S3(options)) => {
                S3Options { profile: self.profile.clone(), flags: self.flags, ..options }.open().await?
            }
            Some(StoreLocation::Directory(path)) => {
                let failed = |error| format!("cannot read {}: {error}", path.display());
                Arc::new(DirectoryStore::beside(&path).map_err(failed)?)
            }
            None => return Err("a store is s3://BUCKET, s3://BUCKET/PREFIX or a directory".to_owned()),
        };

        // Many transfers share the network, and a command has nothing else to do during a break.
        let retries =
            RetryOptions { bytes_per_second_min: 128 << 10, rest_max: Duration::from_secs(5), ..Default::default() };
        Ok(Arc::new(RetryingStore::new(store, retries, rand::random())))
    }

    /// The default settings of a node with this store. A node has no profile.
    pub(crate) fn config(&self) -> NodeConfig {
        let Location { url, endpoint, region, path_style, encryption, .. } = self.clone();
        NodeConfig {
            store: Some(url),
            store_endpoint: endpoint,
            store_region: region,
            store_path_style: path_style,
            store_encryption: encryption,
            ..NodeConfig::default()
        }
    }
}

/// Whether a store belongs to the new cluster of a restore; false if it is unused.
///
/// # Errors
/// A sentence, if it belongs to another cluster or the store fails.
pub async fn is_owner(cluster: ClusterId, store: &dyn Store) -> Result<bool, String> {
    match owner_of(store).await.map_err(|error| error.to_string())? {
        None => Ok(false),
        Some(owner) if owner == cluster => Ok(true),
        Some(owner) => Err(format!(
            "the store belongs to cluster {owner}, not to {cluster}: name the `store` of the new nodes with --store"
        )),
    }
}
