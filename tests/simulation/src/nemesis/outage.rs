//! An accident that checks idle timers: the whole cluster is away for five minutes, and that is no idle time.

use std::sync::Arc;
use std::time::Duration;

use ursula_soak::{IdleReport, IdleRuns};

use super::accident::SERVED_MAX;
use super::lasting::start;
use super::{Action, Nemesis, pairs};
use crate::choice::Outage;
use crate::plan::OUTAGE;
use crate::simulation::{LoadControl, World};
use crate::{gateway, network};

/// How long nodes run before late gateways return.
const HEAD_START: Duration = Duration::from_secs(60);

impl Nemesis {
    pub(super) fn take_cluster_away(&mut self, world: &mut World, desk: &LoadControl, outage: Outage) {
        let runs = IdleRuns::default();
        let gateways = Arc::new(network::gateways(self.plan.gateways));
        let _running = start(world, "idle-runs", runs.clone().run(gateways));
        if let Err(violation) = self.check_idle_runs(world, &runs, outage) {
            world.add_violation(&format!("{outage:?}: {violation}"));
        }
        self.wait_until_served(world, desk, SERVED_MAX, "after the outage");
    }

    fn check_idle_runs(&mut self, world: &mut World, runs: &IdleRuns, outage: Outage) -> Result<(), String> {
        let all_live = |report: &IdleReport| report.renewed.len() == IdleRuns::LIVING;
        self.await_report(world, runs, "all timers", |report| all_live(report) && report.is_dead_marked.is_some())?;

        self.note(world, format!("{outage:?} lasts for {OUTAGE:?}"));
        self.begin_outage(world, outage);
        self.pass(world, OUTAGE + IdleRuns::IDLE);
        // The server cannot tell the dead writer from one that needs its whole idle time to come back.
        if runs.report().is_dead_marked == Some(true) {
            return Err("a run is marked within its idle time after the outage".to_owned());
        }
        self.await_report(world, runs, "the mark of the dead run", |report| report.is_dead_marked == Some(true))?;

        runs.report().renewed.clear();
        self.await_report(world, runs, "all renewals", all_live)?;
        tracing::info!(situation = "outages_survived", ?outage, "only the dead run is marked");
        Ok(())
    }

    fn await_report(
        &mut self,
        world: &mut World,
        runs: &IdleRuns,
        what: &str,
        is_reached: impl Fn(&IdleReport) -> bool,
    ) -> Result<(), String> {
        let is_in_time = world.step_until(SERVED_MAX, |world, _| {
            self.run_scheduled(world);
            is_reached(&runs.report())
        });
        match runs.report().violation.take() {
            Some(violation) => Err(violation),
            None if is_in_time => Ok(()),
            None => Err(format!("clients have not seen {what} within {SERVED_MAX:?}")),
        }
    }

    /// Starts an outage, and schedules its end.
    fn begin_outage(&mut self, world: &mut World, outage: Outage) {
        match outage {
            Outage::Nodes => self.kill_all_nodes(world, OUTAGE),
            Outage::LateGateways => {
                self.kill_all_nodes(world, OUTAGE - HEAD_START);
                self.kill_all_gateways(world);
            }
            Outage::Gateways => self.kill_all_gateways(world),
            Outage::Network => {
                let gateways = (0..self.plan.gateways).map(gateway::host);
                self.separate_all(world, gateways.chain(self.hosts(world)).collect());
            }
            Outage::Quorum => self.separate_all(world, self.hosts(world)),
        }
    }

    fn kill_all_nodes(&mut self, world: &mut World, time: Duration) {
        for index in 0..world.machines.len() {
            self.stop(world, index, true);
            self.later_by(world, time, Action::Start(index));
        }
    }

    fn kill_all_gateways(&mut self, world: &mut World) {
        for index in 0..self.plan.gateways {
            world.sim.crash(gateway::host(index));
            self.later_by(world, OUTAGE, Action::StartGateway(index));
        }
    }

    /// Messages wait until the end. Refusals would use up the ports, which turmoil keeps after a failed connection.
    fn separate_all(&mut self, world: &World, mut hosts: Vec<String>) {
        while let Some(host) = hosts.pop() {
            let alone = vec![host];
            pairs(&alone, &hosts, |one, other| world.sim.hold(one, other));
            self.later_by(world, OUTAGE, Action::Release(alone, hosts.clone()));
        }
    }
}
