//! Timers across a crash, and while writes are stopped.

use ursula_test_s3::S3;
use ursula_tests::{Cluster, Options};

use super::*;
use crate::history::restore::{OLD, connect, options};

#[test]
#[ignore = "slow"]
fn a_restart_keeps_timers_and_keys_and_repeats_no_event() {
    let flags = ["--cores", "1", "--groups", "2", "--segment-bytes", "25165824", "--disk-reserve-bytes", "0"];
    let node_flags = flags.map(str::to_owned).to_vec();
    let mut cluster = Cluster::start(Options { nodes: 1, gateways: 1, node_flags, ..Options::default() });
    let mut shop = Shop::create(connect(&cluster, 0));
    let fired = json!({ "after_ms": 0, "data": "fired", "key": "k" });
    shop.set("run?id=fired", &fired);
    shop.wait_until_fired("run");
    shop.set("run?id=later", &json!({ "after_ms": HOUR_MS, "data": 1, "close": true, "while": { "a": null } }));
    let before = shop.listing("run");
    shop.set("run?id=soon", &json!({ "after_ms": 500, "data": "soon" }));

    let members = cluster.members();
    cluster.kill_all(&members);
    cluster.start_members(&members);
    cluster.wait_until_ready();
    let mut shop = Shop(connect(&cluster, 0));
    assert_eq!(shop.try_set("run?id=fired", &fired).status, 200);
    shop.wait_until_fired("run?id=soon");
    assert_eq!(shop.get("/run"), json!(["fired", "soon"]));
    assert_eq!(shop.listing("run")["timers"], before["timers"]);
}

#[test]
#[ignore = "slow"]
#[cfg_attr(not(feature = "s3"), ignore = "needs programs with the feature s3")]
fn a_due_timer_waits_until_writes_resume() {
    let s3 = S3::start();
    let cluster = Cluster::start(Options { gateways: 1, ..options(&s3, OLD, 1, "1", "200") });
    let mut shop = Shop::create(connect(&cluster, 0));
    // On a slow machine the timer can fire before the stop.
    let mut after_ms = 1000;
    let listing = loop {
        shop.set("run?id=t", &json!({ "after_ms": after_ms, "data": after_ms }));
        shop.set("run?id=later", &json!({ "after_ms": after_ms + 500 }));
        cluster.command(&["stop-writes"], 1).expect("writes stop");
        let listing = shop.listing("run");
        if listing["timers"][0]["id"] == "t" {
            break listing;
        }
        assert!(after_ms < 16_000, "the timer never outlasts the stop");
        after_ms *= 2;
        cluster.command(&["resume-writes"], 1).expect("writes resume");
    };
    let last_due = listing["timers"][1]["due_at"].as_str();
    eventually("both deadlines", || (shop.listing("run")["now"].as_str() > last_due).then_some(()));
    assert_refused(&shop.ask("DELETE", "run?id=t", ""), 503, "writes_stopped");
    assert_eq!(shop.pending("run"), ["t", "later"]);
    let mut expected = shop.get("/run");
    expected.as_array_mut().expect("messages").push(json!(after_ms));

    cluster.command(&["resume-writes"], 1).expect("writes resume");
    shop.wait_until_fired("run");
    assert_eq!(shop.get("/run"), expected);
}
