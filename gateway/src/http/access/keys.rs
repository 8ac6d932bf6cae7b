//! The keys that verify tokens, from files and from addresses of identity providers.

use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Weak};
use std::time::Duration;

use bytes::Bytes;
use parking_lot::Mutex;
use tokio::sync::watch;
use tokio::time::{Instant, timeout};
use tracing::{info, warn};
use ursula_common::Millis;
use ursula_common::task::spawn;
use ursula_common::watched::Watched;
use ursula_tokens::{Fingerprint, Keys, Origin, Rules, Token, TokenError, Verifier};

use super::address::KeyAddress;
use crate::config::{TokenProvider, warn_of_missing_keys};
use crate::metrics::Metrics;

/// Interval between two requests for the keys of an identity provider.
const INTERVAL: Duration = Duration::from_secs(300);
/// The same while it gives no usable answer.
const RETRY: Duration = Duration::from_secs(10);
/// A token with an unknown key causes a request at most this often.
const PAUSE: Duration = Duration::from_secs(10);
/// How long a request waits for new keys.
const WAIT: Duration = Duration::from_secs(5);

/// All keys together. The keys of a source that fails stay as they are.
pub(crate) struct KeyRing {
    verifier: Verifier,
    /// The newest keys of each source; `None` before its first usable answer.
    sources: Mutex<Vec<Option<Keys>>>,
    count: AtomicUsize,
    /// Kept, so that their files are watched.
    files: Vec<Arc<Watched<Keys>>>,
    /// Changes with the keys.
    changes: watch::Sender<()>,
    /// The number of the last round of requests that an unknown key has caused, and when.
    wanted: watch::Sender<(u64, Option<Instant>)>,
    /// For each address, the round in which its last finished request began.
    answered: watch::Sender<Vec<u64>>,
}

impl KeyRing {
    /// Reads the files, and begins to follow the addresses. The error is a sentence that names the source.
    pub(super) fn start(sources: &[TokenProvider], audience: &str, metrics: &Metrics) -> Result<Arc<KeyRing>, String> {
        let (addresses, files): (Vec<_>, Vec<_>) = sources.iter().partition(|source| source.is_address());
        let files = files.into_iter().map(TokenProvider::load_file).collect::<Result<Vec<_>, _>>()?;
        let keys = files.iter().map(|file| Some(Keys::clone(&file.get()))).chain(addresses.iter().map(|_| None));
        let ring = Arc::new(KeyRing {
            verifier: Verifier::new(audience.to_owned(), Keys::default()),
            sources: Mutex::new(keys.collect()),
            count: AtomicUsize::new(0),
            files,
            changes: watch::Sender::default(),
            wanted: watch::Sender::default(),
            answered: watch::Sender::new(vec![0; addresses.len()]),
        });
        ring.update(|_| {});
        for (index, file) in ring.files.iter().enumerate() {
            let ring = Arc::downgrade(&ring);
            file.keep_fresh("the file with keys for tokens", move |keys| {
                if let Some(ring) = ring.upgrade() {
                    ring.update(|sources| sources[index] = Some(keys.clone()));
                }
            });
        }
        for (index, source) in addresses.into_iter().enumerate() {
            let (address, rules) = (KeyAddress::parse(source.keys())?, Arc::new(source.rules()));
            if rules.issuers.is_empty() {
                warn!(%address, "tokens of every issuer that uses these keys are accepted: name the issuers in token_providers");
            }
            let provider = Provider { address, rules, index, known: None, failed: metrics.key_requests_failed.clone() };
            spawn(provider.follow(Arc::downgrade(&ring), ring.wanted.subscribe()));
        }
        Ok(ring)
    }

    /// Changes the keys of a source. Verified tokens are forgotten, because their key may be gone.
    fn update(&self, change: impl FnOnce(&mut Vec<Option<Keys>>)) {
        let mut sources = self.sources.lock();
        change(&mut sources);
        let all = sources.iter().flatten().fold(Keys::default(), |all, keys| all.and(keys));
        self.count.store(all.len(), Ordering::Relaxed);
        self.verifier.set_keys(all);
        self.changes.send_replace(());
    }

    pub(super) fn verify(&self, token: &str, now: Millis) -> Result<Arc<Token>, TokenError> {
        self.verifier.verify(token, now)
    }

    pub(super) fn has_key(&self, key: Fingerprint) -> bool {
        self.verifier.has_key(key)
    }

    /// Changes whenever a key may have been withdrawn.
    pub(super) fn changes(&self) -> watch::Receiver<()> {
        self.changes.subscribe()
    }

    /// Whether an identity provider has never given a usable answer.
    pub(super) fn lacks_source(&self) -> bool {
        self.sources.lock().iter().any(Option::is_none)
    }

    /// Whether there are keys, or all sources are known to have none.
    pub(super) fn is_ready(&self) -> bool {
        self.count.load(Ordering::Relaxed) > 0 || !self.lacks_source()
    }

    pub(super) fn report(&self, metrics: &Metrics) {
        metrics.token_keys.set(self.count.load(Ordering::Relaxed) as f64);
        metrics.tokens_cached.set(self.verifier.cached() as f64);
    }

    /// Asks the identity providers for new keys, unless that was done a moment ago. Waits until all have answered, or until a key
    /// `is_known`.
    pub(super) async fn fetch_again(&self, is_known: impl Fn() -> bool) {
        self.wanted.send_if_modified(|(round, since)| {
            let is_due = since.is_none_or(|since| since.elapsed() >= PAUSE);
            if is_due {
                (*round, *since) = (*round + 1, Some(Instant::now()));
            }
            is_due
        });
        let (wanted, mut answered) = (self.wanted.borrow().0, self.answered.subscribe());
        let is_done = |rounds: &Vec<u64>| rounds.iter().all(|round| *round >= wanted) || is_known();
        drop(timeout(WAIT, answered.wait_for(is_done)).await);
    }
}

/// Reads a file. At the start, a file that has only unusable keys is a mistake.
/// An address with keys.
struct Provider {
    address: KeyAddress,
    rules: Arc<Rules>,
    /// Its place among the addresses.
    index: usize,
    /// The last usable answer.
    known: Option<Bytes>,
    failed: metrics::Counter,
}

impl Provider {
    /// Keeps the keys up to date until the gateway ends.
    async fn follow(mut self, ring: Weak<KeyRing>, mut wanted: watch::Receiver<(u64, Option<Instant>)>) {
        let mut was_usable = true;
        loop {
            let round = wanted.borrow_and_update().0;
            let fetched = self.address.fetch().await;
            let Some(ring) = ring.upgrade() else { return };
            let used = fetched.and_then(|text| self.use_answer(&ring, text));
            if let Err(reason) = &used {
                self.failed.increment(1);
                if was_usable {
                    warn!(address = %self.address, reason, "cannot read the keys for tokens: earlier ones stay");
                }
            }
            was_usable = used.is_ok();
            ring.answered.send_modify(|rounds| rounds[self.index] = round);
            // Otherwise this task would keep the keys alive.
            drop(ring);
            if let Ok(Err(_)) = timeout(if was_usable { INTERVAL } else { RETRY }, wanted.changed()).await {
                return;
            }
        }
    }

    fn use_answer(&mut self, ring: &KeyRing, text: Bytes) -> Result<(), String> {
        if self.known.as_ref() != Some(&text) {
            let keys = Keys::parse(&text, Origin::Address).map_err(|error| error.to_string())?;
            info!(address = %self.address, keys = keys.len(), "new keys for tokens");
            warn_of_missing_keys(&self.address.to_string(), &keys);
            ring.update(|sources| sources[ring.files.len() + self.index] = Some(keys.with_rules(&self.rules)));
            self.known = Some(text);
        }
        Ok(())
    }
}
