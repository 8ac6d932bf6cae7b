//! Reads the complete segments of the log in the background, and reports damage to the replicas that need them.
//!
//! One core does this for the whole node, a segment at a time. The pause before each segment limits the rate.

use std::io;
use std::rc::Rc;
use std::time::Duration;

use tracing::warn;
use ursula_wal::SegmentId;

use super::Core;
use crate::disk::data_dir::{DataDir, ScrubPosition, Scrubbed};
use crate::groups::replica::Group;

/// The shortest pause, whatever the rate is.
const PAUSE_MIN: Duration = Duration::from_millis(100);

impl Core {
    /// Scrubs the log again and again while the core runs. `bytes_per_second` is not 0.
    pub(super) async fn scrub_log(self: Rc<Self>, dir: DataDir, bytes_per_second: u64) {
        let pause = Duration::from_millis(dir.log().segment_bytes() * 1000 / bytes_per_second).max(PAUSE_MIN);
        // A single process refuses to start with a damaged replica, but should serve what is left of its history.
        if self.signals.started.subscribe().wait_for(|started| *started).await.is_err() {
            return;
        }
        let mut first = SegmentId(dir.scrub_position(Scrubbed::Log).await.file);
        loop {
            tokio::time::sleep(pause).await;
            // A pass has a fixed list, so that it ends although the log grows.
            for (segment, _) in dir.log().segments() {
                if segment < first || !dir.is_full(segment) {
                    continue;
                }
                if let Err(error) = self.scrub_segment(&dir, segment).await {
                    warn!(%error, %segment, "cannot check a log segment; retrying in the next pass");
                }
                dir.save_scrub_position(Scrubbed::Log, ScrubPosition { file: segment.0 + 1, at: 0 }).await;
                tokio::time::sleep(pause).await;
            }
            first = SegmentId(0);
            self.metrics.log_scrub_passes.increment(1);
        }
    }

    async fn scrub_segment(&self, dir: &DataDir, segment: SegmentId) -> io::Result<()> {
        let log = dir.log().clone();
        let seen = self.signals.removals();
        let damaged = dir.blocking(move || log.scrub(segment)).await?;
        self.metrics.log_scrubbed_segments.increment(1);
        for (id, at) in damaged {
            // A repaired replica needs no segment from before its repair.
            let needs = async move |group: Rc<Group>| group.replica.needs_segment(segment);
            if self.directory.on(id, needs).await == Ok(Some(true)) {
                let what = io::Error::other(format!("its log is damaged in file {segment}.log at byte {at}"));
                self.signals.report_damage_since(seen, id, &what);
            }
        }
        Ok(())
    }
}
