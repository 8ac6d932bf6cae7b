//! The loss of all nodes and their disks. Another cluster is formed, and the steps of `ursula restore` bring the
//! streams back from the object store.

use std::collections::BTreeSet;
use std::ops::Range;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use tokio::time::{sleep, timeout};
use ursula_cold::retry::{RetryOptions, RetryingStore};
use ursula_common::{BucketName, FeatureLevel, GroupId, NodeId};
use ursula_proto::admin::v1::{DescribeRequest, NodeStatus};
use ursula_proto::{AdminClient, admin_client, node_client};
use ursula_restore::{Backup, Guide, Mode, Options, Restore, RestoreError, Source, Store, Target, is_owner, owner_of};
use ursula_soak::Packed;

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
/// The pauses between the passes and the runs of a move.
const PAUSES_MS: [u64; 4] = [50, 200, 700, 3000];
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

/// Logs the progress of a run, and shows it to its kill.
struct LogGuide<'a> {
    kill: &'a Kill,
    is_move: bool,
}

impl Guide for LogGuide<'_> {
    fn progress(&self, line: &str) {
        tracing::info!("restore: {line}");
        self.kill.see(line);
    }

    fn warning(&self, line: &str) {
        self.progress(line);
    }

    fn planned(&self, _: &Backup, plan: &ursula_restore::Plan) {
        assert!(!self.is_move || plan.skipped.is_empty(), "a move leaves out {:?}", plan.skipped);
        plan.skipped.iter().for_each(|out| self.progress(&format!("left out: {out:?}")));
    }

    fn pass_interval(&self) -> Duration {
        random_pause()
    }
}

/// During the longest, the old cluster merges and deletes packs that a copy has not seen, and streams expire.
pub(crate) fn random_pause() -> Duration {
    Duration::from_millis(PAUSES_MS[rand::random_range(0..PAUSES_MS.len())])
}

impl Job {
    /// Runs the command until it has succeeded twice. Kills it as often as planned.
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

        let mut is_repeated = false;
        for number in 0.. {
            let is_killed = number < kills as usize;
            let kill = if is_killed { Kill::random(KILL_WITHIN, ATTEMPT_MAX) } else { Kill::after(ATTEMPT_MAX) };

            match self.once(&self.hosts[number % self.hosts.len()], &kill).await {
                // A late PUT or a stale listing changes what the store has.
                Some(Ok(()) | Err(RestoreError::OtherState)) if is_repeated => break,
                Some(Ok(()) | Err(RestoreError::OtherState)) => is_repeated = true,
                Some(Err(why)) => tracing::info!("restore: {why}"),
                None => tracing::info!("restore: killed"),
            }
            sleep(PAUSE).await;
        }
        self.restored.store(true, Ordering::Relaxed);
        Ok(())
    }

    /// The content of the old store, unless the command would refuse that.
    async fn source(&self) -> Result<Source, String> {
        let store = retrying(&self.from);
        let owner = owner_of(&*store).await.map_err(|error| error.to_string())?.ok_or("the store is empty")?;
        let backup = Backup::read(&store, owner, None).await.map_err(|error| error.to_string())?;

        if backup.groups.is_empty() {
            return Err("the store is empty".to_owned());
        }
        if backup.is_unfinished_copy {
            return Err("the store has an unfinished copy".to_owned());
        }
        match backup.damages.first() {
            Some(damage) => Err(format!("the store is damaged: {damage:?}")),
            None => Ok(Source { store, url: "old".to_owned(), backup, damaged: BTreeSet::new() }),
        }
    }

    /// The new cluster, unless the command would wait for it.
    async fn target<'a>(&self, host: &str, level: FeatureLevel, guide: &'a dyn Guide) -> Result<Target<'a>, String> {
        let (node, status) = describe(host).await?;
        let cluster = status.known_cluster().map_err(|error| error.to_string())?.ok_or("the node knows no cluster")?;

        let store = retrying(&self.to);
        if cluster.feature_level < level || !is_owner(cluster.id, &*store).await? {
            return Err("the new cluster is not ready".to_owned());
        }
        let clocks = [(NodeId(status.node), node.clone())].into();
        Ok(Target { cluster, store, node, clocks, patience: Duration::MAX, guide })
    }

    /// Runs the command once. `None` if it was killed.
    pub(crate) async fn once(&self, host: &str, kill: &Kill) -> Option<Result<(), RestoreError>> {
        let is_move = self.loss.is_move;
        let (guide, clock) = (LogGuide { kill, is_move }, SimulatedClock::default());
        let options = Options {
            mode: if is_move { Mode::Ahead } else { Mode::NewOffsets },
            clock: &clock,
            // With little memory, a killed attempt leaves many packs for the next, and a pass scrubs few.
            memory_bytes: 1 << rand::random_range(if is_move { 12..26 } else { 16..28 }),
            // Simulated segments are far smaller than real ones can be.
            step_bytes: 64 << 10,
        };

        let run = async {
            let source = self.source().await.map_err(RestoreError::Refused)?;
            let level = if is_move { FeatureLevel::LATEST } else { source.backup.feature_level() };
            let target = self.target(host, level, &guide).await.map_err(RestoreError::Refused)?;

            let mut restore = Restore::new(source, target, options)?;
            if is_move {
                restore.follow("stop the writes", || false).await?;
            }
            restore.finish().await.map(drop)
        };
        kill.run(Box::pin(run)).await
    }
}

fn retrying(objects: &Arc<Objects>) -> Arc<dyn Store> {
    Arc::new(RetryingStore::new(objects.clone(), RetryOptions::default(), rand::random()))
}

/// A client of a node, and what that node says about itself.
pub(crate) async fn describe(host: &str) -> Result<(AdminClient, NodeStatus), String> {
    let mut node = admin_client(network::connect(&network::address(host)).map_err(|error| error.to_string())?);
    let status = timeout(PATIENCE, node.describe(DescribeRequest {})).await.map_err(|_| "no answer")?;

    Ok((node, status.map_err(|status| status.to_string())?.into_inner()))
}
