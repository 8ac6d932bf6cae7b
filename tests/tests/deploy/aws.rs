//! The Terraform module for AWS: it fits the provider's schema, a changed setting affects only the right instances,
//! and the boot scripts start a working cluster.

mod instance;
mod module;
mod operations;
mod settings;

use std::collections::BTreeMap;
use std::fs;
use std::io::{BufRead, BufReader, Write};
use std::net::TcpListener;
use std::path::Path;
use std::process::{Command, Stdio};

use instance::Instance;
use module::Module;
use serde_json::{Value, json};
use ursula_tests::{eventually, python, succeed};

/// Contains the provider's schema as type declarations, for release 6.x of the provider.
const PROVIDER: &str = "@cdktf/provider-aws@21.22.1";
const PROVIDER_FILE: &str = "cdktf-provider-aws-21.22.1.tgz";

const REGISTRY: &str = "123456789012.dkr.ecr.eu-west-1.amazonaws.com";

#[test]
#[ignore = "nightly"]
fn nightly_online_the_module_fits_the_schema_of_its_provider() {
    let provider = Path::new(env!("CARGO_TARGET_TMPDIR")).join(PROVIDER_FILE);
    if !provider.exists() {
        let folder = tempfile::tempdir_in(env!("CARGO_TARGET_TMPDIR")).expect("a folder");
        succeed(Command::new("npm").args(["pack", "--silent", PROVIDER]).current_dir(&folder));
        fs::rename(folder.path().join(PROVIDER_FILE), &provider).expect("the package");
    }
    let check = module::folder().join("../../tests/terraform/check.py");
    let said = succeed(Command::new(python().join("bin/python")).args([&check, &provider, &module::folder()]));
    assert!(said.trim_end().ends_with(" 0 problems"), "{said}");
}

/// The module with these settings and the required ones.
fn module_with(changes: &Value) -> Module {
    let mut settings = json!({ "image": images("1") });
    settings.as_object_mut().expect("an object").extend(changes.as_object().expect("an object").clone());
    Module::with(&settings)
}

fn images(tag: &str) -> Value {
    let image = |name: &str| format!("{REGISTRY}/{name}:{tag}");
    json!({ "gateway": image("ursula-gateway"), "storage_node": image("ursula-storage-node"), "ursula": image("ursula") })
}

/// The plan of Terraform for changed settings: instances to create, destroy or change.
fn plan(before_module: &Module, after_module: &Module) -> Vec<String> {
    let mut steps = Vec::new();
    for (kind, name) in [("aws_instance", "node"), ("aws_subnet", "private"), ("aws_launch_template", "gateway")] {
        let (before, after) = (before_module.instances(kind, name), after_module.instances(kind, name));
        let keys: BTreeMap<_, _> = before.iter().chain(&after).collect();
        for key in keys.keys() {
            let step = match (before.get(*key), after.get(*key)) {
                (None, _) => "create",
                (_, None) if before_module.prevents_destroy(kind, name) => "refuse to destroy",
                (_, None) => "destroy",
                (old, new) if old != new => "change",
                _ => continue,
            };
            steps.push(format!("{step} {name} {key}").trim_end().to_owned());
        }
    }
    steps
}

#[test]
fn replacing_a_node_touches_no_other_instance() {
    let before = module_with(&json!({ "nodes": [1, 2, 3] }));
    let after = module_with(&json!({ "nodes": [1, 4, 3] }));
    assert_eq!(plan(&before, &after), ["refuse to destroy node 2", "create node 4"], "the operator ends node 2");
    assert_eq!(before.local("node_addresses"), after.local("node_addresses"), "the new node takes over the address");
    for id in ["1", "3"] {
        assert_eq!(before.local("node_scripts")[id], after.local("node_scripts")[id], "the script of node {id}");
    }
}

#[test]
fn new_nodes_take_the_zones_in_turn_and_touch_no_other_instance() {
    let (three, six) = (module_with(&json!({})), module_with(&json!({ "nodes": [1, 2, 3, 4, 5, 6] })));
    assert_eq!(plan(&three, &six), ["create node 4", "create node 5", "create node 6"]);
    for (id, zone, address) in [("1", 'a', "10.20.128.10"), ("4", 'a', "10.20.128.11"), ("6", 'c', "10.20.160.11")] {
        assert_eq!(six.output("zones")[id], format!("eu-west-1{zone}"));
        assert_eq!(six.local("nodes")[id]["address"], address);
    }
    let five = module_with(&json!({ "nodes": [1, 2, 3, null, 5, 6] }));
    assert_eq!(plan(&six, &five), ["refuse to destroy node 4"], "the operator ends node 4");
    assert_eq!(five.local("nodes")["5"], six.local("nodes")["5"]);
}

#[test]
fn settings_for_new_nodes_replace_none() {
    let before = module_with(&json!({}));
    let mut gateway_stays = images("2");
    gateway_stays["gateway"] = images("1")["gateway"].clone();
    for change in [
        json!({ "image": gateway_stays }),
        json!({ "ami": "ami-2" }),
        json!({ "node_settings": { "feature_level_max": "4" } }),
        json!({ "node_instance": "i4i.xlarge" }),
        json!({ "nodes": [3, 1, 2] }),
        json!({ "zones": ["a", "b", "c"] }),
    ] {
        assert_eq!(plan(&before, &module_with(&change)), [""; 0], "{change}");
    }
    assert_eq!(plan(&before, &module_with(&json!({ "image": images("2") }))), ["change gateway"]);
}

#[test]
fn an_update_does_not_cut_off_a_cluster_without_tls() {
    let accepts = |settings: &Value, node: hcl::Value| module_with(settings).accepts("aws_instance", "node", node);
    let (old, new) = (hcl::value!({ "tags" = {} }), hcl::value!({ "tags" = { "Tls" = "optional" } }));
    let off = json!({ "tls": "off", "tokens": false });
    assert!(!accepts(&json!({}), old.clone()), "the gateways would not reach it");
    assert!(accepts(&off, old.clone()) && accepts(&json!({ "tls": "optional" }), old) && accepts(&json!({}), new));
    assert_eq!(plan(&module_with(&off), &module_with(&json!({}))), ["change gateway"]);
}

#[test]
fn the_bucket_keeps_versions_only_on_request() {
    let versions = |settings: Value| {
        let module = module_with(&settings);
        (module.instances("aws_s3_bucket_versioning", "store").len(), module.local("noncurrent_days"))
    };
    assert_eq!(versions(json!({})), (0, json!(1)), "versions from an earlier setting still expire");
    assert_eq!(versions(json!({ "store_version_days": 7 })), (1, json!(7)));
}

#[test]
fn tokens_need_encryption() {
    let accepts = |settings: &Value| module_with(settings).accepts("aws_lb_listener", "clients", hcl::value!({}));
    assert!(accepts(&json!({ "certificate_arn": "arn" })) && accepts(&json!({ "tokens": false })));
    assert!(!accepts(&json!({})) && !accepts(&json!({ "certificate_arn": "arn", "tls": "off" })));
}

/// A client of a gateway. It accepts any certificate, as the load balancer does.
struct Client {
    url: String,
    token: String,
}

impl Client {
    /// Sends a request with a body, and returns the body of the response.
    fn ask(&self, method: &str, body: &str) -> String {
        let headers = [format!("Authorization: Bearer {}", self.token), "Content-Type: text/plain".to_owned()];
        let mut curl = Command::new("curl");
        curl.args(["-q", "-sS", "--insecure", "--fail-with-body", "-X", method, "-d", body, &self.url]);
        succeed(curl.args(headers.iter().flat_map(|header| ["-H", header])))
    }
}

/// The commands of a code block of the document; `first` is its first line.
fn documented(first: &str) -> Vec<String> {
    let text = fs::read_to_string(module::folder().join("../../docs/operate/aws.md")).expect("the document");
    let lines = text.lines().map(str::trim).skip_while(|line| *line != first).take_while(|line| *line != "```");
    let lines: Vec<String> = lines.map(str::to_owned).collect();
    assert!(!lines.is_empty(), "{first} is not documented");
    lines
}

#[test]
#[ignore = "slow"]
fn documented_commands_create_update_and_repair_a_cluster() {
    // Loopback addresses that no other test uses.
    let network = format!("127.{}.", 20 + std::process::id() % 80);
    let text = |value: &Value| value.as_str().expect("text").to_owned();
    let secrets = tempfile::tempdir().expect("a folder");
    let boot = |module: &Module, id: &str| {
        let address = text(&module.local("nodes")[id]["address"]);
        Instance::boot(&text(&module.local("node_scripts")[id]), &address, secrets.path())
    };
    let follow = |instance: &mut Instance, first: &str| {
        for line in documented(first) {
            let line = line.replace("10.20.", &network);
            eventually(&line, || instance.run(&line).then_some(()));
        }
    };
    let module = |nodes: [u32; 3]| module_with(&json!({ "cidr": format!("{network}0.0/16"), "nodes": nodes }));
    let before = module([1, 2, 3]);
    let mut nodes: Vec<Instance> = ["1", "2", "3"].iter().map(|id| boot(&before, id)).collect();
    let gateway_address = format!("{network}0.1");
    let mut gateway = Instance::boot(&text(&before.local("gateway_script")), &gateway_address, secrets.path());
    for node in &mut nodes {
        node.is_set_up();
        assert!(node.file("root/.docker/config.json").contains(&format!("\"{REGISTRY}\":\"ecr-login\"")));
    }

    follow(&mut nodes[0], &text(&module_with(&json!({})).output("init")));
    gateway.is_set_up();
    assert!(gateway.calls().contains("--lifecycle-action-result CONTINUE"), "{}", gateway.calls());
    let token = nodes[2].output(&documented(&text(&before.output("token")))[0]);
    let client = Client { url: format!("https://{gateway_address}:4437/v1/stream/kept"), token };
    client.ask("PUT", "made");
    assert!(!gateway.has("etc/ursula/secrets/tokens.pem") && !gateway.has("etc/ursula/secrets/ca.key"));

    follow(&mut nodes[1], "sudo ursula cluster drain 2");
    assert!(nodes[1].file("etc/ursula/images").contains("STORAGE_NODE=REGISTRY/ursula-storage-node:2\n"));
    client.ask("POST", ", updated");

    drop(nodes.remove(1));
    nodes.push(boot(&module([1, 4, 3]), "4"));
    follow(&mut nodes[0], "sudo ursula cluster replace-node 2 --node 4=10.20.144.10:4438");
    client.ask("POST", ", repaired");
    assert_eq!(client.ask("GET", ""), "made, updated, repaired");
}

#[test]
fn health_checks_use_the_address_of_the_listener() {
    let listener = TcpListener::bind("127.0.0.2:0").expect("a listener");
    let address = listener.local_addr().expect("an address").to_string();
    let mut ready = Command::new(module::folder().join("../../compose/image/ready"));
    ready.arg("1").env("URSULA_NODE_OPERATIONS_LISTEN", address).stdout(Stdio::piped());
    let ready = ready.spawn().expect("bash");
    let (mut socket, _) = listener.accept().expect("a connection");
    let head = BufReader::new(&socket).lines().map_while(Result::ok).take_while(|line| !line.is_empty());
    assert_eq!(head.count(), 2, "a request");
    socket.write_all(b"HTTP/1.0 200 OK\r\n\r\nready").expect("an answer");
    drop(socket);
    let output = ready.wait_with_output().expect("an end");
    assert!(output.status.success() && output.stdout == b"ready\n", "{output:?}");
}
