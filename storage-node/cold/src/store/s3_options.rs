//! The settings of an S3 store. They are parsed without the SDK, which the feature `s3` adds.

use std::sync::Arc;

use super::{Name, Store};

/// A bucket, and how to reach it.
#[derive(Debug, Clone, Default)]
pub struct S3Options {
    /// The bucket.
    pub bucket: String,
    /// The folder of all objects, if they do not share the root of the bucket.
    pub prefix: Option<Name>,
    /// The address of the server, if it is not AWS, such as `http://localhost:3900`.
    pub endpoint: Option<String>,
    /// The region, if the environment does not name it.
    pub region: Option<String>,
    /// Whether requests name the bucket in their path instead of the host name.
    pub path_style: bool,
    /// The encryption at rest.
    pub encryption: Encryption,
    /// The AWS profile that gives the credentials, whatever the environment has.
    pub profile: Option<String>,
    /// If a command has these options as flags: how their names begin, such as `--from`.
    pub flags: Option<&'static str>,
}

/// Encryption at rest.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub enum Encryption {
    /// The default of the bucket.
    #[default]
    OfBucket,
    /// With keys of the store (SSE-S3).
    S3,
    /// With a key of a key service (SSE-KMS), or the default key of the account.
    Kms(Option<String>),
}

impl S3Options {
    /// Prepares the store; sends no request yet. Boxed, so that only this crate compiles the futures of the SDK.
    ///
    /// # Errors
    /// A sentence about what is wrong with the environment, or that this program was built without S3.
    #[cfg(feature = "s3")]
    #[inline(never)]
    pub fn open(self) -> futures_util::future::BoxFuture<'static, Result<Arc<dyn Store>, String>> {
        Box::pin(async {
            let store: Arc<dyn Store> = Arc::new(super::s3::S3Store::new(self).await?);
            Ok(store)
        })
    }

    /// Refuses: this program was built without S3.
    ///
    /// # Errors
    /// Always.
    #[cfg(not(feature = "s3"))]
    pub async fn open(self) -> Result<Arc<dyn Store>, String> {
        Err("this program was built without S3: build it with the feature `s3`, which is on by default".into())
    }
}
