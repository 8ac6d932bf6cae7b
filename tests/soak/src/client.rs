//! A client with one request in flight at one gateway; changes the gateway after a failure. Must not retry: the
//! caller knows whether that is allowed.

use std::collections::BTreeSet;
use std::io;
use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::{Arc, PoisonError, RwLock};
use std::time::Duration;

use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::time::timeout;
use ursula_tests::{Decoder, Head, Response};

/// An open connection.
pub trait Socket: AsyncRead + AsyncWrite + Send + Unpin {}

impl<S: AsyncRead + AsyncWrite + Send + Unpin> Socket for S {}

/// A connection that is being opened.
pub type Opening = Pin<Box<dyn Future<Output = io::Result<Box<dyn Socket>>> + Send>>;

/// Opens a connection to an address.
pub type Connect = dyn Fn(String) -> Opening + Send + Sync;

/// The current addresses of the gateways, and how to connect. A stopped gateway has none.
pub struct Gateways {
    addresses: RwLock<Vec<Option<String>>>,
    /// The gateways that may run the last release.
    old: RwLock<BTreeSet<usize>>,
    connect: Box<Connect>,
}

impl Gateways {
    /// No gateways yet.
    pub fn new(connect: Box<Connect>) -> Gateways {
        Gateways { addresses: RwLock::default(), old: RwLock::default(), connect }
    }

    /// No gateways yet, connected by TCP.
    pub(crate) fn over_tcp() -> Gateways {
        Gateways::new(Box::new(|address| {
            Box::pin(async move {
                let socket = TcpStream::connect(address).await?;
                // An optimisation only.
                let _ = socket.set_nodelay(true);
                Ok(Box::new(socket) as Box<dyn Socket>)
            })
        }))
    }

    /// Sets the addresses.
    pub fn set(&self, addresses: Vec<Option<String>>) {
        *self.addresses.write().unwrap_or_else(PoisonError::into_inner) = addresses;
    }

    /// Sets whether gateway `at` may run the last release.
    pub(crate) fn set_old(&self, at: usize, is_old: bool) {
        let mut old = self.old.write().unwrap_or_else(PoisonError::into_inner);
        if is_old {
            old.insert(at);
        } else {
            old.remove(&at);
        }
    }

    pub(crate) fn old(&self) -> BTreeSet<usize> {
        self.old.read().unwrap_or_else(PoisonError::into_inner).clone()
    }

    /// The addresses of the gateways that run.
    pub(crate) fn running(&self) -> Vec<SocketAddr> {
        let addresses = self.addresses.read().unwrap_or_else(PoisonError::into_inner);
        addresses.iter().flatten().filter_map(|address| address.parse().ok()).collect()
    }

    pub(crate) fn count(&self) -> usize {
        self.addresses.read().unwrap_or_else(PoisonError::into_inner).len()
    }

    /// The address of gateway `at`, counted round.
    pub(crate) fn get(&self, at: usize) -> Option<String> {
        let addresses = self.addresses.read().unwrap_or_else(PoisonError::into_inner);
        addresses.get(at % addresses.len().max(1)).cloned().flatten()
    }
}

/// A request without a response.
#[derive(Debug)]
pub(crate) enum Failure {
    /// Nothing was sent.
    NotSent,
    /// At least a part of the request was sent.
    Lost,
}

/// One request.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Request<'a> {
    pub(crate) method: &'a str,
    pub(crate) path: &'a str,
    pub(crate) headers: &'a [(&'a str, &'a str)],
    pub(crate) body: &'a [u8],
}

impl<'a> Request<'a> {
    pub(crate) fn new(method: &'a str, path: &'a str) -> Request<'a> {
        Request { method, path, headers: &[], body: &[] }
    }

    fn bytes(&self, host: &str) -> Vec<u8> {
        let Request { method, path, headers, body } = self;
        let mut text = format!("{method} {path} HTTP/1.1\r\nHost: {host}\r\n");
        for (name, value) in *headers {
            text.push_str(&format!("{name}: {value}\r\n"));
        }
        if !body.is_empty() || matches!(*method, "POST" | "PUT") {
            text.push_str(&format!("Content-Length: {}\r\n", body.len()));
        }
        text.push_str("\r\n");
        let mut bytes = text.into_bytes();
        bytes.extend_from_slice(body);
        bytes
    }
}

pub(crate) struct Client {
    gateways: Arc<Gateways>,
    /// The number of the current gateway.
    at: usize,
    stays: bool,
    open: Option<Open>,
    /// Stays set if a caller gives up a request. Its late response must not count as that of the next one.
    is_waiting: bool,
    buffer: Box<[u8]>,
}

struct Open {
    host: String,
    socket: Box<dyn Socket>,
    decoder: Decoder,
}

const BUFFER_BYTES: usize = 32 << 10;
const CONNECT_PATIENCE: Duration = Duration::from_secs(1);

impl Client {
    /// Starts at gateway `at`.
    pub(crate) fn new(gateways: Arc<Gateways>, at: usize) -> Client {
        Client { gateways, at, stays: false, open: None, is_waiting: false, buffer: vec![0; BUFFER_BYTES].into() }
    }

    /// Uses one gateway only.
    pub(crate) fn staying(gateways: Arc<Gateways>, at: usize) -> Client {
        Client { stays: true, ..Client::new(gateways, at) }
    }

    /// The index of the current gateway.
    pub(crate) fn gateway(&self) -> usize {
        self.at % self.gateways.count().max(1)
    }

    /// Changes to the next gateway.
    pub(crate) fn turn(&mut self) {
        self.open = None;
        self.at += usize::from(!self.stays);
    }

    /// Sends a request and waits for the whole response, up to `patience`.
    pub(crate) async fn request(&mut self, request: &Request<'_>, patience: Duration) -> Result<Response, Failure> {
        let to_head = request.method == "HEAD";
        self.send(request).await?;
        self.is_waiting = true;

        let answer = async {
            let head = self.read_head(to_head).await?;
            let mut body = Vec::new();
            while let Some(part) = self.read_part().await? {
                body.extend(part);
            }
            io::Result::Ok(Response { status: head.status, head, body })
        };
        let answer = timeout(patience, answer).await;

        self.is_waiting = false;
        self.judged(answer)
    }

    /// Sends a request and waits for the head of the response, up to `patience`. The body follows.
    pub(crate) async fn open(&mut self, request: &Request<'_>, patience: Duration) -> Result<Head, Failure> {
        self.send(request).await?;
        let answer = timeout(patience, self.read_head(false)).await;
        self.judged(answer)
    }

    /// The next part of the body, within `patience`; `None` at its end.
    pub(crate) async fn part(&mut self, patience: Duration) -> Result<Option<Vec<u8>>, Failure> {
        let answer = timeout(patience, self.read_part()).await;
        self.judged(answer)
    }

    fn judged<T, E>(&mut self, answer: Result<io::Result<T>, E>) -> Result<T, Failure> {
        let answer = answer.map_err(|_| Failure::Lost).and_then(|answer| answer.map_err(|_| Failure::Lost));
        if answer.is_err() {
            self.turn();
        }
        answer
    }

    async fn send(&mut self, request: &Request<'_>) -> Result<(), Failure> {
        if std::mem::take(&mut self.is_waiting) {
            self.open = None;
        }

        let Some(host) = self.gateways.get(self.at) else {
            self.turn();
            return Err(Failure::NotSent);
        };
        // A gateway with another address has restarted, and has closed the connection while it was idle.
        if self.open.as_ref().is_none_or(|open| open.host != host) {
            let Ok(Ok(socket)) = timeout(CONNECT_PATIENCE, (self.gateways.connect)(host.clone())).await else {
                self.turn();
                return Err(Failure::NotSent);
            };
            self.open = Some(Open { host: host.clone(), socket, decoder: Decoder::default() });
        }
        let sent = match &mut self.open {
            Some(open) => open.socket.write_all(&request.bytes(&host)).await,
            None => Err(io::ErrorKind::NotConnected.into()),
        };
        self.judged(Ok::<_, ()>(sent))
    }

    async fn read_head(&mut self, to_head: bool) -> io::Result<Head> {
        loop {
            let open = self.open.as_mut().ok_or(io::ErrorKind::NotConnected)?;
            match open.decoder.head(to_head)? {
                Some(head) if head.status == 100 => {}
                Some(head) => return Ok(head),
                None => self.fill().await?,
            }
        }
    }

    async fn read_part(&mut self) -> io::Result<Option<Vec<u8>>> {
        loop {
            let open = self.open.as_mut().ok_or(io::ErrorKind::NotConnected)?;
            let (part, complete) = open.decoder.body()?;
            if !part.is_empty() {
                return Ok(Some(part));
            }
            if complete {
                return Ok(None);
            }
            self.fill().await?;
        }
    }

    async fn fill(&mut self) -> io::Result<()> {
        let open = self.open.as_mut().ok_or(io::ErrorKind::NotConnected)?;
        let count = open.socket.read(&mut self.buffer).await?;
        if count == 0 {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
        open.decoder.push(&self.buffer[..count]);
        Ok(())
    }
}

#[cfg(test)]
mod tests;
