//! A cluster of real processes on loopback, and faults for it: storage nodes and gateways, a proxy in front of each
//! node, disks that fail and clocks that jump.
//!
//! Nodes and gateways know a node only by the address of its proxy. The proxy identifies the process behind each
//! connection, so every pair of processes has its own link, and no program needs a setting for tests. Processes end
//! with the thread that started the cluster.

mod faults;
mod status;
mod tls;

use std::collections::BTreeMap;
use std::fmt;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, PoisonError};

use tempfile::TempDir;

pub use status::Leaders;

use crate::process::{run_file, tied_program};
use crate::server::{DEV_GROUPS, word_after};
use crate::{Disk, Http, Link, Process, Proxy, WallClock, eventually, owner, program};

/// A process of a cluster. Numbers start at 1.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Member {
    /// A storage node, by its id.
    Node(u32),
    /// A gateway.
    Gateway(u32),
}

impl fmt::Display for Member {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Member::Node(id) => write!(f, "node {id}"),
            Member::Gateway(id) => write!(f, "gateway {id}"),
        }
    }
}

/// The layout of a cluster.
#[derive(Debug, Clone)]
pub struct Options {
    /// Storage nodes. With 0, a single `ursula dev` process is gateway and storage node, and counts as a gateway.
    pub nodes: u32,
    /// How many of the nodes, the last ones, are not in the cluster yet.
    pub unclaimed: u32,
    /// Gateways.
    pub gateways: u32,
    /// Whether nodes have data directories, and form a cluster with `ursula cluster init`. Otherwise
    /// everything is in memory, on at most one node.
    pub durable: bool,
    /// Gives the last node a disk of this size, which can fill up and fail.
    pub disk_bytes: Option<u64>,
    /// Gives each node such a disk.
    pub disk_for_each: bool,
    /// The zone of each node that has one.
    pub zones: BTreeMap<u32, String>,
    /// Additional flags of each node.
    pub node_flags: Vec<String>,
    /// Additional environment variables of each node.
    pub node_env: Vec<(String, String)>,
    /// Additional flags of each gateway.
    pub gateway_flags: Vec<String>,
    /// Settings of each gateway, as lines of TOML.
    pub gateway_settings: String,
    /// The folder with the programs of an earlier release. Each member runs these until [`Cluster::set_release`].
    pub earlier: Option<PathBuf>,
}

/// The programs that a member runs.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Release {
    /// Those of [`Options::earlier`], if it is set.
    Earlier,
    /// Those of this workspace.
    Current,
}

impl Default for Options {
    fn default() -> Self {
        Options {
            nodes: 3,
            unclaimed: 0,
            gateways: 2,
            durable: true,
            disk_bytes: None,
            disk_for_each: false,
            zones: BTreeMap::new(),
            node_flags: Vec::new(),
            node_env: Vec::new(),
            gateway_flags: Vec::new(),
            gateway_settings: String::new(),
            earlier: None,
        }
    }
}

/// Maps processes to members, and connections to links.
#[derive(Debug, Default)]
struct Fabric {
    processes: Mutex<BTreeMap<u32, Member>>,
    /// From a member to a node.
    links: BTreeMap<(Member, u32), Arc<Link>>,
    /// For all other processes, such as the operator's commands.
    others: Arc<Link>,
}

impl Fabric {
    fn new(members: &[Member], nodes: u32) -> Fabric {
        let pairs = members.iter().flat_map(|from| (1..=nodes).map(|to| (*from, to)));
        let pairs = pairs.filter(|(from, to)| *from != Member::Node(*to));
        Fabric { links: pairs.map(|pair| (pair, Arc::default())).collect(), ..Fabric::default() }
    }

    /// The link of a new connection to the proxy of `node`.
    fn identify(&self, stream: &std::net::TcpStream, node: u32) -> Arc<Link> {
        let pids: Vec<u32> = self.processes().keys().copied().collect();
        let from = owner(stream, &pids).and_then(|pid| self.processes().get(&pid).copied());
        let link = from.and_then(|from| self.links.get(&(from, node)));
        link.unwrap_or(&self.others).clone()
    }

    fn processes(&self) -> std::sync::MutexGuard<'_, BTreeMap<u32, Member>> {
        self.processes.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// A member, running or not.
struct Seat {
    /// The process before the current one. Kept so that a failed test prints its log, too.
    ended: Option<Process>,
    process: Option<Process>,
    release: Release,
    clock: WallClock,
    /// The current address for clients, or for gateways and nodes.
    address: Option<SocketAddr>,
    /// The current address of its metrics.
    metrics_url: Option<String>,
}

/// A running cluster.
pub struct Cluster {
    // Fields are dropped in order: first the processes, then what they use.
    seats: BTreeMap<Member, Seat>,
    proxies: BTreeMap<u32, Proxy>,
    fabric: Arc<Fabric>,
    /// Disks of nodes, by their ids.
    disks: BTreeMap<u32, Disk>,
    /// Set once a member uses TLS with the others.
    tls: Option<tls::ClusterTls>,
    options: Options,
    folder: TempDir,
}

/// Attempts to form the cluster.
const FORM_TRIES: usize = 4;

/// Differs from the address that proxies and clients connect from: their ephemeral ports could take the port of a
/// process that restarts.
const LISTEN: &str = "127.0.0.2:0";

impl Cluster {
    /// Starts all processes. Returns when each gateway is ready.
    ///
    /// # Panics
    /// If a process does not start, or disks cannot be mounted.
    pub fn start(options: Options) -> Cluster {
        assert!(options.durable || options.nodes <= 1, "in memory there is one node");
        assert!(options.nodes > 0 || options.gateways == 1, "there is one process, or there are nodes");
        let nodes = (1..=options.nodes).map(Member::Node);
        let members: Vec<Member> = nodes.chain((1..=options.gateways).map(Member::Gateway)).collect();
        let folder = tempfile::tempdir().expect("a folder");
        let fabric = Arc::new(Fabric::new(&members, options.nodes));
        let proxy = |node| {
            let fabric = fabric.clone();
            (node, Proxy::start(move |stream| Some(fabric.identify(stream, node))))
        };
        let proxies = (1..=options.nodes).map(proxy).collect();
        let seat = |member: &Member| {
            let clock = WallClock::prepare(folder.path(), &member.to_string().replace(' ', "-"));
            (
                *member,
                Seat { ended: None, process: None, release: Release::Earlier, clock, address: None, metrics_url: None },
            )
        };
        let seats = members.iter().map(seat).collect();
        let first = if options.disk_for_each { options.nodes.min(1) } else { options.nodes };
        let with_disk = first..=options.nodes;
        let disk = |bytes| Disk::mount(bytes).expect("a disk can be mounted");
        let disks =
            options.disk_bytes.iter().flat_map(|bytes| with_disk.clone().map(move |id| (id, disk(*bytes)))).collect();
        let mut cluster = Cluster { seats, proxies, fabric, disks, tls: None, options, folder };
        let (nodes, gateways): (Vec<Member>, Vec<Member>) =
            members.into_iter().partition(|member| matches!(member, Member::Node(_)));
        cluster.start_members(&nodes);
        if cluster.options.nodes > 0 && cluster.options.durable {
            cluster.form();
        }
        cluster.start_members(&gateways);
        cluster.wait_until_ready();
        cluster
    }

    /// Forms the cluster.
    fn form(&self) {
        let nodes = 1..=self.options.nodes - self.options.unclaimed;
        let nodes = nodes.map(|id| format!("{id}={}", self.node_address(id)));
        let mut args: Vec<String> = ["cluster", "init"].map(str::to_owned).into();
        args.extend(nodes.flat_map(|node| ["--node".to_owned(), node]));
        if self.options.nodes - self.options.unclaimed == 2 {
            args.push("--without-replication".to_owned());
        }
        // A node of a busy machine may not answer in time. The command can be repeated.
        let mut texts = Vec::new();
        for _ in 0..FORM_TRIES {
            let output = run_file(&self.program("ursula", Release::Earlier), &args, &[]);
            if output.status.success() {
                return;
            }
            texts.push(String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned());
        }
        panic!("ursula {}: {}", args.join(" "), texts.join("\n"));
    }

    /// Starts a stopped process with its existing data.
    ///
    /// # Panics
    /// If the process is not ready in time.
    pub fn start_member(&mut self, member: Member) {
        self.start_members(&[member]);
    }

    /// Starts several processes at once, because each may need the others to become ready.
    ///
    /// # Panics
    /// If a process is not ready in time.
    pub fn start_members(&mut self, members: &[Member]) {
        for member in members {
            let name = match member {
                Member::Node(_) => "ursula-storage-node",
                Member::Gateway(_) if self.is_single() => "ursula",
                Member::Gateway(_) => "ursula-gateway",
            };
            let seat = self.seat(*member);
            let mut command = tied_program(&self.program(name, seat.release));
            assert!(seat.process.is_none(), "{member} runs already");
            command.args(self.args(*member)).envs(seat.clock.variables());
            match member {
                Member::Node(_) => command.envs(self.options.node_env.iter().cloned()),
                Member::Gateway(_) => command.envs([DEV_GROUPS]),
            };
            let process = Process::spawn(&member.to_string(), command);
            self.fabric.processes().insert(process.id(), *member);
            self.seat_mut(*member).process = Some(process);
        }
        for member in members {
            self.find(*member);
        }
    }

    fn program(&self, name: &str, release: Release) -> PathBuf {
        match (&self.options.earlier, release) {
            (Some(folder), Release::Earlier) => folder.join(name),
            (None, Release::Earlier) | (_, Release::Current) => program(name),
        }
    }

    /// Reads the addresses of a process from its output.
    fn find(&mut self, member: Member) {
        let process = self.process(member).expect("it was started");
        let (address, metrics_url) = if self.is_single() {
            let address = word_after(&process.line_with("serves streams on "), "serves streams on http://");
            (address, word_after(&process.line_with("Metrics: "), "Metrics: "))
        } else {
            let serving = process.line_with("listen=");
            let metrics_url = format!("http://{}/metrics", word_after(&serving, "operations="));
            (word_after(&serving, " listen="), metrics_url)
        };
        let address: SocketAddr = address.parse().expect("an address");
        let seat = self.seat_mut(member);
        (seat.address, seat.metrics_url) = (Some(address), Some(metrics_url));
        if let Member::Node(id) = member {
            self.proxies[&id].lead_to(&[address]);
        }
    }

    fn args(&self, member: Member) -> Vec<String> {
        let mut args = vec!["--listen", LISTEN, "--operations-listen", LISTEN].into_iter().map(str::to_owned).collect();
        let mut add = |flag: &str, value: String| Vec::extend(&mut args, [flag.to_owned(), value]);
        match member {
            Member::Node(id) => {
                add("--node-id", id.to_string());
                if self.options.durable {
                    add("--data-dir", self.data_folder(id).display().to_string());
                } else {
                    add("--in-memory", true.to_string());
                }
                if let Some(zone) = self.options.zones.get(&id) {
                    add("--zone", zone.clone());
                }
                args.extend(self.options.node_flags.clone());
            }
            Member::Gateway(_) if self.is_single() => {
                args.insert(0, "dev".to_owned());
                args.extend(["--node-operations-listen", LISTEN].map(str::to_owned));
                if self.options.durable {
                    args.extend(["--data-dir".to_owned(), self.data_folder(0).display().to_string()]);
                }
                args.extend(self.options.gateway_flags.clone());
            }
            Member::Gateway(_) => {
                for id in 1..=self.options.nodes {
                    add("--node", self.node_address(id));
                }
                args.extend(self.options.gateway_flags.clone());
            }
        }
        if matches!(member, Member::Gateway(_)) && !self.options.gateway_settings.is_empty() {
            // A shared file would be empty for a moment, while another gateway that is starting reads it.
            let file = self.folder.path().join(format!("{}.toml", member.to_string().replace(' ', "-")));
            let table = if self.is_single() { "[gateway]\n" } else { "" };
            std::fs::write(&file, format!("{table}{}", self.options.gateway_settings))
                .expect("a file for the settings");
            args.extend(["--config".to_owned(), file.display().to_string()]);
        }
        args.extend(self.tls_flags(member));
        args
    }

    /// The address of a node for all other processes: that of its proxy.
    pub fn node_address(&self, id: u32) -> String {
        self.proxies[&id].address().to_string()
    }

    /// The data directory of a node. A single process has number 0.
    pub fn data_folder(&self, id: u32) -> PathBuf {
        let folder: &Path = self.disks.get(&id).map_or(self.folder.path(), Disk::path);
        folder.join(format!("node-{id}"))
    }

    /// The address of each gateway for clients, as `host:port`; `None` if the gateway does not run.
    pub fn gateways(&self) -> Vec<Option<String>> {
        let gateways = self.seats.iter().filter(|(member, _)| matches!(member, Member::Gateway(_)));
        gateways.map(|(_, seat)| seat.address.map(|address| address.to_string())).collect()
    }

    /// All members.
    pub fn members(&self) -> Vec<Member> {
        self.seats.keys().copied().collect()
    }

    /// The process of a member, if that runs.
    pub fn process(&self, member: Member) -> Option<&Process> {
        self.seat(member).process.as_ref()
    }

    /// The URL of the metrics of a member, if that runs.
    pub fn metrics_url(&self, member: Member) -> Option<&str> {
        self.seat(member).metrics_url.as_deref()
    }

    /// Whether the cluster is a single process.
    fn is_single(&self) -> bool {
        self.options.nodes == 0
    }

    /// The options that the cluster was started with.
    pub fn options(&self) -> &Options {
        &self.options
    }

    /// Waits until each running gateway is ready.
    ///
    /// # Panics
    /// If a gateway does not become ready in time.
    pub fn wait_until_ready(&self) {
        // The operations address has no TLS, and tells the same.
        let gateways = self.members().into_iter().filter(|member| matches!(member, Member::Gateway(_)));
        for url in gateways.filter_map(|gateway| self.metrics_url(gateway)) {
            eventually(&format!("the gateway with {url} to be ready"), || {
                let response = Http::connect(url).request("GET", "/ready", &[], "");
                (response.status == 200).then_some(())
            });
        }
    }

    fn seat(&self, member: Member) -> &Seat {
        self.seats.get(&member).unwrap_or_else(|| panic!("there is no {member}"))
    }

    fn seat_mut(&mut self, member: Member) -> &mut Seat {
        self.seats.get_mut(&member).unwrap_or_else(|| panic!("there is no {member}"))
    }
}

#[cfg(test)]
mod tests;
