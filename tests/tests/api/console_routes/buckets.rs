//! The list of buckets.

use super::*;

/// The names in a list, and `next`.
fn names(response: &Response) -> (String, Option<String>) {
    let list = body(response);
    let names: Vec<&str> =
        list["buckets"].as_array().expect("a list").iter().filter_map(|entry| entry["bucket"].as_str()).collect();
    (names.join(" "), list["next"].as_str().map(str::to_owned))
}

#[test]
fn lists_buckets_in_pages_with_their_settings() {
    let server = Server::tiers();
    for bucket in ["/b2", "/b1", "/b3", "/aa", "/b4"] {
        must(&server, "PUT", bucket, &[("Bucket-Max-Readers", "7")], "");
    }
    must(&server, "DELETE", "/b4", &[], "");
    let get = |query: &str| must(&server, "GET", &format!("/v1/buckets{query}"), &[], "");
    assert_eq!(names(&get("")), ("aa b1 b2 b3 default".to_owned(), None));
    assert_eq!(names(&get("?prefix=b&limit=2")), ("b1 b2".to_owned(), Some("b2".to_owned())));
    assert_eq!(names(&get("?prefix=b&limit=1&after=b2")), ("b3".to_owned(), None));
    assert_eq!(names(&get("?prefix=b&after=c")), (String::new(), None));
    let mut first = body(&get(""))["buckets"][0].take();
    first.as_object_mut().expect("an object").remove("access");
    assert_eq!(first, body(&must(&server, "GET", "/aa", &[], "")));
}

#[test]
fn a_token_sees_only_its_buckets_and_what_it_may_do_there() {
    let (server, _folder) = guarded("");
    for bucket in ["/aa", "/bb", "/cc"] {
        must(&server, "PUT", bucket, &[("Bucket-Public", "true")], "");
    }
    assert!(server.request("GET", "/v1/buckets", &[], "").has_code("token_missing"));
    let get = |grants: &Value, query: &str| {
        server.request("GET", &format!("/v1/buckets{query}"), &[("Authorization", &bearer(grants))], "")
    };
    let grants = json!([
        { "bucket": "bb", "stream": "a", "permissions": ["append"] },
        { "bucket": "bb", "prefix": "runs/", "permissions": ["create"] },
        { "bucket": "bb", "prefix": "runs/", "permissions": ["read"] },
        { "bucket": "aa", "permissions": [] },
        { "bucket": "missing", "permissions": ["read"] },
    ]);
    let page = get(&grants, "?limit=1");
    assert_eq!(names(&page), ("bb".to_owned(), None));
    let access =
        json!([{ "prefix": "runs/", "permissions": ["read", "create"] }, { "stream": "a", "permissions": ["append"] }]);
    assert_eq!(body(&page)["buckets"][0]["access"], access);
    assert_eq!(names(&get(&json!([{ "bucket": "*", "permissions": [] }]), "")).0, "");
    assert_eq!(
        names(&get(&json!([{ "bucket": "*", "prefix": "x", "permissions": ["read"] }]), "")).0,
        "aa bb cc default"
    );
}
