//! Another member runs the last release, or one below the floor.

use bytes::Bytes;
use tonic::{Request, Response, Status};
use ursula_proto::admin::v1::{self, admin_server::Admin};
use ursula_proto::{OLDEST_PEER, admin_server};

use super::*;

const STEPS: &str =
    "node 2 runs version 0.4.0, and this program works only with servers of 0.5.0 or later. Either upgrade";

/// Node 2, which only tells its release.
struct Member(&'static str);

impl Member {
    fn address(self) -> PeerAddress {
        PeerAddress::local("there", local(admin_server(self)), 20)
    }
}

#[tokio::test]
async fn ends_before_a_replica_starts_beside_a_member_below_the_floor() {
    let recovered = RecoveredGroup { vote: Some(Bytes::new()), ..RecoveredGroup::default() };

    for (release, ends) in [("0.4.0", true), (OLDEST_PEER, false)] {
        let folder = tempfile::tempdir().expect("a folder");
        let (one, dir) = node_on(1, folder.path());
        one.peers.set(NodeId(2), Member(release).address());

        let checked = one.peers.check_recovered(GroupId(1), &recovered).await;
        assert_eq!(checked.is_err(), ends, "{checked:?}");
        assert_eq!(one.peers.end_reason().is_some_and(|reason| reason.starts_with(STEPS)), ends);
        end(one, dir).await;
    }
}

type Answer<T> = Result<Response<T>, Status>;

#[tonic::async_trait]
impl Admin for Member {
    async fn describe(&self, _: Request<v1::DescribeRequest>) -> Answer<v1::NodeStatus> {
        let cluster = CLUSTER.to_be_bytes().to_vec().into();
        Ok(Response::new(v1::NodeStatus {
            node: 2,
            version: self.0.to_owned(),
            feature_level: 4,
            cluster,
            ..Default::default()
        }))
    }

    async fn condition(&self, _: Request<v1::ConditionRequest>) -> Answer<v1::ConditionReply> {
        unreachable!()
    }

    async fn join(&self, _: Request<v1::JoinRequest>) -> Answer<v1::JoinReply> {
        unreachable!()
    }

    async fn propose(&self, _: Request<v1::ProposeRequest>) -> Answer<v1::ProposeReply> {
        unreachable!()
    }

    async fn transfer_leader(&self, _: Request<v1::TransferLeaderRequest>) -> Answer<v1::TransferLeaderReply> {
        unreachable!()
    }

    async fn set_aside(&self, _: Request<v1::SetAsideRequest>) -> Answer<v1::SetAsideReply> {
        unreachable!()
    }

    async fn forget(&self, _: Request<v1::ForgetRequest>) -> Answer<v1::ForgetReply> {
        unreachable!()
    }

    async fn reach(&self, _: Request<v1::ReachRequest>) -> Answer<v1::ReachReply> {
        unreachable!()
    }

    async fn import(&self, _: Request<v1::ImportRequest>) -> Answer<v1::ImportReply> {
        unreachable!()
    }

    async fn report_folds(&self, _: Request<v1::FoldReport>) -> Answer<v1::ReportFoldsReply> {
        unreachable!()
    }

    async fn purge(&self, _: Request<v1::PurgeRequest>) -> Answer<v1::PurgeReply> {
        unreachable!()
    }

    async fn store_owner(&self, _: Request<v1::StoreOwnerRequest>) -> Answer<v1::StoreOwnerReply> {
        unreachable!()
    }
}
