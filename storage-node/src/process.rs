//! The storage node as a process: arguments, settings, signals.

use std::path::Path;
use std::process::ExitCode;
use std::sync::Arc;

use tracing::{error, info};
use ursula_common::cli::{self, ConfigFlags, Failure};
use ursula_common::clock::SystemClock;
use ursula_common::config::{ConfigError, Settings};
use ursula_common::data_dir::make_private;
use ursula_common::resources::Resources;
use ursula_common::{config, logs};

use crate::config::StoreLocation;
use crate::disk::journal::SYNC_MAX;
use crate::{Formation, Node, NodeConfig, NodeFlags, serve};

/// Command-line arguments.
#[derive(Debug, clap::Args)]
#[group(skip)]
pub struct Arguments {
    #[command(flatten)]
    config: ConfigFlags,
    #[command(flatten)]
    flags: NodeFlags,
}

/// Serves until the process gets a signal.
pub fn run(Arguments { config, flags }: &Arguments) -> ExitCode {
    cli::run(|| config.serve(|file| load(file, flags), serve_until_signal))
}

/// Loads the settings and checks them for a process. A process with a data directory may become a member of a
/// cluster.
fn load(file: Option<&Path>, flags: &NodeFlags) -> Result<NodeConfig, ConfigError> {
    let mut settings: NodeConfig = config::load(file, flags)?;
    settings.choose_cores(formation(&settings));
    StoreLocation::for_node(&settings, formation(&settings)).map_err(ConfigError::Rule)?;
    Ok(settings)
}

fn formation(settings: &NodeConfig) -> Formation {
    if settings.data_dir.is_some() { Formation::Member } else { Formation::Alone }
}

async fn serve_until_signal(settings: NodeConfig) -> Result<(), Failure> {
    // Callers log the errors of openraft calls themselves, and at shutdown such errors are expected.
    logs::start("info,openraft=error,openraft::raft=off", settings.log_format);
    Resources::of_process().log(&settings.warnings());
    let listener = cli::listen("listen", settings.listen).await?;
    let operations = cli::listen("operations_listen", settings.operations_listen).await?;
    let stop = cli::stop_signal()?;
    let node = Node::start(&settings, formation(&settings), Arc::new(SystemClock)).await?;
    if let Some(dir) = &settings.data_dir {
        make_private(dir);
    }
    info!(
        listen = %listener.local_addr()?,
        operations = %operations.local_addr()?,
        "storage node ready; {}",
        if settings.data_dir.is_some() { "acknowledged is on disk" } else { "in memory: nothing survives a restart" }
    );
    let shutdown = async {
        stop.await;
        info!("stopping");
    };
    tokio::select! {
        served = serve(node.clone(), listener, operations, shutdown) => Ok(served?),
        () = node.must_exit() => {
            error!("a write of the log has not returned for {SYNC_MAX:?}: this process ends, look after its disk");
            // An orderly stop would also wait for the disk.
            std::process::exit(1)
        }
    }
}
