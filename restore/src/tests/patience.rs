//! A command waits for its store, and shows its progress. Time is paused.

use std::sync::Mutex;
use std::time::Duration;

use tokio::time::{Instant, advance};
use ursula_cold::store::fault::{Fault, FaultStore};
use ursula_cold::store::{Name, StoreError};

use super::*;
use crate::patient::PatientStore;
use crate::progress::Progress;

const PATIENCE: Duration = Duration::from_secs(100);

#[tokio::test(start_paused = true)]
async fn waits_for_a_store_that_has_answered_and_tells_the_operator() {
    static WARNINGS: Mutex<Vec<String>> = Mutex::new(Vec::new());
    let faulty = Arc::new(FaultStore::new(Arc::new(MemoryStore::default())));
    let store = PatientStore::around(faulty.clone(), "s3://old", PATIENCE, |line| {
        WARNINGS.lock().unwrap().push(line.to_owned())
    });
    let name = Name::owner();
    let start = Instant::now();

    faulty.plan([Some(Fault::Refused)]);
    assert!(store.size(&name).await.expect_err("the address may be wrong").is_transient());
    assert!(matches!(store.size(&name).await, Err(StoreError::NotFound(_))));
    faulty.plan([Some(Fault::Denied)]);
    assert!(matches!(store.size(&name).await, Err(StoreError::Denied(_))));
    assert_eq!(start.elapsed(), Duration::ZERO);

    faulty.plan([Some(Fault::Refused); 50]);
    store.put(&name, text("body")).await.expect("the store is back");
    let warning = "s3://old: the object store fails: busy, said the fault; trying again for up to 100 s";
    assert_eq!(*WARNINGS.lock().unwrap(), [warning; 2]);

    let start = Instant::now();
    faulty.plan([Some(Fault::Refused); 200]);
    assert!(store.get(&name, 0..4).await.expect_err("it stays away").is_transient());
    assert_eq!(start.elapsed(), PATIENCE);
}

#[tokio::test(start_paused = true)]
async fn long_work_has_a_line_every_ten_seconds_with_the_remaining_time() {
    let mut progress = Progress::new("copied", 1000 << 20);
    let mut lines = Vec::new();

    progress.add(100 << 20, |line| lines.push(line.to_owned()));
    for _ in 0..4 {
        advance(Duration::from_secs(5)).await;
        progress.add(1 << 20, |line| lines.push(line.to_owned()));
    }
    progress.add(896 << 20, |line| lines.push(line.to_owned()));

    let expected = [
        "copied 100.0 MiB of 1000.0 MiB",
        "copied 102.0 MiB of 1000.0 MiB, about 89 s left",
        "copied 104.0 MiB of 1000.0 MiB, about 2 min left",
        "copied 1000.0 MiB of 1000.0 MiB",
    ];
    assert_eq!(lines, expected);
}
