//! Tells whether a link stays within a zone, where traffic is free and compression would only cost time.

use tonic::metadata::MetadataMap;
use ursula_common::Zone;

use super::Peers;

/// Metadata of a call with the zone of the caller.
const ZONE: &str = "ursula-zone";

impl Peers {
    /// Sets the zone of this node, before it opens or accepts a link.
    pub(crate) fn set_zone(&self, zone: Option<Zone>) {
        self.write().zone = zone;
    }

    pub(super) fn write_zone(&self, request: &mut MetadataMap) {
        if let Some(zone) = &self.read().zone {
            request.insert(ZONE, zone.as_str().parse().expect("invariant: the name of a zone is ASCII"));
        }
    }

    /// Whether the caller is known to be in the zone of this node.
    pub(crate) fn shares_zone(&self, request: &MetadataMap) -> bool {
        let Some(theirs) = request.get(ZONE) else { return false };
        self.read().zone.as_ref().is_some_and(|ours| theirs == ours.as_str())
    }
}
