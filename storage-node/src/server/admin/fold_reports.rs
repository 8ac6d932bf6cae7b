//! The latest report of each gateway about its folds. Only operators read them, so they are neither stored nor replicated.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::{Mutex, MutexGuard};
use tokio::time::Instant;
use ursula_common::Error;
use ursula_common::limits::FOLD_REPORT_INTERVAL;
use ursula_proto::admin::v1::{FoldReport, FoldStatus};

/// A gateway that is silent for this time has ended.
const AGE_MAX: Duration = FOLD_REPORT_INTERVAL.saturating_mul(4);
/// The size of all reports, which are part of the status of the node.
const BYTES_MAX: usize = 2 << 20;

/// The latest reports, by gateway. Cheap to clone.
#[derive(Clone, Default)]
pub(crate) struct FoldReports(Arc<Mutex<ByGateway>>);

type ByGateway = BTreeMap<u64, (FoldReport, Instant)>;

impl FoldReports {
    /// Replaces the last report of the same gateway.
    ///
    /// # Errors
    /// [`Error::Overloaded`] if all reports together would be too large.
    pub(super) fn insert(&self, report: FoldReport) -> Result<(), Error> {
        let mut reports = self.current();
        reports.remove(&report.gateway);
        if reports.values().map(|(report, _)| bytes(report)).sum::<usize>() + bytes(&report) > BYTES_MAX {
            return Err(Error::Overloaded);
        }
        reports.insert(report.gateway, (report, Instant::now()));
        Ok(())
    }

    /// Reports from before `purged_at` lack their problems, which may name erased streams. Gateways check later ones.
    pub(super) fn all(&self, purged_at: Option<Instant>) -> Vec<FoldReport> {
        let mut reports = self.current();
        let earlier = reports.values_mut().filter(|(_, since)| Some(*since) <= purged_at);
        earlier.flat_map(|(report, _)| &mut report.folds).for_each(|fold| fold.problem = None);
        reports.values().map(|(report, _)| report.clone()).collect()
    }

    fn current(&self) -> MutexGuard<'_, ByGateway> {
        let mut reports = self.0.lock();
        reports.retain(|_, (_, since)| since.elapsed() < AGE_MAX);
        reports
    }
}

fn bytes(report: &FoldReport) -> usize {
    let texts = |fold: &FoldStatus| fold.bucket.len() + fold.name.len() + fold.problem().len();
    size_of::<FoldReport>() + size_of_val(&*report.folds) + report.folds.iter().map(texts).sum::<usize>()
}

#[cfg(test)]
mod tests;
