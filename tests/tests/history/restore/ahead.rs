//! `ursula restore --ahead` follows a cluster that serves, and finishes by itself when its writes are stopped.

use std::sync::atomic::AtomicUsize;

use ursula_tests::Matches;

use super::planned::{tail, write_until_stopped};
use super::*;

const CAUGHT_UP: &str = "the copy has caught up";

fn start_copy(s3: &S3, new: &Cluster) -> Process {
    let env = S3::env();
    let env: Vec<(&str, &str)> = env.iter().map(|(name, value)| (name.as_str(), value.as_str())).collect();

    let copy = Process::start("ursula", &arguments(s3, &["restore"], &target(s3, new, &["--ahead"])), &env);
    copy.line_with(CAUGHT_UP);
    copy
}

fn is_in_copy(s3: &S3, text: &str) -> bool {
    let Matches { stored, compressed } = Matches::of(text, &s3.folder(NEW));
    !stored.is_empty() || !compressed.is_empty()
}

#[test]
#[ignore = "slow"]
#[cfg_attr(not(feature = "s3"), ignore = "needs programs with the feature s3")]
fn a_move_under_load_keeps_offsets_and_loses_erased_text() {
    let s3 = S3::start();
    let old = start_with_interval(&s3, OLD, 1, "2", "100");
    let mut http = connect(&old, 0);
    (0..WRITERS).for_each(|stream| assert_eq!(http.request("PUT", &busy(stream), &[TEXT], "").status, 201));
    eventually("a feature level", || old.command(&["stop-writes", "--dry-run"], 1).ok());
    assert_eq!(http.request("PUT", "/safe", &[("Bucket-Ack", "offloaded")], "").status, 201);
    for (number, text) in ["first secret", "second secret", "third secret"].into_iter().enumerate() {
        assert_eq!(http.request("PUT", &safe(number), &[TEXT], text).status, 201);
    }
    let mut erase = |number: usize| {
        let path = format!("/safe/__ds/erasures?stream=s{number}");
        assert_eq!(http.request("POST", &path, &[], "").status, 202);
    };

    #[expect(clippy::disallowed_methods, reason = "a scope would wait for them after a failure")]
    let writer = |stream| {
        let http = connect(&old, 0);
        std::thread::spawn(move || write_until_stopped(http, stream, &AtomicUsize::new(0)))
    };
    let new = start(&s3, NEW, 3, "4");
    let writers: Vec<_> = (0..WRITERS).map(writer).collect();

    let first = start_copy(&s3, &new);
    assert!(is_in_copy(&s3, "first secret"));
    assert!(connect(&new, 0).request("PUT", &busy(0), &[TEXT], "").has_code("restoring"));
    let status = new.command(&["status"], 1).unwrap_or_else(|said| said);
    assert!(status.contains("4 of 4 groups are being restored"), "{status}");
    erase(0);
    eventually("a copy without the erased stream", || (!is_in_copy(&s3, "first secret")).then_some(()));

    drop(first);
    erase(1);
    let copy = start_copy(&s3, &new);
    assert!(copy.output().contains("continuing after"), "{}", copy.output());

    erase(2);
    old.command(&["stop-writes"], 1).expect("writes stop");
    let acknowledged = writers.into_iter().map(|writer| writer.join().expect("it ends with the stop"));
    assert!(copy.wait().success(), "{}", copy.output());
    assert!(!is_in_copy(&s3, "secret"));

    let (mut before, mut after) = (connect(&old, 0), connect(&new, 0));
    for (stream, count) in acknowledged.enumerate() {
        assert_eq!(in_order(&mut after, &busy(stream), stream), count);
        assert_eq!(tail(&mut after, stream), tail(&mut before, stream));
        assert_eq!(after.request("POST", &busy(stream), &[TEXT], "more").status, 204);
    }
    assert_eq!(after.request("HEAD", &safe(0), &[], "").status, 404);
    assert!(after.request("GET", "/safe", &[], "").text().contains("offloaded"));
}

#[test]
#[ignore = "slow"]
#[cfg_attr(not(feature = "s3"), ignore = "needs programs with the feature s3")]
fn a_copy_does_not_finish_by_a_stop_that_was_undone() {
    let s3 = S3::start();
    let old = start_with_interval(&s3, OLD, 1, "2", "600000");
    let new = start(&s3, NEW, 3, "4");
    let mut http = connect(&old, 0);
    assert_eq!(http.request("PUT", &busy(0), &[TEXT], "before").status, 201);

    eventually("a feature level", || old.command(&["stop-writes"], 1).ok());
    old.command(&["resume-writes"], 1).expect("writes resume");
    assert_eq!(http.request("POST", &busy(0), &[TEXT], " after").status, 204);

    let copy = start_copy(&s3, &new);
    old.command(&["stop-writes"], 1).expect("writes stop");
    assert!(copy.wait().success(), "{}", copy.output());
    assert_eq!(connect(&new, 0).request("GET", &busy(0), &[], "").text(), "before after");
}
