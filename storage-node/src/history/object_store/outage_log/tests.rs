//! When failures of the store are logged.

use tokio::time::advance;

use super::*;

#[tokio::test(start_paused = true)]
async fn logs_a_failure_once_although_some_requests_succeed() {
    let outage_log = OutageLog::default();
    let away = |text: &str| StoreError::Unavailable(text.to_owned());
    for second in 0..60 {
        assert!(!outage_log.record(Some(&away(&format!("try {second}")))));
        assert!(outage_log.is_failing());
        assert!(outage_log.record(None));
        assert!(!outage_log.is_failing());
        assert!(!outage_log.log_recovery(), "it goes on failing");
        advance(Duration::from_secs(1)).await;
    }
    assert_eq!(outage_log.inner().logged.len(), 1, "one line");
    outage_log.record(Some(&StoreError::Denied("who are you?".to_owned())));
    assert_eq!(outage_log.inner().logged.len(), 2, "another reason is logged, too");
    outage_log.record(None);
    advance(RECOVERY_TIME).await;
    assert!(outage_log.log_recovery());
    assert!(!outage_log.log_recovery(), "once");
    outage_log.record(None);
    advance(RECOVERY_TIME).await;
    assert!(!outage_log.log_recovery(), "it has worked all the time");
}

#[test]
fn logs_failed_reads_once_without_marking_the_store() {
    let log = OutageLog::default();
    let away = StoreError::Unavailable("no answer".to_owned());
    (0..100).for_each(|_| log.log(Some(&away)));
    assert_eq!(log.inner().logged.len(), 1);
    assert!(!log.is_failing());
}
