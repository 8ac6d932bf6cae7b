//! Patches, the canonical text, and limits.

use super::*;

fn patched(texts: &[&str]) -> Result<Attributes, Error> {
    let patch = |text: &&str| AttributePatch::parse(text.as_bytes()).expect("a patch");
    texts.iter().map(patch).try_fold(Attributes::default(), |attributes, patch| attributes.patched(&patch))
}

#[test]
fn a_patch_replaces_merges_and_removes() {
    let first = r#"{"a":1,"b":{"c":2,"d":[3]},"e":"text"}"#;
    for (patch, expected) in [
        ("{}", first),
        (r#"{"a":null,"missing":null}"#, r#"{"b":{"c":2,"d":[3]},"e":"text"}"#),
        (r#"{"b":{"c":null,"d":[null,{"x":null}]}}"#, r#"{"a":1,"b":{"d":[null,{"x":null}]},"e":"text"}"#),
        (r#"{"b":0,"e":{"f":{"g":null}}}"#, r#"{"a":1,"b":0,"e":{"f":{}}}"#),
    ] {
        assert_eq!(patched(&[first, patch]).unwrap().as_str(), expected, "{patch}");
    }
}

#[test]
fn equal_attributes_have_one_text_and_tag() {
    let spaced = "\n{ \"z\" : [ 1 , {\"b\":1, \"a\":2} ], \"\\u00fc\": \"\\/\\u00fc\\u000a\", \"n\": 0, \"n\": 12345678901234567890123.10 } ";
    let attributes = patched(&[spaced]).unwrap();
    assert_eq!(attributes.as_str(), r#"{"n":12345678901234567890123.10,"z":[1,{"a":2,"b":1}],"ü":"/ü\n"}"#);
    assert_eq!(patched(&[r#"{"x":1}"#, attributes.as_str(), r#"{"x":null}"#]).unwrap().tag(), attributes.tag());
    assert_ne!(attributes.tag(), Attributes::default().tag());
}

#[test]
fn the_limit_counts_the_stored_form() {
    let of_size = |bytes: usize| format!(r#"{{ "a" : "{}" }}"#, r"\u00fc".repeat((bytes - 8) / 2));
    assert_eq!(patched(&[&of_size(ATTRIBUTES_BYTES_MAX)]).unwrap().as_str().len(), ATTRIBUTES_BYTES_MAX);
    assert_eq!(patched(&[&of_size(ATTRIBUTES_BYTES_MAX + 2)]), Err(Error::AttributesTooLarge));
    assert_eq!(patched(&[&of_size(ATTRIBUTES_BYTES_MAX), r#"{"b":1}"#]), Err(Error::AttributesTooLarge));
}

#[test]
fn refuses_what_is_no_small_object() {
    let parse = |text: &str| AttributePatch::parse(text.as_bytes());
    let nested = |depth: usize| format!(r#"{{"a":{}{}}}"#, "[".repeat(depth - 1), "]".repeat(depth - 1));
    assert!(parse(&nested(ATTRIBUTES_DEPTH_MAX)).is_ok());
    assert_eq!(parse(&nested(ATTRIBUTES_DEPTH_MAX + 1)), Err(InvalidAttributes::TooDeep));
    assert_eq!(parse(&nested(8000)), Err(InvalidAttributes::TooDeep));
    assert_eq!(parse(&nested(9000)), Err(InvalidAttributes::TooLong));
    for text in ["[]", "null", "1", "\"a\""] {
        assert_eq!(parse(text), Err(InvalidAttributes::NoObject));
    }
    for text in ["", "{", "{} {}", r#"{"a":"\ud800"}"#, "{a:1}"] {
        assert!(matches!(parse(text), Err(InvalidAttributes::Syntax(_))), "{text}");
    }
}
