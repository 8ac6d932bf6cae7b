//! Previews of built-in folds, and steps through the states of a stream.

use std::fs;
use std::path::PathBuf;

use ursula_tests::eventually;

use super::*;

/// Appends each body to a stream, which is created if it is missing. Returns the offset after each.
fn write(server: &Server, stream: &str, bodies: &[&str]) -> Vec<String> {
    let path = format!("/default/{stream}");
    server.request("PUT", &path, &[JSON], "");
    let append = |body: &&str| {
        must(server, "POST", &path, &[], body).header("stream-next-offset").expect("an offset").to_owned()
    };
    bodies.iter().map(append).collect()
}

fn preview(server: &Server, stream: &str, query: &str) -> Response {
    server.request("GET", &format!("/default/__ds/preview/{stream}?fold={query}"), &[], "")
}

fn folded_bytes(server: &Server) -> f64 {
    server.gateway_metrics().value("ursula_gateway_folded_bytes_total")
}

/// The nanoseconds for which the threads that fold have run.
fn folding_time(server: &Server) -> u64 {
    let threads = fs::read_dir(format!("/proc/{}/task", server.gateway().id())).expect("the gateway runs");
    let time = |thread: PathBuf| {
        fs::read_to_string(thread.join("comm")).ok().filter(|name| name.trim() == "background")?;
        fs::read_to_string(thread.join("schedstat")).ok()?.split(' ').next()?.parse::<u64>().ok()
    };
    threads.flatten().filter_map(|thread| time(thread.path())).sum()
}

#[test]
fn a_preview_reports_a_refused_event_only_to_its_client() {
    let (server, _folder) = server("fold_snapshot_after_bytes = 1");
    let offsets = write(&server, "s", &["1", "2", "\"three\"", "4"]);
    let stopped = preview(&server, "s", "sum&partial=true");
    assert_eq!((body(&stopped), stopped.header("stream-next-offset")), (json!(3), Some(&*offsets[1])));
    assert!(stopped.header("stream-fold-error").is_some());
    let skipping = preview(&server, "s", "sum&skip-refused=true");
    assert_eq!((body(&skipping), skipping.header("stream-fold-skipped")), (json!(7), Some("1")));
    let before = preview(&server, "s", &format!("sum&offset={}", offsets[1]));
    assert_eq!((body(&before), before.header("stream-fold-error")), (json!(3), None));

    assert_eq!(body(&must(&server, "GET", "/default/__ds/folds", &[], "")), json!({ "folds": [] }));
    assert_eq!(must(&server, "HEAD", "/default/s", &[], "").header("stream-snapshot-offset"), None);
    let metrics = ursula_tests::Http::connect(&server.gateway_metrics_url).request("GET", "/metrics", &[], "").text();
    assert!(!metrics.contains("fold=\"preview\""), "{metrics}");
    assert_eq!(server.gateway_metrics().value("ursula_gateway_fold_state_bytes"), 0.0);
}

#[test]
fn a_preview_follows_forks_and_says_what_a_trim_removed() {
    let server = Server::dev();
    let offsets = write(&server, "s", &["1", "2", "4"]);
    let fork = [("Stream-Forked-From", "/default/s"), ("Stream-Fork-Offset", &*offsets[1])];
    must(&server, "PUT", "/default/fork", &fork, "");
    write(&server, "fork", &["10"]);
    assert_eq!(body(&preview(&server, "fork", "sum")), 13);

    // The trim makes this fold publish a snapshot.
    must(&server, "PUT", "/default/__ds/folds/n?prefix=s", &[], "count");
    must(&server, "DELETE", &format!("/default/s?before={}", offsets[0]), &[], "");
    let partial = preview(&server, "s", "sum&partial=true");
    assert_eq!((body(&partial), partial.header("stream-fold-start")), (json!(6), Some(&*offsets[0])));
    let whole = preview(&server, "s", "count");
    assert_eq!((body(&whole), whole.header("stream-fold-error")), (json!(3), None));
    assert_eq!(body(&preview(&server, "fork", "sum&skip-refused=true")), 13);
}

#[test]
#[ignore = "slow"]
fn a_step_forward_folds_only_its_event() {
    let server = Server::dev();
    let offsets = write(&server, "s", &["1"; 200]);
    let steps = |path: &str| {
        let before = folded_bytes(&server);
        for (index, offset) in offsets.iter().enumerate().take(199) {
            assert_eq!(body(&must(&server, "GET", &format!("{path}offset={offset}"), &[], "")), index + 1);
        }
        folded_bytes(&server) - before
    };
    assert_eq!(steps("/default/__ds/preview/s?fold=sum&"), 199.0 * 2.0);
    must(&server, "PUT", "/default/__ds/folds/total?prefix=", &[], "sum");
    // The gateway may also fold the whole stream once, for a snapshot.
    assert!(steps("/default/__ds/state/s?") <= 399.0 * 2.0);
}

#[test]
#[ignore = "slow"]
fn a_long_preview_is_continued_without_folding_anything_twice() {
    let server = Server::tiers_with(&[], &[]);
    let batch = format!("[{}1]", "1,".repeat(499_999));
    write(&server, "long", &[&*batch; 6]);
    let hasty = server.another_gateway_with(&["--op-timeout-ms", "400"]);
    // Folds have a low priority: on a busy machine, even one page can outlast a wait. So each wait is only for processor time.
    let total = loop {
        let (folded, before) = (folded_bytes(&hasty), folding_time(&hasty));
        assert!(folded <= 6_000_000.0, "{folded} bytes were folded");
        let response = eventually("progress of the preview", || {
            let response = preview(&hasty, "long", "sum");
            (response.status != 503 || folding_time(&hasty) != before).then_some(response)
        });
        if response.status != 503 {
            break response;
        }
    };
    assert_eq!(body(&total), 3_000_000);
    assert_eq!(folded_bytes(&hasty), 6_000_000.0);
}

#[test]
fn a_preview_needs_a_token_also_in_a_public_bucket_and_counts_for_quotas() {
    let (server, _folder) = guarded("");
    must(&server, "PUT", "/open", &[("Bucket-Public", "true"), ("Bucket-Max-Requests-Per-Second", "1000")], "");
    must(&server, "PUT", "/open/s", &[], "[1]");
    let path = "/open/__ds/preview/s?fold=count";
    assert_eq!(server.request("GET", "/open/s", &[], "").status, 200);
    assert!(server.request("GET", path, &[], "").has_code("token_missing"));
    let with = |permission| {
        let token = bearer(&json!([{ "bucket": "open", "stream": "s", "permissions": [permission] }]));
        server.request("GET", path, &[("Authorization", &token)], "")
    };
    assert!(with("append").has_code("forbidden"));
    let permitted = with("read");
    assert_eq!(body(&permitted), 1);
    assert!(permitted.header("ratelimit").is_some());
}
