//! Folds that are WASM modules: they are stored in the bucket, and harm nobody but their own streams.

use serde_json::json;
use ursula_tests::{Server, eventually};

use super::{FOLDS, JSON, add, push, state, value};

/// Adds the digits of a stream, and does what a test puts into it when it sees a nine.
const ADDER: &str = include_str!("../../../../gateway/folds/src/module/adder.wat");

fn adder(at_nine: &str) -> Vec<u8> {
    let text = ADDER.replacen("(nop)", at_nine, 1);
    assert!(at_nine == "(nop)" || text != ADDER, "the module has a place for the harm");
    wat::parse_str(text).unwrap_or_else(|error| panic!("{at_nine}: {error}"))
}

/// A server with one thread for folds, whose calls have any time and fuel.
fn patient_server() -> Server {
    let settings = "[gateway]\nfold_threads = 1\nfold_time_ms_max = 3600000\nfold_fuel_max = 1000000000000000\n";
    Server::dev_with_settings(settings)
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
#[ignore = "slow"]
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
                        let read = server.request("GET", &format!("/v1/stream/{name}/1/state?partial=true"), &[], "");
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

#[test]
fn buckets_take_turns_with_endless_calls_and_long_streams() {
    let server = patient_server();
    let put = |path: &str, body: &[u8]| assert_eq!(server.request("PUT", path, &[JSON], body).status, 201, "{path}");
    let fill = |bucket: &str, fold: &[u8], events: &str| {
        put(&format!("/{bucket}"), b"");
        put(&format!("/{bucket}/__ds/folds/all?prefix="), fold);
        put(&format!("/{bucket}/events"), events.as_bytes());
    };
    let count_down = "(loop $on (br_if $on (local.tee $digit (i32.sub (local.get $digit) (i32.const 1)))))";
    let slow = adder(&format!("(local.set $digit (i32.const 20000000)) {count_down}"));
    // A call for each event. With the endless call, these are more computations than may have an instance.
    let long = json!(vec![format!("9{}", "x".repeat(33_000)); 200]).to_string();
    let busy = ["endless", "long-1", "long-2", "long-3"];
    fill(busy[0], &adder("(loop $forever (br $forever))"), "[9]");
    busy[1..].iter().for_each(|bucket| fill(bucket, &slow, &long));
    fill("quick", &adder("(nop)"), "[1,2]");
    let _waiting = busy.map(|bucket| {
        let mut http = server.connect();
        http.send_request("GET", &format!("/{bucket}/events/state"), &[], "");
        http
    });
    let computations = || server.gateway_metrics().value("ursula_gateway_fold_computations") as usize;
    eventually("all busy buckets", || (computations() == busy.len()).then_some(()));
    let read = eventually("a state", || {
        Some(server.request("GET", "/quick/events/state", &[], "")).filter(|read| !read.has_code("state_pending"))
    });
    assert_eq!(read.text(), "0003");
    assert!(computations() >= busy.len(), "it has waited for the end of no other stream");
}

#[test]
#[ignore = "slow"]
fn states_are_the_same_in_slices() {
    let server = patient_server();
    let mut http = server.connect();
    let count_down = "(loop $on (br_if $on (local.tee $digit (i32.sub (local.get $digit) (i32.const 1)))))";
    let events = json!((0..24).map(|number| format!("9{}{}", number % 4, "x".repeat(33_000))).collect::<Vec<_>>());
    // Each bucket has an instance, so none is free, and slices end within the only record.
    let buckets = ["first", "second", "third"].map(|bucket| {
        let slow = adder(&format!("(local.set $digit (i32.const 1000000)) {count_down}"));
        assert_eq!(http.request("PUT", &format!("/{bucket}"), &[], "").status, 201);
        assert_eq!(http.request("PUT", &format!("/{bucket}/__ds/folds/all?prefix="), &[], slow).status, 201);
        add(&mut http, "PUT", &format!("/{bucket}/events"), &events);
        format!("/{bucket}/events/state")
    });
    std::thread::scope(|scope| {
        for path in &buckets {
            scope.spawn(|| {
                let ask = || Some(server.request("GET", path, &[], "")).filter(|read| !read.has_code("state_pending"));
                let read = eventually("a state", ask);
                assert_eq!((&*read.text(), read.header("stream-fold-error")), ("0252", None));
            });
        }
    });
}

#[test]
#[ignore = "slow"]
fn large_programs_leave_the_cache_with_their_instances() {
    const PROGRAMS: usize = 8;
    let server = Server::dev();
    let mut http = server.connect();
    for number in 0..PROGRAMS {
        // A state of 20,000 bytes keeps its instance, and the estimate of the program is 60 MB.
        let module = ADDER.replace("0x10_0000_0004", "0x10_0000_4e20");
        let large = format!(
            "(func {} {} unreachable)",
            format!("i32.const {number} ").repeat(2000),
            "block end ".repeat(29_000)
        );
        let module = module.replace("(func $again", &format!("{large} (func $again"));
        push(&server, &format!("large-{number}"), &format!("{number}/"), wat::parse_str(module).expect("a module"));
        add(&mut http, "PUT", &format!("/v1/stream/{number}/a"), &json!([1]));
        assert_eq!(state(&server, &format!("/v1/stream/{number}/a/state")).body.len(), 20_000);
    }
    let mib = |name: &str| server.gateway_metrics().value(&format!("ursula_gateway_fold_{name}_bytes")) / 1_048_576.0;
    assert!((128.0..=256.0).contains(&mib("program")), "{}", mib("program"));
    // An instance has 128 KiB of memory and its state.
    assert!((0.125..1.0).contains(&mib("instance")), "{}", mib("instance"));
}
