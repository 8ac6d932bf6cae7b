//! An accident that checks cost: under shared requests the groups of a core have one leader, a request takes few syncs
//! and frames, and leadership settles again after a crash or a drain.

use std::sync::Arc;
use std::time::Duration;

use rand::RngExt as _;
use ursula_common::placement::SlotTable;
use ursula_common::{GroupId, StreamKey};
use ursula_soak::SharedRequests;

use super::accident::SERVED_MAX;
use super::lasting::start;
use super::{Action, Nemesis};
use crate::machine::{Cost, LOOK_EVERY};
use crate::network;
use crate::operator::{Leads, Order, PATIENCE};
use crate::simulation::{LoadControl, World};

/// Time for groups to notice their load, and to co-locate.
const COLOCATION: Duration = Duration::from_secs(3);
const COUNTING: Duration = LOOK_EVERY.saturating_mul(6);
/// Time for a node that is back to get its groups. Groups that are not settled would move again within it.
const SETTLING: Duration = Duration::from_secs(13);
/// For a request and a core: one sync on each node.
const SYNCS_MAX: f64 = 3.0;
/// For a request and a core: one frame to the leader, and one to each follower. Replies are not counted.
const FRAMES_MAX: f64 = 3.0;
/// For a request: heartbeats, and the other load.
const OTHERS_MAX: f64 = 1.0;

impl Nemesis {
    /// Needs three nodes, and more groups than cores.
    pub(super) fn count_turns(&mut self, world: &mut World, desk: &LoadControl) {
        let requests = SharedRequests::default();
        let gateways = Arc::new(network::gateways(self.plan.gateways));
        let _running = start(world, "shared", requests.clone().run(gateways, stream_in_each(self.plan.groups)));

        if let Err(violation) = self.check_turns(world, desk, &requests) {
            world.add_violation(&violation);
        }
    }

    fn check_turns(&mut self, world: &mut World, desk: &LoadControl, requests: &SharedRequests) -> Result<(), String> {
        if !world.step_until(SERVED_MAX, |_, _| requests.answered() > 0) {
            return Err("no shared request is answered".to_owned());
        }
        self.pass(world, COLOCATION);
        let colocated = self.colocated_leads(world, "under shared requests")?;
        self.check_cost(world, requests)?;

        let (leader, _) = colocated[&1];
        let index = leader as usize - 1;
        if self.random.random_ratio(1, 2) {
            self.note(world, format!("node {leader} is killed while it leads the groups of a core"));
            self.stop(world, index, false);
            self.pass(world, COLOCATION);
            self.colocated_leads(world, "after a crash")?;
            self.later_by(world, Duration::ZERO, Action::Start(index));
        } else {
            self.note(world, format!("node {leader} is drained while it leads the groups of a core"));
            self.desk.order(Order::Drain(leader));
        }
        self.heal(world, desk, index, "it has led the groups of a core");

        self.pass(world, SETTLING);
        let settled = self.colocated_leads(world, "after all nodes are back")?;
        self.pass(world, SETTLING);
        let later = self.colocated_leads(world, "later")?;
        if later != settled {
            return Err(format!("leadership has not settled: {settled:?}, and then {later:?}"));
        }

        tracing::info!(situation = "settled_leaders", "the groups of each core stay with one leader");
        Ok(())
    }

    /// The leaders, if the groups of each core have the same one.
    fn colocated_leads(&mut self, world: &mut World, when: &str) -> Result<Leads, String> {
        self.find_leader_within(world, PATIENCE);
        let leads = self.desk.leads();
        let leader = |group: u32| leads.get(&group).map(|(node, _)| *node);

        let cores = self.plan.cores as u32;
        let joins_first_of_core = |group| leader(group).is_some() && leader(group) == leader((group - 1) % cores + 1);
        if !(1..=self.plan.groups).all(joins_first_of_core) {
            return Err(format!("the groups of {cores} cores have these leaders and terms {when}: {leads:?}"));
        }
        Ok(leads)
    }

    fn check_cost(&mut self, world: &mut World, requests: &SharedRequests) -> Result<(), String> {
        let (answered_before, before) = (requests.answered(), total_cost(world));
        self.pass(world, COUNTING);
        let (answered, after) = ((requests.answered() - answered_before) as f64, total_cost(world));

        let syncs = (after.syncs - before.syncs) as f64 / answered;
        let frames = (after.frames - before.frames) as f64 / answered;
        // The groups of a core on one node may be on all cores of a node that has another number.
        let cores = self.plan.cores * if self.plan.has_unequal_cores { self.plan.cores + 1 } else { 1 };
        let cores = cores as f64;
        let cost = format!("a shared request took {syncs:.1} syncs and {frames:.1} frames with {cores} cores");

        if syncs > SYNCS_MAX * cores + OTHERS_MAX || frames > FRAMES_MAX * cores + OTHERS_MAX {
            return Err(cost);
        }
        self.note(world, cost);
        Ok(())
    }
}

fn total_cost(world: &World) -> Cost {
    let costs = || world.machines.iter().map(|machine| machine.cost());
    Cost { syncs: costs().map(|cost| cost.syncs).sum(), frames: costs().map(|cost| cost.frames).sum() }
}

/// The name of a stream in each group.
fn stream_in_each(groups: u32) -> Vec<String> {
    let slots = SlotTable::spread(groups);
    let group_of = |name: &String| slots.group_of(&StreamKey::parse(SharedRequests::BUCKET, name).expect("a name"));
    let stream_in =
        |group| (0..u32::MAX).map(|number| number.to_string()).find(|name| group_of(name) == GroupId(group));

    (1..=groups).filter_map(stream_in).collect()
}
