//! Elects the gateway that does a job for all. The holder renews the lease in a register; another gateway takes it when the
//! register has not changed for the period of the lease. No clocks are compared.
//!
//! A gateway that is cut off works on until it learns of its successor, so a job must tolerate two holders.

use std::time::Duration;

use serde::{Deserialize, Serialize};
use tokio::time::{Instant, sleep};
use tracing::debug;
use ursula_common::{Error, Offset};

use super::internal_log::{InternalLog, Log};
use super::register::{Record, Register, Versioned};

/// Renewals in one period.
const RENEWALS: u32 = 4;

/// One gateway's view of a lease.
pub(crate) struct Lease<L = InternalLog> {
    register: Register<Holder, L>,
    period: Duration,
    /// Identifies this gateway.
    own: u64,
    /// The last version of the register that this gateway saw, and since when.
    seen: Option<(Offset, Instant)>,
}

/// How an attempt to hold a lease ended.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Held<T> {
    /// The work ended with this result, and the lease was released.
    Done(T),
    /// Another gateway has the lease. The work did not begin, or was dropped.
    Elsewhere,
    /// The lease does not exist: see [`Lease::create`].
    Missing,
}

#[derive(Serialize, Deserialize, Default)]
struct Holder {
    /// The random number of the gateway; `None` after a release.
    gateway: Option<u64>,
}

impl Record for Holder {
    fn parse(message: &[u8]) -> Result<Option<Holder>, Error> {
        Ok(serde_json::from_slice(message).ok())
    }

    fn message(&self) -> Vec<u8> {
        serde_json::to_vec(self).expect("a number is valid in JSON")
    }
}

impl<L: Log> Lease<L> {
    /// The lease in a log; see [`Register::new`] for `log_bytes_max`.
    pub(crate) fn new(log: L, log_bytes_max: Option<u64>, period: Duration) -> Lease<L> {
        Lease { register: Register::new(log, log_bytes_max), period, own: rand::random(), seen: None }
    }

    /// Creates the lease without a holder, unless it exists. Returns whether it is new.
    ///
    /// # Errors
    /// Those of the group.
    pub(crate) async fn create(&self) -> Result<bool, Error> {
        Ok(self.register.swap(None, &Holder::default()).await?.is_some())
    }

    /// Does `work` if the lease is free or has expired, for as long as this gateway keeps it. To notice an expiry, call this
    /// again at intervals.
    ///
    /// # Errors
    /// Those of the group, if the work did not begin.
    pub(crate) async fn hold<T>(&mut self, work: impl Future<Output = T>) -> Result<Held<T>, Error> {
        let Some(Versioned { value, version }) = self.read().await? else { return Ok(Held::Missing) };
        let since = self.seen.filter(|(seen, _)| *seen == version).map_or_else(Instant::now, |(_, since)| since);
        self.seen = Some((version, since));
        let is_free = value.gateway.is_none_or(|holder| holder == self.own) || since.elapsed() >= self.period;
        if !is_free {
            return Ok(Held::Elsewhere);
        }
        let Some(mut version) = self.write(version, Some(self.own)).await? else { return Ok(Held::Elsewhere) };
        let result = tokio::select! {
            biased;
            result = work => result,
            () = self.renew(&mut version) => return Ok(Held::Elsewhere),
        };
        // Without the release, another gateway waits for one period.
        let _ = self.rewrite(version, None).await;
        Ok(Held::Done(result))
    }

    /// A lease whose value is lost starts again without a holder.
    async fn read(&self) -> Result<Option<Versioned<Holder>>, Error> {
        match self.register.read().await {
            Err(Error::HistoryDamaged { until, .. }) => self.register.start_again(until.at, &Holder::default()).await?,
            read => return read,
        }
        self.register.read().await
    }

    /// Renews the lease until it is lost.
    async fn renew(&self, version: &mut Offset) {
        loop {
            sleep(self.period / RENEWALS).await;
            match self.rewrite(*version, Some(self.own)).await {
                Ok(Some(renewed)) => *version = renewed,
                Ok(None) => return,
                Err(error) => debug!(%error, "a lease was not renewed"),
            }
        }
    }

    /// Writes a record if this gateway still has the lease. Returns the new version.
    async fn rewrite(&self, mut version: Offset, gateway: Option<u64>) -> Result<Option<Offset>, Error> {
        loop {
            if let Some(written) = self.write(version, gateway).await? {
                return Ok(Some(written));
            }
            // The conflict may be with a renewal of this gateway whose reply was lost.
            match self.read().await? {
                Some(current) if current.value.gateway == Some(self.own) => version = current.version,
                _ => return Ok(None),
            }
        }
    }

    async fn write(&self, version: Offset, gateway: Option<u64>) -> Result<Option<Offset>, Error> {
        self.register.swap(Some(version), &Holder { gateway }).await
    }
}

#[cfg(test)]
mod tests;
