//! Terms agree with conditions.

use super::*;
use crate::AttributePatch;
use crate::work::{self, Meter};

const VALUES: [&str; 16] = [
    "1",
    "1.0",
    "10e-1",
    "-0",
    "0.0",
    "120",
    "1.2e2",
    "true",
    "null",
    r#""1.0""#,
    r#""true""#,
    r#""a\u00e9\n""#,
    r#""aé\n""#,
    r#""""#,
    "12345678901234567890",
    "12345678901234567891",
];

fn attributes(text: &str) -> Attributes {
    Attributes::from_stored(AttributePatch::parse(text.as_bytes()).expect("JSON").as_str()).expect("an object")
}

#[test]
fn attributes_that_meet_an_equality_have_its_term() {
    let mut matches = 0;
    for (operand, value) in VALUES.iter().flat_map(|operand| VALUES.map(|value| (operand, value))) {
        for value in [value.to_owned(), format!("[7,[8],{value}]")] {
            let attributes = attributes(&format!(r#"{{"a/b":{value},"other":2}}"#));
            let condition = Condition::parse(&format!("/a~1b={operand}")).expect("a condition");
            let has_term = attributes.terms(9).expect("few").contains(&condition.term().expect("an equality"));
            let is_met = work::finish(condition.matches(attributes.as_str().as_bytes(), &mut Meter::default()));
            assert!(has_term || !is_met, "{operand} and {value}");
            matches += usize::from(is_met);
        }
    }
    assert!(matches > 50, "{matches}");
}

#[test]
fn terms_tell_keys_and_values_apart_and_never_change() {
    let term = |text| Condition::parse(text).expect("a condition").term();
    assert_ne!(term("/a=1"), term("/b=1"));
    assert_ne!(term("/a=12345678901234567890"), term("/a=12345678901234567891"));
    assert_eq!(
        [term("/user=ada"), term("/n=1.50")],
        [Some(13_152_454_431_762_518_380), Some(5_491_901_060_755_428_161)]
    );
    assert_eq!(["/a!=1", "/a<=1", "/a", "!/a", "/a/b=1", "=1"].map(term), [None; 6]);
}

#[test]
fn limits_the_number_of_terms() {
    let attributes = attributes(r#"{"a":[1,2,2.0],"b":{"c":1},"d":"x"}"#);
    assert_eq!(attributes.terms(3).map(|terms| terms.len()), Some(3));
    assert_eq!(attributes.terms(2), None);
}
