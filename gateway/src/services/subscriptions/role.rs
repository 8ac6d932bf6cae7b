//! Chooses the gateway that wakes workers: the holder of a lease, which exists once the cluster has had a subscription. Two gateways
//! in this role at once do no harm: each change of a subscription is accepted only once.

use std::time::Duration;

use futures_util::FutureExt;
use tokio::time::timeout;
use tracing::{debug, info};
use ursula_common::{BucketName, Error};

use super::{Subscriptions, keeper};
use crate::services::internal_log::InternalLog;
use crate::services::lease::{Held, Lease};

const KIND: &str = "waker";
const ID: &str = "all";
/// After this time without a renewal, another gateway takes over.
const LEASE_PERIOD: Duration = Duration::from_secs(2);
/// How often a gateway looks whether the lease is free, and whether it exists at all.
const STANDBY_INTERVAL: Duration = Duration::from_millis(500);
const MISSING_INTERVAL: Duration = Duration::from_secs(2);
const LOG_BYTES_MAX: u64 = 4096;

fn lease(subscriptions: &Subscriptions) -> Result<Lease, Error> {
    let log = InternalLog::new(&subscriptions.0.cluster, &BucketName::default_bucket(), KIND, ID)?;
    Ok(Lease::new(log, Some(LOG_BYTES_MAX), LEASE_PERIOD))
}

/// Lets the gateways know that there are subscriptions.
pub(super) async fn announce(subscriptions: &Subscriptions) -> Result<(), Error> {
    if lease(subscriptions)?.create().await? {
        subscriptions.0.announced.notify_one();
    }
    Ok(())
}

/// Wakes workers whenever no other gateway does, until `stop` resolves.
pub(super) async fn run(subscriptions: Subscriptions, stop: impl Future<Output = ()>) {
    let Ok(mut lease) = lease(&subscriptions) else { return };
    let stop = stop.shared();
    loop {
        let mut has_begun = false;
        let work = async {
            has_begun = true;
            info!("this gateway wakes the workers of subscriptions now");
            tokio::select! {
                () = stop.clone() => {}
                () = Box::pin(keeper::run(subscriptions.clone())) => {}
            }
        };
        let pause = match lease.hold(work).await {
            Ok(Held::Done(()) | Held::Elsewhere) => STANDBY_INTERVAL,
            Ok(Held::Missing) => MISSING_INTERVAL,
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
            () = stop.clone() => return,
            _ = timeout(pause, subscriptions.0.announced.notified()) => {}
        }
    }
}
