//! Offloading to S3 is invisible to the clients of a cluster.

mod garbage;
mod internal_streams;
mod old_chats;
mod unreadable;

use std::fs;

use ursula_test_s3::{Fault, S3};
use ursula_tests::{Cluster, Garage, Http, Member, Metrics, Moto, Options, Response, eventually, noise};

const BINARY: (&str, &str) = ("Content-Type", "application/octet-stream");
const STREAMS: usize = 8;
const RECORD_BYTES: usize = 1 << 20;
const NODES: u32 = 3;
/// Maximum number of segments at the end: four retained ones, the active ones, and some that wait for a checkpoint.
const LOG_FILES_MAX: usize = 6;

fn start(s3: &S3) -> Cluster {
    start_with(s3.flags("of/a/test"), S3::env())
}

fn start_with(mut node_flags: Vec<String>, node_env: Vec<(String, String)>) -> Cluster {
    for (flag, value) in [
        ("--cores", "1"),
        ("--hot-bytes", "33554432"),
        ("--segment-bytes", "25165824"),
        ("--disk-reserve-bytes", "0"),
        ("--log-retain-bytes", "100663296"),
        ("--checkpoint-bytes", "1048576"),
        ("--log-retain-entries", "1"),
        ("--offload-bytes", "1048576"),
        ("--offload-interval-ms", "100"),
    ] {
        node_flags.extend([flag, value].map(str::to_owned));
    }
    Cluster::start(Options { node_flags, node_env, ..Options::default() })
}

fn connect(cluster: &Cluster, gateway: usize) -> Http {
    let address = cluster.gateways()[gateway].clone().expect("it runs");
    Http::connect(&format!("http://{address}"))
}

fn path(stream: usize) -> String {
    format!("/v1/stream/history/{stream}")
}

/// Content that identifies its stream and position. It does not shrink, so packs are large.
fn record(stream: usize, number: usize) -> Vec<u8> {
    noise((number * STREAMS + stream) as u64, RECORD_BYTES)
}

fn append(http: &mut Http, stream: usize, number: usize) {
    let response = http.request("POST", &path(stream), &[BINARY], record(stream, number));
    assert_eq!(response.status, 204, "{}", response.text());
}

/// Reads all streams page by page, and compares their content.
fn check(http: &mut Http, records: usize) {
    for stream in 0..STREAMS {
        let expected = (0..records).map(|number| record(stream, number)).collect::<Vec<_>>().concat();
        let (mut content, mut offset) = (Vec::new(), "-1".to_owned());
        while content.len() < expected.len() {
            let target = format!("{}?offset={offset}", path(stream));
            let page = eventually("a page", || Some(http.request("GET", &target, &[], "")).filter(is_answer));
            assert_eq!(page.status, 200, "{}", page.text());
            assert!(!page.body.is_empty(), "stream {stream} ends at {}", content.len());
            offset = page.header("stream-next-offset").expect("where it goes on").to_owned();
            content.extend(page.body);
        }
        assert!(content == expected, "stream {stream} is what was written");
    }
}

/// Whether the client need not retry.
fn is_answer(response: &Response) -> bool {
    response.status != 503
}

/// The sum of a metric over all nodes.
fn sum(cluster: &Cluster, metric: &str) -> f64 {
    let url = |id| cluster.metrics_url(Member::Node(id)).expect("it runs").to_owned();
    (1..=cluster.options().nodes).map(|id| Metrics::fetch(&url(id)).value(metric)).sum()
}

fn log_files(cluster: &Cluster, node: u32) -> usize {
    let files = fs::read_dir(cluster.data_folder(node).join("log")).expect("a log").flatten();
    files.filter(|file| file.path().extension().is_some_and(|kind| kind == "log")).count()
}

#[test]
#[ignore = "nightly"]
#[cfg_attr(not(feature = "s3"), ignore = "needs programs with the feature s3")]
fn nightly_offloaded_streams_stay_readable() {
    let s3 = S3::start();
    let mut cluster = start(&s3);
    let mut http = connect(&cluster, 0);
    for stream in 0..STREAMS {
        assert_eq!(http.request("PUT", &path(stream), &[BINARY], "").status, 201);
    }
    let before = 24;
    for number in 0..before {
        (0..STREAMS).for_each(|stream| append(&mut http, stream, number));
    }
    cluster.wait_until_offloaded();
    for node in 1..=NODES {
        eventually("a short log", || (log_files(&cluster, node) <= LOG_FILES_MAX).then_some(()));
    }
    check(&mut http, before);
    assert!(sum(&cluster, "ursula_node_pack_gets_total") > 0.0, "some of it came from there");

    let members = cluster.members();
    cluster.kill_all(&members);
    cluster.start_members(&members);
    cluster.wait_until_ready();
    check(&mut connect(&cluster, 1), before);

    // An unavailable store, expired credentials or a missing bucket affect only the disks.
    let mut http = connect(&cluster, 0);
    let mut records = before;
    for fault in [Fault::Away, Fault::Expired, Fault::NoBucket] {
        s3.faults().plan(&[fault], 1);
        for _ in 0..2 {
            (0..STREAMS).for_each(|stream| append(&mut http, stream, records));
            records += 1;
        }
        eventually("a store that is missed", || (sum(&cluster, "ursula_node_store_failing") > 0.0).then_some(()));
        assert!(sum(&cluster, "ursula_node_offload_lag_bytes") > 0.0);
        s3.faults().plan(&[], 1);
        cluster.wait_until_offloaded();
    }
    check(&mut connect(&cluster, 1), records);
}

/// Failed requests are retried, and readers never receive damaged bytes.
#[test]
#[ignore = "slow"]
#[cfg_attr(not(feature = "s3"), ignore = "needs programs with the feature s3")]
fn clients_do_not_notice_faults_of_the_store() {
    let s3 = S3::start();
    let cluster = start(&s3);
    let mut http = connect(&cluster, 0);
    for stream in 0..STREAMS {
        assert_eq!(http.request("PUT", &path(stream), &[BINARY], "").status, 201);
    }
    let faults = [
        Fault::SlowDown,
        Fault::FailsAfterwards,
        Fault::Truncated,
        Fault::Corrupted,
        Fault::Away,
        Fault::Conflict,
        Fault::Precondition,
    ];
    s3.faults().plan(&faults, 3);
    let records = 20;
    for number in 0..records {
        (0..STREAMS).for_each(|stream| append(&mut http, stream, number));
    }
    cluster.wait_until_offloaded();
    for node in 1..=NODES {
        eventually("a short log", || (log_files(&cluster, node) <= LOG_FILES_MAX).then_some(()));
    }
    check(&mut http, records);
    for fault in faults {
        assert!(s3.faults().happened(fault) > 0, "{fault:?} happened");
    }
}

/// Garbage collection deletes an orphan once the store allows it, although the listing starts with an empty page.
#[test]
#[ignore = "slow"]
#[cfg_attr(not(feature = "s3"), ignore = "needs programs with the feature s3")]
fn garbage_collection_deletes_orphans() {
    let s3 = S3::start();
    let mut node_flags = s3.flags("of/a/test");
    for (flag, value) in [
        ("--groups", "1"),
        ("--segment-bytes", "25165824"),
        ("--disk-reserve-bytes", "0"),
        ("--offload-interval-ms", "100"),
        ("--gc-grace-ms", "300"),
        ("--gc-interval-ms", "300"),
    ] {
        node_flags.extend([flag, value].map(str::to_owned));
    }
    let cluster =
        Cluster::start(Options { nodes: 2, gateways: 1, node_flags, node_env: S3::env(), ..Options::default() });
    let mut http = connect(&cluster, 0);
    assert_eq!(http.request("PUT", &path(0), &[BINARY], "").status, 201);
    cluster.wait_until_offloaded();
    let folder = s3.folder("of/a/test/packs/00000001");
    // The metric is also zero before the first offload begins.
    let pack = eventually("a pack", || Some(fs::read_dir(&folder).ok()?.flatten().next()?.path()));
    let orphan = folder.join("0000000000000001-0000000000000001-00000000deadbeef");
    fs::copy(pack, &orphan).expect("an object that no leader committed");
    s3.faults().plan(&[Fault::Retained], 1);
    assert_eq!(http.request("POST", &path(0), &[BINARY], "newer").status, 204);
    eventually("a store that keeps it", || (s3.faults().happened(Fault::Retained) > 1).then_some(()));
    assert!(orphan.exists() && sum(&cluster, "ursula_node_store_failing") == 0.0);
    s3.faults().plan(&[Fault::OddList], 1);
    eventually("a folder without it", || (!orphan.exists()).then_some(()));
    eventually("a note of it", || (sum(&cluster, "ursula_node_store_orphans_total") == 1.0).then_some(()));
}

/// The same with an independent S3 server.
#[test]
#[ignore = "nightly"]
#[cfg_attr(not(feature = "s3"), ignore = "needs programs with the feature s3")]
fn nightly_offloads_to_an_independent_s3_server() {
    let moto = Moto::start();
    offloads_and_restarts([moto.endpoint(), Moto::BUCKET, "eu-central-1"], S3::CREDENTIALS);
}

#[test]
#[ignore = "Garage takes long to install; `just garage` does, and runs this"]
fn manual_offloads_to_garage() {
    let garage = Garage::start();
    offloads_and_restarts([garage.endpoint(), Garage::BUCKET, Garage::REGION], Garage::CREDENTIALS);
}

fn offloads_and_restarts(bucket: [&str; 3], credentials: [&str; 2]) {
    let mut cluster = start_with(ursula_test_s3::flags(bucket, "of/a/test"), ursula_test_s3::env(credentials));
    let mut http = connect(&cluster, 0);
    for stream in 0..STREAMS {
        assert_eq!(http.request("PUT", &path(stream), &[BINARY], "").status, 201);
    }
    let records = 20;
    for number in 0..records {
        (0..STREAMS).for_each(|stream| append(&mut http, stream, number));
    }
    cluster.wait_until_offloaded();
    for node in 1..=NODES {
        eventually("a short log", || (log_files(&cluster, node) <= LOG_FILES_MAX).then_some(()));
    }
    let members = cluster.members();
    cluster.kill_all(&members);
    cluster.start_members(&members);
    cluster.wait_until_ready();
    check(&mut connect(&cluster, 1), records);
    assert!(sum(&cluster, "ursula_node_pack_gets_total") > 0.0, "some of it came from there");
}
