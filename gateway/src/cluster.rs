//! The storage nodes behind this gateway. Ops go through lanes; reads go to the leader or, hedged, to other replicas.

pub(crate) mod bucket_settings;
mod changes;
pub(crate) mod companions;
mod contact;
mod cursor;
mod cuts;
mod feed;
mod hedged_read;
pub(crate) mod jitter;
pub(crate) mod lanes;
pub(crate) mod link;
pub(crate) mod listing;
mod ops;
mod outage;
pub(crate) mod pages;
mod progress;
mod routes;
pub(crate) mod stored;
mod tails;
mod topology;
pub(crate) mod traced;
mod upgrade;
mod usage;
pub(crate) mod view;

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use futures_util::FutureExt;
use futures_util::future::join_all;
use tokio::sync::{Notify, watch};
use tokio::task::JoinHandle;
use tokio::time::{Instant, timeout_at};
use ursula_common::metrics::Registry;
use ursula_common::task::spawn;
use ursula_common::verb::{BucketSettings, StreamInfo, TimerList};
use ursula_common::{BucketName, Error, GroupId, NodeId, Offset, StreamId, StreamKey, StreamName};
use ursula_proto::admin::v1::FoldReport;
use ursula_proto::in_process::Messages;
use ursula_proto::{NodeChannel, TargetRef, v1};
use ursula_protocol::BucketsParts;

use crate::metrics::Metrics;
use crate::metrics::transient::NodeSeries;
use crate::timing::{Phase, waiting};
use bucket_settings::SettingsCache;
pub(crate) use changes::WantedChanges;
pub(crate) use contact::Contact;
use contact::ContactWatch;
pub(crate) use cursor::{ChangeCursor, ChangeSearch, Changes};
pub(crate) use feed::{AfterFeed, FeedConsumer, FeedEvents};
use hedged_read::{GroupRead, ReadCandidate};
use jitter::Jitter;
use lanes::{LaneThreads, Lanes};
use link::{NodeLink, RangeRequest, ReadRange, StreamSnapshots};
use routes::Routes;
use tails::Tails;
use topology::TopologyFollower;
use view::{Connect, SharedView, View};

/// A node that the gateway asks for the topology first.
pub struct Seed {
    /// Its address.
    pub name: String,
    /// The gRPC channel to it.
    pub channel: NodeChannel,
}

/// The storage nodes. Cheap to clone.
#[derive(Clone)]
pub(crate) struct Cluster(Arc<Inner>);

struct Inner {
    views: SharedView,
    lanes: Lanes,
    tails: Tails,
    settings: SettingsCache,
    contact: Arc<ContactWatch>,
    follower: JoinHandle<()>,
    routes: JoinHandle<()>,
    op_timeout: Duration,
    jitter: Jitter,
    metrics: Arc<Metrics>,
}

/// An open tail, or another feed of a group.
pub(crate) struct Tail<E = v1::TailEvent> {
    pub(crate) events: Messages<E>,
    pub(crate) source: TailSource,
}

/// The node that serves a tail.
#[derive(Debug, Clone, Copy)]
pub(crate) struct TailSource {
    group: GroupId,
    pub(crate) node: NodeId,
    /// The node that forwards the tail.
    via: Option<NodeId>,
    /// The believed leader and its term when the tail was opened.
    leader: (Option<NodeId>, u64),
}

impl TailSource {
    /// Whether the node was not the believed leader when the tail was opened.
    fn is_replica(&self) -> bool {
        self.leader.0 != Some(self.node)
    }
}

impl Cluster {
    /// Starts to follow the topology, and ends with the last clone. `op_timeout` limits each op, and `op_bytes_max`
    /// the bytes of all ops together. `connect` opens channels to nodes that are not seeds. All randomness comes from
    /// `seed`.
    pub(crate) fn start(
        seeds: Vec<Seed>,
        connect: Arc<Connect>,
        lane_threads: Option<LaneThreads>,
        seed: u64,
        op_timeout: Duration,
        op_bytes_max: usize,
        metrics: Arc<Metrics>,
    ) -> Cluster {
        let (views, jitter) = (SharedView::new(connect), Jitter::new(seed));
        let leaderless = Arc::new(Notify::new());
        let seeds = seeds.into_iter().map(|seed| NodeLink::new(seed.name, seed.channel)).collect();
        let follower = TopologyFollower { seeds, views: views.clone(), leaderless: leaderless.clone() };
        let follower = spawn(follower.run());
        let contact = Arc::new(ContactWatch::new());
        let routes = spawn(Routes::new(views.clone(), contact.clone()).run());
        let lanes =
            Lanes::start(views.clone(), lane_threads, op_bytes_max, leaderless, jitter.clone(), metrics.clone());
        let tails = Tails::new(metrics.clone());
        let settings = SettingsCache::new();
        Cluster(Arc::new(Inner {
            views,
            lanes,
            tails,
            settings,
            contact,
            follower,
            routes,
            op_timeout,
            jitter,
            metrics,
        }))
    }

    /// Whether the gateway reaches a node with a quorum, and every group has had a leader.
    ///
    /// A group that loses its leader later does not make gateways unready: all of them would be unready at once, and
    /// the other groups would be unreachable too.
    pub(crate) fn is_ready(&self) -> bool {
        !self.is_disconnected() && self.known().had_all_leaders
    }

    /// Whether the gateway has found its cluster, and now reaches none of its nodes, or no longer a quorum.
    pub(crate) fn is_disconnected(&self) -> bool {
        match self.contact() {
            Contact::Quorum => false,
            Contact::Minority => self.known().had_all_leaders,
            Contact::Lost => true,
        }
    }

    /// What the gateway reaches now. Before its first topology it assumes the best.
    pub(crate) fn contact(&self) -> Contact {
        self.0.contact.get()
    }

    pub(crate) fn contact_changes(&self) -> watch::Receiver<Contact> {
        self.0.contact.subscribe()
    }

    /// Updates the metrics of groups, pending ops and tails.
    pub(crate) fn report(&self, transient: &Registry) {
        self.0.lanes.report(&self.0.metrics);
        self.0.tails.report();
        let view = self.0.views.get();
        self.0.metrics.groups.set(view.groups().count() as f64);
        let leaderless = if self.contact() == Contact::Quorum { view.leaderless() } else { view.groups().count() };
        self.0.metrics.groups_leaderless.set(leaderless as f64);
        self.0.metrics.bucket_settings.set(self.0.settings.len() as f64);

        for (node, link) in view.links() {
            NodeSeries::register(transient, &node.to_string()).forwarded.set(u8::from(link.via().is_some()));
        }
    }

    pub(crate) async fn describe(&self, key: &StreamKey) -> Result<StreamInfo, Error> {
        self.describe_with_touch(key, false).await
    }

    /// Describes a stream; counts as an access if `touch`.
    pub(crate) async fn describe_with_touch(&self, key: &StreamKey, touch: bool) -> Result<StreamInfo, Error> {
        let target = self.locate(key, None).await?;
        self.ask(target.group, |candidate| {
            let target = target.clone();
            async move { candidate.link.describe(target, touch).await }
        })
        .await
    }

    /// The first forks of a stream, also of a deleted one.
    pub(crate) async fn list_forks(&self, key: &StreamKey) -> Result<Vec<StreamKey>, Error> {
        let target = self.locate(key, None).await?;
        self.ask(target.group, |candidate| {
            let target = target.clone();
            async move { candidate.link.list_forks(target).await }
        })
        .await
    }

    /// The timers of a stream.
    pub(crate) async fn list_timers(&self, key: &StreamKey) -> Result<TimerList, Error> {
        let target = self.locate(key, None).await?;
        self.ask(target.group, |candidate| {
            let target = target.clone();
            async move { candidate.link.list_timers(target).await }
        })
        .await
    }

    /// Describes a stream and its snapshots; counts as an access if `touch`.
    pub(crate) async fn list_snapshots(&self, key: &StreamKey, touch: bool) -> Result<StreamSnapshots, Error> {
        let target = self.locate(key, None).await?;
        self.ask(target.group, |candidate| {
            let target = target.clone();
            async move { candidate.link.list_snapshots(target, touch).await }
        })
        .await
    }

    /// Reads a range from one group; `request` gets the location of the stream. If the leader does not answer,
    /// another replica may, unless the read asks for the tail.
    pub(crate) async fn read(
        &self,
        key: &StreamKey,
        inherited: Option<StreamId>,
        request: impl FnOnce(TargetRef) -> RangeRequest,
    ) -> Result<(GroupId, ReadRange), Error> {
        let target = self.locate(key, inherited).await?;
        let group = target.group;
        let request = request(target);
        let range = self.ask(group, |candidate| candidate.read(request.clone()));
        Ok((group, range.await?))
    }

    /// Opens a tail of one stream incarnation at the leader. If the leader is unreachable or served `avoid`, another
    /// replica serves the tail: what it has applied is committed. With `tell_up_to_date` a leader sends an event at
    /// once, even an empty one. `with_records` makes events list their records.
    pub(crate) async fn tail(
        &self,
        key: &StreamKey,
        stream: StreamId,
        from: Offset,
        tell_up_to_date: bool,
        with_records: bool,
        avoid: Option<TailSource>,
    ) -> Result<Tail, Error> {
        let target = self.locate(key, None).await?;
        let request = v1::TailRequest {
            target: Some(target.clone().into()),
            from: from.0,
            stream_id: stream.0,
            tell_up_to_date,
            with_records,
        };

        let open = |link: NodeLink| self.0.tails.open(link, target.clone(), request.clone());
        self.open(target.group, avoid, open).await
    }

    /// Opens a feed at the leader of a group, or at another replica if the leader is unreachable or served `avoid`.
    async fn open<'a, E: 'static, F>(
        &'a self,
        group: GroupId,
        avoid: Option<TailSource>,
        open: impl Fn(NodeLink) -> F + Sync + 'a,
    ) -> Result<Tail<E>, Error>
    where
        F: Future<Output = Result<Messages<E>, Error>> + Send + 'a,
    {
        let leader = self.leader(group);
        let skipped = AtomicBool::new(false);
        let open = |candidate: ReadCandidate| {
            // The avoided node is used if every other node fails.
            let is_avoided = avoid.is_some_and(|failed| failed.node == candidate.node && !self.was_elected(&failed));
            let skip = is_avoided && !skipped.swap(true, Ordering::Relaxed);
            let via = candidate.link.via();
            let opening = (!skip).then(|| open(candidate.link));
            async move {
                let events = match opening {
                    Some(opening) => opening.await?,
                    None => return Err(Error::Unavailable),
                };
                Ok((candidate.node, via, events))
            }
        };
        let (node, via, events) = self.ask(group, open).await?;
        Ok(Tail { events, source: TailSource { group, node, via, leader } })
    }

    /// Whether the node of a feed has become leader since the feed was opened. It may have refused only because it lagged,
    /// and the next candidate may be its dead predecessor.
    fn was_elected(&self, source: &TailSource) -> bool {
        let leader = self.leader(source.group);
        leader != source.leader && leader.0 == Some(source.node)
    }

    /// Lists the streams of a bucket that clients can see, and whether there are more.
    pub(crate) async fn list(
        &self,
        bucket: &BucketName,
        prefix: &str,
        after: &str,
        limit: u32,
    ) -> Result<(Vec<StreamName>, bool), Error> {
        let mut after = after.to_owned();
        loop {
            let (mut names, more) = self.list_all(bucket, prefix, &after, limit).await?;
            let last = names.last().map(ToString::to_string);
            names.retain(|name| name.kind().is_visible());
            match last {
                Some(last) if more && names.is_empty() => after = last,
                _ => return Ok((names, more)),
            }
        }
    }

    /// The same with internal streams.
    pub(crate) async fn list_all(
        &self,
        bucket: &BucketName,
        prefix: &str,
        after: &str,
        limit: u32,
    ) -> Result<(Vec<StreamName>, bool), Error> {
        self.describe_bucket(bucket).await?;
        let mut names = self.names_after(bucket, prefix, after, limit).await?;
        let has_more = match names.get(limit as usize - 1) {
            None => false,
            // One group can have all these names, and others after them.
            Some(last) if names.len() == limit as usize => {
                !self.names_after(bucket, prefix, last.as_str(), 1).await?.is_empty()
            }
            Some(_) => true,
        };
        names.truncate(limit as usize);
        Ok((names, has_more))
    }

    /// The names of all groups in their order. The first `limit` of them are complete.
    async fn names_after(
        &self,
        bucket: &BucketName,
        prefix: &str,
        after: &str,
        limit: u32,
    ) -> Result<Vec<StreamName>, Error> {
        let view = self.view(self.deadline()).await?;
        let groups = view.groups().filter(|group| *group != GroupId::META);
        let page = move |group, candidate: ReadCandidate| async move {
            candidate.link.list(group, bucket, prefix, after, limit).await
        };
        let pages = groups.map(|group| self.ask(group, move |candidate| page(group, candidate)));
        let pages = futures_util::future::try_join_all(pages).await?;
        let mut names: Vec<StreamName> = pages.into_iter().flatten().collect();
        names.sort_unstable();
        Ok(names)
    }

    /// The current settings of a bucket.
    pub(crate) async fn describe_bucket(&self, bucket: &BucketName) -> Result<BucketSettings, Error> {
        self.view(self.deadline()).await?;
        let ask = |candidate: ReadCandidate| async move { candidate.link.describe_bucket(bucket).await };
        self.ask(GroupId::META, ask).await
    }

    /// A page of the buckets with these names, or without names of all buckets. Also whether more follow.
    pub(crate) async fn list_buckets(
        &self,
        page: &BucketsParts,
        names: &[BucketName],
    ) -> Result<(Vec<(BucketName, BucketSettings)>, bool), Error> {
        self.view(self.deadline()).await?;
        let BucketsParts { prefix, after, limit, .. } = page.clone();
        let request =
            &v1::ListBucketsRequest { prefix, after, limit, names: names.iter().map(ToString::to_string).collect() };
        let ask = |candidate: ReadCandidate| async move { candidate.link.list_buckets(request.clone()).await };
        self.ask(GroupId::META, ask).await
    }

    fn ask<'a, T, F>(
        &'a self,
        group: GroupId,
        call: impl Fn(ReadCandidate) -> F + Sync + 'a,
    ) -> impl Future<Output = Result<T, Error>>
    where
        F: Future<Output = Result<T, Error>> + Send + 'a,
    {
        self.ask_within(self.0.op_timeout, group, call)
    }

    async fn ask_within<'a, T, F>(
        &'a self,
        timeout: Duration,
        group: GroupId,
        call: impl Fn(ReadCandidate) -> F + Sync + 'a,
    ) -> Result<T, Error>
    where
        F: Future<Output = Result<T, Error>> + Send + 'a,
    {
        let Inner { views, jitter, metrics, .. } = &*self.0;
        let call = |candidate| call(candidate).boxed();
        let read = GroupRead { views, group, timeout, progress: Arc::default(), jitter, metrics, call: &call };
        waiting(Phase::Nodes, read.answer()).await
    }

    /// Sends the activity of this gateway's folds to every node. Failures do not matter: the next report replaces this one.
    pub(crate) async fn report_folds(&self, report: &FoldReport) {
        let view = self.0.views.get();
        drop(join_all(view.links().map(|(_, link)| link.report_folds(report.clone()))).await);
    }

    /// The nodes and groups that this gateway knows now.
    pub(crate) fn known(&self) -> Arc<View> {
        self.0.views.get()
    }

    fn deadline(&self) -> Instant {
        Instant::now() + self.0.op_timeout
    }

    fn leader(&self, group: GroupId) -> (Option<NodeId>, u64) {
        self.0.views.get().placement(group).map_or((None, 0), |placement| (placement.leader, placement.term))
    }

    async fn locate(&self, key: &StreamKey, inherited: Option<StreamId>) -> Result<TargetRef, Error> {
        Ok(TargetRef { group: self.group_of(key).await?, key: key.clone(), inherited })
    }

    /// The group that owns a stream.
    ///
    /// # Errors
    /// If the topology stays unknown.
    pub(crate) async fn group_of(&self, key: &StreamKey) -> Result<GroupId, Error> {
        self.view(self.deadline()).await?.group_of(key).ok_or(Error::Unavailable)
    }

    /// The current view; waits for the first topology.
    async fn view(&self, deadline: Instant) -> Result<Arc<View>, Error> {
        let view = self.0.views.get();
        if view.is_known() {
            return Ok(view);
        }
        let mut news = self.0.views.subscribe();
        // Boxed, because the future of every op would otherwise have room for it.
        let known = Box::pin(waiting(Phase::Nodes, timeout_at(deadline, news.wait_for(|view| view.is_known())))).await;
        known.ok().and_then(Result::ok).map(|view| view.clone()).ok_or(Error::Unavailable)
    }
}

impl Drop for Inner {
    fn drop(&mut self) {
        self.follower.abort();
        self.routes.abort();
    }
}

#[cfg(test)]
mod tests;
