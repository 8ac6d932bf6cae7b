//! Cleans the data directory for a purge: seals the segments, lets each replica write a checkpoint and purge its entries,
//! and redacts the sealed segments.

use std::io;
use std::time::Duration;

use futures_util::future::join_all;
use tokio::time::sleep;
use tracing::{debug, warn};
use ursula_common::Millis;
use ursula_wal::GroupDamage;

use super::{Purger, PurgerParts};
use crate::disk::data_dir::DataDir;
use crate::disk::record_index::stamp;

/// Pause after a failed attempt; doubled each time, because each attempt begins new segments.
const PAUSE_MIN: Duration = Duration::from_secs(1);
const PAUSE_MAX: Duration = Duration::from_secs(600);

/// Runs until the disk is clean.
pub(super) async fn clean(purger: Purger, dir: DataDir, purge: Millis) {
    let mut pause = PAUSE_MIN;
    loop {
        let removals = purger.0.parts.signals.removals();
        let Err(error) = attempt(&purger, &dir, purge).await else { break };
        warn!(%error, "cannot remove deleted data from the disk; retrying");
        // Only a repair lets the purge go on, and `repair` recreates only replicas that are reported.
        if let Some(damage) = GroupDamage::of(&error) {
            debug!(situation = "damage_in_purges", group = %damage.group, "the purge waits for a repair");
            purger.0.parts.signals.report_damage_since(removals, damage.group, &error);
        }
        purger.progress().disk_status = format!("it cannot clean its disk: {error}");
        sleep(pause).await;
        pause = (2 * pause).min(PAUSE_MAX).min(purger.deadlines().erase / 8).max(PAUSE_MIN);
    }
    purger.progress().cleaned = purge;
}

async fn attempt(purger: &Purger, dir: &DataDir, purge: Millis) -> io::Result<()> {
    let PurgerParts { controller, directory, .. } = &purger.0.parts;
    let doing = |what: &str| what.clone_into(&mut purger.progress().disk_status);
    let groups = controller.hosting().hosted();
    for group in &groups {
        if directory.on(*group, async move |group| group.prepare_release(purge)).await != Ok(Some(true)) {
            return Err(io::Error::other(format!("its replica of group {group} has not caught up")));
        }
    }
    doing("it wipes its spare files");
    let log = dir.log().clone();
    let mut redaction = dir.blocking(move || log.begin_redaction()).await?;
    let before = redaction.before();
    directory.seal_before(before).await?;
    doing("it writes checkpoints");
    let release = |group| directory.on(group, async move |group| group.release_log(purge, before).await);
    for (group, needed) in groups.iter().zip(join_all(groups.iter().copied().map(release)).await) {
        let stopped = || {
            io::Error::other(format!("its replica of group {group} was replaced, or its tables cannot be rewritten"))
        };
        redaction.keep(*group, needed.ok().flatten().flatten().ok_or_else(stopped)?);
    }
    doing("it rewrites its log");
    loop {
        let step = move || Ok(redaction.step(&stamp)?.then_some(redaction));
        let Some(rest) = dir.blocking(step).await? else { return Ok(()) };
        redaction = rest;
    }
}
