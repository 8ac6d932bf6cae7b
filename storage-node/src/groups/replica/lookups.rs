//! Asks the state of a group about its streams, which may be in tables. The core never waits for a disk.

use std::io;

use tokio::sync::Semaphore;
use tracing::{debug, warn};
use ursula_common::verb::StreamInfo;
use ursula_common::{Error, Millis, StreamId, StreamKey};
use ursula_stream_core::{State, View};

use super::Group;

/// Reads of named streams, and lists, that a group runs at the same time. Others wait.
const LOADS_MAX: usize = 16;
const LISTS_MAX: usize = 2;
/// A query may look at all changed streams. Up to this size that takes about a millisecond.
const ON_CORE_BYTES_MAX: usize = 1 << 20;

/// The permits of the requests of clients that read tables.
pub(super) struct TableReadPermits {
    loads: Semaphore,
    lists: Semaphore,
}

impl Default for TableReadPermits {
    fn default() -> TableReadPermits {
        TableReadPermits { loads: Semaphore::new(LOADS_MAX), lists: Semaphore::new(LISTS_MAX) }
    }
}

impl Group {
    /// Describes a stream as it is when this returns; `inherited` is the incarnation that a fork refers to.
    ///
    /// # Errors
    /// Those of [`View::info`] and [`Group::ask`].
    pub(crate) async fn info(
        &self,
        key: &StreamKey,
        inherited: Option<StreamId>,
        now: Millis,
    ) -> Result<StreamInfo, Error> {
        self.ask(|streams| inherited.map_or_else(|| streams.info(key, now), |id| streams.info_for_fork(key, id)))
            .await?
    }

    /// Runs a query that names its streams, on the state as it is when this returns. Loads the streams if necessary.
    ///
    /// # Errors
    /// [`Error::Unavailable`] if a table cannot be read.
    pub(crate) async fn ask<T>(&self, query: impl Fn(&View<'_>) -> T) -> Result<T, Error> {
        // All are loaded each time, because the cache may be too small to keep the earlier ones.
        let mut wanted: Vec<StreamKey> = Vec::new();
        loop {
            match self.state.borrow().streams().attempt(&query) {
                Ok(answer) => return Ok(answer),
                Err(missed) => wanted.extend(missed),
            }
            wanted.sort_unstable();
            wanted.dedup();
            Box::pin(self.load(wanted.clone())).await?;
        }
    }

    pub(in crate::groups) async fn load(&self, keys: Vec<StreamKey>) -> Result<(), Error> {
        debug!(situation = "loads_for_readers", group = %self.id, "a reader waits for its streams");
        let _permit = self.permits.loads.acquire().await;
        let (loader, background) = (self.state.borrow().streams().loader(), self.state.borrow().background());
        let loaded = background.read(move || loader.load(keys)).await.map_err(|error| self.unreadable(&error))?;
        self.state.borrow_mut().remember(loaded);
        Ok(())
    }

    /// Runs a query that makes one page of a list.
    ///
    /// # Errors
    /// Those of `query`; [`Error::Unavailable`] if a table cannot be read.
    pub(crate) async fn list<T: Send + 'static>(
        &self,
        query: impl FnOnce(&View<'_>) -> Result<T, Error> + Send + 'static,
    ) -> Result<T, Error> {
        let _permit = self.permits.lists.acquire().await;
        let sizes = self.state.borrow().tables().store().shared.sizes;
        let copy = |streams: &State| streams.for_lists().with_page_streams(sizes.page_streams);
        let query = move |streams: &View<'_>| if sizes.has_twin { streams.page_checked(query) } else { query(streams) };
        self.on_copy(copy, query).await.map_err(|error| self.unreadable(&error))?
    }

    /// Runs work of the group itself that looks at any streams, on the state as it is at the first poll.
    ///
    /// # Errors
    /// If a table cannot be read.
    pub(crate) async fn inspect<T: Send + 'static>(
        &self,
        work: impl FnOnce(&View<'_>) -> T + Send + 'static,
    ) -> io::Result<T> {
        self.on_copy(State::clone, work).await
    }

    async fn on_copy<T: Send + 'static>(
        &self,
        copy: impl FnOnce(&State) -> State,
        query: impl FnOnce(&View<'_>) -> T + Send + 'static,
    ) -> io::Result<T> {
        let (streams, background) = {
            let state = self.state.borrow();
            if !state.streams().needs_tables() && state.streams().memory().changed <= ON_CORE_BYTES_MAX {
                return state.streams().read(query);
            }
            (copy(state.streams()), state.background())
        };
        background.read(move || streams.read(query)).await
    }

    pub(in crate::groups) fn unreadable(&self, error: &io::Error) -> Error {
        warn!(group = %self.id, %error, "cannot read a table of streams");
        Error::Unavailable
    }
}
