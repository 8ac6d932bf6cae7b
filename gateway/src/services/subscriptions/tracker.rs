//! Keeps the tails of one subscription between decisions. Before each decision it asks the leaders of the groups what changed,
//! so the decision sees every acknowledged append without a list of all streams. It is only a cache: any gateway can build it.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use futures_util::future::try_join_all;
use tokio::time::{Instant, timeout};
use ursula_common::backoff::Backoff;
use ursula_common::selection::Part;
use ursula_common::verb::{ReadFrom, Sieve};
use ursula_common::{BucketName, CommitPosition, Error, GroupId, Millis, Offset, Selection, StreamKey};
use ursula_subscriptions::{Linked, State, Tail, Tails, UNFINISHED_MAX};

use crate::cluster::Cluster;
use crate::cluster::link::RangeRequest;

/// Times of last records that are read at once.
const DATES_AT_ONCE: usize = 32;
/// Pause before all streams are listed again after there were too many.
const OVERFLOW_PAUSE: Duration = Duration::from_secs(30);
/// How long a node may take to accept that its groups should move their time.
const ADVANCE_TIMEOUT: Duration = Duration::from_millis(100);
const ADVANCE_BACKOFF: Backoff = Backoff::from_millis(2, 64);
const ADVANCE_LOOKS: usize = 7;

type Streams = Vec<(Arc<str>, Tail)>;

/// The streams of one subscription, and how far each group was asked.
#[derive(Default)]
pub(super) struct Tracker {
    pub(super) tails: Tails,
    linked: Option<Linked>,
    positions: BTreeMap<GroupId, CommitPosition>,
    overflowed_until: Option<Instant>,
}

/// Reads the streams of a subscription. The state was read before.
pub(super) struct Lister<'a> {
    pub(super) cluster: &'a Cluster,
    pub(super) bucket: &'a BucketName,
    pub(super) state: &'a State,
    pub(super) linked: &'a Linked,
}

impl Tracker {
    /// Brings the tails up to date. The future can be dropped: positions move only after their changes were entered.
    pub(super) async fn refresh(&mut self, lister: &Lister<'_>) -> Result<(), Error> {
        if self.linked.replace(lister.linked.clone()).as_ref() != Some(lister.linked) {
            (self.positions, self.overflowed_until) = (BTreeMap::new(), None);
        }
        if self.has_overflowed() {
            return Ok(());
        }
        let groups = lister.cluster.split(&lister.linked.short_selection(lister.bucket)).await?;
        let ask = |(group, selection): (&GroupId, &Vec<Selection>)| {
            let (group, selection, after) = (*group, selection[0].clone(), self.positions.get(group).copied());
            async move { lister.cluster.recent_streams(group, &selection, after).await }
        };
        let answers = try_join_all(groups.iter().map(ask).collect::<Vec<_>>()).await?;
        let (mut positions, mut changed, mut gaps) = (BTreeMap::new(), Vec::new(), BTreeMap::new());
        let mut is_known = !self.positions.is_empty();
        for (group, answer) in groups.keys().zip(answers) {
            positions.extend(answer.as_ref().map(|answer| (*group, answer.position)));
            match (self.positions.get(group), answer.map(|answer| answer.changed)) {
                (Some(_), Some(Some(streams))) => changed.extend(streams),
                (Some(before), Some(None)) => drop(gaps.insert(*group, before.time)),
                (None, _) | (_, None) => is_known = false,
            }
        }
        if is_known {
            for (name, info) in changed.into_iter().filter(|(name, _)| lister.linked.contains(name)) {
                match info {
                    Some(info) => self.tails.insert(name.into(), Tail::from(&info)),
                    None => self.tails.remove(&name),
                }
            }
            self.fill(lister, &gaps).await?;
        } else {
            self.positions.clear();
            self.tails = Tails::of(lister.state);
            lister.all().await?.into_iter().for_each(|(name, tail)| self.tails.insert(name, tail));
        }
        if self.tails.count() > UNFINISHED_MAX {
            (self.tails, self.positions) = (Tails::overflowed(), BTreeMap::new());
            self.overflowed_until = Some(Instant::now() + OVERFLOW_PAUSE);
            return Ok(());
        }
        let is_everywhere = lister.linked.has_wildcard() && positions.len() == groups.len();
        self.tails.complete_before = positions.values().map(|position| position.time).min().filter(|_| is_everywhere);
        self.positions = positions;
        self.date(lister, false).await
    }

    /// Whether there were too many streams to keep.
    pub(super) fn has_overflowed(&self) -> bool {
        self.overflowed_until.is_some_and(|until| Instant::now() < until)
    }

    /// Prepares the tails for the removal of finished streams.
    pub(super) async fn prepare_retirement(&mut self, lister: &Lister<'_>) -> Result<(), Error> {
        lister.advance_time().await?;
        self.refresh(lister).await?;
        self.date(lister, true).await
    }

    async fn date(&mut self, lister: &Lister<'_>, will_retire: bool) -> Result<(), Error> {
        for streams in self.tails.undated(lister.state, will_retire).chunks(DATES_AT_ONCE) {
            lister.dated(streams).await?.into_iter().for_each(|(name, tail)| self.tails.insert(name, tail));
        }
        self.tails.settle(lister.state);
        Ok(())
    }

    /// Searches the groups that have forgotten their changes since a time. A search finds no deletions, so the known streams are
    /// looked up too.
    async fn fill(&mut self, lister: &Lister<'_>, gaps: &BTreeMap<GroupId, Millis>) -> Result<(), Error> {
        if gaps.is_empty() {
            return Ok(());
        }
        let known =
            Selection::new(lister.bucket.clone(), self.tails.iter().map(|(name, _)| Part::name(&**name)).collect());
        let known = lister.cluster.split(&known).await?;
        let linked = lister.cluster.split(&lister.linked.selection(lister.bucket)).await?;
        let found = AtomicUsize::new(0);
        for (group, since) in gaps {
            for selection in known.get(group).map(Vec::as_slice).unwrap_or_default() {
                let mut missing: BTreeSet<&str> = selection.parts().iter().map(|part| &*part.text).collect();
                let mut from = Some(String::new());
                while let Some(first) = from {
                    let page = lister.cluster.list_changed(*group, selection, (Millis(0), Sieve::All), &first).await?;
                    for (name, info) in &page.streams {
                        missing.remove(name.as_str());
                        self.tails.insert(name.as_str().into(), Tail::from(info));
                    }
                    from = page.next;
                }
                missing.into_iter().for_each(|name| self.tails.remove(name));
            }
            for selection in linked.get(group).map(Vec::as_slice).unwrap_or_default() {
                let streams = lister.search(*group, selection, (*since, Sieve::All), &found).await?;
                streams.into_iter().for_each(|(name, tail)| self.tails.insert(name, tail));
            }
        }
        Ok(())
    }
}

impl Lister<'_> {
    /// Lets idle groups catch up with the time of the others. Returns a time that all groups have reached; `None` with nodes of
    /// earlier versions.
    pub(super) async fn advance_time(&self) -> Result<Option<Millis>, Error> {
        let Some(mut times) = self.times().await? else { return Ok(None) };
        let wanted = Millis(times.last().map_or(0, |latest| latest.0 + 1));
        let mut backoff = ADVANCE_BACKOFF;
        for _ in 0..ADVANCE_LOOKS {
            let _ = timeout(ADVANCE_TIMEOUT, self.cluster.keep_changes(wanted)).await;
            backoff.wait().await;
            times = self.times().await?.unwrap_or(times);
            if times.first().is_none_or(|earliest| *earliest >= wanted) {
                break;
            }
        }
        Ok(times.first().copied())
    }

    async fn times(&self) -> Result<Option<BTreeSet<Millis>>, Error> {
        let any = Selection::new(self.bucket.clone(), vec![Part::prefix("")]);
        let groups = 1..=self.cluster.data_groups().await? as u32;
        let answers = try_join_all(groups.map(|group| self.cluster.recent_streams(GroupId(group), &any, None))).await?;
        Ok(answers.into_iter().map(|answer| Some(answer?.position.time)).collect())
    }

    /// All linked streams that are not finished, or have a cursor. A later entry replaces an earlier one of the same name.
    async fn all(&self) -> Result<Streams, Error> {
        let groups = self.cluster.split(&self.linked.selection(self.bucket)).await?;
        let (found, mut searches) = (AtomicUsize::new(0), Vec::new());
        for (group, selections) in &groups {
            for selection in selections {
                let found = &found;
                searches.push(async move {
                    let sieve = if self.state.horizon > 0 { Sieve::Open } else { Sieve::All };
                    let mut streams = self.search(*group, selection, (Millis(0), sieve), found).await?;
                    if self.state.horizon > 0 {
                        streams.extend(
                            self.search(*group, selection, (Millis(self.state.horizon), Sieve::All), found).await?,
                        );
                    }
                    Ok::<_, Error>(streams)
                });
            }
        }
        let named = if self.state.horizon > 0 { self.named().await? } else { Streams::new() };
        Ok(named.into_iter().chain(try_join_all(searches).await?.into_iter().flatten()).collect())
    }

    /// The linked streams that count even if they were closed before the horizon.
    async fn named(&self) -> Result<Streams, Error> {
        let linked = self.linked.names().chain(self.state.cursor_names().filter(|name| self.linked.contains(name)));
        let names = Selection::new(self.bucket.clone(), linked.map(Part::name).collect());
        let mut streams = Streams::new();
        for (group, selections) in self.cluster.split(&names).await? {
            for selection in selections {
                streams.extend(self.search(group, &selection, (Millis(0), Sieve::All), &AtomicUsize::new(0)).await?);
            }
        }
        Ok(streams)
    }

    /// The linked streams of a group that changed since a time, without those that left the state. Without a time it also leaves out
    /// the closed ones that need a date: they are finished unless a search since the horizon finds them. Ends early once `found`
    /// proves that there are too many streams.
    async fn search(
        &self,
        group: GroupId,
        selection: &Selection,
        (since, sieve): (Millis, Sieve),
        found: &AtomicUsize,
    ) -> Result<Streams, Error> {
        let is_needed =
            |name: &str, tail: &Tail| !tail.is_closed || self.state.has_cursor(name) || self.linked.is_explicit(name);
        let (mut streams, mut from) = (Streams::new(), Some(String::new()));
        // Both searches of `all` may count a stream.
        while let Some(first) = from.take_if(|_| found.load(Ordering::Relaxed) <= 2 * UNFINISHED_MAX) {
            let page = self.cluster.list_changed(group, selection, (since, sieve), &first).await?;
            let (before, mut undated) = (streams.len(), Streams::new());
            for (name, info) in page.streams.iter().filter(|(name, _)| self.linked.contains(name.as_str())) {
                let (name, tail) = (name.as_str(), Tail::from(info));
                if is_needed(name, &tail) || tail.has_bytes() && !self.state.needs_date(name, &tail) {
                    streams.push((name.into(), tail));
                } else if tail.has_bytes() && since > Millis(0) {
                    undated.push((name.into(), tail));
                }
            }
            for undated in undated.chunks(DATES_AT_ONCE) {
                let dated = self.dated(undated).await?;
                streams.extend(dated.into_iter().filter(|(name, tail)| self.state.has_work(name, tail)));
            }
            found.fetch_add(streams.len() - before, Ordering::Relaxed);
            from = page.next;
        }
        Ok(streams)
    }

    /// Adds the times of the last records. A stream that was removed just now gets none.
    async fn dated(&self, streams: &[(Arc<str>, Tail)]) -> Result<Streams, Error> {
        let mut reads = Vec::new();
        for (name, tail) in streams {
            reads.push(
                async move { Ok((name.clone(), Tail { written: self.written(name, tail).await?, ..tail.clone() })) },
            );
        }
        try_join_all(reads).await
    }

    async fn written(&self, name: &str, tail: &Tail) -> Result<Option<Millis>, Error> {
        let key = StreamKey::parse(self.bucket.as_str(), name).map_err(|_| Error::Malformed)?;
        match self.cluster.read(&key, None, record_at(Offset(tail.tail.0 - 1))).await {
            Ok((_, range)) => Ok(range.records.last().filter(|_| range.info.id() == tail.id).map(|record| record.time)),
            // Such a stream keeps its cursor, and without one counts as new.
            Err(Error::HistoryDamaged { .. }) => Ok(Some(Millis(u64::MAX))),
            Err(Error::StreamNotFound | Error::StreamGone | Error::OffsetGone { .. }) => Ok(None),
            Err(error) => Err(error),
        }
    }
}

/// A read of the record that contains an offset, from there on.
pub(super) fn record_at(at: Offset) -> impl FnOnce(ursula_proto::TargetRef) -> RangeRequest {
    move |target| RangeRequest {
        target,
        from: ReadFrom::At(at),
        until: None,
        bytes_max: 1,
        within_bytes: None,
        with_records: true,
        touch: false,
        applied_is_enough: false,
    }
}
