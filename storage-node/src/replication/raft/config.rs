//! Timeouts and limits of a group, and the order in which they must be.
//!
//! ```text
//! heartbeat 150   <   read lease 400   <   election 500..800   =   what a follower promises 800
//! ```
//! After each message of its leader a follower promises no vote for 800 ms, and stands for election 500 to 800 ms
//! later. So a silent leader is replaced after 1.2 to 1.6 s, and a crashed one earlier (`early_election.rs`). A leader
//! trusts its lease for 400 ms after it sent the request that renewed it: less than a follower keeps its promise
//! (docs/adr/0010-own-read-lease.md).

use std::time::Duration;

use openraft::{Config, SnapshotPolicy};
use ursula_common::GroupId;

/// Interval of heartbeats.
const HEARTBEAT_MS: u64 = 150;
/// Capacity for notices of a replica to itself. It reads none while it waits for the disk to store a vote, and would
/// deadlock if the queue were full then. An empty queue takes no memory (`channels/mpsc.rs`).
const NOTICES_MAX: u64 = 65_536;
/// A heartbeat is skipped if the follower replied to an append within this time.
const HEARTBEAT_MIN_MS: u64 = 50;
/// A follower stands for election after a random time between these, once its promise, which is the longer one, has
/// expired.
const ELECTION_MIN_MS: u64 = 500;
const ELECTION_MAX_MS: u64 = 800;
/// A leader without a quorum is silent for this time in each round, so that five voters, some of which still hear it,
/// can elect another.
const QUORUM_PROBE_MS: u64 = 2 * ELECTION_MAX_MS;

/// How long a follower gives no vote after a request of its leader.
pub(super) const PROMISE: Duration = Duration::from_millis(ELECTION_MAX_MS);
/// How long an acknowledged request proves, from its sending on, that no other replica leads.
pub(super) const READ_LEASE: Duration = Duration::from_millis(400);
/// Longest wait of a read for proof of leadership.
pub(super) const CONFIRM_TIMEOUT: Duration = Duration::from_millis(ELECTION_MAX_MS);
/// A leader without a quorum of replies for this time is reported as no leader.
pub(super) const MAJORITY_LOST: Duration = Duration::from_millis(2 * ELECTION_MAX_MS);
/// Longest duration of a leadership transfer. After it the voters elect a leader.
pub(super) const TRANSFER_TIMEOUT: Duration = Duration::from_millis(2 * ELECTION_MAX_MS);

const _: () = assert!(READ_LEASE.as_millis() < ELECTION_MIN_MS as u128);

/// The configuration of openraft. Snapshots and purges are triggered by [`Replica`](super::Replica).
pub(super) fn config(group: GroupId) -> Config {
    Config {
        cluster_name: format!("group-{group}"),
        heartbeat_interval: HEARTBEAT_MS,
        heartbeat_min_interval: Some(HEARTBEAT_MIN_MS),
        election_timeout_min: ELECTION_MIN_MS,
        election_timeout_max: ELECTION_MAX_MS,
        quorum_loss_probe_interval: Some(QUORUM_PROBE_MS),
        enable_pre_vote: Some(true),
        enable_leader_restore: Some(false),
        // A rolled back follower gets all entries again. It has no vote until then.
        allow_log_reversion: Some(true),
        backoff: Some("20ms 50ms 100ms 200ms ...400ms".to_owned()),
        snapshot_policy: SnapshotPolicy::Never,
        // Otherwise openraft purges after each checkpoint, whatever `retention.rs` wants to keep.
        max_in_snapshot_log_to_keep: u64::MAX,
        purge_batch_size: 1,
        // A group has one proposal in flight, so its queues are short. The default of `log_stage_capacity` would
        // reserve memory for each group.
        api_channel_size: Some(64),
        api_batch_capacity: Some(64),
        notification_channel_size: Some(NOTICES_MAX),
        // A follower goes on to store entries and to answer heartbeats while apply waits for a table.
        state_machine_channel_size: Some(NOTICES_MAX),
        log_stage_capacity: Some(64),
        ..Config::default()
    }
}
