//! Folds that are WASM modules: they are stored in the bucket, and harm nobody but their own streams.

use serde_json::json;
use ursula_tests::{Server, eventually};

use super::{FOLDS, JSON, add, push, state, value};

/// Adds the digits of a stream, and does what a test puts into it when it sees a nine.
const ADDER: &str = include_str!("../../../gateway/folds/src/module/adder.wat");

fn adder(at_nine: &str) -> Vec<u8> {
    let text = ADDER.replacen("(nop)", at_nine, 1);
    assert!(at_nine == "(nop)" || text != ADDER, "the module has a place for the harm");
    wat::parse_str(text).unwrap_or_else(|error| panic!("{at_nine}: {error}"))
}

#[test]
fn every_gateway_finds_a_pushed_module() {
    let server = Server::tiers();
    let mut http = server.connect();
    let pushed = push(&server, "adder", "", adder("(nop)"));
    let version = value(&pushed)["version"].as_str().expect("a version").to_owned();
    assert!(version.starts_with("sha256:"), "{version}");
    assert_eq!(push(&server, "adder", "", adder("(nop)")).status, 200);
    add(&mut http, "PUT", "/v1/stream/a", &json!([12, 3]));
    for server in [&server, &server.another_gateway()] {
        let read = state(server, "/v1/stream/a/state");
        assert_eq!((&*read.text(), read.header("stream-fold-version")), ("0006", Some(&*version)));
        assert_eq!(read.header("content-type"), Some("text/plain"));
    }
    // Modules are no streams of clients.
    assert_eq!(value(&state(&server, "/default?list"))["streams"], json!([{ "name": "a" }]));
}

#[test]
fn harmful_modules_stop_without_effect_on_others() {
    let harms = [
        ("loops", "(loop $forever (br $forever))", "out_of_fuel"),
        ("recurses", "(call $again)", "trap"),
        ("stops", "unreachable", "trap"),
        ("reads-beyond", "(drop (i32.load (i32.const -4)))", "trap"),
        ("divides", "(drop (i32.div_u (i32.const 1) (i32.const 0)))", "trap"),
        (
            "grows",
            "(loop $m (br_if $m (i32.ne (memory.grow (i32.const 1)) (i32.const -1)))) unreachable",
            "out_of_memory",
        ),
        ("refuses", "(return (i32.const 1))", "invalid_event"),
    ];
    let server = Server::dev();
    let mut http = server.connect();
    push(&server, "good", "", "count");
    add(&mut http, "PUT", "/v1/stream/good", &json!([0]));
    for (name, harm, _) in harms {
        push(&server, name, &format!("{name}/"), adder(harm));
        add(&mut http, "PUT", &format!("/v1/stream/{name}/1"), &json!([1, 2]));
        add(&mut http, "POST", &format!("/v1/stream/{name}/1"), &json!([3, 9, 4]));
    }
    std::thread::scope(|scope| {
        let harmed: Vec<_> = harms
            .into_iter()
            .map(|(name, _, code)| {
                let server = &server;
                scope.spawn(move || {
                    // A module that uses all of its time is interrupted, too. Until then, the request may be asked to come back.
                    let read = eventually("a state", || {
                        let read = server.request("GET", &format!("/v1/stream/{name}/1/state"), &[], "");
                        (!read.has_code("state_pending")).then_some(read)
                    });
                    assert_eq!(read.status, 200, "{name}: {}", read.text());
                    let problem = read.header("stream-fold-error").expect("a reason").to_owned();
                    assert!(problem.starts_with(code) || problem.starts_with("out_of_time"), "{name}: {problem}");
                    assert_eq!(read.text(), "0006", "{name}: the state before the nine");
                    assert_eq!(read.header("stream-up-to-date"), None, "{name}");
                })
            })
            .collect();
        for count in 2..100 {
            assert_eq!(http.request("POST", "/v1/stream/good", &[JSON], "[0]").status, 204);
            if count % 20 == 0 {
                assert_eq!(value(&state(&server, "/v1/stream/good/state")), json!(count));
            }
        }
        harmed.into_iter().for_each(|reader| reader.join().expect("no failure"));
    });
    let failures = server.gateway_metrics().value("ursula_gateway_fold_failures_total");
    assert!(failures >= harms.len() as f64, "{failures}");
}

#[test]
fn the_streams_of_a_slow_module_do_not_queue_before_other_folds() {
    const STREAMS: usize = 300;
    let server = Server::dev();
    let mut http = server.connect();
    push(&server, "good", "", "count");
    push(&server, "slow", "slow/", adder("(loop $forever (br $forever))"));
    add(&mut http, "PUT", "/v1/stream/good", &json!([0]));
    (0..STREAMS).for_each(|number| _ = add(&mut http, "PUT", &format!("/v1/stream/slow/{number}"), &json!([9])));
    let ask = |number| {
        let mut http = server.connect();
        http.send_request("GET", &format!("/v1/stream/slow/{number}/state"), &[], "");
        http
    };
    let _waiting: Vec<_> = (0..STREAMS).map(ask).collect();
    let queued = || server.gateway_metrics().value("ursula_gateway_fold_computations") as usize;
    eventually("a long queue", || (queued() > STREAMS * 3 / 4).then_some(()));
    let read = eventually("a state", || {
        Some(http.request("GET", "/v1/stream/good/state", &[], "")).filter(|read| read.status == 200)
    });
    assert_eq!(value(&read), json!(1));
    assert!(queued() > STREAMS / 4, "the other fold did not wait for the queue");
}

#[test]
fn a_module_can_be_removed_while_it_is_in_use() {
    let server = Server::tiers();
    let mut http = server.connect();
    push(&server, "adder", "", adder("(nop)"));
    add(&mut http, "PUT", "/v1/stream/a", &json!([1]));
    add(&mut http, "PUT", "/v1/stream/b", &json!([2]));
    // The other gateway knows the fold, but does not need its module yet.
    let other = server.another_gateway();
    assert_eq!(other.request("GET", "/v1/stream/missing/state", &[], "").status, 404);
    assert_eq!(state(&server, "/v1/stream/a/state").text(), "0001");
    assert_eq!(server.request("DELETE", &format!("{FOLDS}/adder"), &[], "").status, 204);
    assert!(server.request("GET", "/default/__ds/state/a", &[], "").has_code("state_not_found"));
    eventually("the other gateway to notice", || {
        let read = other.request("GET", "/default/__ds/state/b", &[], "");
        let is_gone = read.has_code("state_not_found");
        assert!(is_gone || read.has_code("fold_failed") || read.text() == "0002", "{}", read.text());
        is_gone.then_some(())
    });
    add(&mut http, "POST", "/v1/stream/a", &json!([1]));
    push(&server, "adder", "", adder("(nop)"));
    assert_eq!(state(&server, "/v1/stream/a/state").text(), "0002");
}
