//! Lost disks: chooses them, and decides what may still be expected of the cluster.

use std::ops::Range;
use std::time::Duration;

use rand::RngExt as _;
use rand::seq::SliceRandom as _;

use super::Script;
use crate::formation::model::Stage;
use crate::formation::plan::Victims;
use crate::simulation::{End, World};

/// No node acts on an answer that is older than this.
const ANSWER_AGE_MAX: Duration = Duration::from_millis(2500);
/// How long the last intact node is away, in milliseconds: longer than the others would need to found a cluster.
const AWAY_MS: Range<u64> = 6000..8000;
/// Attempts to draw victims that leave every group its quorum.
const DRAWS: usize = 20;

impl Script {
    pub(super) fn lose(&mut self, world: &mut World, victims: Victims) {
        let mut started: Vec<usize> = (0..self.listed).filter(|host| self.has_started[*host]).collect();
        started.shuffle(&mut self.random);
        let hosts = match (victims, &started[..]) {
            (Victims::Newcomer, _) => vec![self.newcomer.filter(|host| started.contains(host)).unwrap_or(started[0])],
            (Victims::Others { count, spare_quorums }, _) => self.choose(started.clone(), count, spare_quorums),
            (Victims::AllButOne, [survivor, others @ ..]) if !others.is_empty() => {
                self.hide(world, *survivor);
                others.to_vec()
            }
            (Victims::AllButOne | Victims::All, _) => started.clone(),
        };
        self.note(format!("{:?} lose their disks", self.names(&hosts)));
        self.judge(&hosts, hosts.len() == started.len());
        hosts.iter().for_each(|host| self.restart(world, *host, true));
        self.exchange_disks(world, &hosts);
        self.newcomer = hosts.first().copied();
        // Founders that all have empty directories and the short list would rightly form a cluster of their own.
        let is_known = (0..self.plan.founders()).any(|host| self.model.is_claimed(host));
        if self.now >= self.plan.founding_from() && !is_known {
            hosts.iter().for_each(|host| self.lists[*host] = self.listed);
        }
    }

    /// Gives empty disks to hosts that are down.
    pub(super) fn exchange_disks(&mut self, world: &mut World, hosts: &[usize]) {
        hosts.iter().for_each(|host| self.hosts[*host].exchange_disk(world, &self.plan.base));
        self.model.lose(hosts);
    }

    /// Up to `count` of these hosts, without the newcomer if there are others.
    fn choose(&mut self, mut hosts: Vec<usize>, count: usize, spare_quorums: bool) -> Vec<usize> {
        if hosts.len() > 1 {
            hosts.retain(|host| Some(*host) != self.newcomer);
        }
        let count = count.min(hosts.len());
        for _ in 0..DRAWS {
            if spare_quorums && !self.model.survives(&hosts[..count]) {
                hosts.shuffle(&mut self.random);
            }
        }
        hosts.truncate(count);
        hosts
    }

    /// Stops a host, or cuts it off.
    fn hide(&mut self, world: &mut World, host: usize) {
        self.count("hidden_survivors", usize::from(self.model.cluster().is_some() && self.model.is_claimed(host)));
        if self.hosts[host].is_up() && self.random.random_ratio(1, 2) {
            self.note(format!("{} stays down", self.hosts[host].name));
            self.restart_after(world, host, true, AWAY_MS);
        } else {
            self.isolate(world, host, AWAY_MS);
        }
    }

    /// Decides what the loss of these directories means, before the model learns of it.
    fn judge(&mut self, hosts: &[usize], are_all: bool) {
        if self.now + ANSWER_AGE_MAX < self.plan.founding_from() {
            return self.count("losses_before_founding", 1);
        }
        let claimed: Vec<usize> = (0..self.listed).filter(|host| self.model.is_claimed(*host)).collect();
        if are_all || !claimed.is_empty() && claimed.iter().all(|host| hosts.contains(host)) {
            self.load.end(End::Halted);
            self.has_lost_everything = true;
            // A node that stays up may still join what is lost.
            self.must_recover = are_all;
            return self.count("total_losses", 1);
        }
        if !self.model.has_begun() {
            self.must_recover = false;
            return self.count("losses_in_founding", 1);
        }
        if !self.model.survives(hosts) {
            self.must_recover = false;
            return self.count("lost_quorums", 1);
        }
        if self.must_recover {
            let is_joining = |host: &&usize| Some(**host) == self.newcomer && self.stage(**host) < Some(Stage::Done);
            let recorded = hosts.iter().filter(is_joining).filter(|host| self.model.id(**host).is_some()).count();
            self.count("lost_newcomers", recorded);
            self.count("overlapping_losses", usize::from(self.model.lost_members(hosts).len() > 1 + recorded));
        }
    }
}
