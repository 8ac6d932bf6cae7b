//! The ids that streams get in a new cluster. All are above those of the old cluster.
//!
//! In a copy that is made ahead, the new id follows from the old group and id, so the new packs remain the only record of
//! progress.

use ursula_common::{GroupId, StreamId};

use crate::source::Backup;
use crate::temporary::scratch::StreamAddress;

/// A stride is a multiple of this, so that a later run of the same copy finds the same one. At least half of it is left for the
/// streams that are created meanwhile.
const STRIDE_UNIT: u64 = 1 << 30;
/// States refuse higher ids than twice this.
const ID_MAX: u64 = 1 << 61;

/// How a plan chooses ids.
#[derive(Debug, Clone)]
pub(crate) enum Ids {
    /// The streams of each new group are numbered in the order of their old addresses.
    Consecutive,
    /// Each old group has a range of ids, so that the id of a stream does not depend on other streams.
    Fixed {
        /// The length of a range.
        stride: u64,
        /// The URL of the old store.
        source: String,
    },
}

impl Ids {
    /// `None` if they would be too high.
    pub(crate) fn fixed(backup: &Backup, source: &str) -> Option<Ids> {
        let stride = (backup.next_stream.0 + STRIDE_UNIT / 2).next_multiple_of(STRIDE_UNIT);
        let end = stride.checked_mul(u64::from(backup.data_groups()) + 1)?;

        (end < ID_MAX).then(|| Ids::Fixed { stride, source: source.to_owned() })
    }

    /// The id of a stream, if it is fixed.
    pub(crate) fn of(&self, (group, old): StreamAddress) -> Option<StreamId> {
        let Ids::Fixed { stride, .. } = self else { return None };
        assert!(old.0 < *stride, "invariant: a group creates fewer than 2^29 streams during a copy");

        Some(StreamId(u64::from(group.0) * stride + old.0))
    }

    /// The reverse of [`Ids::of`].
    pub(crate) fn old_address(&self, id: StreamId) -> Option<StreamAddress> {
        let Ids::Fixed { stride, .. } = self else { return None };
        Some((GroupId((id.0 / stride) as u32), StreamId(id.0 % stride)))
    }
}
