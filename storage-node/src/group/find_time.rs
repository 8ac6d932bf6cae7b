//! Finds the first record of a stream at or after a commit time: in the hot buffer, else in the log on disk, else in packs.

use ursula_cold::reader::Wanted;
use ursula_common::verb::StreamInfo;
use ursula_common::{BucketName, Error, Millis, Offset};

use super::Group;

impl Group {
    /// The start of the first record at or after `time`, or the tail. If a fork has no own record before it, inherited records
    /// may be the first ones: then the result is the beginning of the fork, before its own records.
    ///
    /// # Errors
    /// [`Error::Unavailable`] if the log cannot be read, [`Error::StoreUnavailable`], [`Error::HistoryDamaged`].
    pub(crate) async fn find_time(
        &self,
        bucket: &BucketName,
        info: &StreamInfo,
        time: Millis,
    ) -> Result<Offset, Error> {
        let own = info.fork.as_ref().map_or(info.earliest, |fork| fork.at.max(info.earliest));
        let found = if own < info.tail { self.find_own(bucket, info, own, time).await? } else { own };
        Ok(if found <= own { info.earliest } else { found })
    }

    /// The start of the first of the stream's own records from `from` on at or after `time`, or the tail.
    async fn find_own(
        &self,
        bucket: &BucketName,
        info: &StreamInfo,
        from: Offset,
        time: Millis,
    ) -> Result<Offset, Error> {
        let (hot, record_index) = {
            let state = self.state.borrow();
            (state.find_hot(info.id, time), state.record_index().cloned())
        };
        let end = info.tail;
        let start = |at: Option<Offset>| at.map_or(end, |at| at.clamp(from, end));
        if let Some(hit) = hot.filter(|hit| record_index.is_none() || hit.is_final(from)) {
            return Ok(start(hit.at));
        }
        let in_packs = info.offloaded.filter(|offloaded| from < offloaded.end);
        // A failed search finds nothing, if packs can answer instead.
        let search_log = async |from: Offset| {
            let Some(record_index) = &record_index else { return Ok(None) };
            let has_packs = in_packs.is_some_and(|offloaded| from < offloaded.end);
            let found = record_index.find_time(self.id, info.id, from, time).await;
            found.or_else(|error| self.log_failed(info.id, from, has_packs, &error).map(|()| None))
        };
        let logged = search_log(from).await?;
        let (Some(offloaded), false) = (in_packs, logged.is_some_and(|hit| hit.is_final(from))) else {
            return Ok(start(logged.and_then(|hit| hit.at)));
        };
        let wanted = |packs| Wanted {
            bucket: bucket.clone(),
            group: self.id,
            packs,
            stream: info.id,
            newest: offloaded.pack,
            from,
            until: offloaded.end.min(end),
            bytes_max: 1,
        };
        let packed = self.ask_packs(wanted, async |store, wanted| store.find(wanted, time).await).await?;
        if packed.is_some() || offloaded.end >= end {
            return Ok(start(packed));
        }
        // Records that are not in packs yet are in the log. The hot buffer may lack the first ones.
        let logged = if logged.is_some() { logged } else { search_log(offloaded.end).await? };
        Ok(start(logged.or(hot).and_then(|hit| hit.at).map(|at| at.max(offloaded.end))))
    }
}
