//! `ursula restore`: imports the streams of a cluster from its object store into a new cluster with another store. The old
//! store is only read. Each step can be repeated, so an interrupted run continues when it is started again.

mod ahead;
mod data_dir;
mod guide;
mod single_server;

use std::collections::BTreeSet;
use std::path::PathBuf;
use std::process::ExitCode;
use std::time::Duration;

use clap::Args;
use clap::builder::ArgPredicate;
use serde_json::{Value, json};
use tokio::time::{Instant, timeout};
use ursula_cli::cluster::change::Worker;
use ursula_cli::cluster::nodes_tls::NodesTls;
use ursula_cli::cluster::view::{View, client};
use ursula_cli::failure::{End, Failure};
use ursula_cli::format::Format;
use ursula_cli::output::{Output, on_runtime};
use ursula_common::clock::SystemClock;
use ursula_common::resources::Resources;
use ursula_common::{ClusterId, FeatureLevel, GroupId, Millis, StreamId};
use ursula_proto::admin::v1::ConditionRequest;
use ursula_storage_node::NodeConfig;
use ursula_storage_node::restore::{Backup, Damage, Plan, Restore, SkippedStream, is_owner};

use self::guide::OutputGuide;
use crate::backup::{
    Found, PATIENCE, Source, Store, damage_json, damages_text, failed, groups_json, groups_text, lost_places,
};

/// How long a restore waits for a clock that is behind the backup.
const CLOCK_WAIT_MAX: Duration = Duration::from_secs(60);
/// Timeout until the nodes of the new cluster use their store, or have a feature level.
const CLAIM_TIMEOUT: Duration = Duration::from_secs(30);
/// The memory with which a processor has an object in each stage of a copy.
const COPY_BYTES_PER_PROCESSOR: u64 = 256 << 20;

/// Flags of `ursula restore`.
#[derive(Debug, Args)]
#[command(mut_arg("from", |from| from
    .required(false)
    .required_unless_present("from_data_dir")
    .default_value_if("from_data_dir", ArgPredicate::IsPresent, NodeConfig::STORE_LOCAL)))]
pub(crate) struct RestoreFlags {
    #[command(flatten)]
    from: Source,
    /// Move a stopped `ursula dev` with all its writes and offsets; it refuses writes afterwards. Needs --from only if the server
    /// had an object store outside of this directory.
    #[arg(long, value_name = "DIRECTORY", conflicts_with_all = ["at", "history", "without_damaged"])]
    from_data_dir: Option<PathBuf>,
    /// Restore into this new or empty directory for `ursula dev`, instead of into a cluster.
    #[arg(long, value_name = "DIRECTORY", conflicts_with_all = ["address", "keep_offsets"])]
    to_data_dir: Option<PathBuf>,
    /// Object store of the new cluster, as in the setting `store` of its nodes: another bucket or another prefix. With
    /// --to-data-dir, the default is the folder `store` in that directory.
    #[arg(long, value_name = "URL", required = false, required_unless_present = "to_data_dir")]
    #[arg(default_value_if("to_data_dir", ArgPredicate::IsPresent, NodeConfig::STORE_LOCAL))]
    store: String,
    /// gRPC address of any storage node of the new cluster.
    #[arg(long, value_name = "HOST:PORT", default_value = "127.0.0.1:4438")]
    address: String,
    #[command(flatten)]
    tls: NodesTls,
    /// Check everything and report what would be restored, without restoring it.
    #[arg(long)]
    dry_run: bool,
    /// If something is damaged, restore the streams that are not affected.
    #[arg(long)]
    without_damaged: bool,
    /// After `ursula cluster stop-writes`: keep the offsets of all streams. Only if no cluster has accepted writes since.
    #[arg(long, conflicts_with_all = ["at", "history", "without_damaged"])]
    keep_offsets: bool,
    /// Copy while the old cluster or server still runs, follow its changes, and finish when it stops its writes. Keeps all offsets.
    #[arg(long, conflicts_with_all = ["at", "history", "without_damaged", "to_data_dir"])]
    ahead: bool,
    /// Give up if nodes or an object store fail for this time.
    #[arg(long, value_name = "SECONDS", default_value_t = PATIENCE.as_secs(), value_parser = ursula_common::units::seconds)]
    timeout: u64,
    /// Output format. With json, one object on standard output; progress goes to standard error.
    #[arg(long, value_enum, default_value_t = Format::Text)]
    output: Format,
}

/// Runs the command. The exit code is 0 if it is done, 1 if it was refused or has failed, 3 if nodes did not answer in time.
pub(crate) fn run(flags: &RestoreFlags) -> ExitCode {
    on_runtime(flags.output, async |output| {
        let begun = Instant::now();
        if let Some(dir) = &flags.to_data_dir {
            return single_server::restore(dir, flags, output, begun).await;
        }
        if let Some(dir) = &flags.from_data_dir {
            return Box::pin(data_dir::move_server(dir, flags, output, begun)).await;
        }
        let found = flags.from.read_one_history(output, flags.patience()).await?;
        let _locked = data_dir::check_around(&flags.from, &found.backup)?;
        if flags.ahead && !flags.dry_run {
            return ahead::move_cluster(found, flags, &flags.guide(output), begun).await;
        }
        restore(&found, flags, output, begun).await
    })
}

impl RestoreFlags {
    /// Its timeout begins now.
    fn worker<'a>(&self, output: &'a Output) -> Result<Worker<'a>, Failure> {
        Ok(Worker::new(output, self.tls.dialer()?, self.dry_run, self.patience()))
    }

    fn guide<'a>(&self, output: &'a Output) -> OutputGuide<'a> {
        OutputGuide { output, patience: self.patience() }
    }

    fn patience(&self) -> Duration {
        Duration::from_secs(self.timeout)
    }
}

async fn restore(found: &Found, flags: &RestoreFlags, output: &Output, begun: Instant) -> Result<ExitCode, Failure> {
    let keeps_offsets = flags.keep_offsets || flags.from_data_dir.is_some() || flags.ahead;
    let needs_stop = keeps_offsets && !flags.ahead;
    if let Some((group, _)) = found.backup.groups.iter().find(|(_, cut)| needs_stop && !cut.writes_stopped) {
        return Err(Failure::refused(format!(
            "group {group} accepted writes when its newest pack was made, so later records may be lost: run `ursula cluster \
             stop-writes` in the old cluster, or omit --keep-offsets. --from-data-dir moves `ursula dev` with its offsets"
        )));
    }
    let (damages, damaged) = accepted_damage(found, flags, output).await?;
    let worker = flags.worker(output)?;
    let (view, target) = new_cluster(&worker, flags, found.backup.cluster, found.backup.feature_level()).await?;
    wait_for_clocks(&worker, &view, &found.backup).await?;
    let mut plan = Plan::new(&found.backup, &damaged, &view.cluster).map_err(failed)?;
    if !keeps_offsets {
        plan.renumber();
    }
    let mut text = plan_text(&found.backup, &plan, &damages);
    let (streams, groups) = (plan.streams(), plan.groups.len());
    let node = client(&worker.dialer, &flags.address).map_err(Failure::refused)?;
    let guide = flags.guide(output);
    let memory_bytes = copy_memory_bytes();
    let restore = Restore { guide: &guide, node, from: &found.store, backup: &found.backup, plan: &plan, memory_bytes };
    if flags.dry_run {
        text += &format!("would restore {streams} streams into {groups} groups of cluster {}", view.cluster.id);
        output.result(&text, &report(&found.backup, &plan, &damages, begun));
        return Ok(ExitCode::SUCCESS);
    }
    output.progress(text.trim_end());
    let is_new = restore.work(target, &SystemClock).await.map_err(with_advice)?;
    Ok(show_result(output, &found.backup, &plan, &damages, is_new, begun))
}

fn plan_text(backup: &Backup, plan: &Plan, damages: &[Damage]) -> String {
    groups_text(backup) + &damages_text(damages, &[]) + &skipped_text(plan)
}

/// `is_new` is false if an earlier run had completed.
fn show_result(
    output: &Output,
    backup: &Backup,
    plan: &Plan,
    damages: &[Damage],
    is_new: bool,
    begun: Instant,
) -> ExitCode {
    let (streams, groups) = (plan.streams(), plan.groups.len());
    let seconds = begun.elapsed().as_secs_f64();
    let verb = if is_new { "restored" } else { "already restored before:" };

    let text = format!("{verb} {streams} streams in {groups} groups, {seconds:.1} s in all");
    output.result(&text, &report(backup, plan, damages, begun));
    ExitCode::SUCCESS
}

fn with_advice(mut failure: Failure) -> Failure {
    if failure.end == End::Late {
        failure.text += "; see `ursula cluster status`, and run the same command again to continue";
    }
    failure
}

/// The damage in the store, and the streams that it affects. Refuses damage unless the flags accept it.
async fn accepted_damage(
    found: &Found,
    flags: &RestoreFlags,
    output: &Output,
) -> Result<(Vec<Damage>, BTreeSet<(GroupId, StreamId)>), Failure> {
    if flags.without_damaged {
        let (damages, lost) = found.scan(output).await?;
        return Ok((damages, lost_places(&lost)));
    }
    if found.backup.damages.is_empty() {
        return Ok(Default::default());
    }
    Err(Failure::refused(format!(
        "the object store is damaged, and nothing was restored: {}; `ursula backup verify` lists the affected streams, \
         and --without-damaged restores the others",
        damages_text(&found.backup.damages, &[]).trim_end()
    )))
}

/// The new cluster and its store, if it can take the streams of the cluster `from`. Changes nothing.
async fn new_cluster(
    worker: &Worker<'_>,
    flags: &RestoreFlags,
    from: ClusterId,
    level: FeatureLevel,
) -> Result<(View, Store), Failure> {
    let view = look_with_level(worker, &flags.address, level).await?;
    if view.cluster.id == from {
        return Err(Failure::refused("the store belongs to this cluster: restore into a new cluster".to_owned()));
    }
    // That group would refuse, too, but the groups before it would have stopped serving by then.
    let mut replicas = view.nodes.values().flatten().flat_map(|node| &node.hosted);
    if let Some(used) = replicas.find(|replica| replica.had_own_streams) {
        return Err(Failure::refused(format!(
            "group {} has, or had, streams of its own, and nothing was restored: restore into a new cluster",
            used.group
        )));
    }
    let store = flags.from.options.open(&flags.store, flags.patience()).await?;
    wait_for_store(worker, view.cluster.id, &store, &flags.store).await?;
    Ok((view, store))
}

/// Waits until the clocks of the new nodes have passed the backup. Subscriptions tell new records from processed ones
/// by their commit times, so these must not go back.
async fn wait_for_clocks(worker: &Worker<'_>, view: &View, backup: &Backup) -> Result<(), Failure> {
    let Some(latest) = newest_pack_time(backup) else { return Ok(()) };
    for (id, node) in view.cluster.nodes.iter().filter(|(id, _)| view.answers(**id)) {
        let mut admin = client(&worker.dialer, &node.address).map_err(Failure::refused)?;
        loop {
            let Ok(Ok(condition)) = timeout(CLAIM_TIMEOUT, admin.condition(ConditionRequest {})).await else {
                worker.pause(&format!("node {id} does not tell its time")).await?;
                continue;
            };
            let Some(behind_ms) = condition.into_inner().clock_ms.and_then(|now| latest.0.checked_sub(now)) else {
                break;
            };
            let problem = format!(
                "the clock of node {id} is {} s before the newest pack of the backup",
                behind_ms.div_ceil(1000)
            );
            // The clock of the old cluster may have been the wrong one, and that must not prevent a restore.
            if Duration::from_millis(behind_ms) > CLOCK_WAIT_MAX {
                worker.output.warning(&problem);
                break;
            }
            worker.pause(&problem).await?;
        }
    }
    Ok(())
}

fn newest_pack_time(backup: &Backup) -> Option<Millis> {
    backup.groups.values().filter_map(|cut| cut.history.made()).max()
}

/// Looks at the new cluster once it has a feature level. The level rises soon after the cluster is formed.
async fn look_with_level(worker: &Worker<'_>, address: &str, level: FeatureLevel) -> Result<View, Failure> {
    let late = Instant::now() + CLAIM_TIMEOUT;
    let mut view = worker.look(address).await?;

    while view.cluster.feature_level < level {
        let is_held = view.nodes.values().flatten().any(|node| FeatureLevel(node.feature_level) < level);
        if is_held || Instant::now() >= late {
            return Err(Failure::refused(format!(
                "the streams need feature level {level}, and nothing was restored: run all nodes of cluster {} with the \
                 version of this command and without `feature_level_max`",
                view.cluster.id
            )));
        }

        worker.pause("the feature level of the cluster has not risen yet").await?;
        view = view.again().await?;
    }
    Ok(view)
}

/// The result as JSON.
fn report(backup: &Backup, plan: &Plan, damages: &[Damage], begun: Instant) -> Value {
    json!({
        "from": backup.cluster.to_string(),
        "to": plan.cluster.to_string(),
        "groups": groups_json(backup),
        "damages": damages.iter().map(damage_json).collect::<Vec<_>>(),
        "streams": plan.streams(),
        "left_out": plan.skipped.iter().map(skipped_json).collect::<Vec<_>>(),
        "shortened": plan.shortened.iter().map(skipped_json).collect::<Vec<_>>(),
        "seconds": begun.elapsed().as_secs_f64(),
    })
}

/// Waits until the new cluster owns the store, which means that its nodes use it.
async fn wait_for_store(worker: &Worker<'_>, cluster: ClusterId, store: &Store, url: &str) -> Result<(), Failure> {
    let late = Instant::now() + CLAIM_TIMEOUT;
    while !is_owner(cluster, &**store).await.map_err(Failure::refused)? {
        if Instant::now() >= late {
            return Err(Failure::refused(format!(
                "the nodes of cluster {cluster} do not use {url}: start them with this setting `store`"
            )));
        }
        worker.pause("the nodes do not use their store yet").await?;
    }
    Ok(())
}

/// A quarter of the memory at most, and more only for processors that can use it.
fn copy_memory_bytes() -> u64 {
    let resources = Resources::of_process();
    let wanted = resources.processors.clamp(3, 16) as u64 * COPY_BYTES_PER_PROCESSOR;
    wanted.min(resources.memory_bytes() as u64 / 4)
}

fn skipped_text(plan: &Plan) -> String {
    let mut text = String::new();
    for (what, streams) in [("skipped", &plan.skipped), ("shortened", &plan.shortened)] {
        for SkippedStream { group, key, why } in streams {
            text += &format!("{what}: stream {} (group {group}): {why}\n", key.label());
        }
    }
    text
}

fn skipped_json(out: &SkippedStream) -> Value {
    json!({ "stream": out.key.label(), "group": out.group.0, "why": out.why })
}
