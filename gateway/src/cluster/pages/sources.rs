//! Reads what a fork has inherited at the sources that own it.

use ursula_common::verb::{ForkLink, ReadFrom};
use ursula_common::{Error, Millis, Offset};
use ursula_protocol::Format;

use super::Room;
use crate::cluster::Cluster;
use crate::cluster::link::{RangeRequest, ReadRange};

/// The start of the first inherited record at or after a commit time, or where the fork's own records begin.
pub(super) async fn inherited_start(cluster: &Cluster, fork: &ForkLink, time: Millis) -> Result<Offset, Error> {
    let mut link = fork.clone();
    loop {
        let until = Some(link.at);
        let request = |target| RangeRequest {
            target,
            from: ReadFrom::Time(time),
            until,
            // Only the position is needed.
            bytes_max: 0,
            within_bytes: None,
            with_records: false,
            touch: false,
            applied_is_enough: false,
        };
        let read = cluster.read(&link.source, Some(link.source_id), request).await;
        let (_, range) = read?;
        match range.info.fork().filter(|further| range.start < further.at) {
            Some(further) => link = ForkLink { at: further.at.min(link.at), ..further.clone() },
            None => return Ok(range.start.min(link.at)),
        }
    }
}

/// Reads inherited bytes from the source that owns them, which may be several forks away.
pub(super) async fn inherited(
    cluster: &Cluster,
    fork: &ForkLink,
    from: Offset,
    room: Room,
    format: Format,
) -> Result<ReadRange, Error> {
    let mut link = fork.clone();
    loop {
        let until = Some(link.at);
        let request = |target| RangeRequest {
            target,
            from: ReadFrom::At(from),
            until,
            bytes_max: room.bytes_max,
            within_bytes: room.within_bytes,
            with_records: format == Format::Records,
            touch: false,
            applied_is_enough: true,
        };
        let (_, range) = cluster.read(&link.source, Some(link.source_id), request).await?;
        match range.info.fork().filter(|further| from < further.at) {
            Some(further) => link = ForkLink { at: further.at.min(link.at), ..further.clone() },
            None => return Ok(range),
        }
    }
}
