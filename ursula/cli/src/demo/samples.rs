//! The sample data that `ursula demo` shares with the console. Events stay text, so that their keys keep their order.

use std::collections::BTreeMap;

use serde::Deserialize;
use serde_json::Value;
use serde_json::value::RawValue;

const FILE: &str = include_str!("../../../../gateway/console/src/demo.json");

#[derive(Deserialize)]
pub(super) struct Samples {
    pub(super) folds: Vec<Fold>,
    pub(super) streams: Vec<Sample>,
}

#[derive(Deserialize)]
pub(super) struct Fold {
    pub(super) name: String,
    pub(super) prefix: String,
    pub(super) text: String,
}

#[derive(Deserialize)]
pub(super) struct Sample {
    pub(super) name: String,
    pub(super) attributes: Box<RawValue>,
    /// Whether the stream is written with pauses, for readers to watch.
    pub(super) live: bool,
    pub(super) steps: Vec<Step>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Step {
    event: Option<Box<RawValue>>,
    /// The field of the event whose text is written word by word.
    pub(super) split: Option<String>,
    pub(super) pause_ms: Option<u64>,
    pub(super) attributes: Option<Box<RawValue>>,
    #[serde(default)]
    pub(super) close: bool,
}

impl Samples {
    pub(super) fn embedded() -> Samples {
        serde_json::from_str(&compact(FILE)).expect("valid samples")
    }
}

impl Step {
    /// The JSON texts to append: none, the event, or a copy of it for each word.
    pub(super) fn events(&self) -> Vec<String> {
        let Some(event) = self.event.as_deref().map(RawValue::get) else { return Vec::new() };
        let Some(field) = &self.split else { return vec![event.to_owned()] };
        let fields: BTreeMap<String, &RawValue> = serde_json::from_str(event).expect("an object");
        let quoted = fields.get(field).expect("the field to split").get();
        let text: String = serde_json::from_str(quoted).expect("a text to split");
        // `quoted` is a slice of `event`.
        let (before, rest) = event.split_at(quoted.as_ptr().addr() - event.as_ptr().addr());
        let (_, after) = rest.split_at(quoted.len());
        words(&text).into_iter().map(|word| format!("{before}{}{after}", Value::from(word))).collect()
    }
}

/// The words of a text, each with the white space after it.
fn words(text: &str) -> Vec<String> {
    let mut words: Vec<String> = Vec::new();
    for part in text.trim_start().split_inclusive(char::is_whitespace) {
        match words.last_mut() {
            Some(word) if part.trim().is_empty() => word.push_str(part),
            Some(_) | None => words.push(part.to_owned()),
        }
    }
    words
}

/// JSON without white space between its tokens, as the console writes it.
fn compact(json: &str) -> String {
    String::from_utf8_lossy(&ursula_common::json::compact(json.as_bytes()).expect("samples are not deep")).into_owned()
}
