//! The flags with the settings of a bucket that can change. Each is a header of the request.

use clap::Args;
use ursula_common::units::{self, UnitError};

/// The value that removes a setting.
const NONE: &str = "none";

#[derive(Debug, Args)]
pub(super) struct Settings {
    /// Let everybody read the streams, also without an access token. --public=false ends that.
    #[arg(long, value_name = "BOOLEAN", num_args = 0..=1, require_equals = true, default_missing_value = "true")]
    public: Option<bool>,
    /// For how long deleted streams can be undeleted: seconds, a time such as 7d, or none.
    #[arg(long, value_name = "DURATION", value_parser = seconds_or_none)]
    keep_deleted: Option<String>,
    /// Delete new streams that name no lifetime when they were not used for this time: seconds, a time such as 30d, or none.
    #[arg(long, value_name = "DURATION", value_parser = seconds_or_none)]
    default_ttl: Option<String>,
    /// How many streams the bucket can have, or none.
    #[arg(long, value_name = "NUMBER", value_parser = number_or_none)]
    max_streams: Option<String>,
    /// How many stored bytes the bucket can have, or none.
    #[arg(long, value_name = "BYTES", value_parser = bytes_or_none)]
    max_bytes: Option<String>,
    /// How many requests each gateway accepts in a second, or none.
    #[arg(long, value_name = "NUMBER", value_parser = number_or_none)]
    max_requests_per_second: Option<String>,
    /// How many bytes in requests each gateway accepts in a second, or none.
    #[arg(long, value_name = "BYTES", value_parser = bytes_or_none)]
    max_bytes_per_second: Option<String>,
    /// How many live reads each gateway serves at the same time, or none.
    #[arg(long, value_name = "NUMBER", value_parser = number_or_none)]
    max_readers: Option<String>,
}

impl Settings {
    /// The headers of the flags that are given.
    pub(super) fn headers(&self) -> Vec<(&'static str, String)> {
        let public = self.public.map(|public| public.to_string());
        let all = [
            ("bucket-public", &public),
            ("bucket-keep-deleted", &self.keep_deleted),
            ("bucket-default-ttl", &self.default_ttl),
            ("bucket-max-streams", &self.max_streams),
            ("bucket-max-bytes", &self.max_bytes),
            ("bucket-max-requests-per-second", &self.max_requests_per_second),
            ("bucket-max-bytes-per-second", &self.max_bytes_per_second),
            ("bucket-max-readers", &self.max_readers),
        ];

        all.into_iter().filter_map(|(header, value)| Some((header, value.clone()?))).collect()
    }
}

fn number_or_none(text: &str) -> Result<String, &'static str> {
    if text == NONE {
        return Ok(NONE.to_owned());
    }

    let number: u64 = text.parse().map_err(|_| "use a whole number without a unit, or none")?;
    Ok(number.to_string())
}

fn bytes_or_none(text: &str) -> Result<String, String> {
    quantity_or_none(text, units::bytes)
}

fn seconds_or_none(text: &str) -> Result<String, String> {
    quantity_or_none(text, units::seconds)
}

fn quantity_or_none(text: &str, parse: fn(&str) -> Result<u64, UnitError>) -> Result<String, String> {
    if text == NONE {
        return Ok(NONE.to_owned());
    }

    let quantity = parse(text).map_err(|error| format!("{error}, or none"))?;
    Ok(quantity.to_string())
}

#[cfg(test)]
mod tests;
