//! Appends that return when they are stored. Each is the first append of a new epoch of the client's producer, so it depends on
//! nothing that the server remembers: a stream may be deleted or replaced between two of them.

use bytes::Bytes;
use futures_util::FutureExt;
use http::{Method, StatusCode};
use serde::Serialize;

use crate::transport::error::code;
use crate::transport::request::{Repeat, Request, encoded};
use crate::write::message::Encoded;
use crate::write::writer::{producer_request, tail_if_stored, writers_settled};
use crate::{ContentKind, Error, Offset, Position, Stream};

/// How often one append creates a stream that another client keeps deleting.
const CREATES_MAX: u32 = 5;

impl Stream {
    /// Appends a message, and creates a missing stream. Returns when the message is stored, with an offset after it.
    ///
    /// Appends of a client to one stream are sent one after the other, in the order in which they were first polled. A
    /// [`Writer`](crate::Writer) is faster for many messages. A call that is cancelled may be stored, but not after a later one.
    ///
    /// # Errors
    /// The message is not stored, unless [`Error::may_be_applied`].
    pub async fn append<T: Serialize + ?Sized>(&self, message: &T) -> Result<Offset, Error> {
        self.store(Encoded::one(self.kind(), message)?, None).await
    }

    /// Appends JSON messages or texts as one append: all or none, and nothing between them.
    ///
    /// # Errors
    /// Those of [`Stream::append`].
    pub async fn append_many<T: Serialize>(&self, messages: impl IntoIterator<Item = T>) -> Result<Offset, Error> {
        let messages = Encoded::many(self.kind(), messages)?;
        self.store(messages, None).await
    }

    /// Appends text, a record, or the JSON text of one message.
    ///
    /// # Errors
    /// Those of [`Stream::append`].
    pub async fn append_bytes(&self, bytes: impl Into<Bytes>) -> Result<Offset, Error> {
        self.store(Encoded::bytes(self.kind(), bytes.into())?, None).await
    }

    /// Appends a message only if the stream ends at the offset `tail`, or is empty or missing for [`Position::Start`]. Returns the
    /// offset after the message, which can be the next condition.
    ///
    /// # Errors
    /// A [conflict](Error::conflict) if the stream ends elsewhere, and those of [`Stream::append`].
    pub async fn append_if_match<T: Serialize + ?Sized>(
        &self,
        message: &T,
        tail: impl Into<Position>,
    ) -> Result<Offset, Error> {
        self.store(Encoded::one(self.kind(), message)?, Some(condition(tail.into())?)).await
    }

    /// [`Stream::append_many`] with the condition of [`Stream::append_if_match`].
    ///
    /// # Errors
    /// Those of [`Stream::append_if_match`].
    pub async fn append_many_if_match<T: Serialize>(
        &self,
        messages: impl IntoIterator<Item = T>,
        tail: impl Into<Position>,
    ) -> Result<Offset, Error> {
        let messages = Encoded::many(self.kind(), messages)?;
        self.store(messages, Some(condition(tail.into())?)).await
    }

    /// [`Stream::append_bytes`] with the condition of [`Stream::append_if_match`].
    ///
    /// # Errors
    /// Those of [`Stream::append_if_match`].
    pub async fn append_bytes_if_match(
        &self,
        bytes: impl Into<Bytes>,
        tail: impl Into<Position>,
    ) -> Result<Offset, Error> {
        self.store(Encoded::bytes(self.kind(), bytes.into())?, Some(condition(tail.into())?)).await
    }

    /// Closes the stream after the earlier appends and the accepted messages of its writers. Returns its end.
    ///
    /// # Errors
    /// The stream is missing, or the token does not permit it.
    pub async fn close(&self) -> Result<Offset, Error> {
        let mut request = Request::new(Method::POST, self.own_path()?, Repeat::Idempotent);
        request.headers.push(("stream-closed", "true".to_owned()));
        self.after_appends(self.transport().hedged().send(&request).boxed()).await?.next_offset()
    }

    /// Runs a request that ends the stream after the earlier appends and the accepted messages of writers, which would
    /// otherwise fail, or create the stream again.
    pub(crate) async fn after_appends<T>(&self, request: impl Future<Output = T>) -> T {
        let path = self.path();
        let call = self.client.order().queue(&path);
        let _sending = call.lock.lock().await;
        writers_settled(self).await;

        request.await
    }

    fn kind(&self) -> ContentKind {
        ContentKind::of(self.content_type())
    }

    async fn store(&self, messages: Encoded, condition: Option<Offset>) -> Result<Offset, Error> {
        let (order, path) = (self.client.order(), self.own_path()?);
        let call = order.queue(&path);
        let _sending = call.lock.lock().await;
        // One stream can have two paths, and so two queues, whose appends must not fence each other.
        let producer = format!("ursula-{:032x}-{}", order.id, encoded(self.client.named_bucket().unwrap_or_default()));
        // The greater epoch fences an earlier append that was given up and is still on its way.
        let epoch = order.next_number();
        let mut request = producer_request(&path, self.content_type(), &producer, Repeat::Idempotent, (epoch, 0));
        request.headers.extend(condition.iter().map(|tail| ("if-match", format!("\"{}\"", tail.as_str()))));
        request.body = messages.body(self.kind());
        let mut creates = if condition.as_ref().is_none_or(|tail| *tail == Offset::start()) { CREATES_MAX } else { 0 };
        let mut is_uncertain = false;
        let (tail, is_repeated) = loop {
            match self.transport().hedged().send(&request).await.map_err(|error| error.uncertain_if(is_uncertain)) {
                Err(error) if error.has_code(code::STREAM_NOT_FOUND) && creates > 0 => {
                    (creates, is_uncertain) = (creates - 1, error.may_be_applied());
                    self.create_missing(self.content_type()).await.map_err(|error| error.uncertain_if(is_uncertain))?;
                }
                Err(refusal) => break (tail_if_stored(refusal, epoch, 0)?, true),
                Ok(response) => break (response.next_offset()?, response.status == StatusCode::NO_CONTENT),
            }
        };
        match condition {
            // An earlier attempt was stored, and others may have appended since.
            Some(begin) if is_repeated => {
                let events = if self.kind() == ContentKind::Json { messages.count } else { 1 };
                let end = self.end_of(&begin, events).await;
                // The start is also that of a new stream with this name.
                Ok(end.filter(|end| end.is_comparable(&tail)).unwrap_or(begin))
            }
            _ => Ok(tail),
        }
    }

    /// The offset after this many events from `begin` on, if they can be read.
    async fn end_of(&self, begin: &Offset, count: u64) -> Option<Offset> {
        let (mut end, mut left) = (begin.clone(), count);
        while left > 0 {
            let path = format!("{}?{}&format=records&limit={left}", self.path(), Position::from(&end).query());
            let page = self.transport().hedged().send(&Request::new(Method::GET, path, Repeat::Read)).await.ok()?;

            let records = page.body.split(|byte| *byte == b'\n').filter(|line| !line.is_empty()).count();
            left = left.checked_sub(records as u64).filter(|_| records > 0)?;
            end = page.next_offset().ok()?;
        }
        Some(end)
    }
}

fn condition(tail: Position) -> Result<Offset, Error> {
    match tail {
        Position::Start => Ok(Offset::start()),
        Position::Offset(offset) => Ok(offset),
        Position::Now | Position::Time(_) => {
            Err(Error::invalid("the condition of an append is an offset or the start"))
        }
    }
}
