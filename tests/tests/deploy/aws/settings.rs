//! The settings that the variables of the module give to gateways and storage nodes.

use std::fs;
use std::process::Command;

use serde_json::{Value, json};
use ursula_tests::{program, succeed};

use super::{Module, module_with};

fn text(value: &Value) -> String {
    value.as_str().expect("text").to_owned()
}

/// The content of the here-document that ends with `marker`.
fn here_document(script: &str, marker: &str) -> String {
    let (_, rest) = script.split_once(&format!("<<'{marker}'\n")).expect("its start");
    let (content, _) = rest.split_once(&format!("\n{marker}\n")).expect("its end");
    content.to_owned()
}

/// What a gateway of the module prints with a flag.
fn gateway(module: &Module, flag: &str) -> String {
    let file = tempfile::NamedTempFile::new().expect("a file");
    fs::write(&file, here_document(&text(&module.local("gateway_script")), "TOML")).expect("a file");

    succeed(Command::new(program("ursula-gateway")).args([flag, "--config"]).arg(file.path()))
}

#[test]
fn gateways_get_the_settings_of_identity_providers() {
    let provider = json!({
        "keys": "https://id.example/keys", "issuers": ["one", "two"], "audiences": null, "grants_claim": "https://a/grants",
        "required_claims": { "token_use": "access" },
    });
    let module = module_with(&json!({ "token_audience": "streams", "token_providers": [provider, provider] }));

    let printed = gateway(&module, "--print-config");
    let count = |part| printed.matches(part).count();
    let parts =
        ["token_audience = \"streams\"", "\"two\"", "grants_claim = \"https://a/grants\"", "token_use = \"access\""];
    assert_eq!(parts.map(count), [1, 2, 2, 2], "{printed}");
}

#[test]
fn only_the_variables_for_tls_and_tokens_accept_risks() {
    let secure = module_with(&json!({}));
    assert!(!text(&secure.local("gateway_script")).contains("without_"));
    assert!(!text(&secure.local("node_scripts")["1"]).contains("WITHOUT_"));

    let open = module_with(&json!({ "tls": "off", "tokens": false, "allowed_origins": ["https://app.example"] }));
    gateway(&open, "--check");
    let printed = gateway(&open, "--print-config");
    assert!(printed.contains("\"balancer.example\"") && printed.contains("\"https://app.example\""), "{printed}");

    let environment = here_document(&text(&open.local("node_scripts")["1"]), "SETTINGS");
    let mut node = Command::new(program("ursula-storage-node"));
    node.envs(environment.lines().filter_map(|line| line.split_once('=')));
    succeed(node.args(["--check", "--in-memory", "--listen", "0.0.0.0:4438"]));
}

#[test]
fn gateways_get_further_settings() {
    let script =
        text(&module_with(&json!({ "gateway_settings": { "slow_request_ms": "200" } })).local("gateway_script"));
    assert!(here_document(&script, "UNIT").contains("--env-file /etc/ursula-gateway.env"));

    let environment = here_document(&script, "SETTINGS");
    let mut gateway = Command::new(program("ursula-gateway"));
    let printed = succeed(gateway.envs(environment.split_once('=')).arg("--print-config"));
    assert!(printed.contains("slow_request_ms = 200"), "{printed}");
}

#[test]
fn new_and_existing_nodes_get_the_same_settings() {
    const UNIT: &str = "systemd/system/ursula-storage-node.service";
    const SETTINGS: &str = "URSULA_NODE_FEATURE_LEVEL_MAX=4";

    let module = module_with(&json!({ "node_settings": { "feature_level_max": "4" } }));
    let script = text(&module.local("node_scripts")["1"]);
    assert_eq!(here_document(&script, "SETTINGS"), SETTINGS);

    // The folder /etc of a node whose unit does not name the file.
    let etc = tempfile::tempdir().expect("a folder");
    let localized = |text: &str| text.replace("/etc/", &format!("{}/", etc.path().display()));
    let unit = here_document(&script, "UNIT");
    let earlier_unit = unit.replace(" --env-file /etc/ursula/node.env", "");
    assert_ne!(earlier_unit, unit);
    for folder in ["ursula", "systemd/system"] {
        fs::create_dir_all(etc.path().join(folder)).expect("a folder");
    }
    fs::write(etc.path().join(UNIT), localized(&earlier_unit)).expect("a unit");

    let commands = localized(&text(&module.output("configure_node"))).replace("sudo ", "");
    let commands = commands.replace("systemctl daemon-reload", "");
    let read = |file: &str| fs::read_to_string(etc.path().join(file)).expect("a file");
    for _ in 0..2 {
        succeed(Command::new("bash").args(["-e", "-c", &commands]));

        assert_eq!(read(UNIT), localized(&unit));
        assert_eq!(read("ursula/node.env").trim_end(), SETTINGS);
    }
}
