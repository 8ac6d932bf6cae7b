//! Sends the activity of folds to all storage nodes, because `ursula cluster status` knows only those. A gateway without folds
//! sends nothing.

use std::sync::Weak;

use tokio::time::{sleep, timeout};
use ursula_common::Error;
use ursula_common::limits::FOLD_REPORT_INTERVAL;
use ursula_proto::admin::v1::FoldReport;
use ursula_protocol::fold::FoldTable;

use super::{Folds, Inner};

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
                Ok(table) => activity.retain(&bucket, &table),
                Err(Error::BucketNotFound) => activity.retain(&bucket, &FoldTable::default()),
                Err(_) => {}
            }
        }
        let report = FoldReport { gateway: *gateway.get_or_insert_with(rand::random), folds: activity.report() };
        // A node that does not answer gets the next report.
        let _ = timeout(FOLD_REPORT_INTERVAL, cluster.report_folds(&report)).await;
    }
}
