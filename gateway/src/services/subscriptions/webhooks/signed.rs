//! The webhooks of this server: signs them with the keys that all gateways share, and sends them to the hosts that the operator
//! allows.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use serde::Serialize;
use ursula_common::{BucketName, Clock, Error};
use ursula_subscriptions::{Authorization, Delivery, Link, Report, Signing};
use ursula_tls::Connector;
use ursula_webhooks::{Answer, Message, Network, SendError, Sender};

use super::Webhooks;
use crate::cluster::Cluster;
use crate::config::GatewayConfig;
use crate::services::subscriptions::keys::SharedKeys;

/// Time limit of a request, from the look-up of the host to the end of the answer. Receivers that need longer call back.
const TIMEOUT: Duration = Duration::from_secs(30);
/// The characters that are encoded in a segment of a path, as by `encodeURIComponent`, which receivers may compare.
const SEGMENT: &AsciiSet = &NON_ALPHANUMERIC
    .remove(b'-')
    .remove(b'_')
    .remove(b'.')
    .remove(b'!')
    .remove(b'~')
    .remove(b'*')
    .remove(b'\'')
    .remove(b'(')
    .remove(b')');

/// The webhooks of a gateway whose settings allow them.
pub(crate) struct SignedWebhooks {
    sender: Sender,
    keys: SharedKeys,
    clock: Arc<dyn Clock>,
    /// The URL of this server for receivers, without a slash at its end.
    public_url: String,
}

/// The body of a request.
#[derive(Serialize)]
struct Body<'a> {
    subscription_id: &'a str,
    wake_id: &'a str,
    generation: u64,
    streams: &'a [Link],
    callback_url: String,
    callback_token: &'a str,
}

impl SignedWebhooks {
    /// `None` if the settings allow no webhooks.
    ///
    /// # Errors
    /// If the settings are not valid, or this machine has no certificates of authorities.
    pub(crate) fn new(
        config: &GatewayConfig,
        cluster: &Cluster,
        clock: Arc<dyn Clock>,
        network: Arc<dyn Network>,
    ) -> Result<Option<SignedWebhooks>, String> {
        let policy = config.webhook_policy()?;
        if policy.allows_nothing() {
            return Ok(None);
        }
        let own = || format!("{}://{}", if config.tls_certificate.is_some() { "https" } else { "http" }, config.listen);
        let public_url = config.public_url.clone().unwrap_or_else(own).trim_end_matches('/').to_owned();
        let sender = Sender::new(policy, network, Connector::of_machine(&[b"http/1.1"])?);
        let keys = SharedKeys::new(cluster, clock.clone()).map_err(|error| error.to_string())?;
        Ok(Some(SignedWebhooks { sender, keys, clock, public_url }))
    }

    /// The URL of a path under `__ds`.
    fn url(&self, bucket: &BucketName, path: &str) -> String {
        let root = match *bucket == BucketName::default_bucket() {
            true => "v1/stream",
            false => bucket.as_str(),
        };
        format!("{}/{root}/__ds/{path}", self.public_url)
    }

    async fn send(&self, bucket: &BucketName, id: &str, delivery: &Delivery) -> Result<Answer, Report> {
        let Delivery::Webhook { url, authorization, wake_id, generation, streams, callback_token } = delivery else {
            return Err(failed("the delivery is not a webhook", None));
        };
        let callback_url = self.url(bucket, &format!("subscriptions/{}/callback", utf8_percent_encode(id, SEGMENT)));
        let generation = *generation;
        let body = Body { subscription_id: id, wake_id, generation, streams, callback_url, callback_token };
        let body = serde_json::to_vec(&body).map_err(|error| failed(error, None))?;
        let keys = self.keys.get().await.map_err(|error| failed(format!("the server has no keys: {error}"), None))?;
        let signature = keys.sign(&body, self.clock.system_time());
        let authorization = authorization.as_ref().map(Authorization::expose);
        let message = Message { body: Bytes::from(body), signature: &signature, authorization };
        let sent = self.sender.send(url, message, TIMEOUT).await;
        sent.map_err(|error: SendError| match error.is_too_large() {
            true => Report::TooLarge(error.to_string()),
            false => failed(&error, error.retry_after(self.clock.now())),
        })
    }
}

fn failed(reason: impl ToString, retry_after: Option<Duration>) -> Report {
    Report::Failed { reason: reason.to_string(), retry_after }
}

impl Webhooks for SignedWebhooks {
    fn check<'a>(&'a self, url: &'a str) -> BoxFuture<'a, Result<(), String>> {
        async move { self.sender.check(url).await.map_err(|refused| format!("webhook.url cannot be used: {refused}")) }
            .boxed()
    }

    fn signing<'a>(&'a self, bucket: &'a BucketName) -> BoxFuture<'a, Result<Option<Signing>, Error>> {
        async move {
            let kid = self.keys.get().await?.id(self.clock.now()).to_owned();
            Ok(Some(Signing { alg: "ed25519", kid, jwks_url: self.url(bucket, "jwks.json") }))
        }
        .boxed()
    }

    fn jwks(&self) -> BoxFuture<'_, Result<Bytes, Error>> {
        async move { Ok(self.keys.get().await?.key_set(self.clock.now()).into()) }.boxed()
    }

    fn deliver<'a>(&'a self, bucket: &'a BucketName, id: &'a str, delivery: &'a Delivery) -> BoxFuture<'a, Report> {
        async move {
            match self.send(bucket, id, delivery).await {
                Ok(Answer::Done) => Report::Done,
                Ok(Answer::Accepted) => Report::Accepted,
                Err(report) => report,
            }
        }
        .boxed()
    }

    fn rotate_keys(&self) -> BoxFuture<'_, Result<Bytes, Error>> {
        async move { Ok(self.keys.rotate().await?.key_set(self.clock.now()).into()) }.boxed()
    }
}
