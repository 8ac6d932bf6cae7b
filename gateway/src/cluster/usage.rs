//! Calls about what buckets use, what a retention would free, and the traffic of all gateways.

use std::collections::BTreeMap;

use futures_util::future::{join_all, try_join_all};
use tonic::Status;
use ursula_common::verb::{BucketUsage, ChangeRetention, Op};
use ursula_common::wire::encode_op;
use ursula_common::{BucketName, Error, GroupId};
use ursula_proto::{from_status, is_unknown_call, v1};

use super::{Cluster, ReadCandidate};

impl Cluster {
    /// What at most 1,000 buckets use. It takes one call for each group, however many streams they have.
    ///
    /// # Errors
    /// Those of any group.
    pub(crate) async fn usage(&self, buckets: &[BucketName]) -> Result<BTreeMap<BucketName, BucketUsage>, Error> {
        if buckets.is_empty() {
            return Ok(BTreeMap::new());
        }

        let names = &Vec::from_iter(buckets.iter().map(ToString::to_string));
        let of_group = |group: GroupId| {
            self.ask(group, move |ReadCandidate { link, .. }| async move {
                link.client().usage(v1::UsageRequest { group: group.0, buckets: names.clone() }).await.map_err(error_of)
            })
        };
        let view = self.view(self.deadline()).await?;
        let replies = try_join_all(view.groups().map(of_group)).await?;

        let mut sums = vec![BucketUsage::default(); buckets.len()];
        for reply in replies {
            for (sum, part) in sums.iter_mut().zip(reply.into_inner().buckets) {
                *sum += part.into();
            }
        }
        Ok(buckets.iter().cloned().zip(sums).collect())
    }

    /// What an op would remove.
    ///
    /// # Errors
    /// Those of a read of its stream.
    pub(crate) async fn preview_retention(&self, op: &ChangeRetention) -> Result<v1::PreviewRetentionReply, Error> {
        let group = self.group_of(&op.stream.key).await?;
        let op = encode_op(&Op::ChangeRetention(Box::new(op.clone())));
        let request = &v1::PreviewRetentionRequest { group: group.0, op: op.into() };

        let ask = |ReadCandidate { link, .. }| async move {
            link.client().preview_retention(request.clone()).await.map_err(error_of)
        };
        Ok(self.ask(group, ask).await?.into_inner())
    }

    /// Sends the traffic of this gateway to every node. Failures do not matter: the next report replaces this one.
    pub(crate) async fn report_traffic(&self, report: &v1::TrafficReport) {
        let view = self.known();
        let sent = view.links().map(async |(_, link)| link.client().report_traffic(report.clone()).await);

        drop(join_all(sent).await);
    }

    /// The traffic of all gateways, from the first node that answers.
    ///
    /// # Errors
    /// If no replica of the meta group answers.
    pub(crate) async fn top(&self, request: &v1::TopRequest) -> Result<v1::TopReply, Error> {
        self.view(self.deadline()).await?;

        let ask =
            |ReadCandidate { link, .. }| async move { link.client().top(request.clone()).await.map_err(error_of) };
        Ok(self.ask(GroupId::META, ask).await?.into_inner())
    }
}

/// Nodes of the last release do not know these calls.
fn error_of(status: Status) -> Error {
    if is_unknown_call(&status) { Error::UpgradePending } else { from_status(&status) }
}
