//! Command lines and settings of the programs, and their error messages.

use std::net::TcpListener;
use std::path::{Path, PathBuf};
use std::process::Output;

use tempfile::TempDir;
use ursula_tests::{Process, Server, address_of, run};

/// Programs with settings: name, arguments, prefix of environment variables, and table of the keys.
const PROGRAMS: [(&str, &[&str], &str, &str); 3] = [
    ("ursula", &["dev"], "URSULA_DEV_", "[gateway]\n"),
    ("ursula-gateway", &[], "URSULA_GATEWAY_", ""),
    ("ursula-storage-node", &["--in-memory"], "URSULA_NODE_", ""),
];

fn file(folder: &TempDir, text: &str) -> PathBuf {
    let file = folder.path().join("settings.toml");
    std::fs::write(&file, text).expect("a file");
    file
}

fn with_file(program: &str, args: &[&str], file: &Path, more: &[&str]) -> Output {
    let mut all = args.to_vec();
    all.extend(["--config", file.to_str().expect("a path of text")]);
    all.extend(more);
    run(program, &all, &[])
}

fn stdout(output: &Output) -> String {
    String::from_utf8_lossy(&output.stdout).into_owned()
}

fn stderr(output: &Output) -> String {
    String::from_utf8_lossy(&output.stderr).into_owned()
}

/// Asserts that a program failed with an error in one line that contains all `words`, and did not panic.
#[track_caller]
fn assert_fails_with(output: &Output, words: &[&str]) {
    let said = stderr(output);
    assert_eq!(output.status.code(), Some(1), "{said}");
    assert!(said.lines().any(|line| words.iter().all(|word| line.contains(word))), "no {words:?} in {said}");
    assert!(!said.contains("panicked"), "{said}");
    assert_eq!(stdout(output), "");
}

#[test]
fn an_unknown_key_in_a_file_is_an_error_that_names_it() {
    let folder = TempDir::new().expect("a folder");
    for (program, args, _, table) in PROGRAMS {
        let file = file(&folder, &format!("{table}lisen = \"127.0.0.1:1\"\n"));
        let line = format!("settings.toml, line {}: ", table.lines().count() + 1);
        assert_fails_with(&with_file(program, args, &file, &["--check"]), &[&line, "lisen: there is no such key"]);
    }
}

#[test]
fn an_old_flag_is_refused_with_its_new_name() {
    for (args, new) in [
        (&["stream", "export", "--before", "7d"][..], "--until"),
        (&["stream", "state", "a", "--preview=count"], "--fold"),
        (&["stream", "state", "a", "--preview"], "--fold"),
    ] {
        let output = run("ursula", args, &[]);

        assert_eq!(output.status.code(), Some(2));
        assert!(stderr(&output).contains(&format!("it was renamed to {new}")), "{}", stderr(&output));
    }
}

#[test]
fn an_unknown_variable_is_an_error_that_names_it() {
    for (program, args, prefix, _) in PROGRAMS {
        let mut all = args.to_vec();
        all.push("--check");
        let output = run(program, &all, &[(&format!("{prefix}LISEN"), "127.0.0.1:1")]);
        assert_fails_with(&output, &["lisen"]);
    }
}

#[test]
fn a_wrong_value_is_an_error_that_names_its_key() {
    let folder = TempDir::new().expect("a folder");
    for (program, args, _, table) in PROGRAMS {
        let file = file(&folder, &format!("{table}operations_listen = \"nowhere\"\n"));
        assert_fails_with(&with_file(program, args, &file, &["--check"]), &["operations_listen"]);
    }
    let file = file(&folder, "op_timeout_ms = 0\n");
    assert_fails_with(&with_file("ursula-gateway", &[], &file, &["--check"]), &["op_timeout_ms must be"]);
    assert_fails_with(&run("ursula-storage-node", &["--hot-bytes", "1", "--check"], &[]), &["hot_bytes must be"]);
    assert_fails_with(&run("ursula", &["dev", "--hot-bytes", "1", "--check"], &[]), &["hot_bytes must be"]);
}

#[test]
fn a_file_that_is_not_there_is_an_error_that_names_it() {
    for (program, args, _, _) in PROGRAMS {
        let output = with_file(program, args, Path::new("no-such-file.toml"), &["--check"]);
        assert_fails_with(&output, &["no-such-file.toml"]);
    }
}

#[test]
fn check_accepts_the_defaults_and_starts_nothing() {
    for (program, args, _, _) in PROGRAMS {
        let mut all = args.to_vec();
        all.push("--check");
        let output = run(program, &all, &[]);
        assert!(output.status.success(), "{}", stderr(&output));
        assert_eq!((stdout(&output), stderr(&output)), (String::new(), String::new()));
    }
}

#[test]
fn printed_settings_are_a_file_with_the_same_settings() {
    let folder = TempDir::new().expect("a folder");
    for (program, args, prefix, table) in PROGRAMS {
        let address = if program == "ursula" { "--node-operations-listen" } else { "--operations-listen" };
        let mut all = args.to_vec();
        all.extend(["--print-config", address, "127.0.0.1:1234"]);
        let printed = run(program, &all, &[]);
        assert!(printed.status.success(), "{}", stderr(&printed));
        let text = stdout(&printed);
        assert!(text.contains("127.0.0.1:1234"), "{text}");
        let again = with_file(program, args, &file(&folder, &text), &["--print-config"]);
        assert!(again.status.success(), "{}", stderr(&again));
        assert_eq!(stdout(&again), text);
        // A flag overrides a variable, and a variable overrides a file.
        let key = format!("{prefix}{}", if table.is_empty() { "LISTEN" } else { "GATEWAY" });
        let value = if table.is_empty() { "127.0.0.1:5678" } else { "{listen=\"127.0.0.1:5678\"}" };
        let file = file(&folder, &format!("{table}listen = \"127.0.0.1:9\"\n"));
        let mut all = args.to_vec();
        all.extend(["--config", file.to_str().expect("a path of text"), "--print-config"]);
        let by_variable = stdout(&run(program, &all, &[(&key, value)]));
        assert!(by_variable.contains("listen = \"127.0.0.1:5678\""), "{by_variable}");
        all.extend(["--listen", "127.0.0.1:4321"]);
        let by_flag = stdout(&run(program, &all, &[(&key, value)]));
        assert!(by_flag.contains("listen = \"127.0.0.1:4321\""), "{by_flag}");
    }
}

#[test]
fn printed_settings_have_the_cores_that_a_server_would_use() {
    let cores = |args: &[&str]| {
        let printed = stdout(&run("ursula", &[args, &["--print-config"]].concat(), &[]));
        printed.lines().find_map(|line| line.strip_prefix("cores = ")).map(str::to_owned)
    };

    assert!(cores(&["dev"]).is_some());
    assert_eq!(cores(&["storage-node", "--data-dir", "data", "--groups", "2"]).as_deref(), Some("1"));
}

#[test]
fn a_process_with_a_directory_offloads_there_by_default() {
    let store = |args: &[&str], env: &[(&str, &str)]| {
        let printed = run("ursula", &[&["dev", "--print-config"], args].concat(), env);
        assert!(printed.status.success(), "{}", stderr(&printed));
        let text = stdout(&printed);
        text.lines().find_map(|line| line.strip_prefix("store = ")).map(|value| value.trim_matches('"').to_owned())
    };
    let dir = ["--data-dir", "/data"];
    assert_eq!(store(&[], &[]), None);
    assert_eq!(store(&dir, &[]).as_deref(), Some("local"));
    assert_eq!(store(&[&dir[..], &["--store", "none"]].concat(), &[]).as_deref(), Some("none"));
    assert_eq!(store(&[&dir[..], &["--store", "file:///objects"]].concat(), &[]).as_deref(), Some("file:///objects"));
    assert_eq!(store(&dir, &[("URSULA_DEV_NODE", "{store=\"s3://bucket\"}")]).as_deref(), Some("s3://bucket"));
}

#[test]
fn reports_the_address_of_a_port_in_use() {
    let taken = TcpListener::bind("127.0.0.1:0").expect("a port");
    let address = taken.local_addr().expect("its address").to_string();
    let free = "127.0.0.1:0";
    for (setting, flags) in [
        ("listen`", ["--listen", &address, "--operations-listen", free]),
        ("listen`", ["--listen", free, "--operations-listen", &address]),
    ] {
        let words = ["cannot listen on", &address, "in use", setting];
        for (program, args, _, _) in PROGRAMS {
            let mut all = args.to_vec();
            all.extend(flags);
            if program == "ursula" {
                all.extend(["--node-operations-listen", free]);
            }
            assert_fails_with(&run(program, &all, &[]), &words);
        }
    }
    let folder = TempDir::new().expect("a folder");
    let dir = folder.path().to_str().expect("a path of text");
    let output = run("ursula", &["cluster", "local", "--dir", dir, "--listen", &address], &[]);
    assert_fails_with(&output, &["cannot listen on", &address, "in use", "--listen"]);
}

#[test]
fn rejects_malformed_node_addresses() {
    for (wrong, right) in [
        ("http://10.0.0.1:4438/", "10.0.0.1:4438"),
        ("1=node-1:4500", "node-1:4500"),
        ("node-1", "node-1:4438"),
        ("::1:4438", "127.0.0.1:4438"),
        ("not an address", "127.0.0.1:4438"),
    ] {
        let output = run("ursula-gateway", &["--check", "--node", wrong], &[]);
        assert_fails_with(&output, &["nodes", wrong, "is not HOST:PORT", &format!("such as {right}")]);
    }
    for right in ["node_1.internal:4438", "[::1]:4438"] {
        assert!(run("ursula-gateway", &["--check", "--node", right], &[]).status.success(), "{right}");
    }
}

#[test]
fn a_gateway_without_a_storage_node_says_why() {
    let http = Server::dev();
    let operations = address_of(&http.gateway_metrics_url).0;
    let args = [
        "--listen",
        "127.0.0.1:0",
        "--operations-listen",
        "127.0.0.1:0",
        "--node",
        "127.0.0.1:1",
        "--node",
        operations,
    ];
    let line = Process::start("ursula-gateway", &args, &[]).line_with("no storage node can be reached");
    assert!(line.contains("127.0.0.1:1 (Connection refused") && line.contains("HTTP listener"), "{line}");
}

#[test]
fn prints_help_and_version() {
    for (program, _, _, _) in PROGRAMS {
        for flag in ["--help", "--version"] {
            let output = run(program, &[flag], &[]);
            assert!(output.status.success());
            assert!(stdout(&output).contains("ursula"), "{}", stdout(&output));
        }
    }
}

#[test]
fn reports_an_unknown_flag() {
    for (program, args, _, _) in PROGRAMS {
        let mut all = args.to_vec();
        all.push("--lisen");
        let output = run(program, &all, &[]);
        assert_eq!(output.status.code(), Some(2));
        assert!(stderr(&output).contains("--lisen"), "{}", stderr(&output));
    }
}

#[test]
fn logs_as_text_or_json() {
    let listen = ["--listen", "--operations-listen", "--node-operations-listen"];
    for (program, args, _, _) in PROGRAMS {
        let listen = if program == "ursula" { &listen[..] } else { &listen[..2] };
        let listen = listen.iter().flat_map(|flag| [*flag, "127.0.0.1:0"]);
        let mut args: Vec<&str> = args.iter().copied().chain(listen).collect();
        // Colours would be allowed, but the output is not a terminal.
        let for_people = Process::start(program, &args, &[("NO_COLOR", "")]).line_with(" INFO ");
        assert!(!for_people.contains('\x1b'), "{for_people}");
        args.extend(["--log-format", "json"]);
        let line = Process::start(program, &args, &[]).line_with("INFO");
        let object: serde_json::Value = serde_json::from_str(&line).expect("an object");
        assert!(["timestamp", "target", "message"].iter().all(|key| object[key].is_string()), "{line}");
    }
}
