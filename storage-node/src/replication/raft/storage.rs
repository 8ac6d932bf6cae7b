//! The log of a group, in memory or on disk. One type, so that openraft is compiled only once.

use std::fmt::Debug;
use std::io;
use std::ops::RangeBounds;

use futures_util::{Stream, StreamExt};
use openraft::alias::{EntryOf, LogIdOf, VoteOf};
use openraft::storage::{IOFlushed, RaftLogStorage};
use openraft::{LogState, OptionalSend, RaftLogReader};

use super::disk::DiskLog;
use super::log::MemoryLog;
use super::types::TypeConfig;

/// The Raft log of one group. Clones share the log.
#[derive(Clone)]
pub(super) enum LogStorage {
    Memory(MemoryLog),
    Disk(DiskLog),
}

/// Calls the same method on either log.
macro_rules! delegate {
    ($self:ident, $log:ident => $request:expr) => {
        match $self {
            LogStorage::Memory($log) => $request.await,
            LogStorage::Disk($log) => $request.await,
        }
    };
}

impl RaftLogReader<TypeConfig> for LogStorage {
    async fn try_get_log_entries<RB: RangeBounds<u64> + Clone + Debug + OptionalSend>(
        &mut self,
        range: RB,
    ) -> Result<Vec<EntryOf<TypeConfig>>, io::Error> {
        delegate!(self, log => log.try_get_log_entries(range))
    }

    async fn entries_stream<RB: RangeBounds<u64> + Clone + Debug + OptionalSend>(
        &mut self,
        range: RB,
    ) -> impl Stream<Item = Result<EntryOf<TypeConfig>, io::Error>> + OptionalSend {
        match self {
            LogStorage::Memory(log) => log.entries_stream(range).await.left_stream(),
            LogStorage::Disk(log) => log.entries_stream(range).await.right_stream(),
        }
    }

    async fn limited_get_log_entries(&mut self, start: u64, end: u64) -> Result<Vec<EntryOf<TypeConfig>>, io::Error> {
        delegate!(self, log => log.limited_get_log_entries(start, end))
    }

    async fn read_vote(&mut self) -> Result<Option<VoteOf<TypeConfig>>, io::Error> {
        delegate!(self, log => log.read_vote())
    }
}

impl RaftLogStorage<TypeConfig> for LogStorage {
    type LogReader = LogStorage;

    async fn get_log_state(&mut self) -> Result<LogState<TypeConfig>, io::Error> {
        delegate!(self, log => log.get_log_state())
    }

    async fn get_log_reader(&mut self) -> LogStorage {
        self.clone()
    }

    async fn save_vote(&mut self, vote: &VoteOf<TypeConfig>) -> Result<(), io::Error> {
        delegate!(self, log => log.save_vote(vote))
    }

    async fn save_committed(&mut self, committed: Option<LogIdOf<TypeConfig>>) -> Result<(), io::Error> {
        delegate!(self, log => log.save_committed(committed))
    }

    async fn read_committed(&mut self) -> Result<Option<LogIdOf<TypeConfig>>, io::Error> {
        delegate!(self, log => log.read_committed())
    }

    async fn append<I>(&mut self, entries: I, callback: IOFlushed<TypeConfig>) -> Result<(), io::Error>
    where
        I: IntoIterator<Item = EntryOf<TypeConfig>> + OptionalSend,
        I::IntoIter: OptionalSend,
    {
        delegate!(self, log => log.append(entries, callback))
    }

    async fn truncate_after(&mut self, last: Option<LogIdOf<TypeConfig>>) -> Result<(), io::Error> {
        delegate!(self, log => log.truncate_after(last))
    }

    async fn purge(&mut self, upto: LogIdOf<TypeConfig>) -> Result<(), io::Error> {
        delegate!(self, log => log.purge(upto))
    }
}
