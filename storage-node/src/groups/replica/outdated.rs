//! Finds out whether the object store is ahead of the log of a group, as it is if the replicas run on old copies of their
//! data directories. Such a group would give the offsets of stored events to new ones, and store a second history.
//! Changes nothing in the store.
//!
//! A leader has everything that was committed. So the only pack that it may not know is an upload that was never
//! committed. That has the next number, and nothing that the log lacks.

use std::cell::Cell;
use std::pin::pin;
use std::rc::Rc;
use std::time::Duration;

use tokio::sync::watch;
use tokio::time::{sleep, timeout};
use ursula_cold::history::{Object, newest_packs, open_newest};
use ursula_cold::pack::PackId;
use ursula_cold::store::StoreError;
use ursula_common::ClusterId;
use ursula_common::record::end_of;
use ursula_stream_core::View;

use super::Group;
use crate::history::object_store::ObjectStore;
use crate::history::pack_content::PackContent;

/// How long ops wait for an answer of the store. An unavailable store must not stop them.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(3);
/// Interval between looks at the replica, and at the comparison.
const LOOK_INTERVAL: Duration = Duration::from_millis(10);
const FAILED_PAUSE: Duration = Duration::from_secs(1);

/// How far a replica has compared its log with the store.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
enum Stage {
    /// Ops wait for the result.
    Comparing,
    /// Ops proceed without the result, but nothing is written to the store.
    Postponed,
    /// The store is ahead, and the node ends.
    Outdated,
    /// The log has everything that the store has, or there is no store.
    #[default]
    Current,
}

/// See [`Stage`].
#[derive(Debug, Default)]
pub(super) struct StoreComparison(Cell<Stage>);

impl Group {
    /// Begins the comparison, and returns the task that completes it. If the store is ahead, `outdated` gets the object that
    /// proves it. A replica without earlier state holds no ops.
    pub(crate) fn compare_with_store(
        self: Rc<Self>,
        object_store: ObjectStore,
        had_state: bool,
        outdated: watch::Sender<Option<PackId>>,
    ) -> impl Future<Output = ()> {
        self.comparison.0.set(if had_state { Stage::Comparing } else { Stage::Postponed });

        async move {
            let mut has_failed = false;
            let unknown = loop {
                // A directory without a cluster has never stored a pack.
                let Some(cluster) = object_store.cluster() else { break None };
                let found = self.find_unknown_pack(&object_store, cluster).await;
                has_failed |= found.is_err();
                if has_failed {
                    object_store.record_result(found.clone());
                }
                if let Ok(unknown) = found {
                    break unknown;
                }

                self.comparison.0.set(Stage::Postponed);
                sleep(FAILED_PAUSE).await;
            };

            self.comparison.0.set(if unknown.is_some() { Stage::Outdated } else { Stage::Current });
            if unknown.is_some() {
                outdated.send_replace(unknown);
            }
        }
    }

    /// Whether the store is known to have nothing that the log lacks. No object is written or deleted before that.
    pub(in crate::groups) fn may_change_store(&self) -> bool {
        self.comparison.0.get() == Stage::Current
    }

    /// Waits while a leader must not propose, because its log may be outdated.
    pub(crate) async fn await_comparison(&self) {
        let holds_ops = || matches!(self.comparison.0.get(), Stage::Comparing | Stage::Outdated);

        while holds_ops() && self.replica.leads() && !self.closed.get() {
            sleep(LOOK_INTERVAL).await;
        }
    }

    /// Returns a pack that the log cannot explain.
    async fn find_unknown_pack(
        &self,
        object_store: &ObjectStore,
        cluster: ClusterId,
    ) -> Result<Option<PackId>, StoreError> {
        let (group, next) = (self.id, self.next_pack());
        let list = object_store.ask(|store| async move { newest_packs(&*store, group, next).await });
        let listed = self.holding_ops_briefly(list).await?;

        loop {
            // A follower usually gets the commits of these packs. Otherwise only a leader can tell.
            let is_known = || listed.iter().all(|(id, _)| id.last < self.next_pack());
            while !is_known() && !self.has_whole_log() {
                sleep(LOOK_INTERVAL).await;
            }
            if is_known() {
                return Ok(None);
            }

            let listed = listed.clone();
            let open = object_store.ask(|store| async move { open_newest(&*store, cluster, listed).await });
            let packs = self.holding_ops_briefly(open).await?;

            // After the store has answered, because a later leader may have stored these packs.
            if self.has_whole_log() {
                return self.holding_ops_briefly(self.first_unknown(object_store, packs)).await;
            }
        }
    }

    /// The first of some packs that is neither committed nor the upload of a leader with this log.
    async fn first_unknown(
        &self,
        object_store: &ObjectStore,
        packs: Vec<Object>,
    ) -> Result<Option<PackId>, StoreError> {
        let (next, changes, is_restoring, is_restored) = {
            let state = self.state.borrow();
            let streams = state.streams();
            (self.next_pack(), streams.offload_changes(), streams.check_open().is_err(), streams.is_restored())
        };

        // A restore stores packs before the group knows them, and an interrupted one may leave some behind.
        let is_of_restore = |pack: &Object| is_restoring || (is_restored && pack.head.as_of == 0);

        for pack in packs.into_iter().filter(|pack| pack.head.id.last >= next && !is_of_restore(pack)) {
            if pack.head.id.last > next || pack.head.as_of > changes {
                return Ok(Some(pack.head.id));
            }

            // While the store was unavailable, an outdated copy may have made as many changes of its own.
            let content = object_store.ask(|store| async move { PackContent::read(&*store, &pack).await }).await?;
            // A log that cannot be read is reported as damage, and proves nothing.
            if self.lacks(&content).await.unwrap_or(false) {
                return Ok(Some(pack.head.id));
            }
        }
        Ok(None)
    }

    /// Whether a pack has bytes that the streams never had.
    async fn lacks(&self, content: &PackContent) -> std::io::Result<bool> {
        let ids: Vec<_> = content.ranges().map(|(stream, _)| stream).collect();
        let find = move |state: &View<'_>| {
            let mut streams = state.by_id();
            let bounds: std::io::Result<Vec<_>> = ids.into_iter().map(|id| streams.get(id)).collect();
            (state.next_stream_id(), bounds)
        };
        let (next_stream, bounds) = self.inspect(find).await?;

        for ((stream, range), bounds) in content.ranges().zip(bounds?) {
            if stream >= next_stream || bounds.is_some_and(|bounds| bounds.tail < range.end) {
                return Ok(true);
            }
            if bounds.is_none_or(|bounds| bounds.offload_start != range.start) {
                continue;
            }

            let mut from = range.start;
            while from < range.end {
                let records = self.own_records(stream, from, range.end).await?;
                if content.contradicts(stream, from, &records) {
                    return Ok(true);
                }
                from = if records.is_empty() { range.end } else { end_of(from, &records) };
            }
        }
        Ok(false)
    }

    /// Waits for the store, and lets ops proceed if that takes long.
    async fn holding_ops_briefly<T>(&self, request: impl Future<Output = T>) -> T {
        let mut request = pin!(request);
        if let Ok(answer) = timeout(ANSWER_TIMEOUT, &mut request).await {
            return answer;
        }

        self.comparison.0.set(Stage::Postponed);
        request.await
    }

    fn next_pack(&self) -> u64 {
        self.state.borrow().streams().offload_lag().map_or(1, |lag| lag.next)
    }

    /// Whether this replica leads, and has applied everything that earlier leaders have committed.
    fn has_whole_log(&self) -> bool {
        self.replica.led_term().is_some() && self.state.borrow().leadership_is_confirmed()
    }
}
