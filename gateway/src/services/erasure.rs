//! The first part of an erasure: removes streams and their forks from the groups, and their names from subscriptions. Then it
//! asks for a purge, which removes them from files and objects. Stores nothing, so it can be repeated after any failure.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use futures_util::{StreamExt, stream};
use tokio::time::Instant;
use ursula_common::backoff::Backoff;
use ursula_common::limits::LIST_ITEMS_MAX;
use ursula_common::selection::Part;
use ursula_common::verb::{Incarnation, Op, Reply};
use ursula_common::{BucketName, Error, Millis, Selection, StreamKey, StreamKind, StreamName};
use ursula_protocol::deletion::{EraseParts, NAMED_FORKS_MAX};

use super::subscriptions::Subscriptions;
use crate::cluster::Cluster;
use crate::cluster::stored::{StoredQuery, StoredStream};

/// Limit of concurrent stream removals in an erasure.
const STREAMS_AT_ONCE: usize = 128;
/// Limit of forks outside the selection in a pass of an erasure. Later passes remove the rest.
const FORKS_MAX: usize = 4096;
/// How long an erasure waits for a source to learn that its forks are gone.
const RELEASE_TIME: Duration = Duration::from_secs(10);

/// An erasure that is running.
pub(crate) struct Erasure<'a> {
    cluster: &'a Cluster,
    subscriptions: &'a Subscriptions,
    parts: &'a EraseParts,
    may_erase: &'a (dyn Fn(&StreamKey) -> bool + Sync),
    erased: u64,
}

/// Why an erasure failed.
pub(crate) enum ErasureError {
    /// These forks, and perhaps more, have other names.
    Forks(Vec<StreamKey>),
    /// The client may not erase a fork.
    Forbidden,
    Cluster(Error),
}

impl From<Error> for ErasureError {
    fn from(error: Error) -> ErasureError {
        ErasureError::Cluster(error)
    }
}

impl<'a> Erasure<'a> {
    pub(crate) fn new(
        cluster: &'a Cluster,
        subscriptions: &'a Subscriptions,
        parts: &'a EraseParts,
        may_erase: &'a (dyn Fn(&StreamKey) -> bool + Sync),
    ) -> Erasure<'a> {
        Erasure { cluster, subscriptions, parts, may_erase, erased: 0 }
    }

    /// Returns the number of removed streams, and that of the request for a purge.
    ///
    /// # Errors
    /// [`Error::OutcomeUnknown`] for any failure after a stream was removed.
    pub(crate) async fn run(mut self) -> Result<(u64, Millis), ErasureError> {
        match self.remove_all().await {
            Ok(number) => Ok((self.erased, number)),
            Err(_) if self.erased > 0 => Err(Error::OutcomeUnknown.into()),
            Err(error) => Err(error),
        }
    }

    /// A stream can be removed only after its forks, so each pass takes another level of them.
    async fn remove_all(&mut self) -> Result<Millis, ErasureError> {
        let (mut backoff, mut progress) = (Backoff::from_millis(5, 200), Instant::now());
        loop {
            let (forks, before) = (self.other_forks().await?, self.erased);
            if !self.parts.with_forks && !forks.is_empty() {
                return Err(ErasureError::Forks(forks.into_iter().map(|fork| fork.key).collect()));
            }
            if !forks.iter().all(|fork| (self.may_erase)(&fork.key)) {
                return Err(ErasureError::Forbidden);
            }
            self.remove_forks(forks).await?;
            if self.remove_selected().await? {
                break;
            }
            if self.erased > before {
                progress = Instant::now();
                backoff.reset();
            } else if progress.elapsed() > RELEASE_TIME {
                return Err(Error::Overloaded.into());
            }
            backoff.wait().await;
        }
        self.subscriptions.erase(&Selection::new(self.parts.bucket.clone(), vec![self.parts.part.clone()])).await?;
        match self.cluster.submit(&Op::RequestPurge).await? {
            Reply::PurgeRequested(number) => Ok(number),
            _ => Err(Error::OutcomeUnknown.into()),
        }
    }

    /// The forks that inherit from the selected streams, and are not selected themselves.
    async fn other_forks(&self) -> Result<BTreeSet<Incarnation>, Error> {
        let max = if self.parts.with_forks { FORKS_MAX } else { NAMED_FORKS_MAX };
        let is_other = |Incarnation { key, .. }: &Incarnation| {
            key.bucket != self.parts.bucket || !self.parts.part.contains(key.name.as_str())
        };
        let (mut found, mut pages) = (BTreeSet::new(), SelectedPages::new(self.cluster, self.parts));
        while let Some(page) = pages.next().await? {
            // Depth first, so that the result has forks without forks even if it is cut.
            let mut open: Vec<Incarnation> =
                page.into_iter().flat_map(|stream| stream.forks).filter(is_other).collect();
            while let Some(fork) = open.pop() {
                // Its source may not know yet that it was deleted.
                let Some(stored) = self.cluster.find_stored(&fork).await? else { continue };
                open.extend(stored.forks.into_iter().filter(is_other));
                found.insert(fork);
                if found.len() >= max {
                    return Ok(found);
                }
            }
        }
        Ok(found)
    }

    async fn remove_forks(&mut self, forks: BTreeSet<Incarnation>) -> Result<(), Error> {
        self.remove(forks.iter().cloned().collect()).await?;
        let mut names: BTreeMap<BucketName, Vec<Part>> = BTreeMap::new();
        for Incarnation { key, .. } in forks {
            match self.cluster.describe(&key).await {
                // The fork waits for the next pass, or another stream has its name.
                Ok(_) => {}
                Err(Error::StreamNotFound | Error::StreamGone) => {
                    names.entry(key.bucket).or_default().push(Part::name(key.name.as_str()));
                }
                Err(error) => return Err(error),
            }
        }
        for (bucket, names) in names {
            self.subscriptions.erase(&Selection::new(bucket, names)).await?;
        }
        Ok(())
    }

    /// Returns whether none of the selected streams had to stay for its forks.
    async fn remove_selected(&mut self) -> Result<bool, Error> {
        let (mut is_complete, mut pages) = (true, SelectedPages::new(self.cluster, self.parts));
        while let Some(page) = pages.next().await? {
            let key = |name| StreamKey { bucket: self.parts.bucket.clone(), name }.owner();
            let streams = page.into_iter().map(|stream| Incarnation { key: key(stream.name), id: stream.info.id });
            is_complete &= self.remove(streams.collect()).await?;
        }
        Ok(is_complete)
    }

    async fn remove(&mut self, streams: Vec<Incarnation>) -> Result<bool, Error> {
        let cluster = self.cluster;
        let erase = |stream| async move { cluster.submit(&Op::Erase(stream)).await };
        let results: Vec<_> = stream::iter(streams).map(erase).buffer_unordered(STREAMS_AT_ONCE).collect().await;
        self.erased += results.iter().filter(|result| result.is_ok()).count() as u64;
        results.into_iter().try_fold(true, |is_complete, result| match result {
            Ok(_) | Err(Error::StreamNotFound) => Ok(is_complete),
            Err(Error::HasForks) => Ok(false),
            Err(error) => Err(error),
        })
    }
}

/// The streams of an erasure, page by page. Kept streams come first and last, because a stream can be deleted or undeleted
/// between the lists.
struct SelectedPages<'a> {
    cluster: &'a Cluster,
    parts: &'a EraseParts,
    /// The lists that remain.
    lists: &'static [StreamKind],
    after: Option<StreamName>,
}

impl<'a> SelectedPages<'a> {
    fn new(cluster: &'a Cluster, parts: &'a EraseParts) -> SelectedPages<'a> {
        SelectedPages { cluster, parts, lists: &[StreamKind::Kept, StreamKind::Client, StreamKind::Kept], after: None }
    }

    async fn next(&mut self) -> Result<Option<Vec<StoredStream>>, Error> {
        let Some((kind, rest)) = self.lists.split_first() else { return Ok(None) };
        let query = StoredQuery {
            bucket: &self.parts.bucket,
            part: &self.parts.part,
            kind: *kind,
            limit: LIST_ITEMS_MAX,
            since: Millis(0),
        };
        let streams;
        (streams, self.after) = self.cluster.list_stored(query, self.after.as_ref()).await?;
        if self.after.is_none() {
            self.lists = rest;
        }
        Ok(Some(streams))
    }
}
