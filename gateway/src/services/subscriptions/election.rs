//! Elects the gateway that wakes workers: the holder of a lease, which exists once the cluster has had a subscription. Two gateways
//! in this role at once do no harm: each change of a subscription is accepted only once.

use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::{Notify, watch};
use tokio::task::JoinHandle;
use tokio::time::timeout;
use tracing::{debug, info, warn};
use ursula_common::task::spawn;
use ursula_common::{BucketName, Error, InternalKind};

use super::waker::Waker;
use crate::cluster::Cluster;
use crate::services::internal_log::InternalLog;
use crate::services::lease::{Held, Lease};

const ID: &str = "all";
/// After this time without a renewal, another gateway takes over.
const LEASE_PERIOD: Duration = Duration::from_secs(2);
/// How often a gateway looks whether the lease is free, and whether it exists at all.
const STANDBY_INTERVAL: Duration = Duration::from_millis(500);
const MISSING_INTERVAL: Duration = Duration::from_secs(2);
const LOG_BYTES_MAX: u64 = 4096;
/// How long a stopping gateway tries to hand over.
const LEAVE_MAX: Duration = Duration::from_secs(1);

/// The part of one gateway in the election.
pub(super) struct Election {
    cluster: Cluster,
    /// Notified when this gateway created the lease.
    announced: Notify,
    stopping: watch::Sender<bool>,
    task: Mutex<Option<JoinHandle<()>>>,
}

impl Election {
    pub(super) fn new(cluster: Cluster) -> Election {
        Election { cluster, announced: Notify::new(), stopping: watch::Sender::new(false), task: Mutex::default() }
    }

    /// Runs the waker whenever no other gateway does. Needs a tokio runtime.
    pub(super) fn join(self: &Arc<Election>, waker: Arc<Waker>) {
        let task = spawn(self.clone().run(waker));
        *self.task.lock() = Some(task);
    }

    /// Releases the lease. If that takes too long, another gateway notices the silence.
    pub(super) async fn leave(&self) {
        self.stopping.send_replace(true);
        let task = self.task.lock().take();
        if let Some(task) = task {
            let _ = timeout(LEAVE_MAX, task).await;
        }
    }

    /// Lets the gateways know that there are subscriptions.
    pub(super) async fn announce(&self) -> Result<(), Error> {
        if self.lease()?.create().await? {
            self.announced.notify_one();
        }
        Ok(())
    }

    async fn run(self: Arc<Election>, waker: Arc<Waker>) {
        let Ok(mut lease) = self.lease() else { return };
        let mut has_warned = false;
        loop {
            let mut has_begun = false;
            let work = async {
                has_begun = true;
                info!("this gateway wakes the workers of subscriptions now");
                tokio::select! {
                    () = self.stopped() => {}
                    () = Box::pin(waker.clone().run()) => {}
                }
            };
            let held = lease.hold(work).await;
            has_warned &= held.is_err();
            let pause = match held {
                Ok(Held::Done(()) | Held::Elsewhere) => STANDBY_INTERVAL,
                Ok(Held::Missing) => MISSING_INTERVAL,
                // Other errors concern all requests of this gateway.
                Err(error @ (Error::StoreUnavailable | Error::HistoryDamaged { .. })) if !has_warned => {
                    warn!(%error, "this gateway cannot wake the workers of subscriptions: their lease is unreadable");
                    has_warned = true;
                    STANDBY_INTERVAL
                }
                Err(error) => {
                    debug!(%error, "the gateway that wakes workers is not known");
                    STANDBY_INTERVAL
                }
            };
            if has_begun {
                info!("this gateway no longer wakes the workers of subscriptions");
            }
            tokio::select! {
                biased;
                () = self.stopped() => return,
                _ = timeout(pause, self.announced.notified()) => {}
            }
        }
    }

    async fn stopped(&self) {
        drop(self.stopping.subscribe().wait_for(|stopping| *stopping).await);
    }

    fn lease(&self) -> Result<Lease, Error> {
        let log = InternalLog::new(&self.cluster, &BucketName::default_bucket(), InternalKind::Waker, ID)?;
        Ok(Lease::new(log, Some(LOG_BYTES_MAX), LEASE_PERIOD))
    }
}
