//! The object store in the settings of a node.

use std::path::PathBuf;
use std::sync::Arc;

use ursula_cold::store::{DirectoryStore, Encryption, Name, S3Options, Store};
use ursula_common::data_dir::make_private;
use ursula_common::shell::shell_word;

use super::{Formation, NodeConfig};

/// The folder for [`NodeConfig::STORE_LOCAL`] in a data directory.
const LOCAL: &str = "store";

/// Where the objects are stored.
#[derive(Debug)]
pub enum StoreLocation {
    /// A bucket.
    S3(S3Options),
    /// A directory, for a single process.
    Directory(PathBuf),
}

impl StoreLocation {
    /// Reads the settings; `None` without a store.
    ///
    /// # Errors
    /// If the settings are invalid.
    pub fn of(config: &NodeConfig) -> Result<Option<StoreLocation>, String> {
        let encryption = encryption(config.store_encryption.as_deref())?;
        let Some(url) = config.store.as_deref().filter(|_| config.has_store()) else { return Ok(None) };
        if url == NodeConfig::STORE_LOCAL
            && let Some(dir) = &config.data_dir
        {
            return Ok(Some(StoreLocation::Directory(dir.join(LOCAL))));
        }
        if let Some(path) = url.strip_prefix("file://") {
            let path = PathBuf::from(path);
            return match path.is_absolute() {
                true => Ok(Some(StoreLocation::Directory(path))),
                false => Err(format!("store {url:?} must name a directory with an absolute path: file:///PATH")),
            };
        }
        let rule = || format!("store {url:?} must be s3://BUCKET, s3://BUCKET/PREFIX or file:///DIRECTORY");
        let rest = url.strip_prefix("s3://").ok_or_else(rule)?;
        let (bucket, prefix) = rest.split_once('/').unwrap_or((rest, ""));
        let prefix = prefix.trim_end_matches('/');
        let name = |prefix: &str| Name::parse(prefix).map_err(|error| format!("the prefix in store: {error}"));
        if bucket.is_empty() {
            return Err(rule());
        }
        Ok(Some(StoreLocation::S3(S3Options {
            bucket: bucket.to_owned(),
            prefix: (!prefix.is_empty()).then(|| name(prefix)).transpose()?,
            endpoint: config.store_endpoint.clone(),
            region: config.store_region.clone(),
            path_style: config.store_path_style,
            encryption,
            ..S3Options::default()
        })))
    }

    /// Reads the settings for a node that joins a cluster in this way.
    ///
    /// # Errors
    /// A sentence about what is wrong, and what to do.
    pub(crate) fn for_node(config: &NodeConfig, formation: Formation) -> Result<Option<StoreLocation>, String> {
        // Only nodes of this machine reach a loopback address, so all of them can have the directory.
        let is_shared = config.listen.ip().is_loopback() && config.store.as_deref() != Some(NodeConfig::STORE_LOCAL);

        match StoreLocation::of(config)? {
            Some(StoreLocation::Directory(path)) if formation == Formation::Member && !is_shared => Err(format!(
                "store is the directory {}, which the other nodes of a cluster do not have: set store to \
                 s3://BUCKET/PREFIX, or to nothing",
                path.display()
            )),
            location => Ok(location),
        }
    }

    /// Opens the store of a node, if it has one. Requires the lock of the data directory, which can contain the
    /// store.
    ///
    /// # Errors
    /// A sentence about what is wrong, and what to do.
    pub(crate) async fn open(config: &NodeConfig, formation: Formation) -> Result<Option<Arc<dyn Store>>, String> {
        Ok(match StoreLocation::for_node(config, formation)? {
            None => None,
            // The SDK reads files and can ask the metadata service of the machine.
            Some(StoreLocation::S3(options)) => Some(options.open().await?),
            Some(StoreLocation::Directory(path)) => {
                let failed = |error| format!("cannot keep objects in {}: {error}", path.display());
                let store = match formation {
                    Formation::Alone => DirectoryStore::open(&path),
                    Formation::Member => DirectoryStore::open_shared(&path, config.node_id),
                };
                let store = store.map_err(failed)?;

                make_private(&path);
                Some(Arc::new(store))
            }
        })
    }
}

impl NodeConfig {
    /// Sentences that tell the operator of a single server what to do about a damaged or lost data directory.
    pub(crate) fn restore_advice(&self) -> String {
        let source = match StoreLocation::of(self) {
            Ok(Some(StoreLocation::Directory(path))) => {
                shell_word(&format!("file://{}", std::path::absolute(&path).unwrap_or(path).display()))
            }
            Ok(Some(StoreLocation::S3(_))) => self.s3_arguments(),
            Ok(None) | Err(_) => {
                return "This server has no object store, so only a copy of its whole directory helps: start and stop \
                        `ursula dev --data-dir COPY --store local` without clients, run `ursula restore --from \
                        file:///COPY/store --to-data-dir NEW_DIRECTORY`, and start the server there"
                    .to_owned();
            }
        };
        let is_local = self.store.as_deref() == Some(NodeConfig::STORE_LOCAL);
        let new_store = if is_local { "" } else { " --store NEW_STORE" };
        format!(
            "To restore the server from its object store, stop it, run `ursula restore --from {source} --to-data-dir \
             NEW_DIRECTORY{new_store}`, and start it there. Appends that the store lacks are missing then"
        )
    }

    /// The URL of the store, and the flags with which a command reaches it.
    fn s3_arguments(&self) -> String {
        let mut text = shell_word(self.store.as_deref().unwrap_or_default());
        // The text is logged, and an endpoint may have a password.
        let endpoint = self.store_endpoint.as_deref().map(|url| if url.contains('@') { "URL" } else { url });
        let flags = [
            ("endpoint", endpoint),
            ("region", self.store_region.as_deref()),
            ("path-style", self.store_path_style.then_some("true")),
            ("encryption", self.store_encryption.as_deref()),
        ];
        for (flag, value) in flags {
            if let Some(value) = value {
                text += &format!(" --store-{flag} {}", shell_word(value));
            }
        }
        text
    }
}

fn encryption(text: Option<&str>) -> Result<Encryption, String> {
    match text {
        None => Ok(Encryption::OfBucket),
        Some("sse-s3") => Ok(Encryption::S3),
        Some("sse-kms") => Ok(Encryption::Kms(None)),
        Some(text) => match text.strip_prefix("sse-kms:").filter(|key| !key.is_empty()) {
            Some(key) => Ok(Encryption::Kms(Some(key.to_owned()))),
            None => Err(format!("store_encryption {text:?} must be sse-s3, sse-kms or sse-kms:KEY")),
        },
    }
}

#[cfg(test)]
mod tests;
