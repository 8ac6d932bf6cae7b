//! The setting `zone` as it was written.

use serde::{Deserialize, Serialize};
use ursula_common::Zone;

/// The name of a zone, not checked yet. Some clouds number their zones, and digits in the environment arrive as a number.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(untagged, expecting = "expected a name or a whole number: put the value in double quotes")]
pub enum ZoneName {
    /// Such as `eu-west-1a`.
    Text(String),
    /// Such as `1`.
    Number(u64),
}

impl ZoneName {
    pub(super) fn parse(&self) -> Result<Zone, String> {
        match self {
            ZoneName::Text(name) => name.parse(),
            ZoneName::Number(number) => number.to_string().parse(),
        }
    }
}

impl From<&str> for ZoneName {
    fn from(name: &str) -> ZoneName {
        ZoneName::Text(name.to_owned())
    }
}
