//! What conditions match, and their mistakes.

use super::*;
use crate::work::{self, SLICE};

fn matches(condition: &str, value: &str) -> bool {
    measure(condition, value).0
}

/// Whether the value matches, the work for that, and its slices.
fn measure(condition: &str, value: &str) -> (bool, usize, usize) {
    let condition = Condition::parse(condition).unwrap_or_else(|problem| panic!("{condition} {problem}"));
    let mut meter = Meter::default();
    let mut test = Box::pin(condition.matches(value.as_bytes(), &mut meter));
    let (matches, slices) = (1..).find_map(|slices| Some((work::advance(test.as_mut())?, slices))).expect("an end");
    drop(test);
    (matches, meter.used(), slices)
}

#[test]
fn the_work_is_linear_in_the_value_and_comes_in_slices() {
    let numbers = format!("[{}2]", "1,".repeat(50_000));
    let nested = format!("{}{numbers}{}", r#"{"a":"#.repeat(400), "}".repeat(400));
    let members = format!("{{{}\"a\":2}}", r#""a":1,"#.repeat(20_000));
    let (deep, long) = ("/a".repeat(400), "7".repeat(1000));
    for (condition, value, expected) in [
        (format!("!={long}"), &numbers, true),
        ("=2".to_owned(), &numbers, true),
        ("/50000=2".to_owned(), &numbers, true),
        (format!("{deep}=2"), &nested, true),
        (format!("{deep}/b"), &nested, false),
        ("/b".to_owned(), &nested, false),
        ("/a=1".to_owned(), &members, false),
    ] {
        let (matches, used, slices) = measure(&condition, value);
        assert_eq!(matches, expected, "{condition:.20}");
        assert!((value.len()..=16 * value.len()).contains(&used), "{condition:.20}: {used}");
        assert!(used / slices <= SLICE + 100, "{condition:.20}: {used} in {slices} slices");
    }
}

#[test]
fn the_last_of_equal_keys_counts_at_each_step() {
    assert!(!matches("/a/b", r#"{"a":{"b":1},"a":2}"#) && !matches("/a/0=1", r#"{"a":[1],"a":[]}"#));
    assert!(matches("/a/b=2", r#"{"a":{"b":[1]},"c":{"b":1},"a":{"b":2,"c":{"b":3}},"b":[{"a":1}]}"#));
}

#[test]
fn a_text_is_compared_beyond_the_length_of_the_operand() {
    let escaped = |count| format!("\"{}\"", r"\u0061".repeat(count));
    let found =
        [2, 3, 4, 100].map(|count| ["<aaa", "=aaa", ">aaa"].map(|condition| matches(condition, &escaped(count))));
    assert_eq!(found, [[true, false, false], [false, true, false], [false, false, true], [false, false, true]]);
}

#[test]
fn finds_values_and_compares_them() {
    let message = r#"{"type":"a","type":"tool_call","\u00fc":"gr\u00fc\u00df \ud83d\ude00","id":42,"code":"42","ok":true,"error":null,
        "tags" : [ "x", 7, ["y"] ],"a/b":{"~":{"":1}},"a=b":"=\"","text":"a,\"type\":\"}"}"#;
    let matching = [
        "/type=tool_call",
        "/type!=a",
        "/missing!=a",
        "/ü=grüß 😀",
        "/id=42",
        "/id=4.2e1",
        "/code=42",
        r#"/code="42""#,
        "/id>9",
        r#"/code<"9""#,
        "/id>=42",
        "/id<=42",
        "/ok=true",
        "/error=null",
        "/error",
        "!/missing",
        "!/id/deeper",
        "/tags=x",
        "/tags>6",
        "/tags!=y",
        "/tags/1=7",
        "/tags/2=y",
        "/a~1b/~0/=1",
        r#""/a=b"="=\"""#,
        "/type>tool",
        r#"/text=a,"type":"}"#,
    ];
    let others = [
        "/type=a",
        "/type=tool",
        "/type=",
        "/missing=",
        "/missing<1",
        r#"/id="42""#,
        "/id=042",
        "/code=42.0",
        "/id>42",
        "/id<x",
        r#"/ok="true""#,
        "/ok>=true",
        "!/error",
        "/missing",
        "/tags!=x",
        "/tags/01",
        "/tags/+1",
        "/tags/3",
        "/tags/-",
        "/a~1b=1",
    ];
    matching.iter().for_each(|condition| assert!(matches(condition, message), "{condition}"));
    others.iter().for_each(|condition| assert!(!matches(condition, message), "{condition}"));
    assert!(matches(">5", "6") && matches("=a", r#""a""#) && matches("!=a", "{}") && !matches("/0", "[ ]"));
}

#[test]
fn a_star_means_any_element_of_an_array() {
    let message =
        r#"{"content":[7,{"name":"read","in":[[1],[2,3]]},{"name":"search"},[],{"text":"a"}],"*":{"*":1},"no":[]}"#;
    let matching =
        ["/content/*/name=search", "/content/*/name=read", "/content/*/name!=x", "/content/*/text", "/content/*=7"];
    let others = ["/content/*/name=x", "/content/*/name!=read", "/content/*/id", "/no/*", "/content/1/*", "/*/name"];
    for condition in matching.into_iter().chain(["/content/*/in/*/*>2", "!/no/*", "/*/*=1"]) {
        assert!(matches(condition, message), "{condition}");
    }
    others.iter().for_each(|condition| assert!(!matches(condition, message), "{condition}"));
    assert!(!matches("/a/*/b=1", r#"{"a":[{"b":1}],"a":[{"b":1,"b":2}]}"#));
}

#[test]
fn a_list_accepts_each_of_its_values() {
    let message = r#"{"type":"a|b","id":42,"ok":null,"tags":["x","y,]"],"list":"[a]"}"#;
    let matching = ["/type=a|b", "/list=[a]", "/type==[c, a|b]", "/id==[7,4.2e1]", "/ok==[true,null]", "/no!==[1]"];
    let others = ["/type==[a,b]", r#"/id==["42",7]"#, "/id!==[1,42]", "/no==[null]", "/tags==[y,z]"];
    for condition in matching.into_iter().chain([r#"/tags==["z","y,]"]"#]) {
        assert!(matches(condition, message), "{condition}");
    }
    others.iter().for_each(|condition| assert!(!matches(condition, message), "{condition}"));
}

#[test]
fn compares_numbers_exactly() {
    let ascending: [&[&str]; 12] = [
        &["-1e400"],
        &["-10", "-1e1", "-10.0"],
        &["-9.5"],
        &["-0.001", "-1E-3"],
        &["0", "-0", "0.00", "0e99"],
        &["1e-400"],
        &["0.5", "5e-1", "0.050e+1"],
        &["0.51"],
        &["100", "1e2"],
        &["9007199254740992"],
        &["9007199254740993"],
        &["1e99999999999999999999"],
    ];
    let ranked = || ascending.iter().enumerate().flat_map(|(rank, equal)| equal.iter().map(move |text| (rank, text)));
    for ((rank, value), (other, operand)) in ranked().flat_map(|one| ranked().map(move |other| (one, other))) {
        let found = ["<", "=", ">"].map(|operator| matches(&format!("{operator}{operand}"), value));
        assert_eq!(found, [rank < other, rank == other, rank > other], "{value} and {operand}");
    }
}

#[test]
fn orders_a_number_only_among_numbers() {
    for condition in [">500", ">=500", "<500", "<=500"] {
        for value in [r#""9""#, r#""unknown""#, r#""500""#, r#""1""#, r#"["9","1"]"#] {
            assert!(!matches(condition, value), "{value}{condition}");
        }
    }
    assert!(matches(">500", r#"["9",501]"#) && matches(r#">"500""#, r#""9""#) && !matches(r#">"500""#, "501"));
    assert!(matches(">2030-01-01", r#""2030-01-31""#), "a date is no number");
}

#[test]
fn names_the_mistake_in_a_condition() {
    let long = format!("/{}", "a".repeat(FILTER_TERM_BYTES_MAX));
    for (text, words) in [
        ("", "1 to 1024"),
        (&long, "1 to 1024"),
        ("type=a", "JSON pointer"),
        ("/a~2=1", "~0"),
        ("/a~", "~0"),
        ("/a==1", "unknown operator"),
        ("/a==[]", "1 to 64 values"),
        ("/a==[1,2", "1 to 64 values"),
        ("/a==[1,,2]", "1 to 64 values"),
        (&format!("/a==[{}1]", "1,".repeat(64)), "1 to 64 values"),
        ("/a>==[1]", "unknown operator"),
        ("/a=>1", "unknown operator"),
        ("/a!1", "one of the operators"),
        ("!", "one of the operators"),
        ("/a = 1", "space"),
        ("!/a=1", "! only before"),
        ("/a=\"b", "value in quotes"),
        ("\"/a=1", "pointer in quotes"),
    ] {
        let problem = Condition::parse(text).expect_err(text);
        assert!(problem.contains(words), "{text}: {problem}");
    }
}
