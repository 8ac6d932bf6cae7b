//! Reads the logs of subscriptions. A state that this gateway knows costs only the records after it.

use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::Mutex;
use tokio::time::Instant;
use ursula_common::{ClusterId, Error, Offset, StreamId};
use ursula_subscriptions::{Log, State, SubscriptionError};

use super::{ENTRY_BYTES, Store, SubscriptionKey};
use crate::services::internal_log::LogPage;
use crate::services::subscriptions::RequestError;

/// After so many appends in a row, a gateway assumes that no other one appends.
const OWN_APPENDS_MIN: u32 = 4;
/// For how long it assumes that.
const ASSUMPTION_TIME: Duration = Duration::from_secs(5);

/// A state, and the log that it was read from.
#[derive(Debug)]
pub(crate) struct Known {
    pub(crate) state: State,
    pub(super) log: Log,
    pub(super) stream: StreamId,
    /// Offsets of another cluster mean something else.
    pub(super) cluster: Option<ClusterId>,
    /// The state has every record that was acknowledged before this [moment](Store::moment).
    confirmed: parking_lot::Mutex<Instant>,
    /// The appends of this gateway since the last one of another gateway.
    own_appends: u32,
}

/// How far a long read has come. Requests wait for each other here, and go on where a cancelled one has stopped.
pub(super) type LongRead = Mutex<Option<(Log, Option<ClusterId>)>>;

impl Known {
    /// The offset after its records.
    pub(crate) fn at(&self) -> Offset {
        self.log.at()
    }

    pub(crate) fn is_confirmed_after(&self, moment: Instant) -> bool {
        *self.confirmed.lock() > moment
    }

    /// Whether it is of the same subscription as another state, and not older.
    pub(super) fn includes(&self, other: &Known) -> bool {
        self.cluster == other.cluster && self.state.is_same(&other.state) && self.at() >= other.at()
    }

    /// Whether a decision may begin with it, without a read. Its compare-and-swap reveals if that was wrong.
    pub(crate) fn is_probably_current(&self) -> bool {
        self.own_appends >= OWN_APPENDS_MIN && self.confirmed.lock().elapsed() < ASSUMPTION_TIME
    }

    /// What is known after an append of this gateway, which began at a moment.
    pub(super) fn after_append(&self, log: Log, began: Instant) -> Known {
        Known {
            state: log.state().expect("invariant: a log keeps its state").clone(),
            log,
            stream: self.stream,
            cluster: self.cluster,
            confirmed: began.into(),
            own_appends: self.own_appends.saturating_add(1),
        }
    }

    fn confirm(&self, moment: Instant) {
        let mut confirmed = self.confirmed.lock();
        *confirmed = moment.max(*confirmed);
    }
}

impl Store {
    /// The state as this gateway last knew it.
    pub(crate) fn cached(&self, key: &SubscriptionKey) -> Option<Arc<Known>> {
        let (known, _) = self.states.get(key)?;
        if known.cluster == self.cluster.id() { Some(known) } else { None }
    }

    /// The current state; `None` if there is no such subscription.
    ///
    /// # Errors
    /// [`SubscriptionError::Lost`], and those of the group.
    pub(crate) async fn load(&self, key: &SubscriptionKey) -> Result<Option<Arc<Known>>, RequestError> {
        let read = match self.read_one_page(key).await {
            Ok(Some(known)) => Ok(known),
            Ok(None) => self.read_all_pages(key).await,
            Err(error) => Err(error),
        };

        match read {
            Ok(known) => Ok(Some(known)),
            Err(Error::StreamNotFound | Error::StreamGone) => {
                self.forget(key);
                Ok(None)
            }
            // Only its owner knows where a new subscription should begin, so it does not start again.
            Err(Error::HistoryDamaged { .. }) => Err(SubscriptionError::Lost(key.id.to_string()).into()),
            Err(error) => Err(error.into()),
        }
    }

    /// A state that has the records up to an offset. It needs no read if this gateway has written them.
    pub(crate) async fn load_up_to(
        &self,
        key: &SubscriptionKey,
        end: Offset,
    ) -> Result<Option<Arc<Known>>, RequestError> {
        let has_records = |known: &Arc<Known>| known.at().number() == end.number() && known.at() >= end;
        if let Some(known) = self.cached(key).filter(has_records) {
            return Ok(Some(known));
        }

        // Followers of a log can hear of an append before its writer does.
        self.await_decision(key).await;
        match self.cached(key).filter(has_records) {
            Some(known) => Ok(Some(known)),
            None => self.load(key).await,
        }
    }

    /// Waits until the log has more than a state that was read from it. Returns how far it goes at least.
    pub(crate) async fn await_change(&self, key: &SubscriptionKey, known: &Known) -> Result<Offset, Error> {
        self.log(key)?.await_more(known.stream, known.at()).await
    }

    /// The current state, if this gateway knows one that is at most a page behind.
    async fn read_one_page(&self, key: &SubscriptionKey) -> Result<Option<Arc<Known>>, Error> {
        let Some(before) = self.cached(key) else { return Ok(None) };

        let began = self.moment();
        let page = match self.log(key)?.read_page(Some(before.at())).await {
            Ok(page) if page.is_last => page,
            Ok(_) | Err(Error::OffsetGone { .. }) => return Ok(None),
            Err(error) => return Err(error),
        };

        if page.stored.is_empty() {
            before.confirm(began);
            return Ok(Some(before));
        }

        let mut log = before.log.clone();
        log.read(page.start, &page.stored).map_err(|_| Error::Malformed)?;
        self.remember_read(key, log, &page, before.cluster, began).map(Some)
    }

    async fn read_all_pages(&self, key: &SubscriptionKey) -> Result<Arc<Known>, Error> {
        let new = || Ok::<_, Infallible>((Arc::default(), ENTRY_BYTES));
        let Ok((long_read, _)) = self.long_reads.get_or_insert_with(key, new);
        let mut progress = long_read.lock().await;

        let cluster = self.cluster.id();
        if progress.as_ref().is_none_or(|(_, read_in)| *read_in != cluster) {
            *progress = self.cached(key).map(|known| (known.log.clone(), cluster));
        }

        loop {
            let began = self.moment();
            let after = progress.as_ref().map(|(log, _)| log.at());
            let page = match self.log(key)?.read_page(after).await {
                // The log has a new base, or is another one.
                Err(Error::OffsetGone { .. }) => {
                    *progress = None;
                    continue;
                }
                page => page?,
            };

            let mut log = progress.take().map(|(log, _)| log).unwrap_or_default();
            log.read(page.start, &page.stored).map_err(|_| Error::Malformed)?;

            if page.is_last {
                self.long_reads.remove(key);
                return self.remember_read(key, log, &page, cluster, began);
            }

            let bytes = ENTRY_BYTES + log.at().0 - log.at().first().0;
            self.long_reads.insert(key.clone(), (long_read.clone(), bytes));
            *progress = Some((log, cluster));
        }
    }

    fn remember_read(
        &self,
        key: &SubscriptionKey,
        log: Log,
        last_page: &LogPage,
        cluster: Option<ClusterId>,
        began: Instant,
    ) -> Result<Arc<Known>, Error> {
        let state = log.state().ok_or(Error::Malformed)?.clone();
        let known = Known { state, log, stream: last_page.stream, cluster, confirmed: began.into(), own_appends: 0 };

        // A read that was slower than a later one, or than an append, must not take their place.
        match self.cached(key).filter(|cached| cached.includes(&known)) {
            Some(cached) => {
                cached.confirm(began);
                Ok(cached)
            }
            None => Ok(self.remember(key, known)),
        }
    }
}
