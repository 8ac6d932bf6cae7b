//! Requests to receivers in memory. Nothing here opens a socket: the network of these tests only remembers what it was asked.

use std::collections::{BTreeMap, VecDeque};
use std::fs;
use std::future::pending;
use std::io;
use std::net::SocketAddr;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use bytes::Bytes;
use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use rcgen::{BasicConstraints, CertificateParams, CertifiedIssuer, IsCa, KeyPair};
use tempfile::TempDir;
use tokio::io::{AsyncReadExt, AsyncWriteExt, DuplexStream, duplex};
use ursula_tls::{Acceptor, CertificateFiles, Connector};

use super::{Answer, Message, SendError, Sender};
use crate::{Network, Policy, Socket, Unsafe};

/// A time limit that the paused clock of tests reaches at once.
const LIMIT: Duration = Duration::from_secs(30);
const PLAIN: &str = "http://127.0.0.1:8080/hook?a=b";

/// What a receiver does with a connection.
enum Script {
    /// Reads the request, and sends this text.
    Say(String),
    /// Never answers.
    Hang,
    /// Accepts no connection.
    Refuse,
}

/// A network with one receiver behind all addresses.
#[derive(Default)]
struct World {
    /// The addresses of each host: those of the first look-up, then those of the second.
    hosts: Mutex<BTreeMap<String, VecDeque<Vec<SocketAddr>>>>,
    scripts: Mutex<VecDeque<Script>>,
    connected: Mutex<Vec<SocketAddr>>,
    requests: Arc<Mutex<Vec<String>>>,
    /// With a certificate, the receiver uses TLS.
    tls: Option<Acceptor>,
}

impl World {
    fn saying(scripts: impl IntoIterator<Item = Script>) -> World {
        World { scripts: Mutex::new(scripts.into_iter().collect()), ..World::default() }
    }

    fn with_host(self, host: &str, lookups: &[&[&str]]) -> World {
        let parse = |texts: &&[&str]| -> Vec<SocketAddr> {
            texts.iter().map(|text| text.parse().expect("an address")).collect()
        };
        let lookups = lookups.iter().map(parse).collect();
        self.hosts.lock().expect("a lock").insert(host.to_owned(), lookups);
        self
    }

    fn connected(&self) -> Vec<String> {
        self.connected.lock().expect("a lock").iter().map(ToString::to_string).collect()
    }

    fn requests(&self) -> Vec<String> {
        self.requests.lock().expect("a lock").clone()
    }
}

impl Network for World {
    fn resolve<'a>(&'a self, host: &'a str, port: u16) -> BoxFuture<'a, io::Result<Vec<SocketAddr>>> {
        let literal = host.parse().map(|ip| vec![SocketAddr::new(ip, port)]).ok();
        let mut hosts = self.hosts.lock().expect("a lock");
        let known = literal.or_else(|| hosts.get_mut(host)?.pop_front());
        async move { known.ok_or_else(|| io::Error::other("unknown host")) }.boxed()
    }

    fn connect(&self, address: SocketAddr) -> BoxFuture<'_, io::Result<Socket>> {
        self.connected.lock().expect("a lock").push(address);
        let script = self.scripts.lock().expect("a lock").pop_front().expect("no further connection");
        async move {
            if let Script::Refuse = script {
                return Err(io::Error::from(io::ErrorKind::ConnectionRefused));
            }
            let (near, far) = duplex(256 << 10);
            let (requests, tls) = (self.requests.clone(), self.tls.clone());
            tokio::spawn(receive(far, tls, script, requests));
            Ok(Box::new(near) as Socket)
        }
        .boxed()
    }
}

async fn receive(far: DuplexStream, tls: Option<Acceptor>, script: Script, requests: Arc<Mutex<Vec<String>>>) {
    let mut socket: Socket = match tls {
        None => Box::new(far),
        // The sender may refuse the certificate.
        Some(tls) => match tls.accept(far).await {
            Ok(socket) => Box::new(socket),
            Err(_) => return,
        },
    };
    let mut request = Vec::new();
    // All bodies of these tests end with a brace.
    while !request.ends_with(b"}") {
        request.push(socket.read_u8().await.expect("a request"));
    }
    requests.lock().expect("a lock").push(String::from_utf8(request).expect("text"));
    match script {
        Script::Say(answer) => {
            // The sender may stop reading.
            let _ = socket.write_all(answer.as_bytes()).await;
            let _ = socket.shutdown().await;
        }
        Script::Hang | Script::Refuse => pending().await,
    }
}

fn answer(status: &str, headers: &str, body: &str) -> Script {
    Script::Say(format!("HTTP/1.1 {status}\r\n{headers}content-length: {}\r\n\r\n{body}", body.len()))
}

/// An authority, and a certificate of `hooks.example.com`.
struct Certificates(TempDir);

impl Certificates {
    fn new() -> Certificates {
        let folder = tempfile::tempdir().expect("a folder");
        let mut params = CertificateParams::new(Vec::new()).expect("no names");
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        let issuer = CertifiedIssuer::self_signed(params, KeyPair::generate().expect("a key")).expect("an authority");
        let key = KeyPair::generate().expect("a key");
        let params = CertificateParams::new(vec!["hooks.example.com".to_owned()]).expect("a name");
        let certificate = params.signed_by(&key, &issuer).expect("a certificate");
        let files = [("ca", issuer.pem()), ("own", certificate.pem()), ("key", key.serialize_pem())];
        files.iter().for_each(|(name, text)| fs::write(folder.path().join(name), text).expect("a file"));
        Certificates(folder)
    }

    fn connector(&self) -> Connector {
        Connector::load(self.0.path().join("ca"), None, &[b"http/1.1"]).expect("an authority")
    }

    fn acceptor(&self) -> Acceptor {
        let files = CertificateFiles { certificate: self.0.path().join("own"), key: self.0.path().join("key") };
        Acceptor::load(files, None, &[b"http/1.1"]).expect("a certificate")
    }
}

fn sender(world: &Arc<World>, hosts: &[&str], allows_loopback: bool) -> Sender {
    let hosts: Vec<String> = hosts.iter().map(|host| (*host).to_owned()).collect();
    let policy = Policy::parse(&hosts, allows_loopback).expect("valid hosts");
    Sender::new(policy, world.clone(), Certificates::new().connector())
}

async fn send(sender: &Sender, url: &str) -> Result<Answer, SendError> {
    let body = Bytes::from_static(b"{\"a\":1}");
    sender.send(url, Message { body, signature: "t=1,kid=ds_a,ed25519=b", authorization: None }, LIMIT).await
}

/// The result of one delivery to a receiver with this script.
async fn deliver(script: Script) -> Result<Answer, SendError> {
    let world = Arc::new(World::saying([script]));
    send(&sender(&world, &[], true), PLAIN).await
}

#[tokio::test]
async fn receivers_get_the_signed_body() {
    let world = Arc::new(World::saying([answer("200 OK", "", "")]));
    assert_eq!(send(&sender(&world, &[], true), PLAIN).await, Ok(Answer::Accepted));
    let request = world.requests().remove(0);
    let (head, body) = request.split_once("\r\n\r\n").expect("a head");
    let mut lines = head.split("\r\n");
    assert_eq!((lines.next(), body), (Some("POST /hook?a=b HTTP/1.1"), "{\"a\":1}"));
    let headers: Vec<&str> = lines.collect();
    for header in
        ["host: 127.0.0.1:8080", "content-type: application/json", "webhook-signature: t=1,kid=ds_a,ed25519=b"]
    {
        assert!(headers.contains(&header), "{headers:?}");
    }
}

#[tokio::test]
async fn only_done_ends_the_work() {
    let long = format!("{{\"done\":true,\"a\":\"{}\"}}", "a".repeat(100_000));
    let cases = [
        ("{\"done\":true}", Answer::Done),
        ("{\"done\":true,\"more\":[1]}", Answer::Done),
        ("{\"done\":false}", Answer::Accepted),
        ("{\"done\":\"true\"}", Answer::Accepted),
        ("{}", Answer::Accepted),
        ("OK", Answer::Accepted),
        ("", Answer::Accepted),
        (&*long, Answer::Accepted),
    ];
    for (body, expected) in cases {
        assert_eq!(deliver(answer("202 Accepted", "", body)).await, Ok(expected), "{:.40}", body);
    }
}

#[tokio::test]
async fn other_answers_are_failures_and_redirects_are_not_followed() {
    // 21 October 2015, 07:28:01.
    let now = ursula_common::Millis(1_445_412_481_000);
    let to_other = "location: http://127.0.0.1:9/other\r\n";
    for (status, headers, wanted) in [
        ("500 Internal Server Error", "", None),
        ("503 Service Unavailable", "retry-after: 7\r\n", Some(Duration::from_secs(7))),
        ("429 Too Many Requests", "retry-after: Wed, 21 Oct 2015 07:28:00 GMT\r\n", None),
        ("429 Too Many Requests", "retry-after: Wed, 21 Oct 2015 07:28:10 GMT\r\n", Some(Duration::from_secs(9))),
        ("429 Too Many Requests", "retry-after: soon\r\n", None),
        ("413 Payload Too Large", "", None),
        ("302 Found", to_other, None),
        ("307 Temporary Redirect", to_other, None),
        ("404 Not Found", "", None),
    ] {
        // A second connection would panic.
        let failure = deliver(answer(status, headers, "{\"done\":true}")).await.expect_err(status);
        assert_eq!(failure.to_string(), format!("127.0.0.1:8080 answered {status}"));
        assert_eq!((failure.name(), failure.retry_after(now)), ("refused", wanted));
        assert_eq!(failure.is_too_large(), status.starts_with("413"));
    }
}

#[tokio::test(start_paused = true)]
async fn lost_answers_are_failures() {
    let cut = "HTTP/1.1 200 OK\r\ncontent-length: 100\r\n\r\n{\"done\":true}".to_owned();
    for script in [Script::Hang, Script::Say(String::new()), Script::Say("SSH-2.0\r\n".to_owned()), Script::Say(cut)] {
        let failure = deliver(script).await.expect_err("no complete answer");
        assert_eq!(failure.name(), "lost", "{failure}");
    }
    assert_eq!(deliver(Script::Refuse).await.expect_err("no connection").name(), "unreachable");
}

#[tokio::test]
async fn hosts_are_checked_again_before_each_request() {
    let lookups: &[&[&str]] = &[&["9.9.9.9:443"], &["192.168.0.1:443"], &["9.9.9.9:443", "[fd00::1]:443"]];
    let world = Arc::new(World::default().with_host("hooks.example.com", lookups));
    let sender = sender(&world, &["hooks.example.com"], false);
    let url = "https://hooks.example.com/";
    assert_eq!(sender.check(url).await, Ok(()));
    let private = Unsafe::Address("hooks.example.com".to_owned());
    for _ in 0..2 {
        assert_eq!(send(&sender, url).await, Err(SendError::Unsafe(private.clone())));
    }
    assert!(matches!(sender.check(url).await, Err(Unsafe::Unknown { .. })));
    assert!(matches!(sender.check("https://10.0.0.1/").await, Err(Unsafe::Host(_))));
    assert_eq!(world.connected(), [""; 0]);
}

#[tokio::test]
async fn connections_go_only_to_the_addresses_that_were_checked() {
    let certificates = Certificates::new();
    let world = World::saying([Script::Refuse, answer("200 OK", "", "{\"done\":true}")]);
    let world = World { tls: Some(certificates.acceptor()), ..world };
    let world = Arc::new(world.with_host("hooks.example.com", &[&["9.9.9.9:443", "[2600::1]:443"]]));
    let policy = Policy::parse(&["*".to_owned()], false).expect("valid hosts");
    let sender = Sender::new(policy, world.clone(), certificates.connector());
    assert_eq!(send(&sender, "https://hooks.example.com").await, Ok(Answer::Done));
    assert_eq!(world.connected(), ["9.9.9.9:443", "[2600::1]:443"]);
}

#[tokio::test]
async fn receivers_must_prove_their_name() {
    let certificates = Certificates::new();
    let world = World { tls: Some(certificates.acceptor()), ..World::saying([Script::Hang, Script::Hang]) };
    let world = Arc::new(
        world.with_host("other.example.com", &[&["9.9.9.9:443"]]).with_host("hooks.example.com", &[&["9.9.9.9:443"]]),
    );
    let policy = Policy::parse(&["*".to_owned()], false).expect("valid hosts");
    let named = Sender::new(policy, world.clone(), certificates.connector());
    assert_eq!(send(&named, "https://other.example.com/").await.expect_err("another name").name(), "unreachable");
    let unknown_authority = sender(&world, &["*"], false);
    let failure = send(&unknown_authority, "https://hooks.example.com/").await.expect_err("another authority");
    assert_eq!(failure.name(), "unreachable", "{failure}");
    assert_eq!(world.requests(), [""; 0]);
}
