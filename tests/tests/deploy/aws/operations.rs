//! The documented operations on a cluster that the boot scripts have started.

use serde_json::{Value, json};
use tempfile::TempDir;
use ursula_tests::eventually;

use super::{Client, Instance, Module, documented, module_with};

/// Three storage nodes that form a cluster, of a module that has four.
struct World {
    nodes: Vec<Instance>,
    module: Module,
    /// The first two numbers of all addresses.
    network: String,
    secrets: TempDir,
}

fn text(value: &Value) -> String {
    value.as_str().expect("text").to_owned()
}

impl World {
    /// Each test has its own `range` of loopback addresses.
    fn start(range: u32) -> World {
        let network = format!("127.{}.", 100 + 50 * range + std::process::id() % 50);
        let module = module_with(&json!({ "cidr": format!("{network}0.0/16"), "nodes": [1, 2, 3, 4] }));
        let mut world = World { nodes: Vec::new(), module, network, secrets: tempfile::tempdir().expect("a folder") };
        ["1", "2", "3"].into_iter().for_each(|id| world.boot(id));
        world.follow(0, &text(&module_with(&json!({})).output("init")));
        world
    }

    fn boot(&mut self, id: &str) {
        let (script, address) = (&self.module.local("node_scripts")[id], &self.module.local("nodes")[id]["address"]);
        let mut node = Instance::boot(&text(script), &text(address), self.secrets.path());
        node.is_set_up();
        self.nodes.push(node);
    }

    /// Runs the documented block that begins with a line.
    fn follow(&mut self, node: usize, first: &str) {
        for line in documented(first) {
            let line = line.replace("10.20.", &self.network);
            eventually(&line, || self.nodes[node].run(&line).then_some(()));
        }
    }
}

#[test]
#[ignore = "slow"]
fn a_further_node_shares_the_groups_of_its_zone() {
    let mut world = World::start(0);
    world.boot("4");
    world.follow(0, "sudo ursula cluster add-node --node 4=10.20.128.11:4438");
    let status = world.nodes[0].output("sudo ursula cluster status --output json");
    let status: Value = serde_json::from_str(&status).expect("JSON");
    let zones = [0, 1, 2, 3].map(|node| text(&status["nodes"][node]["zone"]));
    assert_eq!(zones, ["eu-west-1a", "eu-west-1b", "eu-west-1c", "eu-west-1a"]);
    assert_eq!([1, 2, 3].map(|node| status["nodes"][node]["replicas"].as_u64()), [Some(9), Some(9), Some(4)]);
}

#[test]
#[ignore = "slow"]
fn commands_on_a_node_see_its_files_and_the_other_machines() {
    let mut world = World::start(1);
    world.follow(0, "sudo ursula debug bundle --out report.tar.gz");
    let files = world.nodes[0].output("tar -tzf report.tar.gz");
    assert!(files.contains(&format!("{}160.10-4439/metrics.txt", world.network)), "{files}");
    let token = text(&world.module.output("token"));
    world.nodes[0].output(&format!("{token} | sudo ursula token inspect --keys /etc/ursula/secrets/tokens.json"));

    let rules = world.module.instances("aws_vpc_security_group_ingress_rule", "group");
    for (port, to) in [(4439, "node"), (4436, "gateway")] {
        let is_open = rules.values().any(|rule| {
            rule["referenced_security_group_id"] == "node" && rule["security_group_id"] == to && rule["to_port"] == port
        });
        assert!(is_open, "port {port}");
    }
}

#[test]
#[ignore = "slow"]
fn leaked_secrets_are_replaced_on_all_machines() {
    let mut world = World::start(2);
    let files = ["operations-token", "tokens.json", "ca.pem", "cluster.key", "server.key"];
    let secrets = |instance: &Instance| files.map(|file| instance.file(&format!("etc/ursula/secrets/{file}")));
    let leaked = secrets(&world.nodes[0]);

    world.follow(0, "sudo rm -rf /etc/ursula/secrets/next");
    for first in [
        "sudo cp -p /etc/ursula/secrets/next/operations-token /etc/ursula/secrets",
        "sudo cp -p /etc/ursula/secrets/next/tokens.pem /etc/ursula/secrets/next/tokens.json /etc/ursula/secrets",
        "sudo sh -c 'cd /etc/ursula/secrets && cat next/ca.pem >> ca.pem'",
    ] {
        world.follow(0, first);
    }
    world.nodes[0].output(&text(&world.module.output("store_secrets")));
    for node in &mut world.nodes {
        node.output(&text(&world.module.output("fetch_secrets")));
        assert!(node.run("sudo systemctl restart ursula-storage-node"));
    }
    let address = format!("{}0.1", world.network);
    let mut gateway = Instance::boot(&text(&world.module.local("gateway_script")), &address, world.secrets.path());
    gateway.is_set_up();

    for instance in world.nodes.iter().chain([&gateway]) {
        assert!(secrets(instance).iter().zip(&leaked).all(|(new, old)| !new.contains(old)));
    }
    assert!(!gateway.has("etc/ursula/secrets/next") && !gateway.has("etc/ursula/secrets/tokens.pem"));
    let token = world.nodes[2].output(&text(&world.module.output("token")));
    let client = Client { url: format!("https://{address}:4437/v1/stream/after"), token };
    client.ask("PUT", "new secrets");
    assert_eq!(client.ask("GET", ""), "new secrets");
}
