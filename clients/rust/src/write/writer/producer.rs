//! The producer of a writer. Its epoch fences earlier instances; it is derived from the epoch that the server knows, never from the
//! clock of this machine.

use std::sync::Arc;

use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use http::Method;

use super::fence::Fence;
use super::liveness::Liveness;
use super::pipeline::{IN_FLIGHT_MAX, Target};
use super::queue::Batch;
use crate::transport::Transport;
use crate::transport::error::{code, warn};
use crate::transport::request::{Repeat, Request};
use crate::write::lines::{Line, LineProducer, StoredLines};
use crate::write::timer::ProducerEpoch;
use crate::{ContentKind, Error, Offset, Stream};

/// The longest producer id.
const NAME_BYTES_MAX: usize = 256;
/// The largest epoch and number of an append.
const NUMBER_MAX: u64 = (1 << 53) - 1;
/// An instance draws its epoch from this many epochs after the current one, so that instances that start together have different
/// ones.
const EPOCHS: u64 = 1 << 24;
/// The same, if the current epoch is a time in milliseconds from an older client. That client can take over again after a minute.
const EPOCHS_OF_CLOCK: u64 = 60_000;
/// The first epoch that is a time in milliseconds: the year 2004.
const CLOCK: u64 = 1 << 40;
/// How often an instance that has stored nothing yet draws a new epoch because the stream has forgotten it.
const CLAIMS_MAX: u32 = 10;

/// Headers with the state of a producer: its epoch, or the next number in the epoch 0.
const EPOCH: &str = "producer-epoch";
const EXPECTED: &str = "producer-expected-seq";

/// One instance of a producer of one stream.
pub(super) struct Producer {
    stream: Stream,
    transport: Transport,
    path: String,
    content_type: String,
    name: String,
    /// Whether other instances may use the same name.
    is_shared: bool,
    /// Whether the first append may create the stream.
    creates: bool,
    epoch: u64,
    /// The epoch is that of a lease. Another one could fence the next holder.
    is_epoch_fixed: bool,
    /// The condition of the first append to a leased stream. A later stream of that name has other offsets.
    claimed_tail: Option<Offset>,
    /// Whether an earlier attempt of the handler may have closed the stream.
    is_retry: bool,
    /// Epochs that were drawn since an append was stored.
    claims: u32,
    has_stored: bool,
    liveness: Option<Arc<Liveness>>,
}

impl Producer {
    pub(super) fn new(
        stream: Stream,
        content_type: String,
        name: Option<String>,
        creates: bool,
        fence: Option<&dyn Fence>,
        liveness: Option<Arc<Liveness>>,
    ) -> Producer {
        let is_shared = name.is_some();
        let name = name.unwrap_or_else(|| format!("ursula-{:032x}", rand::random::<u128>()));
        let transport = stream.transport().hedged();
        let path = stream.path();
        Producer {
            stream,
            transport,
            path,
            content_type,
            name,
            is_shared,
            creates,
            epoch: fence.map_or(0, Fence::epoch),
            is_epoch_fixed: fence.is_some(),
            claimed_tail: fence.and_then(Fence::claimed_tail),
            is_retry: fence.is_some_and(Fence::is_retry),
            claims: 0,
            has_stored: false,
            liveness,
        }
    }

    /// Whether the producer may continue after a refusal of an append that was certainly not stored.
    fn may_continue(&mut self, refusal: &Error) -> bool {
        if refusal.has_code(code::STREAM_NOT_FOUND) {
            // A stream that disappears later takes stored messages with it.
            return std::mem::take(&mut self.creates);
        }
        if self.is_epoch_fixed {
            // If the leased stream has only grown, the append needs no condition.
            let Some(conflict) = refusal.conflict() else { return false };
            return self.claimed_tail.take_if(|claimed| claimed.has_same_check(&conflict.tail)).is_some();
        }
        if !refusal.has_code(code::STALE_EPOCH) || refusal.may_be_applied() || self.claims >= CLAIMS_MAX {
            return false;
        }
        // The stream has forgotten the producer.
        refusal.header(EPOCH).and_then(|epoch| epoch.parse().ok()) == Some(self.epoch)
    }

    async fn begin_epoch(&mut self, refusal: Option<Error>) -> Result<(), Error> {
        let is_missing = refusal.as_ref().is_some_and(|refusal| refusal.has_code(code::STREAM_NOT_FOUND));
        let is_stale = refusal.is_some() && !is_missing;
        if let Some(refusal) = refusal
            && !self.may_continue(&refusal)
        {
            return Err(self.explained(refusal));
        }
        if is_missing {
            self.stream.create_missing(&self.content_type).await?;
        }
        if self.is_epoch_fixed {
            return Ok(());
        }
        self.claims += 1;
        if !self.is_shared {
            self.epoch += u64::from(is_stale);
            return Ok(());
        }
        match self.draw().await {
            // Instances that find no stream at the same time need different epochs, too.
            Err(error) if error.has_code(code::STREAM_NOT_FOUND) && std::mem::take(&mut self.creates) => {
                self.stream.create_missing(&self.content_type).await?;
                self.draw().await
            }
            // The append gets the same error, unless it is not needed.
            Err(error) if error.has_code(code::STREAM_CLOSED) => Ok(()),
            drawn => drawn,
        }
    }

    /// Draws an epoch after the current one.
    async fn draw(&mut self) -> Result<(), Error> {
        // This number is never the next one, so the server refuses the append and returns the state of the producer.
        let content = if ContentKind::of(&self.content_type) == ContentKind::Json { "0" } else { "?" };
        let mut request = self.request(Repeat::Read, 0, NUMBER_MAX);
        (request.body, request.wanted) = (content.into(), &[EPOCH, EXPECTED]);
        let response = self.transport.send(&request).await?;
        let number = |name| response.header(name).and_then(|value| value.parse::<u64>().ok());
        let first = match (number(EPOCH), number(EXPECTED)) {
            // There is no epoch after the last one: the append will be refused.
            (Some(NUMBER_MAX), _) | (None, Some(0)) => 0,
            (Some(current), _) => current + 1,
            (None, _) => 1,
        };
        let epochs = if first < CLOCK { EPOCHS } else { EPOCHS_OF_CLOCK };
        self.epoch = rand::random_range(first..=NUMBER_MAX.min(first + epochs - 1));
        Ok(())
    }

    fn request(&self, repeat: Repeat, epoch: u64, number: u64) -> Request {
        producer_request(&self.path, &self.content_type, &self.name, repeat, (epoch, number))
    }

    /// The refusal with advice for the user of a writer. That of the server is for a program that numbers its appends itself.
    fn explained(&self, refusal: Error) -> Error {
        let name = self.stream.name();
        if self.claimed_tail.is_some()
            && [code::OFFSET_MISMATCH, code::STREAM_NOT_FOUND].iter().any(|code| refusal.has_code(code))
        {
            let message = format!("the stream {name} was deleted or has expired while its event was handled");
            return Error::reported(code::STREAM_NOT_FOUND, message);
        }

        let is_gone = [code::STREAM_NOT_FOUND, code::STREAM_GONE, code::GAP].iter().any(|code| refusal.has_code(code));
        if !is_gone || !self.has_stored {
            return refusal;
        }
        refusal.reworded(&format!(
            "the stream {name} was deleted or has expired since this writer began: open a new writer"
        ))
    }
}

/// The writer that an earlier holder of a lease had for the same stream.
struct Predecessor {
    stream: Stream,
    content_type: String,
    name: String,
}

impl Predecessor {
    /// The tail, if the predecessor has closed the stream. A closed stream accepts only a copy of the append that closed it.
    async fn closed_at(&self, refusal: &Error, own_epoch: u64) -> Option<Offset> {
        let last = |name| refusal.header(name).and_then(|value| value.parse::<u64>().ok());
        let epoch = last(EPOCH).filter(|epoch| *epoch < own_epoch && refusal.has_code(code::STREAM_CLOSED))?;
        let tail = refusal.next_offset()?;

        let numbers = (epoch, last("producer-seq")?);
        let mut copy =
            producer_request(&self.stream.path(), &self.content_type, &self.name, Repeat::Idempotent, numbers);
        copy.headers.extend([("stream-closed", "true".to_owned()), condition(&tail)]);

        self.stream.transport().send(&copy).await.ok().map(|_| tail)
    }
}

fn condition(tail: &Offset) -> (&'static str, String) {
    ("if-match", format!("\"{}\"", tail.as_str()))
}

/// An append without its body, with the epoch and the number of a producer.
pub(crate) fn producer_request(
    path: &str,
    content_type: &str,
    name: &str,
    repeat: Repeat,
    (epoch, number): (u64, u64),
) -> Request {
    let mut request = Request::new(Method::POST, path.to_owned(), repeat);
    request.headers = vec![
        ("producer-id", name.to_owned()),
        (EPOCH, epoch.to_string()),
        ("producer-seq", number.to_string()),
        ("content-type", content_type.to_owned()),
    ];
    request
}

/// A proxy can repeat any request, so a refusal may answer the copy of an append that is stored.
pub(crate) fn tail_if_stored(refusal: Error, epoch: u64, number: u64) -> Result<Offset, Error> {
    let last = |name| refusal.header(name).and_then(|value| value.parse::<u64>().ok());
    if refusal.has_code(code::STREAM_CLOSED) && last(EPOCH) == Some(epoch) && last("producer-seq") >= Some(number) {
        return refusal.next_offset().ok_or(refusal);
    }
    if last(EPOCH) <= Some(epoch) {
        return Err(refusal);
    }
    // The server remembers nothing of earlier epochs.
    let fenced = refusal.hiding_copy();
    if !fenced.has_code(code::STALE_EPOCH) {
        return Err(fenced);
    }
    // The server advises a greater epoch, which would fence the successor.
    Err(fenced.reworded("another writer has taken over, so this one must stop"))
}

/// Checks that a name can be a producer id.
pub(super) fn check_name(name: &str) -> Result<(), Error> {
    if name.trim().is_empty() || name.len() > NAME_BYTES_MAX || !name.bytes().all(|byte| matches!(byte, b' '..=b'~')) {
        let rule = format!("1 to {NAME_BYTES_MAX} printable characters of ASCII");
        return Err(Error::invalid(format!("{name:?} cannot be the name of a writer, which has {rule}")));
    }
    Ok(())
}

impl Target for Producer {
    fn append(&self, number: u64, batch: &Batch) -> BoxFuture<'static, Result<Offset, Error>> {
        let mut request = self.request(Repeat::Idempotent, self.epoch, number);
        request.body = batch.body.clone();
        if batch.closes {
            request.headers.push(("stream-closed", "true".to_owned()));
        }
        request.headers.extend(self.claimed_tail.iter().filter(|_| number == 0).map(condition));

        let transport = self.transport.clone();
        let epoch = self.epoch;
        let predecessor = self.is_retry.then(|| Predecessor {
            stream: self.stream.clone(),
            content_type: self.content_type.clone(),
            name: self.name.clone(),
        });

        async move {
            let refusal = match transport.send(&request).await {
                Ok(response) => return response.next_offset(),
                Err(refusal) => refusal,
            };

            if let Some(predecessor) = predecessor
                && let Some(tail) = predecessor.closed_at(&refusal, epoch).await
            {
                if number == 0 {
                    let name = predecessor.stream.name();
                    warn(&format!("an earlier attempt has finished {name}, so the output of this one is dropped"));
                }
                return Ok(tail);
            }
            tail_if_stored(refusal, epoch, number)
        }
        .boxed()
    }

    fn append_lines<'a>(&'a self, number: u64, batches: &'a [Batch]) -> BoxFuture<'a, StoredLines> {
        let line = |(seq, batch): (u64, &Batch)| Line {
            stream: self.stream.name(),
            content_type: &self.content_type,
            body: batch.body.clone(),
            producer: LineProducer { id: &self.name, epoch: self.epoch, seq },
            if_match: None,
        };
        let lines: Vec<Line<'_>> = (number..).zip(batches).take_while(|(_, batch)| batch.is_line).map(line).collect();

        self.stream.client.append_lines(lines).boxed()
    }

    fn begin(&mut self, refusal: Option<Error>) -> BoxFuture<'_, Result<(), Error>> {
        self.begin_epoch(refusal).boxed()
    }

    fn window(&mut self) -> BoxFuture<'_, usize> {
        (self.claims, self.creates, self.has_stored) = (0, false, true);
        if let Some(liveness) = &self.liveness {
            liveness.set_producer(ProducerEpoch { id: self.name.clone(), epoch: self.epoch });
        }
        async {
            if !self.transport.keeps_order()
                && let Some(in_order) = self.transport.in_order(&self.path).await
            {
                self.transport = in_order;
            }
            if self.transport.keeps_order() { IN_FLIGHT_MAX } else { 1 }
        }
        .boxed()
    }
}
