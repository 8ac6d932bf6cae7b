//! What counts as a difference of two JSON values.

use super::*;

/// The pointers of the changes, which fingerprints must agree with.
fn differing(left: &str, right: &str, ignore: &[&str]) -> Vec<String> {
    let ignored = Ignored::new(&ignore.iter().map(|pattern| (*pattern).to_owned()).collect::<Vec<_>>());
    let changes = changes(left, right, &ignored);

    assert_eq!(changes.is_empty(), fingerprint(left, &ignored) == fingerprint(right, &ignored), "{left} {right}");
    changes.into_iter().map(|change| change.pointer).collect()
}

#[test]
fn notation_does_not_count() {
    assert!(differing(r#"{"a":"ü","b":[1,[],{}]}"#, r#"{ "b": [1, [], {}], "\u0061": "\u00fc" }"#, &[]).is_empty());
}

#[test]
fn each_difference_is_named_at_its_outermost_field() {
    assert_eq!(differing(r#"{"a":{"b":1,"c":2}}"#, r#"{"a":{"b":2,"c":1}}"#, &[]), ["/a/b", "/a/c"]);
    assert_eq!(differing(r#"{"a/~":{"b":1}}"#, r#"{"z":[]}"#, &[]), ["/a~1~0", "/z"]);
    assert_eq!(differing("[1,2]", "[2,1,3]", &[]), ["/0", "/1", "/2"]);
    assert_eq!(differing("[[1],2]", "[[1,2]]", &[]), ["/0/1", "/1"]);

    for (left, right) in [("[1]", r#"{"0":1}"#), ("1", r#""1""#), ("9007199254740992", "9007199254740993")] {
        assert_eq!(differing(left, right, &[]), [""]);
    }
}

#[test]
fn an_ignored_field_may_differ_or_be_missing() {
    let (left, right) = (r#"{"id":1,"ids":1,"list":[{"at":1,"n":1}]}"#, r#"{"ids":2,"list":[{"at":{},"n":2}]}"#);

    assert_eq!(differing(left, right, &["/id", "/list/*/at"]), ["/ids", "/list/0/n"]);
    assert!(differing(left, right, &["/*"]).is_empty());
}

#[test]
fn a_deep_value_is_compared_as_text() {
    let deep = |inner: &str| format!("{}{inner}{}", "[".repeat(20_000), "]".repeat(20_000));

    assert_eq!(differing(&deep("1"), &deep("2"), &[]), ["/0".repeat(DEPTH_MAX)]);
}
