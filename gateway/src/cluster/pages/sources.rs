//! Reads what a fork has inherited at the sources that own it.

use ursula_common::verb::{ForkLink, ReadFrom};
use ursula_common::{Error, Millis, Offset};
use ursula_proto::TargetRef;
use ursula_protocol::Format;

use super::Room;
use crate::cluster::Cluster;
use crate::cluster::link::{RangeRequest, ReadRange};

/// The start of the first inherited record at or after a commit time, or where the fork's own records begin.
pub(super) async fn inherited_start(cluster: &Cluster, fork: &ForkLink, time: Millis) -> Result<Offset, Error> {
    let request = |target, until| RangeRequest {
        target,
        from: ReadFrom::Time(time),
        until: Some(until),
        // Only the position is needed.
        bytes_max: 0,
        within_bytes: None,
        with_records: false,
        touch: false,
        applied_is_enough: false,
    };

    let (range, until) = read_at_owner(cluster, fork, request, |range| range.start).await?;
    Ok(range.start.min(until))
}

/// Reads inherited bytes from the source that owns them, which may be several forks away.
pub(super) async fn inherited(
    cluster: &Cluster,
    fork: &ForkLink,
    from: Offset,
    room: Room,
    format: Format,
) -> Result<ReadRange, Error> {
    let request = |target, until| RangeRequest {
        target,
        from: ReadFrom::At(from),
        until: Some(until),
        bytes_max: room.bytes_max,
        within_bytes: room.within_bytes,
        with_records: format == Format::Records,
        touch: false,
        applied_is_enough: true,
    };

    let (range, _) = read_at_owner(cluster, fork, request, |_| from).await?;
    Ok(range)
}

/// Reads at one source after the other, until one owns the position that its response gives. `request` gets the end of
/// what the fork inherits from a source, and that of the owner is returned too.
async fn read_at_owner(
    cluster: &Cluster,
    fork: &ForkLink,
    request: impl Fn(TargetRef, Offset) -> RangeRequest + Sync,
    position: impl Fn(&ReadRange) -> Offset,
) -> Result<(ReadRange, Offset), Error> {
    let mut link = fork.clone();
    loop {
        let (_, range) = cluster.read(&link.source, Some(link.source_id), |target| request(target, link.at)).await?;

        match range.info.fork().filter(|further| position(&range) < further.at) {
            Some(further) => link = ForkLink { at: further.at.min(link.at), ..further.clone() },
            None => return Ok((range, link.at)),
        }
    }
}
