//! The oldest release whose running servers this one works with. Stored data of older releases still opens.
//! See `docs/adr/0075-servers-have-a-floor.md`.
//!
//! Code that only serves a running server of an earlier release has a comment that begins with "Fallback for" and that
//! release. A test finds those that are below the floor.

use tonic::Request;
use tonic::metadata::AsciiMetadataValue;
use ursula_common::FeatureLevel;

use crate::admin::v1::NodeStatus;

/// The floor.
pub const OLDEST_PEER: &str = "0.5.0";

/// Metadata of a lane: the highest feature level that its gateway supports.
const GATEWAY_LEVEL: &str = "ursula-feature-level";

/// Adds the feature level of this release to the request for a lane.
pub fn with_gateway_level<T>(mut request: Request<T>) -> Request<T> {
    request.metadata_mut().insert(GATEWAY_LEVEL, AsciiMetadataValue::from(FeatureLevel::LATEST.0));
    request
}

/// Whether the request for a lane comes from a gateway that lacks the feature level of this release.
pub fn is_of_old_gateway<T>(request: &Request<T>) -> bool {
    let level = request.metadata().get(GATEWAY_LEVEL).and_then(|level| level.to_str().ok()?.parse().ok());
    level.is_none_or(|level| FeatureLevel(level) < FeatureLevel::LATEST)
}

/// Why a server is refused, and what its operator can do. `server` names it, and `release` says what it runs.
pub fn below_floor(server: &str, release: &str) -> String {
    format!(
        "{server} runs {release}, and this program works only with servers of {OLDEST_PEER} or later. Either upgrade all \
         servers to {OLDEST_PEER} first, one release at a time, or stop all of them and start them with this program: see \
         docs/operate/upgrades.md"
    )
}

/// Why a running cluster with a level below the floor is refused, and what its operator can do. `holder` has that level.
pub fn below_floor_level(holder: &str, level: FeatureLevel) -> String {
    format!(
        "{holder} has feature level {level}, and this program needs level {floor} or higher. Either remove \
         `feature_level_max` from all nodes of {OLDEST_PEER}, restart them and wait for level {floor}, or stop all servers and \
         start them with this program: see docs/operate/upgrades.md",
        floor = FeatureLevel::FLOOR
    )
}

impl NodeStatus {
    /// Checks that the node has neither a release nor a feature level below the floor.
    ///
    /// # Errors
    /// The refusal, with the steps to take.
    pub fn check_release(&self) -> Result<(), String> {
        if is_below_floor(&self.version) {
            return Err(below_floor(&format!("node {}", self.node), &format!("version {}", self.version)));
        }

        let level = FeatureLevel(self.feature_level);
        if level < FeatureLevel::FLOOR {
            return Err(below_floor_level(&format!("node {}", self.node), level));
        }
        Ok(())
    }
}

/// Only a later release can have a version of another form.
fn is_below_floor(version: &str) -> bool {
    let numbers = |version: &str| version.split('.').map(str::parse).collect::<Result<Vec<u64>, _>>();

    match (numbers(version), numbers(OLDEST_PEER)) {
        (Ok(theirs), Ok(floor)) => theirs < floor,
        _ => false,
    }
}

#[cfg(test)]
mod tests;
