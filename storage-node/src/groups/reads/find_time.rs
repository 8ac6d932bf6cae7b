//! Finds the first record of a stream at or after a commit time: in the hot buffer, else in the log on disk, else in packs.
//!
//! It uses the indexes of the log and of packs. A separate index of times would need memory or requests for each stream, and
//! could contradict the records.

use tracing::debug;
use ursula_cold::reader::Wanted;
use ursula_common::verb::StreamInfo;
use ursula_common::{Error, Millis, Offset, StreamKey};

use crate::groups::replica::Group;

impl Group {
    /// The start of the first record at or after `time`, or the tail. If a fork has no own record before it, inherited records
    /// may be the first ones: then the result is the beginning of the fork, before its own records.
    ///
    /// # Errors
    /// [`Error::Unavailable`] if the log cannot be read or the records were removed meanwhile, [`Error::StoreUnavailable`],
    /// [`Error::HistoryDamaged`].
    pub(crate) async fn find_time(&self, key: &StreamKey, info: &StreamInfo, time: Millis) -> Result<Offset, Error> {
        let own = info.fork.as_ref().map_or(info.earliest, |fork| fork.at.max(info.earliest));
        let found = if own < info.tail { self.find_own(key, info, own, time).await? } else { own };
        Ok(if found <= own { info.earliest } else { found })
    }

    /// The start of the first of the stream's own records from `from` on at or after `time`, or the tail.
    ///
    /// The hot buffer and the log have only the end of a stream, and lose records while this waits. So a result counts only if
    /// it proves itself: see [`TimeHit::is_final`](crate::disk::record_index::TimeHit::is_final).
    async fn find_own(
        &self,
        key: &StreamKey,
        info: &StreamInfo,
        mut from: Offset,
        time: Millis,
    ) -> Result<Offset, Error> {
        let end = info.tail;
        loop {
            let start = |at: Option<Offset>| at.map_or(end, |at| at.clamp(from, end));
            let hot = self.state.borrow().find_hot(info.id, time);
            let record_index = self.state.borrow().record_index().cloned();
            let Some(record_index) = record_index.filter(|_| !hot.is_some_and(|hit| hit.is_final(from))) else {
                return Ok(start(hot.and_then(|hit| hit.at)));
            };
            let logged = record_index.find_time(self.id, info.id, from, time).await;
            let log_start = match logged {
                Ok(Some(hit)) if hit.is_final(from) => return Ok(start(hit.at)),
                Ok(Some(hit)) => hit.start,
                Ok(None) | Err(_) => end,
            };
            // After a trim or a deletion, the gateway's next attempt gets the new beginning, or the error.
            let offloaded = self.instead_of_log(key, info.id, from, logged.err()).await?.ok_or(Error::Unavailable)?;
            if info.offloaded.map_or(from, |known| known.end.max(from)) < log_start {
                debug!(situation = "offloads_during_searches", group = %self.id, "records left the log during a search");
            }
            let wanted = |packs| Wanted {
                bucket: key.bucket.clone(),
                group: self.id,
                packs,
                stream: info.id,
                newest: offloaded.pack,
                from,
                until: offloaded.end.min(end),
                bytes_max: 1,
            };
            let packed = self.ask_packs(key, wanted, async |store, wanted| store.find(wanted, time).await).await?;
            if packed.is_some() || offloaded.end >= end {
                return Ok(start(packed));
            }
            from = offloaded.end;
        }
    }
}
