//! Several servers on one machine, and commands that find them.

use std::process::Command;

use tempfile::TempDir;
use ursula_tests::{Process, program, run, succeed};

use super::ended;

/// A network in which the default ports are free. It lasts as long as its processes.
struct Network(Process);

impl Network {
    fn new() -> Network {
        let mut unshare = Command::new("unshare");
        unshare.args(["--net", "sh", "-c", "ip link set lo up && echo ready && exec sleep infinity"]);

        let holder = Process::spawn("unshare", unshare);
        holder.line_with("ready");
        Network(holder)
    }

    fn ursula(&self, arguments: &[&str]) -> Command {
        let mut command = Command::new("nsenter");
        command.args(["--net", "--target", &self.0.id().to_string()]).arg(program("ursula")).args(arguments);
        command
    }

    fn serve(&self, arguments: &[&str]) -> Process {
        let server = Process::spawn("ursula", self.ursula(arguments));
        server.line_with("Ursula serves streams on ");
        server
    }
}

#[test]
#[ignore = "needs root"]
fn a_second_server_takes_free_ports_unless_they_are_named() {
    let network = Network::new();
    let first = network.serve(&["dev"]);
    first.line_with("http://127.0.0.1:4436/metrics (gateway), http://127.0.0.1:4439/metrics");

    let second = network.serve(&["dev", "--listen", "localhost:5000"]);
    second.line_with("Metrics: ");
    assert!(!second.output().contains(":4436/") && !second.output().contains(":4439/"), "{}", second.output());
    succeed(&mut network.ursula(&["stream", "create", "a", "--url", "http://127.0.0.1:5000"]));

    let by_flag = network.ursula(&["dev", "--listen", "localhost:5001", "--operations-listen", "localhost:4436"]);
    let mut by_variable = network.ursula(&["dev", "--listen", "localhost:5002"]);
    by_variable.env("URSULA_DEV_NODE", r#"{operations_listen="127.0.0.1:4439"}"#);
    for (command, address) in [(by_flag, "127.0.0.1:4436"), (by_variable, "127.0.0.1:4439")] {
        let server = Process::spawn("ursula", command);
        server.line_with(&format!("cannot listen on {address}"));
        assert_eq!(server.wait().code(), Some(1));
    }
}

#[test]
#[ignore = "needs root"]
fn commands_find_the_local_cluster() {
    let network = Network::new();
    let folder = TempDir::new().expect("a folder");
    let _cluster = network.serve(&["cluster", "local", "--dir", folder.path().to_str().expect("a path of text")]);

    assert!(succeed(&mut network.ursula(&["cluster", "status"])).contains("127.0.0.1:4459"));
    succeed(&mut network.ursula(&["cluster", "rebalance", "--dry-run"]));

    let named = network.ursula(&["cluster", "status", "--address", "127.0.0.1:4438"]).output().expect("it runs");
    let (code, _, err) = ended(&named);
    assert!(code == 1 && err.contains("serves HTTP"), "{err}");
}

#[test]
#[ignore = "needs root"]
fn a_change_does_not_reach_the_local_cluster_while_the_default_node_may_be_down() {
    let network = Network::new();
    let folder = TempDir::new().expect("a folder");
    let dir = folder.path().to_str().expect("a path of text");
    let _cluster = network.serve(&["cluster", "local", "--dir", dir, "--nodes", "1", "--gateways", "1"]);

    succeed(&mut network.ursula(&["cluster", "status"]));

    let (code, _, err) = ended(&network.ursula(&["cluster", "drain", "1"]).output().expect("it runs"));
    assert!(code == 1 && err.contains("cannot reach a node at 127.0.0.1:4438"), "{err}");
}

#[test]
fn printed_settings_have_the_default_operations_addresses() {
    let (_, settings, _) = ended(&run("ursula", &["dev", "--listen", "localhost:5000", "--print-config"], &[]));

    for address in ["127.0.0.1:5000", "127.0.0.1:4436", "127.0.0.1:4439"] {
        assert!(settings.contains(&format!("listen = \"{address}\"")), "{settings}");
    }
}
