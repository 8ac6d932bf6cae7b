//! A server whose clock was a year ahead, and the remedy of the runbook. The simulation has the exact times.

use super::*;

const YEAR_MS: i64 = 365 * 86_400_000;
const LOG: &str = "/default/log";
const SUBSCRIPTION: &str = "/default/__ds/subscriptions/logs";

/// Leaves a stopped server that has written while its clock was a year ahead. The clock is right afterwards.
fn write_a_year_ahead(machine: &mut Machine, flags: &str) {
    let clock = WallClock::prepare(machine.folder.path(), "server");
    clock.jump(YEAR_MS);
    machine.clock = Some(clock);

    let dev = machine.dev(flags);
    let mut http = dev.connect();
    accepted(&mut http, "PUT", LOG, &[JSON], "1");
    eventually("timers", || {
        (set_timer(&mut http, "hour", &json!({ "after_ms": 3_600_000 })).status < 300).then_some(())
    });
    dev.stop();
    machine.clock = None;
}

fn set_timer(http: &mut Http, id: &str, time: &Value) -> Response {
    let mut timer = time.clone();
    timer["data"] = id.into();
    http.request("PUT", &format!("/default/__ds/timers/log?id={id}&key={id}"), &[JSON], timer.to_string())
}

fn get_json(http: &mut Http, path: &str) -> Value {
    serde_json::from_str(&accepted(http, "GET", path, &[], "").text()).expect("JSON")
}

/// A time in an hour, by the clock of the tests.
fn in_an_hour() -> String {
    let output = Command::new("date").args(["-u", "-d", "+1 hour", "+%Y-%m-%dT%H:%M:%S.000Z"]).output().expect("date");
    String::from_utf8_lossy(&output.stdout).trim().to_owned()
}

fn wait_until_reported(http: &mut Http) {
    eventually("a problem with the clocks", || {
        let health = get_json(http, "/v1/cluster");
        (health["status"] == "degraded" && health["problems"][0]["runbook"] == "grouptimeahead").then_some(())
    });
}

fn restore(machine: &Machine, from: &str, to: &str) -> Dev {
    let store = machine.folder.path().join(from).join("store");
    machine.run(&format!("ursula restore --from file://{} --to-data-dir {to}", store.display())).expect("a restore");
    machine.serve(&format!("ursula dev --data-dir {to} --store local"))
}

#[test]
#[ignore = "slow"]
fn a_server_that_was_ahead_keeps_deadlines_and_a_restore_sets_its_time_right() {
    let mut machine = Machine::new();
    write_a_year_ahead(&mut machine, "--store local");
    let dev = machine.dev("--store local");
    let mut http = dev.connect();
    wait_until_reported(&mut http);
    let at = in_an_hour();
    accepted(&mut http, "PUT", "/default/ends", &[("Stream-Expires-At", &at)], "");
    assert_eq!(set_timer(&mut http, "at", &json!({ "at": at })).status, 201);
    assert_eq!(set_timer(&mut http, "soon", &json!({ "after_ms": 300 })).status, 201);
    eventually("the timer", || (get_json(&mut http, LOG) == json!([1, "soon"])).then_some(()));
    accepted(&mut http, "HEAD", "/default/ends", &[], "");

    let settings = json!({ "type": "pull-wake", "pattern": "log", "wake_stream": "wakes" }).to_string();
    accepted(&mut http, "PUT", "/default/wakes", &[JSON], "");
    accepted(&mut http, "PUT", SUBSCRIPTION, &[JSON], &settings);
    dev.stop();
    let dev = restore(&machine, "data", "with-subscription");
    let mut http = dev.connect();
    wait_until_reported(&mut http);
    accepted(&mut http, "PUT", "/default/new", &[JSON], "2");
    assert_eq!(get_json(&mut http, &format!("/default/new?at={at}")), json!([2]), "commit times do not go back");
    accepted(&mut http, "HEAD", "/default/ends", &[], "");

    accepted(&mut http, "DELETE", SUBSCRIPTION, &[], "");
    dev.stop();
    let dev = restore(&machine, "with-subscription", "restored");
    let mut http = dev.connect();
    eventually("health", || (get_json(&mut http, "/v1/cluster")["status"] == "healthy").then_some(()));
    accepted(&mut http, "HEAD", "/default/ends", &[], "");
    assert_eq!(get_json(&mut http, &format!("{LOG}?at={at}")), json!([]), "no record is in the future");
    assert_eq!(get_json(&mut http, LOG), json!([1, "soon"]));

    let list = get_json(&mut http, "/default/__ds/timers/log");
    assert_eq!((&list["timers"][0]["due_at"], &list["ahead_ms"]), (&json!(at), &Value::Null), "{list}");
    assert!(list["timers"][1]["due_at"].as_str() < Some(&in_an_hour().replace(".000Z", ".999Z")), "{list}");
}
