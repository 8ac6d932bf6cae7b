//! The loss of all nodes and their disks. Another cluster is formed, and the steps of `ursula restore` bring the
//! streams back from the object store.

use std::collections::BTreeSet;
use std::ops::Range;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use tokio::time::{Instant, sleep, timeout};
use ursula_cold::retry::{RetryOptions, RetryingStore};
use ursula_common::{BucketName, GroupId};
use ursula_proto::admin::v1::{DescribeRequest, NodeStatus};
use ursula_proto::{AdminClient, admin_client, node_client};
use ursula_soak::Packed;
use ursula_storage_node::restore::{self, Backup, Guide, Restore, Store};

use crate::clock::SimulatedClock;
use crate::kill::Kill;
use crate::machine::LOOK_EVERY;
use crate::nemesis::Nemesis;
use crate::objects::Objects;
use crate::operator::PATIENCE;
use crate::plan::{Loss, Plan};
use crate::simulation::{End, LoadControl, World};
use crate::{network, replicas};

/// Timeout until everything is offloaded.
const PACKED_MAX: Duration = Duration::from_secs(60);
/// Everything counts as offloaded after leaders report so for this long.
const PACKED_FOR: Duration = Duration::from_millis(4 * LOOK_EVERY.as_millis() as u64);
/// Duration of the faults during a restore.
const FAULTS: Duration = Duration::from_secs(5);
/// Timeout of a restore after the last fault.
pub(crate) const RESTORED_MAX: Duration = Duration::from_secs(120);
/// After this time the command is run again at another node, because its node may have left the cluster.
const ATTEMPT_MAX: Duration = Duration::from_secs(40);
/// When a restore is killed.
const KILL_WITHIN: Duration = Duration::from_millis(400);
/// Latency of late PUTs, in milliseconds.
const LATE_MS: Range<u64> = 0..600;
/// Pause between attempts.
pub(crate) const PAUSE: Duration = Duration::from_millis(200);

/// A planned loss of all nodes.
pub(crate) struct LossPlan {
    loss: Loss,
    after: Plan,
    packed: Arc<Mutex<Packed>>,
    lost: Arc<AtomicBool>,
}

/// The result after the loss.
pub(crate) struct LossOutcome {
    pub(crate) faults: Vec<String>,
    /// Whether a file of the new cluster was changed.
    pub(crate) damaged: bool,
}

impl LossPlan {
    /// Plans the loss. From now on, a witness records which streams are offloaded.
    pub(crate) fn new(world: &mut World, plan: &Plan, loss: Loss) -> LossPlan {
        let (packed, lost) = (Arc::<Mutex<Packed>>::default(), Arc::<AtomicBool>::default());
        if loss.under_load {
            let hosts = world.machines.iter().map(|machine| machine.host.clone()).collect();
            world.sim.client("witness", watch(hosts, plan.groups, packed.clone(), lost.clone()));
        }
        if loss.late_puts {
            world.objects.delay_puts(LATE_MS.end);
        }
        LossPlan { loss, after: plan.after(loss), packed, lost }
    }

    /// Loses all nodes, and restores their streams into a new cluster.
    pub(crate) fn run(self, world: &mut World, desk: &LoadControl) -> LossOutcome {
        let LossPlan { loss, after, packed, lost } = self;
        if !loss.under_load {
            wait_for_packs(world);
            delete_some(world, desk);
            wait_for_packs(world);
        }
        tracing::info!("all nodes are lost");
        let old = world.objects.clone();
        world.crash_cluster();
        lost.store(true, Ordering::Relaxed);
        if loss.under_load {
            desk.end(End::Halted);
        }
        old.stop_faults();
        let hosts = world.add_nodes(&after, "heir", Arc::default());
        world.restart_gateways();
        let orders = world.add_operator(after.seed, "heir-operator", hosts.clone());
        world.form(&after, &orders);
        let restored = Arc::<AtomicBool>::default();
        let job = Job { loss, from: old.clone(), to: world.objects.clone(), hosts, restored: restored.clone() };
        world.sim.client("restore", job.run());
        let mut nemesis = Nemesis::new(&after, orders.clone(), world.gateway_clocks.clone());
        if loss.faults {
            let begun = world.sim.elapsed();
            world.step_until(FAULTS, |world, _| {
                nemesis.act(world);
                for objects in [&world.objects, &old] {
                    after.packs.iter().for_each(|packs| objects.inject_faults(packs, world.sim.elapsed() - begun));
                }
                restored.load(Ordering::Relaxed) || !world.is_good()
            });
            nemesis.end(world);
        }
        old.stop_faults();
        world.objects.stop_faults();
        let done = world.step_until(RESTORED_MAX, |world, _| {
            nemesis.run_scheduled(world);
            restored.load(Ordering::Relaxed) || !world.is_good()
        });
        if !done {
            world.add_violation("the restore does not end");
        } else if let Some(ended) = desk.ended() {
            let packed = std::mem::take(&mut *packed.lock().unwrap_or_else(PoisonError::into_inner));
            world.sim.client("judges", async move {
                ended.judge(loss.under_load.then_some(packed)).await;
                Ok(())
            });
            world.finish(desk, &orders, &mut nemesis);
            world.search_erased();
        }
        LossOutcome { damaged: nemesis.damaged().is_some(), faults: nemesis.into_faults() }
    }
}

/// Deletes some streams after the load has ended.
pub(crate) fn delete_some(world: &mut World, desk: &LoadControl) {
    let Some(ended) = desk.ended() else { return };

    world.sim.client("deleting", async move {
        ended.delete_some().await;
        Ok(())
    });
    world.step_until(PACKED_MAX, |_, clients_ended| clients_ended);
}

/// Waits until leaders report that everything is offloaded.
fn wait_for_packs(world: &mut World) {
    let mut since = world.sim.elapsed();
    let done = world.step_until(PACKED_MAX, |world, _| {
        let now = world.sim.elapsed();
        if world.machines.iter().any(|machine| machine.unpacked() > 0) {
            since = now;
        }
        now - since >= PACKED_FOR
    });
    if !done {
        world.add_violation("not everything is offloaded although there are no writes");
    }
}

/// Records offloaded streams until the nodes are lost.
async fn watch(hosts: Vec<String>, groups: u32, packed: Arc<Mutex<Packed>>, lost: Arc<AtomicBool>) -> turmoil::Result {
    for host in hosts.iter().cycle() {
        if lost.load(Ordering::Relaxed) {
            break;
        }
        let client = node_client(network::connect(&network::address(host))?);
        for group in (1..=groups).map(GroupId) {
            let Ok(Ok(streams)) =
                timeout(PAUSE, replicas::list(client.clone(), group, BucketName::default_bucket())).await
            else {
                continue;
            };
            let mut packed = packed.lock().unwrap_or_else(PoisonError::into_inner);
            // A pack may have the bytes of an active stream, but not its record yet.
            for listed in streams.into_iter().filter(|listed| listed.packed == Some(listed.tail)) {
                let path = format!("/v1/stream/{}", listed.key.name);
                let end = packed.entry((path, listed.tail.number())).or_default();
                *end = listed.tail.bytes().max(*end);
            }
        }
        sleep(PAUSE).await;
    }
    Ok(())
}

/// A restore.
#[derive(Clone)]
pub(crate) struct Job {
    pub(crate) loss: Loss,
    pub(crate) from: Arc<Objects>,
    pub(crate) to: Arc<Objects>,
    pub(crate) hosts: Vec<String>,
    pub(crate) restored: Arc<AtomicBool>,
}

/// Logs the progress of a restore.
pub(crate) struct LogGuide<'a>(pub(crate) &'a Kill);

impl Guide for LogGuide<'_> {
    type Failure = String;

    fn progress(&self, line: &str) {
        tracing::info!("restore: {line}");
        self.0.see(line);
    }

    fn warning(&self, line: &str) {
        self.progress(line);
    }

    async fn pause(&self, _: &str, _: Instant) -> Result<(), String> {
        sleep(PAUSE).await;
        Ok(())
    }

    fn refused(&self, why: String) -> String {
        why
    }
}

impl Job {
    /// Runs the command until it succeeds. Kills it as often as planned.
    async fn run(self) -> turmoil::Result {
        let Loss { kills, late_puts, .. } = self.loss;
        // A PUT that arrives after its group was restored would change the input of the next attempt.
        let late = Duration::from_millis(if kills == 0 { rand::random_range(LATE_MS) } else { 0 });
        let from = self.from.clone();
        let late = tokio::spawn(async move {
            sleep(late).await;
            if late_puts {
                from.deliver_late_puts().await;
            }
        });
        if kills > 0 {
            late.await?;
        }
        for number in 0.. {
            let is_killed = number < kills as usize;
            let kill = if is_killed { Kill::random(KILL_WITHIN, ATTEMPT_MAX) } else { Kill::after(ATTEMPT_MAX) };
            match kill.run(Box::pin(self.once(&self.hosts[number % self.hosts.len()], &LogGuide(&kill)))).await {
                Some(Ok(())) => break,
                Some(Err(why)) => tracing::info!("restore: {why}"),
                None => tracing::info!("restore: killed"),
            }
            sleep(PAUSE).await;
        }
        self.restored.store(true, Ordering::Relaxed);
        Ok(())
    }

    /// The content of the old store, unless the command would refuse that.
    pub(crate) async fn read_backup(&self, from: &Arc<dyn Store>) -> Result<Backup, String> {
        let owner = restore::owner(&**from).await.map_err(|error| error.to_string())?.ok_or("the store is empty")?;
        let backup = Backup::read(from, owner, None).await.map_err(|error| error.to_string())?;

        if backup.groups.is_empty() {
            return Err("the store is empty".to_owned());
        }
        if backup.is_unfinished_copy {
            return Err("the store has an unfinished copy".to_owned());
        }
        match backup.damages.first() {
            Some(damage) => Err(format!("the store is damaged: {damage:?}")),
            None => Ok(backup),
        }
    }

    /// Runs the command once.
    async fn once(&self, host: &str, guide: &LogGuide<'_>) -> Result<(), String> {
        let (from, to) = (retrying(&self.from), retrying(&self.to));
        let backup = self.read_backup(&from).await?;

        let (node, status) = describe(host).await?;
        let cluster = status.known_cluster().map_err(|error| error.to_string())?.ok_or("the node knows no cluster")?;
        if cluster.feature_level < backup.feature_level() {
            return Err("the node does not know the feature level of the backup yet".to_owned());
        }
        let mut plan = restore::Plan::new(&backup, &BTreeSet::new(), &cluster).map_err(|error| error.to_string())?;
        plan.renumber();
        // Simulated segments are far smaller than real ones can be.
        plan.step_bytes = 64 << 10;
        plan.skipped.iter().for_each(|out| guide.progress(&format!("left out: {out:?}")));
        // With little memory there are many packs, so that a killed attempt leaves some for the next.
        let memory_bytes = 1 << rand::random_range(16..28);
        let restore = Restore { guide, node, from: &from, backup: &backup, plan: &plan, memory_bytes };
        while !restore.owns(&*to).await? {
            guide.pause("the new cluster does not own its prefix yet", Instant::now()).await?;
        }
        restore.work(to, &SimulatedClock::default()).await.map(|_| ())
    }
}

pub(crate) fn retrying(objects: &Arc<Objects>) -> Arc<dyn Store> {
    Arc::new(RetryingStore::new(objects.clone(), RetryOptions::default(), rand::random()))
}

/// A client of a node, and what that node says about itself.
pub(crate) async fn describe(host: &str) -> Result<(AdminClient, NodeStatus), String> {
    let mut node = admin_client(network::connect(&network::address(host)).map_err(|error| error.to_string())?);
    let status = timeout(PATIENCE, node.describe(DescribeRequest {})).await.map_err(|_| "no answer")?;

    Ok((node, status.map_err(|status| status.to_string())?.into_inner()))
}
