//! The allocations for a line and for its delivery to a live reader, in a gateway and three storage nodes together. There is one
//! test, because it needs a process of its own.

#![expect(unsafe_code, reason = "an allocator cannot be written without")]

use std::alloc::{GlobalAlloc, Layout, System};
use std::fmt::Write;
use std::future::pending;
use std::net::SocketAddr;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::net::{TcpListener, TcpStream};
use tokio::time::{sleep, timeout};
use ursula_common::clock::SystemClock;
use ursula_common::workers::Workers;
use ursula_gateway::{Gateway, GatewayConfig, Seed};
use ursula_storage_node::{Formation, Node, NodeConfig};

const LINE_ALLOCATIONS_MAX: f64 = 15.0;
const DELIVERY_ALLOCATIONS_MAX: f64 = 7.0;

const STREAMS: usize = 400;
const ROUNDS: usize = 5;
const REQUESTS_PER_ROUND: usize = 10;

/// Counts each allocation, and each change of a size.
struct Counting;

static ALLOCATIONS: AtomicUsize = AtomicUsize::new(0);

// SAFETY: forwards everything to the allocator of the system.
unsafe impl GlobalAlloc for Counting {
    unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
        ALLOCATIONS.fetch_add(1, Ordering::Relaxed);
        unsafe { System.alloc(layout) }
    }

    unsafe fn dealloc(&self, place: *mut u8, layout: Layout) {
        unsafe { System.dealloc(place, layout) }
    }
}

#[global_allocator]
static ALLOCATOR: Counting = Counting;

/// A connection that allocates nothing once its buffer has grown.
struct Client {
    socket: BufReader<TcpStream>,
    text: String,
}

impl Client {
    async fn connect(gateway: SocketAddr) -> Client {
        Client { socket: BufReader::new(TcpStream::connect(gateway).await.expect("a connection")), text: String::new() }
    }

    async fn send(&mut self, request: &str) {
        self.socket.write_all(request.as_bytes()).await.expect("a request");
    }

    /// Skips lines until one contains `part`.
    async fn find(&mut self, part: &str) -> &str {
        self.text.clear();
        while !self.text.contains(part) {
            self.text.clear();
            assert!(self.socket.read_line(&mut self.text).await.expect("a line") > 0, "the connection has ended");
        }
        &self.text
    }

    /// Sends a request, and returns the body of its response.
    async fn ask(&mut self, request: &str) -> &str {
        self.send(request).await;

        let header = self.find("content-length:").await;
        let length = header["content-length:".len()..].trim().parse().expect("a length");
        while self.find("\r\n").await != "\r\n" {}

        self.text.clear();
        (&mut self.socket).take(length).read_to_string(&mut self.text).await.expect("a body");
        &self.text
    }
}

async fn listen() -> TcpListener {
    TcpListener::bind("127.0.0.1:0").await.expect("a port")
}

/// Starts the servers, with one group so that each request is a full entry. Returns the nodes and the address of the gateway.
async fn start(folder: &Path) -> (Vec<Node>, SocketAddr) {
    let listeners = [listen().await, listen().await, listen().await];
    let addresses = listeners.each_ref().map(|listener| listener.local_addr().expect("an address"));
    let peers: Vec<String> = addresses.iter().map(ToString::to_string).collect();

    let mut nodes = Vec::new();
    for (listener, address) in listeners.into_iter().zip(addresses) {
        let config = NodeConfig {
            peers: peers.clone(),
            listen: address,
            data_dir: Some(folder.join(address.port().to_string())),
            segment_bytes: 24 << 20,
            disk_reserve_bytes: 0,
            cores: Some(1),
            groups: Some(1),
            ..NodeConfig::default()
        };
        let node = Node::start(&config, Formation::Member, Arc::new(SystemClock)).await.expect("a node");
        tokio::spawn(ursula_storage_node::serve(node.clone(), listener, listen().await, pending()));
        nodes.push(node);
    }

    let seed = Seed { name: peers[0].clone(), channel: ursula_proto::remote(&peers[0]).expect("a channel") };
    let gateway = Gateway::start(GatewayConfig::default(), vec![seed], Arc::new(SystemClock)).expect("a gateway");
    let listener = listen().await;
    let address = listener.local_addr().expect("an address");
    tokio::spawn(ursula_gateway::serve(gateway, listener, listen().await, Workers::here(), pending()));

    (nodes, address)
}

/// A request with a token for each stream, which has a producer of its own. The first one creates the streams.
fn request(seq: usize) -> String {
    let create = if seq == 0 { r#","create":{}"# } else { "" };

    let mut body = String::new();
    for run in 0..STREAMS {
        let producer = format!(r#"{{"id":"writer-{run}","epoch":0,"seq":{seq}}}"#);
        let line = format!(r#"{{"stream":"runs/{run}","producer":{producer},"data":[{{"token":{seq}}}]{create}}}"#);
        writeln!(body, "{line}").expect("a string takes all");
    }
    format!("POST /default/__ds/append HTTP/1.1\r\nhost: localhost\r\ncontent-length: {}\r\n\r\n{body}", body.len())
}

/// The allocations for a line in the best round. Timers allocate too, the more the longer a round takes.
async fn measure(writer: &mut Client, readers: &mut [Client], first_seq: usize) -> f64 {
    let mut least = usize::MAX;

    for round in 0..ROUNDS {
        let seqs = (0..REQUESTS_PER_ROUND).map(|number| first_seq + round * REQUESTS_PER_ROUND + number);
        let requests: Vec<_> = seqs.map(|seq| (request(seq), format!(r#"{{"token":{seq}}}"#))).collect();
        let before = ALLOCATIONS.load(Ordering::Relaxed);

        for (request, token) in &requests {
            while writer.ask(request).await.matches("next_offset").count() < STREAMS {}
            for reader in &mut *readers {
                reader.find(token).await;
            }
        }
        least = least.min(ALLOCATIONS.load(Ordering::Relaxed) - before);
    }
    least as f64 / (REQUESTS_PER_ROUND * STREAMS) as f64
}

#[tokio::test]
#[ignore = "slow"]
async fn a_line_and_its_delivery_need_few_allocations() {
    let folder = tempfile::tempdir().expect("a directory");
    let (nodes, gateway) = start(folder.path()).await;

    let counting = async {
        let mut writer = Client::connect(gateway).await;
        while writer.ask(&request(0)).await.matches("next_offset").count() < STREAMS {
            sleep(Duration::from_millis(100)).await;
        }
        let unwatched = measure(&mut writer, &mut [], 1).await;

        let mut readers = Vec::new();
        for run in 0..STREAMS {
            let mut reader = Client::connect(gateway).await;
            reader
                .send(&format!("GET /default/runs/{run}?live=sse&offset=now HTTP/1.1\r\nhost: localhost\r\n\r\n"))
                .await;
            reader.find("upToDate").await;
            readers.push(reader);
        }
        let watched = measure(&mut writer, &mut readers, 1 + ROUNDS * REQUESTS_PER_ROUND).await;

        (unwatched, watched - unwatched)
    };
    let (line, delivery) = timeout(Duration::from_secs(120), Box::pin(counting)).await.expect("all tokens in time");

    for node in nodes {
        node.stop().await.expect("an orderly stop");
    }
    assert!(line <= LINE_ALLOCATIONS_MAX, "{line} allocations for a line, {delivery} for a delivery");
    assert!(delivery <= DELIVERY_ALLOCATIONS_MAX, "{delivery} allocations for a delivery");
}
