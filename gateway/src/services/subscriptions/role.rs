//! Chooses the gateway that wakes workers. It appends to a small log twice a second; another one takes over when the log is
//! silent. Two gateways in this role at once do no harm: each change of a subscription is accepted only once.

use std::time::Duration;

use serde::{Deserialize, Serialize};
use tokio::task::JoinHandle;
use tokio::time::{Instant, timeout};
use tracing::{debug, info};
use ursula_common::{BucketName, Error, Offset};

use super::{Subscriptions, keeper};
use crate::services::internal_log::{InternalLog, LogPart};

const KIND: &str = "waker";
const ID: &str = "all";
const RENEW_EVERY: Duration = Duration::from_millis(500);
/// After this time without a record, another gateway takes over.
const SILENCE_MAX: Duration = Duration::from_secs(2);
/// How often a gateway looks whether the cluster has subscriptions at all.
const LOOK_EVERY: Duration = Duration::from_secs(2);
const LOG_BYTES_MAX: u64 = 4096;

#[derive(Serialize, Deserialize)]
struct Record {
    /// The random number of the gateway that wakes workers; `None` if it stopped.
    gateway: Option<u64>,
}

/// What a gateway knows about the role.
struct Role {
    log: InternalLog,
    own: u64,
    /// The end of the log, the gateway in its last record, and the time since which the log has not grown.
    seen: Option<(Offset, Option<u64>, Instant)>,
    /// The task that wakes workers, while this gateway has the role.
    keeper: Option<AbortOnDrop>,
}

struct AbortOnDrop(JoinHandle<()>);

impl Drop for AbortOnDrop {
    fn drop(&mut self) {
        self.0.abort();
    }
}

fn log(hub: &Subscriptions) -> Result<InternalLog, Error> {
    InternalLog::new(&hub.0.cluster, &BucketName::default_bucket(), KIND, ID)
}

fn stored(gateway: Option<u64>) -> Vec<u8> {
    let mut stored = serde_json::to_vec(&Record { gateway }).expect("a number is valid in JSON");
    stored.push(b',');
    stored
}

/// Lets the gateways know that there are subscriptions.
pub(super) async fn announce(hub: &Subscriptions) -> Result<(), Error> {
    let (is_new, _) = log(hub)?.create(stored(None), Some(LOG_BYTES_MAX)).await?;
    if is_new {
        hub.0.announced.notify_one();
    }
    Ok(())
}

/// Takes the role whenever no other gateway has it, until `stop` resolves.
pub(super) async fn run(hub: Subscriptions, stop: impl Future<Output = ()>) {
    let Ok(log) = log(&hub) else { return };
    let mut role = Role { log, own: rand::random(), seen: None, keeper: None };
    tokio::pin!(stop);
    loop {
        let pause = match role.step(&hub).await {
            Ok(()) => RENEW_EVERY,
            Err(Error::StreamNotFound | Error::StreamGone) => {
                (role.seen, role.keeper) = (None, None);
                LOOK_EVERY
            }
            Err(error) => {
                debug!(%error, "the gateway that wakes workers is not known");
                RENEW_EVERY
            }
        };
        tokio::select! {
            () = &mut stop => break,
            _ = timeout(pause, hub.0.announced.notified()) => {}
        }
    }
    if role.keeper.take().is_some()
        && let Some((end, ..)) = role.seen
    {
        // Another gateway need not wait. Without this record it takes over after a moment.
        let _ = role.log.append(stored(None), end).await;
    }
}

impl Role {
    async fn step(&mut self, hub: &Subscriptions) -> Result<(), Error> {
        if self.keeper.is_some()
            && let Some((end, ..)) = self.seen
        {
            match self.log.append(stored(Some(self.own)), end).await {
                Ok(end) => {
                    self.seen = Some((end, Some(self.own), Instant::now()));
                    return Ok(());
                }
                // An earlier record whose outcome was unknown, or another gateway.
                Err(Error::OffsetMismatch { .. }) => {}
                Err(error) => return Err(error),
            }
        }
        let LogPart { stored: records, next } = self.log.read(None).await?;
        let last = records.strip_suffix(b",").unwrap_or(&records).rsplit(|byte| *byte == b',').next();
        let holder = last.and_then(|last| serde_json::from_slice::<Record>(last).ok()).and_then(|last| last.gateway);
        let since = match self.seen {
            Some((end, _, since)) if end == next => since,
            _ => Instant::now(),
        };
        self.seen = Some((next, holder, since));
        let is_own = holder == Some(self.own);
        if self.keeper.is_some() && !is_own {
            info!("another gateway wakes the workers of subscriptions now");
            self.keeper = None;
        }
        if holder.is_none() || since.elapsed() >= SILENCE_MAX {
            let end = match self.log.append(stored(Some(self.own)), next).await {
                Ok(end) => end,
                Err(Error::OffsetMismatch { .. }) => return Ok(()),
                Err(error) => return Err(error),
            };
            self.seen = Some((end, Some(self.own), Instant::now()));
            if self.keeper.is_none() {
                info!("this gateway wakes the workers of subscriptions now");
                self.keeper = Some(AbortOnDrop(tokio::spawn(keeper::run(hub.clone()))));
            }
        }
        Ok(())
    }
}
