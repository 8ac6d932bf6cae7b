//! Claims have the members that a gateway reads.

use serde_json::json;

use super::*;

#[test]
fn a_grant_has_its_scope_as_a_member_or_none() {
    let json = |scope| json!(Grant { bucket: "shop".to_owned(), scope, permissions: vec![Permission::Read] });

    assert_eq!(json(Scope::Stream("a".to_owned())), json!({"bucket": "shop", "stream": "a", "permissions": ["read"]}));
    assert_eq!(json(Scope::WholeBucket {}), json!({"bucket": "shop", "permissions": ["read"]}));
}
