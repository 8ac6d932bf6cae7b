//! Writes and reads appends [directly](super::direct), without the message [`Append`](super::Append).

use std::sync::Arc;

use bytes::Bytes;
use prost::Message;

use super::direct::{Fields, Reader, Writer, delimited_len, len_of};
use super::field::Field;
use super::{Op, is_valid_append, is_valid_producer};
use crate::limits::CONTENT_TYPE_BYTES_MAX;
use crate::verb::{self, Append, Producer};
use crate::{BucketName, Check, ContentType, Error, Offset, StreamKey, StreamName};

/// The field of an op that has an append.
const APPEND: u8 = 2;
/// The fields of an append.
const KEY: u8 = 1;
const CONTENT_TYPE: u8 = 2;
const BODY: u8 = 3;
const CLOSE: u8 = 4;
const PRODUCER: u8 = 5;
const STREAM_SEQ: u8 = 6;
const EXPECTED_OFFSET: u8 = 7;
const EXPECTED_CHECK: u8 = 8;
/// The fields of its key.
const BUCKET: u8 = 1;
const NAME: u8 = 2;
/// The fields of its producer.
const ID: u8 = 1;
const EPOCH: u8 = 2;
const SEQ: u8 = 3;

/// Decodes the ops of a frame or an entry. Appends that follow each other share their bucket, content type and producer id, if
/// these are equal.
#[derive(Debug, Default)]
pub struct OpDecoder {
    bucket: Option<BucketName>,
    content_type: Option<ContentType>,
    producer: Option<Arc<str>>,
}

impl OpDecoder {
    /// Decodes an op like [`decode_op`](super::decode_op), and returns whether `bytes` contain nothing else, so that they may be
    /// stored unchanged. Other bytes have fields of a later version, which this one ignores but another replica may know.
    ///
    /// Only the body is a slice of `bytes`. Names stay in the state, and must not keep a whole entry in memory.
    ///
    /// # Errors
    /// Those of [`decode_op`](super::decode_op).
    #[inline]
    pub fn decode(&mut self, bytes: &Bytes) -> Result<(verb::Op, bool), Error> {
        if let Some(append) = self.append(bytes, bytes) {
            let is_whole = op_len(&append) == bytes.len();
            return Ok((verb::Op::Append(append), is_whole));
        }

        let op = Op::decode(bytes.clone()).map_err(|_| Error::Malformed)?;
        let is_whole = op.encoded_len() == bytes.len();
        Ok((op.try_into()?, is_whole))
    }

    /// Decodes an op that is a part of `bytes`.
    ///
    /// # Errors
    /// Those of [`decode_op`](super::decode_op).
    #[inline]
    pub fn decode_within(&mut self, bytes: &Bytes, op: &[u8]) -> Result<verb::Op, Error> {
        match self.append(bytes, op) {
            Some(append) => Ok(verb::Op::Append(append)),
            None => super::decode_op(bytes.slice_ref(op)),
        }
    }

    /// `None` unless the op is a valid append with its fields in order.
    fn append(&mut self, bytes: &Bytes, op: &[u8]) -> Option<Append> {
        let mut op = Reader(op);
        let mut fields = Reader(op.bytes(APPEND)?);
        op.end()?;

        let key = self.key(Reader(fields.bytes(KEY)?))?;
        let content_type = match fields.bytes(CONTENT_TYPE) {
            Some(text) => Some(self.content_type(text)?),
            None => None,
        };
        let body = bytes.slice_ref(fields.bytes(BODY).unwrap_or_default());
        let close = fields.number(CLOSE).unwrap_or(0) != 0;
        let producer = match fields.bytes(PRODUCER) {
            Some(producer) => Some(self.producer(Reader(producer))?),
            None => None,
        };
        let stream_seq = fields.bytes(STREAM_SEQ).map(str::from_utf8).transpose().ok()?.map(Arc::from);
        let expected_offset = fields.number(EXPECTED_OFFSET).map(Offset::from_wire).transpose().ok()?;
        let expected_check = Check::from_wire(fields.number(EXPECTED_CHECK).unwrap_or(0)).ok()?;
        fields.end()?;

        let append = Append { key, content_type, body, close, producer, stream_seq, expected_offset, expected_check };
        is_valid_append(&append).then_some(append)
    }

    fn key(&mut self, mut fields: Reader<'_>) -> Option<StreamKey> {
        let bucket =
            reuse(&mut self.bucket, BucketName::as_str, fields.bytes(BUCKET)?, |name| BucketName::parse(name).ok())?;
        let name = StreamName::parse_any(str::from_utf8(fields.bytes(NAME)?).ok()?).ok()?;
        fields.end()?;

        Some(StreamKey { bucket, name })
    }

    fn content_type(&mut self, text: &[u8]) -> Option<ContentType> {
        if text.len() > CONTENT_TYPE_BYTES_MAX {
            return None;
        }
        reuse(&mut self.content_type, ContentType::as_str, text, |text| {
            // The length of the op shows whether it is whole only if the type stays as it is.
            Some(ContentType::parse(text)).filter(|parsed| parsed.as_str() == text)
        })
    }

    fn producer(&mut self, mut fields: Reader<'_>) -> Option<Producer> {
        let id = reuse(&mut self.producer, Arc::as_ref, fields.bytes(ID)?, |id| Some(id.into()))?;
        let epoch = fields.number(EPOCH).unwrap_or(0);
        let seq = fields.number(SEQ).unwrap_or(0);
        fields.end()?;

        Some(Producer { id, epoch, seq }).filter(is_valid_producer)
    }
}

/// The `last` value if it has this text. Otherwise a parsed one, which becomes the last.
fn reuse<T: Clone>(
    last: &mut Option<T>,
    text_of: impl Fn(&T) -> &str,
    text: &[u8],
    parse: impl Fn(&str) -> Option<T>,
) -> Option<T> {
    if last.as_ref().map(|last| text_of(last).as_bytes()) != Some(text) {
        *last = parse(str::from_utf8(text).ok()?);
    }
    last.clone()
}

/// Adds the op for an append.
pub(super) fn put(append: &Append, bytes: &mut Vec<u8>) {
    bytes.message(APPEND, append);
}

/// The length of the op for an append.
pub(super) fn op_len(append: &Append) -> usize {
    delimited_len(len_of(append))
}

impl Fields for Append {
    #[inline]
    fn write(&self, writer: &mut impl Writer) {
        writer.message(KEY, &self.key);
        if let Some(content_type) = &self.content_type {
            writer.bytes(CONTENT_TYPE, content_type.as_str().as_bytes());
        }
        if !self.body.is_empty() {
            writer.bytes(BODY, &self.body);
        }
        writer.number(CLOSE, self.close.into());
        if let Some(producer) = &self.producer {
            writer.message(PRODUCER, producer);
        }
        if let Some(stream_seq) = &self.stream_seq {
            writer.bytes(STREAM_SEQ, stream_seq.as_bytes());
        }
        if let Some(offset) = self.expected_offset {
            writer.present_number(EXPECTED_OFFSET, offset.0);
        }
        writer.number(EXPECTED_CHECK, self.expected_check.0);
    }
}

impl Fields for StreamKey {
    #[inline]
    fn write(&self, writer: &mut impl Writer) {
        writer.bytes(BUCKET, self.bucket.as_str().as_bytes());
        writer.bytes(NAME, self.name.as_str().as_bytes());
    }
}

impl Fields for Producer {
    fn write(&self, writer: &mut impl Writer) {
        if !self.id.is_empty() {
            writer.bytes(ID, self.id.as_bytes());
        }
        writer.number(EPOCH, self.epoch);
        writer.number(SEQ, self.seq);
    }
}

#[cfg(test)]
mod tests;
