//! The settings of buckets as this gateway knows them, and changes of settings.
//!
//! Most requests need the settings of their bucket, and none should wait for them. So they are cached, and looked up
//! again in the background. Names that clients invent cause few look-ups.

use std::collections::{BTreeSet, HashMap, HashSet};
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use parking_lot::{Mutex, MutexGuard};
use tokio::time::{Instant, timeout};
use ursula_common::name::DEFAULT_BUCKET;
use ursula_common::task::spawn;
use ursula_common::verb::{Ack, BucketChange, BucketLimits, BucketSettings, ConfigureBucket, Op, OpResult};
use ursula_common::{BucketName, Error};

use super::Cluster;
use crate::cluster::lanes::SessionClass;

/// How long the creation of a bucket waits for the object store, and the pause between its attempts.
const STORE_WAIT: Duration = Duration::from_secs(5);
const STORE_PAUSE: Duration = Duration::from_millis(100);
/// Older settings are looked up again when they are needed.
const AGE_MAX: Duration = Duration::from_secs(10);
/// The same for a public bucket: after this time no gateway admits readers without a token to one that became private.
pub(crate) const PUBLIC_AGE_MAX: Duration = Duration::from_secs(2);
/// Pause after a look-up that failed, also because the bucket does not exist.
const RETRY_AFTER: Duration = Duration::from_secs(1);
/// How long a request waits for settings that are not cached.
const LOOKUP_TIMEOUT: Duration = Duration::from_secs(2);
/// Cached buckets.
const BUCKETS_MAX: usize = 4096;
/// Names whose last look-up failed.
const FAILED_MAX: usize = 1024;
/// Concurrent look-ups in the background. Unknown names get half of them.
const LOOKUPS_MAX: usize = 64;

/// The cached settings of buckets.
pub(super) struct SettingsCache {
    started: Instant,
    /// Until this time, in milliseconds since `started`, the default bucket is known to have default settings. So most
    /// requests need no lock.
    plain_until: AtomicU64,
    buckets: Mutex<Buckets>,
}

#[derive(Default)]
struct Buckets {
    known: HashMap<BucketName, Known>,
    /// Why the last look-up failed, and when the next one may begin.
    failed: HashMap<BucketName, (Error, Instant)>,
    /// Looked up in the background.
    fetching: HashSet<BucketName>,
}

struct Known {
    settings: BucketSettings,
    /// When the look-up began.
    since: Instant,
}

impl Known {
    fn is_current(&self, now: Instant) -> bool {
        now < self.since + if self.settings.is_public { PUBLIC_AGE_MAX } else { AGE_MAX }
    }
}

/// What the cache has of a bucket.
enum Cached {
    /// Current settings.
    Current(BucketSettings),
    /// Old settings or none, because the last look-up failed.
    Failed(Option<BucketSettings>, Error),
    /// Old settings or none. The bucket should be looked up.
    Due(Option<BucketSettings>),
    /// No settings, although the meta group may answer. The bucket should be looked up.
    Unknown,
}

impl SettingsCache {
    pub(super) fn new() -> SettingsCache {
        SettingsCache { started: Instant::now(), plain_until: AtomicU64::new(0), buckets: Mutex::default() }
    }

    /// Number of cached buckets.
    pub(super) fn len(&self) -> usize {
        self.buckets().known.len()
    }

    fn buckets(&self) -> MutexGuard<'_, Buckets> {
        self.buckets.lock()
    }

    fn find(&self, bucket: &BucketName, now: Instant) -> Cached {
        let is_plain = || self.plain_until.load(Ordering::Relaxed) > self.millis(now);
        if bucket.as_str() == DEFAULT_BUCKET && is_plain() {
            return Cached::Current(BucketSettings::default());
        }
        let buckets = self.buckets();
        let known = buckets.known.get(bucket);
        match (known, buckets.failed.get(bucket)) {
            (Some(known), _) if known.is_current(now) => Cached::Current(known.settings),
            (known, Some((error, until))) if now < *until => {
                Cached::Failed(known.map(|known| known.settings), error.clone())
            }
            (None, None | Some((Error::BucketNotFound, _))) => Cached::Unknown,
            (known, _) => Cached::Due(known.map(|known| known.settings)),
        }
    }

    fn millis(&self, at: Instant) -> u64 {
        u64::try_from(at.duration_since(self.started).as_millis()).unwrap_or(u64::MAX)
    }

    /// Notes the result of a look-up that began at `since`, unless a later one was faster.
    fn note(&self, bucket: &BucketName, found: Result<BucketSettings, Error>, since: Instant) {
        let (now, mut buckets) = (Instant::now(), self.buckets());
        if buckets.known.get(bucket).is_some_and(|known| known.since > since) {
            return;
        }
        if bucket.as_str() == DEFAULT_BUCKET {
            let is_plain = found == Ok(BucketSettings::default());
            self.plain_until.store(if is_plain { self.millis(since + AGE_MAX) } else { 0 }, Ordering::Relaxed);
        }
        match found {
            Ok(settings) => {
                buckets.failed.remove(bucket);
                if buckets.known.len() >= BUCKETS_MAX && !buckets.known.contains_key(bucket) {
                    buckets.known.retain(|_, known| now < known.since + AGE_MAX);
                    if buckets.known.len() >= BUCKETS_MAX {
                        buckets.known.clear();
                    }
                }
                buckets.known.insert(bucket.clone(), Known { settings, since });
            }
            Err(error) => {
                if error == Error::BucketNotFound {
                    buckets.known.remove(bucket);
                }
                if buckets.failed.len() >= FAILED_MAX {
                    buckets.failed.clear();
                }
                buckets.failed.insert(bucket.clone(), (error, now + RETRY_AFTER));
            }
        }
    }

    /// Whether a look-up in the background may begin.
    fn begin(&self, bucket: &BucketName, is_known: bool) -> bool {
        let mut buckets = self.buckets();
        let has_room = buckets.fetching.len() < if is_known { LOOKUPS_MAX } else { LOOKUPS_MAX / 2 };
        has_room && buckets.fetching.insert(bucket.clone())
    }
}

impl Cluster {
    /// The newest known settings of a bucket. Waits only for the first look-up, so that quotas hold from the first request on.
    pub(crate) async fn known_bucket_settings(&self, bucket: &BucketName) -> Option<BucketSettings> {
        match self.0.settings.find(bucket, Instant::now()) {
            Cached::Unknown => Box::pin(self.look_up(bucket)).await.ok(),
            cached => self.refresh_if_due(bucket, cached),
        }
    }

    /// The newest known settings of a bucket, without waiting.
    pub(super) fn bucket_settings(&self, bucket: &BucketName, now: Instant) -> Option<BucketSettings> {
        self.refresh_if_due(bucket, self.0.settings.find(bucket, now))
    }

    /// Returns the cached settings, and looks up missing and old ones in the background.
    fn refresh_if_due(&self, bucket: &BucketName, cached: Cached) -> Option<BucketSettings> {
        let settings = match cached {
            Cached::Current(settings) => return Some(settings),
            Cached::Failed(settings, _) => return settings,
            Cached::Due(settings) => settings,
            Cached::Unknown => None,
        };
        if self.0.settings.begin(bucket, settings.is_some()) {
            let (cluster, bucket) = (self.clone(), bucket.clone());
            spawn(async move {
                // The cache has the result.
                drop(cluster.look_up(&bucket).await);
                cluster.0.settings.buckets().fetching.remove(&bucket);
            });
        }
        settings
    }

    /// Whether everybody can read the streams of a bucket.
    pub(crate) async fn is_public(&self, bucket: &BucketName) -> bool {
        let is_public = self.current_bucket_settings(bucket).await.is_ok_and(|settings| settings.is_public);
        let soon = self.0.settings.find(bucket, Instant::now() + PUBLIC_AGE_MAX / 2);
        // Early, so that the readers of a busy bucket never wait.
        if is_public && matches!(soon, Cached::Due(_)) {
            self.refresh_if_due(bucket, soon);
        }
        is_public
    }

    /// The buckets that requests have used recently, in the order of their names.
    pub(crate) fn known_buckets(&self) -> BTreeSet<BucketName> {
        self.0.settings.buckets().known.keys().cloned().collect()
    }

    /// The settings of a bucket, at most [`AGE_MAX`] old. Waits for a look-up if they are not cached. If it fails, older
    /// settings count: without the meta group they cannot change either.
    ///
    /// # Errors
    /// [`Error::BucketNotFound`], or why the settings are unknown.
    pub(super) async fn current_bucket_settings(&self, bucket: &BucketName) -> Result<BucketSettings, Error> {
        match self.0.settings.find(bucket, Instant::now()) {
            Cached::Current(settings) => Ok(settings),
            Cached::Failed(settings, error) => settings.ok_or(error),
            Cached::Unknown => self.look_up(bucket).await,
            Cached::Due(settings) => match self.look_up(bucket).await {
                Err(error) if error != Error::BucketNotFound => settings.ok_or(error),
                found => found,
            },
        }
    }

    async fn look_up(&self, bucket: &BucketName) -> Result<BucketSettings, Error> {
        let since = Instant::now();
        let found = timeout(LOOKUP_TIMEOUT, self.describe_bucket(bucket)).await.unwrap_or(Err(Error::Unavailable));
        self.0.settings.note(bucket, found.clone(), since);
        found
    }

    /// Caches settings that a request has found just now.
    pub(crate) fn note_bucket_settings(&self, bucket: &BucketName, settings: BucketSettings) {
        self.0.settings.note(bucket, Ok(settings), Instant::now());
    }

    /// The session of ops on streams of a bucket. Those that may wait use a separate session, so that they delay no other
    /// ops. Missing or outdated settings only cost latency.
    pub(super) fn session_class(&self, bucket: &BucketName, now: Instant) -> SessionClass {
        match self.bucket_settings(bucket, now) {
            Some(BucketSettings { ack: Ack::Offloaded, .. }) => SessionClass::Remote,
            Some(BucketSettings { limits: BucketLimits { streams, bytes, .. }, .. })
                if streams.is_some() || bytes.is_some() =>
            {
                SessionClass::Limited
            }
            Some(_) | None => SessionClass::Local,
        }
    }

    /// Creates a bucket. In a new cluster, [`Ack::Offloaded`] waits a moment for the first answer of the store.
    pub(crate) async fn create_bucket(&self, bucket: &BucketName, ack: Ack, change: BucketChange) -> OpResult {
        let deadline = self.deadline().min(Instant::now() + STORE_WAIT);
        loop {
            let answer = if change == BucketChange::default() {
                self.submit(&Op::CreateBucket(bucket.clone(), ack)).await
            } else {
                self.submit(&Op::ConfigureBucket(ConfigureBucket { bucket: bucket.clone(), create: Some(ack), change }))
                    .await
            };
            if answer != Err(Error::StoreUnavailable) || Instant::now() + STORE_PAUSE >= deadline {
                return answer;
            }
            tokio::time::sleep(STORE_PAUSE).await;
        }
    }
}
