//! The gRPC service for other nodes of the cluster.

use bytes::Bytes;
use tokio::sync::{mpsc, oneshot};
use tonic::{Request, Response, Status, Streaming};
use tracing::{info, warn};
use ursula_common::verb::{Op, Sender};
use ursula_common::{Error, GroupId, NodeId, Offset, StreamId, StreamKey, wire};
use ursula_proto::in_process::Messages;
use ursula_proto::peer::v1;
use ursula_proto::peer::v1::snapshot_part;
use ursula_proto::{Handshake, compression, refusal, to_status};

use super::exchange;
use crate::groups::directory::Directory;
use crate::replication::peers::{InboundSnapshot, Peers, SnapshotPart};

/// Parts of a snapshot that wait for their replica.
const PARTS_MAX: usize = 4;

/// The service of one node. Cheap to clone.
#[derive(Clone)]
pub(crate) struct PeerService {
    peers: Peers,
    directory: Directory,
    accepts_compression: bool,
}

impl PeerService {
    pub(crate) fn new(peers: Peers, directory: Directory, accepts_compression: bool) -> PeerService {
        PeerService { peers, directory, accepts_compression }
    }

    fn admit<T>(&self, request: &Request<T>) -> Result<Handshake, Status> {
        let caller = self.peers.admit(request.metadata()).map_err(refusal)?;
        self.peers.check_start(&caller)?;
        Ok(caller)
    }
}

#[tonic::async_trait]
impl v1::peer_server::Peer for PeerService {
    type ExchangeStream = Messages<v1::Frame>;

    async fn exchange(&self, request: Request<Streaming<v1::Frame>>) -> Result<Response<Messages<v1::Frame>>, Status> {
        let caller = self.peers.admit(request.metadata()).map_err(refusal)?;
        self.peers.merge_caller_starts(&caller, request.metadata()).await?;
        let (peers, directory) = (self.peers.clone(), self.directory.clone());
        let shares_zone = self.peers.shares_zone(request.metadata());
        let core = self.peers.core_of_link(request.metadata());

        let mut answer = Response::new(exchange::open(request.into_inner(), caller, core, peers, directory).await);
        if let Some(core) = core {
            self.peers.write_thread(core, answer.metadata_mut());
        }
        self.peers.write_starts(answer.metadata_mut());
        if self.accepts_compression && !shares_zone {
            compression::accept(answer.metadata_mut());
        }
        Ok(answer)
    }

    async fn deliver(&self, request: Request<v1::Delivery>) -> Result<Response<v1::Delivered>, Status> {
        self.admit(&request)?;
        let v1::Delivery { group, op } = request.into_inner();
        let op = decode_group_op(op).map_err(to_status)?;
        let outcome = self.directory.propose_here(GroupId(group), op).await;
        Ok(Response::new(v1::Delivered { outcome: wire::reply::encode(&outcome).into() }))
    }

    async fn record(&self, request: Request<v1::RecordRequest>) -> Result<Response<v1::Record>, Status> {
        self.admit(&request)?;
        let v1::RecordRequest { group, bucket, name, id, at, until } = request.into_inner();
        let key = StreamKey::parse_stored(&bucket, &name).map_err(|_| to_status(Error::Malformed))?;
        let found = self.directory.record_here(GroupId(group), &key, StreamId(id), (Offset(at), Offset(until))).await;
        let (start, data) = found.map_err(to_status)?.unzip();
        Ok(Response::new(v1::Record { start: start.map(|start| start.0), data: data.unwrap_or_default() }))
    }

    async fn snapshot(
        &self,
        request: Request<Streaming<v1::SnapshotPart>>,
    ) -> Result<Response<v1::SnapshotDone>, Status> {
        let caller = self.admit(&request)?;
        let mut incoming = request.into_inner();
        let Some(snapshot_part::Part::Head(head)) = next(&mut incoming).await? else {
            return Err(refusal("a snapshot begins with its head"));
        };
        let group = GroupId(head.group);
        info!(%group, peer = caller.from, "receiving a snapshot");
        let (parts, received) = mpsc::channel(PARTS_MAX);
        let (reply, answer) = oneshot::channel();
        let snapshot = InboundSnapshot { from: NodeId(caller.from), group, head, parts: received, reply };
        self.directory.install(snapshot).await;
        forward(&mut incoming, &parts).await?;
        drop(parts);
        match answer.await {
            Ok(Ok(vote)) => {
                info!(%group, peer = caller.from, "the snapshot is installed");
                Ok(Response::new(v1::SnapshotDone { vote: Some(vote) }))
            }
            Ok(Err(reason)) => {
                warn!(%group, peer = caller.from, %reason, "the snapshot is refused");
                Err(refusal(reason))
            }
            Err(_) => Err(refusal("the replica stopped while it installed the snapshot")),
        }
    }
}

/// Decodes an op that one group may send to another; all other ops are refused.
fn decode_group_op(op: Bytes) -> Result<Op, Error> {
    let op = wire::decode_op(op)?;

    // An operator sends ops to any node, which forwards them to the leader.
    let is_allowed = op.may_come_from(Sender::Group) || op.may_come_from(Sender::Operator);
    if is_allowed { Ok(op) } else { Err(Error::Malformed) }
}

async fn next(incoming: &mut Streaming<v1::SnapshotPart>) -> Result<Option<snapshot_part::Part>, Status> {
    Ok(incoming.message().await?.and_then(|message| message.part))
}

/// Forwards the parts as fast as the replica takes them. A replica that stops reading replies with the reason.
async fn forward(incoming: &mut Streaming<v1::SnapshotPart>, parts: &mpsc::Sender<SnapshotPart>) -> Result<(), Status> {
    let mut bytes = 0;
    loop {
        let part = match next(incoming).await? {
            Some(snapshot_part::Part::Data(data)) => {
                bytes += data.len() as u64;
                SnapshotPart::Data(data)
            }
            Some(snapshot_part::Part::End(end)) if end.bytes == bytes => SnapshotPart::End,
            Some(snapshot_part::Part::End(_)) => return Err(refusal("bytes of a snapshot are missing")),
            Some(snapshot_part::Part::Head(_)) => return Err(refusal("a snapshot has one head")),
            None => return Err(refusal("a snapshot has no end")),
        };
        let last = matches!(part, SnapshotPart::End);
        if parts.send(part).await.is_err() || last {
            return Ok(());
        }
    }
}
