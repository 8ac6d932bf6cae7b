//! The gRPC service for operators: reports the status of the node, lets it join a cluster, and passes changes to the
//! meta group.

mod fold_reports;

use std::sync::Arc;

use futures_util::future::join_all;
use tonic::{Request, Response, Status};
use ursula_common::cluster::ClusterOp;
use ursula_common::verb::{Op, Reply, Sender};
use ursula_common::{ClusterId, Error, GroupId, NodeId, wire};
use ursula_proto::admin::v1;
use ursula_proto::{PROTOCOL, PROTOCOL_MIN, cluster_id, cluster_id_bytes, to_status};
use ursula_stream_core::change_cluster;
use ursula_tls::ClusterTls;

use crate::cluster::{ClusterController, Identity, Task};
use crate::disk::data_dir::{DataDir, Peer};
use crate::groups::purge::Purger;
use crate::history::object_store::ObjectStore;
use crate::platform::Connect;
use crate::replicas::{Progress, ReplicaCommand, ReplicaStatus, Role};
use crate::replication::peers::reach;
pub(crate) use fold_reports::FoldReports;

/// The service of one node. Cheap to clone.
#[derive(Clone)]
pub(crate) struct AdminService {
    controller: ClusterController,
    /// For the status of the disk and of the object store.
    dir: Option<DataDir>,
    object_store: Option<ObjectStore>,
    connect: Arc<Connect>,
    fold_reports: FoldReports,
    tls: Option<ClusterTls>,
    purger: Option<Purger>,
    /// The setting of that name.
    peers: Arc<[String]>,
}

impl AdminService {
    pub(crate) fn new(
        controller: ClusterController,
        dir: Option<DataDir>,
        object_store: Option<ObjectStore>,
        connect: Arc<Connect>,
        fold_reports: FoldReports,
        tls: Option<ClusterTls>,
        purger: Option<Purger>,
    ) -> AdminService {
        AdminService { controller, dir, object_store, connect, fold_reports, tls, purger, peers: Arc::default() }
    }

    /// Reports this list of peers, so that the nodes of a new cluster can compare theirs.
    pub(crate) fn with_peers(self, peers: Arc<[String]>) -> AdminService {
        AdminService { peers, ..self }
    }

    /// The usage of the disk, if it is known. A disk that hangs is not asked again.
    async fn disk(&self) -> Option<v1::Disk> {
        let dir = self.dir.clone()?;
        let space = match dir.space() {
            Some(space) => space,
            None => dir.clone().blocking(move || dir.log().space()).await.ok()?,
        };
        Some(v1::Disk { log_bytes: space.used, free_bytes: space.free, full: space.high_water })
    }
}

#[tonic::async_trait]
impl v1::admin_server::Admin for AdminService {
    async fn describe(&self, _: Request<v1::DescribeRequest>) -> Result<Response<v1::NodeStatus>, Status> {
        let hosting = self.controller.hosting();
        let identity = hosting.identity();
        let statuses = join_all(hosting.hosted().into_iter().map(|group| hosting.status(group))).await;
        let hosted = statuses.into_iter().flatten().map(|status| {
            let task = self.controller.task(status.group);
            group_status(status, task)
        });
        Ok(Response::new(v1::NodeStatus {
            node: identity.node.0,
            incarnation: identity.incarnation,
            version: env!("CARGO_PKG_VERSION").to_owned(),
            protocol: PROTOCOL,
            protocol_min: PROTOCOL_MIN,
            groups: identity.groups,
            cluster: identity.cluster.map(cluster_id_bytes).unwrap_or_default(),
            state: self.controller.cluster().map(|cluster| wire::cluster::encode(&cluster).into()).unwrap_or_default(),
            hosted: hosted.collect(),
            refused: hosting.refused().into_iter().map(refused_group).collect(),
            disk: self.disk().await,
            store_failing: self.object_store.as_ref().map(ObjectStore::is_failing),
            unfit: hosting.fitness().reasons(),
            certificate_warning: self
                .tls
                .as_ref()
                .and_then(|tls| tls.validity().warning(hosting.fitness().system_time())),
            clock_ahead_ms: hosting.fitness().clock_ahead_ms(),
            fold_reports: self.fold_reports.all(self.purger.as_ref().and_then(Purger::stage_began_at)),
            feature_level: identity.feature_level.0,
            zone: identity.zone.map(|zone| zone.to_string()),
            erasures: self.purger.as_ref().and_then(Purger::pending_erasures),
            peers: self.peers.to_vec(),
            has_old_gateway: self.controller.has_old_gateway(),
        }))
    }

    async fn purge(&self, request: Request<v1::PurgeRequest>) -> Result<Response<v1::PurgeReply>, Status> {
        let purger = self.purger.as_ref().ok_or_else(|| to_status(Error::Unavailable))?;
        Ok(Response::new(purger.work(request.into_inner()).await))
    }

    async fn store_owner(&self, _: Request<v1::StoreOwnerRequest>) -> Result<Response<v1::StoreOwnerReply>, Status> {
        let owner = match &self.object_store {
            Some(object_store) => object_store.owner().await.ok().flatten(),
            None => None,
        };
        Ok(Response::new(v1::StoreOwnerReply { cluster: owner.map(cluster_id_bytes).unwrap_or_default() }))
    }

    async fn report_folds(&self, request: Request<v1::FoldReport>) -> Result<Response<v1::ReportFoldsReply>, Status> {
        self.fold_reports.insert(request.into_inner()).map_err(to_status)?;
        Ok(Response::new(v1::ReportFoldsReply {}))
    }

    async fn condition(&self, _: Request<v1::ConditionRequest>) -> Result<Response<v1::ConditionReply>, Status> {
        // A report would attract the groups that this node has just given away.
        if self.controller.is_stopping() {
            return Err(to_status(Error::Unavailable));
        }

        let fitness = self.controller.hosting().fitness();
        let damaged_groups = self.controller.hosting().refused().keys().map(|group| group.0).collect();
        let (now, clock_jump_ms) = fitness.read_clock();
        Ok(Response::new(v1::ConditionReply {
            unfit: fitness.reasons(),
            clock_ms: Some(now.0),
            clock_jump_ms,
            damaged_groups,
            sync_us: fitness.usual_sync().map(|time| time.as_micros() as u64),
            cores: self.controller.hosting().identity().cores as u32,
            catching_up: self.controller.hosting().is_catching_up(),
        }))
    }

    async fn join(&self, request: Request<v1::JoinRequest>) -> Result<Response<v1::JoinReply>, Status> {
        let _one = self.controller.joining().await;
        self.claim(request.into_inner()).await.map_err(to_status)?;
        Ok(Response::new(v1::JoinReply {}))
    }

    async fn propose(&self, request: Request<v1::ProposeRequest>) -> Result<Response<v1::ProposeReply>, Status> {
        let v1::ProposeRequest { op, dry_run } = request.into_inner();
        let Op::Cluster(op) = wire::decode_op(op).map_err(to_status)? else {
            return Err(to_status(Error::Malformed));
        };
        let outcome = if dry_run { self.dry_run(*op) } else { self.controller.hosting().propose(*op).await };
        Ok(Response::new(v1::ProposeReply { outcome: wire::reply::encode(&outcome).into() }))
    }

    async fn import(&self, request: Request<v1::ImportRequest>) -> Result<Response<v1::ImportReply>, Status> {
        let v1::ImportRequest { group, op } = request.into_inner();
        let op = wire::decode_op(op).map_err(to_status)?;
        if !op.may_come_from(Sender::Operator) {
            return Err(to_status(Error::Malformed));
        }

        let outcome = self.controller.hosting().import(GroupId(group), op).await;
        Ok(Response::new(v1::ImportReply { outcome: wire::reply::encode(&outcome).into() }))
    }

    async fn transfer_leader(
        &self,
        request: Request<v1::TransferLeaderRequest>,
    ) -> Result<Response<v1::TransferLeaderReply>, Status> {
        let v1::TransferLeaderRequest { group, to } = request.into_inner();
        self.transfer(GroupId(group), NodeId(to)).await.map_err(to_status)?;
        Ok(Response::new(v1::TransferLeaderReply {}))
    }

    async fn set_aside(&self, request: Request<v1::SetAsideRequest>) -> Result<Response<v1::SetAsideReply>, Status> {
        let v1::SetAsideRequest { group, node } = request.into_inner();
        self.exclude(GroupId(group), NodeId(node)).await.map_err(to_status)?;
        Ok(Response::new(v1::SetAsideReply {}))
    }

    async fn reach(&self, request: Request<v1::ReachRequest>) -> Result<Response<v1::ReachReply>, Status> {
        let v1::ReachRequest { address, incarnation } = request.into_inner();
        let reason = reach(&*self.connect, &address, incarnation).await.err().unwrap_or_default();
        Ok(Response::new(v1::ReachReply { reason }))
    }

    async fn forget(&self, request: Request<v1::ForgetRequest>) -> Result<Response<v1::ForgetReply>, Status> {
        let group = GroupId(request.into_inner().group);
        // Continues if the caller leaves: a replica must not stay fenced.
        let controller = self.controller.clone();
        let done = tokio::spawn(async move { controller.recreate_replica(group).await }).await;
        done.unwrap_or(Err(Error::Unavailable)).map_err(to_status)?;
        Ok(Response::new(v1::ForgetReply {}))
    }
}

impl AdminService {
    async fn claim(&self, request: v1::JoinRequest) -> Result<(), Error> {
        let me = self.controller.hosting().identity();
        let cluster = cluster_id(&request.cluster)?;
        check_join(&me, &request, cluster)?;
        let peers: Vec<Peer> = request.voters.into_iter().map(peer).collect();
        let voters = peers.iter().map(|peer| peer.node).collect();
        self.controller.join(cluster, peers).await?;
        if request.initialize {
            self.controller.create_meta_group(voters).await?;
        }
        Ok(())
    }

    fn dry_run(&self, op: ClusterOp) -> Result<Reply, Error> {
        let not_formed = || refused("the cluster is not formed yet: run `ursula cluster init` first".to_owned());
        let cluster: Arc<_> = self.controller.cluster().ok_or_else(not_formed)?;
        change_cluster(&cluster, op).map(|_| Reply::Done)
    }

    /// The status of a group that is led here.
    async fn led(&self, group: GroupId) -> Result<ReplicaStatus, Error> {
        let status = self.controller.hosting().status(group).await.ok_or(Error::NOT_HERE)?;
        if !status.leads() {
            return Err(Error::NotLeader { leader: status.lead.leader, term: status.lead.term });
        }
        Ok(status)
    }

    async fn exclude(&self, group: GroupId, node: NodeId) -> Result<(), Error> {
        let status = self.led(group).await?;
        if self.controller.hosting().identity().node == node || status.members().len() < 2 {
            return Err(refused(format!(
                "group {group} cannot exclude node {node}: it is the leader, or the only member"
            )));
        }
        self.controller.exclude_replica(group, status.lead.term, node);
        Ok(())
    }

    async fn transfer(&self, group: GroupId, to: NodeId) -> Result<(), Error> {
        let hosting = self.controller.hosting();
        let status = self.led(group).await?;
        if !status.voters.iter().all(|voters| voters.contains(&to)) {
            return Err(refused(format!("node {to} is not a voter of group {group}: it cannot lead")));
        }
        hosting.command(group, ReplicaCommand::TransferLeader(to)).await
    }
}

/// Refuses requests that mean another node, or a node of another cluster.
fn check_join(me: &Identity, request: &v1::JoinRequest, cluster: ClusterId) -> Result<(), Error> {
    let Identity { node, incarnation, cluster: own, .. } = me;
    if request.node != node.0 || request.incarnation != *incarnation {
        return Err(refused(format!(
            "this is node {node} with another data directory than expected: check the address"
        )));
    }
    if let Some(own) = own.filter(|own| *own != cluster) {
        return Err(refused(format!(
            "node {node} belongs to cluster {own}: to take it into another one, start it with an empty data directory"
        )));
    }
    if request.voters.is_empty() || request.initialize && !request.voters.iter().any(|peer| peer.node == node.0) {
        return Err(refused(format!("node {node} cannot create the meta group: it is not one of its voters")));
    }
    Ok(())
}

fn refused(reason: String) -> Error {
    Error::ClusterRefused { reason: reason.into() }
}

fn refused_group((group, reason): (GroupId, Arc<str>)) -> v1::RefusedGroup {
    v1::RefusedGroup { group: group.0, reason: reason.as_ref().to_owned() }
}

fn peer(peer: v1::Peer) -> Peer {
    Peer { node: NodeId(peer.node), address: peer.address.into(), incarnation: peer.incarnation }
}

fn group_status(status: ReplicaStatus, task: Option<Task>) -> v1::GroupStatus {
    let role = match status.role {
        Role::Leader => v1::Role::Leader,
        Role::Follower => v1::Role::Follower,
        Role::Candidate => v1::Role::Candidate,
        Role::Learner => v1::Role::Learner,
    };
    let progress = |(node, progress): (NodeId, Progress)| v1::Progress {
        node: node.0,
        matched: progress.matched,
        silent_ms: progress.silent.map(|silent| u64::try_from(silent.as_millis()).unwrap_or(u64::MAX)),
    };
    let voters = |nodes: std::collections::BTreeSet<NodeId>| v1::Voters {
        nodes: nodes.into_iter().map(|node| node.0).collect(),
    };
    let (task, stuck) = task.map_or_else(Default::default, |task| (task.text, task.stuck));
    v1::GroupStatus {
        group: status.group.0,
        role: role.into(),
        term: status.lead.term,
        leader: status.lead.leader.map(|node| node.0),
        last: status.last,
        applied: status.applied,
        voters: status.voters.into_iter().map(voters).collect(),
        learners: status.learners.into_iter().map(|node| node.0).collect(),
        progress: status.progress.into_iter().map(progress).collect(),
        task,
        stuck,
        unpacked_bytes: status.unpacked_bytes,
        damaged_objects: status.damaged_objects,
        lost: !status.is_led,
        catching_up: status.catching_up,
        writes_stopped: status.writes_stopped,
        had_own_streams: status.had_own_streams,
        is_restored: status.is_restored,
        is_restoring: status.is_restoring,
        has_unpacked_settings: status.has_unpacked_settings,
        ahead_ms: status.ahead.as_millis() as u64,
    }
}
