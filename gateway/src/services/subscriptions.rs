//! Subscriptions: workers that are woken when streams receive data.
//!
//! The state of a subscription is a log in an internal stream of its bucket. Every gateway can serve every request: it reads
//! the new records, decides with `ursula_subscriptions`, and appends the result if the log did not grow meanwhile. One gateway
//! at a time wakes workers (`role.rs`, `keeper.rs`).

mod delivery;
mod feeds;
mod hooks;
mod keeper;
mod keys;
mod registry;
mod role;
mod store;
mod tails;
mod watched;
mod webhooks;

use std::fmt;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use bytes::Bytes;
use tokio::sync::{Notify, Semaphore, watch};
use tokio::task::JoinHandle;
use tokio::time::timeout;
use ursula_common::limits::LIST_ITEMS_MAX;
use ursula_common::{BucketName, Clock, Error, Millis, Selection, StreamKey, StreamName};
use ursula_protocol::control::created_at;
use ursula_subscriptions::{
    AckBody, AddBody, ClaimBody, Claimed, Config, Kind, ReleaseBody, State, SubscriptionError, SubscriptionId, Tails,
    View,
};

use crate::cluster::Cluster;
use crate::metrics::Metrics;
pub(crate) use hooks::Hooks;
pub(crate) use store::SubscriptionKey;
use store::{KIND, StateCache};
use tails::Linked;
pub(crate) use webhooks::{Webhooks, WebhooksOff};

/// Webhooks whose answers are awaited at a time.
const DELIVERIES_MAX: usize = 256;
/// How long a stopping gateway tries to hand over.
const LEAVE_MAX: Duration = Duration::from_secs(1);

/// The subscriptions of the cluster. Cheap to clone.
#[derive(Clone)]
pub(crate) struct Subscriptions(Arc<Inner>);

struct Inner {
    cluster: Cluster,
    clock: Arc<dyn Clock>,
    metrics: Arc<Metrics>,
    webhooks: Arc<dyn Webhooks>,
    deliveries: Semaphore,
    states: StateCache,
    /// Notified when this gateway created the first subscription of the cluster.
    announced: Notify,
    /// When the oldest wake began that no worker has taken; 0 without one.
    oldest_wake: AtomicU64,
    stopping: watch::Sender<bool>,
    role: Mutex<Option<JoinHandle<()>>>,
}

/// Why a request failed.
#[derive(Debug)]
pub(crate) enum RequestError {
    /// The request is wrong, or does not fit the state of the subscription.
    Refused(SubscriptionError),
    /// The cluster did not do it.
    Error(Error),
}

impl fmt::Display for RequestError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            RequestError::Refused(refusal) => refusal.fmt(f),
            RequestError::Error(error) => error.fmt(f),
        }
    }
}

impl Subscriptions {
    pub(crate) fn new(
        cluster: Cluster,
        clock: Arc<dyn Clock>,
        metrics: Arc<Metrics>,
        webhooks: Arc<dyn Webhooks>,
    ) -> Subscriptions {
        Subscriptions(Arc::new(Inner {
            cluster,
            clock,
            metrics,
            webhooks,
            deliveries: Semaphore::new(DELIVERIES_MAX),
            states: store::cache(),
            announced: Notify::new(),
            oldest_wake: AtomicU64::new(0),
            stopping: watch::channel(false).0,
            role: Mutex::default(),
        }))
    }

    /// Begins to wake workers when no other gateway does. Needs a tokio runtime.
    pub(crate) fn start(&self) {
        let mut stopping = self.0.stopping.subscribe();
        let stop = async move { drop(stopping.wait_for(|stopping| *stopping).await) };
        let role = tokio::spawn(role::run(self.clone(), stop));
        *self.0.role.lock().unwrap_or_else(PoisonError::into_inner) = Some(role);
    }

    /// Lets another gateway wake workers, because this one stops.
    pub(crate) async fn leave(&self) {
        self.0.stopping.send_replace(true);
        let role = self.0.role.lock().unwrap_or_else(PoisonError::into_inner).take();
        if let Some(role) = role {
            // Another gateway notices the silence after a moment.
            let _ = timeout(LEAVE_MAX, role).await;
        }
    }

    /// Updates the metrics that depend on the time.
    pub(crate) fn report(&self) {
        let metrics = &self.0.metrics.subscriptions;
        metrics.cached_bytes.set(self.0.states.weight() as f64);
        let age = match self.0.oldest_wake.load(Ordering::Relaxed) {
            0 => Duration::ZERO,
            since => self.0.clock.now().since(Millis(since)),
        };
        metrics.oldest_wake.set(age.as_secs_f64());
    }

    /// The public keys of webhooks.
    pub(crate) async fn jwks(&self) -> Result<Bytes, Error> {
        self.0.webhooks.jwks().await
    }

    /// Begins to replace the key that signs webhooks. Returns the public keys.
    pub(crate) async fn rotate_keys(&self) -> Result<Bytes, Error> {
        self.0.webhooks.rotate_keys().await
    }

    /// Creates a subscription, or confirms that it exists with this configuration. Returns whether it is new.
    pub(crate) async fn create(&self, key: &SubscriptionKey, config: Config) -> Result<(bool, View), RequestError> {
        loop {
            if self.load(key).await?.is_some() {
                match self.decide(key, Some(&[]), |_| Ok(()), |transition| transition.confirm(&config)).await {
                    Ok(decided) => {
                        let view = self.view(key, &decided.known.state, Some(&decided.tails)).await?;
                        return Ok((false, view));
                    }
                    // It was deleted just now.
                    Err(RequestError::Refused(SubscriptionError::NotFound)) => {}
                    Err(failed) => return Err(failed),
                }
            }
            self.0.cluster.describe_bucket(&key.bucket).await?;
            match &config.kind {
                Kind::Webhook(url) => self.0.webhooks.check(url).await.map_err(SubscriptionError::UrlRejected)?,
                Kind::PullWake(stream) => self.check_wake_stream(&key.bucket, stream).await?,
            }
            let tails = self.tails_of(&key.bucket, &Linked::by(&config)).await?;
            let state = State::create(config.clone(), &tails, self.0.clock.now(), &rand::random())?;
            // First, so that the gateway that wakes workers looks for the subscription.
            registry::add(self, &key.bucket).await?;
            role::announce(self).await?;
            if self.found(key, &state).await? {
                return Ok((true, self.view(key, &state, Some(&tails)).await?));
            }
        }
    }

    /// Events can only be appended to an open JSON stream. One that does not exist may come later.
    async fn check_wake_stream(&self, bucket: &BucketName, name: &str) -> Result<(), RequestError> {
        let key = StreamKey::parse(bucket.as_str(), name).map_err(|_| Error::Malformed)?;
        let problem = match self.0.cluster.describe(&key).await {
            Ok(info) if !info.content_type.is_json() => "has another type than application/json",
            Ok(info) if info.closed => "is closed",
            Ok(_) | Err(Error::StreamNotFound | Error::StreamGone) => return Ok(()),
            Err(error) => return Err(error.into()),
        };
        Err(SubscriptionError::Invalid(format!("the wake_stream {name} {problem}: use another stream")).into())
    }

    pub(crate) async fn describe(&self, key: &SubscriptionKey) -> Result<View, RequestError> {
        let known = self.load(key).await?.ok_or(SubscriptionError::NotFound)?;
        let tails = self.tails(&key.bucket, &known.state, &[]).await?;
        Ok(self.view(key, &known.state, Some(&tails)).await?)
    }

    /// Subscriptions of a bucket after an id, without their streams. Also whether there are more.
    pub(crate) async fn list(
        &self,
        bucket: &BucketName,
        after: Option<&str>,
        limit: usize,
        is_visible: impl Fn(&SubscriptionId) -> bool,
    ) -> Result<(Vec<View>, Option<SubscriptionId>), RequestError> {
        let prefix = StreamName::internal_prefix(KIND);
        let mut last = match after {
            None => String::new(),
            Some(id) => StreamName::internal(KIND, SubscriptionId::parse(id)?.as_str())
                .map_err(|_| Error::Malformed)?
                .to_string(),
        };
        let (mut views, mut last_id) = (Vec::new(), None);
        loop {
            let (names, more) = self.0.cluster.list_all(bucket, &prefix, &last, LIST_ITEMS_MAX).await?;
            for name in &names {
                let Some(key) = registry::subscription(bucket, name).filter(|key| is_visible(&key.id)) else {
                    continue;
                };
                if views.len() == limit {
                    return Ok((views, last_id));
                }
                if let Some(known) = self.load(&key).await? {
                    views.push(self.view(&key, &known.state, None).await?);
                    last_id = Some(key.id);
                }
            }
            match names.last() {
                Some(name) if more => last = name.to_string(),
                _ => return Ok((views, None)),
            }
        }
    }

    pub(crate) async fn delete(&self, key: &SubscriptionKey) -> Result<(), Error> {
        match self.log(key)?.delete().await {
            Err(Error::StreamNotFound | Error::StreamGone) => Ok(()),
            deleted => deleted,
        }
    }

    pub(crate) async fn link(&self, key: &SubscriptionKey, add: &AddBody) -> Result<(), RequestError> {
        self.decide(key, Some(&add.0), |_| Ok(()), |transition| transition.link(add.clone())).await.map(drop)
    }

    pub(crate) async fn unlink(&self, key: &SubscriptionKey, stream: &str) -> Result<(), RequestError> {
        let unlink = self.decide(
            key,
            None,
            |_| Ok(()),
            |transition| {
                transition.unlink(stream);
                Ok(())
            },
        );
        unlink.await.map(drop)
    }

    /// Gives the lease to a worker.
    pub(crate) async fn claim(&self, key: &SubscriptionKey, claim: &ClaimBody) -> Result<Claimed, RequestError> {
        Ok(self.decide(key, Some(&[]), |_| Ok(()), |transition| transition.claim(claim.clone())).await?.answer)
    }

    /// Returns whether another wake began. `is_callback` tells receivers of webhooks from workers.
    pub(crate) async fn ack(
        &self,
        key: &SubscriptionKey,
        is_callback: bool,
        token: Option<&str>,
        ack: &AckBody,
    ) -> Result<bool, RequestError> {
        let check = |state: &State| {
            state.check_kind(is_callback)?;
            state.check_token(token)
        };
        // A sign of life alone needs no streams.
        let streams: Option<&[Arc<str>]> = (ack.done || !ack.acks.is_empty()).then_some(&[]);
        Ok(self.decide(key, streams, check, |transition| transition.ack(token, ack)).await?.answer)
    }

    pub(crate) async fn release(
        &self,
        key: &SubscriptionKey,
        token: Option<&str>,
        release: &ReleaseBody,
    ) -> Result<(), RequestError> {
        let check = |state: &State| {
            state.check_kind(false)?;
            state.check_token(token)
        };
        self.decide(key, Some(&[]), check, |transition| transition.release(token, release)).await.map(drop)
    }

    /// Names that include all streams of a subscription; `None` if it does not exist.
    pub(crate) async fn selection(&self, key: &SubscriptionKey) -> Result<Option<Selection>, Error> {
        let known = self.load(key).await?;
        Ok(known.map(|known| Linked::of(&known.state).selection(&key.bucket)))
    }

    async fn view(&self, key: &SubscriptionKey, state: &State, tails: Option<&Tails>) -> Result<View, Error> {
        let signing = match state.config.kind {
            Kind::Webhook(_) => self.0.webhooks.signing(&key.bucket).await?,
            Kind::PullWake(_) => None,
        };
        Ok(View::new(&key.id, state, tails, signing, created_at(state.created_at)))
    }
}
