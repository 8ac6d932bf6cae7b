//! A move to a cluster with another number of groups. The steps of `ursula restore --ahead` follow the old cluster during the
//! whole load and its faults. Then its writes are stopped, and the new cluster must have every append at its offset.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use tokio::time::{sleep, timeout};
use ursula_common::verb::Op;
use ursula_common::{FeatureLevel, GroupId};
use ursula_proto::admin_client;

use crate::kill::Kill;
use crate::loss::{Job, LossOutcome, PAUSE, RESTORED_MAX, delete_some, describe, random_pause};
use crate::machine::Machine;
use crate::nemesis::Nemesis;
use crate::network;
use crate::objects::Objects;
use crate::operator::{OperatorHandle, Order, PATIENCE};
use crate::plan::{Loss, Plan};
use crate::simulation::{LoadControl, World};

/// When a copy is killed.
const KILL_WITHIN: Duration = Duration::from_secs(4);
/// After this time, a node knows of an erasure that was requested.
const ERASURE_KNOWN: Duration = Duration::from_secs(2);

/// A copy that has begun.
pub(crate) struct Move {
    groups: u32,
    after: Plan,
    machines: Vec<Arc<Machine>>,
    objects: Arc<Objects>,
    orders: OperatorHandle,
    is_done: Arc<AtomicBool>,
}

impl Move {
    /// Forms the new cluster, and starts the copy.
    pub(crate) fn begin(world: &mut World, plan: &Plan, loss: Loss) -> Move {
        let after = plan.after(loss);
        let objects = Arc::<Objects>::default();
        let machines = world.start_nodes(&after, "heir", objects.clone());
        let hosts: Vec<String> = machines.iter().map(|machine| machine.host.clone()).collect();

        let orders = world.add_operator(after.seed, "heir-operator", hosts.clone());
        orders.order(Order::Form { nodes: after.nodes, groups: after.groups });
        orders.order(Order::AwaitLevel(FeatureLevel::LATEST));

        let is_done = Arc::<AtomicBool>::default();
        let job = Job { loss, from: world.objects.clone(), to: objects.clone(), hosts, restored: is_done.clone() };
        world.sim.host("restore", move || job.clone().follow());

        Move { groups: plan.groups, after, machines, objects, orders, is_done }
    }

    /// Stops the writes of the old cluster, and sends the clients to the new one.
    pub(crate) fn finish(self, world: &mut World, desk: &LoadControl) -> LossOutcome {
        delete_some(world, desk);
        if let Some(ended) = desk.ended() {
            world.sim.client("expiring", async move {
                ended.create_expiring().await;
                Ok(())
            });
            world.step_until(RESTORED_MAX, |_, clients_ended| clients_ended);
        }

        let hosts = world.machines.iter().map(|machine| machine.host.clone()).collect();
        world.sim.client("stop-writes", stop_writes(hosts, self.groups));

        let is_done = world.step_until(RESTORED_MAX, |world, clients_ended| {
            (clients_ended && self.is_done.load(Ordering::Relaxed)) || !world.is_good()
        });
        if !is_done {
            world.add_violation("the move does not end");
        }

        world.crash_cluster();
        world.switch_to(self.machines, self.objects);
        world.restart_gateways();
        world.search_erased();

        let mut nemesis = Nemesis::new(&self.after, self.orders.clone(), world.gateway_clocks.clone());
        if let Some(ended) = desk.ended().filter(|_| world.is_good()) {
            tracing::debug!(situation = "moves", "the new cluster serves");
            world.sim.client("judges", async move {
                ended.judge_move().await;
                Ok(())
            });
            world.finish(desk, &self.orders, &mut nemesis);
            world.search_erased();
        }
        LossOutcome { damaged: false, faults: nemesis.into_faults() }
    }
}

/// The steps of `ursula cluster stop-writes`.
async fn stop_writes(hosts: Vec<String>, groups: u32) -> turmoil::Result {
    let mut hosts = hosts.iter().cycle();

    for op in [Op::StopWrites, Op::OffloadAll] {
        for group in (0..=groups).map(GroupId) {
            for host in hosts.by_ref() {
                let mut node = admin_client(network::connect(&network::address(host))?);
                if let Ok(Ok(_)) = timeout(PATIENCE, ursula_proto::import(&mut node, group, &op)).await {
                    break;
                }
                sleep(PAUSE).await;
            }
        }
    }
    Ok(())
}

impl Job {
    /// Runs the command until it has succeeded twice. Kills it as often as planned.
    async fn follow(self) -> turmoil::Result {
        let mut kills = self.loss.kills;
        let mut is_repeated = false;

        for host in self.hosts[..self.loss.nodes as usize].iter().cycle() {
            let kill = if kills > 0 { Kill::random(KILL_WITHIN, Duration::MAX) } else { Kill::after(Duration::MAX) };
            match self.once(host, &kill).await {
                Some(Ok(())) if is_repeated => break,
                Some(Ok(())) => is_repeated = true,
                Some(Err(why)) => tracing::info!("restore: {why}"),
                None => kills -= 1,
            }
            sleep(random_pause()).await;
        }

        // The new cluster erases what the last pass has left.
        sleep(ERASURE_KNOWN).await;
        while self.has_pending_erasures().await {
            tracing::debug!(situation = "erasures_after_moves", "the new cluster erases what the copy has left");
            sleep(PAUSE).await;
        }
        self.restored.store(true, Ordering::Relaxed);
        Ok(())
    }

    async fn has_pending_erasures(&self) -> bool {
        for host in &self.hosts[..self.loss.nodes as usize] {
            if !describe(host).await.is_ok_and(|(_, status)| status.erasures.is_none()) {
                return true;
            }
        }
        false
    }
}
