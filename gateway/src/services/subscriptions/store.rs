//! The states of subscriptions: read from their logs, kept in memory, and changed by one gateway at a time.

use std::sync::Arc;

use quick_cache::Weighter;
use quick_cache::sync::Cache;
use ursula_common::{BucketName, ClusterId, Error, Offset};
use ursula_subscriptions::{
    Context, Event, State, SubscriptionError, SubscriptionId, Tails, Transition, decode, encode,
};

use super::{RequestError, Subscriptions};
use crate::services::internal_log::InternalLog;

/// The kind of the internal streams with logs of subscriptions.
pub(super) const KIND: &str = "subscriptions";
/// Memory for states. A state that was dropped is read again.
const CACHE_BYTES: u64 = 64 << 20;
const CACHED_EXPECTED: usize = 10_000;
/// The log is replaced by a whole state at this size, or at a multiple of the size of the state.
const LOG_BYTES_MIN: u64 = 64 << 10;
const LOG_STATES_MAX: u64 = 4;
/// How often a decision is repeated because another gateway was faster.
const TRIES_MAX: u32 = 100;

/// A subscription of a bucket.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) struct SubscriptionKey {
    pub(crate) bucket: BucketName,
    pub(crate) id: SubscriptionId,
}

/// A state, and the position in the log after the records that it consists of.
#[derive(Debug)]
pub(super) struct Known {
    pub(super) state: State,
    at: Offset,
    /// Bytes of the whole state at the beginning of the log, and of the records after it.
    whole_bytes: u64,
    more_bytes: u64,
    /// Offsets of another cluster mean something else.
    cluster: Option<ClusterId>,
}

/// What a decision was made with, after it.
pub(super) struct Decided<T> {
    pub(super) answer: T,
    pub(super) known: Arc<Known>,
    pub(super) tails: Tails,
}

#[derive(Clone)]
pub(super) struct Weight;

impl Weighter<SubscriptionKey, Arc<Known>> for Weight {
    fn weight(&self, _: &SubscriptionKey, known: &Arc<Known>) -> u64 {
        // Text in a log takes about as much as what it describes.
        1024 + 2 * (known.whole_bytes + known.more_bytes)
    }
}

pub(super) type StateCache = Cache<SubscriptionKey, Arc<Known>, Weight>;

pub(super) fn cache() -> StateCache {
    Cache::with_weighter(CACHED_EXPECTED, CACHE_BYTES, Weight)
}

impl Subscriptions {
    pub(super) fn log(&self, key: &SubscriptionKey) -> Result<InternalLog, Error> {
        InternalLog::new(&self.0.cluster, &key.bucket, KIND, key.id.as_str())
    }

    /// The current state; `None` if there is no such subscription.
    pub(super) async fn load(&self, key: &SubscriptionKey) -> Result<Option<Arc<Known>>, Error> {
        let (log, cluster) = (self.log(key)?, self.0.cluster.id());
        let mut before = self.0.states.get(key).filter(|known| known.cluster == cluster);
        loop {
            let part = match log.read(before.as_ref().map(|known| known.at)).await {
                Ok(part) => part,
                // The log was replaced by a whole state, or is another one.
                Err(Error::OffsetGone { .. }) => {
                    before = None;
                    continue;
                }
                Err(Error::StreamNotFound | Error::StreamGone) => {
                    self.0.states.remove(key);
                    return Ok(None);
                }
                Err(error) => return Err(error),
            };
            if before.is_some() && part.stored.is_empty() {
                return Ok(before);
            }
            let events = decode(&part.stored).map_err(|_| Error::Malformed)?;
            let bytes = part.stored.len() as u64;
            // Everything before the last whole state is about to be trimmed.
            let is_whole = events.iter().any(|event| matches!(event, Event::State(_)));
            let (whole_bytes, more_bytes) = match &before {
                Some(known) if !is_whole => (known.whole_bytes, known.more_bytes + bytes),
                _ => (bytes, 0),
            };
            let state = State::fold(before.map(|known| known.state.clone()), events).ok_or(Error::Malformed)?;
            let known = Arc::new(Known { state, at: part.next, whole_bytes, more_bytes, cluster });
            self.0.states.insert(key.clone(), known.clone());
            return Ok(Some(known));
        }
    }

    /// Decides with the current state and the ends of all linked streams, and of `more` streams; `None` if the decision needs
    /// no streams. `check` looks at the state before that. Repeats both if another gateway was faster.
    pub(super) async fn decide<T>(
        &self,
        key: &SubscriptionKey,
        more: Option<&[Arc<str>]>,
        check: impl Fn(&State) -> Result<(), SubscriptionError>,
        decide: impl Fn(&mut Transition<'_>) -> Result<T, SubscriptionError>,
    ) -> Result<Decided<T>, RequestError> {
        for _ in 0..TRIES_MAX {
            let known = self.load(key).await?.ok_or(SubscriptionError::NotFound)?;
            check(&known.state)?;
            let tails = match more {
                Some(more) => self.tails(&key.bucket, &known.state, more).await?,
                None => Tails::new(),
            };
            let mut transition = Transition::new(known.state.clone(), &tails, self.context());
            let answer = decide(&mut transition);
            let (state, events) = transition.finish();
            let known = match events.is_empty() {
                true => known,
                false => match self.commit(key, &known, state, &events).await {
                    Ok(known) => known,
                    Err(Error::OffsetMismatch { .. } | Error::StreamNotFound | Error::StreamGone) => continue,
                    Err(error) => return Err(error.into()),
                },
            };
            return Ok(Decided { answer: answer?, known, tails });
        }
        Err(Error::Overloaded.into())
    }

    /// Adds the records of a decision to the log.
    async fn commit(
        &self,
        key: &SubscriptionKey,
        before: &Known,
        state: State,
        events: &[Event],
    ) -> Result<Arc<Known>, Error> {
        let stored = encode(events);
        let bytes = stored.len() as u64;
        let at = self.log(key)?.append(stored, before.at).await?;
        self.0.metrics.subscriptions.count(events);
        let Known { whole_bytes, more_bytes, cluster, .. } = *before;
        let known = Arc::new(Known { state, at, whole_bytes, more_bytes: more_bytes + bytes, cluster });
        self.0.states.insert(key.clone(), known.clone());
        Ok(known)
    }

    /// Replaces a long log by the whole state. Readers that are not finished begin again.
    pub(super) async fn compact(&self, key: &SubscriptionKey, known: &Known) -> Result<(), Error> {
        if known.more_bytes < LOG_BYTES_MIN.max(known.whole_bytes * LOG_STATES_MAX) {
            return Ok(());
        }
        let log = self.log(key)?;
        let whole = encode(&[Event::State(Box::new(known.state.clone()))]);
        match log.append(whole, known.at).await {
            Ok(_) => log.trim(known.at).await,
            // Another gateway was faster; the next check tries again.
            Err(Error::OffsetMismatch { .. } | Error::StreamNotFound | Error::StreamGone) => Ok(()),
            Err(error) => Err(error),
        }
    }

    /// The log of a new subscription. Returns whether it is new.
    pub(super) async fn found(&self, key: &SubscriptionKey, state: &State) -> Result<bool, Error> {
        let stored = encode(&[Event::State(Box::new(state.clone()))]);
        self.log(key)?.create(stored, None).await.map(|(is_new, _)| is_new)
    }

    pub(super) fn context(&self) -> Context {
        Context { now: self.0.clock.now(), random: rand::random() }
    }
}
