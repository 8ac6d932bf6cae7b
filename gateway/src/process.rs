//! A gateway as a process: arguments, settings, signals.

use std::io;
use std::process::ExitCode;
use std::sync::Arc;

use tracing::info;
use ursula_common::cli::{self, ConfigFlags, Failure};
use ursula_common::clock::SystemClock;
use ursula_common::config::Settings;
use ursula_common::resources::Resources;
use ursula_common::workers::Workers;
use ursula_common::{config, logs};
use ursula_proto::Dialer;
use ursula_tls::ClusterTls;

use crate::{Gateway, GatewayConfig, GatewayFlags, LaneThreads, Seed, serve};

/// The command line.
#[derive(Debug, clap::Args)]
#[group(skip)]
pub struct Arguments {
    #[command(flatten)]
    config: ConfigFlags,
    #[command(flatten)]
    flags: GatewayFlags,
}

/// Serves until SIGTERM or SIGINT.
pub fn run(Arguments { config, flags }: &Arguments) -> ExitCode {
    cli::run(|| config.serve(|file| config::load(file, flags), serve_until_signal))
}

async fn serve_until_signal(mut settings: GatewayConfig) -> Result<(), Failure> {
    logs::start("info", settings.log_format);
    Resources::of_process().log(&settings.warnings());
    let listener = cli::listen("listen", settings.listen).await?;
    // The system chooses the port if it is 0.
    settings.listen = listener.local_addr()?;
    let operations = cli::listen("operations_listen", settings.operations_listen).await?;
    let stop = cli::stop_signal()?;
    let tls = ClusterTls::load(&settings.cluster_tls())?;
    let dialer = Dialer::new(tls.clone());
    let nodes = settings.nodes.join(",");
    let (workers, lane_threads) = start_threads(settings.threads, dialer.clone())?;

    // The connections for reads and tails take the threads in turn.
    let threads = workers.clone();
    let connect = Arc::new(move |address: &str| {
        let _thread = threads.next().enter();
        dialer.channel(address)
    });
    let seed = |name: &String| {
        let channel = connect(name).map_err(|error| format!("{name} is not a host:port: {error}"))?;
        Ok::<_, String>(Seed { name: name.clone(), channel })
    };
    let seeds = settings.nodes.iter().map(seed).collect::<Result<_, _>>()?;

    // The gateway's own tasks run on a thread that serves connections, which saves wake-ups.
    let gateway = workers.enter_first(|| {
        let gateway = Gateway::start_over(settings, seeds, connect, lane_threads, Arc::new(SystemClock))?;
        tls.iter().for_each(|tls| gateway.keep_fresh(tls));
        Ok::<_, Failure>(gateway)
    })?;
    let tls = gateway.has_tls();
    info!(listen = %listener.local_addr()?, operations = %operations.local_addr()?, tls, nodes, "gateway serving");
    let shutdown = async {
        stop.await;
        info!("stopping");
    };
    Ok(serve(gateway, listener, operations, workers, shutdown).await?)
}

/// Starts the threads for clients, and those for lanes. Lanes are a quarter of the work for plain appends. With one or two
/// threads, they share the first one with its clients.
fn start_threads(count: usize, dialer: Dialer) -> io::Result<(Workers, Option<LaneThreads>)> {
    let mut for_clients = Workers::start(count)?.all().to_vec();
    let runtimes = for_clients.split_off(count - (count + 1) / 4);

    let connect = Arc::new(move |address: &str| dialer.channel(address));
    let lane_threads = (!runtimes.is_empty()).then(|| LaneThreads { runtimes, connect });
    Ok((Workers::new(for_clients), lane_threads))
}
