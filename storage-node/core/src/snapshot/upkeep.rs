//! The record of the jobs of a group. Persisted: field numbers are never reused or changed.

use prost::Message;
use ursula_common::{BucketName, Millis};

use crate::CodecError;
use crate::keep::Reschedule;
use crate::upkeep::{Position, Upkeep};

/// Present once the group works in pieces. It precedes the streams, because it says which of them are counted.
#[derive(Clone, PartialEq, Message)]
pub(super) struct UpkeepRecord {
    #[prost(uint32, tag = "1")]
    piece_streams: u32,
    #[prost(message, optional, tag = "2")]
    count_from: Option<PositionRecord>,
    #[prost(message, optional, tag = "3")]
    offload_from: Option<PositionRecord>,
    #[prost(message, repeated, tag = "4")]
    reschedules: Vec<RescheduleRecord>,
    #[prost(message, optional, tag = "5")]
    reschedule_from: Option<PositionRecord>,
}

#[derive(Clone, PartialEq, Message)]
struct PositionRecord {
    #[prost(string, tag = "1")]
    bucket: String,
    #[prost(string, tag = "2")]
    name: String,
}

#[derive(Clone, PartialEq, Message)]
struct RescheduleRecord {
    #[prost(string, tag = "1")]
    bucket: String,
    #[prost(uint64, tag = "2")]
    since: u64,
    #[prost(uint64, tag = "3")]
    first_kept: u64,
}

impl UpkeepRecord {
    pub(super) fn of(upkeep: &Upkeep) -> Option<UpkeepRecord> {
        upkeep.piece_streams()?;
        let position = |from: &Position| PositionRecord { bucket: from.bucket.to_string(), name: from.name.clone() };
        let reschedules = upkeep.reschedules.iter().map(|(bucket, pending)| RescheduleRecord {
            bucket: bucket.to_string(),
            since: pending.since.0,
            first_kept: pending.first_kept.0,
        });
        Some(UpkeepRecord {
            piece_streams: upkeep.piece_streams.into(),
            count_from: upkeep.count_from.as_ref().map(position),
            offload_from: upkeep.offload_from.as_ref().map(position),
            reschedules: reschedules.collect(),
            reschedule_from: upkeep.reschedule_from.as_ref().map(position),
        })
    }

    pub(super) fn into_upkeep(self) -> Result<Upkeep, CodecError> {
        let bucket = |name: &str| BucketName::parse(name).map_err(|_| CodecError::Damaged);
        let position = |from: PositionRecord| bucket(&from.bucket).map(|bucket| Position { bucket, name: from.name });
        let reschedules = self.reschedules.into_iter().map(|record| {
            let pending = Reschedule { since: Millis(record.since), first_kept: Millis(record.first_kept) };
            bucket(&record.bucket).map(|bucket| (bucket, pending))
        });
        Ok(Upkeep {
            piece_streams: self.piece_streams.try_into().map_err(|_| CodecError::Damaged)?,
            count_from: self.count_from.map(position).transpose()?,
            offload_from: self.offload_from.map(position).transpose()?,
            reschedules: reschedules.collect::<Result<_, _>>()?,
            reschedule_from: self.reschedule_from.map(position).transpose()?,
        })
    }
}
