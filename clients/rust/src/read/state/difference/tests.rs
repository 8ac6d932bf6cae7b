//! Differences between states, as the cases say that all clients share.

use serde_json::json;

use super::*;

#[test]
fn compares_members_and_elements() {
    let before = json!({ "a": [1, { "b": 2 }, 3], "c": null, "d": "same" });
    let after = json!({ "a": [1, { "b": 4 }], "d": "same", "e": {} });
    let expected = json!([
        { "path": ["a", 1, "b"], "before": 2, "after": 4 },
        { "path": ["a", 2], "before": 3 },
        { "path": ["c"], "before": null },
        { "path": ["e"], "after": {} },
    ]);
    assert_eq!(serde_json::to_value(between(&before, &after)).expect("JSON"), expected);
    let whole = json!([{ "path": [], "before": [], "after": {} }]);
    assert_eq!(serde_json::to_value(between(&json!([]), &json!({}))).expect("JSON"), whole);
}
