//! Sends the activity of folds to all storage nodes, because `ursula cluster status` knows only those. A gateway without folds
//! sends nothing.
//!
//! **Invariant:** a report names only streams that were found just before it. Any gateway may have erased the others.

use std::collections::BTreeMap;
use std::sync::Weak;

use futures_util::{StreamExt, stream};
use tokio::time::{sleep, timeout};
use ursula_common::limits::FOLD_REPORT_INTERVAL;
use ursula_common::{Error, StreamKey};
use ursula_proto::admin::v1::{FoldReport, FoldStatus};
use ursula_protocol::fold::FoldTable;

use super::activity::FoldKey;
use super::{FoldRequestError, Folds, Inner};

/// Folds whose failing streams are looked up at the same time.
const LOOKUPS_AT_ONCE: usize = 32;

/// Reports until the gateway is gone.
pub(super) async fn run(folds: Weak<Inner>) {
    let mut gateway = None;
    loop {
        sleep(FOLD_REPORT_INTERVAL).await;
        let Some(folds) = folds.upgrade().map(Folds) else { return };
        let Inner { activity, cluster, .. } = &*folds.0;
        let buckets = activity.buckets();
        if buckets.is_empty() {
            continue;
        }
        for bucket in buckets {
            match folds.0.tables.recent(&bucket).await {
                Ok(table) => activity.retain(&bucket, table.possibly_outdated()),
                Err(FoldRequestError::Stored(Error::BucketNotFound)) => activity.retain(&bucket, &FoldTable::default()),
                Err(_) => {}
            }
        }
        let report = FoldReport { gateway: *gateway.get_or_insert_with(rand::random), folds: folds.statuses().await };
        // A node that does not answer gets the next report.
        let _ = timeout(FOLD_REPORT_INTERVAL, cluster.report_folds(&report)).await;
    }
}

impl Folds {
    /// The figures of each fold, with a problem if its stream is found in time.
    async fn statuses(&self) -> Vec<FoldStatus> {
        let look_up = |fold: FoldKey| async move {
            let problem = self.problem_of_existing_stream(&fold).await;
            ((fold.0.to_string(), fold.1), problem)
        };
        let lookups = stream::iter(self.0.activity.failing()).map(look_up).buffer_unordered(LOOKUPS_AT_ONCE);
        let mut problems: BTreeMap<_, _> = lookups.take_until(sleep(FOLD_REPORT_INTERVAL / 5)).collect().await;
        let mut statuses = self.0.activity.report();
        for status in &mut statuses {
            status.problem = problems.remove(&(status.bucket.clone(), status.name.clone())).flatten();
        }
        statuses
    }

    /// The name and the problem of the first failing stream that still exists. Forgets those before it.
    async fn problem_of_existing_stream(&self, fold: &FoldKey) -> Option<String> {
        loop {
            let (name, problem) = self.0.activity.first_problem(fold)?;
            let key = StreamKey { bucket: fold.0.clone(), name };
            match self.0.cluster.describe(&key).await {
                Ok(info) if info.id == problem.stream => return Some(format!("{}: {}", key.name, problem.reason)),
                Ok(_) | Err(Error::StreamNotFound | Error::StreamGone | Error::BucketNotFound) => {
                    self.0.activity.forget(fold, &key.name);
                }
                Err(_) => return None,
            }
        }
    }
}
