//! Texts in all forms, and conditions compared with a JSON parser.

use proptest::prelude::*;
use serde_json::{Value, json};
use ursula_common::Lineage;
use ursula_common::work::{self, SLICE};

use super::*;
use crate::Joined;

fn filter(query: &str) -> Filter {
    Filter::parse(Some(query)).expect(query)
}

fn matches(filter: &Filter, kind: DataKind, stored: &[u8]) -> bool {
    work::finish(filter.matches(kind, stored, &mut Meter::default()))
}

fn encoded(text: &str) -> String {
    percent_encoding::utf8_percent_encode(text, percent_encoding::NON_ALPHANUMERIC).to_string()
}

#[test]
fn finds_text_however_it_is_stored() {
    let latin = DataKind::Converted(encoding_rs::WINDOWS_1252);
    let found: [(&str, DataKind, &[u8]); 7] = [
        ("contains=gr%C3%BC%C3%9F", DataKind::Json, br#"{"a":"gr\u00fc\u00DF"}"#),
        ("contains=a%0Ab%22&contains=404", DataKind::Json, br#"["a\nb\"",404]"#),
        ("contains=%5Cn", DataKind::Json, br#""\\n""#),
        ("contains=GR%C3%9C&ignore-case=true", DataKind::Json, br#""gr\u00fc""#),
        ("contains=%CE%9F%CE%A3&ignore-case=true", DataKind::Text, "λόγος".as_bytes()),
        ("contains=%C3%BC", latin, b"gr\xfc"),
        ("contains=Ab+c&ignore-case=true", DataKind::Base64, b"\xffaB C\x00"),
    ];
    let missed: [(&str, DataKind, &[u8]); 5] = [
        ("contains=u00fc", DataKind::Json, br#""\u00fc""#),
        ("contains=%0A", DataKind::Json, br#""\\n""#),
        ("contains=A", DataKind::Text, b"a"),
        ("contains=a&contains=b", DataKind::Text, b"a"),
        ("where=!/a", DataKind::Text, b"{}"),
    ];
    found.iter().for_each(|(query, kind, stored)| assert!(matches(&filter(query), *kind, stored), "{query}"));
    missed.iter().for_each(|(query, kind, stored)| assert!(!matches(&filter(query), *kind, stored), "{query}"));
}

#[test]
fn finds_values_and_not_keys() {
    let stored = br#"{"type":"a:b","list":[{"key":-1.5},true],"":"say \"type\""}"#;
    let finds = |text| matches(&filter(&format!("contains={}", encoded(text))), DataKind::Json, stored);

    assert_eq!(["a:b", "-1.5", "true", "\"type\""].map(finds), [true; 4]);
    assert_eq!(["list", "key", "type\":", "b\",", "5},t", "{", "b-1"].map(finds), [false; 7]);
}

#[test]
fn finds_text_in_json_within_a_string() {
    let ascii = |json: String| json.replace('ö', r"\u00f6").replace('😀', r"\ud83d\ude00");
    for padding in 0..13 {
        let mut stored = json!({"in": format!("{}Köln😀 C:\\tmp \"a b\"", "x".repeat(padding))}).to_string();
        for depth in 1..=4 {
            stored = ascii(stored);
            for text in ["kÖln😀", r"C:\tmp", "\"a b\""] {
                let filter = filter(&format!("contains={}&ignore-case=true", encoded(text)));
                assert_eq!(matches(&filter, DataKind::Json, stored.as_bytes()), depth <= 3, "{text} in {stored}");
                assert!(work::finish(filter.may_match(DataKind::Json, stored.as_bytes(), &mut Meter::default())));
            }
            stored = json!({"output": stored}).to_string();
        }
    }
    assert!(!matches(&filter("contains=%22C:Users"), DataKind::Json, br#""\"C:\\Users\"""#));
}

#[test]
fn equal_filters_are_one_key() {
    assert_eq!(filter("contains=A&ignore-case=true&where=/a"), filter("where=%2Fa&contains=a&ignore-case=true"));
    assert_ne!(filter("contains=a"), filter("contains=a&ignore-case=true"));
    assert!(filter("offset=-1&ignore-case=false").is_empty());
}

const TEXT: &str = "[ab\"\\\\,:{}\\[\\]ü😀\n ]{0,12}";

fn value() -> impl Strategy<Value = Value> {
    let leaf =
        prop_oneof![TEXT.prop_map(Value::from), (-2..3).prop_map(Value::from), Just(json!(null)), Just(json!(true))];
    leaf.prop_recursive(3, 16, 4, |inner| {
        let object = prop::collection::btree_map("[a\"ü]{0,2}", inner.clone(), 0..4).prop_map(|members| json!(members));
        prop_oneof![prop::collection::vec(inner, 0..4).prop_map(Value::from), object]
    })
}

/// All values in a value, with their pointers.
fn parts(pointer: &str, value: &Value) -> Vec<(String, Value)> {
    let children: Vec<(String, &Value)> = match value {
        Value::Array(elements) => elements.iter().enumerate().map(|(at, one)| (at.to_string(), one)).collect(),
        Value::Object(members) => members.iter().map(|(key, one)| (key.clone(), one)).collect(),
        _ => Vec::new(),
    };
    let below = children.into_iter().flat_map(|(step, one)| parts(&format!("{pointer}/{step}"), one));
    below.chain([(pointer.to_owned(), value.clone())]).collect()
}

proptest! {
    /// Compares with a search in the whole text up to each message.
    #[test]
    fn a_joined_text_belongs_to_the_message_in_which_it_ends(
        deltas in prop::collection::vec(prop::option::weighted(0.9, "[xyÜ\n]{0,3}"), 1..30),
        text in "[xyÜ\n]{1,4}",
        ignores_case: bool,
        first in 0..30usize,
    ) {
        let message = |(at, delta): (usize, &Option<String>)| match at % 2 {
            0 => format!("{},", json!({"delta": delta})),
            _ => format!("{},", json!({"choices": [{"delta": {"content": delta}}]})),
        };
        let messages: Vec<String> = deltas.iter().enumerate().map(message).collect();
        let wanted = if ignores_case { text.to_lowercase() } else { text.clone() };
        let filter = filter(&format!("contains={}&join=deltas&ignore-case={ignores_case}", encoded(&wanted)));
        let (before, page) = messages.split_at(first % messages.len());
        let (before, page) = (before.concat(), page.concat());
        let items = |start: usize, stored: &String| {
            crate::records::Items::new(DataKind::Json, Lineage::default(), ursula_common::Offset(start as u64), stored.clone().into(), Vec::new())
        };
        let (mut joined, meter) = (Joined::new(&filter), &mut Meter::default());
        if Joined::may_begin_before(&filter, &items(0, &page)) {
            work::finish(joined.extend(items(0, &before), meter));
        }
        work::finish(joined.extend(items(before.len(), &page), meter));
        for (at, mut item) in (first % messages.len()..).zip(items(before.len(), &page)) {
            let run: Vec<&str> = deltas[..=at].iter().rev().map_while(Option::as_deref).collect();
            let (whole, own) = (run.iter().rev().copied().collect::<String>(), run.first().map_or(0, |own| own.len()));
            let is_expected = (whole.len() - own + 1..=whole.len()).any(|end| whole.as_bytes()[..end].ends_with(text.as_bytes()));
            prop_assert_eq!(work::finish(joined.matches(&mut item, meter)), is_expected, "message {}", at);
            let shown = item.joined.as_deref().or(run.first().copied());
            prop_assert!(!is_expected || shown.is_some_and(|shown| shown.contains(&text)));
        }
    }

    #[test]
    fn conditions_agree_with_a_parser(message in value(), other in value(), escapes: bool) {
        let stored = message.to_string();
        let stored = if escapes { stored.replace('ü', r"\u00fc").replace('😀', r"\ud83d\ude00") } else { stored };
        for (pointer, wanted) in [parts("", &message), parts("", &other)].concat() {
            let matches = |rest: &str| {
                let condition = encoded(&format!("{}{rest}", json!(pointer)));
                self::matches(&filter(&format!("where={condition}")), DataKind::Json, stored.as_bytes())
            };
            let found = message.pointer(&pointer);
            prop_assert_eq!(matches(""), found.is_some());
            if !wanted.is_array() && !wanted.is_object() {
                let is_equal = |found: &Value| *found == wanted || found.as_array().is_some_and(|all| all.contains(&wanted));
                prop_assert_eq!(matches(&format!("={wanted}")), found.is_some_and(is_equal));
            }
        }
        for text in parts("", &message).iter().filter_map(|(_, one)| one.as_str()).filter(|text| !text.is_empty()) {
            let query = format!("contains={}&ignore-case=true", encoded(&text.to_uppercase()));
            prop_assert!(matches(&filter(&query), DataKind::Json, stored.as_bytes()));
        }
    }
}

#[test]
fn the_quick_check_rejects_nothing_that_matches() {
    let spellings = [
        "k", "K", "\u{212a}", "\\u212A", "\\u004b", "i", "\u{130}", "\\u0130", "ü", "Ü", "\\u00fc", "\\n", "n", "\\\"",
        "\\\\", "\\/", "\\ud800",
    ];
    let texts = ["k", "ki", "%C3%BC", "%0A", "n", "%22%22", "%5C", "/", "%EF%BF%BD"];
    let queries =
        texts.into_iter().flat_map(|text| ["", "&ignore-case=true"].map(|case| format!("contains={text}{case}")));
    for query in queries {
        let (filter, mut outcomes) = (Filter::parse(Some(&query)).expect("a filter"), [0; 2]);
        for message in spellings.iter().flat_map(|one| spellings.map(|other| format!("\"{one}{other}\""))) {
            for kind in [DataKind::Json, DataKind::Text] {
                let may_match = work::finish(filter.may_match(kind, message.as_bytes(), &mut Meter::default()));
                assert!(may_match || !matches(&filter, kind, message.as_bytes()), "{query} in {message} of {kind:?}");
                outcomes[usize::from(may_match)] += 1;
            }
        }
        assert!(outcomes[0] > 0 || (query.contains("ignore") && query.contains(['C', 'E'])), "{query} rejects nothing");
    }
}

#[test]
fn a_text_is_found_wherever_the_pieces_end() {
    let utf16: Vec<u8> = "Grü😀ße".encode_utf16().flat_map(u16::to_le_bytes).collect();
    let query = format!("contains={}&contains=xg&ignore-case=true", encoded("RÜ😀ß"));
    for (kind, filler, text) in [
        (DataKind::Json, &b"x"[..], &br"\u0047r\u00fc\ud83d\ude00\u00dfe"[..]),
        (DataKind::Text, b"x", "GrÜ😀ße".as_bytes()),
        (DataKind::Converted(encoding_rs::UTF_16LE), b"x\0", &utf16),
    ] {
        for count in 0..20 {
            let stored = [&filler.repeat(count), text, filler].concat();
            assert_eq!(matches(&filter(&query), kind, &stored), count > 0, "{kind:?} after {count}");
            assert!(count == 0 || work::finish(filter(&query).may_match(kind, &stored, &mut Meter::default())));
        }
    }
}

#[test]
fn a_search_for_texts_pauses_within_a_message() {
    let (filter, stored) = (filter(&format!("{}ignore-case=true", "contains=ab&".repeat(16))), "Ü".repeat(10_000));
    for is_quick in [false, true] {
        let mut meter = Meter::default();
        let mut search = Box::pin(async {
            match is_quick {
                true => filter.may_match(DataKind::Json, stored.as_bytes(), &mut meter).await,
                false => filter.matches(DataKind::Json, stored.as_bytes(), &mut meter).await,
            }
        });
        let (found, slices) = (1..).find_map(|slices| Some((work::advance(search.as_mut())?, slices))).expect("an end");
        drop(search);
        assert!(!found && slices > 10 && meter.used() / slices < 2 * SLICE, "{} in {slices} slices", meter.used());
    }
}
