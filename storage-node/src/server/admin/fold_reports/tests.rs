//! Reports replace each other, expire, and have a limit.

use super::*;

fn report(gateway: u64, bytes: usize) -> FoldReport {
    FoldReport { gateway, folds: vec![FoldStatus { problem: Some("x".repeat(bytes)), ..FoldStatus::default() }] }
}

#[tokio::test(start_paused = true)]
async fn keeps_the_latest_report_of_each_running_gateway() {
    let reports = FoldReports::default();
    assert_eq!([report(1, 1), report(2, 2)].map(|report| reports.insert(report)), [Ok(()), Ok(())]);
    tokio::time::advance(AGE_MAX / 2).await;
    assert_eq!(reports.insert(report(1, 3)), Ok(()));
    assert_eq!(reports.insert(report(3, BYTES_MAX)), Err(Error::Overloaded));
    assert_eq!(reports.all(None), [report(1, 3), report(2, 2)]);
    tokio::time::advance(AGE_MAX / 2).await;
    assert_eq!(reports.all(None), [report(1, 3)]);
}

#[tokio::test(start_paused = true)]
async fn a_purge_removes_the_problems_of_earlier_reports() {
    let reports = FoldReports::default();
    assert_eq!(reports.insert(report(1, 1)), Ok(()));
    let purged_at = Instant::now();
    tokio::time::advance(AGE_MAX / 2).await;
    assert_eq!(reports.insert(report(2, 2)), Ok(()));
    let without_problem = FoldReport { gateway: 1, folds: vec![FoldStatus::default()] };
    assert_eq!(reports.all(Some(purged_at)), [without_problem, report(2, 2)]);
}
