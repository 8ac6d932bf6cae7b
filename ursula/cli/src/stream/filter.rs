//! The flags that select messages.

use clap::Args;
use ursula_client::Filter;

use crate::failure::Failure;

/// The filter of `read` and `tail`.
#[derive(Debug, Args)]
pub(super) struct FilterFlags {
    /// Only JSON messages that match this condition, such as /type=tool_call, '/ms>500' or '!/error'. Repeatable.
    #[arg(long = "where", value_name = "CONDITION")]
    conditions: Vec<String>,
    /// Only messages or records with this text. Repeatable.
    #[arg(long, value_name = "TEXT", allow_hyphen_values = true)]
    contains: Vec<String>,
    /// Treat upper and lower case alike in --contains.
    #[arg(long, short, requires = "contains")]
    ignore_case: bool,
}

impl FilterFlags {
    pub(super) fn filter(&self) -> Filter {
        filter_of(&self.conditions, &self.contains).ignore_case(self.ignore_case)
    }
}

/// The filter with all these conditions and texts.
pub(super) fn filter_of(conditions: &[String], texts: &[String]) -> Filter {
    texts.iter().fold(conditions.iter().fold(Filter::default(), Filter::condition), Filter::contains)
}

/// The failure for a response without `Stream-Has-More`: its content is not what was asked for.
pub(super) fn unconfirmed() -> Failure {
    Failure::refused("the response has no Stream-Has-More header: check --url")
}
