//! The protocol that a URL names, and appends in each protocol. Pacing and figures do not depend on the protocol.

use std::collections::HashMap;
use std::ops::Range;
use std::sync::{Arc, Mutex, PoisonError};

use crate::args::{NatsArgs, ServerArgs};
use crate::client::Connection;
use crate::nats::{self, Nats};
use crate::redis::{self, Redis};
use crate::target::Target;
use crate::{Error, Malformed};

/// The server under load.
#[derive(Debug, Clone)]
pub(crate) enum Endpoint {
    Http(Target),
    Redis(Redis),
    Nats(Nats),
}

/// A prepared append.
#[derive(Debug)]
pub(crate) struct Append {
    bytes: Vec<u8>,
    messages: usize,
    stream: usize,
    /// Whether the body of an HTTP response has a result for each message.
    has_results: bool,
}

/// The connections of one client, with one append in flight.
pub(crate) enum Writer {
    /// A connection to each node that leads streams.
    Http {
        target: Target,
        connections: HashMap<Arc<str>, Connection>,
        leaders: Leaders,
    },
    Redis(redis::Writer),
    Nats(nats::Writer),
}

/// The node to which each stream was redirected; another node would redirect the next append again.
type Leaders = Arc<Mutex<Vec<Option<Arc<str>>>>>;

impl Endpoint {
    /// Parses the address, and creates the bucket if requested.
    pub(crate) async fn prepare(server: &ServerArgs, nats: NatsArgs) -> Result<Endpoint, Error> {
        Ok(match server.url.trim_end_matches('/').split_once("://") {
            Some(("redis", address)) => Endpoint::Redis(Redis::at(&authority(address, 6379)?)),
            Some(("nats", addresses)) => {
                let authorities = addresses.split(',').map(|address| authority(address, 4222));
                Endpoint::Nats(Nats::at(authorities.collect::<Result<_, _>>()?, nats))
            }
            _ => Endpoint::Http(Target::prepare(server).await?),
        })
    }

    /// Makes the streams `0..count` ready for appends.
    pub(crate) async fn create_streams(&self, count: usize, content_type: &'static str) -> Result<(), Error> {
        match self {
            Endpoint::Http(target) => target.create_streams(count, content_type).await,
            Endpoint::Redis(redis) => redis.ping().await,
            Endpoint::Nats(nats) => nats.create_streams().await,
        }
    }

    /// Prepares an append of `message` to stream `index`. A batch repeats the message: in a JSON array, in a pipeline,
    /// or in publishes that are in flight together.
    pub(crate) fn append(&self, index: usize, content_type: &str, message: &[u8], batch: Option<usize>) -> Append {
        let messages = batch.unwrap_or(1);
        let bytes = match self {
            Endpoint::Http(target) if batch.is_some() => {
                target.post(index, content_type, &[b"[", &*vec![message; messages].join(&b','), b"]"].concat())
            }
            Endpoint::Http(target) => target.post(index, content_type, message),
            Endpoint::Redis(redis) => redis.xadd(index, message).repeat(messages),
            Endpoint::Nats(nats) => nats.publish(index, message).repeat(messages),
        };
        Append { bytes, messages, stream: index, has_results: false }
    }

    /// Prepares one request, pipeline or set of publishes with a JSON message for each of these streams.
    pub(crate) fn append_to_many(&self, streams: Range<usize>, message: &[u8]) -> Append {
        let (messages, stream) = (streams.len(), streams.start);
        let bytes = match self {
            Endpoint::Http(target) => target.post_lines(streams, message),
            Endpoint::Redis(redis) => streams.flat_map(|index| redis.xadd(index, message)).collect(),
            Endpoint::Nats(nats) => streams.flat_map(|index| nats.publish(index, message)).collect(),
        };
        Append { bytes, messages, stream, has_results: true }
    }

    /// New clients of the streams `0..streams`, which connect with their first append.
    pub(crate) fn writers(&self, streams: usize) -> impl Iterator<Item = Writer> {
        let leaders = Arc::new(Mutex::new(vec![None; streams]));
        std::iter::repeat_with(move || match self {
            Endpoint::Http(target) => {
                Writer::Http { target: target.clone(), connections: HashMap::new(), leaders: leaders.clone() }
            }
            Endpoint::Redis(redis) => Writer::Redis(redis.writer()),
            Endpoint::Nats(nats) => Writer::Nats(nats.writer()),
        })
    }
}

impl Writer {
    /// Sends an append and waits until all its messages are acknowledged.
    pub(crate) async fn send(&mut self, append: &Append) -> Result<(), Error> {
        self.send_with("", append).await
    }

    /// The same with additional HTTP headers, each with its line end.
    pub(crate) async fn send_with(&mut self, headers: &str, append: &Append) -> Result<(), Error> {
        let (target, connections, leaders) = match self {
            Writer::Http { target, connections, leaders } => (target, connections, leaders),
            Writer::Redis(writer) => return writer.append(&append.bytes, append.messages).await,
            Writer::Nats(writer) => return writer.append(&append.bytes, append.messages).await,
        };
        let known = || leaders.lock().unwrap_or_else(PoisonError::into_inner);
        let leader = known()[append.stream].as_ref().unwrap_or(target.authority()).clone();
        let mut connection = connections.remove(&leader).unwrap_or_else(|| target.connection_to(leader.clone()));
        let mut results = Vec::new();
        let outcome = if append.has_results {
            connection.fetch(&append.bytes, |piece| results.extend_from_slice(piece)).await
        } else if headers.is_empty() {
            connection.exchange(&append.bytes).await
        } else {
            let line_end = append.bytes.iter().position(|byte| *byte == b'\n').expect("a request has a first line");
            let (line, rest) = append.bytes.split_at(line_end + 1);
            connection.exchange(&[line, headers.as_bytes(), rest].concat()).await
        };
        if *connection.authority() != leader {
            known()[append.stream] = Some(connection.authority().clone());
        }
        connections.insert(connection.authority().clone(), connection);
        match outcome?.status {
            ..300 if append.has_results => check_results(&results, append.messages),
            ..300 => Ok(()),
            status => Err(Error::Status(status)),
        }
    }
}

/// Fails with the status of the first line that is not stored.
fn check_results(results: &[u8], lines: usize) -> Result<(), Error> {
    let mut count = 0;
    for line in str::from_utf8(results).unwrap_or_default().lines() {
        match line.splitn(3, ':').nth(2).and_then(|rest| rest.get(..3)?.parse().ok()) {
            Some(..300) => count += 1,
            Some(status) => return Err(Error::Status(status)),
            None => break,
        }
    }
    if count == lines { Ok(()) } else { Err(Malformed("results").into()) }
}

/// `host:port` of an address whose port may be missing.
fn authority(address: &str, port: u16) -> Result<String, Error> {
    if address.is_empty() || address.contains(['/', '@', ',']) {
        return Err(Error::Url);
    }
    Ok(if address.contains(':') { address.to_owned() } else { format!("{address}:{port}") })
}

#[cfg(test)]
mod tests;
