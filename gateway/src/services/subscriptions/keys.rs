//! The keys that sign webhooks. All gateways share them in an internal log; the last record counts.

use std::sync::Arc;
use std::time::Duration;

use serde_json::value::RawValue;
use tokio::sync::Mutex;
use tokio::time::Instant;
use tracing::{error, info};
use ursula_common::{BucketName, Clock, Error, Offset};
use ursula_webhooks::{KeyRing, Secret};

use crate::cluster::Cluster;
use crate::services::internal_log::{InternalLog, LogPart};

/// Interval in which the log is read. A new key must be known everywhere before it signs, which takes ten minutes.
const INTERVAL: Duration = Duration::from_secs(60);
/// Earlier keys beyond this are trimmed.
const LOG_BYTES_MAX: u64 = 64 << 10;

/// The shared keys.
pub(super) struct SharedKeys {
    log: InternalLog,
    clock: Arc<dyn Clock>,
    /// Locked while the log is read, so that requests that need the keys at the same time share them.
    known: Mutex<Option<Known>>,
}

struct Known {
    ring: Arc<KeyRing>,
    /// The end of the log.
    end: Offset,
    read: Instant,
}

impl SharedKeys {
    pub(super) fn new(cluster: &Cluster, clock: Arc<dyn Clock>) -> Result<SharedKeys, Error> {
        let log = InternalLog::new(cluster, &BucketName::default_bucket(), "webhook-keys", "all")?;
        Ok(SharedKeys { log, clock, known: Mutex::default() })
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
    /// Those of the log.
    pub(super) async fn rotate(&self) -> Result<Arc<KeyRing>, Error> {
        let mut known = self.known.lock().await;
        loop {
            let last = self.read().await?;
            let Ok(ring) = last.ring.rotated(secret()?, self.clock.now()) else {
                return Ok(known.insert(last).ring.clone());
            };
            match self.log.append(stored(&ring), last.end).await {
                Ok(end) => {
                    info!(keys = ?ring, "a new key for webhooks was created");
                    let new = Known { ring: Arc::new(ring), end, read: Instant::now() };
                    return Ok(known.insert(new).ring.clone());
                }
                // Another gateway was faster.
                Err(Error::OffsetMismatch { .. }) => {}
                Err(error) => return Err(error),
            }
        }
    }

    /// Reads the log, and creates it if there is none.
    async fn read(&self) -> Result<Known, Error> {
        let part = match self.log.read(None).await {
            Err(Error::StreamNotFound | Error::StreamGone) => {
                let ring = KeyRing::new(secret()?, self.clock.now());
                self.log.create(stored(&ring), Some(LOG_BYTES_MAX)).await?;
                // Another gateway may have created it.
                self.log.read(None).await?
            }
            part => part?,
        };
        let LogPart { stored, next } = part;
        let ring = parse(&stored).ok_or_else(|| {
            error!("the stored keys of webhooks are damaged");
            Error::Unavailable
        })?;
        Ok(Known { ring: Arc::new(ring), end: next, read: Instant::now() })
    }
}

fn secret() -> Result<Secret, Error> {
    Secret::generate().map_err(|reason| {
        error!(reason, "cannot create a key for webhooks");
        Error::Unavailable
    })
}

fn stored(ring: &KeyRing) -> Vec<u8> {
    format!("{},", ring.to_json()).into_bytes()
}

/// The last record of the log.
fn parse(stored: &[u8]) -> Option<KeyRing> {
    let array = [&b"["[..], stored.strip_suffix(b",")?, b"]"].concat();
    let records: Vec<&RawValue> = serde_json::from_slice(&array).ok()?;
    KeyRing::parse(records.last()?.get().as_bytes()).ok()
}
