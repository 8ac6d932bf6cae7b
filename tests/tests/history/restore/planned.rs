//! A planned move: `ursula cluster stop-writes`, and a restore into more groups.

use std::sync::atomic::AtomicUsize;

use super::*;

/// Appends until writes are stopped. Returns the number of acknowledged records.
pub(super) fn write_until_stopped(mut http: Http, stream: usize, total: &AtomicUsize) -> usize {
    let mut count = 0;
    loop {
        let response = http.request("POST", &busy(stream), &[TEXT], format!("{stream}:{count};"));
        if response.status != 204 {
            assert!(response.status == 503 && response.text().contains("writes_stopped"), "{}", response.text());
            assert!(response.header("retry-after").is_some());
            return count;
        }
        count += 1;
        total.fetch_add(1, Ordering::Relaxed);
    }
}

pub(super) fn tail(http: &mut Http, stream: usize) -> String {
    http.request("HEAD", &busy(stream), &[], "").header("stream-next-offset").expect("a tail").to_owned()
}

#[test]
#[ignore = "slow"]
#[cfg_attr(not(feature = "s3"), ignore = "needs programs with the feature s3")]
fn a_move_under_load_loses_nothing() {
    let s3 = S3::start();
    let old = start_lazy(&s3, 3, "2");
    let (mut http, total) = (connect(&old, 0), AtomicUsize::new(0));
    (0..WRITERS).for_each(|stream| assert_eq!(http.request("PUT", &busy(stream), &[TEXT], "").status, 201));
    eventually("a feature level", || old.command(&["stop-writes", "--dry-run"], 1).ok());
    let acknowledged: Vec<usize> = std::thread::scope(|threads| {
        let writer = |stream| {
            let (http, total) = (connect(&old, 0), &total);
            threads.spawn(move || write_until_stopped(http, stream, total))
        };
        let writers: Vec<_> = (0..WRITERS).map(writer).collect();
        eventually("some load", || (total.load(Ordering::Relaxed) > 100).then_some(()));
        old.command(&["stop-writes"], 2).expect("writes stop");
        writers.into_iter().map(|writer| writer.join().expect("writers end with the stop")).collect()
    });
    let tails: Vec<String> = (0..WRITERS).map(|stream| tail(&mut http, stream)).collect();
    drop(old);

    let new = start(&s3, NEW, 2, "4");
    let (restored, report) = command(&s3, &["restore"], &target(&s3, &new, &["--keep-offsets"]));
    assert!(restored, "{report}");
    let mut http = connect(&new, 0);
    for (stream, (count, end)) in acknowledged.into_iter().zip(tails).enumerate() {
        assert_eq!((in_order(&mut http, &busy(stream), stream), tail(&mut http, stream)), (count, end));
        assert_eq!(http.request("POST", &busy(stream), &[TEXT], "more").status, 204);
    }
}

#[test]
#[ignore = "slow"]
#[cfg_attr(not(feature = "s3"), ignore = "needs programs with the feature s3")]
fn a_stop_needs_the_store_survives_a_restart_and_can_be_undone() {
    let s3 = S3::start();
    let mut old = start(&s3, OLD, 1, "1");
    let append = |old: &Cluster| connect(old, 0).request("POST", &busy(0), &[TEXT], "x");
    assert_eq!(connect(&old, 0).request("PUT", &busy(0), &[TEXT], "").status, 201);
    let is_stored =
        || command(&s3, &["backup", "verify"], &[]).1["groups"].as_array().is_some_and(|all| all.len() == 2);
    eventually("packs", || is_stored().then_some(()));
    let (restored, why) = command(&s3, &["restore"], &["--keep-offsets", "--store", "s3://a/b"].map(str::to_owned));
    assert!(!restored && why.to_string().contains("accepted writes"), "{why}");

    eventually("a feature level", || old.command(&["stop-writes", "--dry-run"], 1).ok());
    assert_eq!(append(&old).status, 204, "a dry run stops nothing");
    s3.faults().plan(&[Fault::Away], 1);
    let late = old.command(&["stop-writes", "--timeout", "3"], 1).expect_err("the store is away");
    assert!(late.contains("has stopped its writes, but is not offloaded"), "{late}");
    s3.faults().plan(&[], 1);
    old.restart(Member::Node(1));
    eventually("a refusal", || append(&old).text().contains("writes_stopped").then_some(()));
    let status = old.command(&["status", "--check"], 1).expect_err("writes are stopped");
    assert!(status.contains("writes are stopped in 2 of 2 groups"), "{status}");
    old.command(&["stop-writes"], 1).expect("the store is back");
    old.command(&["resume-writes"], 1).expect("writes resume");
    assert_eq!(append(&old).status, 204);
}

#[test]
#[ignore = "slow"]
#[cfg_attr(not(feature = "s3"), ignore = "needs programs with the feature s3")]
fn a_cluster_with_a_stream_is_refused_and_serves_in_all_groups() {
    let s3 = S3::start();
    let old = start(&s3, OLD, 1, "1");
    eventually("writes to stop", || old.command(&["stop-writes"], 1).ok());
    drop(old);
    let new = start(&s3, NEW, 2, "2");
    let mut http = connect(&new, 0);
    // A restore begins with the first group, which has no stream.
    let is_in_last_group = |number: &usize| {
        let place = new.command(&["find", &format!("busy-{number}"), "--output", "json"], 1).expect("its place");
        serde_json::from_str::<Value>(&place).expect("JSON")["group"] == 2
    };
    let (last, first): (Vec<usize>, Vec<usize>) = (0..8).partition(is_in_last_group);
    assert_eq!(http.request("PUT", &busy(last[0]), &[TEXT], "").status, 201);
    for flags in [&["--dry-run"][..], &[]] {
        let (restored, why) = command(&s3, &["restore"], &target(&s3, &new, flags));
        assert!(!restored && why.to_string().contains("group 2 has, or had, streams of its own"), "{why}");
    }
    assert_eq!(http.request("PUT", &busy(first[0]), &[TEXT], "").status, 201);
}
