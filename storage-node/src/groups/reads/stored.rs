//! Reads stored bytes of a stream: from the hot buffer, else from the log on disk, else from packs.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use tokio::time::timeout;
use tracing::error;
use ursula_cold::reader::{ReadError as PackError, Wanted};
use ursula_cold::store::StoreError;
use ursula_common::budget::Reservation;
use ursula_common::limits::APPEND_BYTES_MAX;
use ursula_common::packs::{Catalogue, OffloadWatermark};
use ursula_common::verb::StreamInfo;
use ursula_common::{Error, Offset, Record, RecordEnd, StreamId, StreamKey, pieces};
use ursula_wal::ReadError;

use crate::disk::journal::read_error;
use crate::groups::hot::{Ends, Range};
use crate::groups::replica::Group;
use crate::history::object_store::ObjectStore;

/// How long a read waits for memory. Less than the timeout of gateways, so that the client learns the cause.
const READ_MEMORY_WAIT: Duration = Duration::from_secs(5);

impl Group {
    /// Waits until the bucket has memory for about `bytes_max` of the bytes from `from` to `end`. They can end with a
    /// record of the largest size. Bytes in the hot buffer need no memory, so live readers never wait behind the store.
    ///
    /// # Errors
    /// [`Error::Overloaded`] after [`READ_MEMORY_WAIT`].
    pub(crate) async fn reserve_for_read(
        &self,
        key: &StreamKey,
        stream: StreamId,
        from: Offset,
        end: Offset,
        bytes_max: usize,
    ) -> Result<Option<Reservation>, Error> {
        if self.state.borrow().hot_record(stream, from).is_some() {
            return Ok(None);
        }

        let bytes = end.0.saturating_sub(from.0).min((bytes_max + APPEND_BYTES_MAX) as u64) as usize;
        self.reserve_read_memory(key, bytes).await.map(Some)
    }

    /// Waits until the bucket of a stream has this much memory for reads.
    ///
    /// # Errors
    /// [`Error::Overloaded`] after [`READ_MEMORY_WAIT`].
    pub(super) async fn reserve_read_memory(&self, key: &StreamKey, bytes: usize) -> Result<Reservation, Error> {
        let reserved = self.read_memory.share(&key.bucket).reserve(bytes);
        timeout(READ_MEMORY_WAIT, reserved).await.map_err(|_| Error::Overloaded)
    }

    /// The bytes of a stream from `from` to the first record boundary at or after `bytes_max` more, but not past
    /// `until`. Empty at the tail. May end earlier, at a record boundary. `ends` chooses the records to list.
    ///
    /// # Errors
    /// [`Error::Unavailable`] if the log cannot be read, [`Error::StoreUnavailable`], [`Error::HistoryDamaged`].
    pub(crate) async fn bytes(
        &self,
        key: &StreamKey,
        info: &StreamInfo,
        from: Offset,
        until: Option<Offset>,
        bytes_max: usize,
        ends: Ends,
    ) -> Result<Range, Error> {
        let end = until.map_or(info.tail, |until| until.min(info.tail));
        let range = self.state.borrow().read_hot(info.id, from, Some(end), bytes_max, ends);
        if !range.pieces.is_empty() || from >= end {
            return Ok(range);
        }
        let (start, records) = self.logged(key, info, from, end, bytes_max).await?;
        Ok(cut(start, records, from, end, ends))
    }

    /// Like [`Group::bytes`], but starts with the record that contains `from`, and returns its start.
    ///
    /// # Errors
    /// [`Error::Unavailable`] if the log cannot be read, [`Error::StoreUnavailable`], [`Error::HistoryDamaged`].
    pub(crate) async fn records(
        &self,
        key: &StreamKey,
        info: &StreamInfo,
        from: Offset,
        until: Option<Offset>,
        bytes_max: usize,
        ends: Ends,
    ) -> Result<(Offset, Range), Error> {
        let hot = self.state.borrow().hot_record(info.id, from);
        if let Some((start, _)) = hot {
            return Ok((start, self.bytes(key, info, start, until, bytes_max, ends).await?));
        }
        // One read instead of two: a lookup of the start would be a separate request to the store.
        let end = until.map_or(info.tail, |until| until.min(info.tail));
        let (start, records) = self.logged(key, info, from, end, bytes_max).await?;
        Ok((start, cut(start, records, start, end, ends)))
    }

    /// The start of the record that contains `at`, and its bytes up to `until`.
    ///
    /// # Errors
    /// [`Error::Unavailable`] if the log cannot be read, [`Error::StoreUnavailable`], [`Error::HistoryDamaged`].
    pub(crate) async fn record_at(
        &self,
        key: &StreamKey,
        info: &StreamInfo,
        at: Offset,
        until: Option<Offset>,
    ) -> Result<Option<(Offset, Bytes)>, Error> {
        let found = self.state.borrow().hot_record(info.id, at);
        if let Some((start, end)) = found {
            let end = until.map_or(end, |until| until.min(end));
            let range = self.state.borrow().read_hot(info.id, start, Some(end), usize::MAX, Ends::Last);
            return Ok(Some((start, pieces::join(&range.pieces))));
        }
        let (start, records) = self.logged(key, info, at, info.tail, 1).await?;
        let cut = |Record { mut data, .. }: Record| {
            let end = until.map_or(u64::MAX, |until| until.0).saturating_sub(start.0);
            data.truncate(end.min(data.len() as u64) as usize);
            (start, data)
        };
        Ok(records.into_iter().next().map(cut))
    }

    /// Records from `from` to the first that ends at or after `until`, from the hot buffer or the log. Empty if the
    /// stream has ended. May end earlier.
    ///
    /// # Errors
    /// If the log cannot be read, or is damaged.
    pub(crate) async fn own_records(&self, stream: StreamId, from: Offset, until: Offset) -> io::Result<Vec<Record>> {
        let bytes_max = (until.0 - from.0) as usize;
        let (hot, record_index) = {
            let state = self.state.borrow();
            (state.hot_records(stream, from, until), state.record_index().cloned())
        };
        match record_index.filter(|_| hot.is_empty()) {
            None => Ok(hot),
            Some(record_index) => Ok(record_index.read(self.id, stream, from, until, bytes_max).await?.records),
        }
    }

    /// Whole records, beginning with the one that contains `from`, from the log or else from packs. None if they were removed
    /// meanwhile.
    async fn logged(
        &self,
        key: &StreamKey,
        info: &StreamInfo,
        from: Offset,
        end: Offset,
        bytes_max: usize,
    ) -> Result<(Offset, Vec<Record>), Error> {
        let record_index = self.state.borrow().record_index().cloned();
        let Some(record_index) = record_index.filter(|_| from < end) else { return Ok((from, Vec::new())) };
        let error = match record_index.read(self.id, info.id, from, end, bytes_max).await {
            Ok(found) if !found.records.is_empty() => return Ok((found.start, found.records)),
            found => found.err(),
        };
        match self.instead_of_log(key, info.id, from, error).await? {
            Some(offloaded) => self.packed(key, info.id, offloaded, from, end.min(offloaded.end), bytes_max).await,
            None => Ok((from, Vec::new())),
        }
    }

    /// How far packs have a stream whose bytes at `from` the log has not returned, with or without an error. `None` if they are
    /// trimmed or deleted.
    ///
    /// Asks the state of now: while a reader waits for the disk, bytes can be offloaded, and their segment can be removed. So
    /// its description of the stream cannot tell where they are.
    ///
    /// # Errors
    /// [`Error::Unavailable`] if only the log should have the bytes; [`Error::NOT_HERE`] if the replica has stopped.
    pub(in crate::groups) async fn instead_of_log(
        &self,
        key: &StreamKey,
        stream: StreamId,
        from: Offset,
        error: Option<io::Error>,
    ) -> Result<Option<OffloadWatermark>, Error> {
        // The replica was removed while the reader waited, and its files are gone. That is no damage.
        if self.closed.get() {
            return Err(Error::NOT_HERE);
        }

        let place = match self.still_needed(key, stream, from).await? {
            Some(info) => info.offloaded.filter(|offloaded| from < offloaded.end).map(Some).ok_or(Error::Unavailable),
            None => Ok(None),
        };
        let is_removed = |error: &io::Error| {
            error.kind() == io::ErrorKind::NotFound || matches!(read_error(error), Some(ReadError::Gone(_)))
        };
        if let Some(error) = error.filter(|error| place.is_err() || !is_removed(error)) {
            error!(group = %self.id, stream = stream.0, offset = from.0, %error, "cannot read stored bytes from the log");
        }
        place
    }

    /// An incarnation as it is now, if readers or forks still need its bytes at `from`.
    async fn still_needed(&self, key: &StreamKey, stream: StreamId, from: Offset) -> Result<Option<StreamInfo>, Error> {
        self.ask(|streams| streams.info_for_fork(key, stream).ok().filter(|info| info.earliest <= from)).await
    }

    /// Whole records from packs.
    async fn packed(
        &self,
        key: &StreamKey,
        stream: StreamId,
        offloaded: OffloadWatermark,
        from: Offset,
        until: Offset,
        bytes_max: usize,
    ) -> Result<(Offset, Vec<Record>), Error> {
        let wanted = |packs| Wanted {
            bucket: key.bucket.clone(),
            group: self.id,
            packs,
            stream,
            newest: offloaded.pack,
            from,
            until,
            bytes_max,
        };
        let found = self.ask_packs(key, wanted, async |store, wanted| store.read(wanted).await).await?;
        Ok((found.start, found.records))
    }

    /// Asks for something in packs, again if compaction replaces an object meanwhile. Only the leader reports damage.
    pub(super) async fn ask_packs<T>(
        &self,
        key: &StreamKey,
        wanted: impl Fn(Arc<Catalogue>) -> Wanted,
        ask: impl AsyncFn(&ObjectStore, Wanted) -> Result<T, PackError>,
    ) -> Result<T, Error> {
        let mut packs = self.state.borrow().streams().catalogue().cloned();
        loop {
            let (Some(store), Some(known)) = (&self.object_store, &packs) else {
                error!(group = %self.id, "streams are offloaded, but this node has no object store: set `store`");
                return Err(Error::Unavailable);
            };
            let wanted = wanted(known.clone());
            let (stream, from, until) = (wanted.stream, wanted.from, wanted.until);
            let PackError { error, until: resumes } = match ask(store, wanted).await {
                Ok(answer) => {
                    store.log_read(None);
                    return Ok(answer);
                }
                Err(error) => error,
            };
            let next_readable = resumes.map_or(until, |resumes| resumes.min(until));
            if let StoreError::Lost(_) = error {
                return Err(self.damage(key, stream, from..next_readable, true).await);
            }

            let is_lost = matches!(error, StoreError::NotFound(_) | StoreError::Damaged { .. });
            // A replica that lags lists objects that the leader has replaced. Readers must not skip bytes on its word.
            if is_lost && self.replica.confirm_leadership().await.is_err() {
                return Err(Error::Unavailable);
            }
            // Compaction may have replaced the object since the list of packs was read.
            let now = self.state.borrow().streams().catalogue().cloned();
            if matches!(error, StoreError::NotFound(_)) && now != packs {
                packs = now;
                continue;
            }
            // Compaction leaves out what was trimmed or deleted meanwhile. That is no damage.
            self.still_needed(key, stream, from).await?.ok_or(Error::Unavailable)?;
            if matches!(error, StoreError::NotFound(_))
                && let Err(absence) = store.check_presence(self.id).await
            {
                store.log_read(Some(&absence));
                return Err(Error::StoreUnavailable);
            }
            if let Some(leader) = self.leader() {
                leader.pack_health.suspect(&error);
            }
            // Readers must not skip the bytes of an object that is only archived or refused.
            if !is_lost {
                store.log_read(Some(&error));
                return Err(Error::StoreUnavailable);
            }
            error!(group = %self.id, stream = stream.0, offset = from.0, %error, "cannot read offloaded bytes");
            return Err(self.damage(key, stream, from..next_readable, false).await);
        }
    }

    /// The error for bytes that cannot be read.
    async fn damage(&self, key: &StreamKey, stream: StreamId, bytes: std::ops::Range<Offset>, is_lost: bool) -> Error {
        let info = self.ask(|streams| streams.info_for_fork(key, stream).ok()).await.ok().flatten();
        let lineage = info.map(|info| info.lineage).unwrap_or_default();

        Error::HistoryDamaged { from: lineage.show(bytes.start), until: lineage.show(bytes.end), is_lost }
    }
}

/// The part of `records` in `from..end`; the first record begins at `start`.
fn cut(start: Offset, records: Vec<Record>, from: Offset, end: Offset, ends: Ends) -> Range {
    let mut range = Range { pieces: Vec::with_capacity(records.len()), next: from, ends: Vec::new() };
    let mut at = start;
    for Record { time, mut data } in records {
        let record_end = Offset(at.0 + data.len() as u64);
        data.truncate(end.0.saturating_sub(at.0).min(data.len() as u64) as usize);
        let skip = from.0.saturating_sub(at.0).min(data.len() as u64) as usize;
        let data = data.split_off(skip);
        if !data.is_empty() {
            if ends == Ends::Last {
                range.ends.clear();
            }
            range.ends.push(RecordEnd { end: record_end.min(end), time });
        }
        range.pieces.push(data);
        at = record_end;
    }
    range.next = from.max(at.min(end));
    range
}
