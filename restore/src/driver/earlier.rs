//! The last step of a restore, which lets the groups serve one by one, and what a later run does if that has begun.

use std::collections::BTreeMap;

use futures_util::future::try_join_all;
use tracing::debug;
use ursula_common::GroupId;
use ursula_common::verb::{EndImport, ImportStatus, Op};

use super::Restore;
use crate::error::RestoreError;
use crate::plan::Plan;

impl Restore<'_> {
    /// Lets groups serve, if each has as many streams as it should. A later run relies on that check.
    pub(super) async fn end_all(&self, ends: BTreeMap<GroupId, EndImport>) -> Result<(), RestoreError> {
        let statuses = try_join_all(ends.keys().map(|group| self.target.status(*group))).await?;

        for ((group, end), status) in ends.iter().zip(statuses) {
            if !status.is_some_and(|status| status.run == end.run && (status.is_ended || status.streams == end.streams))
            {
                let why = format!("another attempt has begun in group {group}: run the same command again");
                return Err(RestoreError::Refused(why));
            }
        }

        for (group, end) in ends {
            self.target.step(group, Op::EndImport(end)).await?;
        }
        Ok(())
    }

    /// Finishes the restore that has let the first group serve. Returns whether that was needed; `None` if groups must import
    /// again, which they can.
    pub(super) async fn finish_earlier(&self, first: ImportStatus, plan: &Plan) -> Result<Option<bool>, RestoreError> {
        let (origin, cluster) = (self.origin(), self.target.cluster.id);
        if !origin.has_source_of(first.run) {
            return Err(RestoreError::Refused(format!(
                "cluster {cluster} has the streams of another restore, and nothing was restored: that had another source, or \
                 other flags for offsets. Run it again as it was, or restore into a new cluster"
            )));
        }

        let Some(ends) = self.missing_ends(first, plan).await? else {
            let why = format!("cluster {cluster} has a part of another state of the store: restore into a new cluster");
            return origin.is_same(first.run).then_some(None).ok_or(RestoreError::Refused(why));
        };

        let is_needed = !ends.is_empty();
        if is_needed {
            debug!(situation = "restores_ended_later", "a restore lets the last groups of an earlier run serve");
            self.end_all(ends).await?;
        }

        origin.check_covered_by(first.run)?;
        if !origin.is_same(first.run) {
            debug!(situation = "restores_repeated_after_expiry", "a finished restore has more than its source");
        }
        Ok(Some(is_needed))
    }

    /// The ends for the groups that do not serve yet. `None` if a late request to begin has emptied one of them.
    async fn missing_ends(
        &self,
        first: ImportStatus,
        plan: &Plan,
    ) -> Result<Option<BTreeMap<GroupId, EndImport>>, RestoreError> {
        let statuses = try_join_all(self.target.groups().map(|group| self.target.status(group))).await?;
        let committed = Vec::from_iter(statuses.iter().flatten().filter(|it| it.is_ended).map(|it| it.run));

        let mut ends = BTreeMap::new();
        for (group, status) in self.target.groups().zip(statuses) {
            let Some(ImportStatus { run, is_ended, streams, .. }) = status else { return Ok(None) };
            if is_ended {
                continue;
            }
            if !committed.contains(&run) || (streams == 0 && plan.groups[&group] > 0) {
                return Ok(None);
            }
            ends.insert(group, EndImport { run, streams, next_stream: first.next_stream });
        }
        Ok(Some(ends))
    }
}
