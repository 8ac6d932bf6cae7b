//! The commands for timers, and timers in exports.

use super::*;

fn words(line: &str) -> Vec<&str> {
    line.split_whitespace().collect()
}

fn server_with_run() -> Server {
    let server = Server::dev();
    // The attributes wait for the feature level.
    done(&server.base_url, &words(r#"create run/1 --content-type application/json --attributes {"a":1}"#));
    server
}

#[test]
fn sets_lists_and_cancels() {
    let server = server_with_run();
    let run = |line: &str| done(&server.base_url, &words(line));
    run(r#"set-timer run/1 late --at 2090-01-31T13:00:00+01:00 --data 0.10 --attributes {"a":null} --while {"a":1}"#);
    run("set-timer run/1 quiet --idle 1h30m --close");
    let listed = run("timers run/1 --output json");
    assert_eq!(json(listed.lines().next().expect("a timer"))["idle_ms"], 5_400_000);
    assert_eq!(json(&run("ls --long --output json"))["timers"], 2);
    run("cancel-timer run/1 quiet");
    let line = r#"2090-01-31T12:00:00.000Z  late  {"data":0.10,"attributes":{"a":null},"while":{"a":1}}"#;
    assert_eq!(run("timers run/1").trim_end(), line);
    for _ in 0..2 {
        run("set-timer run/1 end --after 5ms --text bye --close --key k");
        assert_eq!(run("tail run/1 --offset -1"), "\"bye\"\n");
    }
}

#[test]
fn refuses_ambiguous_times_and_invalid_data() {
    let server = server_with_run();
    for (flags, code, why) in [
        ("--after 30", 2, "with a unit"),
        ("--idle 1h30", 2, "with a unit"),
        ("--after -5s", 2, "with a unit"),
        ("--at 2090-01-31T12:00:00", 2, "with a zone"),
        ("--at 14:32", 2, "with a zone"),
        ("--at 1900000000", 2, "with a zone"),
        ("", 2, "--after"),
        ("--after 1s --idle 1s", 2, "cannot be used with"),
        ("--after 1s --data hello", 2, "--text"),
        ("--idle 5ms", 1, "invalid_timer"),
        ("--after 99999999999999999d", 1, "invalid_timer"),
    ] {
        fails(&server.base_url, &words(&format!("set-timer run/1 t --close {flags}")), code, &[why]);
    }
    assert_eq!(done(&server.base_url, &words("timers run/1")), "");
}

#[test]
fn an_export_names_timers_and_an_import_says_that_it_sets_none() {
    let server = server_with_run();
    let run = |line: &str| done(&server.base_url, &words(line));
    run("create run/2");
    run("set-timer run/1 a --after 1d --data null");
    run("set-timer run/1 b --after 2d --close");
    let export = run("export --prefix run/");
    let lines: Vec<Value> = export.lines().map(json).collect();
    assert_eq!(lines[0]["version"], 2);
    assert_eq!(
        lines[1]["timers"],
        json(&server.request("GET", "/default/__ds/timers/run/1", &[], "").text())["timers"]
    );
    assert_eq!(lines[2].get("timers"), None);

    let mut import = Shell::start(&server.base_url, &words("import --as copy/ --output json"));
    import.type_in(export.as_bytes());
    let (code, out, err) = import.end();
    assert_eq!((code, &json(&out)["timers_not_set"]), (0, &2.into()), "{err}");
    assert!(err.contains("2 pending timers, but copies get none"), "{err}");
    assert_eq!(run("timers copy/1"), "");
}
