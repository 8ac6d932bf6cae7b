//! How commands name and open an object store.

use std::fmt::Display;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use clap::Args;
use ursula_cli::failure::Failure;
use ursula_cli::output::Output;
use ursula_restore::{Location, PatientStore};
use ursula_storage_node::NodeConfig;

/// An open store.
pub(crate) type Store = Arc<dyn ursula_restore::Store>;

/// How to access the store, like the settings of nodes.
#[derive(Debug, Clone, Args)]
pub(crate) struct StoreFlags {
    /// URL of an S3-compatible server that is not AWS.
    #[arg(long, value_name = "URL")]
    store_endpoint: Option<String>,
    /// Region of the S3 bucket, if the environment does not name it.
    #[arg(long)]
    store_region: Option<String>,
    /// Whether requests name the S3 bucket in the path instead of the host.
    #[arg(long, value_name = "BOOLEAN", default_value_t = false, action = clap::ArgAction::Set)]
    store_path_style: bool,
    /// Server-side encryption of new objects: sse-s3, sse-kms or sse-kms:KEY.
    #[arg(long)]
    store_encryption: Option<String>,
}

impl StoreFlags {
    pub(crate) fn location(&self, url: &str) -> Location {
        Location {
            url: url.to_owned(),
            endpoint: self.store_endpoint.clone(),
            region: self.store_region.clone(),
            path_style: self.store_path_style,
            encryption: self.store_encryption.clone(),
            profile: None,
            flags: Some("--store"),
        }
    }
}

/// Parses the name of a store. The path of an existing directory stands for that.
pub(crate) fn store_url(text: &str) -> Result<String, std::io::Error> {
    if text == NodeConfig::STORE_LOCAL || !Path::new(text).is_dir() {
        return Ok(text.to_owned());
    }

    let path = std::path::absolute(text)?;
    Ok(format!("file://{}", path.components().as_path().display()))
}

/// Opens a store whose failures the command waits out.
pub(crate) async fn open(location: &Location, patience: Duration) -> Result<Store, Failure> {
    Ok(patient(location.open().await.map_err(Failure::refused)?, &location.url, patience))
}

/// Lets the command wait while a store fails.
pub(crate) fn patient(store: Store, url: &str, patience: Duration) -> Store {
    PatientStore::around(store, url, patience, |text| Output::new(false).warning(text))
}

/// Names the store in an error, because a command can have two.
pub(crate) fn about<E: Display>(url: &str) -> impl FnOnce(E) -> Failure {
    move |error| Failure::refused(format!("{url}: {error}"))
}
