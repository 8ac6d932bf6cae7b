//! An object that a working store does not give is damaged, and is repaired like one. A store that gives none is failing.

use std::path::PathBuf;

use serde_json::Value;
use ursula_test_s3::{Fault, S3};
use ursula_tests::{Cluster, Member, eventually};

use super::{BINARY, connect, path, sum};
use crate::history::restore::{OLD, command, options};

const NODE: Member = Member::Node(1);

/// A node that scrubs all the time, with two streams and three packs. Returns the first pack, too.
fn start(s3: &S3) -> (Cluster, PathBuf) {
    let mut options = options(s3, OLD, 1, "1", "100");
    options.node_flags.extend(["--erase-deadline-ms", "4000", "--scrub-interval-ms", "1"].map(str::to_owned));
    let cluster = Cluster::start(options);
    let (mut http, folder) = (connect(&cluster, 0), s3.folder(OLD).join("packs/00000001"));
    let packs = || s3.objects().into_iter().filter(|object| object.starts_with(&folder)).collect::<Vec<_>>();
    for (method, stream, body) in [("PUT", 0, "stays"), ("PUT", 1, "goes"), ("POST", 0, " here")] {
        let before = packs().len();
        assert!(http.request(method, &path(stream), &[BINARY], body).status < 300);
        eventually("a pack", || (packs().len() > before).then_some(()));
    }
    (cluster, packs().remove(0))
}

fn is_reported_and_replaced(fault: Fault, says: &str) {
    let s3 = S3::start();
    let (mut cluster, object) = start(&s3);
    cluster.kill(NODE);
    let key = object.strip_prefix(s3.folder("")).ok().and_then(|key| key.to_str()).expect("a key");
    s3.faults().pin(key, Some(fault));
    let (whole, report) = command(&s3, &["backup", "verify"], &[]);
    let (damages, name) = (report["damages"].to_string(), &key[OLD.len() + 1..]);
    assert!(!whole && damages.contains(&format!("object {name} {says}")), "{report}");

    cluster.start_member(NODE);
    cluster.wait_until_ready();
    eventually("a repair", || (sum(&cluster, "ursula_node_store_repaired_total") > 0.0).then_some(()));
    let mut http = connect(&cluster, 0);
    let erasure = eventually("an erasure", || {
        let response = http.request("POST", "/default/__ds/erasures?stream=history/1", &[], "");
        (response.status == 202).then(|| serde_json::from_slice::<Value>(&response.body).expect("JSON"))
    });
    let erasure = format!("/default/__ds/erasures/{}", erasure["id"].as_str().expect("an id"));
    eventually("its end", || http.request("GET", &erasure, &[], "").text().contains("\"done\"").then_some(()));
    assert!(!object.exists());
    assert_eq!(http.request("GET", &path(0), &[], "").text(), "stays here");
    cluster.kill(NODE);
    let (whole, report) = command(&s3, &["backup", "verify"], &[]);
    assert!(whole, "{report}");
}

#[test]
#[ignore = "slow"]
#[cfg_attr(not(feature = "s3"), ignore = "needs programs with the feature s3")]
fn a_refused_object_is_reported_and_replaced() {
    is_reported_and_replaced(Fault::Forbidden, "cannot be read");
}

#[test]
#[ignore = "slow"]
#[cfg_attr(not(feature = "s3"), ignore = "needs programs with the feature s3")]
fn an_archived_object_is_reported_and_replaced() {
    is_reported_and_replaced(Fault::Archived, "was archived");
}

#[test]
#[cfg_attr(not(feature = "s3"), ignore = "needs programs with the feature s3")]
fn a_store_that_refuses_every_read_is_failing_and_not_damaged() {
    let s3 = S3::start();
    let (cluster, _) = start(&s3);
    s3.faults().plan(&[Fault::Forbidden], 1);
    eventually("a failing store", || (sum(&cluster, "ursula_node_store_failing") > 0.0).then_some(()));
    for metric in ["ursula_node_store_damaged_objects", "ursula_node_store_repaired_total"] {
        assert_eq!(sum(&cluster, metric), 0.0, "{metric}");
    }
}
