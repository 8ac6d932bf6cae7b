//! The reason of a failed attempt. It comes from a worker, and ends up in terminals and on screens.

use std::sync::Arc;

/// A state can have a million reasons.
const BYTES_MAX: usize = 256;
const ELLIPSIS: char = '…';

/// A text as one line within the limit; `None` if it says nothing.
pub fn reason_of(text: &str) -> Option<Arc<str>> {
    let text = text.trim();
    let is_cut = text.len() > BYTES_MAX;
    let end = if is_cut { text.floor_char_boundary(BYTES_MAX - ELLIPSIS.len_utf8()) } else { text.len() };

    let mut reason = text[..end].replace(is_control, " ");
    if is_cut {
        reason.push(ELLIPSIS);
    }

    let reason = reason.trim();
    if reason.is_empty() { None } else { Some(reason.into()) }
}

/// Also the separators of lines, and the characters that change the direction of the text after them.
fn is_control(character: char) -> bool {
    character.is_control() || matches!(character, '\u{2028}'..='\u{202e}' | '\u{2066}'..='\u{2069}')
}
