//! NATS JetStream as the server under load. Each stream of a benchmark is a subject of a JetStream stream with file
//! storage. A publish waits for its acknowledgement, and a reader is a consumer, so it only sees stored messages.

mod frame;

use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use serde_json::{Value, json};
use tokio::time::{Instant, sleep, timeout};

use self::frame::{Frame, Message};
use crate::args::NatsArgs;
use crate::link::{self, Link};
use crate::target::unique_name;
use crate::{Error, Malformed};

/// NATS may drop a request without a reply. Its client libraries wait this long.
const REPLY_PATIENCE: Duration = Duration::from_secs(5);
/// How long a new cluster may take to elect its leaders.
const SETUP_PATIENCE: Duration = Duration::from_secs(30);
const SETUP_PAUSE: Duration = Duration::from_millis(100);
/// The ID of the subscription for replies. That for the deliveries of a consumer is 2.
const REPLIES: &[u8] = b"1";

/// The addresses of the servers, and the names that this run uses.
#[derive(Debug, Clone)]
pub(crate) struct Nats {
    authorities: Arc<[String]>,
    /// Connections so far. Client libraries choose a random server, so connections go to the servers in turn.
    connections: Arc<AtomicUsize>,
    run: Arc<str>,
    args: NatsArgs,
}

impl Nats {
    /// Servers at `host:port`, with unique names of streams.
    pub(crate) fn at(authorities: Vec<String>, args: NatsArgs) -> Nats {
        Nats { authorities: authorities.into(), connections: Arc::default(), run: unique_name().into(), args }
    }

    /// Creates the JetStream streams. Their leaders answer, so they accept messages afterwards.
    pub(crate) async fn create_streams(&self) -> Result<(), Error> {
        let give_up = Instant::now() + SETUP_PATIENCE;
        for index in 0..self.args.nats_streams {
            while let Err(error) = in_time(self.create_stream(index)).await {
                if Instant::now() >= give_up {
                    return Err(Error::Setup(error.to_string()));
                }
                sleep(SETUP_PAUSE).await;
            }
        }
        Ok(())
    }

    async fn create_stream(&self, index: usize) -> Result<(), Error> {
        let name = self.jetstream(index);
        let replicas = self.args.nats_replicas;
        let config =
            json!({"name": name, "subjects": [format!("{name}.*")], "storage": "file", "num_replicas": replicas});
        let mut session = self.connect().await?;
        session.request(&format!("$JS.API.STREAM.CREATE.{name}"), &config).await?;
        session.next(|message| message.response().map(|_| ())).await?
    }

    /// A publish of one message to stream `index`, without the reply subject, which belongs to a connection.
    pub(crate) fn publish(&self, index: usize, message: &[u8]) -> Vec<u8> {
        [format!("PUB {} {}\r\n", self.subject(index), message.len()).as_bytes(), message, b"\r\n"].concat()
    }

    /// A connection for appends.
    pub(crate) fn writer(&self) -> Writer {
        Writer { nats: self.clone(), session: None, output: Vec::new() }
    }

    /// Opens a connection and requests a consumer of stream `index` from a sequence number on. Like the ordered
    /// consumers of client libraries it is pushed, needs no acknowledgements, and has one replica in memory.
    pub(crate) async fn reader(&self, index: usize, sequence: u64) -> Result<Reader, Error> {
        let mut session = self.connect().await?;
        let (name, deliveries) = (self.jetstream(index), format!("{}.d", session.inbox));
        session.link.send(format!("SUB {deliveries} 2\r\n").as_bytes()).await?;
        let config = json!({
            "deliver_subject": deliveries,
            "filter_subject": self.subject(index),
            "deliver_policy": "by_start_sequence",
            "opt_start_seq": sequence,
            "ack_policy": "none",
            "num_replicas": 1,
            "mem_storage": true,
        });
        session
            .request(&format!("$JS.API.CONSUMER.CREATE.{name}"), &json!({"stream_name": name, "config": config}))
            .await?;
        Ok(Reader { session })
    }

    async fn connect(&self) -> Result<Session, Error> {
        let number = self.connections.fetch_add(1, Ordering::Relaxed);
        let mut link = Link::connect(&self.authorities[number % self.authorities.len()]).await?;
        let inbox = format!("_INBOX.{}.{number}", self.run);
        let options = r#"{"verbose":false,"pedantic":false,"protocol":1,"headers":true,"no_responders":true}"#;
        link.send(format!("CONNECT {options}\r\nSUB {inbox} 1\r\n").as_bytes()).await?;
        Ok(Session { link, inbox })
    }

    /// The JetStream stream that stores stream `index`.
    fn jetstream(&self, index: usize) -> String {
        format!("{}-{}", self.run, index % self.args.nats_streams)
    }

    fn subject(&self, index: usize) -> String {
        format!("{}.{index}", self.jetstream(index))
    }
}

/// A connection that opens on demand. After a failure it has a new inbox, so a late acknowledgement cannot count.
pub(crate) struct Writer {
    nats: Nats,
    session: Option<Session>,
    output: Vec<u8>,
}

impl Writer {
    /// Sends `count` results of [`Nats::publish`] and waits for all acknowledgements. It fails if any is an error.
    pub(crate) async fn append(&mut self, mut publishes: &[u8], count: usize) -> Result<(), Error> {
        let mut session = match self.session.take() {
            Some(session) => session,
            None => self.nats.connect().await?,
        };
        self.output.clear();
        while let Some((line, line_bytes)) = link::line(publishes) {
            let subject_end =
                line.iter().rposition(|byte| *byte == b' ').expect("a publish has a subject and a length");
            let publish;
            (publish, publishes) = publishes.split_at(line_bytes + link::length(&line[subject_end + 1..])? + 2);
            self.output.extend_from_slice(&publish[..=subject_end]);
            self.output.extend_from_slice(session.inbox.as_bytes());
            self.output.extend_from_slice(&publish[subject_end..]);
        }
        let mut outcome = Ok(());
        in_time(async {
            session.link.send(&self.output).await?;
            for _ in 0..count {
                if let Err(error) = session.next(|message| message.acknowledgement()).await? {
                    outcome = Err(error);
                }
            }
            Ok(())
        })
        .await?;
        self.session = Some(session);
        outcome
    }
}

/// The connection of one consumer.
pub(crate) struct Reader {
    session: Session,
}

/// What a consumer receives. Messages may overtake `Created`.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Delivery<'a> {
    /// The consumer exists.
    Created { up_to_date: bool },
    /// A stored message.
    Message { sequence: u64, up_to_date: bool, payload: &'a [u8] },
}

impl Reader {
    /// Waits for the next delivery and passes it to `sink`.
    pub(crate) async fn next<T>(&mut self, sink: impl FnOnce(Delivery<'_>) -> T) -> Result<T, Error> {
        let deliver = |message: Message<'_>| {
            if message.subscription == REPLIES {
                return Ok(sink(Delivery::Created { up_to_date: message.response()?["num_pending"] == 0 }));
            }
            let (sequence, pending) = message.position().ok_or(Malformed("delivery"))?;
            Ok(sink(Delivery::Message { sequence, up_to_date: pending == 0, payload: message.payload }))
        };
        self.session.next(deliver).await?
    }
}

/// An open connection with a subscription to its inbox.
struct Session {
    link: Link,
    inbox: String,
}

impl Session {
    async fn request(&mut self, subject: &str, body: &Value) -> Result<(), Error> {
        let body = body.to_string();
        self.link.send(format!("PUB {subject} {} {}\r\n{body}\r\n", self.inbox, body.len()).as_bytes()).await
    }

    /// Passes the next message to `sink`, and answers pings until then.
    async fn next<T>(&mut self, sink: impl FnOnce(Message<'_>) -> T) -> Result<T, Error> {
        loop {
            let Some((frame, length)) = Frame::parse(self.link.unparsed())? else {
                self.link.fill().await?;
                continue;
            };
            match frame {
                Frame::Message(message) => {
                    let result = sink(message);
                    self.link.consume(length);
                    return Ok(result);
                }
                Frame::Error(text) => {
                    return Err(Error::Refused { code: "ERR".to_owned(), text: String::from_utf8_lossy(text).into() });
                }
                Frame::Ping => self.link.send(b"PONG\r\n").await?,
                Frame::Other => {}
            }
            self.link.consume(length);
        }
    }
}

/// Limits the wait for a reply.
pub(crate) async fn in_time<T>(reply: impl Future<Output = Result<T, Error>>) -> Result<T, Error> {
    timeout(REPLY_PATIENCE, reply).await.map_err(|_| io::Error::from(io::ErrorKind::TimedOut))?
}

#[cfg(test)]
mod tests;
