//! Measures the backlog of a subscription. A small one is in memory. A large one is counted at the storage nodes: the hash
//! of a name chooses its group, so each group has a fair sample. No decision depends on this.

use std::collections::BTreeMap;
use std::time::Duration;

use futures_util::FutureExt;
use futures_util::future::{BoxFuture, Shared, join_all};
use parking_lot::Mutex;
use quick_cache::sync::Cache;
use tokio::time::{Instant, timeout};
use ursula_common::metrics::Registry;
use ursula_common::task::spawn;
use ursula_common::verb::Sieve;
use ursula_common::{BucketName, Error, GroupId, Millis, Offset, Selection, StreamKey};
use ursula_subscriptions::{Backlog, KnownBacklog, OldWork, State, Tail};

use super::lister::record_at;
use super::store::SubscriptionKey;
use crate::cluster::link::RangeRequest;
use crate::cluster::{ChangeSearch, Cluster};
use crate::metrics::transient::{BacklogSeries, OTHERS};

/// No further group is searched once the sample has this size. The standard error is then below 1 %.
const SAMPLE_STREAMS: u64 = 10_000;
/// Nor after this time.
const SAMPLE_TIME: Duration = Duration::from_secs(2);
/// How long a caller waits for a search, which goes on without it.
const SEARCH_PATIENCE: Duration = Duration::from_secs(5);
/// The result of a search is used for this multiple of the time that it has taken.
const REUSE_FACTOR: u32 = 4;
/// The subscriptions whose last searches are kept.
const SEARCHES_MAX: usize = 1024;
/// How long the times of records may take, which can be in the object store.
const READ_TIMEOUT: Duration = Duration::from_millis(500);
/// The subscriptions with series of their own.
const NAMED_MAX: usize = 100;

/// A backlog with a time in place of an age.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Measured {
    streams: u64,
    /// The commit time of the oldest unhandled record.
    oldest: Option<Millis>,
    is_estimate: bool,
    /// Whether an earlier search stands for the present.
    pub(super) is_reused: bool,
}

pub(super) struct Backlogs {
    cluster: Cluster,
    searches: Cache<SubscriptionKey, Search>,
    /// Those of all subscriptions, while this gateway wakes workers.
    published: Mutex<BTreeMap<SubscriptionKey, Measured>>,
}

/// The latest search for the backlog of a subscription.
#[derive(Clone)]
struct Search {
    /// With the time until which it is used.
    result: Shared<BoxFuture<'static, Result<(Measured, Instant), Error>>>,
    /// That of the search before.
    earlier: Option<Measured>,
}

impl Search {
    fn is_outdated(&self) -> bool {
        self.result.peek().is_some_and(|result| !result.as_ref().is_ok_and(|(_, until)| Instant::now() < *until))
    }

    fn latest(&self) -> Option<Measured> {
        let found = self.result.peek().and_then(|result| result.as_ref().ok());
        found.map(|(measured, _)| *measured).or(self.earlier)
    }
}

impl Measured {
    pub(super) fn at(self, now: Millis) -> Backlog {
        let age = self.oldest.map_or(Duration::ZERO, |oldest| now.since(oldest));
        Backlog { streams: self.streams, age_seconds: age.as_secs(), is_estimate: self.is_estimate }
    }

    fn add(&mut self, streams: u64, oldest: Option<Millis>) {
        self.streams += streams;
        self.oldest = self.oldest.into_iter().chain(oldest).min();
    }
}

impl Backlogs {
    pub(super) fn new(cluster: Cluster) -> Backlogs {
        Backlogs { cluster, searches: Cache::new(SEARCHES_MAX), published: Mutex::default() }
    }

    /// Completes what the tails tell. `None` while the first search of a large backlog takes long.
    pub(super) async fn measure(
        &self,
        key: &SubscriptionKey,
        state: &State,
        known: KnownBacklog,
    ) -> Result<Option<Measured>, Error> {
        let times = join_all(known.oldest.iter().map(|work| self.time_of(&key.bucket, work))).await;
        let mut here = Measured::default();
        here.add(known.streams, times.into_iter().min());
        if !known.needs_search {
            return Ok(Some(here));
        }

        let outdated = self.searches.remove_if(key, Search::is_outdated);
        let mut is_reused = true;
        let search = self.searches.get_or_insert_with(key, || {
            is_reused = false;
            let result = search(self.cluster.clone(), key.bucket.clone(), state.clone(), here).boxed().shared();
            spawn(result.clone().map(drop));
            Ok::<_, Error>(Search { result, earlier: outdated.and_then(|(_, search)| search.latest()) })
        })?;

        Ok(match timeout(SEARCH_PATIENCE, search.result).await {
            Ok(result) => Some(Measured { is_reused, ..result?.0 }),
            Err(_) => search.earlier.map(|earlier| Measured { is_reused: true, is_estimate: true, ..earlier }),
        })
    }

    /// Sets the backlog that the metrics have, or removes it.
    pub(super) fn publish(&self, key: &SubscriptionKey, backlog: Option<Measured>) {
        match backlog {
            Some(backlog) => self.published.lock().insert(key.clone(), backlog),
            None => self.published.lock().remove(key),
        };
    }

    pub(super) fn withdraw_all(&self) {
        self.published.lock().clear();
    }

    /// Sets the series. Those of the subscriptions that have waited longest have their names.
    pub(super) fn report(&self, transient: &Registry, now: Millis) {
        let published = self.published.lock();
        let mut all = Vec::from_iter(published.iter());
        all.sort_by_key(|(_, backlog)| backlog.oldest.unwrap_or(Millis(u64::MAX)));

        let mut others = Measured::default();
        for (_, backlog) in all.drain(NAMED_MAX.min(all.len())..) {
            others.add(backlog.streams, backlog.oldest);
        }

        let named = all.into_iter().map(|(key, backlog)| (key.bucket.as_str(), key.id.as_str(), backlog));
        for (bucket, id, backlog) in named.chain([(OTHERS, OTHERS, &others)]) {
            let series = BacklogSeries::register(transient, bucket, id);
            series.streams.set(backlog.streams as f64);
            series.age.set(backlog.at(now).age_seconds as f64);
        }
    }

    /// The commit time of a record, or a later one if it cannot be read in time.
    async fn time_of(&self, bucket: &BucketName, work: &OldWork) -> Millis {
        let read = async {
            let key = StreamKey::parse(bucket.as_str(), &work.stream).ok()?;
            let request = |target| RangeRequest { from: work.from, ..record_at(Offset::ZERO)(target) };
            let (_, range) = self.cluster.read(&key, None, request).await.ok()?;
            range.records.first().map(|record| record.time).filter(|time| *time > Millis(0))
        };
        timeout(READ_TIMEOUT, read).await.ok().flatten().unwrap_or(work.not_after)
    }
}

/// Adds the streams with work that the state does not name, group by group. Also returns until when the sum is used.
async fn search(
    cluster: Cluster,
    bucket: BucketName,
    state: State,
    here: Measured,
) -> Result<(Measured, Instant), Error> {
    let began = Instant::now();
    let groups = cluster.data_group_ids().await?;
    let mut sample = Measured::default();
    let mut searched = 0;

    for group in &groups {
        count(&cluster, &bucket, &state, *group, &mut sample).await?;
        searched += 1;
        if sample.streams >= SAMPLE_STREAMS || began.elapsed() >= SAMPLE_TIME {
            break;
        }
    }

    let mut all = Measured { is_estimate: searched < groups.len(), ..here };
    all.add(sample.streams * groups.len() as u64 / searched as u64, sample.oldest);
    Ok((all, Instant::now() + REUSE_FACTOR * began.elapsed()))
}

async fn count(
    cluster: &Cluster,
    bucket: &BucketName,
    state: &State,
    group: GroupId,
    found: &mut Measured,
) -> Result<(), Error> {
    let linked = state.linked();
    let pattern = Selection::new(bucket.clone(), Vec::from_iter(linked.pattern_part()));
    let mut search = ChangeSearch::new(group, state.low_watermark_from(""), Sieve::All);

    while let Some(page) = search.next_page(cluster, &pattern).await? {
        for (name, info) in page.iter().filter(|(name, _)| linked.contains(name.as_str())) {
            let tail = Tail::from(info);
            if state.has_unlisted_work(name.as_str(), &tail) {
                found.add(1, Some(tail.appended));
            }
        }
    }
    Ok(())
}
