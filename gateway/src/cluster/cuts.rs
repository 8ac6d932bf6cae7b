//! Prepares forks, trims and snapshots at old offsets.
//!
//! The leader looks up the record at the offset of such an op. In old packs that can take longer than an op may, and
//! later ops of the session would wait behind it. So the record is read first, which brings it into the leader's cache.

use std::time::Duration;

use ursula_common::verb::{Create, Op, PublishSnapshot, Trim};
use ursula_common::{Error, Offset, StreamKey};

use super::{Cluster, ReadCandidate};

/// After this time without progress the op is submitted anyway.
const SILENCE_MAX: Duration = Duration::from_secs(1);

impl Cluster {
    /// Waits until the leader has the record that an op needs at hand. The op itself reports all errors.
    pub(crate) async fn prefetch_cut(&self, op: &Op) {
        let prefetch = match op {
            Op::Create(Create { fork: Some(fork), .. }) if let Some(at) = fork.offset => {
                self.prefetch_record(&fork.source, at, true)
            }
            Op::Trim(Trim { key, to: at, .. }) | Op::PublishSnapshot(PublishSnapshot { key, at, .. }) => {
                self.prefetch_record(key, *at, false)
            }
            _ => return,
        };
        drop(prefetch.await);
    }

    async fn prefetch_record(&self, key: &StreamKey, at: Offset, is_fork: bool) -> Result<(), Error> {
        if !self.known().is_known() {
            return Err(Error::Unavailable);
        }
        let mut target = self.locate(key, None).await?;
        let describe = |candidate: ReadCandidate| {
            let target = target.clone();
            async move { candidate.link.describe(target, false).await }
        };
        let info = self.ask_within(SILENCE_MAX, target.group, describe).await?;
        let at = info.resolve(at);
        // Only a fork needs the first record.
        if !(info.earliest..info.tail).contains(&at) || (at == info.earliest && !is_fork) {
            return Ok(());
        }
        loop {
            let prefetch = |candidate: ReadCandidate| {
                let target = target.clone();
                async move { candidate.link.prefetch(target, at, || candidate.record_progress()).await }
            };
            let info = self.ask_within(SILENCE_MAX, target.group, prefetch).await?;
            let Some(fork) = info.fork.filter(|fork| at < fork.at) else { return Ok(()) };
            target = self.locate(&fork.source, Some(fork.source_id)).await?;
        }
    }
}
