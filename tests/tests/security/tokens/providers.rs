//! Each recipe of `docs/operate/identity-providers.md` accepts the tokens of its provider, and no others.

use serde_json::Value;

use super::*;

const PAGE: &str = include_str!("../../../../docs/operate/identity-providers.md");

/// The settings in the section about a provider, with another address of its keys.
fn recipe(name: &str, keys: SocketAddr) -> String {
    let section = PAGE.split_once(&format!("\n## {name}\n")).expect(name).1;
    let settings = section.split("```").nth(1).and_then(|block| block.strip_prefix("toml\n")).expect(name);
    let line = |line: &str| match line.starts_with("keys = \"https://") {
        true => format!("keys = \"http://{keys}/keys\"\n"),
        false => format!("{}\n", line.replace("[[token_providers]]", "[[gateway.token_providers]]")),
    };
    settings.lines().map(line).collect()
}

#[test]
#[ignore = "needs Python"]
fn each_recipe_works_beside_the_others() {
    let script = Path::new(env!("CARGO_MANIFEST_DIR")).join("py/providers.py");
    let output = Command::new(python().join("bin/python3")).arg(script).output().expect("python");
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    let issued: BTreeMap<String, Value> = serde_json::from_slice(&output.stdout).expect("JSON");
    assert_eq!(issued.len(), 6);

    let mut settings = String::new();
    for (name, issued) in &issued {
        let provider = Provider::start();
        *provider.keys.lock().expect("no panic") = Some(issued["keys"].to_string());
        settings += &recipe(name, provider.address);
    }
    let server = Server::dev_with_settings(&settings);
    eventually("all keys", || (server.gateway_metrics().value("ursula_gateway_token_keys") == 6.0).then_some(()));
    for (index, (name, issued)) in issued.iter().enumerate() {
        let accepted = issued["accepted"].as_str().expect("a token");
        let create = |user: u32| status(&server, "PUT", &format!("/default/user/{user}/{index}"), accepted);
        assert_eq!([create(7), create(8)], [201, 403], "{name}");
        for refused in issued["refused"].as_array().expect("tokens") {
            let bearer = format!("Bearer {}", refused[0].as_str().expect("a token"));
            let response = server.request("GET", "/default", &[("Authorization", &bearer)], "");
            assert!(response.has_code(refused[1].as_str().expect("a code")), "{name}: {}", response.text());
        }
    }
    let shown = ursula_tests::Http::connect(&server.gateway_metrics_url).request("GET", "/settings", &[], "").text();
    assert!(!shown.contains("/keys") && !shown.contains("CLIENT_ID") && shown.contains("listen"), "{shown}");
}
