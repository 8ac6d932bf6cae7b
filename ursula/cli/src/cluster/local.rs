//! `ursula cluster local`: runs storage nodes and gateways as processes on this machine, to try out a cluster and its failures.

mod stop;

use std::io;
use std::net::{Ipv4Addr, SocketAddr, SocketAddrV4};
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitStatus};
use std::time::Duration;

use tokio::net::{TcpListener, TcpStream};
use tokio::signal::unix::{SignalKind, signal};
use tokio::time::{Instant, sleep};
use ursula_common::cli::{self, Failure};
use ursula_common::data_dir::IDENTITY_FILE;

use crate::advice::{Advice, shell_flag, shell_path, shell_word};

const DEFAULT_LISTEN: SocketAddr = SocketAddr::V4(SocketAddrV4::new(Ipv4Addr::LOCALHOST, 4437));
const NODES_MAX: u16 = 9;
/// Has the value of `--listen`, once the cluster has started.
const ADDRESS_FILE: &str = "address";
const STORE_VARIABLE: &str = "URSULA_NODE_STORE";

/// Flags of `ursula cluster local`.
#[derive(Debug, clap::Args)]
pub(crate) struct LocalFlags {
    /// Directory for the data of the nodes, their object store and the logs of all processes. A cluster that it has is continued.
    #[arg(long, value_name = "DIRECTORY", default_value = "ursula-cluster")]
    dir: PathBuf,
    /// Number of storage nodes.
    #[arg(long, default_value_t = 3, value_parser = clap::value_parser!(u16).range(1..=i64::from(NODES_MAX)))]
    nodes: u16,
    /// Number of gateways.
    #[arg(long, default_value_t = 2, value_parser = clap::value_parser!(u16).range(1..=9))]
    gateways: u16,
    /// Address of the first gateway for clients. Other gateways and the nodes use ports above it.
    #[arg(long, value_name = "ADDRESS", default_value_t = DEFAULT_LISTEN, value_parser = ursula_common::config::socket_address)]
    listen: SocketAddr,
    /// Beyond loopback, permit other machines to do everything without an access token.
    #[arg(long)]
    without_tokens: bool,
    /// Beyond loopback, permit plain connections to the gateways and the nodes.
    #[arg(long)]
    without_tls: bool,
    /// Permit two nodes, which keep a single replica of each stream.
    #[arg(long)]
    without_replication: bool,
}

/// A process of the cluster.
struct Member {
    name: String,
    arguments: Vec<String>,
    child: Child,
}

/// Timeout until a process listens, and the interval of checks.
const START_TIMEOUT: Duration = Duration::from_secs(30);
const START_PAUSE: Duration = Duration::from_millis(20);

/// Offsets from the first port: gateways and their operations addresses, storage nodes and theirs.
const GATEWAYS: u16 = 0;
const OPERATIONS: u16 = 10;
const NODES: u16 = 20;
const NODE_OPERATIONS: u16 = 30;

/// Runs until a signal comes, then stops all processes.
pub(crate) async fn run(flags: &LocalFlags) -> Result<(), Failure> {
    let stop = cli::stop_signal()?;
    let mut ended = signal(SignalKind::child())?;
    check_same_address(flags)?;
    check_settings(flags)?;
    check_ports(flags).await?;

    std::fs::create_dir_all(&flags.dir)?;
    let store = prepare_store(flags)?;

    let mut members = Vec::new();
    let mut has_started = false;
    let serving = async {
        start(flags, store.as_deref(), &mut members).await?;
        std::fs::write(flags.dir.join(ADDRESS_FILE), flags.listen.to_string())?;
        has_started = true;
        say(&banner(flags, store.as_deref(), &members));

        loop {
            ended.recv().await;
            report_exits(&flags.dir, &mut members);
        }
    };

    // Ctrl-C also reaches `cluster init`. Its end is then no failure.
    let outcome = tokio::select! {
        biased;
        () = stop => Ok(()),
        failed = serving => failed,
    };

    let has_store = store.is_some() || std::env::var(STORE_VARIABLE).is_ok_and(|store| store != "none");
    stop::stop(flags, members, has_started && has_store).await;
    outcome
}

/// Fails if the processes would refuse their settings, before anything starts.
fn check_settings(flags: &LocalFlags) -> Result<(), Failure> {
    if flags.nodes == 2 && !flags.without_replication {
        return Err("two nodes keep a single replica of each stream: use --nodes 3, or accept that with \
                    --without-replication"
            .into());
    }

    for arguments in [gateway_arguments(flags, 1), node_arguments(flags, None, 1)] {
        // Ctrl-C must not look like a refusal.
        let checked =
            Command::new(std::env::current_exe()?).args(arguments).arg("--check").process_group(0).output()?;
        if !checked.status.success() {
            return Err(String::from_utf8_lossy(&checked.stderr).trim().trim_start_matches("error: ").into());
        }
    }
    Ok(())
}

/// Fails if the directory has a cluster with other addresses. Its nodes would keep calling each other there.
fn check_same_address(flags: &LocalFlags) -> Result<(), Failure> {
    let Ok(recorded) = std::fs::read_to_string(flags.dir.join(ADDRESS_FILE)) else { return Ok(()) };
    let Ok(earlier) = recorded.trim().parse::<SocketAddr>() else { return Ok(()) };

    let has_peers = flags.dir.join("node-2").exists();
    if earlier == flags.listen || !has_peers {
        return Ok(());
    }

    let (dir, flag) = (flags.dir.display(), shell_flag("--listen", earlier));
    Err(format!("the cluster in {dir} has the address {earlier}: continue it with {flag}, or choose another --dir")
        .into())
}

/// The directory that is the object store of the nodes, if they get one. A cluster that was created without it stays so.
fn prepare_store(flags: &LocalFlags) -> io::Result<Option<PathBuf>> {
    // A store in the environment of the nodes takes precedence, and only nodes on a loopback address share a directory.
    if std::env::var_os(STORE_VARIABLE).is_some() || !flags.listen.ip().is_loopback() {
        return Ok(None);
    }

    let store = std::path::absolute(flags.dir.join("store"))?;
    let is_new_cluster = !(1..=NODES_MAX).any(|id| flags.dir.join(format!("node-{id}")).exists());
    if is_new_cluster {
        std::fs::create_dir_all(&store)?;
    }
    Ok(store.is_dir().then_some(store))
}

async fn start(flags: &LocalFlags, store: Option<&Path>, members: &mut Vec<Member>) -> Result<(), Failure> {
    for id in 1..=flags.nodes {
        members.push(spawn(&flags.dir, format!("node-{id}"), node_arguments(flags, store, id))?);
    }
    for id in 1..=flags.nodes {
        until_it_listens(flags, members, address(flags, NODES, id)).await?;
    }
    let nodes: Vec<String> = (1..=flags.nodes).map(|id| format!("{id}={}", address(flags, NODES, id))).collect();
    let nodes = nodes.iter().flat_map(|node| ["--node", node.as_str()]);
    let mut init = tokio::process::Command::new(std::env::current_exe()?);
    // The certificate of another cluster may be in the environment.
    let init = init.args(["cluster", "init"]).args(nodes).env("URSULA_CLUSTER_TLS", "off");
    let init = init.args(switch("--without-replication", flags.without_replication));
    let init = init.kill_on_drop(true).status().await?;
    if !init.success() {
        return Err("the cluster could not be created; see above, and the logs of the nodes".into());
    }
    for id in 1..=flags.gateways {
        members.push(spawn(&flags.dir, format!("gateway-{id}"), gateway_arguments(flags, id))?);
    }
    for id in 1..=flags.gateways {
        until_it_listens(flags, members, address(flags, GATEWAYS, id)).await?;
    }
    Ok(())
}

/// Fails if another process uses one of the ports, before anything starts.
async fn check_ports(flags: &LocalFlags) -> Result<(), Failure> {
    let of = |count: u16, offsets: [u16; 2]| {
        offsets.into_iter().flat_map(move |offset| (1..=count).map(move |id| (offset, id)))
    };
    for (offset, id) in of(flags.gateways, [GATEWAYS, OPERATIONS]).chain(of(flags.nodes, [NODES, NODE_OPERATIONS])) {
        let address = address(flags, offset, id);
        let hint = "stop the process that uses this port, or choose other ports with --listen for a new cluster";
        TcpListener::bind(address).await.map_err(|error| format!("cannot listen on {address}: {error}; {hint}"))?;
    }
    Ok(())
}

/// Waits until an address accepts connections. Fails if a process exits.
async fn until_it_listens(flags: &LocalFlags, members: &mut [Member], address: SocketAddr) -> Result<(), Failure> {
    let late = Instant::now() + START_TIMEOUT;
    while TcpStream::connect(address).await.is_err() {
        for Member { name, child, .. } in members.iter_mut() {
            if let Some(status) = child.try_wait()? {
                let log = log_path(&flags.dir, name);
                return Err(format!("{name} has exited ({status}); {} has the reason", log.display()).into());
            }
        }
        if Instant::now() > late {
            return Err(format!("nothing listens on {address}; see the logs in {}", flags.dir.display()).into());
        }
        sleep(START_PAUSE).await;
    }
    Ok(())
}

/// The address of process `id` of a kind whose ports begin `offset` after the first port.
fn address(flags: &LocalFlags, offset: u16, id: u16) -> SocketAddr {
    let port = flags.listen.port().saturating_add(offset + id - 1);
    SocketAddr::new(flags.listen.ip(), port)
}

/// The addresses that the nodes can have without `--listen`.
pub(super) fn default_node_addresses() -> impl Iterator<Item = SocketAddr> {
    (0..NODES_MAX).map(|index| SocketAddr::new(DEFAULT_LISTEN.ip(), DEFAULT_LISTEN.port() + NODES + index))
}

fn node_arguments(flags: &LocalFlags, store: Option<&Path>, id: u16) -> Vec<String> {
    let data = flags.dir.join(format!("node-{id}"));
    let operations = address(flags, NODE_OPERATIONS, id).to_string();
    let number = id.to_string();
    let listen = address(flags, NODES, id).to_string();
    // A stop during the first start can leave a directory that has no number of groups yet.
    let is_new = !data.join(IDENTITY_FILE).exists();
    // A number of groups in the environment of the nodes takes precedence.
    let groups_are_ours = is_new && std::env::var_os("URSULA_NODE_GROUPS").is_none();
    let data = data.display().to_string();
    let mut pairs =
        vec![("--node-id", number), ("--data-dir", data), ("--listen", listen), ("--operations-listen", operations)];
    if groups_are_ours {
        pairs.push(("--groups", groups(flags.nodes).to_string()));
    }
    if let Some(store) = store {
        pairs.push(("--store", format!("file://{}", store.display())));
    }

    let mut arguments = arguments("storage-node", &pairs);
    arguments.extend(switch("--without-tls", flags.without_tls));
    arguments
}

/// Groups of a new cluster. All nodes share the processors of this machine, and more groups than processors per node make each
/// append more expensive.
fn groups(nodes: u16) -> usize {
    std::thread::available_parallelism().map_or(1, |processors| processors.get() / usize::from(nodes)).max(1)
}

fn gateway_arguments(flags: &LocalFlags, id: u16) -> Vec<String> {
    let operations = address(flags, OPERATIONS, id).to_string();
    let mut pairs = vec![("--listen", address(flags, GATEWAYS, id).to_string()), ("--operations-listen", operations)];
    pairs.extend((1..=flags.nodes).map(|id| ("--node", address(flags, NODES, id).to_string())));

    let mut arguments = arguments("gateway", &pairs);
    arguments.extend(switch("--without-tokens", flags.without_tokens));
    arguments.extend(switch("--without-tls", flags.without_tls));
    arguments
}

fn switch(flag: &str, is_set: bool) -> Option<String> {
    is_set.then(|| flag.to_owned())
}

fn arguments(command: &str, pairs: &[(&str, String)]) -> Vec<String> {
    let pairs = pairs.iter().flat_map(|(flag, value)| [(*flag).to_owned(), value.clone()]);
    std::iter::once(command.to_owned()).chain(pairs).collect()
}

fn log_path(dir: &Path, name: &str) -> PathBuf {
    dir.join(format!("{name}.log"))
}

fn spawn(dir: &Path, name: String, arguments: Vec<String>) -> io::Result<Member> {
    let log = std::fs::OpenOptions::new().create(true).append(true).open(log_path(dir, &name))?;
    // The child exits with this process, even if this process is killed.
    let parent = std::process::id().to_string();
    let mut command = Command::new(std::env::current_exe()?);
    // Ctrl-C must not reach the nodes, which have yet to offload.
    command.process_group(0);
    let child = command.args(["--end-with", &parent]).args(&arguments).stderr(log).spawn()?;
    Ok(Member { name, arguments, child })
}

fn banner(flags: &LocalFlags, store: Option<&Path>, members: &[Member]) -> String {
    let history = match store {
        Some(store) => format!("History is offloaded to {}\n", store.display()),
        None => String::new(),
    };
    let gateways: Vec<String> =
        (1..=flags.gateways).map(|id| format!("http://{}", address(flags, GATEWAYS, id))).collect();
    let processes: Vec<String> =
        members.iter().map(|member| format!("  {:<10} process {}", member.name, member.child.id())).collect();
    format!(
        "\nUrsula serves streams on {}\n{}\nData and logs: {}\n{history}Status: {}\n\
         Kill any process: the cluster continues. Ctrl-C stops all.\n",
        gateways.join(" and "),
        processes.join("\n"),
        flags.dir.display(),
        Advice::new("cluster status").flag("--address", address(flags, NODES, 1)),
    )
}

/// Prints which processes have exited since the last call, and how to start them again.
fn report_exits(dir: &Path, members: &mut Vec<Member>) {
    let exit_status = |member: &mut Member| member.child.try_wait().ok().flatten();
    let mut running = Vec::new();
    for mut member in std::mem::take(members) {
        match exit_status(&mut member) {
            Some(status) => say(&exit_message(dir, &member, status)),
            None => running.push(member),
        }
    }
    *members = running;
}

fn exit_message(dir: &Path, Member { name, arguments, .. }: &Member, status: ExitStatus) -> String {
    let words: Vec<String> = arguments.iter().map(|argument| shell_word(argument)).collect();
    let log = shell_path(&log_path(dir, name));

    format!("{name} has exited ({status}); start it again with:\n  ursula {} 2>>{log}\n", words.join(" "))
}

#[expect(clippy::print_stdout, reason = "this is for the person at the terminal")]
fn say(text: &str) {
    print!("{text}");
    drop(io::Write::flush(&mut io::stdout()));
}
