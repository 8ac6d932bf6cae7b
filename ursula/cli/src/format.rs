//! The output formats of commands.

use clap::ValueEnum;

/// The values of `--output`: text for people, JSON for programs.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
#[expect(missing_docs, reason = "the comments of variants would become help")]
pub enum Format {
    Text,
    Json,
}
