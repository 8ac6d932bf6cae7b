//! The value of a flag that sets a limit, or removes it with `none`.

use std::fmt;
use std::time::Duration;

use ursula_common::units;

const NONE: &str = "none";

/// A number, of seconds or bytes if the flag has a unit. It is displayed as a header has it.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Limit(pub(crate) Option<u64>);

impl Limit {
    pub(crate) fn number(text: &str) -> Result<Limit, String> {
        Limit::parse(text, |text| text.parse().map_err(|_| "use a whole number without a unit"))
    }

    pub(crate) fn bytes(text: &str) -> Result<Limit, String> {
        Limit::parse(text, units::bytes)
    }

    pub(crate) fn seconds(text: &str) -> Result<Limit, String> {
        Limit::parse(text, units::seconds)
    }

    /// A limit in seconds as a duration.
    pub(crate) fn time(self) -> Option<Duration> {
        self.0.map(Duration::from_secs)
    }

    fn parse<E: fmt::Display>(text: &str, quantity: fn(&str) -> Result<u64, E>) -> Result<Limit, String> {
        if text == NONE {
            return Ok(Limit(None));
        }

        let limit = quantity(text).map_err(|error| format!("{error}, or none"))?;
        Ok(Limit(Some(limit)))
    }
}

impl fmt::Display for Limit {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.0 {
            Some(limit) => limit.fmt(formatter),
            None => formatter.write_str(NONE),
        }
    }
}

#[cfg(test)]
mod tests;
