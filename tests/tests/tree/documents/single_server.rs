//! Runs the examples that need a server with settings or streams, or a home folder.

use std::path::Path;
use std::process::Command;

use tempfile::TempDir;
use ursula_tests::{Server, blocks, example, program, raise_open_files, succeed};

use super::hosts::shell;
use super::{root, sections};

fn run(server: &Server, script: &str) -> String {
    let folder = TempDir::new().expect("a folder");
    let script = script.replace("http://127.0.0.1:4437", &server.base_url);
    let script = script.replace("http://127.0.0.1:4436/", server.gateway_metrics_url.trim_end_matches("metrics"));
    succeed(shell(folder.path(), &script).env("URSULA_URL", &server.base_url))
}

/// The webhook comes after all other commands of its page. No event follows it, so the receiver is never called.
#[test]
#[ignore = "needs curl and Python"]
fn a_webhook_is_created_and_its_key_is_replaced() {
    const GUIDE: &str = "docs/guides/subscriptions.md";
    // The server looks up the host of a new webhook.
    let localize = |text: &str| text.replace("hooks.example.com", "localhost");
    let server = Server::dev_with_settings(&format!(
        "[gateway]\nwebhook_loopback = true\nwithout_tokens = true\n{}",
        localize(&blocks(GUIDE, "toml")[0])
    ));
    let library = root().join("clients/python");
    for block in sections(Path::new(GUIDE)).iter().flatten().take_while(|block| block.language != "toml") {
        let script = match block.language.as_str() {
            "sh" => block.text.clone(),
            "python run" => format!("PYTHONPATH='{}' python3 -B <<'END'\n{}END", library.display(), block.text),
            _ => continue,
        };
        run(&server, &script);
    }
    assert!(run(&server, &localize(&example(GUIDE, "--webhook"))).starts_with("created"));
    let keys = || server.request("GET", "/v1/stream/__ds/jwks.json", &[], "").text().matches("\"kid\"").count();
    assert_eq!(keys(), 1);
    run(&server, &example("docs/reference/subscriptions.md", "webhook-keys"));
    assert_eq!(keys(), 2);
}

#[test]
fn the_listed_origins_are_allowed() {
    let server = Server::dev_with_settings(&blocks("docs/reference/requests.md", "toml")[0]);
    let origins = [("https://app.example.com", true), ("http://localhost:8000", true), ("https://example.org", false)];
    for (origin, is_allowed) in origins {
        let response = server.request("PUT", "/v1/stream/orders", &[("Origin", origin)], "");
        assert_eq!(response.status < 300, is_allowed, "{origin}");
    }
}

#[test]
fn the_file_of_settings_is_accepted() {
    let server = Server::dev_with_settings(&blocks("docs/reference/configuration.md", "toml")[0]);
    assert_eq!(server.request("PUT", "/v1/stream/orders", &[], "").status, 201);
}

#[test]
fn only_failed_runs_are_listed() {
    let server = Server::dev();
    for status in ["done", "failed"] {
        run(&server, &format!(r#"ursula stream create runs/{status} --attributes '{{"status":"{status}"}}'"#));
    }
    let listed = run(&server, &example("docs/guides/frameworks.md", "stream ls"));
    assert!(listed.contains("runs/failed") && !listed.contains("runs/done"), "{listed}");
}

#[test]
fn completions_are_installed_in_an_empty_home() {
    let home = TempDir::new().expect("a folder");
    // zsh defines `fpath`.
    let script =
        format!("fpath[1]=~\n{}\nfind ~ -type f -size +1", example("docs/reference/cli.md", "ursula completions"));
    assert_eq!(succeed(shell(home.path(), &script).env("HOME", home.path())).lines().count(), 3);
}

#[test]
#[ignore = "nightly"]
fn nightly_the_benchmarks_report_latencies() {
    raise_open_files();
    let server = Server::dev();
    for line in example("docs/reference/cli.md", "ursula bench").lines().filter(|line| !line.contains("redis://")) {
        let report = run(&server, line);
        assert!(report.contains("p99"), "{line}: {report}");
    }
}

#[test]
#[ignore = "nightly"]
fn nightly_online_the_benchmark_of_redis_reports_latencies() {
    const WITH_REDIS: &str = r#"
import install, servers, shlex, subprocess, sys
install.install("redis-server")
with servers.scratch() as folder, servers.Running(servers.SERVERS["redis-memory"], folder) as redis:
    command = shlex.split(sys.argv[2], comments=True)
    command[command.index("--url") + 1] = redis.url
    subprocess.run(command, executable=sys.argv[1], check=True, timeout=120)
"#;
    if Command::new("micromamba").arg("--version").output().is_err() {
        eprintln!("skipped: micromamba is needed to install Redis");
        return;
    }
    let examples = example("docs/reference/cli.md", "ursula bench");
    let line = examples.lines().find(|line| line.contains("redis://")).expect("an example for Redis");
    let mut python = Command::new("python3");
    python.current_dir(concat!(env!("CARGO_MANIFEST_DIR"), "/../bench/peers"));
    let report = succeed(python.args(["-B", "-c", WITH_REDIS]).arg(program("ursula")).arg(line));
    assert!(report.contains("p99"), "{report}");
}
