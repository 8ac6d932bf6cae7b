//! `ursula debug bundle`: writes diagnostic data about a cluster into one file: the status of nodes, and the pages of operations
//! listeners. The file has no content of streams and no secrets. Its log lines may name clients and streams.

use std::fs::File;
use std::io;
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::time::Duration;

use clap::{Args, Subcommand};
use flate2::Compression;
use flate2::write::GzEncoder;
use http::Method;
use serde_json::json;
use tokio::time::Instant;
use ursula_client::Client;
use ursula_client::request::{Repeat, Request, Response};
use ursula_common::clock::{Clock, SystemClock};
use ursula_common::cluster::Cluster;
use ursula_common::operations_token::OperationsToken;
use ursula_common::process::CLOCK;
use ursula_proto::admin::v1::NodeStatus;

use crate::cluster::nodes_tls::NodesTls;
use crate::cluster::paint::{Color, Paint, size};
use crate::cluster::status;
use crate::cluster::view::View;
use crate::failure::Failure;
use crate::format::Format;
use crate::output::{Output, on_runtime};

/// Timeout of a page.
const PAGE_TIMEOUT: Duration = Duration::from_secs(3);
/// After this time no more pages are requested.
const TIME: Duration = Duration::from_secs(60);
/// The largest sum of the sizes of all files.
const BYTES_MAX: usize = 64 << 20;
/// The pages of an operations listener.
const PAGES: [&str; 6] = ["process", "health", "ready", "metrics", "settings", "log"];
/// The default ports of the operations listeners of storage nodes and gateways.
const PORTS: [u16; 2] = [4439, 4436];

/// Arguments of `ursula debug`.
#[derive(Debug, Args)]
pub struct DebugArguments {
    #[command(subcommand)]
    command: DebugCommand,
}

#[derive(Debug, Subcommand)]
enum DebugCommand {
    /// Collect status, versions, metrics, settings and log lines of a cluster in one file. It lists what was unavailable.
    Bundle(BundleFlags),
}

#[derive(Debug, Args)]
struct BundleFlags {
    /// gRPC address of any storage node of the cluster.
    #[arg(long, value_name = "HOST:PORT", default_value = "127.0.0.1:4438")]
    address: String,
    #[command(flatten)]
    tls: NodesTls,
    /// Operations address of a gateway or storage node; repeatable. By default, the hosts of the storage nodes at ports 4439
    /// and 4436.
    #[arg(long, value_name = "HOST:PORT")]
    metrics_address: Vec<String>,
    /// File with the operations token, as in the setting operations_token_file.
    #[arg(long, value_name = "FILE", env = "URSULA_OPERATIONS_TOKEN_FILE")]
    operations_token_file: Option<PathBuf>,
    /// The file to write, such as report.tar.gz.
    #[arg(long, value_name = "FILE")]
    out: PathBuf,
    /// Output format. With json, one object on standard output; progress goes to standard error.
    #[arg(long, value_enum, default_value_t = Format::Text)]
    output: Format,
}

/// The collected files, and what was unavailable.
struct Bundle {
    files: Vec<(String, Vec<u8>)>,
    missing: Vec<String>,
    /// Differences between the clocks of processes and that of this machine.
    clocks: Vec<String>,
    deadline: Instant,
}

/// Runs a command. The exit code is 0 if the file is written, and 3 if no process answered.
pub fn run(arguments: &DebugArguments) -> ExitCode {
    let DebugCommand::Bundle(flags) = &arguments.command;
    on_runtime(flags.output, async |output| bundle(flags, output).await)
}

async fn bundle(flags: &BundleFlags, output: &Output) -> Result<ExitCode, Failure> {
    let dialer = flags.tls.dialer()?;
    let token = OperationsToken::load(flags.operations_token_file.as_deref()).map_err(Failure::refused)?;
    let authorization = token.authorization();
    let mut bundle =
        Bundle { files: Vec::new(), missing: Vec::new(), clocks: Vec::new(), deadline: Instant::now() + TIME };
    output.progress(&format!("asking the node at {}", flags.address));
    let mut addresses = flags.metrics_address.clone();
    match View::take(&dialer, &flags.address).await {
        Ok(view) => {
            bundle.add("status.txt".to_owned(), status::text(&view, Paint::new(Color::Never)));
            bundle.add("status.json".to_owned(), status::value(&view).to_string());
            for (node, answer) in &view.nodes {
                match answer {
                    // status.json has the state of the cluster already, in a readable form.
                    Ok(status) => bundle.add(
                        format!("nodes/{node}.txt"),
                        format!("{:#?}\n", NodeStatus { state: Default::default(), ..status.clone() }),
                    ),
                    Err(reason) => bundle.missing.push(format!("node {node}: {reason}")),
                }
            }
            if addresses.is_empty() {
                addresses = addresses_of_members(&view.cluster);
            }
        }
        Err(failure) => bundle.missing.push(failure.text),
    }
    if addresses.is_empty() {
        addresses = default_addresses(&flags.address);
    }
    addresses.sort();
    addresses.dedup();
    for address in addresses {
        output.progress(&format!("asking the operations listener at {address}"));
        bundle.add_pages(&address, authorization.as_deref()).await;
    }
    if bundle.files.is_empty() {
        return Err(Failure::late(format!("no process answered, nothing was written: {}", bundle.missing.join("; "))));
    }
    let time = SystemClock.now().0 / 1000;
    bundle.files.insert(0, ("summary.txt".to_owned(), bundle.summary(time).into_bytes()));
    let bytes = write(&flags.out, &bundle.files, time)
        .map_err(|error| Failure::refused(format!("cannot write {}: {error}", flags.out.display())))?;
    let files: Vec<&String> = bundle.files.iter().map(|(name, _)| name).collect();
    let value = json!({ "file": flags.out, "bytes": bytes, "files": files, "missing": bundle.missing });
    let missing: String = bundle.missing.iter().map(|missing| format!("left out: {missing}\n")).collect();
    let (count, bytes, out) = (files.len(), size(bytes), flags.out.display());
    output.result(&format!("{missing}wrote {count} files to {out}, {bytes}: check them before you send them"), &value);
    Ok(ExitCode::SUCCESS)
}

/// The default operations addresses on the hosts of the members. The host of a removed node may belong to someone else now,
/// and a replaced node has none.
fn addresses_of_members(cluster: &Cluster) -> Vec<String> {
    cluster.current().flat_map(|(_, node)| default_addresses(&node.address)).collect()
}

/// The default operations addresses on the host of an address.
fn default_addresses(address: &str) -> Vec<String> {
    let host = address.rsplit_once(':').map_or(address, |(host, _)| host);
    PORTS.iter().map(|port| format!("{host}:{port}")).collect()
}

impl Bundle {
    fn add(&mut self, name: String, content: impl Into<Vec<u8>>) {
        let (content, before) = (content.into(), self.files.iter().map(|(_, content)| content.len()).sum::<usize>());
        match before + content.len() > BYTES_MAX {
            true => self.missing.push(format!("{name}: all files together have at most {}", size(BYTES_MAX as u64))),
            false => self.files.push((name, content)),
        }
    }

    /// Adds the pages of an operations listener.
    async fn add_pages(&mut self, address: &str, authorization: Option<&str>) {
        let client = match Client::new(&format!("http://{address}")) {
            Ok(client) => client,
            Err(error) => return self.missing.push(format!("{address}: {error}")),
        };
        for page in PAGES {
            if Instant::now() > self.deadline {
                return self.missing.push(format!("{address}/{page}: not requested within {} s", TIME.as_secs()));
            }
            let asked = SystemClock.now().0;
            let mut request = Request::new(Method::GET, format!("/{page}"), Repeat::Read);
            request.headers.extend(authorization.map(|value| ("authorization", value.to_owned())));
            let answer = client.send_once(&request, PAGE_TIMEOUT).await;
            if let Ok(response) = &answer
                && let Some(difference) = clock_difference(&response.body, asked, SystemClock.now().0)
            {
                self.clocks.push(format!("clock of {address}: {difference}\n"));
            }
            match answer {
                // The page of a process that is not ready gives the reason.
                Ok(Response { status, body, .. }) if status.is_success() || page == "ready" => {
                    let name = format!("operations/{}/{page}.txt", address.replace([':', '/'], "-"));
                    self.add(name, [format!("# {status}\n").as_bytes(), &body].concat());
                }
                Ok(Response { status, .. }) => self.missing.push(format!("{address}/{page}: {status}")),
                // The other pages would fail, too.
                Err(error) => return self.missing.push(format!("{address}: {}", error.cause())),
            }
        }
    }

    fn summary(&self, time: u64) -> String {
        let files = self.files.iter().map(|(name, content)| format!("{name}, {}\n", size(content.len() as u64)));
        let missing = self.missing.iter().map(|missing| format!("left out: {missing}\n"));
        let head = format!("made by ursula {}, {time} seconds after 1970\n\n", env!("CARGO_PKG_VERSION"));
        [head].into_iter().chain(self.clocks.iter().cloned()).chain(files).chain(missing).collect()
    }
}

/// The difference between the clock on a page and that of this machine, which requested and received the page at these times.
fn clock_difference(page: &[u8], asked: u64, answered: u64) -> Option<String> {
    let clock = str::from_utf8(page).ok()?.lines().next()?.strip_prefix(CLOCK)?.parse::<i64>().ok()?;
    let (asked, answered) = (i64::try_from(asked).ok()?, i64::try_from(answered).ok()?);
    let (half, middle) = ((answered - asked + 1) / 2, i64::midpoint(asked, answered));
    Some(format!("{:+} ms from this machine, ±{half} ms", clock.saturating_sub(middle)))
}

/// Writes a compressed archive; returns its size.
fn write(out: &Path, files: &[(String, Vec<u8>)], time: u64) -> io::Result<u64> {
    let mut archive = tar::Builder::new(GzEncoder::new(File::create(out)?, Compression::default()));
    for (name, content) in files {
        let mut header = tar::Header::new_gnu();
        header.set_size(content.len() as u64);
        header.set_mode(0o644);
        header.set_mtime(time);
        archive.append_data(&mut header, Path::new("ursula-debug").join(name), content.as_slice())?;
    }
    let file = archive.into_inner()?.finish()?;
    file.sync_all()?;
    Ok(file.metadata()?.len())
}

#[cfg(test)]
mod tests;
