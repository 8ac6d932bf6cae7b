//! The keys that verify tokens, from files and from addresses of identity providers.

use std::io;
use std::path::PathBuf;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, PoisonError, Weak};
use std::time::Duration;

use tokio::sync::{Notify, watch};
use tokio::time::{Instant, sleep, timeout};
use tracing::{info, warn};
use ursula_common::Millis;
use ursula_common::watched::Watched;
use ursula_tokens::{Keys, Origin, Token, TokenError, Verifier};

use super::address::KeyAddress;
use crate::metrics::Metrics;

/// Interval between two requests for the keys of an identity provider.
const INTERVAL: Duration = Duration::from_secs(300);
/// The same while it does not answer.
const RETRY: Duration = Duration::from_secs(10);
/// A token with an unknown key causes a request at most this often.
const PAUSE: Duration = Duration::from_secs(10);
/// How long a request waits for new keys.
const WAIT: Duration = Duration::from_secs(5);

/// All keys together. The keys of a source that fails stay as they are.
pub(crate) struct KeyRing {
    verifier: Verifier,
    /// The newest keys of each source.
    sources: Mutex<Vec<Keys>>,
    count: AtomicUsize,
    /// Kept, so that their files are watched.
    files: Vec<Arc<Watched<Keys>>>,
    has_addresses: bool,
    /// Asks for new keys before the interval is over.
    wanted: Arc<Notify>,
    /// Changes with each answer of an identity provider.
    answers: watch::Sender<u64>,
    last_wanted: Mutex<Option<Instant>>,
}

impl KeyRing {
    /// Reads the files, and begins to follow the addresses.
    pub(super) fn start(sources: &[String], audience: &str, metrics: &Arc<Metrics>) -> io::Result<Arc<KeyRing>> {
        let (addresses, paths): (Vec<_>, Vec<_>) = sources.iter().partition(|source| source.contains("://"));
        let load = |path: &String| {
            let name = path.clone();
            Watched::load(vec![PathBuf::from(path)], move |contents| {
                Keys::parse(&contents[0], Origin::File).map_err(|error| format!("token_keys: {name}: {error}"))
            })
            .map(Arc::new)
        };
        let files = paths.into_iter().map(load).collect::<Result<Vec<_>, _>>().map_err(io::Error::other)?;
        let addresses = addresses.into_iter().map(|address| KeyAddress::parse(address)).collect::<Result<Vec<_>, _>>();
        let addresses = addresses.map_err(io::Error::other)?;
        let mut keys: Vec<Keys> = files.iter().map(|file| Keys::clone(&file.get())).collect();
        keys.extend(addresses.iter().map(|_| Keys::default()));
        let ring = Arc::new(KeyRing {
            verifier: Verifier::new(audience.to_owned(), Keys::default()),
            sources: Mutex::new(keys),
            count: AtomicUsize::new(0),
            files,
            has_addresses: !addresses.is_empty(),
            wanted: Arc::default(),
            answers: watch::channel(0).0,
            last_wanted: Mutex::new(None),
        });
        ring.update(|_| {});
        for (index, file) in ring.files.iter().enumerate() {
            let ring = Arc::downgrade(&ring);
            file.keep_fresh("the file with keys for tokens", move |keys| {
                if let Some(ring) = ring.upgrade() {
                    ring.update(|sources| sources[index] = keys.clone());
                }
            });
        }
        for (index, address) in addresses.into_iter().enumerate() {
            let failed = metrics.key_requests_failed.clone();
            tokio::spawn(follow(Arc::downgrade(&ring), ring.wanted.clone(), ring.files.len() + index, address, failed));
        }
        Ok(ring)
    }

    /// Changes the keys of a source. Verified tokens are forgotten, because their key may be gone.
    fn update(&self, change: impl FnOnce(&mut Vec<Keys>)) {
        let mut sources = self.sources.lock().unwrap_or_else(PoisonError::into_inner);
        change(&mut sources);
        let all = sources.iter().fold(Keys::default(), |all, keys| all.and(keys));
        self.count.store(all.len(), Ordering::Relaxed);
        self.verifier.set_keys(all);
    }

    pub(super) fn verify(&self, token: &str, now: Millis) -> Result<Arc<Token>, TokenError> {
        self.verifier.verify(token, now)
    }

    /// Whether no keys have been loaded.
    pub(super) fn is_empty(&self) -> bool {
        self.count.load(Ordering::Relaxed) == 0
    }

    pub(super) fn report(&self, metrics: &Metrics) {
        metrics.token_keys.set(self.count.load(Ordering::Relaxed) as f64);
        metrics.tokens_cached.set(self.verifier.cached() as f64);
    }

    /// Asks the identity providers for new keys, unless that was done a moment ago. Returns whether there is an answer.
    pub(super) async fn fetch_again(&self) -> bool {
        if !self.has_addresses || !self.may_ask() {
            return false;
        }
        let mut answers = self.answers.subscribe();
        self.wanted.notify_waiters();
        timeout(WAIT, answers.changed()).await.is_ok_and(|changed| changed.is_ok())
    }

    fn may_ask(&self) -> bool {
        let mut last = self.last_wanted.lock().unwrap_or_else(PoisonError::into_inner);
        let may = last.is_none_or(|last| last.elapsed() >= PAUSE);
        if may {
            *last = Some(Instant::now());
        }
        may
    }
}

/// Keeps the keys of one address up to date until the gateway ends.
async fn follow(ring: Weak<KeyRing>, wanted: Arc<Notify>, index: usize, address: KeyAddress, failed: metrics::Counter) {
    let mut known = None;
    let mut was_reachable = true;
    loop {
        // Created first, so that no request is missed.
        let wanted = wanted.notified();
        let fetched = address.fetch().await;
        let Some(ring) = ring.upgrade() else { return };
        let pause = match fetched {
            Ok(text) => {
                if known.as_ref() != Some(&text) {
                    match Keys::parse(&text, Origin::Address) {
                        Ok(keys) => {
                            info!(%address, keys = keys.len(), "new keys for tokens");
                            ring.update(|sources| sources[index] = keys);
                        }
                        Err(reason) => {
                            warn!(%address, %reason, "the keys for tokens cannot be used: earlier ones stay")
                        }
                    }
                    known = Some(text);
                }
                was_reachable = true;
                INTERVAL
            }
            Err(reason) => {
                failed.increment(1);
                if std::mem::take(&mut was_reachable) {
                    warn!(%address, reason, "cannot read the keys for tokens: earlier ones stay");
                }
                RETRY
            }
        };
        ring.answers.send_modify(|answers| *answers += 1);
        // Otherwise this task would keep the keys alive.
        drop(ring);
        tokio::select! { () = wanted => {}, () = sleep(pause) => {} }
    }
}
