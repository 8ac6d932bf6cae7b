//! Output for people: text of users that cannot control their terminal, and progress that replaces itself.

use std::fmt::Write as _;
use std::io::{IsTerminal, Write, stderr};
use std::time::Duration;

use tokio::time::Instant;

/// How often progress is shown.
const INTERVAL: Duration = Duration::from_millis(200);
/// Returns to the beginning of the line, and clears it.
const CLEAR: &str = "\r\x1b[K";

/// The text on one line, with escapes of JSON for characters that a terminal would obey or that change the direction of writing.
/// JSON without white space keeps its meaning.
pub(crate) fn printable(text: &str) -> String {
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

/// A number with its noun, such as `1 stream`.
pub fn counted(count: u64, noun: &str) -> String {
    format!("{count} {noun}{}", if count == 1 { "" } else { "s" })
}

/// A line of progress on standard error, if that is a terminal. The line disappears with this value.
pub(super) struct Meter {
    is_visible: bool,
    /// When the current line was shown.
    shown_at: Option<Instant>,
}

impl Meter {
    pub(super) fn new(is_wanted: bool) -> Meter {
        Meter { is_visible: is_wanted && stderr().is_terminal(), shown_at: None }
    }

    /// Replaces the line, unless it is new.
    pub(super) fn show(&mut self, line: impl FnOnce() -> String) {
        if self.is_visible && self.shown_at.is_none_or(|at| at.elapsed() >= INTERVAL) {
            self.shown_at = Some(Instant::now());
            // Progress that cannot be shown must not stop the work.
            let _ = write!(stderr(), "{CLEAR}{}", line());
        }
    }

    /// Prints a message that stays.
    pub(super) fn say(&mut self, text: &str) {
        self.clear();
        super::say(&printable(text));
    }

    fn clear(&mut self) {
        if self.shown_at.take().is_some() {
            let _ = write!(stderr(), "{CLEAR}");
        }
    }
}

impl Drop for Meter {
    fn drop(&mut self) {
        self.clear();
    }
}
