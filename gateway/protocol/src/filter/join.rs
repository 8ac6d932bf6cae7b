//! The parameter `join`: which strings of consecutive messages form one text.

use std::sync::LazyLock;

use memchr::memmem;
use ursula_common::json;

use crate::ProtocolError;
use crate::query::invalid;

/// A larger message is no delta. This bounds the work between two pauses.
pub(super) const DELTA_BYTES_MAX: usize = 32 << 10;

/// The deltas of AG-UI, the AI SDK and OpenAI's Responses; of Anthropic's API and the Claude Agent SDK; and of chat completions.
static DELTAS: LazyLock<Vec<json::Pointer>> = LazyLock::new(|| {
    let pointers = ["/delta", "/delta/text", "/event/delta/text", "/choices/0/delta/content"];
    pointers.map(|text| json::Pointer::parse_string(text).expect("these are pointers")).into()
});

/// Which strings are joined.
#[derive(Debug, PartialEq, Eq, Hash)]
pub(super) enum Join {
    Deltas,
    At(json::Pointer),
}

impl Join {
    pub(super) fn parse(text: &str) -> Result<Option<Join>, ProtocolError> {
        match (text, json::Pointer::parse_string(text)) {
            ("none", _) => Ok(None),
            ("deltas", _) => Ok(Some(Join::Deltas)),
            (_, Ok(pointer)) if (1..=1024).contains(&text.len()) => Ok(Some(Join::At(pointer))),
            _ => Err(invalid("join", "must be deltas, none, or a JSON pointer such as /text")),
        }
    }

    /// `false` if these stored messages have no string to join.
    pub(super) fn may_apply(&self, stored: &[u8]) -> bool {
        *self != Join::Deltas || memmem::find(stored, br#""delta""#).is_some()
    }

    /// The inside of the string that a message adds.
    pub(super) fn string<'a>(&self, message: &'a [u8]) -> Option<&'a [u8]> {
        let message = Some(message).filter(|message| message.len() <= DELTA_BYTES_MAX && self.may_apply(message))?;
        let pointers = if let Join::At(pointer) = self { std::slice::from_ref(pointer) } else { &DELTAS };
        let message = str::from_utf8(message).ok()?;
        let string =
            pointers.iter().find_map(|pointer| pointer.find(message).filter(|value| value.starts_with('"')))?;
        Some(json::inside(string.as_bytes(), b'"'))
    }
}
