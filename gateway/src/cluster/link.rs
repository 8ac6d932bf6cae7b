//! The gRPC link to one storage node, and the calls that only read.

mod recent;
mod reported;

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use bytes::Bytes;
use futures_util::StreamExt;
use tonic::{Request, Status, Streaming};
use ursula_common::traces::TRACEPARENT;
use ursula_common::verb::{BucketSettings, ReadFrom, Sieve, SnapshotInfo, StreamInfo, TimerList};
use ursula_common::{
    BucketName, ClusterId, Error, GroupId, Millis, NodeId, Offset, RecordEnd, Selection, StreamKey, StreamName, wire,
};
use ursula_proto::admin::v1::{DescribeRequest, FoldReport, NodeStatus};
use ursula_proto::in_process::{self, Messages};
use ursula_proto::{
    NodeChannel, NodeClient, TargetRef, addressed_to, admin_client, below_floor, forwarded_by, from_status,
    is_unknown_call, node_client, v1, with_gateway_level,
};

use crate::cluster::traced;
use crate::timing::{self, Phase};
pub(super) use recent::{RecentQuery, RecentStreams, SharedAnswer, SharedCall};
pub(crate) use reported::ReportedInfo;

/// A link to one node. Cheap to clone; the connection closes with the last clone.
#[derive(Debug, Clone)]
pub(crate) struct NodeLink(Arc<Inner>);

#[derive(Debug)]
struct Inner {
    address: String,
    /// The direct channel to the address.
    channel: NodeChannel,
    client: NodeClient,
    via: Option<NodeId>,
    responses: AtomicU64,
}

/// A range of stored bytes, with the stream as the replica knew it.
#[derive(Debug)]
pub(crate) struct ReadRange {
    pub(crate) info: ReportedInfo,
    pub(crate) start: Offset,
    pub(crate) next: Offset,
    pub(crate) pieces: Vec<Bytes>,
    /// The records that end in the range, if the request asks for them.
    pub(crate) records: Vec<RecordEnd>,
}

/// A part of the streams that changed.
#[derive(Debug)]
pub(super) struct ChangedPage {
    pub(super) streams: Vec<(StreamName, StreamInfo)>,
    /// Where the search continues.
    pub(super) next: Option<String>,
}

/// The snapshots of a stream, with the stream at that moment.
#[derive(Debug)]
pub(crate) struct StreamSnapshots {
    pub(crate) info: StreamInfo,
    /// Oldest first, each with the time of its upload.
    pub(crate) snapshots: Vec<(SnapshotInfo, Millis)>,
    /// The snapshot at its beginning, if clients no longer get it.
    pub(crate) retired_base: Option<SnapshotInfo>,
}

/// A range to read.
#[derive(Debug, Clone)]
pub(crate) struct RangeRequest {
    pub(crate) target: TargetRef,
    pub(crate) from: ReadFrom,
    pub(crate) until: Option<Offset>,
    pub(crate) bytes_max: usize,
    /// Unless the stream has JSON, the range ends within this many bytes if its first record does.
    pub(crate) within_bytes: Option<u64>,
    pub(crate) with_records: bool,
    pub(crate) touch: bool,
    /// Whether a replica that does not lead may answer.
    pub(crate) applied_is_enough: bool,
}

impl NodeLink {
    pub(crate) fn new(address: String, channel: NodeChannel) -> NodeLink {
        let client = node_client(channel.clone());
        NodeLink(Arc::new(Inner { address, client, channel, via: None, responses: AtomicU64::new(0) }))
    }

    pub(crate) fn address(&self) -> &str {
        &self.0.address
    }

    /// A link over the same channel that only reaches this node of this cluster, and fails if the address belongs to
    /// another one.
    pub(crate) fn with_identity(&self, cluster: ClusterId, node: NodeId) -> NodeLink {
        self.with_client(addressed_to(self.0.channel.clone(), cluster, node), None)
    }

    /// The same, but the node `via` forwards the calls. Those of the admin service stay direct.
    pub(crate) fn forwarded(&self, cluster: ClusterId, node: NodeId, via: NodeId, via_link: &NodeLink) -> NodeLink {
        let channel = forwarded_by(via_link.0.channel.clone());
        self.with_client(addressed_to(channel, cluster, node), Some(via))
    }

    fn with_client(&self, calls: NodeChannel, via: Option<NodeId>) -> NodeLink {
        let Inner { address, channel, .. } = &*self.0;
        NodeLink(Arc::new(Inner {
            address: address.clone(),
            channel: channel.clone(),
            client: node_client(calls),
            via,
            responses: AtomicU64::new(0),
        }))
    }

    /// The node that forwards the calls, if they are not direct.
    pub(crate) fn via(&self) -> Option<NodeId> {
        self.0.via
    }

    pub(crate) fn client(&self) -> NodeClient {
        self.0.client.clone()
    }

    /// Counts the replies to ops, the chunks of reads, and accepted tails. Events do not count: they also come from a node
    /// that receives nothing.
    pub(crate) fn responses(&self) -> u64 {
        self.0.responses.load(Ordering::Relaxed)
    }

    /// See [`NodeLink::responses`].
    pub(crate) fn count_response(&self) {
        self.0.responses.fetch_add(1, Ordering::Relaxed);
    }

    /// Whether both are clones of one link.
    pub(crate) fn is(&self, other: &NodeLink) -> bool {
        Arc::ptr_eq(&self.0, &other.0)
    }

    pub(crate) async fn ping(&self) -> Result<v1::PingReply, Error> {
        Ok(self.client().ping(v1::PingRequest {}).await.map_err(error_of)?.into_inner())
    }

    /// Makes an empty call that no release below the floor knows.
    ///
    /// # Errors
    /// The refusal of such a node, with the steps to take.
    pub(crate) async fn check_release(&self) -> Result<(), String> {
        match self.client().list_recent_of_groups(v1::ListRecentOfGroupsRequest::default()).await {
            Err(status) if is_unknown_call(&status) => Err(below_floor(
                &format!("the storage node at {}", self.address()),
                "a version without a call that this one needs",
            )),
            Ok(_) | Err(_) => Ok(()),
        }
    }

    pub(crate) async fn describe(&self, target: TargetRef, touch: bool) -> Result<StreamInfo, Error> {
        let request = v1::DescribeRequest { target: Some(target.into()), touch };
        self.client().describe(traced(request)).await.map_err(error_of)?.into_inner().try_into()
    }

    /// Reads a range, and calls `on_progress` for each sign of progress before it.
    pub(crate) async fn read(&self, range: RangeRequest, on_progress: impl Fn()) -> Result<ReadRange, Error> {
        let request = v1::ReadRequest {
            target: Some(range.target.into()),
            from: Some(range.from.into()),
            bytes_max: range.bytes_max as u64,
            until: range.until.map(|until| until.0),
            touch: range.touch,
            applied_is_enough: range.applied_is_enough,
            with_records: range.with_records,
            within_bytes: range.within_bytes,
            with_progress: true,
        };
        let (first, mut chunks) = self.begin_read(request, on_progress).await?;
        self.count_response();

        let v1::ReadChunk { head, mut pieces, mut records } = first;
        let head = head.ok_or(Error::Malformed)?;
        timing::explain(Phase::Store, Duration::from_micros(head.store_us));
        while let Some(chunk) = next(&mut chunks).await? {
            self.count_response();
            pieces.extend(chunk.pieces);
            records.extend(chunk.records);
        }
        // A call that is reset on its way can look as if it had ended.
        let bytes: u64 = pieces.iter().map(|piece| piece.len() as u64).sum();
        if bytes < head.next.saturating_sub(head.start) {
            return Err(Error::Unavailable);
        }
        pieces.retain(|piece| !piece.is_empty());
        let info: StreamInfo = head.info.ok_or(Error::Malformed)?.try_into()?;
        Ok(ReadRange {
            info: ReportedInfo::new(info, head.proven),
            start: Offset(head.start),
            next: Offset(head.next),
            pieces,
            records: record_ends(records),
        })
    }

    /// Makes a leader read the record at an offset, and keeps none of its bytes.
    pub(crate) async fn prefetch(
        &self,
        target: TargetRef,
        at: Offset,
        on_progress: impl Fn(),
    ) -> Result<StreamInfo, Error> {
        let request = v1::ReadRequest {
            target: Some(target.into()),
            from: Some(ReadFrom::At(at).into()),
            bytes_max: 1,
            until: Some(at.0.saturating_add(1)),
            with_progress: true,
            ..Default::default()
        };
        let (first, mut chunks) = self.begin_read(request, on_progress).await?;
        while next(&mut chunks).await?.is_some() {}
        first.head.and_then(|head| head.info).ok_or(Error::Malformed)?.try_into()
    }

    /// The first chunk of a read that is no sign of progress, and those after it.
    async fn begin_read(
        &self,
        request: v1::ReadRequest,
        on_progress: impl Fn(),
    ) -> Result<(v1::ReadChunk, Messages<v1::ReadChunk>), Error> {
        let mut request = traced(request);
        in_process::accept(&mut request);
        let answer = self.client().read(request).await.map_err(error_of)?;
        let mut chunks = in_process::response_messages(answer);
        loop {
            let chunk = next(&mut chunks).await?.ok_or(Error::Unavailable)?;
            if chunk != v1::ReadChunk::default() {
                return Ok((chunk, chunks));
            }
            on_progress();
        }
    }

    pub(crate) async fn list(
        &self,
        group: GroupId,
        bucket: &BucketName,
        prefix: &str,
        after: &str,
        limit: u32,
    ) -> Result<Vec<StreamName>, Error> {
        let request = v1::ListRequest {
            group: group.0,
            bucket: bucket.to_string(),
            prefix: prefix.to_owned(),
            after: after.to_owned(),
            limit,
        };
        let listed = self.client().list(request).await.map_err(error_of)?.into_inner();
        listed.items.iter().map(|item| StreamName::parse_stored(&item.name).map_err(|_| Error::Malformed)).collect()
    }

    /// Changes of selected streams after a position. The first event tells where they begin.
    pub(crate) async fn follow(&self, request: v1::FollowRequest) -> Result<Messages<v1::FollowEvent>, Error> {
        let mut request = Request::new(request);
        in_process::accept(&mut request);
        Ok(in_process::response_messages(self.client().follow(request).await.map_err(error_of)?))
    }

    /// Selected streams that changed since a time, from a name on.
    pub(super) async fn list_changed(
        &self,
        group: GroupId,
        selection: &Selection,
        since: Millis,
        sieve: Sieve,
        from: &str,
    ) -> Result<ChangedPage, Error> {
        let mut request = v1::ListChangedRequest {
            group: group.0,
            selection: Some(selection.into()),
            since_ms: since.0,
            from: from.to_owned(),
            sieve: None,
        };
        request.set_sieve(sieve);

        let found = self.client().list_changed(request).await.map_err(error_of)?.into_inner();
        let streams = found.items.into_iter().map(listed_stream).collect::<Result<_, _>>()?;

        Ok(ChangedPage { streams, next: found.next })
    }

    /// Makes the node remember recent changes, and moves the time of the groups that it leads up to `time`.
    pub(crate) async fn keep_changes(&self, time: Millis) -> Result<(), Error> {
        let request = v1::KeepChangesRequest { time_ms: time.0 };
        self.client().keep_changes(request).await.map(drop).map_err(error_of)
    }

    /// Leaves the activity of this gateway's folds at the node.
    pub(crate) async fn report_folds(&self, report: FoldReport) -> Result<(), Error> {
        admin_client(self.0.channel.clone()).report_folds(report).await.map(drop).map_err(error_of)
    }

    /// The status of the node. Only reads.
    pub(crate) async fn status(&self) -> Result<NodeStatus, Status> {
        Ok(admin_client(self.0.channel.clone()).describe(DescribeRequest {}).await?.into_inner())
    }

    /// The first forks of a stream.
    pub(crate) async fn list_forks(&self, target: TargetRef) -> Result<Vec<StreamKey>, Error> {
        let listed = self.client().list_forks(traced(v1::Target::from(target))).await.map_err(error_of)?;
        let key = |path: &String| path.split_once('/').and_then(|(bucket, name)| StreamKey::parse(bucket, name).ok());
        Ok(listed.into_inner().forks.iter().filter_map(key).collect())
    }

    /// The timers of a stream.
    pub(crate) async fn list_timers(&self, target: TargetRef) -> Result<TimerList, Error> {
        let listed = self.client().list_timers(traced(v1::Target::from(target))).await.map_err(error_of)?;
        wire::timer::decode_list(listed.into_inner().list)
    }

    /// A stream and its snapshots.
    pub(crate) async fn list_snapshots(&self, target: TargetRef, touch: bool) -> Result<StreamSnapshots, Error> {
        let request = v1::ListSnapshotsRequest { target: Some(target.into()), touch };
        let listed = self.client().list_snapshots(traced(request)).await.map_err(error_of)?;
        let v1::ListSnapshotsReply { info, snapshots, retired_base } = listed.into_inner();
        let snapshot = |v1::ListedSnapshot { snapshot, time_ms }| {
            Ok((snapshot.ok_or(Error::Malformed)?.try_into()?, Millis(time_ms)))
        };
        let snapshots = snapshots.into_iter().map(snapshot).collect::<Result<_, Error>>()?;
        let retired_base = retired_base.map(TryInto::try_into).transpose()?;
        Ok(StreamSnapshots { info: info.ok_or(Error::Malformed)?.try_into()?, snapshots, retired_base })
    }

    /// The settings of a bucket.
    pub(crate) async fn describe_bucket(&self, bucket: &BucketName) -> Result<BucketSettings, Error> {
        let request = v1::DescribeBucketRequest { bucket: bucket.to_string() };
        let described = self.client().describe_bucket(request).await.map_err(error_of)?;
        wire::decode_settings(&described.into_inner().settings)
    }

    /// A page of buckets, and whether more follow.
    pub(crate) async fn list_buckets(
        &self,
        request: v1::ListBucketsRequest,
    ) -> Result<(Vec<(BucketName, BucketSettings)>, bool), Error> {
        let listed = self.client().list_buckets(traced(request)).await.map_err(error_of)?.into_inner();
        let bucket = |v1::ListedBucket { name, settings }| {
            Ok((BucketName::parse(&name).map_err(|_| Error::Malformed)?, wire::decode_settings(&settings)?))
        };
        Ok((listed.buckets.into_iter().map(bucket).collect::<Result<_, Error>>()?, listed.has_more))
    }

    pub(crate) async fn watch_topology(&self, have_version: u64) -> Result<Streaming<v1::Topology>, Status> {
        let request = with_gateway_level(Request::new(v1::WatchTopologyRequest { have_version }));
        Ok(self.client().watch_topology(request).await?.into_inner())
    }
}

/// Decodes the records of a range.
pub(crate) fn record_ends(records: Vec<v1::Record>) -> Vec<RecordEnd> {
    records.into_iter().map(|record| RecordEnd { end: Offset(record.end), time: Millis(record.time_ms) }).collect()
}

fn listed_stream(item: v1::ListItem) -> Result<(StreamName, StreamInfo), Error> {
    let name = StreamName::parse_stored(&item.name).map_err(|_| Error::Malformed)?;
    Ok((name, item.info.ok_or(Error::Malformed)?.try_into()?))
}

fn error_of(status: Status) -> Error {
    from_status(&status)
}

/// A request with the trace context of the HTTP request that caused it.
fn traced<T>(message: T) -> Request<T> {
    let mut request = Request::new(message);
    if let Some(parent) = traced::parent().and_then(|parent| parent.parse().ok()) {
        request.metadata_mut().insert(TRACEPARENT, parent);
    }
    request
}

async fn next<M>(messages: &mut Messages<M>) -> Result<Option<M>, Error> {
    messages.next().await.transpose().map_err(error_of)
}
