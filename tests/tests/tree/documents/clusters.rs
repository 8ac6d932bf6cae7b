//! Runs the examples that need several machines or an object store. A machine is a folder and a loopback address.

use std::process::Command;

use tempfile::TempDir;
use ursula_test_s3::S3;
use ursula_tests::{Process, attempt, blocks, eventually, example, program, succeed};

use super::hosts::{address, shell};

const CLUSTER: &str = "docs/operate/cluster.md";
const REFERENCE: &str = "docs/reference/cluster.md";
const STORE: &str = "docs/operate/object-store.md";
/// The hosts of the examples with their machines. A name stands before those that it contains.
const HOSTS: [(&str, usize); 7] = [
    ("node-1.example", 1),
    ("node-1", 1),
    ("node-2", 2),
    ("node-3", 3),
    ("10.0.0.12", 4),
    ("10.0.0.1", 1),
    ("old-1.example", 2),
];
const WRITE: &str = "ursula stream create orders --content-type text/plain; ursula stream append orders kept";

/// The machines of one test, and their S3 server.
struct Site {
    /// Added to the number of each machine.
    base: usize,
    folder: TempDir,
    s3: S3,
}

impl Site {
    fn new(base: usize) -> Site {
        Site { base, folder: tempfile::tempdir().expect("a folder"), s3: S3::start() }
    }

    fn address(&self, machine: usize, port: u16) -> String {
        format!("{}:{port}", address(self.base + machine))
    }

    /// Replaces the hosts of a command, and gives it the settings of the store if it names one.
    fn localize(&self, line: &str) -> String {
        let replace = |line: String, (host, machine)| line.replace(host, &address(self.base + machine));
        let line = HOSTS.into_iter().fold(line.to_owned(), replace);
        if !line.contains("s3://streams/") {
            return line;
        }
        let settings = self.s3.flags("")[2..].join(" ");
        format!("{} {settings}", line.replace("s3://streams/", &format!("s3://{}/", S3::BUCKET)))
    }

    /// Starts a storage node or a gateway.
    fn serve(&self, machine: usize, line: &str) -> Process {
        let at = |port| self.address(machine, port);
        let line = self.localize(line).replace("0.0.0.0:4438", &at(4438));
        let line = line.replace("/var/lib/ursula", &format!("data-{machine}"));
        let mut command = Command::new(program("ursula"));
        command.args(line.split_whitespace().skip(1)).current_dir(&self.folder).env_clear().envs(S3::env());
        command.env("URSULA_GATEWAY_LISTEN", at(4437)).env("URSULA_GATEWAY_OPERATIONS_LISTEN", at(4436));
        command.env("URSULA_NODE_LISTEN", at(4438)).env("URSULA_NODE_OPERATIONS_LISTEN", at(4439));
        // All nodes share one machine here.
        command.env("URSULA_NODE_CORES", "1").env("URSULA_NODE_SEGMENT_BYTES", (24 << 20).to_string());
        Process::spawn(&line, command)
    }

    /// A shell whose commands for streams use the gateway of this machine.
    fn shell(&self, machine: usize, script: &str) -> Command {
        let lines: Vec<String> = script.lines().map(|line| self.localize(line)).collect();
        let mut command = shell(self.folder.path(), &lines.join("\n"));
        command.envs(S3::env()).env("URSULA_URL", format!("http://{}", self.address(machine, 4437)));
        if self.folder.path().join("cluster.pem").exists() {
            let files = [("CERTIFICATE", "cluster.pem"), ("KEY", "cluster.key"), ("CA", "ca.pem")];
            command.envs(files.map(|(name, file)| (format!("URSULA_CLUSTER_{name}"), file)));
        }
        command
    }

    fn run(&self, machine: usize, script: &str) -> String {
        succeed(&mut self.shell(machine, script))
    }

    fn wait_for(&self, machine: usize, script: &str) {
        eventually(script, || attempt(&mut self.shell(machine, script)));
    }

    /// Stops and resumes the writes, because a stop offloads everything.
    fn offload(&self, machine: usize) {
        for command in ["stop-writes", "resume-writes"] {
            self.run(machine, &format!("ursula cluster {command} --address node-{machine}:4438"));
        }
    }

    /// Starts a cluster of one node with this prefix in the store, and its gateway.
    fn cluster_with_store(&self, machine: usize, prefix: &str) -> [Process; 2] {
        let node = example(STORE, "ursula storage-node").replace("/main", &format!("/{prefix}"));
        let lines =
            [format!("{node} --peer node-{machine}:4438"), format!("ursula gateway --node node-{machine}:4438")];
        let processes = lines.map(|line| self.serve(machine, &line));
        // The dry run passes once the cluster has a feature level, which restores need, too.
        self.wait_for(machine, &format!("ursula cluster stop-writes --dry-run --address node-{machine}:4438"));
        self.wait_for(machine, "curl -sSf $URSULA_URL/ready");
        processes
    }
}

#[test]
#[ignore = "slow"]
fn nodes_with_peers_form_a_cluster() {
    let site = Site::new(10);
    site.run(1, "ursula certificate cluster");
    std::fs::write(site.folder.path().join("tls.toml"), &blocks(CLUSTER, "toml")[0]).expect("a file");

    let commands = example(CLUSTER, "--peer");
    let (node, gateway) = commands.split_once('\n').expect("two commands");
    let _processes = [(1, node), (2, node), (3, node), (1, gateway)].map(|(machine, line)| site.serve(machine, line));
    site.wait_for(1, "ursula cluster status --check --address node-1:4438");
    site.wait_for(1, "curl -sSf $URSULA_URL/ready");
    site.run(1, WRITE);
    assert_eq!(site.run(1, "ursula stream read orders 2> /dev/null"), "kept");

    site.run(1, &example("docs/reference/cli.md", "debug bundle"));
    assert!(site.run(1, "tar -tzf report.tar.gz").contains("summary.txt"));
}

#[test]
#[ignore = "slow"]
fn a_cluster_without_peers_is_created_and_a_node_moves() {
    let site = Site::new(20);
    let node = |machine, id| site.serve(machine, &format!("ursula storage-node --data-dir data-{id} --node-id {id}"));
    let mut nodes = [1, 2, 3].map(|id| node(id, id));
    site.wait_for(1, &example(REFERENCE, "cluster init"));
    site.wait_for(1, "ursula cluster status --check --address node-1:4438");

    site.run(1, "ursula cluster drain 2 --address node-1:4438");
    nodes[1].terminate();
    nodes[1].wait();
    nodes[1] = node(4, 2);
    site.wait_for(1, &example(REFERENCE, "set-address"));
    site.run(1, "ursula cluster undrain 2 --address node-1:4438");
    site.wait_for(1, "ursula cluster status --check --address node-1:4438");
    assert!(site.run(1, "ursula cluster status --address node-1:4438").contains(&site.address(4, 4438)));
}

#[test]
#[ignore = "slow"]
#[cfg_attr(not(feature = "s3"), ignore = "needs programs with the feature s3")]
fn streams_come_back_from_the_store() {
    let site = Site::new(30);
    let _cluster = site.cluster_with_store(1, "main");
    site.run(1, WRITE);
    site.run(1, "curl -sSf -X PUT $URSULA_URL/shop; curl -sSf -X PUT $URSULA_URL/shop/runs/1 -d step");
    site.offload(1);
    let before = site.run(1, "date -u +%FT%T.%3NZ");
    site.run(1, "ursula stream delete orders");
    site.offload(1);

    site.run(1, &example(STORE, "stream restore").replace("14:32Z", before.trim_end()));
    assert_eq!(site.run(1, "ursula stream read orders-restored 2> /dev/null"), "kept");
    assert_eq!(site.run(1, "curl -sSf $URSULA_URL/shop/restored/runs/1"), "step");
}

#[test]
#[ignore = "slow"]
#[cfg_attr(not(feature = "s3"), ignore = "needs programs with the feature s3")]
fn a_new_cluster_restores_a_lost_one() {
    let site = Site::new(40);
    let old = site.cluster_with_store(2, "old");
    site.run(2, WRITE);
    site.offload(2);
    drop(old);

    let _new = site.cluster_with_store(1, "new");
    site.run(1, &example(STORE, "--dry-run"));
    assert_eq!(site.run(1, "ursula stream read orders 2> /dev/null"), "kept");
}

#[test]
#[ignore = "slow"]
#[cfg_attr(not(feature = "s3"), ignore = "needs programs with the feature s3")]
fn a_planned_move_keeps_offsets_and_times() {
    let site = Site::new(50);
    let _clusters = [site.cluster_with_store(2, "old"), site.cluster_with_store(1, "new")];
    site.run(2, WRITE);
    site.wait_for(2, "ursula backup verify --from s3://streams/old");

    let copy = Process::spawn("ursula restore", site.shell(1, &example(STORE, "--ahead")));
    copy.line_with("caught up");
    site.run(2, &example(STORE, "cluster stop-writes"));
    assert!(copy.wait().success(), "{}", copy.output());

    let [old, new] = [2, 1].map(|machine| site.run(machine, "curl -sSf $URSULA_URL/v1/stream/orders?format=records"));
    assert!(old.contains("kept"), "{old}");
    assert_eq!(new, old);
}
