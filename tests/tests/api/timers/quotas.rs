//! Timers and the quotas of their bucket.

use super::*;

#[test]
fn data_counts_as_stored_from_the_start_and_only_once() {
    let server = Server::dev();
    let mut shop = Shop::create(server.connect());
    shop.must("PATCH", "", &[("Bucket-Max-Bytes", "10")], "");
    shop.must("PUT", "/log", &[TEXT], "");
    let later = |bytes| json!({ "after_ms": HOUR_MS, "data": "x".repeat(bytes) });
    assert_refused(&shop.try_set("log?id=a", &later(11)), 429, "quota_exceeded");
    shop.set("log?id=a", &later(6));
    shop.set("log?id=b", &later(4));
    assert_refused(&shop.request("POST", "/log", &[TEXT], "x"), 429, "quota_exceeded");

    shop.set("log?id=a", &json!({ "after_ms": 0, "data": "fired;" }));
    shop.wait_until_fired("log?id=a");
    assert_refused(&shop.request("POST", "/log", &[TEXT], "x"), 429, "quota_exceeded");
    assert_eq!(shop.ask("DELETE", "log?id=b", "").status, 204);
    eventually("room", || (shop.request("POST", "/log", &[TEXT], "rest").status == 204).then_some(()));
    assert_refused(&shop.request("POST", "/log", &[TEXT], "x"), 429, "quota_exceeded");
    assert_eq!(shop.must("GET", "/log", &[], "").text(), "fired;rest");
}

#[test]
fn renewals_have_a_quota_of_requests_of_their_own() {
    let server = Server::dev();
    let mut shop = Shop::create(server.connect());
    let timer = json!({ "idle_ms": HOUR_MS });
    shop.set("run?id=alive", &timer);
    shop.must("PATCH", "", &[("Bucket-Max-Requests-Per-Second", "1")], "");
    eventually("a refusal", || shop.try_set("run?id=alive", &timer).has_code("quota_exceeded").then_some(()));
    assert_eq!(shop.ask("POST", "run?id=alive", "").status, 204);
    eventually("a refusal", || shop.ask("POST", "run?id=alive", "").has_code("quota_exceeded").then_some(()));
}
