//! The service for gateways of a simulated node. It only reports the topology, which other nodes follow.

use futures_util::StreamExt;
use tonic::{Request, Response, Status, Streaming};
use ursula_proto::in_process::Messages;
use ursula_proto::v1;

use crate::cluster::{ClusterController, topology};

/// A node service with nothing but the topology.
#[derive(Clone)]
pub(super) struct TopologyOnly(pub(super) ClusterController);

fn no<T>() -> Result<Response<T>, Status> {
    Err(Status::unimplemented("only the topology"))
}

#[tonic::async_trait]
impl v1::node_server::Node for TopologyOnly {
    type LaneStream = Messages<v1::ReplyBatch>;
    type ReadStream = Messages<v1::ReadChunk>;
    type TailsStream = Messages<v1::TailFrame>;
    type FollowStream = Messages<v1::FollowEvent>;
    type ListRecentOfGroupsStream = Messages<v1::RecentOfGroup>;
    type WatchTopologyStream = Messages<v1::Topology>;

    async fn lane(&self, _: Request<Streaming<v1::OpBatch>>) -> Result<Response<Self::LaneStream>, Status> {
        no()
    }
    async fn describe(&self, _: Request<v1::DescribeRequest>) -> Result<Response<v1::StreamInfo>, Status> {
        no()
    }
    async fn read(&self, _: Request<v1::ReadRequest>) -> Result<Response<Self::ReadStream>, Status> {
        no()
    }
    async fn tails(&self, _: Request<Streaming<v1::TailOrders>>) -> Result<Response<Self::TailsStream>, Status> {
        no()
    }
    async fn follow(&self, _: Request<v1::FollowRequest>) -> Result<Response<Self::FollowStream>, Status> {
        no()
    }
    async fn list_changed(&self, _: Request<v1::ListChangedRequest>) -> Result<Response<v1::ListChangedReply>, Status> {
        no()
    }
    async fn list_recent(&self, _: Request<v1::ListRecentRequest>) -> Result<Response<v1::ListRecentReply>, Status> {
        no()
    }
    async fn list_recent_of_groups(
        &self,
        _: Request<v1::ListRecentOfGroupsRequest>,
    ) -> Result<Response<Self::ListRecentOfGroupsStream>, Status> {
        no()
    }
    async fn keep_changes(&self, _: Request<v1::KeepChangesRequest>) -> Result<Response<v1::KeepChangesReply>, Status> {
        no()
    }
    async fn usage(&self, _: Request<v1::UsageRequest>) -> Result<Response<v1::UsageReply>, Status> {
        no()
    }
    async fn report_traffic(&self, _: Request<v1::TrafficReport>) -> Result<Response<v1::ReportTrafficReply>, Status> {
        no()
    }
    async fn top(&self, _: Request<v1::TopRequest>) -> Result<Response<v1::TopReply>, Status> {
        no()
    }
    async fn preview_retention(
        &self,
        _: Request<v1::PreviewRetentionRequest>,
    ) -> Result<Response<v1::PreviewRetentionReply>, Status> {
        no()
    }
    async fn list(&self, _: Request<v1::ListRequest>) -> Result<Response<v1::ListReply>, Status> {
        no()
    }
    async fn list_snapshots(
        &self,
        _: Request<v1::ListSnapshotsRequest>,
    ) -> Result<Response<v1::ListSnapshotsReply>, Status> {
        no()
    }
    async fn list_forks(&self, _: Request<v1::Target>) -> Result<Response<v1::ListForksReply>, Status> {
        no()
    }
    async fn list_timers(&self, _: Request<v1::Target>) -> Result<Response<v1::ListTimersReply>, Status> {
        no()
    }
    async fn find(&self, _: Request<v1::FindRequest>) -> Result<Response<v1::FindReply>, Status> {
        no()
    }

    async fn list_stored(&self, _: Request<v1::ListStoredRequest>) -> Result<Response<v1::ListStoredReply>, Status> {
        no()
    }
    async fn list_buckets(&self, _: Request<v1::ListBucketsRequest>) -> Result<Response<v1::ListBucketsReply>, Status> {
        no()
    }
    async fn describe_purges(
        &self,
        _: Request<v1::DescribePurgesRequest>,
    ) -> Result<Response<v1::DescribePurgesReply>, Status> {
        no()
    }
    async fn describe_bucket(
        &self,
        _: Request<v1::DescribeBucketRequest>,
    ) -> Result<Response<v1::DescribeBucketReply>, Status> {
        no()
    }
    async fn ping(&self, _: Request<v1::PingRequest>) -> Result<Response<v1::PingReply>, Status> {
        no()
    }
    async fn watch_topology(
        &self,
        _: Request<v1::WatchTopologyRequest>,
    ) -> Result<Response<Self::WatchTopologyStream>, Status> {
        let topologies = topology::watch(&self.0).map_err(ursula_proto::to_status)?;
        Ok(Response::new(topologies.map(Ok).boxed()))
    }
}
