//! Converts the messages for the outcomes of ops.

use prost::Message;

use super::direct::{Fields, Reader, Writer};
use super::field::{Field, fields, messages};
use super::outcome::Kind;
use super::{Appended, Empty, ImportBegun, Outcome, SnapshotPublished};
use crate::limits::FORK_DEPTH_MAX;
use crate::verb::{self, Reply};
use crate::{Error, Millis, Offset};

pub use super::{Failure, Former};

/// The field of an outcome that has the reply to an append, which is read and written directly.
const APPENDED: u8 = 3;
/// The fields of that reply.
const TAIL: u8 = 1;
const CLOSED: u8 = 2;
const DUPLICATE: u8 = 3;
const PRODUCER_EPOCH: u8 = 4;
const PRODUCER_SEQ: u8 = 5;
const CHECK: u8 = 6;

/// Encodes the outcome of an op.
pub fn encode(outcome: &Result<Reply, Error>) -> Vec<u8> {
    let mut bytes = Vec::new();
    put(outcome, &mut bytes);
    bytes
}

/// Adds the encoding of an outcome to a buffer.
pub fn put(outcome: &Result<Reply, Error>, bytes: &mut Vec<u8>) {
    match outcome {
        Ok(Reply::Appended(appended)) => bytes.message(APPENDED, appended),
        other => Outcome::from(other.clone()).encode_raw(bytes),
    }
}

/// Decodes the outcome of an op.
///
/// # Errors
/// [`Error::Malformed`] for anything that [`encode`] does not write.
#[inline]
pub fn decode(bytes: &[u8]) -> Result<Result<Reply, Error>, Error> {
    match read_appended(Reader(bytes)) {
        Some(appended) => Ok(Ok(Reply::Appended(appended))),
        None => Outcome::decode(bytes).map_err(|_| Error::Malformed)?.try_into(),
    }
}

/// `None` unless the outcome is a valid reply to an append with its fields in order.
fn read_appended(mut outcome: Reader<'_>) -> Option<verb::Appended> {
    let mut fields = Reader(outcome.bytes(APPENDED)?);
    outcome.end()?;

    let tail = Offset(fields.number(TAIL).unwrap_or(0));
    let closed = fields.number(CLOSED).unwrap_or(0) != 0;
    let duplicate = fields.number(DUPLICATE).unwrap_or(0) != 0;
    let epoch = fields.number(PRODUCER_EPOCH);
    let seq = fields.number(PRODUCER_SEQ).unwrap_or(0);
    let check = Field::from_wire(fields.number(CHECK).unwrap_or(0)).ok()?;
    fields.end()?;

    Some(verb::Appended { tail, check, closed, duplicate, producer: epoch.map(|epoch| (epoch, seq)) })
}

impl Fields for verb::Appended {
    #[inline]
    fn write(&self, writer: &mut impl Writer) {
        writer.number(TAIL, self.tail.0);
        writer.number(CLOSED, self.closed.into());
        writer.number(DUPLICATE, self.duplicate.into());
        if let Some((epoch, seq)) = self.producer {
            writer.present_number(PRODUCER_EPOCH, epoch);
            writer.number(PRODUCER_SEQ, seq);
        }
        writer.number(CHECK, self.check.0);
    }
}

messages! {
    Created = verb::Created { new, tail, closed, content_type, check };

    ForkPoint = verb::ForkPoint {
        source_id, anchor, at, content_type, lifetime, depth, retention, earliest, former, inherited
    } if |point| point.former.len() <= crate::Former::MAX && point.inherited.len() <= FORK_DEPTH_MAX as usize;

    Inherited = crate::Inherited { end, check };

    Former = crate::Former { id, tail };
}

fields! {
    Result<Reply, Error> as Outcome: Outcome::from, |outcome| outcome.try_into().ok();
}

impl From<Result<Reply, Error>> for Outcome {
    fn from(outcome: Result<Reply, Error>) -> Outcome {
        let kind = match outcome {
            Ok(Reply::Bucket(new)) => Kind::Bucket(new),
            Ok(Reply::BucketSettings(settings)) => Kind::BucketSettings(settings.into_wire()),
            Ok(Reply::Allotment(allotment)) => Kind::Allotment(allotment.into_wire()),
            Ok(Reply::QuotaLeft(left)) => Kind::QuotaLeft(left),
            Ok(Reply::Created(created)) => Kind::Created(created.into_wire()),
            Ok(Reply::Appended(appended)) => Kind::Appended(Appended {
                tail: appended.tail.0,
                closed: appended.closed,
                duplicate: appended.duplicate,
                producer_epoch: appended.producer.map(|(epoch, _)| epoch),
                producer_seq: appended.producer.map_or(0, |(_, seq)| seq),
                check: appended.check.0,
            }),
            Ok(Reply::ForkAcquired(point)) => Kind::ForkAcquired((*point).into_wire()),
            Ok(Reply::Trimmed(earliest)) => Kind::Trimmed(earliest.0),
            Ok(Reply::SnapshotPublished { new, at }) => Kind::SnapshotPublished(SnapshotPublished { new, at: at.0 }),
            Ok(Reply::PurgeRequested(number)) => Kind::PurgeRequested(number.0),
            Ok(Reply::AttributesPatched(tag)) => Kind::AttributesPatched(tag),
            Ok(Reply::TimerChanged(is_new)) => Kind::TimerChanged(is_new),
            Ok(Reply::TimerFired(fired)) => Kind::TimerFired(fired.into_wire()),
            Ok(Reply::Done) => Kind::Done(Empty {}),
            Ok(Reply::ImportBegun { newest, pack_times }) => {
                Kind::ImportBegun(ImportBegun { newest: newest.into_wire(), pack_times })
            }
            Ok(Reply::ImportStatus(status)) => Kind::ImportStatus(status.into_wire()),
            Err(error) => Kind::Failed(error.into()),
        };
        Outcome { kind: Some(kind) }
    }
}

impl TryFrom<Outcome> for Result<Reply, Error> {
    type Error = Error;

    fn try_from(outcome: Outcome) -> Result<Self, Error> {
        Ok(match outcome.kind.ok_or(Error::Malformed)? {
            Kind::Bucket(new) => Ok(Reply::Bucket(new)),
            Kind::BucketSettings(settings) => Ok(Reply::BucketSettings(Field::from_wire(settings)?)),
            Kind::Allotment(allotment) => Ok(Reply::Allotment(Field::from_wire(allotment)?)),
            Kind::QuotaLeft(left) => Ok(Reply::QuotaLeft(left)),
            Kind::Created(created) => Ok(Reply::Created(Field::from_wire(created)?)),
            Kind::Appended(appended) => Ok(Reply::Appended(verb::Appended {
                tail: Offset(appended.tail),
                check: Field::from_wire(appended.check)?,
                closed: appended.closed,
                duplicate: appended.duplicate,
                producer: appended.producer_epoch.map(|epoch| (epoch, appended.producer_seq)),
            })),
            Kind::ForkAcquired(point) => Ok(Reply::ForkAcquired(Box::new(Field::from_wire(point)?))),
            Kind::Trimmed(earliest) => Ok(Reply::Trimmed(Offset(earliest))),
            Kind::SnapshotPublished(SnapshotPublished { new, at }) => {
                Ok(Reply::SnapshotPublished { new, at: Offset(at) })
            }
            Kind::PurgeRequested(number) => Ok(Reply::PurgeRequested(Millis(number))),
            Kind::AttributesPatched(tag) => Ok(Reply::AttributesPatched(tag)),
            Kind::TimerChanged(is_new) => Ok(Reply::TimerChanged(is_new)),
            Kind::TimerFired(fired) => Ok(Reply::TimerFired(Field::from_wire(fired)?)),
            Kind::Done(Empty {}) => Ok(Reply::Done),
            Kind::ImportBegun(ImportBegun { newest, pack_times }) => {
                Ok(Reply::ImportBegun { newest: Field::from_wire(newest)?, pack_times })
            }
            Kind::ImportStatus(status) => Ok(Reply::ImportStatus(Field::from_wire(status)?)),
            Kind::Failed(failure) => Err(failure.into()),
        })
    }
}

#[cfg(test)]
mod tests;
