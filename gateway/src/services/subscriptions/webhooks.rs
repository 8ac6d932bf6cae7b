//! What subscriptions need from webhooks: checked addresses, keys, and requests.

mod signed;

use bytes::Bytes;
use futures_util::FutureExt;
use futures_util::future::{BoxFuture, ready};
use ursula_common::{BucketName, Error};
use ursula_subscriptions::{Delivery, Report, Signing};

pub(crate) use signed::SignedWebhooks;

/// Sends webhooks. Must check each address again before it connects.
pub(crate) trait Webhooks: Send + Sync {
    /// Checks the address of a new subscription. The error is a text for the client.
    fn check<'a>(&'a self, url: &'a str) -> BoxFuture<'a, Result<(), String>>;

    /// How receivers check the signatures of the webhooks of a bucket.
    fn signing<'a>(&'a self, bucket: &'a BucketName) -> BoxFuture<'a, Result<Option<Signing>, Error>>;

    /// The public keys, as a JSON Web Key Set.
    fn jwks(&self) -> BoxFuture<'_, Result<Bytes, Error>>;

    /// Begins to replace the key that signs. Returns all public keys.
    fn rotate_keys(&self) -> BoxFuture<'_, Result<Bytes, Error>>;

    /// Sends one request and waits for its answer, for a limited time. `id` is that of the subscription.
    fn deliver<'a>(&'a self, bucket: &'a BucketName, id: &'a str, delivery: &'a Delivery) -> BoxFuture<'a, Report>;
}

/// A server that sends no webhooks.
pub(crate) struct WebhooksOff;

const OFF: &str = "this server sends no webhooks: use a subscription of type pull-wake";

impl Webhooks for WebhooksOff {
    fn check<'a>(&'a self, _: &'a str) -> BoxFuture<'a, Result<(), String>> {
        ready(Err(OFF.to_owned())).boxed()
    }

    fn signing<'a>(&'a self, _: &'a BucketName) -> BoxFuture<'a, Result<Option<Signing>, Error>> {
        ready(Ok(None)).boxed()
    }

    fn jwks(&self) -> BoxFuture<'_, Result<Bytes, Error>> {
        ready(Ok(Bytes::from_static(b"{\"keys\":[]}"))).boxed()
    }

    fn rotate_keys(&self) -> BoxFuture<'_, Result<Bytes, Error>> {
        self.jwks()
    }

    fn deliver<'a>(&'a self, _: &'a BucketName, _: &'a str, _: &'a Delivery) -> BoxFuture<'a, Report> {
        ready(Report::Failed { reason: OFF.to_owned(), retry_after: None }).boxed()
    }
}
