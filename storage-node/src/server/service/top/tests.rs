//! A node merges the reports of gateways.

use tokio::time::advance;

use super::*;

fn load(name: &str, requests: f64, sent_bytes: f64) -> Load {
    Load { name: name.to_owned(), requests, sent_bytes, ..Load::default() }
}

fn bucket(name: &str, requests: f64, sent_bytes: f64) -> BucketLoad {
    let streams = vec![load("chat", requests, sent_bytes)];
    BucketLoad { total: Some(load(name, requests, sent_bytes)), streams, subjects: Vec::new() }
}

fn slow(bucket: &str) -> SlowRequest {
    SlowRequest { bucket: bucket.to_owned(), stream: Some("chat".to_owned()), ..SlowRequest::default() }
}

fn of(buckets: &[&str]) -> TopRequest {
    TopRequest { buckets: buckets.iter().map(ToString::to_string).collect(), limit: 10 }
}

fn requests(rows: &[TopRow]) -> Vec<(&str, f64)> {
    rows.iter().map(|row| (row.bucket.as_str(), row.load.as_ref().unwrap().requests)).collect()
}

#[tokio::test(start_paused = true)]
async fn adds_up_gateways_and_ranks_by_the_larger_share() {
    let reports = TrafficReports::default();
    let buckets = vec![bucket("calm", 10.0, 10.0), bucket("chatty", 40.0, 10.0), bucket("heavy", 1.0, 1e6)];
    reports.insert(TrafficReport { gateway: 1, buckets, ..Default::default() }).unwrap();
    reports
        .insert(TrafficReport { gateway: 2, buckets: vec![bucket("chatty", 40.0, 0.0)], ..Default::default() })
        .unwrap();

    let top = reports.top(&of(&[]));
    assert_eq!(requests(&top.buckets), [("heavy", 1.0), ("chatty", 80.0), ("calm", 10.0)]);
    assert_eq!(requests(&top.streams), requests(&top.buckets));

    advance(LOAD_AGE_MAX).await;
    assert_eq!(reports.top(&of(&[])).buckets, []);
    assert_eq!(reports.bytes(), 0);
}

#[tokio::test(start_paused = true)]
async fn tells_nothing_of_other_buckets() {
    let reports = TrafficReports::default();
    let buckets = vec![bucket("own", 1.0, 2.0), bucket("other", 50.0, 50.0)];
    reports
        .insert(TrafficReport { gateway: 1, buckets, slow: vec![slow("own"), slow("other")], ..Default::default() })
        .unwrap();

    let top = reports.top(&of(&["own"]));
    assert_eq!(top.total, Some(load("", 1.0, 2.0)));
    assert!(!format!("{top:?}").contains("other"), "{top:?}");
}

#[tokio::test(start_paused = true)]
async fn slow_requests_are_limited_and_cleared_by_bucket() {
    let reports = TrafficReports::default();
    let report = |slow| reports.insert(TrafficReport { gateway: 1, slow, ..Default::default() }).unwrap();
    report(vec![slow("first")]);
    report(vec![slow("before"); SLOW_REQUESTS_MAX]);
    assert_eq!(reports.top(&of(&["first"])).slow, []);

    report(vec![slow("after")]);
    reports.insert(TrafficReport { cleared_buckets: vec!["before".to_owned()], ..Default::default() }).unwrap();
    assert_eq!(reports.top(&of(&[])).slow, [slow("after")]);

    advance(SLOW_AGE_MAX).await;
    assert_eq!(reports.top(&of(&[])).slow, []);
}
