//! Colours for terminals, and sizes in readable units.

use std::io::IsTerminal;

use clap::ValueEnum;

/// Whether to use colours: the values of `--color`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub(crate) enum Color {
    /// On a terminal, unless NO_COLOR is set.
    Auto,
    Always,
    Never,
}

/// Adds colours to texts, if they are wanted.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Paint(bool);

impl Paint {
    pub(crate) fn new(color: Color) -> Paint {
        let wanted = || std::io::stdout().is_terminal() && std::env::var_os("NO_COLOR").is_none_or(|no| no.is_empty());
        Paint(match color {
            Color::Auto => wanted(),
            Color::Always => true,
            Color::Never => false,
        })
    }

    /// Marks a problem.
    pub(crate) fn bad(self, text: impl AsRef<str>) -> String {
        self.with("31", text.as_ref())
    }

    /// Marks a change in progress, or a state that an operator chose.
    pub(crate) fn busy(self, text: impl AsRef<str>) -> String {
        self.with("33", text.as_ref())
    }

    /// Marks a heading.
    pub(crate) fn title(self, text: impl AsRef<str>) -> String {
        self.with("1", text.as_ref().trim_end())
    }

    fn with(self, style: &str, text: &str) -> String {
        if self.0 && !text.is_empty() { format!("\x1b[{style}m{text}\x1b[0m") } else { text.to_owned() }
    }
}

/// A number of bytes with a binary unit.
pub fn size(bytes: u64) -> String {
    bytesize::ByteSize(bytes).to_string()
}
