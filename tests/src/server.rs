//! A ready server: a single process, or a storage node and a gateway.

use std::path::Path;

use tempfile::TempDir;

use crate::{Http, Metrics, Process, Response, TlsClient, eventually, run};

/// A running server. Its processes are killed when it is dropped.
#[derive(Debug)]
pub struct Server {
    /// Its URL for clients, as `http://host:port` or `https://host:port`.
    pub base_url: String,
    /// Connects to a server with TLS.
    pub tls: Option<TlsClient>,
    /// Metrics of the gateway.
    pub gateway_metrics_url: String,
    /// Metrics of the storage node.
    pub node_metrics_url: String,
    /// The address of the storage node for gateways, as `host:port`; only with two processes.
    pub node_address: Option<String>,
    gateway: Process,
    node: Option<Process>,
    /// Removed after the processes have ended.
    data: Option<TempDir>,
}

/// Ops across groups are the harder case. By default a single process has one group on machines with few processors.
const GROUPS: &str = "8";
pub(crate) const DEV_GROUPS: (&str, &str) = ("URSULA_DEV_NODE", "{groups=8}");

/// Short in tests: no test may depend on the duration of a long poll.
const LONG_POLL_TIMEOUT_MS: &str = "1000";

/// Differs from the address that clients connect from: their ephemeral ports could take the port of a node that
/// restarts.
const NODE_LISTEN: &str = "127.0.0.2:0";

impl Server {
    /// A single process: gateway and storage node.
    pub fn dev() -> Server {
        Server::dev_with(&[])
    }

    /// A single process with additional flags of `ursula dev`.
    pub fn dev_with(flags: &[&str]) -> Server {
        Server::start_dev(flags).wait_until_ready()
    }

    /// The same with a data directory. Only there, streams begin at offset 0 until one is deleted.
    ///
    /// # Panics
    /// If the directory cannot be created.
    pub fn dev_on_disk(flags: &[&str]) -> Server {
        let data = TempDir::new().expect("a folder");
        let server = Server::dev_with(&[&["--store", "none", "--data-dir", text(&data)], flags].concat());
        Server { data: Some(data), ..server }
    }

    /// A single process with these settings in TOML.
    ///
    /// # Panics
    /// If their file cannot be written.
    pub fn dev_with_settings(settings: &str) -> Server {
        let file = tempfile::NamedTempFile::new().expect("a file");
        std::fs::write(&file, settings).expect("settings");
        Server::dev_with(&["--config", file.path().to_str().expect("text")])
    }

    /// Like [`Server::dev_with`], without waiting until it is ready.
    pub fn start_dev(flags: &[&str]) -> Server {
        Server::spawn_dev(flags, DEV_GROUPS)
    }

    /// Like [`Server::dev_with`], with all streams in one group.
    pub fn dev_with_one_group(flags: &[&str]) -> Server {
        Server::spawn_dev(flags, (DEV_GROUPS.0, "{groups=1}")).wait_until_ready()
    }

    fn spawn_dev(flags: &[&str], groups: (&str, &str)) -> Server {
        let listen = ["--listen", "--operations-listen", "--node-operations-listen"];
        let mut args = vec!["dev"];
        args.extend(listen.into_iter().flat_map(|flag| [flag, "127.0.0.1:0"]));
        args.extend(unless_given(flags, "--long-poll-timeout-ms", LONG_POLL_TIMEOUT_MS));
        args.extend(flags);
        let process = Process::start("ursula", &args, &[groups]);
        let base_url = word_after(&process.line_with("serves streams on "), "serves streams on ");
        let metrics = process.line_with("Metrics: ");
        // The program prints the file that clients need.
        let output = process.output();
        let ca = output.split_once("--cacert '").and_then(|(_, rest)| rest.split('\'').next());
        Server {
            base_url,
            tls: ca.map(|ca| TlsClient::trusting(Path::new(ca))),
            gateway_metrics_url: word_after(&metrics, "Metrics: "),
            node_metrics_url: word_after(&metrics, "(gateway), "),
            node_address: None,
            gateway: process,
            node: None,
            data: None,
        }
    }

    /// A storage node and a gateway as two processes.
    pub fn tiers() -> Server {
        Server::tiers_with(&[], &[])
    }

    /// The same with additional flags of each.
    pub fn tiers_with(gateway_flags: &[&str], node_flags: &[&str]) -> Server {
        Server::with_gateway(start_node(NODE_LISTEN, node_flags), gateway_flags)
    }

    /// Two processes with a data directory, for the offsets of [`Server::dev_on_disk`].
    ///
    /// # Panics
    /// If the directory or the cluster cannot be created.
    pub fn tiers_on_disk(gateway_flags: &[&str]) -> Server {
        let data = TempDir::new().expect("a folder");
        let node = start_node(NODE_LISTEN, &["--disk-reserve-bytes", "0", "--data-dir", text(&data)]);
        let formed = run("ursula", &["cluster", "init", "--node", &format!("1={}", node.1)], &[]);
        assert!(formed.status.success(), "{}", String::from_utf8_lossy(&formed.stderr));
        Server { data: Some(data), ..Server::with_gateway(node, gateway_flags) }
    }

    fn with_gateway((node, address, node_metrics_url): (Process, String, String), gateway_flags: &[&str]) -> Server {
        let (gateway, [base_url, gateway_metrics_url]) = start_gateway(&address, gateway_flags);
        let (node, node_address) = (Some(node), Some(address));
        let server = Server {
            base_url,
            tls: None,
            gateway_metrics_url,
            node_metrics_url,
            node_address,
            gateway,
            node,
            data: None,
        };
        server.wait_until_ready()
    }

    /// Kills the storage node if it runs, and starts another one at its address with these flags. Returns when that
    /// one serves.
    ///
    /// # Panics
    /// If this server is a single process.
    pub fn restart_node(&mut self, flags: &[&str]) {
        let address = self.node_address.clone().expect("a storage node of its own");
        self.node().kill();
        let (node, _, node_metrics_url) = start_node(&address, flags);
        self.node_metrics_url = node_metrics_url;
        self.node = Some(node);
    }

    /// The same for [`Server::tiers_on_disk`], whose node keeps its data.
    ///
    /// # Panics
    /// If this server has no such node.
    pub fn restart_node_on_disk(&mut self) {
        let data = text(self.data.as_ref().expect("a data directory")).to_owned();
        self.restart_node(&["--disk-reserve-bytes", "0", "--data-dir", &data]);
    }

    /// Starts another gateway of the same storage node. The storage node still belongs to this server.
    ///
    /// # Panics
    /// If this server is a single process.
    pub fn another_gateway(&self) -> Server {
        self.another_gateway_with(&[])
    }

    /// The same with additional flags.
    ///
    /// # Panics
    /// If this server is a single process.
    pub fn another_gateway_with(&self, flags: &[&str]) -> Server {
        let node = self.node_address.clone().expect("a storage node of its own");
        let (gateway, [base_url, gateway_metrics_url]) = start_gateway(&node, flags);
        let node_metrics_url = self.node_metrics_url.clone();
        let (tls, node_address) = (self.tls.clone(), Some(node));
        let server = Server {
            base_url,
            tls,
            gateway_metrics_url,
            node_metrics_url,
            node_address,
            gateway,
            node: None,
            data: None,
        };
        server.wait_until_ready()
    }

    /// The gateway.
    pub fn gateway(&self) -> &Process {
        &self.gateway
    }

    /// The storage node.
    ///
    /// # Panics
    /// If this server is a single process.
    pub fn node(&self) -> &Process {
        self.node.as_ref().expect("a storage node of its own")
    }

    /// Opens a connection to the port for clients.
    ///
    /// # Panics
    /// If the server refuses it.
    pub fn connect(&self) -> Http {
        let http = Http::connect(&self.base_url);
        match &self.tls {
            None => http,
            Some(client) => http.encrypt(client).expect("a handshake"),
        }
    }

    /// Sends a request on a new connection.
    pub fn request(&self, method: &str, path: &str, headers: &[(&str, &str)], body: impl AsRef<[u8]>) -> Response {
        self.connect().request(method, path, headers, body)
    }

    /// The current metrics of the gateway.
    pub fn gateway_metrics(&self) -> Metrics {
        Metrics::fetch(&self.gateway_metrics_url)
    }

    /// The current metrics of the storage node.
    pub fn node_metrics(&self) -> Metrics {
        Metrics::fetch(&self.node_metrics_url)
    }

    fn wait_until_ready(self) -> Server {
        eventually("the server to be ready", || {
            let ready = Http::connect(&self.gateway_metrics_url).request("GET", "/ready", &[], "");
            (ready.status == 200).then_some(())
        });
        self
    }
}

fn text(folder: &TempDir) -> &str {
    folder.path().to_str().expect("a path of text")
}

fn start_node(listen: &str, flags: &[&str]) -> (Process, String, String) {
    let mut args = vec!["--listen", listen, "--operations-listen", NODE_LISTEN];
    args.extend(unless_given(flags, "--groups", GROUPS));
    if !flags.contains(&"--data-dir") {
        args.push("--in-memory");
    }
    args.extend(flags);
    let node = Process::start("ursula-storage-node", &args, &[]);
    let serving = node.line_with("listen=");
    let (address, metrics) = (word_after(&serving, " listen="), metrics_url(&serving));
    (node, address, metrics)
}

fn start_gateway(node: &str, flags: &[&str]) -> (Process, [String; 2]) {
    let mut args = vec!["--listen", "127.0.0.1:0", "--operations-listen", "127.0.0.1:0", "--node", node];
    args.extend(unless_given(flags, "--long-poll-timeout-ms", LONG_POLL_TIMEOUT_MS));
    args.extend(flags);
    let gateway = Process::start("ursula-gateway", &args, &[]);
    let serving = gateway.line_with("listen=");
    let scheme = if serving.contains(" tls=true") { "https" } else { "http" };
    let base_url = format!("{scheme}://{}", word_after(&serving, " listen="));
    (gateway, [base_url, metrics_url(&serving)])
}

fn unless_given<'a>(flags: &[&str], flag: &'a str, value: &'a str) -> Vec<&'a str> {
    if flags.contains(&flag) { Vec::new() } else { vec![flag, value] }
}

fn metrics_url(serving: &str) -> String {
    format!("http://{}/metrics", word_after(serving, "operations="))
}

/// The word after `marker` in a line.
pub(crate) fn word_after(line: &str, marker: &str) -> String {
    let word = line.split_once(marker).and_then(|(_, rest)| rest.split_whitespace().next());
    word.unwrap_or_else(|| panic!("no word after {marker:?} in {line:?}")).to_owned()
}
