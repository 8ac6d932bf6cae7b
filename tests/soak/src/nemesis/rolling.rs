//! Changes to a running cluster by rolling restarts, with the steps that operators take: TLS and back, and upgrades.
//! Unlike other faults, clients must not notice these.

use std::sync::atomic::Ordering;
use std::time::Duration;

use ursula_tests::{Cluster, Member, Metrics, Release};

use super::{Kind, LOOK_EVERY, Nemesis, RECOVERY_MAX, REST, is_node};

/// The values of `cluster_tls`: all processes have one before the first gets the next. With each, the kind of connections that
/// must be gone then.
const TLS_STEPS: [(&str, &str); 4] =
    [("optional", "plain"), ("required", "plain"), ("optional", "plain"), ("off", "tls")];
/// How long each mix of releases serves. Meanwhile clients take their ids, cursors and leases from one gateway to another.
const MIXED: Duration = Duration::from_secs(10);

impl Nemesis<'_> {
    pub(super) fn switch_tls(&mut self) -> String {
        let (kind, before) = (Kind::SwitchTls, self.failed_appends());
        for (mode, gone) in TLS_STEPS {
            for member in self.cluster.members() {
                self.roll(kind, member, |cluster| cluster.set_tls(member, mode));
            }
            self.expect(kind, &format!("{gone} connections to end after {mode}"), |nemesis| {
                let open = nemesis.connections(gone);
                if open == 0.0 { Ok(()) } else { Err(format!("{open} are open")) }
            });
        }
        self.expect_no_failed_append(kind, before)
    }

    /// Upgrades and goes back twice, so that each release also opens the directories, checkpoints and packs of the other. The
    /// third upgrade is final.
    pub(super) fn upgrade(&mut self) -> String {
        let before = self.failed_appends();
        for release in [Release::Current, Release::Earlier, Release::Current, Release::Earlier, Release::Current] {
            self.roll_out(release);
            self.await_recovery(Kind::Upgrade, "all");
        }
        self.raise_feature_level();
        self.expect_no_failed_append(Kind::Upgrade, before)
    }

    /// Upgrades the nodes and then the gateways, or goes back in the opposite order.
    fn roll_out(&mut self, release: Release) {
        let mut members = self.cluster.members();
        if release == Release::Earlier {
            members.reverse();
        }
        for member in members {
            self.set_old(member, true);
            self.roll(Kind::Upgrade, member, |cluster| cluster.set_release(member, release));
            self.set_old(member, release == Release::Earlier);
            self.wait(MIXED);
        }
    }

    fn set_old(&self, member: Member, is_old: bool) {
        if let Member::Gateway(gateway) = member {
            self.shared.gateways.set_old(gateway as usize - 1, is_old);
        }
    }

    /// Restarts the nodes without the setting that has kept the way back open.
    fn raise_feature_level(&mut self) {
        let before = self.cluster.feature_level();
        self.cluster.remove_node_flag("--feature-level-max");
        for node in self.cluster.members().into_iter().filter(is_node) {
            self.roll(Kind::Upgrade, node, |_| {});
        }
        self.expect(Kind::Upgrade, "the feature level to rise", |nemesis| {
            let (before, level) = (before.clone()?, nemesis.cluster.feature_level()?);
            if level > before { Ok(()) } else { Err(format!("it is {level}")) }
        });
        // The load of the new features begins only now.
        self.wait(2 * MIXED);
    }

    fn failed_appends(&self) -> u64 {
        let counters = &self.shared.counters;
        counters.refused.load(Ordering::Relaxed) + counters.unknown.load(Ordering::Relaxed)
    }

    /// Returns the affected processes.
    fn expect_no_failed_append(&self, kind: Kind, before: u64) -> String {
        let failed = self.failed_appends() - before;
        if failed > 0 {
            self.complain(kind, "all", format!("{failed} appends were refused, or have an unknown outcome"));
        }
        "all, in turn".to_owned()
    }

    /// Restarts one member, and calls `change` while it is down.
    fn roll(&mut self, kind: Kind, member: Member, change: impl FnOnce(&mut Cluster)) {
        // `status --check` rightly fails while a node has a wrong clock, so an operator would repair that first.
        self.correct_clock();
        let restart = |cluster: &mut Cluster| {
            cluster.stop(member);
            change(cluster);
            cluster.start_member(member);
        };
        match member {
            Member::Node(node) => {
                let (name, by) = (node.to_string(), node % self.cluster.options().nodes + 1);
                let command = |nemesis: &Nemesis<'_>, args: &[&str]| nemesis.cluster.command(args, by).map(drop);
                self.expect(kind, &format!("{member} to be drained"), |nemesis| command(nemesis, &["drain", &name]));
                restart(self.cluster);
                self.expect(kind, &format!("{member} to be undrained"), |nemesis| {
                    command(nemesis, &["undrain", &name])
                });
                self.expect(kind, "a healthy cluster", |nemesis| command(nemesis, &["status", "--check"]));
            }
            Member::Gateway(gateway) => {
                // As a load balancer does, clients leave the gateway before it stops.
                let mut others = self.cluster.gateways();
                others[gateway as usize - 1] = None;
                self.shared.gateways.set(others);
                self.wait(REST);
                restart(self.cluster);
                self.cluster.wait_until_ready();
                self.publish();
            }
        }
    }

    /// The connections of a kind at all storage nodes.
    fn connections(&self, kind: &str) -> f64 {
        let urls = self.cluster.members().into_iter().filter(is_node).filter_map(|node| self.cluster.metrics_url(node));
        urls.map(|url| Metrics::fetch(url).value(&format!("ursula_node_connections{{kind=\"{kind}\"}}"))).sum()
    }

    fn expect(&mut self, kind: Kind, what: &str, attempt: impl Fn(&Nemesis<'_>) -> Result<(), String>) {
        let begin = self.shared.acks.now();
        while let Err(error) = attempt(self) {
            if self.shared.acks.now() - begin > RECOVERY_MAX {
                return self.complain(kind, "all", format!("waited {RECOVERY_MAX:?} for {what}: {error}"));
            }
            self.wait(LOOK_EVERY);
        }
    }
}
