//! Settings of buckets that were acknowledged just before the loss of all nodes.

use super::*;

const PRIVATE: (&str, &str) = ("Bucket-Public", "false");

fn describe(http: &mut Http, bucket: &str) -> String {
    http.request("GET", bucket, &[], "").text()
}

/// A cluster whose store has the public bucket `/site`.
fn with_public_bucket(s3: &S3) -> (Cluster, Http) {
    let old = start_lazy(s3, 1, "1");
    let mut http = connect(&old, 0);
    assert_eq!(http.request("PUT", "/site", &[("Bucket-Public", "true")], "").status, 201);
    let offloaded = [("Bucket-Ack", "offloaded")];
    eventually("a bucket", || (http.request("PUT", "/safe", &offloaded, "").status == 201).then_some(()));
    (old, http)
}

/// Loses the cluster, and describes a bucket after the restore.
fn restored(s3: &S3, old: Cluster, bucket: &str) -> String {
    drop(old);
    let new = start(s3, NEW, 2, "1");
    let (restored, report) = command(s3, &["restore"], &target(s3, &new, &[]));
    assert!(restored, "{report}");
    describe(&mut connect(&new, 0), bucket)
}

#[test]
#[ignore = "slow"]
#[cfg_attr(not(feature = "s3"), ignore = "needs programs with the feature s3")]
fn the_settings_of_an_offloaded_bucket_survive() {
    let s3 = S3::start();
    let (old, mut http) = with_public_bucket(&s3);
    assert_eq!(http.request("PATCH", "/safe", &[("Bucket-Max-Streams", "9")], "").status, 200);
    assert!(restored(&s3, old, "/safe").contains("\"max_streams\":9"));
}

#[test]
#[ignore = "slow"]
#[cfg_attr(not(feature = "s3"), ignore = "needs programs with the feature s3")]
fn a_deleted_public_bucket_does_not_return() {
    let s3 = S3::start();
    let (old, mut http) = with_public_bucket(&s3);
    assert_eq!(http.request("DELETE", "/site", &[], "").status, 204);
    assert!(restored(&s3, old, "/site").contains("bucket_not_found"));
}

#[test]
#[ignore = "slow"]
#[cfg_attr(not(feature = "s3"), ignore = "needs programs with the feature s3")]
fn public_access_ends_at_once_and_is_acknowledged_when_the_store_has_that() {
    let s3 = S3::start();
    let (old, mut http) = with_public_bucket(&s3);
    let private = "{\"bucket\":\"site\",\"ack\":\"quorum\"}";
    s3.faults().plan(&[Fault::Away], 1);
    let mut waiting = connect(&old, 0);
    waiting.send_request("PATCH", "/site", &[PRIVATE], "");
    eventually("a private bucket", || (describe(&mut http, "/site") == private).then_some(()));
    let response = waiting.try_response(false).expect("a response");
    assert!(response.text().contains("outcome_unknown"), "{}", response.text());
    s3.faults().plan(&[], 1);
    eventually("an acknowledgement", || (http.request("PATCH", "/site", &[PRIVATE], "").status == 200).then_some(()));
    assert_eq!(restored(&s3, old, "/site"), private);
}
