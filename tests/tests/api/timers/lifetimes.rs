//! Timers and the life of their stream: forks, deletion and expiry.

use super::*;

#[test]
fn forks_and_undeleted_or_recreated_streams_have_no_timers() {
    let server = Server::dev();
    let mut shop = Shop::create(server.connect());
    shop.must("PATCH", "", &[("Bucket-Keep-Deleted", "3600")], "");
    let timer = json!({ "after_ms": HOUR_MS, "data": 1 });
    for (method, way_back) in [("POST", "/__ds/undelete/run"), ("PUT", "/run")] {
        shop.set(&format!("run?id=t&key={method}"), &timer);
        shop.must("DELETE", "/run", &[], "");
        assert_refused(&shop.ask("GET", "run", ""), 404, "stream_not_found");
        shop.must(method, way_back, &[JSON], "");
        assert!(shop.pending("run").is_empty(), "{way_back}");
    }
    // Neither a new stream nor a fork knows the key.
    shop.set("run?id=t&key=PUT", &timer);
    shop.must("PUT", "/fork", &[("Stream-Forked-From", "/shop/run")], "");
    assert!(shop.pending("fork").is_empty());
    shop.set("fork?id=t&key=PUT", &json!({ "after_ms": 0, "data": 2 }));
    shop.wait_until_fired("fork");
    assert_eq!(shop.get("/fork"), json!([2]));
    assert_eq!(shop.pending("run"), ["t"]);
}

#[test]
#[ignore = "slow"]
fn a_time_to_live_waits_for_the_last_timer() {
    let server = Server::dev();
    let mut shop = Shop::create(server.connect());
    let mortal = [JSON, ("Stream-TTL", "1")];
    // On a slow machine the stream can expire between the two requests.
    eventually("a timer", || {
        shop.must("PUT", "/sleeper", &mortal, "");
        (shop.try_set("sleeper?id=t", &json!({ "after_ms": HOUR_MS })).status == 201).then_some(())
    });
    shop.must("PUT", "/younger", &[JSON, ("Stream-TTL", "2")], "");
    eventually("an expiry", || (shop.request("HEAD", "/younger", &[], "").status == 404).then_some(()));
    assert_eq!(shop.pending("sleeper"), ["t"]);
    shop.set("sleeper?id=t", &json!({ "after_ms": 0 }));
    eventually("an expiry", || (shop.request("HEAD", "/sleeper", &[], "").status == 404).then_some(()));
}
