//! Commands that messages advise. Users paste them into a shell, so every name and path in them is quoted here.

use std::fmt::{self, Display, Formatter};
use std::path::Path;

use clap::Arg;
use clap::builder::UnknownArgumentValueParser;
pub use ursula_common::shell::shell_word;

/// A command line of `ursula`, which is displayed for a POSIX shell.
#[derive(Debug, Clone)]
#[must_use]
pub struct Advice {
    /// The subcommand, with flags that have no value.
    command: &'static str,
    operands: Vec<String>,
    /// Each flag with its value, quoted already.
    flags: Vec<String>,
}

impl Advice {
    /// A command such as `stream read`.
    pub fn new(command: &'static str) -> Advice {
        Advice { command, operands: Vec::new(), flags: Vec::new() }
    }

    /// Adds an argument that is no flag, such as the name of a stream.
    pub fn operand(mut self, operand: impl Display) -> Advice {
        self.operands.push(operand.to_string());
        self
    }

    /// Adds a flag such as `--bucket`, with its value.
    pub fn flag(mut self, flag: &str, value: impl Display) -> Advice {
        self.flags.push(shell_flag(flag, value));
        self
    }

    /// Adds a flag that takes two values, if there are two.
    pub fn pair(mut self, flag: &str, values: &[String]) -> Advice {
        if let [first, second] = values {
            self.flags.push(format!("{flag} {} {}", shell_word(first), shell_word(second)));
        }

        self
    }
}

impl Display for Advice {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        let operands = self.operands.iter().map(|operand| shell_word(operand));
        let flags = self.flags.iter().cloned();

        // Only after `--` is a word that begins with a dash no flag.
        let needs_separator = self.operands.iter().any(|operand| operand.starts_with('-'));
        let words: Vec<String> = if needs_separator {
            flags.chain(["--".to_owned()]).chain(operands).collect()
        } else {
            operands.chain(flags).collect()
        };

        write!(f, "ursula {}", self.command)?;
        for word in words {
            write!(f, " {word}")?;
        }
        Ok(())
    }
}

/// A flag of `ursula` with its value, which may begin with a dash.
pub fn shell_flag(flag: &str, value: impl Display) -> String {
    let value = value.to_string();
    let separator = if value.starts_with('-') { '=' } else { ' ' };

    format!("{flag}{separator}{}", shell_word(&value))
}

/// A path as an argument of any program, which must not take it for a flag.
pub fn shell_path(path: &Path) -> String {
    let text = path.display().to_string();
    if text.starts_with('-') {
        return shell_word(&format!("./{text}"));
    }

    shell_word(&text)
}

/// A flag that is refused with its new name.
pub(crate) fn renamed_flag(old: &'static str, new: &str) -> Arg {
    let refusal = UnknownArgumentValueParser::suggest(format!("it was renamed to --{new}"));

    Arg::new(old).long(old).hide(true).num_args(0..=1).default_missing_value("").value_parser(refusal)
}

#[cfg(test)]
mod tests;
