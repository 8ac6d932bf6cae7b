//! Tests of the fold `json-patch`.

use serde_json::{Value as Json, json};

use crate::builtin::tests::{check, saved, start};
use crate::tests::Random;
use crate::{Cause, Fold, Input, Instance, Limits};

fn with(document: &str, limits: &Limits) -> Instance {
    let mut instance = Fold::parse("json-patch").expect("a fold").start(Input::Json, limits).expect("JSON");
    instance.load(document.as_bytes()).expect(document);
    instance
}

#[test]
fn applies_patches_and_single_operations() {
    let number = "123456789012345678901234567890.10";
    check(
        "json-patch",
        "{}",
        &[
            (r#"{"op":"add","path":"/a~1b","value":[ ]}"#, r#"{"a/b":[]}"#),
            (
                r#"[{"op":"add","path":"/a~1b/-","value":null},{"op":"copy","from":"/a~1b","path":"/"}]"#,
                r#"{"":[null],"a/b":[null]}"#,
            ),
            (
                &format!(r#"{{"op":"replace","path":"","value":[{number},"\ud83d"]}}"#),
                &format!(r#"[{number},"\ud83d"]"#),
            ),
            (r#"[{"op":"move","from":"/0","path":"/1"},{"op":"remove","path":"/1"}]"#, r#"["\ud83d"]"#),
        ],
    );
    check(
        "json-patch /patch",
        "{}",
        &[(r#"{"patch":[{"op":"add","path":"/a","value":1}]}"#, r#"{"a":1}"#), ("7", r#"{"a":1}"#)],
    );
}

#[test]
fn tests_compare_values_and_not_their_spelling() {
    let cases = [
        ("1", "1.0", true),
        ("100", "1E+2", true),
        ("0.05", "5e-2", true),
        ("0", "-0.0e9", true),
        (r#""a""#, r#""\u0061""#, true),
        (r#"{"a":1,"b":[2]}"#, r#"{"b":[2.0],"a":1}"#, true),
        ("9007199254740993", "9007199254740992", false),
        ("1", "-1", false),
        ("1", "10", false),
        ("1", r#""1""#, false),
        ("null", "false", false),
        ("[]", "{}", false),
    ];
    for (document, value, is_equal) in cases {
        let page = format!(r#"[{{"op":"test","path":"","value":{value}}}]"#);
        assert_eq!(
            with(document, &Limits::default()).fold(page.as_bytes()).is_ok(),
            is_equal,
            "{document} and {value}"
        );
    }
}

#[test]
fn names_the_operation_that_does_not_apply() {
    let deep = format!(r#"{{"op":"add","path":"/a/0","value":{}{}}}"#, "[".repeat(127), "]".repeat(127));
    let cases = [
        ("1", "it is not an object with a string \"op\""),
        (r#"{"op":"put","path":"/a"}"#, "at \"/a\": \"op\" is not add"),
        (r#"{"op":"add","path":"a","value":1}"#, "\"path\" is not a JSON pointer"),
        (r#"{"op":"add","path":"/~2","value":1}"#, "\"path\" is not a JSON pointer"),
        (r#"{"op":"add","path":"/b"}"#, "it has no \"value\""),
        (r#"{"op":"add","path":"/a/01","value":1}"#, "no such index"),
        (r#"{"op":"remove","path":"/a/-"}"#, "no such index"),
        (r#"{"op":"replace","path":"/b","value":1}"#, "no such value"),
        (r#"{"op":"move","from":"/a","path":"/a/0"}"#, "cannot move into itself"),
        (r#"{"op":"copy","path":"/b"}"#, "\"from\" is not a JSON pointer"),
        (&deep, "nested more than 128 times"),
    ];
    for (operation, reason) in cases {
        let mut instance = with(r#"{"a":[1,2]}"#, &Limits::default());
        let page = format!(r#"[[{{"op":"remove","path":"/a/0"}},{operation}]]"#);
        let error = instance.fold(page.as_bytes()).expect_err(operation);
        assert_eq!(error.cause, Cause::Event);
        assert!(
            error.to_string().starts_with("operation 2 of the patch") && error.to_string().contains(reason),
            "{error}"
        );
        assert_eq!(saved(&mut instance), r#"{"a":[1,2]}"#);
    }
}

#[test]
fn copies_cannot_outgrow_the_limit_of_the_state() {
    let limits = Limits { state_bytes: 10_000, ..Limits::default() };
    let mut instance = with("[1]", &limits);
    let doubling = json!([vec![json!({"op": "copy", "from": "", "path": "/-"}); 100]]).to_string();
    assert!(instance.fold(doubling.as_bytes()).expect_err("too large").to_string().contains("too large"));
    assert_eq!(saved(&mut instance), "[1]");

    // What was removed does not count.
    let mut instance = with(&json!({"a": "x".repeat(3000)}).to_string(), &limits);
    let page = json!(vec![json!({"op": "copy", "from": "/a", "path": "/b"}); 100]).to_string();
    instance.fold(page.as_bytes()).expect("room");
}

#[test]
fn a_page_of_small_events_cannot_cause_unlimited_work() {
    let mut instance = with(&json!({"a": "x".repeat(1000)}).to_string(), &Limits { fuel: 10_000, ..Limits::default() });
    instance.skip_refused();
    let page = |count| json!(vec![json!({"op": "copy", "from": "/a", "path": "/b"}); count]).to_string();
    assert_eq!(instance.fold(page(20).as_bytes()).expect_err("too much").cause, Cause::Fuel);
    instance.fold(page(5).as_bytes()).expect("the next page has new fuel");
}

/// RFC 6902 on a copy of the document.
fn model(mut document: Json, patch: &[Json]) -> Option<Json> {
    for operation in patch {
        let [op, path, from] = ["op", "path", "from"].map(|name| operation[name].as_str().expect("a string"));
        let value = operation["value"].clone();
        match op {
            "add" => model_add(&mut document, path, value)?,
            "replace" => *document.pointer_mut(path)? = value,
            "remove" => model_remove(&mut document, path)?,
            "test" => (*document.pointer(path)? == value).then_some(())?,
            _ => {
                let value = document.pointer(from)?.clone();
                if op == "move" {
                    (!path.starts_with(&format!("{from}/"))).then_some(())?;
                    model_remove(&mut document, from)?;
                }
                model_add(&mut document, path, value)?;
            }
        }
    }
    Some(document)
}

fn model_add(document: &mut Json, path: &str, value: Json) -> Option<()> {
    let Some((parent, last)) = path.rsplit_once('/') else {
        *document = value;
        return Some(());
    };
    match document.pointer_mut(parent)? {
        Json::Object(members) => drop(members.insert(last.to_owned(), value)),
        Json::Array(elements) if last == "-" => elements.push(value),
        Json::Array(elements) => elements.insert(last.parse().ok().filter(|at| *at <= elements.len())?, value),
        _ => return None,
    }
    Some(())
}

fn model_remove(document: &mut Json, path: &str) -> Option<()> {
    let Some((parent, last)) = path.rsplit_once('/') else {
        *document = Json::Null;
        return Some(());
    };
    match document.pointer_mut(parent)? {
        Json::Object(members) => members.remove(last).map(drop),
        Json::Array(elements) => {
            last.parse().ok().filter(|at| *at < elements.len()).map(|at| drop(elements.remove(at)))
        }
        _ => None,
    }
}

#[test]
fn random_patches_apply_as_a_whole_or_not_at_all() {
    let (mut applied, mut refused) = (0, 0);
    for seed in 0..200 {
        let random = &mut Random(seed);
        let (mut instance, mut expected) = (start("json-patch"), json!({}));
        for _ in 0..100 {
            let operation = |_| {
                let mut path = || {
                    (0..random.pick(&[0, 1, 1, 1, 2, 2, 3]))
                        .map(|_| random.pick(&["/a", "/b", "/0", "/1", "/-"]))
                        .collect::<String>()
                };
                let (path, from) = (path(), path());
                let value =
                    [json!(1), json!("é"), json!([1, {}]), json!({"a": [], "b": {"0": 1}})][random.below(4)].clone();
                let op = random.pick(&["add", "add", "add", "replace", "remove", "test", "copy", "move"]);
                json!({"op": op, "path": path, "from": from, "value": value})
            };
            let count = 1 + (applied + refused) % 3;
            let patch: Vec<Json> = (0..count).map(operation).collect();
            let next = model(expected.clone(), &patch);
            let result = instance.fold(json!([patch]).to_string().as_bytes());
            assert_eq!(result.is_ok(), next.is_some(), "seed {seed}: {patch:?} on {expected}: {result:?}");
            *(if next.is_some() { &mut applied } else { &mut refused }) += 1;
            expected = next.unwrap_or(expected);
            let state = saved(&mut instance);
            assert_eq!(serde_json::from_str::<Json>(&state).expect("JSON"), expected, "seed {seed}: {patch:?}");
            if random.below(10) == 0 {
                instance = with(&state, &Limits::default());
            }
        }
    }
    assert!(applied > 2000 && refused > 2000, "{applied} and {refused}");
}
