//! `ursula dev`: a gateway and a storage node in one process, in memory or with a data directory.

pub(crate) mod data_dir;
mod operations;

use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use serde::{Deserialize, Serialize};
use tokio::time::{sleep, timeout};
use ursula_cli::certificate::LocalCertificate;
use ursula_common::cli::{self, ConfigFlags, Failure};
use ursula_common::clock::SystemClock;
use ursula_common::config::{self, ConfigError, Setting, Settings};
use ursula_common::host;
use ursula_common::logs::{self, LogFormat};
use ursula_common::resources::Resources;
use ursula_common::shell::{quoted, shell_word};
use ursula_gateway::{Gateway, GatewayConfig, Seed};
use ursula_storage_node::{Formation, Node, NodeConfig, StoreOwner};

use self::operations::IfInUse;

/// Settings of both tiers.
#[derive(Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
struct DevConfig {
    gateway: GatewayConfig,
    node: NodeConfig,
    /// For the operations address of the gateway, and that of the node.
    #[serde(skip)]
    if_operations_in_use: [IfInUse; 2],
    /// The flag `--tls`.
    #[serde(skip)]
    creates_certificate: bool,
}

/// Default of `disk_reserve_bytes`, smaller than that of a storage node: `ursula dev` may run on a small disk.
pub(crate) const DISK_RESERVE_BYTES: u64 = 128 << 20;
/// The longest time for the last offload before the process ends.
const OFFLOAD_TIMEOUT: Duration = Duration::from_secs(30);
/// The longest wait for the object store to name its owner, and the pause before it is asked again.
const OWNER_TIMEOUT: Duration = Duration::from_secs(3);
/// The log filter of a storage node within a command.
pub(crate) const LOG_FILTER: &str = "warn,openraft=error,openraft::raft=off";

impl Default for DevConfig {
    fn default() -> DevConfig {
        let operations_listen = operations::NOT_NAMED;
        let gateway = GatewayConfig { operations_listen, ..GatewayConfig::default() };
        let node = NodeConfig { disk_reserve_bytes: DISK_RESERVE_BYTES, operations_listen, ..NodeConfig::default() };

        DevConfig { gateway, node, if_operations_in_use: Default::default(), creates_certificate: false }
    }
}

impl DevConfig {
    /// Gives the operations addresses that the user has not named their defaults.
    fn settle_operations(&mut self) {
        let (gateway, node) = (GatewayConfig::default(), NodeConfig::default());
        let has_default_listen = self.gateway.listen == gateway.listen;

        self.if_operations_in_use = [
            operations::settle(&mut self.gateway.operations_listen, gateway.operations_listen, has_default_listen),
            operations::settle(&mut self.node.operations_listen, node.operations_listen, has_default_listen),
        ];
    }
}

impl Settings for DevConfig {
    const ENV_PREFIX: &'static str = "URSULA_DEV_";
    const TABLES: &'static [(&'static str, &'static [Setting])] =
        &[("gateway", GatewayConfig::SETTINGS), ("node", NodeConfig::SETTINGS)];
    const TABLE_ENV_PREFIXES: &'static [(&'static str, &'static str)] =
        &[("gateway", GatewayConfig::ENV_PREFIX), ("node", NodeConfig::ENV_PREFIX)];

    fn check(&self) -> Result<(), String> {
        self.gateway.check()?;
        if !self.node.peers.is_empty() {
            return Err("peers is for `ursula storage-node`: `ursula dev` is a cluster of its own".to_owned());
        }
        self.node.check()
    }

    /// The setting of either tier is for the whole process.
    fn memory_bytes(&self) -> Option<usize> {
        self.gateway.memory_bytes.into_iter().chain(self.node.memory_bytes).min()
    }

    fn check_files(&self) -> Result<(), String> {
        self.gateway.check_files()?;
        self.node.check_files()
    }

    /// The storage node has no address and no peers. On loopback the server is a trial, which may be in memory.
    fn check_risks(&self) -> Result<(), String> {
        let without_tls = self.gateway.without_tls || self.creates_certificate;
        GatewayConfig { without_tls, ..self.gateway.clone() }.check_risks()?;

        match &self.node.data_dir {
            Some(dir) => data_dir::check(dir, &self.gateway),
            None if self.node.in_memory || host::is_loopback(self.gateway.listen.ip()) => Ok(()),
            None => {
                Err("the server is for other machines and has no data_dir, so a restart would lose all streams: set \
                         data_dir (--data-dir DIRECTORY), or accept that with in_memory (--in-memory)"
                    .to_owned())
            }
        }
    }

    fn warnings(&self) -> Vec<String> {
        let resources = Resources::of_process();
        let budgets = [self.gateway.memory_budgets(), self.node.memory_budgets()].concat();
        let warnings = [resources.memory_warning(&budgets), self.gateway.descriptor_warning(&resources)];
        warnings.into_iter().flatten().collect()
    }
}

/// Flags of `ursula dev`; each is serialized as the setting that it sets.
#[derive(Debug, Default, clap::Args, Serialize)]
#[command(mut_args = config::flag_with_notations)]
pub(crate) struct DevFlags {
    #[command(flatten)]
    #[serde(skip)]
    config: ConfigFlags,
    /// Address for clients.
    #[arg(long, value_name = "ADDRESS")]
    #[serde(rename = "gateway.listen")]
    listen: Option<SocketAddr>,
    /// Serve HTTPS with a certificate for this machine, which is created if the data directory has none.
    #[arg(long, conflicts_with = "tls_certificate")]
    #[serde(skip)]
    tls: bool,
    /// Serve HTTPS with this certificate, in PEM format.
    #[arg(long, value_name = "FILE")]
    #[serde(rename = "gateway.tls_certificate")]
    tls_certificate: Option<PathBuf>,
    /// Private key of the certificate.
    #[arg(long, value_name = "FILE")]
    #[serde(rename = "gateway.tls_key")]
    tls_key: Option<PathBuf>,
    /// Permit plain HTTP beyond loopback: behind a proxy that terminates TLS, or in a trusted network.
    #[arg(long, value_name = "BOOLEAN")]
    #[serde(rename = "gateway.without_tls")]
    without_tls: Option<bool>,
    /// Address for /metrics of the gateway.
    #[arg(long, value_name = "ADDRESS")]
    #[serde(rename = "gateway.operations_listen")]
    operations_listen: Option<SocketAddr>,
    /// Address for /metrics of the storage node.
    #[arg(long, value_name = "ADDRESS")]
    #[serde(rename = "node.operations_listen")]
    node_operations_listen: Option<SocketAddr>,
    /// Base URL in Location headers.
    #[arg(long, value_name = "URL")]
    #[serde(rename = "gateway.public_url")]
    public_url: Option<String>,
    /// Keys that verify access tokens: a file or an https URL; repeatable. Without keys, everybody can do everything.
    #[arg(long, value_name = "FILE_OR_URL")]
    #[serde(rename = "gateway.token_keys")]
    token_keys: Option<Vec<String>>,
    /// Permit a start without keys beyond loopback, or in a data directory that was served with keys.
    #[arg(long, value_name = "BOOLEAN")]
    #[serde(rename = "gateway.without_tokens")]
    without_tokens: Option<bool>,
    /// Origin whose web pages may use the server, or * for all; repeatable. Without keys, the default is this machine.
    #[arg(long = "allowed-origin", value_name = "ORIGIN")]
    #[serde(rename = "gateway.allowed_origins")]
    allowed_origins: Option<Vec<String>>,
    /// Name under which clients may reach a server without keys, besides IP addresses and localhost; repeatable.
    #[arg(long = "allowed-host", value_name = "HOST")]
    #[serde(rename = "gateway.allowed_hosts")]
    allowed_hosts: Option<Vec<String>>,
    /// How long a long poll waits for data.
    #[arg(long, value_name = "MS")]
    #[serde(rename = "gateway.long_poll_timeout_ms")]
    long_poll_timeout_ms: Option<u64>,
    /// Format of log lines.
    #[arg(long, value_name = "FORMAT")]
    #[serde(rename = "gateway.log_format")]
    log_format: Option<LogFormat>,
    /// Directory for all data. Without it, everything is in memory and lost at exit.
    #[arg(long, value_name = "DIRECTORY")]
    #[serde(rename = "node.data_dir")]
    data_dir: Option<PathBuf>,
    /// Permit a start without a data directory beyond loopback.
    #[arg(long, value_name = "BOOLEAN")]
    #[serde(rename = "node.in_memory")]
    in_memory: Option<bool>,
    /// Object store for the history of streams: local (the folder `store` of the data directory, which is the default), none,
    /// file:///DIRECTORY, s3://BUCKET or s3://BUCKET/PREFIX.
    #[arg(long, value_name = "URL")]
    #[serde(rename = "node.store")]
    store: Option<String>,
    /// Accept writes again, after `ursula restore --from-data-dir` has stopped them.
    #[arg(long)]
    #[serde(skip)]
    resume_writes: bool,
    /// Threads that own groups of streams.
    #[arg(long)]
    #[serde(rename = "node.cores")]
    cores: Option<usize>,
    /// Memory of the whole process, at least 256 MiB. The default of each budget is a part of it.
    #[arg(long, value_name = "BYTES")]
    #[serde(rename = "gateway.memory_bytes")]
    memory_bytes: Option<usize>,
    /// Memory for the newest bytes of streams.
    #[arg(long, value_name = "BYTES")]
    #[serde(rename = "node.hot_bytes")]
    hot_bytes: Option<usize>,
    // So that the refusal can name the current key.
    #[arg(long, hide = true)]
    #[serde(rename = "node.ring_bytes")]
    ring_bytes: Option<usize>,
}

/// Serves until a signal comes.
pub(crate) fn run(flags: &DevFlags) -> Result<(), Failure> {
    Resources::divide_between_tiers();
    flags.config.serve(|file| settings(flags, file), |settings| serve(settings, flags))
}

fn settings(flags: &DevFlags, file: Option<&Path>) -> Result<DevConfig, ConfigError> {
    let mut settings = config::read::<DevConfig>(file, flags)?;
    settings.settle_operations();
    settings.creates_certificate = flags.tls;
    let node = &mut settings.node;
    node.choose_cores(Formation::Alone);
    if node.data_dir.is_some() {
        node.store.get_or_insert_with(|| NodeConfig::STORE_LOCAL.to_owned());
    }
    config::checked(settings)
}

async fn serve(settings: DevConfig, flags: &DevFlags) -> Result<(), Failure> {
    logs::start(LOG_FILTER, settings.gateway.log_format);
    Resources::of_process().log(&settings.warnings());

    let DevConfig { gateway: mut gateway_settings, node: mut node_settings, if_operations_in_use, .. } = settings;
    let listener = cli::listen("gateway.listen", gateway_settings.listen).await?;
    // The system chooses the port if it is 0.
    gateway_settings.listen = listener.local_addr()?;
    let gateway_operations = operations::listen(
        "gateway.operations_listen",
        &mut gateway_settings.operations_listen,
        if_operations_in_use[0],
    )
    .await?;
    let node_operations =
        operations::listen("node.operations_listen", &mut node_settings.operations_listen, if_operations_in_use[1])
            .await?;
    let stop = cli::stop_signal()?;
    let owner = store_owner(&node_settings).await;
    if let StoreOwner::Other(why) = owner {
        return Err(why.into());
    }
    let clock = Arc::new(SystemClock);
    let node = Node::start(&node_settings, Formation::Alone, clock.clone()).await?;
    if let Some(dir) = &node_settings.data_dir {
        data_dir::protect(dir, &gateway_settings)?;
    }
    if flags.resume_writes && !node.accepts_writes().await {
        node.set_writes_stopped(false).await?;
        // Until the next pack, the store says that it is final.
        offload_all(&node).await;
    }
    // After the start of the node: it refuses a directory that has files and no data.
    let certificate = match flags.tls && gateway_settings.tls_certificate.is_none() {
        true => Some(LocalCertificate::prepare(node_settings.data_dir.as_deref(), gateway_settings.listen.ip())?),
        false => None,
    };
    if let Some(LocalCertificate { certificate, key, .. }) = &certificate {
        gateway_settings.tls_certificate = Some(certificate.clone());
        gateway_settings.tls_key = Some(key.clone());
    }
    let (openness, has_console) = (openness(&gateway_settings), gateway_settings.console);
    let seed = Seed { name: "this process".to_owned(), channel: node.channel() };
    let workers = node.workers();
    // The first worker shares its thread with the first core, so with one core no op changes threads.
    let gateway = workers.enter_first(|| Gateway::start(gateway_settings, vec![seed], clock))?;
    let addresses = [listener.local_addr()?, gateway_operations.local_addr()?, node_operations.local_addr()?];
    let curl = match &certificate {
        // Scripts find the file between the quotes.
        Some(certificate) => format!("curl --cacert {}", quoted(&certificate.ca.display().to_string())),
        None => "curl".to_owned(),
    };
    let base = format!("{}://{}", if gateway.has_tls() { "https" } else { "http" }, addresses[0]);
    let console = if has_console { format!("Console: {base}/console/\n") } else { String::new() };
    let stopped = if node.accepts_writes().await { "" } else { WRITES_STOPPED };
    say(&(banner(&base, [addresses[1], addresses[2]], &curl, openness, &node_settings) + &console + stopped));
    let node_operations = tokio::spawn(ursula_storage_node::serve_operations(node.clone(), node_operations));
    let mut refusal = None;
    let shutdown = async {
        tokio::select! {
            () = stop => {}
            () = node.log_failed() => {}
            why = other_owner(&node_settings), if owner == StoreOwner::Unknown => refusal = Some(why),
        }
    };
    ursula_gateway::serve(gateway, listener, gateway_operations, workers.clone(), shutdown).await?;
    node_operations.abort();
    let stop_at_once = cli::stop_signal()?;
    tokio::select! {
        biased;
        () = node.log_failed() => {}
        () = offload_all(&node) => {}
        () = stop_at_once => {}
    }
    node.stop().await?;
    refusal.map_or(Ok(()), |why| Err(why.into()))
}

async fn store_owner(settings: &NodeConfig) -> StoreOwner {
    timeout(OWNER_TIMEOUT, StoreOwner::of(settings)).await.unwrap_or(StoreOwner::Unknown)
}

/// A server starts while its store is unavailable. This returns if the store then turns out to be that of another cluster.
async fn other_owner(settings: &NodeConfig) -> String {
    loop {
        match store_owner(settings).await {
            StoreOwner::Other(why) => return why,
            StoreOwner::ThisServer => std::future::pending().await,
            StoreOwner::Unknown => sleep(OWNER_TIMEOUT).await,
        }
    }
}

const WRITES_STOPPED: &str = "Writes are stopped for a move to a cluster; --resume-writes accepts them here again\n";

/// A failure loses nothing: the log has the changes, and the offload continues whenever the server runs.
async fn offload_all(node: &Node) {
    if !matches!(timeout(OFFLOAD_TIMEOUT, node.offload_all()).await, Ok(Ok(()))) {
        say("The object store lacks the last changes; the data directory has them\n");
    }
}

/// A line that says what a server without tokens permits.
fn openness(settings: &GatewayConfig) -> &'static str {
    match (settings.is_open(), settings.allowed_origins.iter().flatten().any(|origin| origin == "*")) {
        (false, _) => "",
        (true, false) => "Without --token-keys, every program that reaches it can read, write and delete\n",
        (true, true) => {
            "Without --token-keys, every program that reaches it and every web page can read, write and delete\n"
        }
    }
}

/// `curl` is the command that trusts the certificate.
fn banner(base: &str, [gateway, node]: [SocketAddr; 2], curl: &str, openness: &str, settings: &NodeConfig) -> String {
    let durability = match &settings.data_dir {
        Some(dir) => {
            let dir = dir.display();
            let history = match settings.store.as_deref() {
                None | Some(NodeConfig::STORE_NONE) => String::new(),
                Some(NodeConfig::STORE_LOCAL) => format!("; history is offloaded to {dir}/store"),
                Some(store) => format!("; history is offloaded to {store}"),
            };
            format!("Acknowledged writes are on disk in {dir}{history}")
        }
        None => "All data is in memory and lost at exit (--data-dir DIRECTORY keeps it)".to_owned(),
    };
    let stream = shell_word(&format!("{base}/v1/stream/hello"));
    let live = shell_word(&format!("{base}/v1/stream/hello?offset=-1&live=sse"));
    format!(
        "\
Ursula serves streams on {base}
{durability}
{openness}
Try it:
  {curl} -i -X PUT {stream} -H 'Content-Type: text/plain'
  {curl} -i -X POST {stream} -H 'Content-Type: text/plain' -d 'first event'
  {curl} -i {stream}
and in a second terminal, to follow it live:
  {curl} -N {live}

Metrics: http://{gateway}/metrics (gateway), http://{node}/metrics (storage node)
"
    )
}

#[expect(clippy::print_stdout, reason = "this is for the person at the terminal")]
fn say(text: &str) {
    print!("{text}");
    // A closed pipe must not stop the server.
    let _ = std::io::Write::flush(&mut std::io::stdout());
}

#[cfg(test)]
mod tests;
