//! Output for people: text of users that cannot control their terminal.

use std::fmt::Write as _;

/// The text on one line, with escapes of JSON for characters that a terminal would obey or that change the direction of writing.
/// JSON without white space keeps its meaning.
pub(super) fn printable(text: &str) -> String {
    let mut shown = String::with_capacity(text.len());
    for letter in text.chars() {
        if letter.is_control() || matches!(letter, '\u{2028}'..='\u{202e}' | '\u{2066}'..='\u{2069}') {
            write!(shown, "\\u{:04x}", u32::from(letter)).expect("a string takes all");
        } else {
            shown.push(letter);
        }
    }
    shown
}
