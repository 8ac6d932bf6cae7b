//! Removes the streams of one piece from the groups and their names from subscriptions, and asks for a purge.
//!
//! Does not rely on the check before it: forks may be newer than that, and a client can make up a position.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use tokio::time::Instant;
use ursula_common::backoff::Backoff;
use ursula_common::error::Outcome;
use ursula_common::selection::Part;
use ursula_common::verb::{Ack, Incarnation, Op, Reply};
use ursula_common::{BucketName, Error, Fingerprint, Fingerprints, InternalKind, Millis};
use ursula_protocol::erasure::{PIECE_STREAMS_MAX, Position};

use super::selector::{ErasureError, Found, Role, Selector};
use crate::services::subscriptions::{Cleanup, Subscriptions};

/// Removals in flight. An append of another client waits for at most so many.
const BATCH_STREAMS: usize = 16;
/// The same in a bucket where each batch waits for the object store.
const OFFLOADED_BATCH_STREAMS: usize = 128;
/// How long a batch may remove nothing, because sources have yet to learn that their forks are gone.
const RELEASE_TIME: Duration = Duration::from_secs(10);

/// The result of a piece.
pub(crate) struct Piece {
    /// The number of removed streams.
    pub(crate) erased: usize,
    /// The number of its request for a purge; `None` if it has only checked forks.
    pub(crate) purge: Option<Millis>,
    /// `None` if the erasure is complete.
    pub(crate) next: Option<Position>,
}

pub(super) struct Removal<'a> {
    selector: Selector<'a>,
    subscriptions: &'a Subscriptions,
    deadline: Instant,
    limit: usize,
    batch_streams: usize,
    erased: usize,
    /// Whether a removal was applied, or may have been.
    has_changed: bool,
    /// The names of the streams that may be gone.
    names: BTreeMap<BucketName, BTreeSet<Arc<str>>>,
}

impl<'a> Removal<'a> {
    pub(super) async fn new(
        selector: Selector<'a>,
        subscriptions: &'a Subscriptions,
        deadline: Instant,
    ) -> Result<Removal<'a>, Error> {
        let bucket = &selector.parts.bucket;
        let batch_streams = match selector.cluster.describe_bucket(bucket).await?.ack {
            Ack::Quorum => BATCH_STREAMS,
            Ack::Offloaded => OFFLOADED_BATCH_STREAMS,
        };
        let limit = selector.parts.limit.unwrap_or(PIECE_STREAMS_MAX);
        let names = BTreeMap::from([(bucket.clone(), BTreeSet::new())]);
        Ok(Removal { selector, subscriptions, deadline, limit, batch_streams, erased: 0, has_changed: false, names })
    }

    /// Removes streams until the piece is full. What it has removed gets a purge, also after a failure.
    ///
    /// # Errors
    /// [`Error::OutcomeUnknown`] for any failure after a stream was removed.
    pub(super) async fn run(mut self, from: Position) -> Result<Piece, ErasureError> {
        let removed = match self.remove_from(from).await {
            Err(error) if !self.has_changed => return Err(error),
            removed => removed,
        };
        let mut garbage = Vec::new();
        let forgotten = self.forget_names(matches!(removed, Ok(None)), &mut garbage).await;
        let requested = self
            .selector
            .cluster
            .submit(&Op::RequestErasure(self.erased_names(garbage)))
            .await
            .map_err(ErasureError::from);
        match (removed, forgotten.and(requested)) {
            (Ok(next), Ok(Reply::PurgeRequested(number))) => {
                Ok(Piece { erased: self.erased, purge: Some(number), next })
            }
            (_, Err(error)) if !self.has_changed => Err(error),
            _ => Err(Error::OutcomeUnknown.into()),
        }
    }

    /// Returns where the next piece begins.
    async fn remove_from(&mut self, mut position: Position) -> Result<Option<Position>, ErasureError> {
        let parts = self.selector.parts;
        loop {
            let page = self.selector.page(&position, self.room()).await?;
            if parts.is_conditional() && !page.streams.is_empty() {
                let names: Vec<&str> = page.streams.iter().map(|found| found.stream.key.name.as_str()).collect();
                self.subscriptions.mark_for_erasure(&parts.bucket, &names).await?;
            }
            for batch in page.streams.chunks(self.batch_streams) {
                if !self.remove_batch(batch.to_vec()).await? {
                    return Ok(Some(position));
                }
                position = position.after(&batch[batch.len() - 1].stored_name);
            }
            match page.next {
                Some(next) if !self.is_full() => position = next,
                next => return Ok(next),
            }
        }
    }

    /// Removes streams, each after its forks. Returns `false` if the piece is full before that is done.
    async fn remove_batch(&mut self, mut streams: Vec<Found>) -> Result<bool, ErasureError> {
        let mut backoff = Backoff::from_millis(2, 200);
        let mut progress = Instant::now();
        // A page may be seconds old, so forks go only in later rounds, just after their source was read again.
        let mut forks = Vec::new();
        while self.erased == 0 || !self.is_full() {
            let gone = self.remove_leaves(streams.iter().chain(&forks).collect()).await?;
            streams.retain(|found| !gone.contains(&found.stream));
            if !gone.is_empty() {
                progress = Instant::now();
                backoff.reset();
            } else if progress.elapsed() > RELEASE_TIME {
                return Err(Error::Overloaded.into());
            } else {
                backoff.wait().await;
            }
            streams = self.selector.refresh(&streams).await?;
            if streams.is_empty() {
                return Ok(true);
            }
            forks = self.selector.descendants(&streams, self.batch_streams.min(self.room())).await?;
            self.selector.permit(&forks)?;
        }
        Ok(false)
    }

    /// Removes a batch of those streams that have no forks. Returns the streams that are gone.
    async fn remove_leaves(&mut self, mut streams: Vec<&Found>) -> Result<BTreeSet<Incarnation>, Error> {
        // Also the names of sources: a deleted one ends with its last fork.
        for found in streams.iter().filter(|found| found.role != Role::Detached) {
            let key = &found.stream.key;
            self.names.entry(key.bucket.clone()).or_default().insert(key.name.as_str().into());
        }
        streams.retain(|found| found.forks.is_empty());
        streams.truncate(self.batch_streams.min(self.room()));
        let ops: Vec<Op> = streams.iter().map(|found| self.selector.removal(found)).collect();
        let submitted: Vec<_> = ops.iter().map(|op| self.selector.cluster.submit(op)).collect();
        let results = join_all(submitted).await;
        let mut gone = BTreeSet::new();
        let mut failure = None;
        for (found, result) in streams.into_iter().zip(results) {
            match result {
                Ok(_) | Err(Error::StreamNotFound) => {
                    self.erased += usize::from(result.is_ok());
                    self.has_changed |= result.is_ok();
                    gone.insert(found.stream.clone());
                }
                Err(Error::HasForks | Error::AttributesMismatch) => {}
                Err(error) => {
                    self.has_changed |= error.outcome() != Outcome::NotApplied;
                    failure = Some(error);
                }
            }
        }
        failure.map_or(Ok(gone), Err)
    }

    /// Adds the garbage of the subscriptions that may still have the names.
    async fn forget_names(&self, is_last: bool, garbage: &mut Vec<Fingerprint>) -> Result<(), ErasureError> {
        let parts = self.selector.parts;
        for (bucket, names) in &self.names {
            let cleanup = if *bucket != parts.bucket {
                // No later piece knows of this bucket.
                Cleanup::Last
            } else if !is_last {
                Cleanup::Partial
            } else if parts.is_conditional() {
                Cleanup::SomeOf(&parts.part)
            } else {
                Cleanup::AllOf(&parts.part)
            };
            garbage.extend(self.subscriptions.erase(bucket, names, cleanup).await?);
        }
        Ok(())
    }

    /// What the purge must remove from the object store. Earlier streams of these names count, and so do forks of them.
    fn erased_names(&self, mut erased: Vec<Fingerprint>) -> Fingerprints {
        let parts = self.selector.parts;
        erased.push(Fingerprint::of_part(&parts.bucket, &parts.part));

        // The trimmed records of these logs may have the names.
        let logs = Part::prefix(InternalKind::Subscription.prefix());
        erased.extend(self.names.keys().map(|bucket| Fingerprint::of_part(bucket, &logs)));

        for (bucket, names) in &self.names {
            let others = names.iter().filter(|name| *bucket != parts.bucket || !parts.part.contains(name));
            erased.extend(others.map(|name| Fingerprint::of_part(bucket, &Part::name(&**name))));
        }
        erased.into_iter().collect()
    }

    fn room(&self) -> usize {
        self.limit - self.erased
    }

    fn is_full(&self) -> bool {
        self.room() == 0 || Instant::now() >= self.deadline
    }
}
