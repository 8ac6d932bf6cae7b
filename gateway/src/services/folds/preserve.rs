//! Keeps states complete when a client trims or forks a stream, or publishes a snapshot: saves a state before its base is gone, or
//! refuses the request.
//!
//! A state of the remaining events looks plausible, so a reader could not tell that it is wrong. Storage nodes do not delay a
//! trim until a snapshot covers it, because a stopped fold would then defeat retention.

use std::sync::Arc;
use std::time::Duration;

use tokio::time::{Instant, timeout};
use tracing::{debug, warn};
use ursula_common::backoff::{Backoff, Temporary};
use ursula_common::budget::{self, Reservation};
use ursula_common::task::spawn;
use ursula_common::verb::{Create, ReadFrom, StreamInfo};
use ursula_common::{ContentType, Error, Offset, StreamId, StreamKey};
use ursula_protocol::ProtocolError;
use ursula_protocol::fold::{FoldEntry, chosen};

use super::bases::Wanted;
use super::due::FORK_COPY_TIME;
use super::origin::{self, Origin};
use super::read::fold_of;
use super::snapshots::{Published, has_client_snapshot, is_trimmed};
use super::states::{State, StateKey};
use super::{FoldRequestError, Folds};

/// Forks whose states are being copied. Each has up to four states in memory meanwhile.
pub(super) const FORK_COPIES: budget::Limits = budget::Limits::fixed(16, 12);
/// How long a trim waits for room for its state. A leader with a full disk hands over in less time.
const ROOM_WAIT: Duration = Duration::from_secs(4);
/// Why a state cannot be a snapshot.
const WITHIN_APPEND: &str = "the state ends within an append, at an event that is unfinished or that the fold refuses";
const SNAPSHOT_OF_CLIENT: &str = "the fold cannot publish it, because the stream has a snapshot of a client";

/// Refuses the snapshot of a client if it would replace the only complete state of a trimmed stream.
///
/// # Errors
/// [`ProtocolError::ReplacesState`].
pub(crate) fn check_snapshot(stream: &StreamInfo, content_type: &ContentType) -> Result<(), ProtocolError> {
    let is_of_client = Origin::parse(content_type).is_none();
    let replaces_base = is_trimmed(stream) && stream.retention.snapshots() == 1;

    match Published::newest(stream) {
        Some(state) if is_of_client && replaces_base && state.origin.start.is_none() => {
            Err(ProtocolError::ReplacesState(stream.show(state.info.at)))
        }
        Some(_) | None => Ok(()),
    }
}

/// What a new fork needs of its source to have a complete state.
pub(crate) struct ForkCopy {
    fork: StreamKey,
    source: StreamKey,
    fold: FoldEntry,
    /// Whether the source has this fold, too, so that the state of another version counts.
    is_same_fold: bool,
    /// The source and its states before the fork was created. The source may replace them at any moment.
    before: Option<(StreamId, Vec<Arc<State>>)>,
    permit: Option<Reservation>,
}

impl Folds {
    /// Publishes a state from which the fold can go on after a trim up to `to`.
    ///
    /// # Errors
    /// After each of them the trim must not happen: temporary ones, and unless `may_lose_state`,
    /// [`ProtocolError::StateNotSaved`] if the fold has stopped before `to`, or its state cannot be published.
    pub(crate) async fn before_trim(
        &self,
        key: &StreamKey,
        to: Offset,
        may_lose_state: bool,
    ) -> Result<(), FoldRequestError> {
        let (mut deadline, mut backoff) = (None, Backoff::NODES);
        let reason = loop {
            match self.publish_for_trim(key, to).await {
                Err(FoldRequestError::Stored(error @ (Error::MemoryFull | Error::DiskFull))) => {
                    if Instant::now() >= *deadline.get_or_insert(Instant::now() + ROOM_WAIT) {
                        break error.to_string();
                    }
                }
                Err(FoldRequestError::Stored(error @ (Error::ByteQuotaExceeded | Error::StreamQuotaExceeded))) => {
                    break error.to_string();
                }
                Err(FoldRequestError::Refused(ProtocolError::StateNotSaved(reason))) => break reason,
                Err(error) if error.is_temporary() => return Err(error),
                // The stream has no state to lose, or the trim reports what is wrong with it.
                Ok(()) | Err(_) => return Ok(()),
            }
            backoff.wait().await;
        };

        if !may_lose_state {
            return Err(ProtocolError::StateNotSaved(reason).into());
        }
        warn!(stream = %key, "a stream is trimmed without a snapshot of its state");
        Ok(())
    }

    async fn publish_for_trim(&self, key: &StreamKey, to: Offset) -> Result<(), FoldRequestError> {
        // A trim cannot be undone, so a fold that another gateway has stored just now counts.
        let confirmed = self.0.tables.read(&key.bucket).await?;
        let table = confirmed.current();
        if table.folds.is_empty() {
            return Ok(());
        }
        let info = self.0.cluster.describe(key).await?;
        let Some(fold) = fold_of(table, key, &info) else { return Ok(()) };
        let to = info.resolve(to);
        let later = Published::newest(&info).filter(|newest| newest.info.at >= to);
        let is_safe = later.as_ref().is_some_and(|later| later.origin.digest == origin::digest(&fold.version));
        if is_safe || to <= info.earliest || to > info.tail {
            return Ok(());
        }

        if has_client_snapshot(&info) {
            // After an earlier trim there is no complete state to lose.
            if is_trimmed(&info) {
                return Ok(());
            }
            // This fails if the fold does not apply to the stream.
            self.read(key, ReadFrom::At(to), false).await?;
            return Err(ProtocolError::StateNotSaved(SNAPSHOT_OF_CLIENT.to_owned()).into());
        }

        // A state at the new beginning is the base of all later ones. But a snapshot must be the newest, and end with a record.
        if later.is_none() {
            match self.publish_from(key, ReadFrom::At(to), to).await {
                Ok(None) => return Ok(()),
                Ok(Some(_)) | Err(FoldRequestError::Stored(Error::OffsetInvalid)) => {}
                Err(error) => return Err(error),
            }
        }

        let reason = match self.publish_from(key, ReadFrom::Now, to).await {
            Ok(Some(short)) if short.origin.start.is_none() => match &short.problem {
                Some((problem, _)) => format!("the fold stopped at {}: {problem}", info.show(short.at)),
                None => WITHIN_APPEND.to_owned(),
            },
            // An incomplete state has nothing more to lose.
            Ok(_) => return Ok(()),
            Err(FoldRequestError::Stored(Error::OffsetInvalid)) => WITHIN_APPEND.to_owned(),
            Err(error) => return Err(error),
        };
        Err(ProtocolError::StateNotSaved(reason).into())
    }

    /// Publishes the state at a position if it reaches `to`. Returns it if it ends before.
    async fn publish_from(
        &self,
        key: &StreamKey,
        from: ReadFrom,
        to: Offset,
    ) -> Result<Option<Arc<State>>, FoldRequestError> {
        let read = self.read(key, from, false).await?;
        if read.state.at < to {
            return Ok(Some(read.state));
        }
        self.0.snapshots.publish(key, read.info.id, &read.state).await?;
        Ok(None)
    }

    /// Prepares the creation of a stream; `None` unless it is a fork with a fold. [`Folds::after_fork`] must follow.
    ///
    /// # Errors
    /// Temporary ones, after which the fork must not be created.
    pub(crate) async fn before_fork(&self, create: &Create) -> Result<Option<ForkCopy>, Error> {
        match retry_replaced(self.0.timeout, || self.prepare_fork(create)).await {
            // The creation reports what is wrong with the source.
            Err(error) if !error.is_temporary() => Ok(None),
            prepared => prepared,
        }
    }

    async fn prepare_fork(&self, create: &Create) -> Result<Option<ForkCopy>, Error> {
        let Some(from) = &create.fork else { return Ok(None) };
        let confirmed = self.0.tables.read(&create.key.bucket).await?;
        let table = confirmed.current();
        if table.folds.is_empty() {
            return Ok(None);
        }
        let info = self.0.cluster.describe(&from.source).await?;
        let choice = chosen(create.content_type.as_ref().unwrap_or(&info.content_type));
        let Some(fold) = table.select(create.key.name.as_str(), choice) else { return Ok(None) };
        let is_same_fold = from.source.bucket == create.key.bucket && fold_of(table, &from.source, &info) == Some(fold);
        let (fork, source, fold) = (create.key.clone(), from.source.clone(), fold.clone());
        let mut copy = ForkCopy { fork, source, fold, is_same_fold, before: None, permit: None };
        if is_trimmed(&info) {
            copy.permit = Some(self.fork_permit(&copy.fork).await?);
            let until = from.offset.map_or(info.tail, |offset| info.resolve(offset));
            copy.before = Some((info.id, self.source_states(&copy, &info, &info, until).await?));
        }
        Ok(Some(copy))
    }

    /// Gives a fork of a trimmed stream the states of its source as snapshots. Waits only for a while: until the copy has
    /// succeeded, the fork uses the snapshot of the source, or has a state that says what it lacks.
    pub(crate) async fn after_fork(&self, copy: ForkCopy) {
        let folds = self.clone();
        let copying = spawn(async move {
            match retry_replaced(FORK_COPY_TIME, || folds.copy_to_fork(&copy)).await {
                Ok(()) | Err(Error::StreamNotFound | Error::StreamGone) => {}
                Err(error) => warn!(fork = %copy.fork, %error, "a fork did not get the state of its source"),
            }
        });
        drop(timeout(self.0.timeout, copying).await);
    }

    async fn copy_to_fork(&self, copy: &ForkCopy) -> Result<(), Error> {
        let fork = self.0.cluster.describe(&copy.fork).await?;
        // An earlier attempt may have copied only the first state.
        let copied = fork.snapshot.as_ref().map(|snapshot| snapshot.at);
        let is_unfinished = copied.is_none_or(|at| fork.retention.snapshot && at == fork.earliest);
        let Some(link) = fork.fork.as_ref().filter(|_| is_trimmed(&fork) && is_unfinished) else { return Ok(()) };
        let _permit = if copy.permit.is_none() { Some(self.fork_permit(&copy.fork).await?) } else { None };

        let before = copy.before.iter().filter(|(id, _)| *id == link.source_id).flat_map(|(_, states)| states);
        let mut states: Vec<_> =
            before.filter(|state| (fork.earliest..=link.at).contains(&state.at)).cloned().collect();
        // The source was trimmed while the fork was created.
        if states.first().is_none_or(|first| fork.retention.snapshot && first.at > fork.earliest) {
            match self.0.cluster.describe(&copy.source).await {
                Ok(source) if source.id == link.source_id => {
                    states.extend(self.source_states(copy, &source, &fork, link.at).await?);
                }
                Ok(_) | Err(Error::StreamNotFound | Error::StreamGone) => {}
                Err(error) => return Err(error),
            }
            states.sort_by_key(|state| state.at);
            states.dedup_by_key(|state| state.at);
        }

        if states.len() > 1 {
            debug!(situation = "forks_with_two_states", "a fork gets the state at its beginning and a later one");
        }
        for state in states.iter().filter(|state| Some(state.at) > copied) {
            self.0.snapshots.publish(&copy.fork, fork.id, state).await?;
        }
        Ok(())
    }

    /// The states of the source that a fork needs which begins like `fork`, in order: the best one up to `until`. A retention by
    /// snapshot promises a state at every stored position, so that at the beginning comes first.
    async fn source_states(
        &self,
        copy: &ForkCopy,
        source: &StreamInfo,
        fork: &StreamInfo,
        until: Offset,
    ) -> Result<Vec<Arc<State>>, Error> {
        let key = StateKey::newest(&copy.source, source.id, &copy.fold);
        let beginning = (source.retention.snapshot && fork.earliest < until).then_some(fork.earliest);

        let mut states = Vec::new();
        for until in beginning.into_iter().chain([until]) {
            let base = self.0.bases.find_in(source, Wanted { key: &key, info: fork, until }).await?;
            states.extend(base.filter(|base| copy.is_same_fold || base.origin.digest == key.digest));
            states.dedup_by_key(|state| state.at);
        }
        Ok(states)
    }

    async fn fork_permit(&self, fork: &StreamKey) -> Result<Reservation, Error> {
        let place = self.0.fork_copies.share(&fork.bucket).reserve(1);
        timeout(self.0.timeout, place).await.map_err(|_| Error::Overloaded)
    }
}

/// Repeats an attempt after temporary errors, and when a snapshot that it needs was replaced.
async fn retry_replaced<T, F>(time: Duration, attempt: impl Fn() -> F) -> Result<T, Error>
where
    F: Future<Output = Result<T, Error>>,
{
    let as_temporary = |error| if error == Error::SnapshotNotFound { Error::Unavailable } else { error };
    Backoff::NODES.retry(time, || futures_util::TryFutureExt::map_err(attempt(), as_temporary)).await
}
