//! Warns before a certificate expires.

use std::sync::Arc;
use std::time::Duration;

use tracing::warn;
use ursula_common::clock::SystemClock;
use ursula_common::watched::Watched;
use ursula_common::{Clock, Millis};
use x509_parser::time::ASN1Time;

use crate::Validity;

const DAY_MS: u64 = 86_400_000;
/// Warnings begin this long before the end.
const NOTICE_MS: u64 = 14 * DAY_MS;
/// A short-lived certificate gets this part of its life instead. Programs that renew them do so with a third left.
const NOTICE_DIVISOR: u64 = 4;
/// Interval between two looks at the clock.
const INTERVAL: Duration = Duration::from_secs(10);

impl Validity {
    /// The end of a sentence about the certificate, if it expires soon or has expired.
    pub fn warning(self, now: Millis) -> Option<String> {
        let notice_ms = NOTICE_MS.min(self.until.0.saturating_sub(self.from.0) / NOTICE_DIVISOR);
        if now.0.saturating_add(notice_ms) < self.until.0 {
            return None;
        }
        let end = ASN1Time::from_timestamp(i64::try_from(self.until.0 / 1000).ok()?).ok()?;
        Some(format!("{} on {end}: replace it", if now > self.until { "has expired" } else { "expires" }))
    }
}

/// Logs the warning about a certificate when it changes, and once a day, until the certificate is dropped. Needs a tokio runtime.
pub(crate) fn log_warnings<T: Send + Sync + 'static>(
    certificate: &Arc<Watched<T>>,
    name: &'static str,
    validity: fn(&T) -> Validity,
) {
    let certificate = Arc::downgrade(certificate);
    tokio::spawn(async move {
        let mut logged = None;
        while let Some(validity) = certificate.upgrade().map(|certificate| validity(&certificate.get())) {
            let now = SystemClock.system_time();
            let due = validity.warning(now).map(|warning| (warning, now.0 / DAY_MS));
            if let Some((warning, _)) = due.as_ref().filter(|_| due != logged) {
                warn!("{name} {warning}");
            }
            logged = due;
            tokio::time::sleep(INTERVAL).await;
        }
    });
}

#[cfg(test)]
mod tests;
