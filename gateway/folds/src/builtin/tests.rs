//! Tests of the built-in folds.

use super::*;
use crate::tests::Random;
use crate::{Fold, Instance};

pub(super) fn start(spec: &str) -> Instance {
    let fold = Fold::parse(spec).unwrap_or_else(|error| panic!("{spec}: {error}"));
    assert_eq!(fold.id(), spec);
    fold.start(Input::Json, &Limits::default()).expect("JSON is supported")
}

pub(super) fn saved(instance: &mut Instance) -> String {
    String::from_utf8(instance.save().expect("a state").to_vec()).expect("text")
}

/// The states after each event. Each event goes to a new instance that loads the state before it.
#[track_caller]
pub(super) fn check(spec: &str, initial: &str, steps: &[(&str, &str)]) {
    let mut state = saved(&mut start(spec));
    assert_eq!(state, initial, "{spec}");
    let mut whole = start(spec);
    for (event, expected) in steps {
        let page = format!("[{event}]");
        let mut part = start(spec);
        part.load(state.as_bytes()).unwrap_or_else(|error| panic!("{spec} loads {state}: {error}"));
        for instance in [&mut part, &mut whole] {
            instance.fold(page.as_bytes()).unwrap_or_else(|error| panic!("{spec} folds {event}: {error}"));
            assert_eq!(saved(instance), *expected, "{spec} after {event}");
        }
        state = (*expected).to_owned();
    }
}

#[test]
fn keeps_the_latest_value() {
    check("latest", "null", &[("1", "1"), (r#"{"a": 1.0}"#, r#"{"a": 1.0}"#), ("null", "null")]);
    let number = "123456789012345678901234567890.10";
    check(
        "latest by /id",
        "{}",
        &[
            (r#"{"id":"b","n":1}"#, r#"{"b":{"id":"b","n":1}}"#),
            (r#"{"id":7}"#, r#"{"7":{"id":7},"b":{"id":"b","n":1}}"#),
            (&format!(r#"{{"id":"b","n":{number}}}"#), &format!(r#"{{"7":{{"id":7}},"b":{{"id":"b","n":{number}}}}}"#)),
            (r#"{"other":1}"#, &format!(r#"{{"7":{{"id":7}},"b":{{"id":"b","n":{number}}}}}"#)),
        ],
    );
    check(
        "latest /value by /key",
        "{}",
        &[
            (r#"{"key":"a\"\n","value":[1]}"#, r#"{"a\"\n":[1]}"#),
            (r#"{"key":"b","value":false}"#, r#"{"a\"\n":[1],"b":false}"#),
            (r#"{"key":"a\"\n","value":null}"#, r#"{"b":false}"#),
            (r#"{"key":"b"}"#, r#"{"b":false}"#),
        ],
    );
}

/// The examples of RFC 7396, appendix A, for documents that are objects.
#[test]
fn merges_documents() {
    let cases = [
        (r#"{"a":"b"}"#, r#"{"a":"c"}"#, r#"{"a":"c"}"#),
        (r#"{"a":"b"}"#, r#"{"b":"c"}"#, r#"{"a":"b","b":"c"}"#),
        (r#"{"a":"b"}"#, r#"{"a":null}"#, "{}"),
        (r#"{"a":"b","b":"c"}"#, r#"{"a":null}"#, r#"{"b":"c"}"#),
        (r#"{"a":["b"]}"#, r#"{"a":"c"}"#, r#"{"a":"c"}"#),
        (r#"{"a":"c"}"#, r#"{"a":["b"]}"#, r#"{"a":["b"]}"#),
        (r#"{"a":{"b":"c"}}"#, r#"{"a":{"b":"d","c":null}}"#, r#"{"a":{"b":"d"}}"#),
        (r#"{"a":[{"b":"c"}]}"#, r#"{"a":[1]}"#, r#"{"a":[1]}"#),
        (r#"{"e":null}"#, r#"{"a":1}"#, r#"{"a":1,"e":null}"#),
        ("{}", r#"{"a":{"bb":{"ccc":null}}}"#, r#"{"a":{"bb":{}}}"#),
        (r#"{"a":"foo"}"#, r#""bar""#, r#""bar""#),
        ("[1,2]", r#"{"a":"b","c":null}"#, r#"{"a":"b"}"#),
        ("{}", r#"{"b":{"x":1},"a":1,"b":{"y":2},"a":null}"#, r#"{"b":{"y":2}}"#),
    ];
    for (document, patch, expected) in cases {
        let mut instance = start("merge");
        instance.load(document.as_bytes()).expect(document);
        instance.fold(format!("[{patch}]").as_bytes()).expect(patch);
        assert_eq!(saved(&mut instance), expected, "{document} and {patch}");
    }
    check(
        "merge /set by /id",
        "{}",
        &[
            (r#"{"id":1,"set":{"x":1,"y":{"z":2}}}"#, r#"{"1":{"x":1,"y":{"z":2}}}"#),
            (r#"{"id":1,"set":{"x":null,"y":{"a":3}}}"#, r#"{"1":{"y":{"a":3,"z":2}}}"#),
            (r#"{"id":1,"set":null}"#, "{}"),
        ],
    );
}

#[test]
fn joins_texts() {
    check("text", "", &[(r#""Hel""#, "Hel"), (r#""lo\n\u00e4""#, "Hello\nä")]);
    check("text /delta", "", &[(r#"{"delta":"a"}"#, "a"), (r#"{"done":true}"#, "a"), (r#"{"delta":null}"#, "a")]);
    check(
        "text /delta by /id",
        "{}",
        &[(r#"{"id":"m1","delta":"a\""}"#, r#"{"m1":"a\""}"#), (r#"{"id":"m1","delta":"b"}"#, r#"{"m1":"a\"b"}"#)],
    );
}

#[test]
fn joins_the_halves_of_a_character() {
    let waiting = "\u{fffd}\u{fe08}\u{fe03}\u{fe0d}";
    check(
        "text",
        "",
        &[
            (r#""Hi \ud83d""#, &format!("Hi {waiting}")),
            (r#""""#, &format!("Hi {waiting}")),
            (r#""\udc4b\ud83d""#, &format!("Hi 👋{waiting}")),
            (r#""\ud83d""#, &format!("Hi 👋\u{fffd}{waiting}")),
            (r#""!\udc4b\ud83d.""#, "Hi 👋\u{fffd}\u{fffd}!\u{fffd}\u{fffd}."),
            (r#""\udc4b""#, "Hi 👋\u{fffd}\u{fffd}!\u{fffd}\u{fffd}.\u{fffd}"),
        ],
    );
    check(
        "text /1 by /0",
        "{}",
        &[
            (r#"["a","\n\ud83d"]"#, &format!(r#"{{"a":"\n{waiting}"}}"#)),
            (r#"["b","\udc4b"]"#, &format!("{{\"a\":\"\\n{waiting}\",\"b\":\"\u{fffd}\"}}")),
            (r#"["a","\udc4b\""]"#, "{\"a\":\"\\n👋\\\"\",\"b\":\"\u{fffd}\"}"),
        ],
    );
}

#[test]
fn names_and_keys_keep_halves_of_characters() {
    check(
        "count by /0",
        "{}",
        &[
            (r#"["\ud83d"]"#, r#"{"\ud83d":1}"#),
            (r#"["\uD83D"]"#, r#"{"\ud83d":2}"#),
            (r#"["\ud83e"]"#, r#"{"\ud83d":2,"\ud83e":1}"#),
        ],
    );
    check("merge", "{}", &[(r#"{"a\udc4b":1}"#, r#"{"a\udc4b":1}"#), (r#"{"a\udc4b":null}"#, "{}")]);
    let insert = r#"{"type":"\ud83d","key":"\udc4b","value":1,"headers":{"operation":"insert"}}"#;
    check("state", "{}", &[(insert, r#"{"\ud83d":{"\udc4b":1}}"#), (insert, r#"{"\ud83d":{"\udc4b":1}}"#)]);
}

#[test]
fn merging_null_gives_null() {
    check("merge", "{}", &[(r#"{"a":1}"#, r#"{"a":1}"#), ("null", "null"), (r#"{"b":2}"#, r#"{"b":2}"#)]);
}

#[test]
fn a_partial_update_keeps_other_members() {
    let event = |operation, value| {
        format!(r#"{{"type":"t","key":"k","value":{value},"headers":{{"operation":"{operation}"}}}}"#)
    };
    check(
        "state partial",
        "{}",
        &[
            (&event("insert", r#"{"b":{"x":1}, "a":1.0}"#), r#"{"t":{"k":{"b":{"x":1}, "a":1.0}}}"#),
            (&event("update", r#"{"c":null,"b":{"y":2}}"#), r#"{"t":{"k":{"b":{"y":2},"a":1.0,"c":null}}}"#),
            (&event("insert", r#"{"c":3}"#), r#"{"t":{"k":{"b":{"y":2},"a":1.0,"c":3}}}"#),
            (&event("delete", "null"), "{}"),
            (&event("upsert", "{}"), r#"{"t":{"k":{}}}"#),
            (&event("update", "1"), r#"{"t":{"k":1}}"#),
        ],
    );
}

#[test]
fn skips_refused_events_but_stops_at_a_full_state() {
    let limits = Limits { state_bytes: 16, ..Limits::default() };
    let mut instance = Fold::parse("sum").expect("a fold").start(Input::Json, &limits).expect("an instance");
    instance.skip_refused();
    instance.fold(br#"[1,"2",3,{}]"#).expect("no error");
    assert_eq!((&*saved(&mut instance), instance.skipped()), ("4", 2));
    let error = instance.fold(br#"[true,123456789012345]"#).expect_err("too large");
    assert_eq!((error.cause, error.folded, instance.skipped()), (Cause::StateSize, 5, 3));
    instance.load(b"7").expect("a state");
    instance.fold(b"[[]]").expect("it still skips");
    assert_eq!(instance.skipped(), 1);
}

/// An instance that saves after each event, and sometimes loads, has the states of one that folds everything at once.
#[test]
fn saving_in_between_changes_nothing() {
    let specs = ["latest /value by /key", "merge /value", "merge /value by /type", "text /text by /key", "text /text"];
    for spec in specs.into_iter().chain(["count by /key", "state", "state partial"]) {
        for seed in 0..10 {
            let mut random = Random(seed);
            let (mut kept, mut events) = (start(spec), Vec::new());
            for step in 0..120 {
                let [kind, key, outer, inner] = [3, 30, 4, 20].map(|limit| random.below(limit));
                let value = random.pick(&["null", "1", r#""a longer text than the others""#, r#"{"x":[]}"#]);
                let value = if random.below(20) == 0 {
                    "null".to_owned()
                } else {
                    format!(r#"{{"{outer}":{{"{inner}":{value}}}}}"#)
                };
                let text = random.pick(&["a", "", r"\n", r"\ud83d", r"\udc4b", r"\udc4b\ud83e"]);
                let operation = random.pick(&["insert", "update", "delete"]);
                let event = format!(
                    r#"{{"type":"{kind}","key":"{key}","value":{value},"text":"{text}","headers":{{"operation":"{operation}"}}}}"#
                );
                kept.fold(format!("[{event}]").as_bytes()).expect(spec);
                events.push(event);
                let state = saved(&mut kept);
                if step % 20 == 19 {
                    let mut whole = start(spec);
                    whole.fold(format!("[{}]", events.join(",")).as_bytes()).expect(spec);
                    assert_eq!((&state, kept.memory()), (&saved(&mut whole), whole.memory()), "{spec}, seed {seed}");
                }
                if random.below(30) == 0 {
                    kept.load(state.as_bytes()).expect(spec);
                }
            }
        }
    }
}

#[test]
fn counts_events() {
    check("count", "0", &[("{}", "1"), ("0", "2")]);
    check("count by /type", "{}", &[(r#"{"type":"a"}"#, r#"{"a":1}"#), (r#"{"type":true}"#, r#"{"a":1,"true":1}"#)]);
    check("count /error", "0", &[(r#"{"error":"x"}"#, "1"), (r#"{"error":null}"#, "1"), ("{}", "1")]);
}

#[test]
fn sums_are_exact() {
    check("sum", "0", &[("0.1", "0.1"), ("0.2", "0.3"), ("-0.3", "0"), ("-1.5e-3", "-0.0015"), ("9.0E2", "899.9985")]);
    check("sum", "0", &[("90071992547409931", "90071992547409931"), ("1e-30", "90071992547409931")]);
    check(
        "sum /cost by /model",
        "{}",
        &[(r#"{"model":"m","cost":0.25}"#, r#"{"m":0.25}"#), (r#"{"model":"m"}"#, r#"{"m":0.25}"#)],
    );
    let mut instance = start("sum");
    for event in ["1e21", "1e999999999999", "1234567890123456789012", "\"1\"", "{}", "true"] {
        let error = instance.fold(format!("[1,{event}]").as_bytes()).expect_err(event);
        assert_eq!((error.cause, error.folded), (Cause::Event, 2), "{event}: {error}");
    }
    assert_eq!(saved(&mut instance), "6");
}

#[test]
fn keeps_the_entities_of_the_state_protocol() {
    check(
        "state",
        "{}",
        &[
            (
                r#"{"type":"user","key":"1","value":{"n":"A"},"headers":{"operation":"insert","txid":"x"}}"#,
                r#"{"user":{"1":{"n":"A"}}}"#,
            ),
            (r#"{"headers":{"control":"snapshot-end","offset":"1_2"}}"#, r#"{"user":{"1":{"n":"A"}}}"#),
            (
                r#"{"type":"tag","key":"t","value":null,"headers":{"operation":"upsert"}}"#,
                r#"{"tag":{"t":null},"user":{"1":{"n":"A"}}}"#,
            ),
            (
                r#"{"type":"user","key":"1","value":2,"old_value":1,"headers":{"operation":"update"}}"#,
                r#"{"tag":{"t":null},"user":{"1":2}}"#,
            ),
            (r#"{"type":"user","key":"1","headers":{"operation":"delete"}}"#, r#"{"tag":{"t":null}}"#),
            (r#"{"headers":{"control":"reset"}}"#, "{}"),
        ],
    );
    let invalid = [
        "1",
        "{}",
        r#"{"headers":{}}"#,
        r#"{"type":"a","key":"b","value":1,"headers":{"operation":"replace"}}"#,
        r#"{"type":"a","key":"b","headers":{"operation":"insert"}}"#,
        r#"{"type":"a","key":"","value":1,"headers":{"operation":"insert"}}"#,
        r#"{"type":"a","value":1,"headers":{"operation":"insert"}}"#,
    ];
    for event in invalid {
        let mut instance = start("state");
        let error = instance.fold(format!("[{event}]").as_bytes()).expect_err(event);
        assert_eq!(error.cause, Cause::Event, "{event}: {error}");
        assert_eq!(saved(&mut instance), "{}");
    }
}

#[test]
fn an_invalid_event_stops_the_fold_before_it() {
    let page = br#"[{"k":"a","v":"x"},{"k":"a","v":"y"},{"k":"b","v":1},{"k":"a","v":"z"}]"#;
    let mut instance = start("text /v by /k");
    let error = instance.fold(page).expect_err("a number is no text");
    assert_eq!(saved(&mut instance), r#"{"a":"xy"}"#);
    // The stored form of the two messages before it.
    assert_eq!(error.folded, br#"{"k":"a","v":"x"},{"k":"a","v":"y"},"#.len() as u64);
    assert_eq!(error.to_string(), "the text is a number, not a string");
    let error = start("count by /k").fold(br#"[{"k":[1]}]"#).expect_err("an array is no key");
    assert_eq!(error.to_string(), "the key at /k is an array, not a string or a number");
    for page in ["", "{}", "[1", "[1]x", "[\u{0}]"] {
        let error = start("count").fold(page.as_bytes()).expect_err(page);
        assert_eq!((error.cause, error.folded), (Cause::Event, 0), "{page}");
    }
    let deep = format!("[{}1{}]", r#"{"a":"#.repeat(200_000), "}".repeat(200_000));
    assert_eq!(start("merge").fold(deep.as_bytes()).expect_err("too deep").cause, Cause::Event);
}

#[test]
fn the_state_has_a_limit() {
    let limits = Limits { state_bytes: 55, ..Limits::default() };
    for spec in ["latest by /k", "merge", "text /v", "merge /v by /k"] {
        let fold = Fold::parse(spec).expect(spec);
        let mut instance = fold.start(Input::Json, &limits).expect("JSON is supported");
        // The same key again does not fill the state.
        for _ in 0..if spec == "text /v" { 1 } else { 100 } {
            instance.fold(br#"[{"k":"a","v":"x"}]"#.as_slice()).unwrap_or_else(|error| panic!("{spec}: {error}"));
        }
        let before = saved(&mut instance);
        let error = instance.fold(br#"[{"k":"b","v":"0123456789012345678901234567890123456789"}]"#).expect_err(spec);
        assert_eq!((error.cause, error.folded), (Cause::StateSize, 0), "{spec}: {error}");
        assert_eq!(saved(&mut instance), before, "{spec}");
        assert_eq!(instance.load(&[b' '; 61]).expect_err(spec).cause, Cause::StateSize);
    }
}

#[test]
fn refuses_states_of_other_folds() {
    let cases = [
        ("count", "\"1\""),
        ("count", "-1"),
        ("sum", "[]"),
        ("state", r#"{"a":1}"#),
        ("state", "[]"),
        ("latest by /id", "1"),
        ("count by /id", r#"{"a":"b"}"#),
        ("text by /id", r#"{"a":1}"#),
        ("merge", "{"),
        ("latest", ""),
    ];
    for (spec, state) in cases {
        let mut instance = start(spec);
        instance.fold(b"[]").expect("an empty page");
        let before = saved(&mut instance);
        let error = instance.load(state.as_bytes()).expect_err(state);
        assert_eq!(error.cause, Cause::State, "{spec} loads {state}: {error}");
        assert_eq!(saved(&mut instance), before);
    }
}
