//! The name of a zone: a set of machines that can fail together, such as a rack or an availability zone.

use std::collections::BTreeMap;
use std::fmt;
use std::str::FromStr;
use std::sync::Arc;

use crate::NodeId;

/// The limit of a label in Kubernetes, where names of zones often come from.
const ZONE_BYTES_MAX: usize = 63;

/// The valid name of a zone.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct Zone(Arc<str>);

/// The zone of each node that has one.
pub type Zones = BTreeMap<NodeId, Zone>;

impl Zone {
    /// The name.
    pub fn as_str(&self) -> &str {
        &self.0
    }
}

impl FromStr for Zone {
    type Err = String;

    fn from_str(name: &str) -> Result<Zone, String> {
        let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || b"-_.".contains(&byte);
        if (1..=ZONE_BYTES_MAX).contains(&name.len()) && name.bytes().all(is_allowed) {
            return Ok(Zone(name.into()));
        }
        Err(format!("zone must be 1 to {ZONE_BYTES_MAX} ASCII letters, digits, '-', '_' or '.', not {name:?}"))
    }
}

impl fmt::Display for Zone {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

#[cfg(test)]
mod tests;
