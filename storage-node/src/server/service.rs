//! The gRPC services: decode requests, run them on the core of the group, and encode replies.

mod buckets;
mod exchange;
mod follow;
mod forward;
mod lane;
mod peers;
mod read;
mod recent;
mod stored;
mod tails;
mod top;

use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use futures_util::StreamExt;
use tonic::{Request, Response, Status, Streaming};
use ursula_common::limits::LIST_ITEMS_MAX;
use ursula_common::traces::{Span, TRACEPARENT, Traces};
use ursula_common::verb::{Op, StreamInfo};
use ursula_common::wire::{decode_op, encode_ack, encode_settings, timer};
use ursula_common::{BucketName, Condition, Error, FeatureLevel, GroupId, Millis, RecordEnd, Selection, StreamName};
use ursula_proto::in_process::{self, Messages};
use ursula_proto::{TargetRef, to_status, v1};
use ursula_stream_core::{ChangedQuery, FindQuery, RetentionPreview};

use crate::cluster::{self, ClusterController};
use crate::groups::core::{NodeSignals, preview_retention};
use crate::groups::directory::{Directory, Request as CoreRequest};
use crate::groups::reads;
use crate::groups::replica::Group;
use crate::metrics::Metrics;
pub(crate) use forward::next_hop;
pub(crate) use peers::PeerService;
pub(crate) use top::TrafficReports;

/// The services of a node for gateways. Cheap to clone.
#[derive(Clone)]
pub(crate) struct NodeService {
    pub(super) directory: Directory,
    pub(super) cluster: ClusterController,
    pub(super) signals: NodeSignals,
    pub(super) metrics: Arc<Metrics>,
    pub(super) traces: Traces,
    pub(super) erase_deadline: Duration,
    pub(super) traffic: TrafficReports,
    pub(super) accepts_compression: bool,
}

impl NodeService {
    /// A span in the trace of the caller, if the request has one.
    fn part<T>(&self, name: &'static str, request: &Request<T>) -> Option<Span> {
        self.traces.part(name, request.metadata().get(TRACEPARENT)?.to_str().ok())
    }

    /// Refuses a gateway of the last release once the feature level has risen: it would hand out wrong offsets.
    fn check_gateway<T>(&self, request: &Request<T>) -> Result<(), Status> {
        let level = self.cluster.cluster().map_or(FeatureLevel::NONE, |cluster| cluster.feature_level);
        if level <= FeatureLevel::FLOOR || !ursula_proto::is_of_old_gateway(request) {
            return Ok(());
        }

        let reason = format!("the cluster has feature level {level}, which this gateway lacks: upgrade the gateway");
        Err(to_status(Error::ClusterRefused { reason: reason.into() }))
    }

    /// Reads from a group. A missing answer means that the group has no replica here or that its core has stopped.
    async fn ask<T: Send + 'static>(
        &self,
        group: GroupId,
        read: impl AsyncFnOnce(Rc<Group>) -> Result<T, Error> + Send + 'static,
    ) -> Result<T, Status> {
        let answer = self.directory.on(group, read).await.map_err(to_status)?;
        answer.unwrap_or(Err(Error::Unavailable)).map_err(to_status)
    }
}

#[tonic::async_trait]
impl v1::node_server::Node for NodeService {
    type LaneStream = Messages<v1::ReplyBatch>;
    type ReadStream = Messages<v1::ReadChunk>;
    type TailsStream = Messages<v1::TailFrame>;
    type FollowStream = Messages<v1::FollowEvent>;
    type ListRecentOfGroupsStream = Messages<v1::RecentOfGroup>;
    type WatchTopologyStream = Messages<v1::Topology>;

    async fn lane(&self, request: Request<Streaming<v1::OpBatch>>) -> Result<Response<Self::LaneStream>, Status> {
        self.check_gateway(&request)?;

        let stays_here = in_process::is_accepted(&request);
        let level_hold = ursula_proto::is_of_old_gateway(&request).then(|| self.cluster.hold_level_for_gateway());
        let frames = in_process::request_messages(request);
        let answers = lane::open(frames, level_hold, self.directory.clone(), self.metrics.clone(), self.traces.clone());
        let mut response = in_process::response(stays_here, answers);
        if self.accepts_compression && !stays_here {
            ursula_proto::compression::accept(response.metadata_mut());
        }
        Ok(response)
    }

    async fn describe(&self, request: Request<v1::DescribeRequest>) -> Result<Response<v1::StreamInfo>, Status> {
        let _span = self.part("describe", &request);
        let v1::DescribeRequest { target, touch } = request.into_inner();
        let TargetRef { group, key, inherited } = target.try_into().map_err(to_status)?;
        let info = self.ask(group, async move |group| reads::describe(&group, &key, inherited, touch).await).await?;
        Ok(Response::new(info.into()))
    }

    async fn read(&self, request: Request<v1::ReadRequest>) -> Result<Response<Self::ReadStream>, Status> {
        let stays_here = in_process::is_accepted(&request);
        Ok(in_process::response(stays_here, read::answer(self, request).await?))
    }

    async fn tails(&self, request: Request<Streaming<v1::TailOrders>>) -> Result<Response<Self::TailsStream>, Status> {
        let stays_here = in_process::is_accepted(&request);
        let orders = in_process::request_messages(request);
        Ok(in_process::response(stays_here, tails::open(orders, self.directory.clone(), self.metrics.clone())))
    }

    async fn list(&self, request: Request<v1::ListRequest>) -> Result<Response<v1::ListReply>, Status> {
        let v1::ListRequest { group, bucket, prefix, after, limit } = request.into_inner();
        let bucket = BucketName::parse(&bucket).map_err(|_| to_status(Error::Malformed))?;
        let limit = limit.min(LIST_ITEMS_MAX) as usize;
        let list = async move |group: Rc<Group>| reads::list(&group, &bucket, &prefix, &after, limit).await;
        let listed = self.ask(GroupId(group), list).await?;
        Ok(Response::new(v1::ListReply { items: listed.into_iter().map(item).collect() }))
    }

    async fn find(&self, request: Request<v1::FindRequest>) -> Result<Response<v1::FindReply>, Status> {
        let (group, query) = find_query(request.into_inner()).map_err(to_status)?;
        let part = self.ask(group, async move |group| reads::find(&group, &query).await).await?;
        Ok(Response::new(part.into()))
    }

    async fn follow(&self, request: Request<v1::FollowRequest>) -> Result<Response<Self::FollowStream>, Status> {
        let stays_here = in_process::is_accepted(&request);
        let v1::FollowRequest { group, selections, after, until, without_data } = request.into_inner();
        let selections =
            selections.into_iter().map(Selection::try_from).collect::<Result<_, _>>().map_err(to_status)?;
        let (group, after) = (GroupId(group), after.map(Into::into));
        let wanted = follow::Wanted { group, selections, after, until, without_data };
        Ok(in_process::response(stays_here, follow::open(wanted, self.directory.clone(), &self.metrics)))
    }

    async fn list_changed(
        &self,
        request: Request<v1::ListChangedRequest>,
    ) -> Result<Response<v1::ListChangedReply>, Status> {
        let sieve = request.get_ref().sieve();
        let v1::ListChangedRequest { group, selection, since_ms, from, .. } = request.into_inner();
        let selection = selection.ok_or(Error::Malformed).and_then(Selection::try_from).map_err(to_status)?;
        let query = ChangedQuery { selection, since: Millis(since_ms), from, sieve };
        let search = async move |group: Rc<Group>| reads::changed(&group, &query).await;
        let found = self.ask(GroupId(group), search).await?;

        // This call begins at a name, not after one.
        let next = found.next.map(|last| format!("{last}\0"));
        let items = found.streams.into_iter().map(item).collect();
        Ok(Response::new(v1::ListChangedReply { items, next }))
    }

    async fn list_recent(
        &self,
        request: Request<v1::ListRecentRequest>,
    ) -> Result<Response<v1::ListRecentReply>, Status> {
        let reply = recent::of_group(&self.directory, request.into_inner()).await;
        reply.map(Response::new).map_err(to_status)
    }

    async fn list_recent_of_groups(
        &self,
        request: Request<v1::ListRecentOfGroupsRequest>,
    ) -> Result<Response<Self::ListRecentOfGroupsStream>, Status> {
        let stays_here = in_process::is_accepted(&request);
        let answers = recent::of_groups(self.directory.clone(), request.into_inner().requests);
        Ok(in_process::response(stays_here, answers))
    }

    async fn keep_changes(
        &self,
        request: Request<v1::KeepChangesRequest>,
    ) -> Result<Response<v1::KeepChangesReply>, Status> {
        let time = Millis(request.into_inner().time_ms);
        // The meta group has no streams.
        for group in self.cluster.hosting().hosted().into_iter().filter(|group| *group != GroupId::META) {
            let keep = CoreRequest::Run(group, Box::new(move |group| group.follow_until(time)));
            self.directory.send(group, keep).await.map_err(to_status)?;
        }
        Ok(Response::new(v1::KeepChangesReply {}))
    }

    async fn list_snapshots(
        &self,
        request: Request<v1::ListSnapshotsRequest>,
    ) -> Result<Response<v1::ListSnapshotsReply>, Status> {
        let v1::ListSnapshotsRequest { target, touch } = request.into_inner();
        let TargetRef { group, key, .. } = target.try_into().map_err(to_status)?;
        let (info, snapshots, base) =
            self.ask(group, async move |group| reads::snapshots(&group, &key, touch).await).await?;
        let listed = snapshots
            .into_iter()
            .map(|(snapshot, time)| v1::ListedSnapshot { snapshot: Some(snapshot.into()), time_ms: time.0 });
        let (info, retired_base) = (Some(info.into()), base.map(Into::into));
        Ok(Response::new(v1::ListSnapshotsReply { info, snapshots: listed.collect(), retired_base }))
    }

    async fn list_forks(&self, request: Request<v1::Target>) -> Result<Response<v1::ListForksReply>, Status> {
        let TargetRef { group, key, .. } = Some(request.into_inner()).try_into().map_err(to_status)?;
        let forks = self.ask(group, async move |group| reads::forks(&group, &key).await).await?;
        Ok(Response::new(v1::ListForksReply { forks }))
    }

    async fn list_timers(&self, request: Request<v1::Target>) -> Result<Response<v1::ListTimersReply>, Status> {
        let TargetRef { group, key, .. } = Some(request.into_inner()).try_into().map_err(to_status)?;
        let list = self.ask(group, async move |group| reads::timers(&group, &key).await).await?;
        Ok(Response::new(v1::ListTimersReply { list: timer::encode_list(list) }))
    }

    async fn preview_retention(
        &self,
        request: Request<v1::PreviewRetentionRequest>,
    ) -> Result<Response<v1::PreviewRetentionReply>, Status> {
        let v1::PreviewRetentionRequest { group, op } = request.into_inner();
        let Ok(Op::ChangeRetention(op)) = decode_op(op) else { return Err(to_status(Error::Malformed)) };

        let directory = self.directory.clone();
        let preview = async move |group| preview_retention(group, *op, directory).await;
        let RetentionPreview { expires, removed_bytes } = self.ask(GroupId(group), preview).await?;
        Ok(Response::new(v1::PreviewRetentionReply { expires, removed_bytes }))
    }

    async fn list_stored(
        &self,
        request: Request<v1::ListStoredRequest>,
    ) -> Result<Response<v1::ListStoredReply>, Status> {
        let (group, query) = stored::query(request.into_inner()).map_err(to_status)?;
        let page = self.ask(group, async move |group| reads::stored(&group, &query).await).await?;
        Ok(Response::new(stored::reply(page)))
    }

    async fn describe_purges(
        &self,
        request: Request<v1::DescribePurgesRequest>,
    ) -> Result<Response<v1::DescribePurgesReply>, Status> {
        let request = Some(Millis(request.into_inner().request)).filter(|number| *number > Millis(0));
        let purges = self.ask(GroupId::META, async move |meta| reads::purges(&meta, request).await).await?;

        let deadline_ms = u64::try_from(self.erase_deadline.as_millis()).unwrap_or(u64::MAX);
        let (last, done, keeps_versions) = (purges.last.0, purges.done.0, purges.store_keeps_versions);
        Ok(Response::new(v1::DescribePurgesReply { last, done, deadline_ms, keeps_versions }))
    }

    async fn describe_bucket(
        &self,
        request: Request<v1::DescribeBucketRequest>,
    ) -> Result<Response<v1::DescribeBucketReply>, Status> {
        let bucket = BucketName::parse(&request.get_ref().bucket).map_err(|_| to_status(Error::Malformed))?;
        let settings = self.ask(GroupId::META, async move |meta| reads::describe_bucket(&meta, &bucket).await).await?;

        Ok(Response::new(v1::DescribeBucketReply {
            ack: encode_ack(settings.ack),
            settings: encode_settings(settings).into(),
        }))
    }

    async fn list_buckets(
        &self,
        request: Request<v1::ListBucketsRequest>,
    ) -> Result<Response<v1::ListBucketsReply>, Status> {
        let request = request.into_inner();
        self.ask(GroupId::META, async move |meta| buckets::list(&meta, request).await).await.map(Response::new)
    }

    async fn usage(&self, request: Request<v1::UsageRequest>) -> Result<Response<v1::UsageReply>, Status> {
        let v1::UsageRequest { group, buckets: names } = request.into_inner();
        self.ask(GroupId(group), async move |group| buckets::usage(&group, &names).await).await.map(Response::new)
    }

    async fn report_traffic(
        &self,
        request: Request<v1::TrafficReport>,
    ) -> Result<Response<v1::ReportTrafficReply>, Status> {
        self.traffic.insert(request.into_inner()).map_err(to_status)?;
        Ok(Response::new(v1::ReportTrafficReply {}))
    }

    async fn top(&self, request: Request<v1::TopRequest>) -> Result<Response<v1::TopReply>, Status> {
        Ok(Response::new(self.traffic.top(request.get_ref())))
    }

    async fn watch_topology(
        &self,
        request: Request<v1::WatchTopologyRequest>,
    ) -> Result<Response<Self::WatchTopologyStream>, Status> {
        self.check_gateway(&request)?;

        let topologies = cluster::watch_topology(&self.cluster).map_err(to_status)?;
        Ok(Response::new(topologies.map(Ok).boxed()))
    }

    async fn ping(&self, _: Request<v1::PingRequest>) -> Result<Response<v1::PingReply>, Status> {
        self.signals.note_ping();
        let me = self.cluster.hosting().identity().node;
        let leads = self.cluster.hosting().leads().borrow().clone();
        let has_quorum = self.signals.is_any_led(leads.keys().copied());
        let own = leads.into_iter().filter(|(_, lead)| lead.leader == Some(me));
        let led = own.map(|(group, lead)| v1::LedGroup { group: group.0, term: lead.term }).collect();
        Ok(Response::new(v1::PingReply { has_quorum, led }))
    }
}

fn find_query(request: v1::FindRequest) -> Result<(GroupId, FindQuery), Error> {
    let order = request.list_order();
    let v1::FindRequest { group, selection, conditions, after, limit, since_ms, .. } = request;
    let selection = selection.ok_or(Error::Malformed).and_then(Selection::try_from)?;
    let conditions = conditions.iter().map(|text| Condition::parse(text).map_err(|_| Error::Malformed));
    let (after, limit) = (after.map(Into::into), limit.clamp(1, LIST_ITEMS_MAX) as usize);
    Ok((
        GroupId(group),
        FindQuery {
            selection,
            conditions: conditions.collect::<Result<_, _>>()?,
            order,
            after,
            since: Millis(since_ms),
            limit,
        },
    ))
}

fn records(ends: Vec<RecordEnd>) -> impl Iterator<Item = v1::Record> {
    ends.into_iter().map(|RecordEnd { end, time }| v1::Record { end: end.0, time_ms: time.0 })
}

fn item((name, info): (StreamName, StreamInfo)) -> v1::ListItem {
    v1::ListItem { name: name.to_string(), info: Some(info.into()) }
}

/// Accepts calls for this node and calls without a target. A gateway that expects another node must not be served
/// here: it would learn that its streams do not exist, or look for leaders in the wrong place.
pub(crate) fn for_this_node(
    side: ClusterController,
) -> impl Fn(Request<()>) -> Result<Request<()>, Status> + Clone + Send + Sync + 'static {
    move |request| {
        let (cluster, node) = ursula_proto::addressee(request.metadata());
        let here = side.hosting().identity();
        let is_meant =
            cluster.is_none_or(|meant| here.cluster == Some(meant)) && node.is_none_or(|meant| here.node == meant);
        if is_meant { Ok(request) } else { Err(to_status(Error::NOT_HERE)) }
    }
}
