//! `ursula restore`: finds the source and the target that its flags name, and runs the one driver of `ursula-restore` between them.
//!
//! | | source | target |
//! |---|---|---|
//! | by default | an object store | a new cluster: `cluster` |
//! | with a flag | a data directory: `data_dir` | a new data directory: `single_server` |

mod cluster;
mod data_dir;
mod report;
mod single_server;

use std::path::PathBuf;
use std::process::ExitCode;
use std::time::Duration;

use clap::Args;
use clap::builder::ArgPredicate;
use ursula_cli::cluster::change::Worker;
use ursula_cli::cluster::nodes_tls::NodesTls;
use ursula_cli::failure::Failure;
use ursula_cli::format::Format;
use ursula_cli::output::on_runtime;
use ursula_common::clock::SystemClock;
use ursula_common::resources::Resources;
use ursula_restore::{Damage, Location, Mode, Options, Restore, RestoreError, Source, Target, probe};
use ursula_storage_node::NodeConfig;

use self::report::Report;
use crate::backup::store::{Store, about, store_url};
use crate::backup::{PATIENCE, SourceFlags, damages_text, failed, scan};

/// The memory with which a processor has an object in each stage of a copy.
const COPY_BYTES_PER_PROCESSOR: u64 = 256 << 20;
/// The size of a step of the import, which fits into a record of every log.
const STEP_BYTES: usize = 2 << 20;

/// Flags of `ursula restore`.
#[derive(Debug, Args)]
#[command(mut_arg("from", |from| from
    .required(false)
    .required_unless_present("from_data_dir")
    .default_value_if("from_data_dir", ArgPredicate::IsPresent, NodeConfig::STORE_LOCAL)))]
pub(crate) struct RestoreFlags {
    #[command(flatten)]
    from: SourceFlags,
    /// Move a stopped `ursula dev` with all its writes and offsets; it refuses writes afterwards. Needs --from only if the server
    /// had an object store outside of this directory.
    #[arg(long, value_name = "DIRECTORY", conflicts_with_all = ["at", "history", "without_damaged", "from_profile"])]
    from_data_dir: Option<PathBuf>,
    /// Restore into this new or empty directory for `ursula dev`, instead of into a cluster.
    #[arg(long, value_name = "DIRECTORY", conflicts_with_all = ["address", "keep_offsets"])]
    to_data_dir: Option<PathBuf>,
    /// Object store of the new cluster, as in the setting `store` of its nodes: another bucket or another prefix. With
    /// --to-data-dir, the default is the folder `store` in that directory.
    #[arg(long, value_name = "URL", required = false, required_unless_present = "to_data_dir", value_parser = store_url)]
    #[arg(default_value_if("to_data_dir", ArgPredicate::IsPresent, NodeConfig::STORE_LOCAL))]
    store: String,
    /// AWS profile with the credentials for --store, in place of the usual ones.
    #[arg(long, value_name = "NAME", conflicts_with = "to_data_dir")]
    store_profile: Option<String>,
    /// gRPC address of any storage node of the new cluster.
    #[arg(long, value_name = "HOST:PORT", default_value = "127.0.0.1:4438")]
    address: String,
    #[command(flatten)]
    tls: NodesTls,
    /// Report what would be restored, without restoring it. Only `ursula backup verify` checks the bytes of streams.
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
        let command = Command { flags, report: Report::new(output) };

        match (&flags.from_data_dir, &flags.to_data_dir) {
            (_, Some(dir)) => Box::pin(command.fill_directory(dir)).await?,
            (Some(dir), None) => Box::pin(command.move_server(dir)).await?,
            (None, None) => Box::pin(command.restore_store()).await?,
        }
        Ok(ExitCode::SUCCESS)
    })
}

/// One run of the command.
struct Command<'a> {
    flags: &'a RestoreFlags,
    report: Report<'a>,
}

impl Command<'_> {
    async fn restore_store(&self) -> Result<(), Failure> {
        let mut source = self.flags.from.read_one_history(self.report.output, self.patience()).await?;
        let _locked = data_dir::check_around(&self.flags.from, &source.backup)?;
        let damages = self.check_source(&mut source).await?;

        let target = self.new_cluster(source.backup.cluster, source.backup.feature_level()).await?;
        if self.flags.dry_run {
            return self.report.preview(&source, &target.cluster, &damages);
        }

        let mut restore = self.restore(source, target)?;
        if self.flags.ahead {
            restore.follow("run `ursula cluster stop-writes` in the old cluster", || false).await.map_err(failure)?;
        }
        self.report.result(&restore.finish().await.map_err(failure)?, &damages);
        Ok(())
    }

    fn restore<'a>(&self, source: Source, target: Target<'a>) -> Result<Restore<'a>, Failure> {
        let options = Options {
            mode: self.mode(),
            clock: &SystemClock,
            memory_bytes: copy_memory_bytes(),
            step_bytes: STEP_BYTES,
        };
        Restore::new(source, target, options).map_err(failure)
    }

    fn mode(&self) -> Mode {
        match self.flags {
            RestoreFlags { ahead: true, .. } => Mode::Ahead,
            RestoreFlags { keep_offsets: true, .. } | RestoreFlags { from_data_dir: Some(_), .. } => Mode::KeepOffsets,
            _ => Mode::NewOffsets,
        }
    }

    /// Refuses a source that the flags do not fit. Returns the damage that they accept, and leaves out its streams.
    async fn check_source(&self, source: &mut Source) -> Result<Vec<Damage>, Failure> {
        let writing = source.backup.groups.iter().find(|(_, cut)| !cut.writes_stopped);
        if let Some((group, _)) = writing.filter(|_| self.mode() == Mode::KeepOffsets) {
            return Err(Failure::refused(format!(
                "group {group} accepted writes when its newest pack was made, so later records may be lost: run `ursula cluster \
                 stop-writes` in the old cluster, or omit --keep-offsets. --from-data-dir moves `ursula dev` with its offsets"
            )));
        }

        // A store knows neither the erasures that were pending, nor which removals were erasures.
        if self.flags.from.at.is_some() {
            self.report
                .output
                .warning("streams that were deleted or erased after --at come back: repeat those erasures");
        }

        if self.flags.without_damaged {
            let (damages, tracker) = scan(source, self.report.output).await?;
            let lost = tracker.finish(&source.backup).map_err(failed)?;

            source.damaged = lost.iter().map(|lost| (lost.group, lost.id)).collect();
            damages_text(&damages, &[]).lines().for_each(|line| self.report.output.progress(line));
            return Ok(damages);
        }

        // A copy that is made ahead looks again, because a source that compacts can seem damaged.
        if source.backup.damages.is_empty() || (self.flags.ahead && !self.flags.dry_run) {
            return Ok(Vec::new());
        }
        Err(Failure::refused(format!(
            "the object store is damaged, and nothing was restored: {}; `ursula backup verify` lists the affected streams, \
             and --without-damaged restores the others",
            damages_text(&source.backup.damages, &[]).trim_end()
        )))
    }

    fn new_store(&self) -> Location {
        Location { profile: self.flags.store_profile.clone(), ..self.flags.from.options.location(&self.flags.store) }
    }

    /// Refuses a new store in which the copy would fail later.
    async fn probe_new_store(&self, store: &Store) -> Result<(), Failure> {
        let url = &self.flags.store;
        if url.starts_with("file://") {
            return Ok(());
        }

        let abilities = probe(&**store, rand::random()).await.map_err(about(url))?;
        abilities.deletion.map_err(|why| about(url)(format!("a restore must be able to delete objects: {why}")))
    }

    /// Its timeout begins now.
    fn worker(&self) -> Result<Worker<'_>, Failure> {
        Ok(Worker::new(self.report.output, self.flags.tls.dialer()?, self.flags.dry_run, self.patience()))
    }

    fn patience(&self) -> Duration {
        Duration::from_secs(self.flags.timeout)
    }
}

fn failure(error: RestoreError) -> Failure {
    match error {
        RestoreError::Late(_) => {
            Failure::late(format!("{error}; see `ursula cluster status`, and run the same command again to continue"))
        }
        RestoreError::Refused(_) | RestoreError::OtherState => failed(error),
    }
}

/// A quarter of the memory at most, and more only for processors that can use it.
fn copy_memory_bytes() -> u64 {
    let resources = Resources::of_process();
    let wanted = resources.processors.clamp(3, 16) as u64 * COPY_BYTES_PER_PROCESSOR;
    wanted.min(resources.memory_bytes() as u64 / 4)
}
