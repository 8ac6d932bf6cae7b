//! Periodic work of a core: expiry and outbox of its groups, the files of its log, and its gauges.

use std::rc::Rc;
use std::time::Duration;

use tokio::time::Instant;
use tracing::error;
use ursula_common::{GroupId, NodeId};
use ursula_stream_core::OffloadLag;

use super::log_retention::LogPurger;
use super::{Core, Hosted, Log, MAINTENANCE_INTERVAL};
use crate::cluster::Siblings;
use crate::disk::data_dir::LogNeeds;
use crate::disk::journal::Journal;
use crate::disk::record_index::RecordIndex;
use crate::groups::changes::RecentChanges;
use crate::groups::leader::Leader;
use crate::groups::replica::Group;

/// Interval of the maintenance of log files while no new file is started.
const FILES_INTERVAL: Duration = Duration::from_secs(1);

impl Core {
    /// Maintains the log on disk while the core runs.
    pub(super) async fn maintain_log(self: Rc<Self>) {
        let Some(Log { dir, journal, record_index }) = self.log.clone() else { return };
        let (mut files_due, mut next_segment_id) = (Instant::now(), dir.log().next_segment_id());
        let (mut purger, mut trim_due) = (LogPurger::default(), Instant::now());
        loop {
            tokio::time::sleep(MAINTENANCE_INTERVAL).await;
            journal.mark_if_idle();
            let hosted = self.all_hosted();
            let is_settled =
                |segment| dir.is_full(segment) && hosted.iter().all(|hosted| hosted.group.replica.is_settled(segment));
            if let Err(error) = record_index.index_oldest(is_settled).await {
                error!(%error, "cannot write the index of a log segment; retrying");
            }
            if let Err(error) = record_index.drop_removed().await {
                error!(%error, "cannot drop removed streams from the index of the log; retrying");
            }
            for Hosted { group, .. } in &hosted {
                group.replica.run_maintenance().await;
            }
            if Instant::now() >= trim_due {
                trim_due = Instant::now() + FILES_INTERVAL;
                if let Err(error) = self.trim(&mut purger, &hosted).await {
                    error!(%error, "cannot purge offloaded log segments; retrying");
                }
            }
            dir.need(self.index, self.needs(&journal, &record_index));
            if self.index > 0 || (Instant::now() < files_due && dir.log().next_segment_id() == next_segment_id) {
                continue;
            }
            (files_due, next_segment_id) = (Instant::now() + FILES_INTERVAL, dir.log().next_segment_id());
            if let Err(error) = dir.run_maintenance().await {
                error!(%error, "cannot maintain the log files; retrying");
            }
        }
    }

    fn needs(&self, journal: &Journal, record_index: &RecordIndex) -> LogNeeds {
        let until = journal.current_segment();
        // The log may contain groups that are not hosted yet.
        let unknown = self.found.borrow().keys().chain(&*self.changing.borrow()).copied().collect();
        LogNeeds { until, unknown, oldest: record_index.oldest(), has_all_replicas: self.has_all_replicas() }
    }

    fn has_all_replicas(&self) -> bool {
        let hosted = self.signals.hosted();
        let knows_placement =
            hosted.contains(&GroupId::META) && !self.signals.catching_up.borrow().contains(&GroupId::META);
        let Some(cluster) = self.signals.cluster.borrow().clone().filter(|_| knows_placement) else { return false };
        let mut placed_here = cluster.groups.iter().filter(|(_, group)| group.replicas.contains(&self.peers.node()));
        placed_here.all(|(id, _)| hosted.contains(id))
    }

    pub(super) fn run_maintenance(&self, mailbox_requests: usize) {
        let hosted = self.all_hosted();
        for Hosted { group, .. } in &hosted {
            let left = group.state.borrow_mut().forget_abandoned_tails();
            group.maintain_tables();
            group.watch_time();
            group.state.borrow_mut().drop_unused_changes();

            if let Some(leader) = group.leader() {
                leader.maintain(self.signals.has_gateway(), &left);
            } else {
                group.drop_effects();
                group.replica.watch_leader(group.id, &self.peers, || self.leaders_of_colocated(group.id));
            }
        }
        self.watch_disk(&hosted);
        if self.index == 0 {
            self.signals.fitness.watch_clock();
        }
        self.limit_tables_in_memory(&hosted);
        self.set_gauges(&hosted, mailbox_requests);
    }

    /// The order of the leaders of a group and its siblings, if one node leads them all.
    fn leaders_of_colocated(&self, group: GroupId) -> Option<Vec<NodeId>> {
        let cluster = self.signals.cluster.borrow().clone()?;
        let siblings = Siblings::of(&cluster, group, self.directory.cores(), &self.signals.fitness)?;

        siblings.are_colocated(&self.signals.leads.borrow()).then_some(siblings.leaders)
    }

    /// Without a data directory, each stream takes memory even if it is empty.
    fn limit_tables_in_memory(&self, hosted: &[Hosted]) {
        if self.log.is_some() {
            return;
        }

        let group_bytes_max = self.tables_in_memory_bytes / self.data_groups.max(1) as usize;
        for Hosted { group, .. } in hosted {
            let bytes: u64 = group.all_tables().iter().map(|table| table.bytes()).sum();
            group.set_tables_full(bytes > group_bytes_max as u64);
        }
    }

    fn set_gauges(&self, hosted: &[Hosted], mailbox_requests: usize) {
        let gauges = &self.metrics.cores[self.index];
        let (used, budget) = self.hot.borrow().usage();
        let sum = |count: fn(&Group) -> usize| hosted.iter().map(|hosted| count(&hosted.group)).sum::<usize>() as f64;
        let leaders: Vec<Rc<Leader>> = hosted.iter().filter_map(|hosted| hosted.group.leader()).collect();
        let sum_of_leaders =
            |count: fn(&Leader) -> usize| leaders.iter().map(|leader| count(leader)).sum::<usize>() as f64;

        gauges.ring_used_bytes.set(used as f64);
        gauges.ring_budget_bytes.set(budget as f64);
        gauges.mailbox_requests.set(mailbox_requests as f64);
        gauges.queued_ops.set(sum(Group::queue_len));
        gauges.queued_bytes.set(self.queue_memory.used() as f64);
        self.metrics.read_bytes.set(self.read_memory.used() as f64);
        gauges.held_answers.set(sum_of_leaders(Leader::held_len));
        gauges.lacking_ops.set(sum_of_leaders(Leader::allotment_queue_len));
        gauges.waiting_tails.set(sum(|group| group.state.borrow().waiting_tails()));
        gauges.recent_changes.set(sum(|group| group.state.borrow().changes().map_or(0, RecentChanges::len)));
        gauges.streams.set(sum(|group| group.state.borrow().streams().stats().streams));
        gauges.maintenance_jobs.set(sum(|group| group.state.borrow().streams().stats().maintenance_jobs));
        gauges.pending_timers.set(sum(|group| group.state.borrow().streams().stats().timers));
        let overdue = leaders.iter().map(|leader| leader.timers_overdue()).max();
        gauges.timers_overdue_seconds.set(overdue.unwrap_or_default().as_secs_f64());
        gauges.kept_streams.set(sum(|group| group.state.borrow().streams().stats().kept));
        gauges.changed_streams_bytes.set(sum(|group| group.state.borrow().streams().memory().changed));
        gauges.cached_streams_bytes.set(sum(|group| group.state.borrow().streams().memory().cached));
        let tables: Vec<_> = hosted.iter().map(|hosted| hosted.group.all_tables()).collect();
        gauges.tables_max.set(tables.iter().map(Vec::len).max().unwrap_or_default() as f64);
        gauges.table_bytes.set(tables.iter().flatten().map(|table| table.bytes()).sum::<u64>() as f64);
        self.tables.set_gauges();
        gauges.writes_stopped.set(sum(|group| group.state.borrow().streams().are_writes_stopped().into()));
        gauges.sessions.set(sum(|group| group.state.borrow().streams().stats().sessions));
        let led = hosted.iter().filter(|hosted| hosted.group.replica.leads());
        let lagging = led.clone().filter(|hosted| !hosted.group.state.borrow().streams().lags_only_by_lease());
        let packing: Vec<OffloadLag> =
            lagging.filter_map(|hosted| hosted.group.state.borrow().streams().offload_lag()).collect();
        gauges.unpacked_bytes.set(packing.iter().map(|packing| packing.bytes).sum::<u64>() as f64);
        let waiting_streams: usize = packing.iter().map(|packing| packing.streams).sum();
        gauges.unpacked_streams.set(waiting_streams as f64);
        let catalogues: Vec<_> =
            led.clone().filter_map(|hosted| hosted.group.state.borrow().streams().catalogue().cloned()).collect();
        gauges.store_objects.set(catalogues.iter().map(|packs| packs.count()).sum::<usize>() as f64);
        let garbage = leaders.iter().map(|leader| leader.pack_health.garbage());
        gauges.garbage_objects.set(garbage.clone().map(|garbage| garbage.objects).sum::<usize>() as f64);
        gauges.garbage_bytes.set(garbage.clone().map(|garbage| garbage.bytes).sum::<u64>() as f64);
        gauges.garbage_age_seconds.set(garbage.map(|garbage| garbage.age()).max().unwrap_or_default().as_secs_f64());
        gauges.garbage_entries.set(sum(|group| {
            group.state.borrow().streams().garbage_index().map_or(0, ursula_stream_core::GarbageIndex::entries)
        }));
        gauges.store_damaged.set(sum_of_leaders(|leader| leader.pack_health.damaged_len()));
        gauges.store_bytes.set(catalogues.iter().map(|packs| packs.bytes()).sum::<u64>() as f64);
        gauges
            .store_replaced
            .set(led.map(|hosted| hosted.group.state.borrow().streams().replaced_objects().len()).sum::<usize>() as f64);
        if let Some(object_store) = self.object_store.as_ref().filter(|_| self.index == 0) {
            object_store.report(&self.metrics.object_store);
        }
        for Hosted { group, gauges, .. } in hosted {
            let standing = group.replica.standing();
            self.signals.is_led(group.id, standing.knows_leader);
            self.signals.set_caught_up(group.id, group.replica.has_caught_up());
            gauges.set(standing);
            gauges.set_ahead(group.ahead());
        }
        if let Some(log) = &self.log {
            if let Some(space) = log.dir.space().filter(|_| self.index == 0) {
                self.metrics.log_bytes.set(space.used as f64);
                self.metrics.disk_free_bytes.set(space.free as f64);
            }
            gauges.log_sync_age_seconds.set(log.journal.sync_age().as_secs_f64());
            gauges.log_pending_bytes.set(log.journal.pending_bytes() as f64);
            gauges.log_unindexed_records.set(log.record_index.unindexed_records() as f64);
        }
    }
}
