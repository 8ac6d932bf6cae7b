//! Searches the first new record of streams that were idle and have no cursor. A search may read the object store, so
//! each is a task of its own, and no decision waits for it while it has the lock.

use std::collections::BTreeMap;
use std::sync::Arc;

use futures_util::FutureExt;
use futures_util::future::{BoxFuture, Shared};
use ursula_common::verb::ReadFrom;
use ursula_common::{BucketName, Error, Millis, Offset, StreamKey, task};
use ursula_subscriptions::{SHORT_LIST_MAX, State, Tail, Tails};

use super::lister::record_at;
use crate::cluster::Cluster;
use crate::cluster::link::RangeRequest;
use crate::metrics::Metrics;

/// Searches of one subscription at a time: as many as a claim can need.
const SEARCHES_MAX: usize = SHORT_LIST_MAX;

/// Ends with the stream and what was [found](Tail::found) in it.
pub(super) type PositionSearch = Shared<BoxFuture<'static, Result<Tail, Error>>>;

/// The searches of one subscription whose results were not entered yet.
#[derive(Default)]
pub(super) struct Locator(BTreeMap<Arc<str>, PositionSearch>);

impl Locator {
    /// Enters the results that have arrived. A failed search begins again when a decision needs it.
    pub(super) fn collect(&mut self, tails: &mut Tails) {
        for (name, search) in std::mem::take(&mut self.0) {
            match search.peek() {
                Some(Ok(searched)) => tails.locate(&name, searched),
                Some(Err(_)) => {}
                None => self.0.extend([(name, search)]),
            }
        }
    }

    /// Starts the searches for the streams that have waited longest. Returns all that have not been collected.
    pub(super) fn start(
        &mut self,
        cluster: &Cluster,
        metrics: &Metrics,
        bucket: &BucketName,
        state: &State,
        tails: &Tails,
    ) -> Vec<PositionSearch> {
        for (name, tail, time) in tails.unlocated(state) {
            if self.0.len() >= SEARCHES_MAX {
                break;
            }
            if self.0.contains_key(name) {
                continue;
            }
            let search = search(cluster.clone(), bucket.clone(), name.clone(), tail.clone(), time).boxed().shared();
            self.0.insert(name.clone(), search.clone());
            let running = metrics.subscriptions.searches.clone();
            running.increment(1);
            task::spawn(search.map(move |_| running.decrement(1)));
        }
        self.0.values().cloned().collect()
    }
}

async fn search(cluster: Cluster, bucket: BucketName, name: Arc<str>, tail: Tail, time: Millis) -> Result<Tail, Error> {
    let key = StreamKey::parse(bucket.as_str(), &name).map_err(|_| Error::Malformed)?;
    match first_record_since(&cluster, &key, time).await {
        Ok(searched) => Ok(searched),
        // The worker then meets the damage, which is better than to skip messages.
        Err(Error::HistoryDamaged { .. }) => Ok(tail.with_found(time, Offset::ZERO)),
        // The next refresh removes it.
        Err(Error::StreamNotFound | Error::StreamGone) => Ok(tail),
        Err(error) => Err(error),
    }
}

async fn first_record_since(cluster: &Cluster, key: &StreamKey, time: Millis) -> Result<Tail, Error> {
    let request = |target| RangeRequest { from: ReadFrom::Time(time), bytes_max: 0, ..record_at(Offset::ZERO)(target) };
    let (_, range) = cluster.read(key, None, request).await?;
    let info = range.info.confirmed().ok_or(Error::Unavailable)?;
    let tail = Tail::from(info);
    // Chats are often trimmed at a snapshot. If that is older than the time, so are all trimmed records: there is no gap.
    if range.start == tail.earliest && tail.earliest > tail.start && info.snapshot.is_some() {
        let listed = cluster.list_snapshots(key, false).await?;
        let is_older = listed.snapshots.iter().any(|(_, uploaded)| (Millis(1)..time).contains(uploaded));
        if is_older && listed.info.id == tail.id {
            return Ok(Tail { found: Some((time, tail.earliest)), ..tail });
        }
    }
    Ok(tail.with_found(time, range.start))
}
