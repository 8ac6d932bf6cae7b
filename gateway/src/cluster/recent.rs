//! Asks the leader of a group which selected streams changed after a position. The cost follows the changes, not the streams.

use std::collections::BTreeMap;

use ursula_common::limits::SELECTED_MAX;
use ursula_common::selection::Part;
use ursula_common::verb::StreamInfo;
use ursula_common::{CommitPosition, Error, GroupId, Selection, StreamKey, StreamName};
use ursula_proto::{from_status, v1};

use super::{Cluster, ReadCandidate};

/// The answer of a group. It includes every change that was acknowledged before the call.
pub(crate) struct RecentStreams {
    pub(crate) position: CommitPosition,
    /// The changed streams as they are now, without details if they no longer exist. `None` if the group cannot tell them.
    pub(crate) changed: Option<Vec<(String, Option<StreamInfo>)>>,
}

impl Cluster {
    /// The selected streams of a group that changed after a position.
    pub(crate) async fn recent_streams(
        &self,
        group: GroupId,
        selection: &Selection,
        after: Option<CommitPosition>,
    ) -> Result<RecentStreams, Error> {
        let list = |candidate: ReadCandidate| async move {
            let request = v1::ListRecentRequest {
                group: group.0,
                selection: Some(selection.into()),
                after: after.map(Into::into),
            };
            candidate.link.client().list_recent(request).await.map_err(|status| from_status(&status))
        };
        let v1::ListRecentReply { position, is_complete, items, removed } = self.ask(group, list).await?.into_inner();

        let mut changed: Vec<_> = removed.into_iter().map(|name| (name, None)).collect();
        for v1::ListItem { name, info } in items {
            changed.push((name, Some(info.ok_or(Error::Malformed)?.try_into()?)));
        }

        let position = position.ok_or(Error::Malformed)?.into();
        Ok(RecentStreams { position, changed: is_complete.then_some(changed) })
    }

    /// The groups that can have selected streams, each with its share of the selection in pieces that fit into a request.
    pub(crate) async fn split(&self, selection: &Selection) -> Result<BTreeMap<GroupId, Vec<Selection>>, Error> {
        let view = self.view(self.deadline()).await?;
        let mut of_groups: BTreeMap<GroupId, Vec<Part>> = BTreeMap::new();
        for part in selection.parts() {
            if part.is_name {
                let name = StreamName::parse_stored(&part.text).map_err(|_| Error::Malformed)?;
                let key = StreamKey { bucket: selection.bucket().clone(), name };
                of_groups.entry(view.group_of(&key).ok_or(Error::Unavailable)?).or_default().push(part.clone());
            } else {
                for group in view.groups().filter(|group| *group != GroupId::META) {
                    of_groups.entry(group).or_default().push(part.clone());
                }
            }
        }
        let piece = |parts: &[Part]| Selection::new(selection.bucket().clone(), parts.to_vec());
        Ok(of_groups
            .into_iter()
            .map(|(group, parts)| (group, parts.chunks(SELECTED_MAX).map(piece).collect()))
            .collect())
    }
}
