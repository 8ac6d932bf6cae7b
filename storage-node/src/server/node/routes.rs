//! Assembles the gRPC services of a node.

use tonic::service::Routes;
use tonic::service::interceptor::InterceptedService;
use ursula_proto::Forwarding;

use super::{Inner, Node};
use crate::server::admin::AdminService;
use crate::server::formation::SelfFormation;
use crate::server::service::{NodeService, PeerService, for_this_node, next_hop};

impl Node {
    /// The gRPC services of this node, for its listener and for [`Node::channel`].
    pub(crate) fn routes(&self) -> Routes {
        let Inner { directory, metrics, peers, cluster, dir, object_store, connect, traces, .. } = &*self.0;
        let (reports, purger) = (self.0.fold_reports.clone(), self.0.purger.clone());
        let erase_deadline = purger.deadlines().erase;
        let admin = AdminService::new(
            cluster.clone(),
            dir.clone(),
            object_store.clone(),
            connect.clone(),
            reports,
            self.tls(),
            Some(purger),
        )
        .with_peers(self.0.self_formation.as_ref().map(SelfFormation::peers).unwrap_or_default());
        let link_compression = self.0.config.link_compression;
        let node = NodeService {
            directory: directory.clone(),
            cluster: cluster.clone(),
            signals: self.0.signals.clone(),
            metrics: metrics.clone(),
            traces: traces.clone(),
            erase_deadline,
            traffic: self.0.traffic.clone(),
            accepts_compression: link_compression,
        };
        let node = InterceptedService::new(ursula_proto::node_server(node), for_this_node(cluster.clone()));
        let peer = ursula_proto::peer_server(PeerService::new(peers.clone(), directory.clone(), link_compression));
        let next_hop = next_hop(cluster.clone(), connect.clone());
        Routes::new(Forwarding { service: node, next_hop: next_hop.clone() })
            .add_service(Forwarding { service: peer, next_hop })
            .add_service(ursula_proto::admin_server(admin))
    }
}
