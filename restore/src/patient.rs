//! Lets a command wait for a store that is busy, full or unreachable. A node gives up sooner, because it tries again later by
//! itself. Must not change the meaning of a call.

use std::fmt;
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use bytes::Bytes;
use parking_lot::Mutex;
use tokio::time::{Instant, sleep};
use ursula_cold::store::{
    Answer, Listed, Name, Next, ObjectVersion, Page, Put, Store, StoreError, VersionMarker, VersionPage,
};

/// The time until a failed call is repeated. The circuit breaker of the inner store spares the store itself.
const PAUSE: Duration = Duration::from_secs(1);
/// The time between two warnings.
const WARNING_INTERVAL: Duration = Duration::from_secs(30);

/// A store whose calls are repeated after transient errors.
pub struct PatientStore {
    inner: Arc<dyn Store>,
    url: String,
    patience: Duration,
    warn: fn(&str),
    /// A store that has never answered more likely has a wrong address.
    has_answered: AtomicBool,
    warned_at: Mutex<Option<Instant>>,
}

impl PatientStore {
    /// Each call fails after it has been repeated for `patience`. `warn` tells the operator of the wait, with the URL,
    /// because a command can have two stores.
    pub fn around(inner: Arc<dyn Store>, url: &str, patience: Duration, warn: fn(&str)) -> Arc<dyn Store> {
        let (has_answered, warned_at) = Default::default();
        Arc::new(PatientStore { inner, url: url.to_owned(), patience, warn, has_answered, warned_at })
    }

    fn call<'a, T: Send + 'a>(&'a self, attempt: impl Fn() -> Answer<'a, T> + Send + 'a) -> Answer<'a, T> {
        Box::pin(async move {
            let mut failing_since = None;
            loop {
                let error = match attempt().await {
                    Err(error) if error.is_transient() => error,
                    answer => {
                        self.has_answered.store(true, Ordering::Relaxed);
                        return answer;
                    }
                };

                let waited = failing_since.get_or_insert_with(Instant::now).elapsed();
                if waited >= self.patience || !self.has_answered.load(Ordering::Relaxed) {
                    return Err(error);
                }

                self.tell(&error);
                sleep(PAUSE).await;
            }
        })
    }

    fn tell(&self, error: &StoreError) {
        let mut warned_at = self.warned_at.lock();
        if warned_at.is_none_or(|at| at.elapsed() >= WARNING_INTERVAL) {
            *warned_at = Some(Instant::now());
            (self.warn)(&format!("{}: {error}; trying again for up to {} s", self.url, self.patience.as_secs()));
        }
    }
}

impl fmt::Debug for PatientStore {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.inner.fmt(f)
    }
}

impl Store for PatientStore {
    fn put<'a>(&'a self, name: &'a Name, body: Bytes) -> Answer<'a, Put> {
        self.call(move || self.inner.put(name, body.clone()))
    }

    fn get<'a>(&'a self, name: &'a Name, range: Range<u64>) -> Answer<'a, Bytes> {
        self.call(move || self.inner.get(name, range.clone()))
    }

    fn size<'a>(&'a self, name: &'a Name) -> Answer<'a, u64> {
        self.call(move || self.inner.size(name))
    }

    fn delete<'a>(&'a self, name: &'a Name) -> Answer<'a, ()> {
        self.call(move || self.inner.delete(name))
    }

    fn versions<'a>(&'a self, folder: &'a Name, after: Option<&'a VersionMarker>) -> Answer<'a, VersionPage> {
        self.call(move || self.inner.versions(folder, after))
    }

    fn delete_version<'a>(&'a self, version: &'a ObjectVersion) -> Answer<'a, ()> {
        self.call(move || self.inner.delete_version(version))
    }

    fn list<'a>(&'a self, folder: &'a Name, after: Option<&'a Name>) -> Answer<'a, Vec<Listed>> {
        self.call(move || self.inner.list(folder, after))
    }

    fn page<'a>(&'a self, folder: &'a Name, next: Option<&'a Next>) -> Answer<'a, Page> {
        self.call(move || self.inner.page(folder, next))
    }
}
