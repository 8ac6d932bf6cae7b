//! Settings as people write them: units, the home directory, and the files that `--check` reads.

mod risks;

use std::fs;
use std::process::{Command, Output};

use tempfile::TempDir;
use ursula_tests::{Server, program};

/// Runs `ursula` in a folder, whose subfolder `ada` is the home directory.
fn ursula(folder: &TempDir, arguments: &str, variables: &[(&str, &str)]) -> Output {
    let mut command = Command::new(program("ursula"));
    command.args(arguments.split(' ')).current_dir(folder.path());
    command.env("HOME", folder.path().join("ada")).envs(variables.iter().copied());
    command.output().expect("the program runs")
}

fn folder_with_settings(settings: &str) -> TempDir {
    let folder = TempDir::new().expect("a directory");
    fs::write(folder.path().join("ursula.toml"), settings).expect("a file");
    folder
}

fn assert_prints(output: &Output, lines: &[&str]) {
    let printed = String::from_utf8_lossy(&output.stdout);
    for line in lines {
        assert!(printed.lines().any(|printed| printed == *line), "{line} is missing in {output:?}");
    }
}

fn assert_says(output: &Output, code: i32, words: &str) {
    assert_eq!(output.status.code(), Some(code), "{output:?}");
    assert!(String::from_utf8_lossy(&output.stderr).contains(words), "{words} is missing in {output:?}");
}

#[test]
fn every_source_takes_units_and_localhost() {
    let folder = folder_with_settings("op_timeout_ms = \"1m30s\"\nlisten = \"localhost:5000\"\nscan_timeout_ms = 250");
    let arguments =
        "gateway --config ursula.toml --long-poll-timeout-ms 5s --operations-listen localhost:5001 --print-config";

    let gateway = ursula(&folder, arguments, &[("URSULA_GATEWAY_PAGE_BYTES_MAX", "256MiB")]);
    assert_prints(&gateway, &["op_timeout_ms = 90000", "scan_timeout_ms = 250", "long_poll_timeout_ms = 5000"]);
    assert_prints(&gateway, &["listen = \"127.0.0.1:5000\"", "operations_listen = \"127.0.0.1:5001\""]);
    assert_prints(&gateway, &["page_bytes_max = 268435456"]);

    for command in ["dev", "storage-node"] {
        let output = ursula(&folder, &format!("{command} --hot-bytes 64MiB --print-config"), &[]);
        assert_prints(&output, &["hot_bytes = 67108864"]);
    }
}

#[test]
fn a_wrong_unit_or_key_gets_advice() {
    let folder = folder_with_settings("[node]\nhot_bytes = \"256MB\"");
    let sizes = "B, KiB, MiB, GiB or TiB";

    assert_says(&ursula(&folder, "dev --config ursula.toml --check", &[]), 1, sizes);
    assert_says(&ursula(&folder, "dev --hot-bytes 256M --check", &[]), 2, sizes);
    assert_says(&ursula(&folder, "gateway --op-timeout-ms 1M --check", &[]), 2, "ms, s, m, h or d");

    let mistyped = ursula(&folder, "gateway --check", &[("URSULA_GATEWAY_OP_TIMEOUT", "10s")]);
    assert_says(&mistyped, 1, "did you mean op_timeout_ms?");
}

#[test]
fn a_tilde_is_the_home_directory_unless_an_earlier_version_has_stored_data_under_it() {
    let folder = folder_with_settings("[node]\ndata_dir = \"~/data\"");
    let print = || ursula(&folder, "dev --config ursula.toml --print-config", &[]);
    assert_prints(&print(), &[&format!("data_dir = \"{}/ada/data\"", folder.path().display())]);

    fs::create_dir_all(folder.path().join("~/data")).expect("a directory");
    assert_prints(&print(), &["data_dir = \"./~/data\""]);
    assert_says(&print(), 0, "move it to the home directory");

    assert_says(&ursula(&folder, "dev --data-dir $HOME/data", &[]), 1, "is not expanded as in a shell");
    assert!(!folder.path().join("$HOME").exists());
}

#[test]
fn a_single_server_applies_the_variables_of_both_tiers() {
    let folder = folder_with_settings("[node]\ndata_dir = \"other\"\ncores = 3");
    let variables = [
        ("URSULA_NODE_DATA_DIR", "data"),
        ("URSULA_NODE_CORES", "2"),
        ("URSULA_DEV_NODE", "{cores=1}"),
        ("URSULA_GATEWAY_TOKEN_KEYS", r#"["backend.json"]"#),
    ];

    let output = ursula(&folder, "dev --config ursula.toml --print-config", &variables);
    assert_prints(&output, &[r#"data_dir = "data""#, "cores = 1", r#"token_keys = ["backend.json"]"#]);

    for (variable, value) in [("URSULA_GATEWAY_TOKEN_KEY", "a"), ("URSULA_NODE_HOT_BYTES", "1MB")] {
        assert_says(&ursula(&folder, "dev --check", &[(variable, value)]), 1, &format!("{variable}: "));
    }
}

#[test]
fn paths_in_a_file_are_relative_to_that_file() {
    let folder = TempDir::new().expect("a directory");
    let etc = folder.path().canonicalize().expect("a path").join("etc");
    let settings = "[node]\ndata_dir = 'data'\nzone = 'a'\n[gateway]\ntoken_keys = ['https://127.0.0.1/keys']\n\
                    operations_token_file = 'token'\ntoken_providers = [{ keys = 'keys.json', required_claims = { key = 'a' } }]";
    fs::create_dir(&etc).expect("a directory");
    fs::write(etc.join("ursula.toml"), settings).expect("a file");
    let print = |flags| ursula(&folder, &format!("dev --config etc/ursula.toml --print-config{flags}"), &[]);

    for (key, name) in [("data_dir", "data"), ("operations_token_file", "token"), ("keys", "keys.json")] {
        assert_prints(&print(""), &[&format!("{key} = \"{}\"", etc.join(name).display())]);
    }
    assert_prints(&print(""), &[r#"zone = "a""#, r#"key = "a""#, r#"token_keys = ["https://127.0.0.1/keys"]"#]);

    // A release that resolved paths against the current directory has stored its data there.
    fs::create_dir(folder.path().join("data")).expect("a directory");
    fs::write(folder.path().join("data/identity.toml"), "").expect("a file");
    assert_says(&print(""), 1, "line 2: node.data_dir: a path is relative to its settings file");
    assert_prints(&print(" --data-dir data"), &[r#"data_dir = "data""#]);
}

#[test]
fn check_refuses_the_files_that_a_start_refuses() {
    let folder = TempDir::new().expect("a directory");
    assert!(ursula(&folder, "token key good", &[]).status.success());
    assert!(ursula(&folder, "gateway --token-keys good.json --check", &[]).status.success());
    fs::write(folder.path().join("broken"), "{,").expect("a file");

    let cluster_tls = "--cluster-tls required --cluster-certificate broken --cluster-key broken --cluster-ca broken";
    for (arguments, file) in [
        ("gateway --token-keys broken", "broken"),
        ("dev --token-keys absent", "absent"),
        ("dev --data-dir broken", "broken is a file"),
        ("gateway --tls-certificate broken --tls-key broken", "broken"),
        ("gateway --operations-token-file absent", "absent"),
        ("storage-node --operations-token-file absent", "absent"),
        (&format!("gateway {cluster_tls}"), "broken"),
        (&format!("storage-node {cluster_tls}"), "broken"),
    ] {
        assert_says(&ursula(&folder, &format!("{arguments} --check"), &[]), 1, file);
        assert_says(&ursula(&folder, &format!("{arguments} --print-config"), &[]), 0, "warning: ");
    }
}

#[test]
fn flags_of_streams_and_buckets_take_units() {
    let server = Server::dev();
    let (folder, url) = (TempDir::new().expect("a directory"), &server.base_url);

    let created =
        ursula(&folder, &format!("stream create log --ttl 2h --max-age 7d --max-bytes 1MiB --url {url}"), &[]);
    assert!(created.status.success(), "{created:?}");
    let head = server.request("HEAD", "/v1/stream/log", &[], "");
    let headers =
        ["stream-ttl", "stream-retention-max-age", "stream-retention-max-bytes"].map(|name| head.header(name));
    assert_eq!(headers, [Some("7200"), Some("604800"), Some("1048576")]);

    let refused = ursula(&folder, &format!("bucket create acme --max-bytes 1GB --url {url}"), &[]);
    assert_says(&refused, 2, "B, KiB, MiB, GiB or TiB");
}
