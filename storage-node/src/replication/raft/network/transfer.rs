//! Sends a snapshot to one replica, as fast as it reads.

use std::time::Duration;

use openraft::alias::{SnapshotOf, VoteOf};
use openraft::raft::SnapshotResponse;
use std::io;
use tokio::time::{Instant, timeout};
use ursula_proto::peer::v1::SnapshotHead;

use super::super::codec::{snapshot_meta_to_wire, vote_from_wire, vote_to_wire};
use super::super::types::TypeConfig;
use super::{Client, refused};
use crate::replication::transfer::SnapshotData;

/// Longest wait for one part, and for the installation at the end.
const PART_TIMEOUT: Duration = Duration::from_secs(20);
const INSTALL_TIMEOUT: Duration = Duration::from_secs(120);
/// The installation copies everything once more, so it may take this many times as long as the transfer on top.
const INSTALL_FACTOR: u32 = 4;

/// # Errors
/// If the snapshot could not be sent completely, or was refused.
pub(super) async fn send(
    client: &Client,
    vote: VoteOf<TypeConfig>,
    snapshot: SnapshotOf<TypeConfig, SnapshotData>,
) -> io::Result<SnapshotResponse<TypeConfig>> {
    let head = SnapshotHead {
        group: client.group.0,
        vote: Some(vote_to_wire(&vote)),
        meta: Some(snapshot_meta_to_wire(&snapshot.meta)),
    };
    let mut data = snapshot.snapshot;
    let mut sending = client.peers.send_snapshot(client.target, head).map_err(|error| refused(&error))?;
    let (mut wanted, began) = (true, Instant::now());
    while wanted {
        wanted = match data.next().await? {
            Some(part) => timeout(PART_TIMEOUT, sending.send(part)).await?,
            None => {
                timeout(PART_TIMEOUT, sending.end()).await?;
                break;
            }
        };
    }
    let lost = |_| io::Error::other("the call was lost");
    let vote = timeout(INSTALL_TIMEOUT + INSTALL_FACTOR * began.elapsed(), &mut sending.done).await?.map_err(lost)?;
    Ok(SnapshotResponse::new(vote_from_wire(vote.map_err(|error| refused(&error))?)))
}
