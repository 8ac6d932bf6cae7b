//! The messages for the outcomes of ops.

use bytes::BufMut;
use prost::{Message, Oneof};

use super::field::{Field, fields, message};
use super::{Allotment, BucketSettings, Empty, Lifetime, Retention, import, snapshot, timer};
use crate::limits::FORK_DEPTH_MAX;
use crate::verb::{self, Reply};
use crate::{Error, Millis, Offset};

/// Encodes the outcome of an op.
pub fn encode(outcome: &Result<Reply, Error>) -> Vec<u8> {
    Outcome::from(outcome.clone()).encode_to_vec()
}

/// Adds the encoding of an outcome to a buffer that can grow.
pub fn put(outcome: Result<Reply, Error>, bytes: &mut impl BufMut) {
    Outcome::from(outcome).encode_raw(bytes);
}

/// Decodes the outcome of an op.
///
/// # Errors
/// [`Error::Malformed`] for anything that [`encode`] does not write.
pub fn decode(bytes: &[u8]) -> Result<Result<Reply, Error>, Error> {
    Outcome::decode(bytes).map_err(|_| Error::Malformed)?.try_into()
}

/// A reply or an error. Free: 16 to 31.
#[derive(Clone, PartialEq, Message)]
pub struct Outcome {
    /// Present in every valid outcome.
    #[prost(oneof = "Kind", tags = "1, 2, 3, 4, 5, 6, 7, 8, 9, 10, 11, 12, 13, 14, 15, 32")]
    pub kind: Option<Kind>,
}

#[allow(missing_docs)]
#[derive(Clone, PartialEq, Oneof)]
pub enum Kind {
    #[prost(bool, tag = 1)]
    Bucket(bool),
    #[prost(message, tag = 2)]
    Created(Created),
    #[prost(message, tag = 3)]
    Appended(Appended),
    #[prost(message, tag = 4)]
    ForkAcquired(ForkPoint),
    #[prost(message, tag = 5)]
    Done(Empty),
    #[prost(uint64, tag = 6)]
    Trimmed(u64),
    #[prost(message, tag = 7)]
    ImportBegun(import::ImportBegun),
    #[prost(message, tag = 8)]
    SnapshotPublished(snapshot::Published),
    #[prost(message, tag = 9)]
    BucketSettings(BucketSettings),
    #[prost(message, tag = 10)]
    Allotment(Allotment),
    #[prost(uint64, tag = 11)]
    QuotaLeft(u64),
    #[prost(uint64, tag = 12)]
    PurgeRequested(u64),
    #[prost(fixed64, tag = 13)]
    AttributesPatched(u64),
    #[prost(bool, tag = 14)]
    TimerChanged(bool),
    #[prost(message, tag = 15)]
    TimerFired(timer::TimerFired),
    #[prost(message, tag = 32)]
    Failed(Failure),
}

message! {
    Created = verb::Created {
        new: bool = 1 (bool),
        tail: u64 = 2 (uint64),
        closed: bool = 3 (bool),
        content_type: String = 4 (string),
        check: u64 = 5 (uint64),
    }
}

/// The message for [`verb::Appended`].
#[derive(Clone, PartialEq, Message)]
pub struct Appended {
    /// The tail after the append.
    #[prost(uint64, tag = 1)]
    pub tail: u64,
    /// Whether the stream is closed.
    #[prost(bool, tag = 2)]
    pub closed: bool,
    /// See [`verb::Appended::duplicate`].
    #[prost(bool, tag = 3)]
    pub duplicate: bool,
    /// Absent if the append named no producer.
    #[prost(uint64, optional, tag = 4)]
    pub producer_epoch: Option<u64>,
    /// Its highest accepted sequence number.
    #[prost(uint64, tag = 5)]
    pub producer_seq: u64,
    /// The check of the tail.
    #[prost(uint64, tag = 6)]
    pub check: u64,
}

message! {
    ForkPoint = verb::ForkPoint {
        source_id: u64 = 1 (uint64),
        anchor: u64 = 2 (uint64),
        at: u64 = 3 (uint64),
        content_type: String = 4 (string),
        lifetime: Option<Lifetime> = 5 (message, optional),
        depth: u32 = 6 (uint32),
        retention: Option<Retention> = 7 (message, optional),
        earliest: u64 = 8 (uint64),
        former: Vec<Former> = 9 (message, repeated),
        inherited: Vec<Inherited> = 10 (message, repeated),
    } if |point| point.former.len() <= crate::Former::MAX && point.inherited.len() <= FORK_DEPTH_MAX as usize
}

message! {
    #[derive(Copy)]
    Inherited = crate::Inherited {
        end: u64 = 1 (uint64),
        check: u64 = 2 (uint64),
    }
}

message! {
    #[derive(Copy)]
    Former = crate::Former {
        id: u64 = 1 (uint64),
        tail: u64 = 2 (uint64),
    }
}

/// The message for [`Error`]. The number of the error determines the meaning of the other fields.
#[derive(Clone, PartialEq, Message)]
pub struct Failure {
    /// The number of the error.
    #[prost(uint32, tag = 1)]
    pub error: u32,
    /// The first number.
    #[prost(uint64, tag = 2)]
    pub a: u64,
    /// The second number.
    #[prost(uint64, tag = 3)]
    pub b: u64,
    /// A text.
    #[prost(string, tag = 4)]
    pub text: String,
    /// A SHA-256, or empty.
    #[prost(bytes = "vec", tag = 5)]
    pub digest: Vec<u8>,
    /// The epoch of a producer.
    #[prost(uint64, optional, tag = 6)]
    pub epoch: Option<u64>,
    /// Whether damaged bytes are lost for good.
    #[prost(bool, tag = 7)]
    pub is_lost: bool,
    /// The check of the first number, if that is an offset.
    #[prost(uint64, tag = 8)]
    pub check_a: u64,
    /// The same for the second number.
    #[prost(uint64, tag = 9)]
    pub check_b: u64,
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
            Ok(Reply::ForkAcquired(point)) => Kind::ForkAcquired(point.into_wire()),
            Ok(Reply::Trimmed(earliest)) => Kind::Trimmed(earliest.0),
            Ok(Reply::SnapshotPublished { new, at }) => Kind::SnapshotPublished(snapshot::Published { new, at: at.0 }),
            Ok(Reply::PurgeRequested(number)) => Kind::PurgeRequested(number.0),
            Ok(Reply::AttributesPatched(tag)) => Kind::AttributesPatched(tag),
            Ok(Reply::TimerChanged(is_new)) => Kind::TimerChanged(is_new),
            Ok(Reply::TimerFired(fired)) => Kind::TimerFired(fired.into_wire()),
            Ok(Reply::Done) => Kind::Done(Empty {}),
            Ok(Reply::ImportBegun { newest, pack_times }) => {
                Kind::ImportBegun(import::ImportBegun { newest: newest.into_wire(), pack_times })
            }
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
            Kind::ForkAcquired(point) => Ok(Reply::ForkAcquired(Field::from_wire(point)?)),
            Kind::Trimmed(earliest) => Ok(Reply::Trimmed(Offset(earliest))),
            Kind::SnapshotPublished(snapshot::Published { new, at }) => {
                Ok(Reply::SnapshotPublished { new, at: Offset(at) })
            }
            Kind::PurgeRequested(number) => Ok(Reply::PurgeRequested(Millis(number))),
            Kind::AttributesPatched(tag) => Ok(Reply::AttributesPatched(tag)),
            Kind::TimerChanged(is_new) => Ok(Reply::TimerChanged(is_new)),
            Kind::TimerFired(fired) => Ok(Reply::TimerFired(Field::from_wire(fired)?)),
            Kind::Done(Empty {}) => Ok(Reply::Done),
            Kind::ImportBegun(import::ImportBegun { newest, pack_times }) => {
                Ok(Reply::ImportBegun { newest: Field::from_wire(newest)?, pack_times })
            }
            Kind::Failed(failure) => Err(failure.into()),
        })
    }
}
