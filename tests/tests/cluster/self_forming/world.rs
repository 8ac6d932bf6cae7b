//! Storage nodes that start one by one with a list of peers, a gateway, and streams with known contents.
//!
//! A node has a place, counted from 1, with a directory and an address. The address is that of a proxy, so that lists can
//! name it before the node starts.

use std::collections::BTreeMap;
use std::fs;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::thread;
use std::time::Duration;

use serde_json::Value;
use tempfile::TempDir;
use ursula_test_s3::S3;
use ursula_tests::{Authority, Http, Link, Process, Proxy, eventually, run};

const TEXT: (&str, &str) = ("Content-Type", "text/plain");
/// Enough for a stream in each group.
const STREAMS: usize = 8;
const GROUPS: (&str, &str) = ("URSULA_NODE_GROUPS", "2");
/// Differs from the address of proxies and clients, whose ephemeral ports could take the port of a stopped node.
const LISTEN: [&str; 4] = ["--listen", "127.0.0.2:0", "--operations-listen", "127.0.0.2:0"];
const SMALL: [&str; 6] = ["--cores", "1", "--segment-bytes", "25165824", "--disk-reserve-bytes", "0"];
/// Long, because the tests are about whether changes complete, not about their speed.
const OP_TIMEOUT: [&str; 2] = ["--op-timeout-ms", "25000"];
/// Between appends of the load, which would otherwise take the processors from the nodes.
const LOAD_PAUSE: Duration = Duration::from_millis(10);

/// A storage node or a gateway.
struct Running {
    process: Process,
    address: String,
    operations: String,
}

impl Running {
    fn start(program: &str, flags: &[&str], more: &[String]) -> Running {
        let args: Vec<&str> = LISTEN.iter().chain(flags).copied().chain(more.iter().map(String::as_str)).collect();
        let credentials = S3::env();
        let env: Vec<(&str, &str)> =
            credentials.iter().map(|(name, value)| (name.as_str(), value.as_str())).chain([GROUPS]).collect();
        let process = Process::start(program, &args, &env);
        let line = process.line_with(" operations=");
        let word = |key: &str| {
            let (_, rest) = line.split_once(key).expect("it is in the line");
            rest.split([' ', ';']).next().expect("an address").to_owned()
        };
        Running { address: word(" listen="), operations: word(" operations="), process }
    }
}

pub(super) struct World {
    // Fields are dropped in order: first the processes, then what they use.
    gateway: Option<Running>,
    nodes: BTreeMap<usize, Running>,
    proxies: Vec<Proxy>,
    /// If set, all processes and commands require TLS.
    authority: Option<Authority>,
    /// The number of acknowledged appends, to all streams in turn.
    appended: usize,
    folder: TempDir,
}

impl World {
    /// Has that many places, and starts nothing.
    pub(super) fn new(places: usize) -> World {
        let proxy = |_| {
            let link = Arc::new(Link::default());
            Proxy::start(move |_| Some(link.clone()))
        };
        let (proxies, folder) = ((0..places).map(proxy).collect(), tempfile::tempdir().expect("a folder"));
        World { gateway: None, nodes: BTreeMap::new(), proxies, authority: None, appended: 0, folder }
    }

    pub(super) fn with_tls(self) -> World {
        World { authority: Some(Authority::new()), ..self }
    }

    fn tls_flags(&self) -> Vec<String> {
        self.authority.as_ref().map(|authority| authority.cluster_flags("required")).unwrap_or_default()
    }

    pub(super) fn address(&self, place: usize) -> String {
        self.proxies[place - 1].address().to_string()
    }

    fn directory(&self, place: usize) -> PathBuf {
        self.folder.path().join(place.to_string())
    }

    /// Starts the node of a place, with the addresses of the places `peers` as its list.
    pub(super) fn start(&mut self, place: usize, peers: &[usize], flags: &[&str]) {
        let mut more = vec!["--data-dir".to_owned(), self.directory(place).display().to_string()];
        more.extend(peers.iter().flat_map(|peer| ["--peer".to_owned(), self.address(*peer)]));
        more.extend(self.tls_flags());
        let node = Running::start("ursula-storage-node", &[&SMALL[..], flags].concat(), &more);
        self.proxies[place - 1].lead_to(&[node.address.parse().expect("an address")]);
        assert!(self.nodes.insert(place, node).is_none(), "the node of place {place} runs already");
    }

    pub(super) fn kill(&mut self, place: usize) {
        self.proxies[place - 1].lead_to(&[]);
        self.nodes.remove(&place).expect("it runs").process.kill();
    }

    /// Kills a node and takes its directory away.
    pub(super) fn lose_disk(&mut self, place: usize) {
        self.kill(place);
        let lost = self.directory(place).with_extension("lost");
        if lost.exists() {
            fs::remove_dir_all(&lost).expect("the disk that was lost before");
        }
        fs::rename(self.directory(place), lost).expect("a directory");
    }

    /// Kills a node and gives it the directory that it has lost.
    pub(super) fn return_disk(&mut self, place: usize) {
        self.kill(place);
        let directory = self.directory(place);
        fs::remove_dir_all(&directory).expect("the new directory");
        fs::rename(directory.with_extension("lost"), &directory).expect("the lost directory");
    }

    /// Waits until `/ready` of a node is 503 with a reason that `is_expected`. Fails if the node is ready.
    #[track_caller]
    pub(super) fn wait_for_reason(&self, place: usize, is_expected: impl Fn(&str) -> bool) {
        eventually(&format!("the reason of place {place}"), || {
            let (status, reason) = self.readiness(place);
            assert_eq!(status, 503, "place {place}: {reason}");
            is_expected(&reason).then_some(())
        });
    }

    fn readiness(&self, place: usize) -> (u16, String) {
        self.page(place, "/ready")
    }

    /// The status and the text of a page at the operations address of a node.
    pub(super) fn page(&self, place: usize, path: &str) -> (u16, String) {
        let url = format!("http://{}", self.nodes[&place].operations);
        let response = Http::connect(&url).request("GET", path, &[], "");
        (response.status, response.text())
    }

    /// Waits for a line in the log of a node.
    pub(super) fn wait_for_log(&self, place: usize, words: &str) {
        self.nodes[&place].process.line_with(words);
    }

    /// Runs `ursula cluster ...`, and returns its output if it succeeds.
    pub(super) fn command(&self, args: &[&str]) -> Option<String> {
        let tls = self.tls_flags();
        let tls: Vec<&str> = tls.iter().map(String::as_str).collect();
        let output = run("ursula", &[&["cluster"], args, &tls].concat(), &[]);
        output.status.success().then(|| String::from_utf8_lossy(&output.stdout).into_owned())
    }

    /// The status according to the node of a place.
    pub(super) fn status(&self, place: usize, flags: &[&str]) -> Option<Value> {
        let address = self.address(place);
        let text = self.command(&[&["status", "--output", "json", "--address", &address][..], flags].concat())?;
        Some(serde_json::from_str(&text).expect("JSON"))
    }

    /// Waits until the cluster is healthy and has exactly these ids at the places 1, 2 and so on. Returns its status.
    #[track_caller]
    pub(super) fn wait_for_members(&self, ids: &[u64]) -> Value {
        for place in 1..=ids.len() {
            eventually(&format!("place {place} to be ready"), || (self.readiness(place).0 == 200).then_some(()));
        }
        let expected: BTreeMap<u64, String> = ids.iter().copied().zip((1..).map(|place| self.address(place))).collect();
        let member = |node: &Value| Some((node["id"].as_u64()?, node["address"].as_str()?.to_owned()));
        eventually(&format!("a healthy cluster of {expected:?}"), || {
            let status = self.status(1, &["--check"])?;
            let members: BTreeMap<u64, String> = status["nodes"].as_array()?.iter().filter_map(member).collect();
            (members == expected).then_some(status)
        })
    }

    /// Starts the first three nodes with their list, and a gateway with streams.
    pub(super) fn form(mut self) -> World {
        for place in 1..=3 {
            self.start(place, &[1, 2, 3], &[]);
        }
        self.wait_for_members(&[1, 2, 3]);
        self.serve();
        self
    }

    /// Starts a gateway that knows the first three places, creates the streams and appends to each.
    pub(super) fn serve(&mut self) {
        let mut more = self.tls_flags();
        more.extend((1..=3).flat_map(|place| ["--node".to_owned(), self.address(place)]));
        self.gateway = Some(Running::start("ursula-gateway", &OP_TIMEOUT, &more));
        let mut http = self.connect();
        eventually("the gateway to be ready", || (http.request("GET", "/ready", &[], "").status == 200).then_some(()));
        for index in 0..STREAMS {
            assert_eq!(http.request("PUT", &stream(index), &[TEXT], "").status, 201);
        }
        self.append();
    }

    fn connect(&self) -> Http {
        Http::connect(&format!("http://{}", self.gateway.as_ref().expect("it runs").address))
    }

    /// Appends to each stream.
    pub(super) fn append(&mut self) {
        let mut http = self.connect();
        for _ in 0..STREAMS {
            append(&mut http, self.appended);
            self.appended += 1;
        }
    }

    /// Makes a change while a client appends. No append may fail.
    pub(super) fn under_load(&mut self, change: impl FnOnce(&mut World)) {
        let (mut http, before) = (self.connect(), self.appended);
        let (appended, is_over) = (AtomicUsize::new(before), AtomicBool::new(false));
        thread::scope(|scope| {
            let _end = SetOnDrop(&is_over);
            scope.spawn(|| {
                while !is_over.load(Ordering::SeqCst) {
                    append(&mut http, appended.load(Ordering::SeqCst));
                    appended.fetch_add(1, Ordering::SeqCst);
                    thread::sleep(LOAD_PAUSE);
                }
            });
            eventually("the load to begin", || (appended.load(Ordering::SeqCst) > before).then_some(()));
            change(self);
        });
        self.appended = appended.into_inner();
    }

    /// Checks that each stream has its acknowledged appends, once and in order.
    #[track_caller]
    pub(super) fn assert_all_there(&self) {
        let mut http = self.connect();
        for index in 0..STREAMS {
            let expected: String = (index..self.appended).step_by(STREAMS).map(record).collect();
            let (mut read, mut offset) = (String::new(), "-1".to_owned());
            loop {
                let page = http.request("GET", &format!("{}?offset={offset}", stream(index)), &[], "");
                assert_eq!(page.status, 200, "{}", page.text());
                read += &page.text();
                offset = page.header("stream-next-offset").expect("an offset").to_owned();
                if page.header("stream-up-to-date").is_some() {
                    break;
                }
            }
            assert!(read == expected, "stream {index} has {} bytes of {}", read.len(), expected.len());
        }
    }
}

/// Ends the load, also if the test fails.
struct SetOnDrop<'a>(&'a AtomicBool);

impl Drop for SetOnDrop<'_> {
    fn drop(&mut self) {
        self.0.store(true, Ordering::SeqCst);
    }
}

fn stream(index: usize) -> String {
    format!("/v1/stream/peers/{index}")
}

fn record(number: usize) -> String {
    format!("{number}\n")
}

/// Appends as a producer, so that the gateway may repeat an append whose leader was killed.
fn append(http: &mut Http, number: usize) {
    let seq = (number / STREAMS).to_string();
    let headers = [TEXT, ("Producer-Id", "load"), ("Producer-Epoch", "0"), ("Producer-Seq", &seq)];
    let response = http.request("POST", &stream(number % STREAMS), &headers, record(number));
    assert!(matches!(response.status, 200 | 204), "append {number}: {} {}", response.status, response.text());
}
