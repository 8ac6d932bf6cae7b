//! The whole official suite, in a network that has only loopback: one of its tests of subscriptions registers an address of a
//! private network, which a faulty server would call.

use std::process::Command;

use tempfile::TempDir;
use ursula_tests::Server;

use super::{Access, CONFORMANCE, ROOT, Target, base_url, cluster, install, run, suite, text, turn};

/// Set in the process that runs in such a network.
const MARK: &str = "URSULA_TEST_HAS_ONLY_LOOPBACK";
/// With the optional tests of subscriptions.
const COUNT: usize = CONFORMANCE + 6;
/// The suite receives webhooks on this machine.
const WEBHOOKS: &str = "webhook_loopback = true\n";

/// Runs a test of this program again in a network of its own. Returns whether this process is the one that runs there.
fn has_only_loopback(test: &str) -> bool {
    if std::env::var_os(MARK).is_some() {
        return true;
    }
    // Needs the network.
    install();
    let program = std::env::current_exe().expect("the path of this program");
    let mut command = Command::new("unshare");
    // Some tests of the suite give the server half a second, and one sync of a shared disk can take longer. So the data
    // directories are in memory.
    let memory = TempDir::new().expect("a folder");
    let prepare = r#"ip link set lo up && mount -t tmpfs tmpfs "$TMPDIR" && exec "$@""#;
    command.args(["--map-root-user", "--net", "--mount", "sh", "-c", prepare, "sh"]).env("TMPDIR", memory.path());
    let output = run(command.arg(program).args(["--exact", test, "--include-ignored", "--nocapture"]).env(MARK, "1"));
    assert!(output.status.success() && text(&output).contains("1 passed"), "{}", text(&output));
    false
}

#[test]
#[ignore = "needs Node"]
fn conformance_of_one_process() {
    if !has_only_loopback("isolated::conformance_of_one_process") {
        return;
    }
    let _turn = turn();
    let folder = TempDir::new().expect("a folder");
    let config = folder.path().join("config.toml");
    std::fs::write(&config, format!("[gateway]\n{WEBHOOKS}")).expect("a file");
    let server = Server::dev_with(&["--config", config.to_str().expect("a path of text")]);
    suite("dev", Target { has_subscriptions: true, ..Target::from(&server.base_url) }, "conformance", ROOT, COUNT);
}

#[test]
#[ignore = "needs Node"]
fn conformance_of_a_cluster_with_tokens() {
    if !has_only_loopback("isolated::conformance_of_a_cluster_with_tokens") {
        return;
    }
    let _turn = turn();
    let access = Access::new();
    let (_cluster, front) = cluster(&access, WEBHOOKS);
    let base_url = base_url(&front);
    suite("cluster", Target { has_subscriptions: true, ..access.target(&base_url) }, "conformance", ROOT, COUNT);
}
