//! An HTTP server under load: its address, the requests for it, and the preparation of streams.

use std::hash::{BuildHasher, Hasher, RandomState};
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use rustls::ClientConfig;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep};

use crate::args::ServerArgs;
use crate::client::Connection;
use crate::{Error, socket};

/// The type of streams with arbitrary bytes.
pub(crate) const BYTES: &str = "application/octet-stream";
/// How long a server may take to accept requests, and a busy one to create a stream.
const SETUP_PATIENCE: Duration = Duration::from_secs(15);
const SETUP_PAUSE: Duration = Duration::from_millis(100);
const SETUP_CONNECTIONS: usize = 16;
const BUFFER_BYTES: usize = 8 * 1024;

/// The location of the streams, and the names that this run uses.
#[derive(Debug, Clone)]
pub(crate) struct Target {
    authority: Arc<str>,
    tls: Option<Arc<ClientConfig>>,
    /// The header with the access token and its line end, or nothing.
    token: Arc<str>,
    root: Arc<str>,
    /// Makes the stream names of this run unique.
    run: Arc<str>,
}

impl Target {
    /// Parses the address, and creates the bucket if requested.
    pub(crate) async fn prepare(args: &ServerArgs) -> Result<Target, Error> {
        let (scheme, authority) = args.url.trim_end_matches('/').split_once("://").ok_or(Error::Url)?;
        let (port, tls) = match scheme {
            "http" => (80, None),
            "https" => (443, Some(socket::trust(args.ca.as_deref())?)),
            _ => return Err(Error::Url),
        };
        if authority.is_empty() || authority.contains('/') {
            return Err(Error::Url);
        }
        let authority = if authority.contains(':') { authority.to_owned() } else { format!("{authority}:{port}") };
        let token = args.token.as_ref().map(|token| format!("Authorization: Bearer {}\r\n", token.trim()));
        let token = token.unwrap_or_default().into();
        let target = Target { tls, token, ..Target::at(&authority, &args.root) };
        if args.create_bucket {
            let Target { root, authority, token, .. } = &target;
            let request = format!("PUT {root} HTTP/1.1\r\nHost: {authority}\r\n{token}Content-Length: 0\r\n\r\n");
            // Some servers report an existing bucket as a conflict.
            target.set_up(&mut target.connection(), request.as_bytes(), |status| status < 300 || status == 409).await?;
        }
        Ok(target)
    }

    /// A server at `host:port`, with unique stream names.
    pub(crate) fn at(authority: &str, root: &str) -> Target {
        Target {
            authority: authority.into(),
            tls: None,
            token: "".into(),
            root: format!("/{}", root.trim_matches('/')).into(),
            run: unique_name().into(),
        }
    }

    /// The address from the URL.
    pub(crate) fn authority(&self) -> &Arc<str> {
        &self.authority
    }

    /// A connection for small responses.
    pub(crate) fn connection(&self) -> Connection {
        self.connection_with(BUFFER_BYTES)
    }

    /// The same to another node.
    pub(crate) fn connection_to(&self, authority: Arc<str>) -> Connection {
        Connection::new(authority, BUFFER_BYTES).with_tls(self.tls.clone())
    }

    /// A connection with a buffer of the given size.
    pub(crate) fn connection_with(&self, buffer_bytes: usize) -> Connection {
        Connection::new(self.authority.clone(), buffer_bytes).with_tls(self.tls.clone())
    }

    /// A request that creates stream `index` of this run.
    pub(crate) fn put(&self, index: usize, content_type: &str) -> Vec<u8> {
        self.request("PUT", index, "", &format!("Content-Type: {content_type}\r\nContent-Length: 0\r\n"))
    }

    /// A request that appends `body` to stream `index`.
    pub(crate) fn post(&self, index: usize, content_type: &str, body: &[u8]) -> Vec<u8> {
        let headers = format!("Content-Type: {content_type}\r\nContent-Length: {}\r\n", body.len());
        let mut request = self.request("POST", index, "", &headers);
        request.extend_from_slice(body);
        request
    }

    /// A request that appends a JSON message to each of these streams.
    pub(crate) fn post_lines(&self, streams: Range<usize>, message: &[u8]) -> Vec<u8> {
        let (Target { authority, token, root, run, .. }, message) = (self, String::from_utf8_lossy(message));
        let body: String =
            streams.map(|index| format!("{{\"stream\":\"{run}-{index}\",\"data\":{message}}}\n")).collect();
        let length = body.len();
        format!(
            "POST {root}/__ds/append HTTP/1.1\r\nHost: {authority}\r\n{token}Content-Length: {length}\r\n\r\n{body}"
        )
        .into()
    }

    /// A request that reads stream `index`; `query` starts with a question mark.
    pub(crate) fn get(&self, index: usize, query: &str) -> Vec<u8> {
        self.request("GET", index, query, "")
    }

    fn request(&self, method: &str, index: usize, query: &str, headers: &str) -> Vec<u8> {
        let Target { authority, token, root, run, .. } = self;
        format!("{method} {root}/{run}-{index}{query} HTTP/1.1\r\nHost: {authority}\r\n{token}{headers}\r\n")
            .into_bytes()
    }

    /// Creates the streams `0..count`.
    pub(crate) async fn create_streams(&self, count: usize, content_type: &'static str) -> Result<(), Error> {
        let next = Arc::new(AtomicUsize::new(0));
        let mut tasks = JoinSet::<Result<(), Error>>::new();
        for _ in 0..SETUP_CONNECTIONS.min(count) {
            let (target, next) = (self.clone(), next.clone());
            tasks.spawn(async move {
                let mut connection = target.connection();
                loop {
                    let index = next.fetch_add(1, Ordering::Relaxed);
                    if index >= count {
                        return Ok(());
                    }
                    let request = target.put(index, content_type);
                    target.set_up(&mut connection, &request, |status| status < 300).await?;
                }
            });
        }
        tasks.join_all().await.into_iter().collect()
    }

    /// Sends a preparatory request until it succeeds or is refused for good.
    pub(crate) async fn set_up(
        &self,
        connection: &mut Connection,
        request: &[u8],
        good: fn(u16) -> bool,
    ) -> Result<(), Error> {
        let give_up = Instant::now() + SETUP_PATIENCE;
        loop {
            let trouble = match connection.exchange(request).await {
                Ok(head) if good(head.status) => return Ok(()),
                Ok(head) if head.status < 500 && head.status != 429 => return Err(Error::Status(head.status)),
                Ok(head) => format!("status {}", head.status),
                Err(error) => error.to_string(),
            };
            if Instant::now() >= give_up {
                return Err(Error::Setup(trouble));
            }
            sleep(SETUP_PAUSE).await;
        }
    }
}

/// A name that no other run uses.
pub(crate) fn unique_name() -> String {
    format!("bench-{:016x}", RandomState::new().build_hasher().finish())
}
