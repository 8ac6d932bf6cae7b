//! The flags of `ursula stream export`, and the streams that they select.

use std::path::PathBuf;

use clap::Args;
use time::OffsetDateTime;
use ursula_client::List;

use crate::advice::renamed_flag;
use crate::failure::Failure;
use crate::stream::archive::{Beginning, Selection, TimeLimit};
use crate::stream::filter::filter_of;
use crate::time_flag::{self, date_of, rfc3339};

/// Flags of `ursula stream export`.
#[derive(Debug, Args)]
#[command(arg = renamed_flag("before", "until"))]
pub(in crate::stream) struct ExportFlags {
    /// Only streams with this prefix. The default is the whole bucket.
    #[arg(long, default_value = "")]
    pub(super) prefix: String,
    /// Only streams whose attributes match this condition, such as /status=failed. Repeatable.
    #[arg(long = "where", value_name = "CONDITION")]
    conditions: Vec<String>,
    /// Only streams whose name or attributes have this text, in any case. Repeatable.
    #[arg(long, value_name = "TEXT", allow_hyphen_values = true)]
    contains: Vec<String>,
    /// Only streams whose last append is of this time or later, such as 2030-01-31T12:00:00Z, 14:32Z or 7d (ago).
    #[arg(long, value_name = "TIME", value_parser = limit_of)]
    at: Option<TimeLimit>,
    /// Only streams whose last append is before this time.
    #[arg(long, value_name = "TIME", value_parser = limit_of)]
    until: Option<TimeLimit>,
    /// Write to this file instead of standard output. If it has a part of the same export, continue that.
    #[arg(long, value_name = "FILE")]
    pub(super) resume: Option<PathBuf>,
}

impl ExportFlags {
    /// The end of the message after a failure or a signal.
    pub(in crate::stream) fn incomplete(&self) -> &'static str {
        match self.resume {
            Some(_) => "the export is incomplete: the same command continues it",
            None => "the export is incomplete",
        }
    }

    pub(super) fn selection(&self) -> Selection {
        Selection {
            conditions: self.conditions.iter().cloned().collect(),
            contains: self.contains.iter().cloned().collect(),
            at: self.at.clone(),
            until: self.until.clone(),
        }
    }

    /// Whether an export that has begun is the one of these flags.
    pub(super) fn matches(&self, begun: &Beginning) -> bool {
        let wanted = self.selection();
        self.prefix == begun.prefix
            && wanted.conditions == begun.selection.conditions
            && wanted.contains == begun.selection.contains
            && is_same(wanted.at.as_ref(), begun.selection.at.as_ref())
            && is_same(wanted.until.as_ref(), begun.selection.until.as_ref())
    }

    /// The selected streams. The times are those of `selection`, so that `7d` does not move when an export resumes.
    pub(super) fn list(&self, selection: &Selection) -> Result<List, Failure> {
        let filter = filter_of(&self.conditions, &self.contains).ignore_case(true);
        let mut list = List::prefix(&self.prefix).matching(filter);
        if let Some(at) = &selection.at {
            list = list.at(time_of(at)?.into());
        }
        if let Some(until) = &selection.until {
            list = list.until(time_of(until)?.into());
        }
        Ok(list)
    }
}

fn is_same(wanted: Option<&TimeLimit>, begun: Option<&TimeLimit>) -> bool {
    match (wanted, begun) {
        (Some(wanted), Some(begun)) => wanted.flag == begun.flag || wanted.time == begun.time,
        _ => wanted == begun,
    }
}

fn limit_of(flag: &str) -> Result<TimeLimit, String> {
    let time = time_flag::past(flag)?;
    Ok(TimeLimit { flag: flag.to_owned(), time: rfc3339(date_of(time)) })
}

fn time_of(limit: &TimeLimit) -> Result<OffsetDateTime, Failure> {
    let time = time_flag::past(&limit.time).map_err(Failure::refused)?;
    Ok(date_of(time))
}
