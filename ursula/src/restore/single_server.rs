//! Restores an object store into a new data directory for `ursula dev`. A node without listeners runs within the
//! command, and imports the streams like a new cluster. Must not depend on the old directory, which may be damaged.

use std::collections::BTreeSet;
use std::path::Path;
use std::process::ExitCode;
use std::sync::Arc;

use serde_json::json;
use tokio::time::{Instant, sleep, timeout};
use ursula_cli::advice::{Advice, shell_flag};
use ursula_cli::failure::Failure;
use ursula_cli::output::Output;
use ursula_common::clock::{Clock as _, SystemClock};
use ursula_common::logs::{self, LogFormat};
use ursula_common::{FeatureLevel, GroupId, StreamId, resources};
use ursula_storage_node::restore::{Backup, Guide, Plan, Restore, owner};
use ursula_storage_node::{Formation, Node, NodeConfig, StoppedServer};

use super::guide::{OutputGuide, PAUSE};
use super::{
    CLOCK_WAIT_MAX, RestoreFlags, accepted_damage, copy_memory_bytes, data_dir, newest_pack_time, report, skipped_text,
};
use crate::backup::{Found, Source, damages_text, failed, groups_text, patient, text_of};
use crate::dev::data_dir::inherit_protection;
use crate::dev::{DISK_RESERVE_BYTES, LOG_FILTER};
use crate::unfinished_dir::UnfinishedDir;

/// The smallest files of a log. The server may choose larger ones later.
const SEGMENT_BYTES: u64 = 24 << 20;

/// Runs the command.
pub(super) async fn restore(
    path: &Path,
    flags: &RestoreFlags,
    output: &Output,
    begun: Instant,
) -> Result<ExitCode, Failure> {
    if let Some(old) = &flags.from_data_dir {
        return Err(Failure::refused(format!(
            "--from-data-dir moves a server to a cluster: with --to-data-dir, name only its store, as in `{}`",
            shell_flag("--from", data_dir::store_url(old, &flags.from)?)
        )));
    }
    UnfinishedDir::check(path)?;
    flags.from.open(flags.patience()).await?;
    let new_store = check_new_store(path, flags).await?;
    // Before the first long step, so that no empty server starts there after an interruption.
    let dir = if flags.dry_run { None } else { Some(UnfinishedDir::begin(path)?) };
    let found = flags.from.read_one_history(output, flags.patience()).await?;
    let (damages, damaged) = accepted_damage(&found, flags, output).await?;
    output.progress((groups_text(&found.backup) + &damages_text(&damages, &[])).trim_end());
    warn_of_later_changes(&flags.from, &found.backup, output);
    wait_for_clock(&found.backup, output).await;

    if let Some(dir) = dir.as_ref().filter(|_| new_store == NewStore::Unused) {
        dir.clear()?;
    }
    let import = Import { found: &found, flags, guide: OutputGuide { output, patience: flags.patience() } };
    let plan = import.run(path, &damaged).await.map_err(|failure| with_next_step(failure, path, flags))?;
    if let Some(dir) = dir {
        if let Some(folder) = flags.from.from.strip_prefix("file://") {
            inherit_protection(&UnfinishedDir::staging(path), Path::new(folder)).map_err(failed)?;
        }
        dir.finish()?;
    }

    let mut value = report(&found.backup, &plan, &damages, begun);
    value["data_until"] = json!(newest_pack_time(&found.backup).map(text_of));
    let node_id = import.config(path).node_id;
    let text = skipped_text(&plan) + &time_text(&found.backup) + &result_text(&plan, node_id, path, flags, begun);
    output.result(&text, &value);
    Ok(ExitCode::SUCCESS)
}

/// The state of the store of the new server.
#[derive(Clone, Copy, PartialEq, Eq)]
enum NewStore {
    /// It is empty, or is deleted together with an earlier attempt.
    Unused,
    /// The node of an earlier attempt owns it, so that node must continue.
    Claimed,
}

/// Refuses a store that the new server cannot have. Changes nothing.
async fn check_new_store(path: &Path, flags: &RestoreFlags) -> Result<NewStore, Failure> {
    let url = &flags.store;
    if url == NodeConfig::STORE_LOCAL {
        return Ok(NewStore::Unused);
    }
    if let Some(folder) = url.strip_prefix("file://").map(Path::new).filter(|folder| folder.is_absolute()) {
        if folder.starts_with(std::path::absolute(path).map_err(failed)?) {
            return Err(Failure::refused(format!("{url} is inside the new directory: omit --store to keep it there")));
        }
        if !folder.exists() {
            return Ok(NewStore::Unused);
        }
    }
    let store = flags.from.options.open(url, flags.patience()).await?;
    match owner(&*store).await.map_err(failed)? {
        None => Ok(NewStore::Unused),
        owner if owner == StoppedServer::cluster_in(&UnfinishedDir::staging(path)) => Ok(NewStore::Claimed),
        Some(owner) => Err(Failure::refused(format!(
            "{url} belongs to cluster {owner}, and nothing was restored: name an unused store in --store"
        ))),
    }
}

/// Only a warning: damage may keep the old server from ever offloading these changes, and its directory stays as it is.
fn warn_of_later_changes(from: &Source, backup: &Backup, output: &Output) {
    let Some(old) = data_dir::around(from, backup) else { return };
    let name = old.display();
    match StoppedServer::read(&old) {
        Ok(server) if !server.is_ahead_of(backup) => {}
        Ok(_) => output.warning(&format!(
            "{name} has changes that its store lacks. If its server still starts, stop it cleanly and restore again \
             to get them"
        )),
        Err(_) => output.warning(&format!("{name} is in use or damaged, and may have changes that its store lacks")),
    }
}

/// Like [`super::wait_for_clocks`].
async fn wait_for_clock(backup: &Backup, output: &Output) {
    let Some(latest) = newest_pack_time(backup) else { return };
    let behind = latest.since(SystemClock.now());
    if behind > CLOCK_WAIT_MAX {
        output.warning(&format!("the clock is {} s before the newest pack of the backup", behind.as_secs()));
    } else {
        sleep(behind).await;
    }
}

/// The steps that need the new node.
struct Import<'a> {
    found: &'a Found,
    flags: &'a RestoreFlags,
    guide: OutputGuide<'a>,
}

impl Import<'_> {
    async fn run(&self, path: &Path, damaged: &BTreeSet<(GroupId, StreamId)>) -> Result<Plan, Failure> {
        // The node says why a disk or the store fails.
        logs::start(LOG_FILTER, LogFormat::Text);
        resources::raise_descriptor_limit();
        let node = Node::start(&self.config(path), Formation::Alone, Arc::new(SystemClock)).await.map_err(failed)?;
        let plan = tokio::select! {
            plan = self.fill(&node, damaged) => plan,
            () = node.log_failed() => Err(Failure::refused("the log cannot be written")),
        };
        node.stop().await.map_err(failed)?;
        plan
    }

    /// The node of a dry run is in memory, and has no store.
    fn config(&self, path: &Path) -> NodeConfig {
        let config = self.found.backup.server_config(&self.flags.store, &self.flags.from.options.location());
        if self.flags.dry_run {
            return NodeConfig { store: None, cores: Some(1), ..config };
        }
        NodeConfig {
            data_dir: Some(UnfinishedDir::staging(path)),
            cores: Some(1),
            segment_bytes: SEGMENT_BYTES,
            disk_reserve_bytes: DISK_RESERVE_BYTES,
            scrub_interval_ms: 0,
            ..config
        }
    }

    async fn fill(&self, node: &Node, damaged: &BTreeSet<(GroupId, StreamId)>) -> Result<Plan, Failure> {
        let Found { store, backup } = self.found;
        let since = Instant::now();
        let cluster = loop {
            match node.cluster().filter(|cluster| cluster.feature_level >= FeatureLevel::FLOOR) {
                Some(cluster) => break cluster,
                None => self.guide.pause("the new server has no feature level", since).await?,
            }
        };
        let mut plan = Plan::new(backup, damaged, &cluster).map_err(failed)?;
        plan.renumber();
        if self.flags.dry_run {
            return Ok(plan);
        }
        let admin = ursula_proto::admin_client(node.channel());
        let memory_bytes = copy_memory_bytes();
        let restore = Restore { guide: &self.guide, node: admin, from: store, backup, plan: &plan, memory_bytes };
        let new_store = patient(node.claim_store().await.map_err(failed)?, self.flags.patience());
        restore.work(new_store, &SystemClock).await?;

        // The new store is a whole backup only with the settings of the buckets.
        let since = Instant::now();
        while !matches!(timeout(PAUSE, node.offload_all()).await, Ok(Ok(()))) {
            self.guide.pause("the new store does not have everything", since).await?;
        }
        Ok(plan)
    }
}

fn with_next_step(mut failure: Failure, path: &Path, flags: &RestoreFlags) -> Failure {
    if flags.dry_run {
        return failure;
    }
    failure.text += &format!(". No server starts in {} yet: run the command again", path.display());
    if flags.store != NodeConfig::STORE_LOCAL {
        failure.text += "; with another --store it begins anew";
    }
    failure
}

/// Says up to which time the backup has the data. An older pack may be that of an idle group, or of a damaged one.
fn time_text(backup: &Backup) -> String {
    let Some(newest) = newest_pack_time(backup) else { return String::new() };
    let with_streams = backup.groups.iter().filter(|(group, _)| **group != GroupId::META);
    let oldest = with_streams.filter_map(|(group, cut)| Some((cut.history.made()?, *group))).min();
    let exception = match oldest {
        Some((made, group)) if made < newest => format!(", in group {group} only up to {}", text_of(made)),
        Some(_) | None => String::new(),
    };
    format!("the store has the data up to {}{exception}; later appends are missing\n", text_of(newest))
}

fn result_text(plan: &Plan, node_id: u64, path: &Path, flags: &RestoreFlags, begun: Instant) -> String {
    let name = path.display();
    let streams = plan.streams();
    if flags.dry_run {
        return format!("would restore {streams} streams into {name}");
    }
    let seconds = begun.elapsed().as_secs_f64();
    let start = Advice::new("dev").flag("--data-dir", name).flag("--store", &flags.store);

    // The directory has the id of the old node, so that the old settings fit.
    let has_default_id = node_id == NodeConfig::default().node_id;
    let variable = if has_default_id { String::new() } else { format!("URSULA_DEV_NODE='{{node_id={node_id}}}' ") };
    format!(
        "restored {streams} streams with new offsets, {seconds:.1} s in all\n\
         start the server with `{variable}{start}` and its other settings"
    )
}
