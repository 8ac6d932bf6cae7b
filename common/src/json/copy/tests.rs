//! The copier accepts what a parser accepts.

use proptest::prelude::*;
use proptest::test_runner::RngSeed;
use serde_json::value::RawValue;

use super::*;
use crate::json::outside_strings;

const TOKENS: [&str; 34] = [
    "{",
    "}",
    "[",
    "]",
    ",",
    ":",
    " ",
    "\n",
    "\t\r",
    "\u{1}",
    "\"",
    "\"a\"",
    "\"a\":",
    "\"long, with  spaces\"",
    "\"\\\"\\\\\"",
    "\"\\ud83d\"",
    "\"\\u12g4\"",
    "\"\\x\"",
    "\"ü\u{7f}\"",
    "\"line\nfeed and more\"",
    "0",
    "12",
    "-",
    ".",
    "e",
    "E+",
    "1.5e-3",
    "true",
    "false",
    "null",
    "nul",
    "[]",
    "{}",
    "{\"a\":",
];

/// What a parser makes of the text, without white space.
fn expected(text: &str) -> Option<Vec<u8>> {
    serde_json::from_str::<&RawValue>(text).ok()?;

    let is_space = |(at, byte): (usize, u8)| byte.is_ascii_whitespace().then_some(at);
    let spaces: Vec<usize> = outside_strings(text.as_bytes(), 0).filter_map(is_space).collect();
    Some(text.bytes().enumerate().filter(|(at, _)| !spaces.contains(at)).map(|(_, byte)| byte).collect())
}

#[test]
fn agrees_with_a_parser_on_all_texts_of_three_tokens_within_a_value() {
    for first in TOKENS {
        for second in TOKENS {
            for third in TOKENS {
                let inner = [first, second, third].concat();
                for text in [format!("[{inner}]"), format!("{{\"b\":[1],{inner}}}"), inner] {
                    assert_eq!(compact(text.as_bytes()), expected(&text), "{text}");
                }
            }
        }
    }
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 2000, rng_seed: RngSeed::Fixed(1), ..ProptestConfig::default() })]

    #[test]
    fn agrees_with_a_parser_on_a_value_with_one_change(at in 0..70_usize, length in 0..3_usize, token in 0..TOKENS.len()) {
        let mut text = r#"{"a": [1, {"b": [], "c": {"d": "0123456789\n"}}, [[-0.5]]], "e": null }  "#.to_owned();
        text.replace_range(at..at + length, TOKENS[token]);

        prop_assert_eq!(compact(text.as_bytes()), expected(&text), "{}", text);
    }
}

#[test]
fn each_message_of_an_array_may_have_the_greatest_depth() {
    let nested = |depth: usize| "[".repeat(depth) + &"]".repeat(depth);
    let messages = |text: String| Copier::new(text.as_bytes()).messages(&mut Vec::new());

    assert!(compact(nested(JSON_DEPTH_MAX).as_bytes()).is_some() && messages(nested(JSON_DEPTH_MAX + 1)).is_some());
    assert!(compact(nested(JSON_DEPTH_MAX + 1).as_bytes()).is_none() && messages(nested(JSON_DEPTH_MAX + 2)).is_none());
}
