//! One node of the simulated world, as its controller sees it.

use super::*;

pub(super) struct Engine {
    pub(super) world: World,
    pub(super) node: NodeId,
    pub(super) fitness: Fitness,
}

impl Engine {
    fn with<T>(&self, use_it: impl FnOnce(&mut Member) -> T) -> T {
        use_it(self.world.lock().nodes.get_mut(&self.node).expect("a node"))
    }
}

#[tonic::async_trait]
impl Hosting for Engine {
    fn identity(&self) -> Identity {
        self.with(|member| member.identity.clone())
    }

    async fn claim(&self, cluster: ClusterId, _: bool) -> io::Result<()> {
        self.with(|member| member.identity.cluster = Some(cluster));
        Ok(())
    }

    async fn stand(&self, standing: Standing) -> io::Result<()> {
        self.with(|member| member.standing = standing);
        Ok(())
    }

    fn fitness(&self) -> &Fitness {
        &self.fitness
    }

    fn remembered(&self) -> Vec<Peer> {
        self.with(|member| member.peers.clone())
    }

    async fn remember(&self, peers: Vec<Peer>) -> io::Result<()> {
        self.with(|member| member.peers = peers);
        Ok(())
    }

    fn connect(&self, peers: &[Peer]) {
        self.with(|member| member.connected = peers.iter().map(|peer| peer.node).collect());
    }

    fn channel(&self, node: NodeId) -> Option<NodeChannel> {
        let connected = self.with(|member| member.connected.contains(&node));
        self.world.channel(node).filter(|_| connected || node == self.node)
    }

    fn cluster(&self) -> watch::Receiver<Option<Arc<Cluster>>> {
        self.with(|member| member.cluster.subscribe())
    }

    fn leads(&self) -> watch::Receiver<Leads> {
        self.with(|member| member.leads.subscribe())
    }

    fn stored(&self) -> BTreeSet<GroupId> {
        self.hosted()
    }

    fn refused(&self) -> Refusals {
        self.with(|member| member.refused.clone())
    }

    async fn host(&self, group: GroupId) -> Result<(), Error> {
        self.with(|member| {
            member.asked_to_host += 1;
            if let Some(reason) = member.refused.get(&group).cloned() {
                return Err(Error::ClusterRefused { reason });
            }
            member.hosted.insert(group);
            Ok(())
        })
    }

    async fn hold(&self, group: GroupId, held: bool) -> Result<(), Error> {
        self.with(|member| if held { member.held.insert(group) } else { member.held.remove(&group) });
        Ok(())
    }

    async fn forget(&self, forgotten: Tombstone) -> Result<(), Error> {
        let group = GroupId(forgotten.group);
        assert!(self.with(|member| member.held.remove(&group)), "it may have acknowledged something meanwhile");
        self.with(|member| member.hosted.remove(&group));
        let mut inner = self.world.lock();
        let forgotten = inner.groups.entry(group).or_default();
        assert!(!forgotten.voters.contains(&self.node), "a voter must keep its data");
        forgotten.has.remove(&self.node);
        Ok(())
    }

    fn hosted(&self) -> BTreeSet<GroupId> {
        self.with(|member| member.hosted.clone())
    }

    async fn status(&self, id: GroupId) -> Option<ReplicaStatus> {
        let mut inner = self.world.lock();
        let Inner { nodes, groups, .. } = &mut *inner;
        if !nodes[&self.node].hosted.contains(&id) {
            return None;
        }
        let group = groups.entry(id).or_default();
        let progress = |node: &NodeId| {
            let silent = nodes[node].up && nodes[node].hosted.contains(&id);
            let matched = group.has.get(node).copied().unwrap_or_default();
            (*node, Progress { matched, needs_snapshot: false, silent: silent.then_some(Duration::from_millis(100)) })
        };
        let leads = group.lead.leader == Some(self.node);
        let others = group.voters.iter().chain(&group.learners).filter(|_| leads);
        let member = group.voters.contains(&self.node) || group.learners.contains(&self.node);
        Some(ReplicaStatus {
            group: id,
            role: if leads { Role::Leader } else { Role::Follower },
            lead: group.lead,
            last: ENTRIES,
            applied: ENTRIES,
            voters: if member { vec![group.voters.clone()] } else { Vec::new() },
            learners: group.learners.clone(),
            progress: others.map(progress).collect(),
            pristine: !group.has.contains_key(&self.node),
            is_led: group.lead.leader.is_some(),
            catching_up: false,
            unpacked_bytes: None,
            writes_stopped: false,
            had_own_streams: false,
            is_restored: false,
            is_restoring: false,
            has_unpacked_settings: false,
            ahead: Duration::ZERO,
            damaged_objects: Vec::new(),
        })
    }

    async fn activity(&self, _: GroupId) -> Option<Activity> {
        Some(self.world.lock().total)
    }

    fn is_catching_up(&self) -> bool {
        self.with(|member| member.is_catching_up)
    }

    async fn command(&self, id: GroupId, command: ReplicaCommand) -> Result<(), Error> {
        tokio::time::sleep(Duration::from_millis(30)).await;
        let mut inner = self.world.lock();
        if let ReplicaCommand::Initialize(voters) = command {
            let group = inner.groups.entry(id).or_default();
            group.made += 1;
            group.has.insert(self.node, 1);
            group.voters = voters;
            return Ok(());
        }
        if matches!(command, ReplicaCommand::TransferLeader(node) if inner.nodes[&node].refuses_transfers) {
            return Err(Error::Unavailable);
        }
        let group = inner.led(id, self.node)?;
        match command {
            ReplicaCommand::Initialize(_) => panic!("done above"),
            ReplicaCommand::AddLearner(node) => drop(group.learners.insert(node)),
            ReplicaCommand::ChangeVoters(voters) => {
                let lost: Vec<NodeId> = group.voters.difference(&voters).copied().collect();
                group.learners.extend(lost);
                group.learners.retain(|node| !voters.contains(node));
                group.voters = voters;
            }
            ReplicaCommand::RemoveLearners(nodes) => group.learners.retain(|node| !nodes.contains(node)),
            ReplicaCommand::TransferLeader(node) => {
                assert!(group.voters.contains(&node));
                group.lead = Lead { term: group.lead.term + 1, leader: Some(node) };
            }
        }
        Ok(())
    }

    async fn import(&self, _: GroupId, _: Op) -> OpResult {
        Err(Error::NOT_HERE)
    }

    async fn propose(&self, op: ClusterOp) -> OpResult {
        let mut inner = self.world.lock();
        inner.led(GroupId::META, self.node)?;
        let meta = inner.meta.get_or_insert_with(|| State::new(GroupId::META, GROUPS));
        let command = Command { at: Millis(1), origin: None, op: Op::Cluster(Box::new(op)) };
        let Answer::Done(outcome) = meta.apply(command, &mut Vec::new()).expect("applied") else {
            panic!("decided at once")
        };
        inner.tick();
        outcome
    }
}
