//! Filters of reads, searches and lists, as the parameters of a request. The server parses and checks the conditions.

use http::HeaderMap;
use serde_json::Value;

use crate::Error;
use crate::transport::request::{encoded, is};

/// Selects messages. A message must match every condition and contain every text; the default selects all.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
#[must_use]
pub struct Filter {
    conditions: Vec<String>,
    texts: Vec<String>,
    ignores_case: bool,
    join: Option<String>,
}

impl Filter {
    /// Adds a condition of the parameter `where`, such as `/type==[error,tool_call]`, `/ms>500` or `!/error`.
    pub fn condition(mut self, condition: impl Into<String>) -> Filter {
        self.conditions.push(condition.into());
        self
    }

    /// Adds the condition that a JSON pointer has this text, number, bool or null. Neither side can be taken for an operator, and a
    /// text matches only texts.
    pub fn equals(self, pointer: &str, value: impl Into<Value>) -> Filter {
        let is_plain = !pointer.contains(['=', '!', '<', '>'])
            && !pointer.starts_with('"')
            && !pointer.ends_with(char::is_whitespace);
        let pointer = if is_plain { pointer.to_owned() } else { Value::from(pointer).to_string() };
        self.condition(format!("{pointer}={}", value.into()))
    }

    /// Adds a text that a message must contain.
    pub fn contains(mut self, text: impl Into<String>) -> Filter {
        self.texts.push(text.into());
        self
    }

    /// Whether [`Filter::contains`] treats upper and lower case alike.
    pub fn ignore_case(self, ignores_case: bool) -> Filter {
        Filter { ignores_case, ..self }
    }

    /// Finds texts across consecutive messages, in their strings at a JSON pointer such as `/text`. `deltas` stands for the pointers
    /// of known formats, and is the default of a search; `none` is that of a read. Not for following.
    pub fn join(self, pointer: impl Into<String>) -> Filter {
        Filter { join: Some(pointer.into()), ..self }
    }

    /// Whether all messages match.
    pub fn is_empty(&self) -> bool {
        self.conditions.is_empty() && self.texts.is_empty()
    }

    /// The parameters for a [`Request`](crate::request::Request), each after an `&`.
    pub fn query(&self) -> String {
        let conditions = self.conditions.iter().map(|condition| format!("&where={}", encoded(condition)));
        let texts = self.texts.iter().map(|text| format!("&contains={}", encoded(text)));
        let case = (self.ignores_case && self.has_texts()).then(|| "&ignore-case=true".to_owned());
        let join = self.join.iter().filter(|_| self.has_texts()).map(|join| format!("&join={}", encoded(join)));
        conditions.chain(texts).chain(case).chain(join).collect()
    }

    /// The conditions as the parameter `having`.
    pub(crate) fn having(&self) -> String {
        self.conditions.iter().map(|condition| format!("&having={}", encoded(condition))).collect()
    }

    pub(crate) fn has_texts(&self) -> bool {
        !self.texts.is_empty()
    }
}

/// Whether another request may find more.
pub(crate) fn has_more(headers: &HeaderMap) -> Result<bool, Error> {
    match headers.contains_key("stream-has-more") {
        true => Ok(is(headers, "stream-has-more")),
        false => Err(Error::malformed("the response has no Stream-Has-More header: check the URL")),
    }
}
