//! Which versions are refused.

use super::*;

fn check(version: &str) -> Result<(), String> {
    status(version, 4).check_release()
}

fn status(version: &str, feature_level: u32) -> NodeStatus {
    NodeStatus { node: 2, version: version.to_owned(), feature_level, ..NodeStatus::default() }
}

#[test]
fn refuses_a_node_that_is_held_below_the_floor() {
    let refusal = status(OLDEST_PEER, 3).check_release().expect_err("level 3");

    assert!(refusal.starts_with("node 2 has feature level 3, "), "{refusal}");
    assert!(refusal.contains("remove `feature_level_max`"), "{refusal}");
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
