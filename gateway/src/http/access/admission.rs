//! The admission of a live read, which ends with its token, with the key of that token, or with the public access to its bucket.

use std::collections::HashMap;
use std::future::pending;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::watch;
use tokio::time::{Instant, sleep};
use ursula_common::task::spawn;
use ursula_common::{BucketName, Millis};
use ursula_protocol::ProtocolError;
use ursula_tokens::{Token, TokenError};

use super::keys::KeyRing;
use super::{Access, Caller, refused};
use crate::cluster::Cluster;

/// Interval of the checks whether a bucket is still public. Most of them only look at the cache.
const PUBLIC_INTERVAL: Duration = Duration::from_millis(250);

/// What a live read depends on. The default never ends.
#[derive(Default)]
pub(crate) struct Admission {
    holder: Option<Box<Holder>>,
    /// Closed when the bucket is no longer public.
    public: Option<watch::Receiver<()>>,
}

struct Holder {
    token: Arc<Token>,
    expires_at: Instant,
    keys: Arc<KeyRing>,
    key_changes: watch::Receiver<()>,
}

/// Why an admission has ended.
pub(crate) enum Ended {
    /// The token has expired.
    Expired(ProtocolError),
    /// The key or the public access is gone.
    Withdrawn(ProtocolError),
}

impl Admission {
    /// When the token expires.
    pub(crate) fn expires_at(&self) -> Option<Instant> {
        self.holder.as_ref().map(|holder| holder.expires_at)
    }

    /// Why the admission has ended, if it has.
    pub(crate) fn ended(&mut self) -> Option<Ended> {
        if let Some(Holder { token, expires_at, keys, key_changes }) = self.holder.as_deref_mut() {
            if let Some(since) = Instant::now().checked_duration_since(*expires_at) {
                return Some(Ended::Expired(refused(&token.expired(token.ends_at().after(since)))));
            }
            if key_changes.has_changed().unwrap_or(false) {
                key_changes.mark_unchanged();
                if !keys.has_key(token.key) {
                    key_changes.mark_changed();
                    return Some(Ended::Withdrawn(refused(&TokenError::UnknownKey)));
                }
            }
        }
        let is_private = self.public.as_ref().is_some_and(|public| public.has_changed().is_err());
        is_private.then_some(Ended::Withdrawn(ProtocolError::TokenMissing))
    }

    /// Returns when the admission may have been withdrawn; the caller then asks whether it has [ended](Admission::ended).
    /// Cancel-safe.
    pub(crate) async fn changed(&mut self) {
        let key_changes = self.holder.as_mut().map(|holder| &mut holder.key_changes);
        match (key_changes, self.public.as_mut()) {
            (None, None) => pending().await,
            (Some(one), None) | (None, Some(one)) => changed(one).await,
            // Rare, and would otherwise double the size of this future in every reader.
            (Some(one), Some(other)) => {
                Box::pin(async {
                    tokio::select! { () = changed(one) => {}, () = changed(other) => {} }
                })
                .await;
            }
        }
    }

    /// Waits for the end, and returns the refusal. Cancel-safe.
    pub(crate) async fn refusal(&mut self) -> ProtocolError {
        loop {
            if let Some(Ended::Expired(refusal) | Ended::Withdrawn(refusal)) = self.ended() {
                return refusal;
            }
            match self.expires_at() {
                Some(expires_at) => drop(tokio::time::timeout_at(expires_at, self.changed()).await),
                None => self.changed().await,
            }
        }
    }
}

/// Waits for a change, and leaves it to be noticed again.
async fn changed(receiver: &mut watch::Receiver<()>) {
    if receiver.changed().await.is_ok() {
        receiver.mark_changed();
    }
}

/// The public buckets with live readers that have no other right to read. Each has a task that watches its settings.
#[derive(Clone, Default)]
pub(super) struct PublicBuckets(Arc<Mutex<HashMap<BucketName, watch::Sender<()>>>>);

impl PublicBuckets {
    fn watch(&self, cluster: &Cluster, bucket: &BucketName) -> watch::Receiver<()> {
        let mut watched = self.0.lock();
        let begin = || {
            spawn(self.clone().run(cluster.clone(), bucket.clone()));
            watch::Sender::default()
        };
        watched.entry(bucket.clone()).or_insert_with(begin).subscribe()
    }

    async fn run(self, cluster: Cluster, bucket: BucketName) {
        loop {
            sleep(PUBLIC_INTERVAL).await;
            let is_public = cluster.is_public(&bucket).await;
            let mut watched = self.0.lock();
            if !is_public || watched.get(&bucket).is_none_or(watch::Sender::is_closed) {
                return drop(watched.remove(&bucket));
            }
        }
    }
}

impl Access {
    /// The admission of a client that begins a live read at `now`.
    pub(crate) fn admission(&self, caller: &Caller, now: Millis) -> Admission {
        match (caller, &self.keys) {
            (Caller::Holder(token), Some(keys)) => {
                let mut key_changes = keys.changes();
                // The key may have been withdrawn since the token was verified.
                if !keys.has_key(token.key) {
                    key_changes.mark_changed();
                }
                let expires_at = Instant::now() + token.ends_at().since(now);
                let holder = Holder { token: token.clone(), expires_at, keys: keys.clone(), key_changes };
                Admission { holder: Some(Box::new(holder)), public: None }
            }
            (Caller::Public(bucket), _) => self.while_public(Admission::default(), bucket),
            (Caller::Anybody | Caller::Holder(_), _) => Admission::default(),
        }
    }

    /// The same admission for only as long as a bucket is public.
    pub(super) fn while_public(&self, admission: Admission, bucket: &BucketName) -> Admission {
        Admission { public: Some(self.public.watch(&self.cluster, bucket)), ..admission }
    }
}
