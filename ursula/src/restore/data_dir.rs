//! Restores from the data directory of a single server, whose log may have more than its object store.
//!
//! That server has no listener for `stop-writes`, so its node runs within the command. The writes stay stopped, because a
//! supervisor may start the old server again, whose new records would have the offsets of others in the cluster.

use std::fmt::Display;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use serde_json::json;
use tokio::time::timeout;
use ursula_cli::advice::shell_flag;
use ursula_cli::cluster::change::Worker;
use ursula_cli::failure::Failure;
use ursula_common::clock::SystemClock;
use ursula_common::logs::{self, LogFormat};
use ursula_common::{Error, resources};
use ursula_restore::{Backup, Restore, Source, StoppedServer, owner_of};
use ursula_storage_node::{Formation, Node, NodeConfig};

use super::{Command, failure};
use crate::backup::store::{about, open};
use crate::backup::{SourceFlags, failed};
use crate::dev::LOG_FILTER;

/// A wait for the offload begins again after this time, so that the command can give up.
const STEP_TIMEOUT: Duration = Duration::from_secs(1);

/// The data directory that contains the store, and may have later changes.
pub(super) fn around(from: &SourceFlags, backup: &Backup) -> Option<PathBuf> {
    // A restore point promises no later change.
    let folder = from.from.strip_prefix("file://").filter(|_| from.at.is_none())?;
    StoppedServer::around(Path::new(folder), backup.cluster)
}

/// Refuses a store that lacks changes of the data directory around it. The server cannot start while the result exists.
pub(super) fn check_around(from: &SourceFlags, backup: &Backup) -> Result<Option<StoppedServer>, Failure> {
    let Some(dir) = around(from, backup) else { return Ok(None) };
    let why = match StoppedServer::read(&dir) {
        Ok(server) if !server.is_ahead_of(backup) => return Ok(Some(server)),
        Ok(_) => "lacks the last changes of the data directory around it".to_owned(),
        Err(why) => format!("may lack changes of the data directory around it ({why})"),
    };
    Err(Failure::refused(format!(
        "{} {why}, and nothing was restored: add `{}` to move everything from an undamaged directory, \
         or `--at 0s` to restore only what the store has",
        from.from,
        shell_flag("--from-data-dir", dir.display())
    )))
}

/// The URL of the store of the server in `dir`.
pub(super) fn store_url(dir: &Path, from: &SourceFlags) -> Result<String, Failure> {
    if from.from != NodeConfig::STORE_LOCAL {
        return Ok(from.from.clone());
    }
    let dir = dir.canonicalize().or_else(|_| std::path::absolute(dir)).map_err(failed)?;
    Ok(format!("file://{}", dir.join("store").display()))
}

/// Whether the store is a folder that does not exist.
fn is_absent(from: &SourceFlags) -> bool {
    from.from.strip_prefix("file://").is_some_and(|folder| !Path::new(folder).exists())
}

/// A move needs the whole directory. The store alone lacks the last appends, so the operator must ask for that.
fn unusable(why: impl Display, from: &SourceFlags) -> Failure {
    let store = if is_absent(from) { "ITS_STORE" } else { &from.from };
    let from_store = shell_flag("--from", store);
    Failure::refused(format!(
        "{why}. If the directory is damaged, `{from_store} --at 0s` instead of --from-data-dir gives the cluster \
         what the store has, with new offsets"
    ))
}

impl Command<'_> {
    /// Makes the store of a stopped server final, and restores it. All checks come before the first change.
    pub(super) async fn move_server(&self, dir: &Path) -> Result<(), Failure> {
        let mut from = self.flags.from.clone();
        from.from = store_url(dir, &from)?;

        let mut ahead = None;
        if self.flags.ahead && StoppedServer::is_running(dir) {
            let source = from.read(self.report.output, self.patience()).await?;
            if StoppedServer::cluster_in(dir) != Some(source.backup.cluster) {
                return Err(of_other_server(dir, &from));
            }

            let target = self.new_cluster(source.backup.cluster, source.backup.feature_level()).await?;
            if self.flags.dry_run {
                return self.report.preview(&source, &target.cluster, &[]);
            }
            let restore = ahead.insert(self.restore(source, target)?);
            restore.follow("stop the old server", || !StoppedServer::is_running(dir)).await.map_err(failure)?;
        }

        Box::pin(self.move_stopped_server(dir, &from, ahead)).await
    }

    async fn move_stopped_server(
        &self,
        dir: &Path,
        from: &SourceFlags,
        mut ahead: Option<Restore<'_>>,
    ) -> Result<(), Failure> {
        let (output, name) = (self.report.output, dir.display());
        let mut server = StoppedServer::read(dir).map_err(|why| unusable(why, from))?;
        let stored = read_store(&server, dir, from, self.patience(), ahead.as_mut()).await?;

        let view = self.look_at_new_cluster(server.cluster, server.feature_level).await?;
        let target = match ahead {
            Some(_) => None,
            None => Some(self.target(&view).await?),
        };

        let is_restored = view.nodes.values().flatten().flat_map(|node| &node.hosted).any(|group| group.is_restored);
        if is_restored && !server.is_stopped() {
            return Err(Failure::refused(format!(
                "cluster {} has the streams of another restore, and nothing was restored: restore into a new cluster",
                view.cluster.id
            )));
        }

        let mut source = match stored.filter(|source| server.is_final_in(&source.backup)) {
            Some(source) => source,
            None if self.flags.dry_run => {
                let (from, to) = (server.cluster.to_string(), view.cluster.id.to_string());
                let text = format!("would stop the writes of {name}, and restore all its streams into cluster {to}");
                output.result(&text, &json!({ "from": from, "to": to, "dry_run": true }));
                return Ok(());
            }
            None => {
                output.progress(&format!("stopping the writes of {name}, and offloading to {}", from.from));
                stop_writes(&server.into_config(&from.location()), from, &self.worker()?).await?;

                server = StoppedServer::read(dir).map_err(|why| unusable(why, from))?;
                let stored = read_store(&server, dir, from, self.patience(), ahead.as_mut()).await?;
                stored.ok_or_else(|| lacks_history(dir, from))?
            }
        };

        output.progress(&format!("{name} refuses writes; `ursula dev --resume-writes` undoes that"));
        if server.pending_erasures > 0 {
            let count = server.pending_erasures;
            output.warning(&format!(
                "{count} erasures are pending: their data is not moved, but stays in {name} and its store until you delete them"
            ));
        }

        let restored = async {
            self.check_source(&mut source).await?;
            let restore = match (ahead, target) {
                (Some(restore), _) => restore,
                (None, Some(target)) if !self.flags.dry_run => self.restore(source, target)?,
                (None, _) => return self.report.preview(&source, &view.cluster, &[]),
            };
            self.report.result(&restore.finish().await.map_err(failure)?, &[]);
            Ok(())
        };
        restored.await.map_err(|failure| {
            let again = "run the same command again, or give the move up with `ursula dev --resume-writes`";
            Failure { text: format!("{}; {name} refuses writes: {again}", failure.text), ..failure }
        })
    }
}

/// What the store of the server has; `None` if the server has used none yet.
async fn read_store(
    server: &StoppedServer,
    dir: &Path,
    from: &SourceFlags,
    patience: Duration,
    ahead: Option<&mut Restore<'_>>,
) -> Result<Option<Source>, Failure> {
    if !is_absent(from) {
        let store = open(&from.location(), patience).await?;
        match owner_of(&*store).await.map_err(about(&from.from))? {
            None => {}
            Some(cluster) if cluster == server.cluster => {
                let backup = match ahead {
                    Some(ahead) => ahead.read_source().await.map_err(failure)?.backup.clone(),
                    None => Backup::read(&store, cluster, None).await.map_err(failed)?,
                };
                if server.is_behind(&backup) {
                    return Err(Failure::refused(format!(
                        "{} is an outdated copy, because {} has later changes: move the newest directory, or restore the \
                         store alone with --from",
                        dir.display(),
                        from.from
                    )));
                }
                return match server.has_packs_beyond(&backup) {
                    true => Err(lacks_history(dir, from)),
                    false => Ok(Some(from.source(store, backup))),
                };
            }
            Some(_) => return Err(of_other_server(dir, from)),
        }
    }
    if server.has_packs() { Err(lacks_history(dir, from)) } else { Ok(None) }
}

fn of_other_server(dir: &Path, from: &SourceFlags) -> Failure {
    Failure::refused(format!(
        "{} belongs to another server than {}: name the `store` of that server with --from",
        from.from,
        dir.display()
    ))
}

fn lacks_history(dir: &Path, from: &SourceFlags) -> Failure {
    Failure::refused(format!(
        "{} lacks history that the server in {} has offloaded, and nothing was restored: name the `store` that it ran with \
         in --from",
        from.from,
        dir.display()
    ))
}

/// Runs the storage node of the server, without any listener, until its writes are stopped and its store has everything.
async fn stop_writes(config: &NodeConfig, from: &SourceFlags, worker: &Worker<'_>) -> Result<(), Failure> {
    // The node says why the store fails.
    logs::start(LOG_FILTER, LogFormat::Text);
    resources::raise_descriptor_limit();
    let node = Node::start(config, Formation::Alone, Arc::new(SystemClock)).await.map_err(|why| unusable(why, from))?;
    let stopped = tokio::select! {
        stopped = stop_and_offload(&node, worker) => stopped,
        why = node.damaged() => Err(unusable(why, from)),
    };
    node.stop().await.map_err(failed)?;
    stopped
}

async fn stop_and_offload(node: &Node, worker: &Worker<'_>) -> Result<(), Failure> {
    let pause = async |missing: &str| {
        let late = format!(
            "not done in time: {missing}, and nothing was restored. Run the same command again, or give the move up with \
             `ursula dev --resume-writes`"
        );
        worker.pause(missing).await.map_err(|_| Failure::late(late))
    };
    while let Err(error) = node.set_writes_stopped(true).await {
        match error {
            Error::NotLeader { .. } => pause("the writes are not stopped").await?,
            error => return Err(error.into()),
        }
    }
    while !matches!(timeout(STEP_TIMEOUT, node.offload_all()).await, Ok(Ok(()))) {
        pause("the object store does not have everything").await?;
    }
    Ok(())
}
