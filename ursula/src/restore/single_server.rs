//! A new data directory for `ursula dev` as the target of a restore. A node without listeners runs within the command, and
//! imports the streams like a new cluster. Must not depend on the old directory, which may be damaged.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use serde_json::json;
use tokio::time::{Instant, sleep, timeout};
use ursula_cli::advice::{Advice, shell_flag};
use ursula_cli::failure::Failure;
use ursula_cli::output::Output;
use ursula_common::clock::SystemClock;
use ursula_common::logs::{self, LogFormat};
use ursula_common::verb::ImportRun;
use ursula_common::{FeatureLevel, GroupId, NodeId, resources};
use ursula_restore::{Backup, Origin, Plan, RestoreError, Restored, Source, StoppedServer, Target, owner_of};
use ursula_storage_node::{Formation, Node, NodeConfig};

use super::report::skipped_text;
use super::{Command, RestoreFlags, data_dir, failure};
use crate::backup::store::{about, open, patient};
use crate::backup::{SourceFlags, failed, groups_text, text_of};
use crate::dev::data_dir::inherit_protection;
use crate::dev::{DISK_RESERVE_BYTES, LOG_FILTER};
use crate::unfinished_dir::UnfinishedDir;

/// The smallest files of a log. The server may choose larger ones later.
const SEGMENT_BYTES: u64 = 24 << 20;
/// The time between two looks at the node.
const PAUSE: Duration = Duration::from_millis(200);

/// The state of the store of the new server.
#[derive(Clone, Copy, PartialEq, Eq)]
enum NewStore {
    /// It is empty, or is deleted together with an earlier attempt.
    Unused,
    /// The node of an earlier attempt owns it, so that node must continue.
    Claimed,
}

impl Command<'_> {
    pub(super) async fn fill_directory(&self, path: &Path) -> Result<(), Failure> {
        let (flags, output) = (self.flags, self.report.output);
        if let Some(old) = &flags.from_data_dir {
            return Err(Failure::refused(format!(
                "--from-data-dir moves a server to a cluster: with --to-data-dir, name only its store, as in `{}`",
                shell_flag("--from", data_dir::store_url(old, &flags.from)?)
            )));
        }
        if let Err(not_empty) = UnfinishedDir::check(path) {
            let Some(earlier) = StoppedServer::read(path).ok().and_then(|it| it.restored_by) else {
                return Err(not_empty);
            };
            return self.recognise(path, earlier, not_empty).await;
        }

        flags.from.open(self.patience()).await?;
        let new_store = self.check_new_store(path).await?;
        // Before the first long step, so that no empty server starts there after an interruption.
        let dir = if flags.dry_run { None } else { Some(UnfinishedDir::begin(path)?) };

        let mut source = flags.from.read_one_history(output, self.patience()).await?;
        let damages = self.check_source(&mut source).await?;
        warn_of_later_changes(&flags.from, &source.backup, output);

        if let Some(dir) = dir.as_ref().filter(|_| new_store == NewStore::Unused) {
            dir.clear()?;
        }
        let config = self.node_config(path, &source.backup);
        let restored = self.run_node(&config, source).await;
        let Restored { backup, plan, .. } = restored.map_err(|failure| with_next_step(failure, path, flags))?;

        if let Some(dir) = dir {
            if let Some(folder) = flags.from.from.strip_prefix("file://") {
                inherit_protection(&UnfinishedDir::staging(path), Path::new(folder)).map_err(failed)?;
            }
            dir.finish()?;
        }

        let mut value = self.report.json(&backup, &plan, &damages);
        value["data_until"] = json!(backup.made().map(text_of));
        let text = skipped_text(&plan) + &time_text(&backup) + &self.result_text(&plan, config.node_id, path);
        output.result(&text, &value);
        Ok(())
    }

    /// Succeeds if the restore that has filled a directory was this one.
    async fn recognise(&self, path: &Path, earlier: ImportRun, not_empty: Failure) -> Result<(), Failure> {
        let mut source = self.flags.from.read_one_history(self.report.output, self.patience()).await?;
        self.check_source(&mut source).await?;

        let origin = Origin::of(&source, self.mode());
        if !origin.has_source_of(earlier) {
            return Err(not_empty);
        }
        origin.check_covered_by(earlier).map_err(failure)?;

        let value =
            json!({ "from": source.backup.cluster.to_string(), "data_until": source.backup.made().map(text_of) });
        self.report.output.result(&format!("already restored before: {} is complete", path.display()), &value);
        Ok(())
    }

    /// Refuses a store that the new server cannot have. Changes nothing.
    async fn check_new_store(&self, path: &Path) -> Result<NewStore, Failure> {
        let url = &self.flags.store;
        if url == NodeConfig::STORE_LOCAL {
            return Ok(NewStore::Unused);
        }
        if let Some(folder) = url.strip_prefix("file://").map(Path::new).filter(|folder| folder.is_absolute()) {
            if folder.starts_with(std::path::absolute(path).map_err(failed)?) {
                return Err(Failure::refused(format!(
                    "{url} is inside the new directory: omit --store to keep it there"
                )));
            }
            if !folder.exists() {
                return Ok(NewStore::Unused);
            }
        }

        let store = open(&self.new_store(), self.patience()).await?;
        match owner_of(&*store).await.map_err(about(url))? {
            None => self.probe_new_store(&store).await.map(|()| NewStore::Unused),
            owner if owner == StoppedServer::cluster_in(&UnfinishedDir::staging(path)) => Ok(NewStore::Claimed),
            Some(owner) => Err(Failure::refused(format!(
                "{url} belongs to cluster {owner}, and nothing was restored: name an unused store in --store"
            ))),
        }
    }

    /// The node of a dry run is in memory, and has no store.
    fn node_config(&self, path: &Path, backup: &Backup) -> NodeConfig {
        let config = backup.server_config(&self.new_store());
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

    async fn run_node(&self, config: &NodeConfig, source: Source) -> Result<Restored, Failure> {
        // The node says why a disk or the store fails.
        logs::start(LOG_FILTER, LogFormat::Text);
        resources::raise_descriptor_limit();

        let node = Node::start(config, Formation::Alone, Arc::new(SystemClock)).await.map_err(failed)?;
        let restored = tokio::select! {
            restored = Box::pin(self.fill_node(&node, NodeId(config.node_id), source)) => restored,
            () = node.log_failed() => Err(Failure::refused("the log cannot be written")),
        };
        node.stop().await.map_err(failed)?;
        restored
    }

    async fn fill_node(&self, node: &Node, id: NodeId, source: Source) -> Result<Restored, Failure> {
        let formed = async || node.cluster().filter(|cluster| cluster.feature_level >= FeatureLevel::FLOOR);
        let cluster = self.wait_for("the new server has no feature level", formed).await?;
        if self.flags.dry_run {
            self.report.output.progress(groups_text(&source.backup).trim_end());
            let plan = Plan::preview(&source, &cluster).map_err(failed)?;
            return Ok(Restored { backup: source.backup, plan, is_new: false });
        }

        let admin = ursula_proto::admin_client(node.channel());
        let target = Target {
            cluster: (*cluster).clone(),
            store: patient(node.claim_store().await.map_err(failed)?, &self.flags.store, self.patience()),
            clocks: [(id, admin.clone())].into(),
            node: admin,
            patience: self.patience(),
            guide: &self.report,
        };
        let restored = self.restore(source, target)?.finish().await.map_err(|error| match error {
            RestoreError::Late(_) => Failure::late(error.to_string()),
            error => failure(error),
        })?;

        // The new store is a whole backup only with the settings of the buckets.
        let offloaded = async || timeout(PAUSE, node.offload_all()).await.ok()?.ok();
        self.wait_for("the new store does not have everything", offloaded).await?;
        Ok(restored)
    }

    async fn wait_for<T>(&self, missing: &str, look: impl AsyncFn() -> Option<T>) -> Result<T, Failure> {
        let since = Instant::now();
        loop {
            match look().await {
                Some(found) => return Ok(found),
                None if since.elapsed() < self.patience() => sleep(PAUSE).await,
                None => return Err(Failure::late(format!("not done in time: {missing}"))),
            }
        }
    }

    fn result_text(&self, plan: &Plan, node_id: u64, path: &Path) -> String {
        let name = path.display();
        let streams = plan.streams();
        if self.flags.dry_run {
            return format!("would restore {streams} streams into {name}");
        }
        let seconds = self.report.seconds();
        let start = Advice::new("dev").flag("--data-dir", name).flag("--store", &self.flags.store);

        // The directory has the id of the old node, so that the old settings fit.
        let has_default_id = node_id == NodeConfig::default().node_id;
        let variable = if has_default_id { String::new() } else { format!("URSULA_DEV_NODE='{{node_id={node_id}}}' ") };
        format!(
            "restored {streams} streams with new offsets, {seconds:.1} s in all\n\
         start the server with `{variable}{start}` and its other settings"
        )
    }
}

/// Only a warning: damage may keep the old server from ever offloading these changes, and its directory stays as it is.
fn warn_of_later_changes(from: &SourceFlags, backup: &Backup, output: &Output) {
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

fn with_next_step(mut failure: Failure, path: &Path, flags: &RestoreFlags) -> Failure {
    if flags.dry_run {
        return failure;
    }
    failure.text += &format!(". No server starts in {} yet: run the command again", path.display());
    failure
}

/// Says up to which time the backup has the data. An older pack may be that of an idle group, or of a damaged one.
fn time_text(backup: &Backup) -> String {
    let Some(newest) = backup.made() else { return String::new() };
    let with_streams = backup.groups.iter().filter(|(group, _)| **group != GroupId::META);
    let oldest = with_streams.filter_map(|(group, cut)| Some((cut.history.made()?, *group))).min();
    let exception = match oldest {
        Some((made, group)) if made < newest => format!(", in group {group} only up to {}", text_of(made)),
        Some(_) | None => String::new(),
    };
    format!("the store has the data up to {}{exception}; later appends are missing\n", text_of(newest))
}
