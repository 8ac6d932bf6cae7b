//! The keys that sign webhooks. All gateways share them in a register.

use std::sync::Arc;
use std::time::Duration;

use tokio::sync::Mutex;
use tokio::time::Instant;
use tracing::{error, info};
use ursula_common::{BucketName, Clock, Error, InternalKind};
use ursula_webhooks::{KeyRing, Secret};

use crate::cluster::Cluster;
use crate::services::internal_log::InternalLog;
use crate::services::register::{Record, Register};

/// Interval in which the log is read. A new key must be known everywhere before it signs, which takes ten minutes.
const INTERVAL: Duration = Duration::from_secs(60);
/// Earlier keys beyond this are trimmed.
const LOG_BYTES_MAX: u64 = 64 << 10;

/// The shared keys.
pub(super) struct SharedKeys {
    register: Register<Option<KeyRing>>,
    clock: Arc<dyn Clock>,
    /// Locked while the log is read, so that requests that need the keys at the same time share them.
    known: Mutex<Option<Known>>,
}

struct Known {
    ring: Arc<KeyRing>,
    read: Instant,
}

impl SharedKeys {
    pub(super) fn new(cluster: &Cluster, clock: Arc<dyn Clock>) -> Result<SharedKeys, Error> {
        let log = InternalLog::new(cluster, &BucketName::default_bucket(), InternalKind::WebhookKeys, "all")?;
        Ok(SharedKeys { register: Register::new(log, Some(LOG_BYTES_MAX)), clock, known: Mutex::default() })
    }

    /// The keys. The first request creates them. While the log cannot be read, the last known ones stay in use.
    ///
    /// # Errors
    /// If this gateway has never read the log.
    pub(super) async fn get(&self) -> Result<Arc<KeyRing>, Error> {
        let mut known = self.known.lock().await;
        if let Some(known) = known.as_ref().filter(|known| known.read.elapsed() < INTERVAL) {
            return Ok(known.ring.clone());
        }
        match (self.read().await, known.take()) {
            (Ok(new), _) => Ok(known.insert(new).ring.clone()),
            (Err(_), Some(last)) => Ok(known.insert(Known { read: Instant::now(), ..last }).ring.clone()),
            (Err(error), None) => Err(error),
        }
    }

    /// Adds a key, which replaces the present one after receivers had time to learn it. While the last new key does not sign yet,
    /// nothing changes.
    ///
    /// # Errors
    /// Those of the register.
    pub(super) async fn rotate(&self) -> Result<Arc<KeyRing>, Error> {
        let mut known = self.known.lock().await;
        let rotate = |ring| {
            let ring = self.or_new(ring)?;
            let (ring, is_rotated) =
                ring.rotated(secret()?, self.clock.now()).map_or((ring, false), |rotated| (rotated, true));
            Ok((Some(ring), is_rotated))
        };
        let (ring, is_rotated) = self.update(rotate).await?;
        let ring = ring.ok_or(Error::Unavailable)?;
        if is_rotated {
            info!(keys = ?ring, "a new key for webhooks was created");
        }
        Ok(known.insert(Known { ring: Arc::new(ring), read: Instant::now() }).ring.clone())
    }

    /// Reads the keys, and creates them if there are none.
    async fn read(&self) -> Result<Known, Error> {
        let (ring, ()) = self.update(|ring| Ok((Some(self.or_new(ring)?), ()))).await?;
        Ok(Known { ring: Arc::new(ring.ok_or(Error::Unavailable)?), read: Instant::now() })
    }

    /// See [`Register::update`]. Lost keys are replaced by a new one, which signs at once.
    async fn update<R>(
        &self,
        change: impl Fn(Option<Option<KeyRing>>) -> Result<(Option<KeyRing>, R), Error>,
    ) -> Result<(Option<KeyRing>, R), Error> {
        match self.register.update(&change).await {
            Err(Error::HistoryDamaged { until, .. }) => {
                self.register.start_again(until.at, &Some(self.or_new(None)?)).await?;
            }
            updated => return updated,
        }
        self.register.update(&change).await
    }

    fn or_new(&self, ring: Option<Option<KeyRing>>) -> Result<KeyRing, Error> {
        ring.flatten().map_or_else(|| Ok(KeyRing::new(secret()?, self.clock.now())), Ok)
    }
}

/// `None` if foreign messages have pushed the keys out of the log. The next read creates new ones.
impl Record for Option<KeyRing> {
    fn parse(message: &[u8]) -> Result<Option<Self>, Error> {
        Ok(KeyRing::parse(message).ok().map(Some))
    }

    fn message(&self) -> Vec<u8> {
        self.as_ref().map(|ring| ring.to_json().into_bytes()).unwrap_or_default()
    }
}

fn secret() -> Result<Secret, Error> {
    Secret::generate().map_err(|reason| {
        error!(reason, "cannot create a key for webhooks");
        Error::Unavailable
    })
}
