//! Fake storage nodes. The test answers ops, stores streams, and decides whether a node leads, dies or freezes.

mod modes;
mod recent;

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use futures_util::{StreamExt, TryStreamExt, stream};
use parking_lot::Mutex;
use tokio::sync::{mpsc, oneshot, watch};
use tokio::time::timeout;
use tokio_stream::wrappers::UnboundedReceiverStream;
use tonic::{Request, Response, Status, Streaming};
use ursula_common::verb::{Ack, BucketSettings};
use ursula_common::wire::encode_settings;
use ursula_common::{BucketName, Error, NodeId};
use ursula_proto::in_process::{self, Messages};
use ursula_proto::{NodeChannel, local, node_server, to_status, v1};

use super::changes::{self, FakeChanges};
use super::groups::FakeGroups;
use super::lane::{FakeLane, LaneCall};
use super::stored::{self, Stored};
use super::tails;
use super::topologies::{address, topology};
use crate::cluster::Seed;
use crate::cluster::link::NodeLink;
use crate::tests::within;
use modes::awake;
pub(super) use modes::broken;
pub(crate) use modes::{Mode, Role};
use recent::RecentCalls;

/// The bucket whose ops wait for the object store.
pub(crate) const OFFLOADED: &str = "offloaded";

/// The test's handle to the node.
pub(crate) struct FakeNode {
    id: u64,
    inner: Arc<Inner>,
    lanes: mpsc::UnboundedReceiver<LaneCall>,
}

struct Inner {
    lanes: mpsc::UnboundedSender<LaneCall>,
    streams: Mutex<BTreeMap<String, Arc<Stored>>>,
    changes: Mutex<Arc<FakeChanges>>,
    /// If set, replaces `streams` and `changes` for readers of many streams.
    groups: OnceLock<Arc<FakeGroups>>,
    topologies: watch::Sender<Vec<v1::Topology>>,
    mode: watch::Sender<Mode>,
    role: watch::Sender<Role>,
    buckets: Mutex<BTreeMap<String, BucketSettings>>,
    bucket_lookups: AtomicUsize,
    is_below_floor: AtomicBool,
    tail_calls: AtomicUsize,
    recent: Mutex<RecentCalls>,
}

impl FakeNode {
    /// A single node that leads every group and has no stream.
    pub(crate) fn new() -> FakeNode {
        let node = FakeNode::unannounced();
        node.announce(topology(1));
        node
    }

    /// A node that has not announced a topology.
    pub(crate) fn unannounced() -> FakeNode {
        FakeNode::numbered(7)
    }

    /// One of several nodes.
    pub(crate) fn numbered(id: u64) -> FakeNode {
        let (calls, lanes) = mpsc::unbounded_channel();
        let topologies = watch::channel(Vec::new()).0;
        let (mode, role) = (watch::channel(Mode::Alive).0, watch::channel(Role::Leads).0);
        let inner = Inner {
            lanes: calls,
            streams: Mutex::default(),
            changes: Mutex::default(),
            groups: OnceLock::new(),
            topologies,
            mode,
            role,
            buckets: Mutex::new(BTreeMap::from([(OFFLOADED.to_owned(), BucketSettings::new(Ack::Offloaded))])),
            bucket_lookups: AtomicUsize::new(0),
            is_below_floor: AtomicBool::new(false),
            tail_calls: AtomicUsize::new(0),
            recent: Mutex::default(),
        };
        FakeNode { id, inner: Arc::new(inner), lanes }
    }

    pub(crate) fn id(&self) -> NodeId {
        NodeId(self.id)
    }

    pub(crate) fn channel(&self) -> NodeChannel {
        local(node_server(Service(self.inner.clone())))
    }

    pub(crate) fn link(&self) -> NodeLink {
        NodeLink::new(address(self.id), self.channel())
    }

    pub(crate) fn seed(&self) -> Seed {
        Seed { name: address(self.id), channel: self.channel() }
    }

    /// The next attempt to open a lane.
    pub(crate) async fn lane_call(&mut self) -> LaneCall {
        within(self.lanes.recv()).await.expect("the node is there")
    }

    /// The attempts to open a lane so far.
    pub(crate) fn lane_calls(&mut self) -> Vec<LaneCall> {
        std::iter::from_fn(|| self.lanes.try_recv().ok()).collect()
    }

    /// Accepts the next lane and grants credit.
    pub(crate) async fn lane(&mut self, credit_ops: u32) -> FakeLane {
        loop {
            let call = self.lane_call().await;
            // The gateway gives up an attempt that was not accepted in time.
            if !call.is_given_up() {
                let lane = call.accept();
                lane.grant(credit_ops);
                return lane;
            }
        }
    }

    /// Adds a stream to the default bucket.
    pub(crate) fn store(&self, name: &str, content_type: &str) -> Arc<Stored> {
        self.put(name, Arc::new(Stored::new(content_type, None)))
    }

    /// Adds a fork.
    pub(crate) fn store_fork(&self, name: &str, content_type: &str, fork: v1::Fork) -> Arc<Stored> {
        self.put(name, Arc::new(Stored::new(content_type, Some(fork))))
    }

    /// Adds a stream that other nodes may share.
    pub(crate) fn put(&self, name: &str, stored: Arc<Stored>) -> Arc<Stored> {
        self.inner.streams.lock().insert(name.to_owned(), stored.clone());
        stored
    }

    /// The changes of group 1.
    pub(crate) fn changes(&self) -> Arc<FakeChanges> {
        self.inner.changes.lock().clone()
    }

    /// Shares the changes of another replica.
    pub(crate) fn share_changes(&self, changes: &Arc<FakeChanges>) {
        *self.inner.changes.lock() = changes.clone();
    }

    /// Serves readers of many streams from these groups.
    pub(crate) fn host(&self, groups: &Arc<FakeGroups>) {
        self.inner.groups.get_or_init(|| groups.clone());
    }

    /// Adds, changes or removes a bucket.
    pub(crate) fn set_bucket(&self, bucket: &BucketName, settings: Option<BucketSettings>) {
        let mut buckets = self.inner.buckets.lock();
        buckets.remove(bucket.as_str());
        buckets.extend(settings.map(|settings| (bucket.to_string(), settings)));
    }

    /// How often gateways have asked for settings of buckets.
    pub(crate) fn bucket_lookups(&self) -> usize {
        self.inner.bucket_lookups.load(Ordering::Relaxed)
    }

    /// Whether the node runs a release that has no pings.
    pub(crate) fn be_below_floor(&self, is_below: bool) {
        self.inner.is_below_floor.store(is_below, Ordering::Relaxed);
    }

    /// How many calls for all tails it has accepted.
    pub(crate) fn tail_calls(&self) -> usize {
        self.inner.tail_calls.load(Ordering::Relaxed)
    }

    /// Sends a topology to all gateways that follow this node.
    pub(crate) fn announce(&self, topology: v1::Topology) {
        self.inner.topologies.send_modify(|known| known.push(topology));
    }

    pub(crate) fn turn(&self, mode: Mode) {
        self.inner.mode.send_replace(mode);
    }

    pub(crate) fn play(&self, role: Role) {
        self.inner.role.send_replace(role);
    }

    pub(crate) fn is_alive(&self) -> bool {
        *self.inner.mode.borrow() == Mode::Alive
    }

    /// The number of gateways that follow the topology of this node.
    pub(crate) fn watchers(&self) -> usize {
        self.inner.topologies.receiver_count()
    }
}

#[derive(Clone)]
struct Service(Arc<Inner>);

impl Service {
    /// Waits while the node is frozen.
    async fn alive(&self) -> Result<(), Status> {
        awake(&mut self.0.mode.subscribe()).await
    }

    async fn stored(&self, target: Option<&v1::Target>) -> Result<Arc<Stored>, Status> {
        self.alive().await?;
        let name = &target.ok_or_else(|| to_status(Error::Malformed))?.name;
        let known = self.0.streams.lock().get(name).cloned();
        let stored = known.ok_or_else(|| to_status(Error::StreamNotFound))?;
        stored.speaks().await;
        Ok(stored)
    }

    fn role(&self) -> Role {
        *self.0.role.borrow()
    }

    fn refusal(&self) -> Option<Status> {
        let Role::Follows { leader, term } = self.role() else { return None };
        Some(to_status(Error::NotLeader { leader: leader.map(NodeId), term }))
    }

    /// Delays messages while the node is frozen, and fails when it dies.
    fn guard<T: Send + 'static>(&self, inner: Messages<T>) -> Messages<T> {
        let guarded = stream::unfold(Some((inner, self.0.mode.subscribe())), async |open| {
            let (mut inner, mut mode) = open?;
            let mut watched = mode.clone();
            let item = tokio::select! {
                _ = watched.wait_for(|mode| *mode == Mode::Dead) => return Some((Err(broken()), None)),
                item = inner.next() => item?,
            };
            match awake(&mut mode).await {
                Ok(()) => Some((item, Some((inner, mode)))),
                Err(status) => Some((Err(status), None)),
            }
        });
        guarded.boxed()
    }
}

#[tonic::async_trait]
impl v1::node_server::Node for Service {
    type LaneStream = Messages<v1::ReplyBatch>;
    type ReadStream = Messages<v1::ReadChunk>;
    type TailsStream = Messages<v1::TailFrame>;
    type FollowStream = Messages<v1::FollowEvent>;
    type ListRecentOfGroupsStream = Messages<v1::RecentOfGroup>;
    type WatchTopologyStream = Messages<v1::Topology>;

    async fn lane(&self, request: Request<Streaming<v1::OpBatch>>) -> Result<Response<Self::LaneStream>, Status> {
        self.alive().await?;
        let (accept, accepted) = oneshot::channel();
        drop(self.0.lanes.send(LaneCall { frames: request.into_inner(), accept }));
        let replies = accepted.await.unwrap_or_else(|_| Err(broken()))?;
        Ok(Response::new(self.guard(UnboundedReceiverStream::new(replies).boxed())))
    }

    async fn describe(&self, request: Request<v1::DescribeRequest>) -> Result<Response<v1::StreamInfo>, Status> {
        let v1::DescribeRequest { target, touch } = request.into_inner();
        let stored = self.stored(target.as_ref()).await?;
        self.refusal().map_or(Ok(()), Err)?;
        stored.visits.fetch_add(usize::from(touch), Ordering::Relaxed);
        Ok(Response::new(stored.info()))
    }

    async fn read(&self, request: Request<v1::ReadRequest>) -> Result<Response<Self::ReadStream>, Status> {
        let request = request.into_inner();
        if let Some(groups) = self.0.groups.get() {
            return Ok(Response::new(stream::iter([Ok(groups.read(&request).await.map_err(to_status)?)]).boxed()));
        }
        let stored = self.stored(request.target.as_ref()).await?;
        let chunks = stored.read(&request, self.role()).map_err(|error| match error {
            Some(error) => to_status(error),
            None => self.refusal().expect("only a follower refuses"),
        });
        let answer = chunks.map(|chunks| stream::iter(chunks.into_iter().map(Ok)));
        Ok(Response::new(match stored.signs().filter(|_| request.with_progress) {
            Some(signs) => self.guard(signs.chain(stream::iter([answer]).try_flatten()).boxed()),
            None => answer?.boxed(),
        }))
    }

    async fn tails(&self, request: Request<Streaming<v1::TailOrders>>) -> Result<Response<Self::TailsStream>, Status> {
        self.alive().await?;
        self.0.tail_calls.fetch_add(1, Ordering::Relaxed);

        let service = self.clone();
        let open = move |order: v1::OpenTail| {
            let service = service.clone();
            let opening = async move {
                let stored = service.stored(order.request.as_ref().and_then(|request| request.target.as_ref())).await;
                tails::frames(stored, order, service.role())
            };
            stream::once(opening).flatten().boxed()
        };

        let orders =
            in_process::request_messages(request).flat_map(|orders| stream::iter(orders.expect("orders").opened));
        Ok(in_process::response(true, self.guard(orders.flat_map_unordered(None, open).boxed())))
    }

    async fn follow(&self, request: Request<v1::FollowRequest>) -> Result<Response<Self::FollowStream>, Status> {
        self.alive().await?;
        if let Some(groups) = self.0.groups.get() {
            return Ok(Response::new(groups.follow(request.into_inner())));
        }
        let changes = self.0.changes.lock().clone();
        Ok(Response::new(self.guard(changes.follow(request.into_inner()))))
    }

    async fn list_changed(
        &self,
        request: Request<v1::ListChangedRequest>,
    ) -> Result<Response<v1::ListChangedReply>, Status> {
        self.alive().await?;
        if let Some(groups) = self.0.groups.get() {
            return Ok(Response::new(groups.list(request.into_inner()).await));
        }
        Ok(Response::new(changes::list(&self.0.streams.lock(), request.into_inner())))
    }

    async fn list_recent(
        &self,
        asked: Request<v1::ListRecentRequest>,
    ) -> Result<Response<v1::ListRecentReply>, Status> {
        self.alive().await?;
        self.recent_of_one(asked.into_inner()).await.map(Response::new)
    }

    async fn list_recent_of_groups(
        &self,
        asked: Request<v1::ListRecentOfGroupsRequest>,
    ) -> Result<Response<Self::ListRecentOfGroupsStream>, Status> {
        self.alive().await?;
        self.recent_of_many(asked.into_inner().requests).map(Response::new)
    }

    async fn keep_changes(
        &self,
        request: Request<v1::KeepChangesRequest>,
    ) -> Result<Response<v1::KeepChangesReply>, Status> {
        self.alive().await?;
        match self.0.groups.get() {
            Some(groups) => groups.move_time(request.into_inner().time_ms),
            None => self.0.changes.lock().keep(&request.into_inner()),
        }
        Ok(Response::new(v1::KeepChangesReply {}))
    }

    async fn list(&self, request: Request<v1::ListRequest>) -> Result<Response<v1::ListReply>, Status> {
        self.alive().await?;
        let v1::ListRequest { prefix, after, limit, .. } = request.into_inner();
        let streams = self.0.streams.lock();
        let found = streams.iter().filter(|(name, _)| name.starts_with(&prefix) && **name > after);
        let item =
            |(name, stored): (&String, &Arc<Stored>)| v1::ListItem { name: name.clone(), info: Some(stored.info()) };
        Ok(Response::new(v1::ListReply { items: found.map(item).take(limit as usize).collect() }))
    }

    async fn list_forks(&self, _: Request<v1::Target>) -> Result<Response<v1::ListForksReply>, Status> {
        Err(Status::unimplemented("no test needs this call"))
    }

    async fn list_timers(&self, _: Request<v1::Target>) -> Result<Response<v1::ListTimersReply>, Status> {
        Err(Status::unimplemented("no test needs this call"))
    }

    async fn find(&self, request: Request<v1::FindRequest>) -> Result<Response<v1::FindReply>, Status> {
        Ok(Response::new(stored::find(&self.0.streams.lock(), request.into_inner())))
    }

    async fn list_stored(&self, _: Request<v1::ListStoredRequest>) -> Result<Response<v1::ListStoredReply>, Status> {
        Err(Status::unimplemented("no test needs this call"))
    }

    async fn list_buckets(&self, _: Request<v1::ListBucketsRequest>) -> Result<Response<v1::ListBucketsReply>, Status> {
        Err(Status::unimplemented("no test needs this call"))
    }

    async fn describe_purges(
        &self,
        _: Request<v1::DescribePurgesRequest>,
    ) -> Result<Response<v1::DescribePurgesReply>, Status> {
        Err(Status::unimplemented("no test needs this call"))
    }

    async fn list_snapshots(
        &self,
        request: Request<v1::ListSnapshotsRequest>,
    ) -> Result<Response<v1::ListSnapshotsReply>, Status> {
        let v1::ListSnapshotsRequest { target, touch } = request.into_inner();
        let stored = self.stored(target.as_ref()).await?;
        self.refusal().map_or(Ok(()), Err)?;
        stored.visits.fetch_add(usize::from(touch), Ordering::Relaxed);
        let (info, snapshots) = (Some(stored.info()), stored.snapshots());
        Ok(Response::new(v1::ListSnapshotsReply { info, snapshots, retired_base: None }))
    }

    async fn describe_bucket(
        &self,
        request: Request<v1::DescribeBucketRequest>,
    ) -> Result<Response<v1::DescribeBucketReply>, Status> {
        self.0.bucket_lookups.fetch_add(1, Ordering::Relaxed);
        self.alive().await?;
        let known = self.0.buckets.lock().get(&request.get_ref().bucket).copied();
        let settings = known.ok_or_else(|| to_status(Error::BucketNotFound))?;
        Ok(Response::new(v1::DescribeBucketReply { ack: 0, settings: encode_settings(settings).into() }))
    }

    async fn preview_retention(
        &self,
        _: Request<v1::PreviewRetentionRequest>,
    ) -> Result<Response<v1::PreviewRetentionReply>, Status> {
        Ok(Response::new(Default::default()))
    }

    async fn usage(&self, _: Request<v1::UsageRequest>) -> Result<Response<v1::UsageReply>, Status> {
        Ok(Response::new(Default::default()))
    }

    async fn report_traffic(&self, _: Request<v1::TrafficReport>) -> Result<Response<v1::ReportTrafficReply>, Status> {
        Ok(Response::new(Default::default()))
    }

    async fn top(&self, _: Request<v1::TopRequest>) -> Result<Response<v1::TopReply>, Status> {
        Ok(Response::new(Default::default()))
    }

    async fn ping(&self, _: Request<v1::PingRequest>) -> Result<Response<v1::PingReply>, Status> {
        self.alive().await?;
        Ok(Response::new(v1::PingReply { has_quorum: true, led: Vec::new() }))
    }

    async fn watch_topology(
        &self,
        _: Request<v1::WatchTopologyRequest>,
    ) -> Result<Response<Self::WatchTopologyStream>, Status> {
        self.alive().await?;
        let next = async |(mut known, told): (watch::Receiver<Vec<v1::Topology>>, usize)| {
            let changed = async { Some(known.wait_for(|known| known.len() > told).await.ok()?[told].clone()) };
            // A keep-alive message.
            match timeout(Duration::from_secs(1), changed).await {
                Ok(news) => Some((Ok(news?), (known, told + 1))),
                Err(_) => Some((Ok(v1::Topology::default()), (known, told))),
            }
        };
        let known = self.0.topologies.subscribe();
        let newest = known.borrow().len().saturating_sub(1);
        Ok(Response::new(self.guard(stream::unfold((known, newest), next).boxed())))
    }
}
