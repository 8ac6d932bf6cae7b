//! The text around a match, without the escapes of JSON. Pure.

use ursula_common::json;

/// The characters on each side of a match.
const CONTEXT: usize = 60;
/// How often the server decodes escapes.
const DEPTH_MAX: usize = 3;

/// A text to find.
pub(super) struct Wanted<'a> {
    pub(super) text: &'a str,
    pub(super) ignores_case: bool,
}

impl Wanted<'_> {
    /// The excerpt of a JSON message, and how often its escapes were decoded for that.
    pub(super) fn in_message(&self, message: &[u8]) -> Option<(String, usize)> {
        let mut text = message.to_vec();
        (1..=DEPTH_MAX).find_map(|depth| {
            text = json::unescaped_until(&text, text.len()).0.into_owned();
            Some((self.in_text(&String::from_utf8_lossy(&text))?, depth))
        })
    }

    /// The excerpt of a text, on one line.
    pub(super) fn in_text(&self, text: &str) -> Option<String> {
        let at = self.position(text)?;
        let start = text[..at].char_indices().nth_back(CONTEXT - 1).map_or(0, |(start, _)| start);
        let after = text[at..].char_indices().nth(self.text.chars().count() + CONTEXT);
        let end = after.map_or(text.len(), |(length, _)| at + length);
        let dots = |is_cut: bool| if is_cut { "…" } else { "" };
        let shown = text[start..end].replace(['\n', '\r', '\t'], " ");
        Some(format!("{}{shown}{}", dots(start > 0), dots(end < text.len())))
    }

    fn position(&self, text: &str) -> Option<usize> {
        if !self.ignores_case {
            return text.find(self.text);
        }
        let lower = |text: &str| text.chars().flat_map(char::to_lowercase).collect::<String>().replace('ς', "σ");
        let mut before = lower(text).find(&lower(self.text))?;
        // A letter can have another length in lower case.
        let is_reached = |(_, letter): &(usize, char)| {
            let rest = before.checked_sub(letter.to_lowercase().map(char::len_utf8).sum());
            before = rest.unwrap_or_default();
            rest.is_none()
        };
        text.char_indices().find(is_reached).map(|(at, _)| at)
    }
}
