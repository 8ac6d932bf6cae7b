//! The description of a stream that comes with its bytes. Must never offer an unconfirmed tail, trim or close as the
//! current one.

use ursula_common::verb::{ForkLink, Lifetime, Retention, StreamInfo};
use ursula_common::{ContentType, Error, Lineage, Offset, StreamId};

/// A stream as a replica reported it, which may be a lagging follower.
///
/// All replicas agree on what was fixed when the incarnation was created. Its tail and its earliest offset only grow,
/// so a follower knows lower bounds. Everything else needs [`ReportedInfo::confirmed`].
#[derive(Debug, Clone)]
pub(crate) struct ReportedInfo {
    info: StreamInfo,
    is_confirmed: bool,
}

impl ReportedInfo {
    pub(in crate::cluster) fn new(info: StreamInfo, is_confirmed: bool) -> ReportedInfo {
        ReportedInfo { info, is_confirmed }
    }

    /// The whole description, if the leader confirmed it during the read.
    pub(crate) fn confirmed(&self) -> Option<&StreamInfo> {
        self.is_confirmed.then_some(&self.info)
    }

    /// A lower bound of the tail. The stream may go on after it.
    pub(in crate::cluster) fn tail_at_least(&self) -> Offset {
        self.info.tail
    }

    /// A lower bound of the earliest offset. Later bytes may be trimmed, too.
    pub(crate) fn earliest_at_least(&self) -> Offset {
        self.info.earliest
    }

    /// Raises that bound to a trim of this incarnation that an earlier answer has shown.
    pub(in crate::cluster) fn keep_trim(&mut self, earliest: Offset) {
        self.info.earliest = self.info.earliest.max(earliest);
    }

    /// The error for a position before [`ReportedInfo::earliest_at_least`].
    pub(crate) fn offset_gone(&self) -> Error {
        self.info.offset_gone()
    }

    pub(crate) fn id(&self) -> StreamId {
        self.info.id
    }

    pub(crate) fn lineage(&self) -> &Lineage {
        &self.info.lineage
    }

    pub(crate) fn content_type(&self) -> &ContentType {
        &self.info.content_type
    }

    pub(in crate::cluster) fn fork(&self) -> Option<&ForkLink> {
        self.info.fork.as_ref()
    }

    pub(in crate::cluster) fn lifetime(&self) -> &Lifetime {
        &self.info.lifetime
    }

    pub(in crate::cluster) fn retention(&self) -> Retention {
        self.info.retention
    }

    /// What the offset of the request meant to the replica: see [`StreamInfo::resolve`].
    pub(in crate::cluster) fn resolve(&self, offset: Offset) -> Offset {
        self.info.resolve(offset)
    }
}
