//! The receiver of webhooks. It answers with `done`, calls back later, or fails.

use std::io;
use std::net::Ipv4Addr;
use std::sync::Arc;

use rand::rngs::StdRng;
use rand::{RngExt as _, SeedableRng as _};
use tokio::io::{AsyncBufReadExt as _, AsyncReadExt as _, AsyncWriteExt as _, BufReader};
use tokio::net::TcpListener;
use tokio::task::JoinSet;

use super::round::{Round, parse, pause};
use super::worker::{Kind, Wake};
use crate::client::{Opening, Socket};
use crate::model::{List, fail};
use crate::violation::{Violation, ViolationKind};

/// Where the load receives webhooks.
pub struct Listener {
    /// Its URL for gateways, without a path.
    pub url: String,
    /// Waits for the next connection.
    pub accept: Box<dyn Fn() -> Opening + Send + Sync>,
}

impl Listener {
    /// Listens on a free port of the loopback interface.
    pub(crate) async fn on_loopback() -> io::Result<Listener> {
        let listener = Arc::new(TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await?);
        let url = format!("http://{}", listener.local_addr()?);
        let accept = move || -> Opening {
            let listener = listener.clone();
            Box::pin(async move { Ok(Box::new(listener.accept().await?.0) as Box<dyn Socket>) })
        };
        Ok(Listener { url, accept: Box::new(accept) })
    }
}

impl Round {
    /// Serves until the task is aborted.
    pub(super) async fn receive(self: Arc<Self>, listener: Arc<Listener>, list: List) -> Result<(), Violation> {
        let (mut random, mut requests) = (self.random(50), JoinSet::new());
        loop {
            let socket =
                (listener.accept)().await.or_else(|error| fail(ViolationKind::Unexpected, error.to_string()))?;
            while requests.try_join_next().is_some() {}
            self.spawn(&mut requests, "webhook", self.clone().answer(socket, StdRng::from_rng(&mut random), list));
        }
    }

    async fn answer(
        self: Arc<Self>,
        mut socket: Box<dyn Socket>,
        mut random: StdRng,
        list: List,
    ) -> Result<(), Violation> {
        // The gateway may have died, or the request belongs to an earlier round.
        let Some((_, body)) = read_request(&mut socket).await.filter(|(path, _)| *path == self.bucket) else {
            return Ok(());
        };
        // A request can be arbitrarily late, so its links may be those of any incarnation.
        let wake = Wake::parse(Kind::Webhook, &parse(&body)?, 0)?;
        let kind = Kind::Webhook as usize;
        {
            let models = &mut *self.models();
            self.note_stream(&mut models.leases[kind], &wake)?;
            models.leases[kind].woken(wake.generation, self.now())?;
            models.work[kind].check_cursors(&mut models.history, &wake.links, list, 0)?;
        }
        self.count("webhooks");
        let mut client = self.connect(&mut random);
        match if self.is_written() { 99 } else { random.random_range(0..100) } {
            0..2 => {}
            2..4 => respond(socket, "500 Internal Server Error", "").await,
            4..50 => {
                respond(socket, "200 OK", "{}").await;
                self.handle(&mut client, &mut random, &wake).await?;
            }
            _ => {
                for mut link in wake.links.iter().filter(|link| link.has_pending).cloned() {
                    // The page of a replica that lags can end before the tail.
                    while link.acked.index < link.tail.index
                        && let Some(read) = self.read_link(&mut client, &link, 1000).await?
                    {
                        link.acked = read.next;
                        let messages = read.messages.into_iter().filter(|(_, index)| *index < link.tail.index);
                        self.models().work[kind].handled(messages);
                    }
                }
                pause(&mut random, if self.is_written() { 0 } else { 400 }).await;
                self.models().leases[kind].ending(wake.generation);
                respond(socket, "200 OK", r#"{"done":true}"#).await;
            }
        }
        Ok(())
    }
}

/// The path and the body of a request; `None` if it is incomplete.
async fn read_request(socket: &mut Box<dyn Socket>) -> Option<(String, String)> {
    let (mut reader, mut head) = (BufReader::new(socket), String::new());
    while !head.ends_with("\r\n\r\n") {
        reader.read_line(&mut head).await.ok().filter(|count| *count > 0)?;
    }
    let length = head.to_lowercase().split_once("content-length:")?.1.lines().next()?.trim().parse().ok()?;
    let mut body = vec![0; length];
    reader.read_exact(&mut body).await.ok()?;
    Some((head.split(' ').nth(1)?.to_owned(), String::from_utf8(body).ok()?))
}

async fn respond(mut socket: Box<dyn Socket>, status: &str, body: &str) {
    let head = format!("HTTP/1.1 {status}\r\nContent-Type: application/json\r\nContent-Length: {}\r\n", body.len());
    // Without an answer the gateway sends the webhook again.
    let _ = socket.write_all(format!("{head}Connection: close\r\n\r\n{body}").as_bytes()).await;
    let _ = socket.shutdown().await;
}
