//! Asks the cluster about the streams of one subscription.

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::try_join_all;
use tracing::warn;
use ursula_common::selection::Part;
use ursula_common::verb::{ReadFrom, Sieve};
use ursula_common::{BucketName, Error, GroupId, Millis, Offset, Selection, StreamId, StreamName};
use ursula_subscriptions::{Linked, State, Tail, Tails, Window};

use crate::cluster::link::RangeRequest;
use crate::cluster::stored::{StoredQuery, StoredStream};
use crate::cluster::{ChangeSearch, Cluster};

/// How long a decision waits for idle groups to move their time.
const ADVANCE_PATIENCE: Duration = Duration::from_millis(300);
/// Names whose soft-deleted streams are looked up at once.
const KEPT_AT_ONCE: usize = 32;

/// Reads the streams of a subscription. The state was read before.
pub(super) struct Lister<'a> {
    pub(super) cluster: &'a Cluster,
    pub(super) bucket: &'a BucketName,
    pub(super) state: &'a State,
    pub(super) linked: &'a Linked,
}

impl Lister<'_> {
    /// Lets idle groups catch up with the time of the others. Returns a time that all groups have reached.
    pub(super) async fn advance_time(&self) -> Result<Millis, Error> {
        let groups = self.cluster.data_group_ids().await?;
        let latest = self.cluster.times(&groups).await?.into_iter().max().unwrap_or_default();

        self.cluster.advance_time(&groups, Millis(latest.0 + 1), ADVANCE_PATIENCE).await
    }

    /// Those of these streams that exist and are linked.
    pub(super) async fn look_up(&self, names: &[Arc<str>]) -> Result<Vec<(Arc<str>, Tail)>, Error> {
        live_streams(self.cluster, self.bucket, names.iter().filter(|name| self.linked.contains(name))).await
    }

    /// Enters the soft-deleted streams with these names, and those of the window with an append since their low
    /// watermark.
    pub(super) async fn find_soft_deleted(&self, tails: &mut Tails, names: &[Arc<str>]) -> Result<(), Error> {
        if !self.cluster.has_soft_deleted_streams(self.bucket).await? {
            return Ok(());
        }
        let mut dropped = 0;
        for names in names.chunks(KEPT_AT_ONCE) {
            let mut lookups = Vec::new();
            for name in names {
                lookups.push(async move {
                    let part = Part::name(&**name);
                    self.cluster.first_stored(self.soft_deleted_query(&part, Millis(0))).await
                });
            }
            for streams in try_join_all(lookups).await? {
                dropped += self.keep(tails, streams);
            }
        }
        let Window { from, until } = tails.window().clone();
        let since = self.state.low_watermark_from(&from);
        for part in self.linked.short_selection(self.bucket).parts() {
            let mut after = StreamName::parse(&from).ok().map(|name| name.soft_deleted(StreamId(0)));
            loop {
                let (streams, next) =
                    self.cluster.list_stored(self.soft_deleted_query(part, since), after.as_ref()).await?;
                dropped += self.keep(tails, streams);
                after = next.filter(|next| until.as_deref().is_none_or(|until| next.owner() < until));
                if after.is_none() {
                    break;
                }
            }
        }
        if dropped > 0 {
            warn!(bucket = %self.bucket, streams = dropped, "too many deleted streams have work: an undelete will not deliver it");
        }
        Ok(())
    }

    fn soft_deleted_query<'q>(&'q self, part: &'q Part, since: Millis) -> StoredQuery<'q> {
        StoredQuery { since, ..StoredQuery::soft_deleted(self.bucket, part) }
    }

    /// Returns the number of streams for which there was no room.
    fn keep(&self, tails: &mut Tails, streams: Vec<StoredStream>) -> usize {
        let mut dropped = 0;
        for stream in streams.iter().filter(|stream| self.linked.contains(stream.name.owner())) {
            let Some((_, until)) = stream.deletion else { continue };
            if !tails.keep(self.state, stream.name.owner().into(), Tail::from(&stream.info), until) {
                dropped += 1;
            }
        }
        dropped
    }
}

/// Those of these streams that exist.
pub(super) async fn live_streams(
    cluster: &Cluster,
    bucket: &BucketName,
    names: impl Iterator<Item = &Arc<str>>,
) -> Result<Vec<(Arc<str>, Tail)>, Error> {
    let selection = Selection::new(bucket.clone(), names.map(|name| Part::name(&**name)).collect());

    let mut lists = Vec::new();
    for (group, selections) in cluster.split(&selection).await? {
        lists.extend(selections.into_iter().map(|selection| list(cluster, group, selection)));
    }

    Ok(try_join_all(lists).await?.concat())
}

async fn list(cluster: &Cluster, group: GroupId, selection: Selection) -> Result<Vec<(Arc<str>, Tail)>, Error> {
    let mut search = ChangeSearch::new(group, Millis(0), Sieve::All);
    let mut streams = Vec::new();
    while let Some(page) = search.next_page(cluster, &selection).await? {
        streams.extend(page.iter().map(|(name, info)| (name.as_str().into(), Tail::from(info))));
    }

    Ok(streams)
}

/// A read of the record that contains an offset, from there on.
pub(super) fn record_at(at: Offset) -> impl FnOnce(ursula_proto::TargetRef) -> RangeRequest {
    move |target| RangeRequest {
        target,
        from: ReadFrom::At(at),
        until: None,
        bytes_max: 1,
        within_bytes: None,
        with_records: true,
        touch: false,
        applied_is_enough: false,
    }
}
