//! The record of the jobs of a group.

use ursula_common::{BucketName, Millis};

use super::record;
use crate::CodecError;
use crate::maintenance::{Maintenance, Position};
use crate::soft_delete::Reschedule;

impl record::Maintenance {
    pub(super) fn of(maintenance: &Maintenance) -> Option<record::Maintenance> {
        maintenance.batch_streams()?;
        let position = |from: &Position| record::Position { bucket: from.bucket.to_string(), name: from.name.clone() };
        let reschedules = maintenance.reschedules.iter().map(|(bucket, pending)| record::Reschedule {
            bucket: bucket.to_string(),
            since: pending.since.0,
            first_kept: pending.first_kept.0,
        });
        Some(record::Maintenance {
            batch_streams: maintenance.batch_streams.into(),
            count_from: maintenance.count_from.as_ref().map(position),
            offload_from: maintenance.offload_from.as_ref().map(position),
            reschedules: reschedules.collect(),
            reschedule_from: maintenance.reschedule_from.as_ref().map(position),
        })
    }

    pub(super) fn into_maintenance(self) -> Result<Maintenance, CodecError> {
        let bucket = |name: &str| BucketName::parse(name).map_err(|_| CodecError::Damaged);
        let position = |from: record::Position| bucket(&from.bucket).map(|bucket| Position { bucket, name: from.name });
        let reschedules = self.reschedules.into_iter().map(|record| {
            let pending = Reschedule { since: Millis(record.since), first_kept: Millis(record.first_kept) };
            bucket(&record.bucket).map(|bucket| (bucket, pending))
        });
        Ok(Maintenance {
            batch_streams: self.batch_streams.try_into().map_err(|_| CodecError::Damaged)?,
            count_from: self.count_from.map(position).transpose()?,
            offload_from: self.offload_from.map(position).transpose()?,
            reschedules: reschedules.collect::<Result<_, _>>()?,
            reschedule_from: self.reschedule_from.map(position).transpose()?,
        })
    }
}
