//! The bucket of a client: its creation, its settings, its usage and its deletion.

use std::collections::BTreeMap;
use std::time::{Duration, SystemTime};

use http::Method;
use serde::{Deserialize, Deserializer};

use crate::transport::request::{Repeat, Request};
use crate::transport::time;
use crate::{Client, Error};

const DEFAULT_TTL: &str = "bucket-default-ttl";
/// The value that removes a setting.
const NONE: &str = "none";

/// When changes in a bucket are acknowledged.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum Ack {
    /// When a majority of the replicas has them.
    Quorum,
    /// When they are also in the object store.
    Offloaded,
}

/// The settings that a bucket has. A quota that is `None` is unlimited.
#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
#[non_exhaustive]
pub struct BucketSettings {
    /// When changes are acknowledged.
    pub ack: Ack,
    /// Whether its streams can be read without a token.
    #[serde(default)]
    pub public: bool,
    /// For how long deleted streams can be undeleted.
    #[serde(default, deserialize_with = "seconds")]
    pub keep_deleted: Option<Duration>,
    /// The time to live of new streams that name no lifetime, except forks.
    #[serde(default, deserialize_with = "seconds")]
    pub default_ttl: Option<Duration>,
    /// How many streams it can have.
    pub max_streams: Option<u64>,
    /// How many stored bytes it can have.
    pub max_bytes: Option<u64>,
    /// How many requests each gateway accepts in a second.
    pub max_requests_per_second: Option<u64>,
    /// How many bytes in requests each gateway accepts in a second.
    pub max_bytes_per_second: Option<u64>,
    /// How many live reads each gateway serves at the same time.
    pub max_readers: Option<u64>,
}

/// What a bucket uses. Streams and bytes are exact, and count as for its quotas. The traffic is some seconds behind.
#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
#[non_exhaustive]
pub struct BucketUsage {
    /// Its streams.
    pub streams: u64,
    /// Its stored bytes.
    pub bytes: u64,
    /// Its requests, at all gateways.
    pub requests: u64,
    /// The bytes in their bodies.
    pub received_bytes: u64,
    /// The bytes in the bodies of their responses.
    pub sent_bytes: u64,
    /// When those three totals began; `None` before the first request.
    #[serde(default, deserialize_with = "time::deserialize_some")]
    pub traffic_since: Option<SystemTime>,
}

#[derive(Deserialize)]
struct WithUsage {
    usage: BucketUsage,
}

fn seconds<'de, D: Deserializer<'de>>(field: D) -> Result<Option<Duration>, D::Error> {
    Ok(Option::deserialize(field)?.map(Duration::from_secs))
}

/// The settings to give a bucket. Those that are not named stay as they are. A quota of `None` removes the limit.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
#[must_use]
pub struct BucketOptions(BTreeMap<&'static str, String>);

impl BucketOptions {
    /// When changes are acknowledged. Cannot be changed later.
    pub fn ack(self, ack: Ack) -> BucketOptions {
        let ack = match ack {
            Ack::Quorum => "quorum",
            Ack::Offloaded => "offloaded",
        };
        self.with("bucket-ack", ack.to_owned())
    }

    /// Whether its streams can be read without a token.
    pub fn public(self, public: bool) -> BucketOptions {
        self.with("bucket-public", public.to_string())
    }

    /// For how long deleted streams can be undeleted, in whole seconds. `None` keeps none, and ends those that are kept.
    pub fn keep_deleted(self, time: impl Into<Option<Duration>>) -> BucketOptions {
        self.quota("bucket-keep-deleted", time.into().map(|time| time.as_secs()))
    }

    /// The time to live of new streams that name no lifetime, except forks, in whole seconds. `None` removes it.
    /// Streams that exist keep their lifetime.
    pub fn default_ttl(self, time: impl Into<Option<Duration>>) -> BucketOptions {
        self.quota(DEFAULT_TTL, time.into().map(|time| time.as_secs()))
    }

    /// How many streams it can have.
    pub fn max_streams(self, quota: impl Into<Option<u64>>) -> BucketOptions {
        self.quota("bucket-max-streams", quota.into())
    }

    /// How many stored bytes it can have.
    pub fn max_bytes(self, quota: impl Into<Option<u64>>) -> BucketOptions {
        self.quota("bucket-max-bytes", quota.into())
    }

    /// How many requests each gateway accepts in a second.
    pub fn max_requests_per_second(self, quota: impl Into<Option<u64>>) -> BucketOptions {
        self.quota("bucket-max-requests-per-second", quota.into())
    }

    /// How many bytes in requests each gateway accepts in a second.
    pub fn max_bytes_per_second(self, quota: impl Into<Option<u64>>) -> BucketOptions {
        self.quota("bucket-max-bytes-per-second", quota.into())
    }

    /// How many live reads each gateway serves at the same time.
    pub fn max_readers(self, quota: impl Into<Option<u64>>) -> BucketOptions {
        self.quota("bucket-max-readers", quota.into())
    }

    fn quota(self, header: &'static str, quota: Option<u64>) -> BucketOptions {
        self.with(header, quota.map_or_else(|| NONE.to_owned(), |quota| quota.to_string()))
    }

    fn with(mut self, header: &'static str, value: String) -> BucketOptions {
        self.0.insert(header, value);
        self
    }
}

impl Client {
    /// Creates the bucket of this client, unless it exists with these settings.
    ///
    /// # Errors
    /// The bucket exists with other settings, or the token does not permit it.
    pub async fn create_bucket(&self, options: &BucketOptions) -> Result<BucketSettings, Error> {
        self.settle_bucket(Method::PUT, Repeat::Idempotent, options).await
    }

    /// The settings of the bucket.
    ///
    /// # Errors
    /// The bucket is missing, or the token does not permit it.
    pub async fn bucket_settings(&self) -> Result<BucketSettings, Error> {
        self.settle_bucket(Method::GET, Repeat::Read, &BucketOptions::default()).await
    }

    /// What the bucket uses.
    ///
    /// # Errors
    /// The bucket is missing, or the token may neither read nor manage all of it.
    pub async fn bucket_usage(&self) -> Result<BucketUsage, Error> {
        let path = format!("{}?usage=true", self.bucket_path().await?);
        let response = self.send(&Request::new(Method::GET, path, Repeat::Read)).await?;

        let WithUsage { usage } = serde_json::from_slice(&response.body).map_err(|error| {
            Error::malformed(format!("the server did not return the use of a bucket: {error}; check the URL"))
        })?;
        Ok(usage)
    }

    /// Changes the settings that `options` names. Returns all settings.
    ///
    /// # Errors
    /// The bucket is missing, no setting is named, or the token does not permit it.
    pub async fn update_bucket(&self, options: &BucketOptions) -> Result<BucketSettings, Error> {
        self.settle_bucket(Method::PATCH, Repeat::Idempotent, options).await
    }

    /// Deletes the bucket. Returns false if it did not exist.
    ///
    /// # Errors
    /// The bucket is not empty or is the default one, or the token does not permit it.
    pub async fn delete_bucket(&self) -> Result<bool, Error> {
        match self.send(&Request::new(Method::DELETE, self.bucket_path().await?, Repeat::Idempotent)).await {
            Err(error) if error.has_code("bucket_not_found") => Ok(false),
            response => response?.deleted().map(|_| true),
        }
    }

    /// Sends settings, and returns those that the bucket has then.
    async fn settle_bucket(
        &self,
        method: Method,
        repeat: Repeat,
        options: &BucketOptions,
    ) -> Result<BucketSettings, Error> {
        let mut request = Request::new(method, self.bucket_path().await?, repeat);
        request.headers = options.0.clone().into_iter().collect();
        let response = self.send(&request).await?;
        serde_json::from_slice(&response.body).map_err(|error| {
            Error::malformed(format!("the server did not return the settings of a bucket: {error}; check the URL"))
        })
    }
}
