//! Restores of servers and clusters keep timers and their keys. Copies of single streams say that they do not.

use super::*;

/// Each is the name of a stream, and the id, the key and the data of its timer.
const TIMERS: [(&str, &str, u64); 6] = [
    ("fired", "after_ms", 0),
    ("cancelled", "after_ms", 3_600_000),
    ("late", "after_ms", 3_600_000),
    ("quiet", "idle_ms", 600_000),
    // These two are pending in the backup, unless the machine stalls. They fire once in any case.
    ("soon", "after_ms", 3000),
    ("dead", "idle_ms", 3000),
];

fn set(http: &mut Http, (name, time, ms): (&str, &str, u64)) -> u16 {
    let body = json!({ time: ms, "data": name }).to_string();
    http.request("PUT", &format!("/default/__ds/timers/{name}?id={name}&key={name}"), &[JSON], body).status
}

fn pending(http: &mut Http, name: &str) -> Value {
    let response = accepted(http, "GET", &format!("/default/__ds/timers/{name}"), &[], "");
    serde_json::from_str::<Value>(&response.text()).expect("JSON")["timers"].take()
}

fn wait_until_fired(http: &mut Http, name: &str) {
    eventually(name, || (pending(http, name) == json!([])).then_some(()));
}

/// The timers that stay pending, as they were before the restore.
struct Before {
    late: Value,
    quiet: Value,
}

fn set_timers(http: &mut Http) -> Before {
    for timer in TIMERS {
        accepted(http, "PUT", &format!("/default/{}", timer.0), &[TEXT], "");
        eventually("a feature level", || (set(http, timer) == 201).then_some(()));
    }
    accepted(http, "DELETE", "/default/__ds/timers/cancelled?id=cancelled", &[], "");
    wait_until_fired(http, "fired");
    Before { late: pending(http, "late"), quiet: pending(http, "quiet") }
}

fn assert_kept(http: &mut Http, before: &Before) {
    assert_eq!(pending(http, "late"), before.late);
    let quiet = pending(http, "quiet");
    assert!(quiet[0]["due_at"].as_str() > before.quiet[0]["due_at"].as_str(), "idle time restarts: {quiet}");
    for timer in TIMERS {
        assert_eq!(set(http, timer), 200, "the key of {timer:?} is known");
    }
    assert_eq!(pending(http, "cancelled"), json!([]));
    for name in ["fired", "soon", "dead"] {
        wait_until_fired(http, name);
        assert_eq!(read(http, &format!("/default/{name}")), name);
    }
}

fn cluster_at_level_4(machine: &Machine) -> Cluster {
    let mut options = options(&machine.s3, "lower", 1, "1", "1000");
    options.node_flags.extend(["--feature-level-max", "4"].map(str::to_owned));
    Cluster::start(Options { gateways: 1, ..options })
}

#[test]
#[ignore = "slow"]
#[cfg_attr(not(feature = "s3"), ignore = "needs programs with the feature s3")]
fn a_restored_cluster_fires_each_timer_once() {
    let s3 = S3::start();
    let old = start_lazy(&s3, 1, "2");
    let before = set_timers(&mut connect(&old, 0));
    old.command(&["stop-writes"], 1).expect("the store has everything");
    drop(old);

    let new = start(&s3, NEW, 3, "3");
    // A repeated restore must not bring back the timers that have fired.
    for _ in 0..2 {
        let (restored, report) = command(&s3, &["restore"], &target(&s3, &new, &[]));
        assert!(restored, "{report}");
        assert_kept(&mut connect(&new, 0), &before);
    }
}

#[test]
#[ignore = "slow"]
fn a_restored_server_fires_each_timer_once_and_a_copy_gets_none() {
    let machine = Machine::new();
    let store = |dir: &str| format!("file://{}/{dir}/store", machine.folder.path().display());
    let mut dev = machine.dev("--store local");
    let before = set_timers(&mut dev.connect());
    for (from, to, flags) in [("data", "second", ""), ("second", "third", "--without-damaged")] {
        dev.stop();
        machine.run(&format!("ursula restore --from {} --to-data-dir {to} {flags}", store(from))).expect("a restore");
        dev = machine.serve(&format!("ursula dev --data-dir {to} --store local"));
        assert_kept(&mut dev.connect(), &before);
    }

    let line = format!("ursula stream restore late copy --from {} --url {}", store("third"), dev.url);
    let said = machine.run(&line).expect("a copy");
    assert!(said.contains("late has 1 pending timer, but copies get none"), "{said}");
    assert_eq!(pending(&mut dev.connect(), "copy"), json!([]));
}

#[test]
#[ignore = "slow"]
#[cfg_attr(not(feature = "s3"), ignore = "needs programs with the feature s3")]
fn a_killed_server_moves_with_its_timers_but_not_to_a_lower_feature_level() {
    let machine = Machine::new();
    let lower = cluster_at_level_4(&machine);
    let dev = machine.dev("--store local");
    let before = set_timers(&mut dev.connect());
    // Only the log has the timers.
    dev.process.kill();
    let refusal = "need feature level 5, and nothing was restored";
    machine.assert_refused(&the_move().replace("/main", "/lower"), &lower, refusal);

    let cluster = machine.cluster(1);
    machine.restore(&the_move(), &cluster).expect("a move");
    machine.assert_refused(&machine.restore_of_store().replace("/main", "/lower"), &lower, refusal);
    assert_eq!(connect(&lower, 0).request("PUT", "/default/late", &[TEXT], "").status, 201, "no import has begun");
    assert_kept(&mut connect(&cluster, 0), &before);
}
