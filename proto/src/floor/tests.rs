//! Which versions are refused.

use super::*;

fn check(version: &str) -> Result<(), String> {
    NodeStatus { node: 2, version: version.to_owned(), ..NodeStatus::default() }.check_release()
}

#[test]
fn refuses_only_versions_below_the_floor() {
    for version in ["0.1.0", "0.4.0", "0.4.12"] {
        let refusal = check(version).expect_err(version);
        assert!(refusal.starts_with(&format!("node 2 runs version {version}, ")), "{refusal}");
        assert!(refusal.contains("stop all of them"), "{refusal}");
    }

    for version in [OLDEST_PEER, env!("CARGO_PKG_VERSION"), "0.10.0", "1.0.0", "0.6.0-rc.1"] {
        assert_eq!(check(version), Ok(()));
    }
}
