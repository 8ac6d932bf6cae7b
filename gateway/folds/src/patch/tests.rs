//! Tests of patches between states.

use serde_json::{Value, json};

use super::*;
use crate::tests::Random;

/// Applies a patch as RFC 6902 says.
fn apply(document: &mut Value, patch: &[u8]) {
    for operation in serde_json::from_slice::<Vec<Value>>(patch).expect("a patch") {
        let (path, value) = (operation["path"].as_str().expect("a path"), operation["value"].clone());
        if operation["op"] == "replace" {
            *document.pointer_mut(path).expect("a value to replace") = value;
            continue;
        }
        let (parent, last) = path.rsplit_once('/').expect("a parent");
        let name = last.replace("~1", "/").replace("~0", "~");
        match (operation["op"].as_str(), document.pointer_mut(parent).expect("a parent")) {
            (Some("add"), Value::Object(members)) => drop(members.insert(name, value)),
            (Some("add"), Value::Array(elements)) => elements.insert(name.parse().expect("an index"), value),
            (Some("remove"), Value::Object(members)) => drop(members.remove(&name).expect("a member to remove")),
            (Some("remove"), Value::Array(elements)) => drop(elements.remove(name.parse().expect("an index"))),
            _ => panic!("{operation}"),
        }
    }
}

/// A random text, and another one that differs at some places. Names may be repeated, and written in two ways.
fn pair(random: &mut Random, depth: usize) -> [String; 2] {
    let kind = random.below(if depth == 0 { 1 } else { 4 });
    if kind == 0 {
        let long = format!("\"{}\"", "ä".repeat(random.pick(&[40, 40, 40, 200, 3000])));
        let values = ["1", "12", "1.5", "null", "true", "\"\"", "[]", "{}", &long, &long, &long];
        let old = random.pick(&values);
        return [old, if random.below(8) == 0 { random.pick(&values) } else { old }].map(str::to_owned);
    }
    let mut parts = [Vec::new(), Vec::new()];
    for index in 0..random.below(7) {
        let names = ["a", r"\u0061", "a/b", "~", "", r#"\""#, "0"];
        let name = if random.below(4) == 0 { random.pick(&names).to_owned() } else { format!("m{index}") };
        let name = if kind == 1 { String::new() } else { format!("\"{name}\"{}", random.pick(&[":", " : "])) };
        let missing = random.below(16);
        for (side, value) in pair(random, depth - 1).into_iter().enumerate().filter(|(side, _)| *side != missing) {
            let at = if random.below(16) == 0 { 0 } else { parts[side].len() };
            parts[side].insert(at, format!("{name}{value}"));
        }
    }
    let (open, close) = if kind == 1 { ('[', ']') } else { ('{', '}') };
    parts.map(|parts| format!("{open}{}{close}", parts.join(random.pick(&[",", ",", ",", ",\n"]))))
}

#[test]
fn a_patch_gives_the_new_value() {
    let mut patches = 0;
    for seed in 0..1500 {
        let [old, new] = pair(&mut Random(seed), 3);
        let Some(patch) = diff(old.as_bytes(), new.as_bytes()) else { continue };
        let [mut document, expected] = [&old, &new].map(|text| serde_json::from_str::<Value>(text).expect("JSON"));
        apply(&mut document, &patch);
        assert_eq!(document, expected, "seed {seed}");
        assert!(patch.len() < new.len());
        patches += usize::from(patch != b"[]");
    }
    assert!(patches > 500, "{patches} patches");
}

#[test]
fn only_json_has_a_patch() {
    for seed in 0..1500 {
        let mut random = Random(seed);
        let mut texts = pair(&mut random, 2).map(String::into_bytes);
        if random.below(2) == 0 {
            texts[1] = texts[0].clone();
        }
        let (at, byte) = (random.below(usize::MAX), random.pick(b"{}[],:\"\\ 1x\xff"));
        for side in random.pick(&[&[0][..], &[1], &[0, 1]]) {
            let text = &mut texts[*side];
            let marks: Vec<usize> = (0..text.len()).filter(|at| text[*at].is_ascii()).collect();
            text[marks[at % marks.len()]] = byte;
        }
        let is_json = texts.iter().all(|text| serde_json::from_slice::<Value>(text).is_ok());
        assert!(diff(&texts[0], &texts[1]).is_none() || is_json, "seed {seed}");
    }
}

#[test]
fn unchanged_parts_are_checked_too() {
    let valid =
        ["0", "-0.5", "10e1", "1E-2", r#"{"a":[],"b":{}}"#, "[[1],null, false]", r#""\n""#, "[[[[[[[[[[1]]]]]]]]]]"];
    let invalid = [
        "01",
        "-",
        "1.",
        ".5",
        "1e",
        "tru",
        "nulll",
        "[1,]",
        "[,]",
        "[1}",
        "{]",
        r#"{"a"}"#,
        r#"{"a":1,}"#,
        "{1:1}",
        "\"\n\"",
        r#""\x""#,
    ];
    for value in valid.into_iter().chain(invalid) {
        let long = "x".repeat(5000);
        for text in [format!(r#"[1,{value},"{long}",#]"#), format!(r#"{{"a":1,"b":{value},"c":"{long}","d":#}}"#)] {
            let patch = diff(text.replace('#', "1").as_bytes(), text.replace('#', "2").as_bytes());
            assert_eq!(patch.is_some(), valid.contains(&value), "{value}");
        }
    }
}

#[test]
fn a_small_change_has_a_small_patch() {
    let rows: Vec<Value> = (0..3000).map(|id| json!({ "id": id, "text": "some text" })).collect();
    let totals: serde_json::Map<_, _> = (0..3000).map(|id| (format!("k{id}"), json!(id))).collect();
    let old = json!({ "rows": rows, "totals": totals }).to_string();
    let (first, last) = (r#"{"id":0,"text":"some text"},"#, r#"{"id":2999,"text":"some text"}"#);
    let digits = "1234567890123456789012345678901234567890.10";
    let cases = [
        (last, format!("{last},7"), r#"{"op":"add","path":"/rows/3000","value":7}"#.to_owned()),
        (first, format!("7,{first}"), r#"{"op":"add","path":"/rows/0","value":7}"#.to_owned()),
        (first, String::new(), r#"{"op":"remove","path":"/rows/0"}"#.to_owned()),
        (":1500,", format!(":{digits},"), format!(r#"{{"op":"replace","path":"/rows/1500/id","value":{digits}}}"#)),
        (r#""k17":17,"#, String::new(), r#"{"op":"remove","path":"/totals/k17"}"#.to_owned()),
        (
            r#""k17""#,
            r#""/\ud83d":1,"k17""#.to_owned(),
            r#"{"op":"add","path":"/totals/~1\ud83d","value":1}"#.to_owned(),
        ),
        ("", String::new(), String::new()),
    ];
    for (part, other, operation) in cases {
        let patch = diff(old.as_bytes(), old.replacen(part, &other, 1).as_bytes()).expect("a patch");
        assert_eq!(String::from_utf8_lossy(&patch), format!("[{operation}]"));
    }
}

#[test]
fn deep_values_and_long_names_are_bounded() {
    let nested = |value| format!(r#"["{}",{}{value}{}]"#, "x".repeat(999), "[".repeat(50_000), "]".repeat(50_000));
    assert!(diff(nested(1).as_bytes(), nested(2).as_bytes()).expect("a patch").starts_with(br#"[{"op":"replace""#));
    let named = |value| format!(r#"{{"{}":[{}]}}"#, "n".repeat(200_000), [value; 100_000].join(","));
    assert_eq!(diff(named("1").as_bytes(), named("2").as_bytes()), None);
}
