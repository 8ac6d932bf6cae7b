//! The dependencies that each crate may have, and their features.

use std::collections::BTreeSet;
use std::process::Command;

use serde_json::Value;

use super::{assert_none, root};

/// The allowed dependencies of a crate. Each crate needs a rule.
struct Rule {
    package: &'static str,
    /// Allowed packages of this workspace.
    ours: &'static [&'static str],
    /// Forbidden external packages; `*` at the end matches anything.
    never: &'static [&'static str],
}

const RULES: [Rule; 25] = [
    Rule {
        package: "ursula-fuzz",
        ours: &["ursula-common", "ursula-folds", "ursula-protocol", "ursula-subscriptions", "ursula-tokens"],
        never: &["tokio*"],
    },
    Rule { package: "ursula-common", ours: &[], never: &["http", "tonic*", "axum*", "openraft*", "aws*"] },
    Rule {
        package: "ursula-stream-core",
        ours: &["ursula-common"],
        never: &[
            "tokio*",
            "rand*",
            "fastrand",
            "getrandom",
            "time",
            "chrono",
            "jiff",
            "hashbrown",
            "indexmap",
            "rustix",
        ],
    },
    Rule { package: "ursula-wal", ours: &["ursula-common"], never: &["openraft*", "tonic*", "tokio*"] },
    Rule { package: "ursula-cold", ours: &["ursula-common", "ursula-tls"], never: &["openraft*", "tonic*", "axum*"] },
    // Replaces a dependency of openraft.
    Rule { package: "base2histogram", ours: &[], never: &["*"] },
    Rule {
        package: "ursula-protocol",
        ours: &["ursula-common", "ursula-subscriptions"],
        never: &["tokio*", "axum*", "tonic*"],
    },
    Rule { package: "ursula-tls", ours: &["ursula-common"], never: &["http*", "hyper*", "axum*", "tonic*"] },
    Rule { package: "ursula-tokens", ours: &["ursula-common"], never: &["http*", "hyper*", "axum*", "tokio*"] },
    Rule {
        package: "ursula-subscriptions",
        ours: &["ursula-common"],
        never: &["http*", "hyper*", "axum*", "tokio*", "rand*"],
    },
    Rule {
        package: "ursula-webhooks",
        ours: &["ursula-common", "ursula-tls"],
        never: &["axum*", "tonic*", "openraft*"],
    },
    Rule {
        package: "ursula-folds",
        ours: &["ursula-common"],
        never: &["http*", "hyper*", "axum*", "tokio*", "tonic*"],
    },
    Rule { package: "ursula-proto", ours: &["ursula-common", "ursula-tls"], never: &["axum*", "openraft*"] },
    Rule {
        package: "ursula-storage-node",
        ours: &["ursula-cold", "ursula-common", "ursula-proto", "ursula-stream-core", "ursula-tls", "ursula-wal"],
        never: &["axum*"],
    },
    Rule {
        package: "ursula-restore",
        ours: &["ursula-cold", "ursula-common", "ursula-proto", "ursula-storage-node", "ursula-stream-core"],
        never: &["axum*"],
    },
    Rule {
        package: "ursula-gateway",
        ours: &[
            "ursula-common",
            "ursula-folds",
            "ursula-proto",
            "ursula-protocol",
            "ursula-subscriptions",
            "ursula-tls",
            "ursula-tokens",
            "ursula-webhooks",
        ],
        never: &["openraft*", "aws*"],
    },
    Rule {
        package: "ursula",
        ours: &[
            "ursula-bench",
            "ursula-cli",
            "ursula-client",
            "ursula-common",
            "ursula-gateway",
            "ursula-proto",
            "ursula-restore",
            "ursula-storage-node",
        ],
        never: &[],
    },
    // Without a tier, so that it compiles beside them.
    Rule {
        package: "ursula-cli",
        ours: &[
            "ursula-client",
            "ursula-common",
            "ursula-folds",
            "ursula-proto",
            "ursula-tls",
            "ursula-tokens",
            "ursula-wal",
        ],
        never: &[],
    },
    // These use the server like its clients. The client library also builds outside of this workspace.
    Rule { package: "ursula-client", ours: &[], never: &["axum*", "tonic*", "openraft*", "aws*", "clap*"] },
    Rule { package: "ursula-bench", ours: &[], never: &[] },
    // It has these two only for their features.
    Rule { package: "ursula-tests", ours: &["ursula-cold", "ursula-wal"], never: &[] },
    Rule { package: "ursula-history", ours: &["ursula-test-s3", "ursula-tests"], never: &[] },
    Rule { package: "ursula-test-s3", ours: &[], never: &[] },
    Rule { package: "ursula-soak", ours: &["ursula-test-s3", "ursula-tests"], never: &[] },
    // Runs parts of the server in simulated time.
    Rule {
        package: "ursula-simulation",
        ours: &[
            "ursula-cold",
            "ursula-common",
            "ursula-gateway",
            "ursula-proto",
            "ursula-restore",
            "ursula-soak",
            "ursula-storage-node",
            "ursula-tests",
            "ursula-wal",
        ],
        never: &[],
    },
];

fn matches(pattern: &str, name: &str) -> bool {
    pattern.strip_suffix('*').map_or(pattern == name, |start| name.starts_with(start))
}

#[test]
fn crates_have_only_allowed_dependencies() {
    let cargo = std::env::var_os("CARGO").unwrap_or_else(|| "cargo".into());
    let args = ["metadata", "--no-deps", "--format-version", "1", "--offline"];
    let output = Command::new(cargo).args(args).current_dir(root()).output().expect("cargo runs");
    let metadata: Value = serde_json::from_slice(&output.stdout).expect("cargo prints JSON");
    let text = |value: &Value| value.as_str().expect("a string").to_owned();
    let mut wrong = Vec::new();
    let mut seen = BTreeSet::new();
    for package in metadata["packages"].as_array().expect("packages") {
        let name = text(&package["name"]);
        seen.insert(name.clone());
        let Some(rule) = RULES.iter().find(|rule| rule.package == name) else {
            wrong.push(format!("{name} has no rule here"));
            continue;
        };
        for dependency in package["dependencies"].as_array().expect("dependencies") {
            if !dependency["kind"].is_null() {
                continue;
            }
            let uses = text(&dependency["name"]);
            let ours = dependency["path"].is_string();
            if ours && !rule.ours.contains(&uses.as_str()) {
                wrong.push(format!("{name} may not depend on {uses}"));
            }
            if rule.never.iter().any(|never| matches(never, &uses)) {
                wrong.push(format!("{name} must not depend on {uses}"));
            }
        }
    }
    assert_none("forbidden dependencies", &wrong);
    let gone: Vec<String> =
        RULES.iter().map(|rule| rule.package.to_owned()).filter(|package| !seen.contains(package)).collect();
    assert_none("rules for missing crates", &gone);
}

/// Otherwise Cargo compiles shared dependencies, and everything that uses them, once for `cargo run` and once for tests. The
/// remedy is a normal dependency of `ursula-tests` with these features.
#[test]
#[ignore = "downloads the packages of the whole workspace"]
fn online_programs_and_tests_share_compiled_dependencies() {
    let programs = packages(&["--edges", "no-dev"]);
    let tests = packages(&["--workspace", "--edges", "normal,build,dev"]);

    let differing: Vec<String> = programs.difference(&tests).cloned().collect();
    assert_none("dependencies that have other features in tests", &differing);
}

/// The packages that Cargo builds with these flags, each with its version and its features.
fn packages(flags: &[&str]) -> BTreeSet<String> {
    let mut cargo = Command::new(std::env::var_os("CARGO").unwrap_or_else(|| "cargo".into()));
    cargo.args(["tree", "--locked", "--prefix", "none", "--format", "{p} {f}"]).args(flags);
    let output = cargo.current_dir(root()).output().expect("cargo runs");
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));

    let text = String::from_utf8_lossy(&output.stdout);
    text.lines().map(|line| line.trim_end_matches(" (*)").to_owned()).collect()
}
