//! Status requests and commands of the cluster controller.

use std::io;
use std::time::Duration;

use tokio::time::timeout;
use ursula_common::{Error, GroupId};

use super::{Replica, StateMachine};
use crate::replicas::{ReplicaCommand, ReplicaStatus};

/// Longest wait for openraft: it does not reply while it waits for the disk. Everything else is known without it.
const ANSWER_TIMEOUT: Duration = Duration::from_millis(200);

impl<M: StateMachine> Replica<M> {
    /// The status of this replica of `group`.
    pub(crate) async fn report(&self, group: GroupId) -> ReplicaStatus {
        // A stopped replica was initialized, and a replica that is storing a vote is.
        let initialized = timeout(ANSWER_TIMEOUT, self.raft.is_initialized()).await;
        let pristine = matches!(initialized, Ok(Ok(false)));
        ReplicaStatus { pristine, ..self.status(group) }
    }

    /// Carries out a command.
    ///
    /// # Errors
    /// [`Error::NotLeader`] if another replica leads, [`Error::ClusterRefused`] if the command failed.
    pub(crate) async fn command(&self, command: ReplicaCommand) -> Result<(), Error> {
        let done: io::Result<()> = match command {
            ReplicaCommand::Initialize(voters) => self.initialize(voters).await,
            _ if !self.leads() => return Err(self.not_leader()),
            ReplicaCommand::AddLearner(node) => self.add_learner(node).await,
            ReplicaCommand::ChangeVoters(voters) => self.change_voters(&voters, true).await,
            ReplicaCommand::RemoveLearners(nodes) => self.remove_learners(&nodes).await,
            ReplicaCommand::TransferLeader(to) => self.transfer_leader(to).await,
        };
        done.map_err(|error| Error::ClusterRefused { reason: error.to_string().into() })
    }
}
