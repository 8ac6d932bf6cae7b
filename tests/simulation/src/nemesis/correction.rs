//! An accident in which clocks are wrong by a year, and are corrected. A client with a right clock checks lifetimes,
//! timers, reads by time and a subscription.

use std::cell::Cell;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use ursula_soak::{DeadlineKind, Deadlines};

use super::accident::SERVED_MAX;
use super::{Action, Nemesis};
use crate::choice::Scope;
use crate::plan::WrongClocks;
use crate::simulation::{LoadControl, World};
use crate::{clock, gateway, network};

const YEAR: Duration = Duration::from_secs(365 * 86_400);
/// A step into the future that processes follow as soon as one into the past.
const FOLLOWED_STEP: Duration = Duration::from_secs(500);
/// After this time, all processes have followed such a step of their clocks.
const FOLLOWED: Duration = Duration::from_secs(33);
const SHORT: Duration = Duration::from_secs(2);
/// Outlasts [`FOLLOWED`].
const LONG: Duration = Duration::from_secs(36);
/// How late a deadline may pass in a cluster without faults.
const LATE_MAX: Duration = Duration::from_secs(1);
/// The timeout of a step of the client.
const STEP_MAX: Duration = Duration::from_secs(90);

/// One run of the accident.
struct Script<'a> {
    nemesis: &'a mut Nemesis,
    world: &'a mut World,
    desk: &'a LoadControl,
    clocks: WrongClocks,
    /// The machines whose clocks become wrong.
    machines: Vec<usize>,
    /// `None` while a step has it.
    client: Option<Deadlines>,
}

impl Nemesis {
    pub(super) fn correct_wrong_clocks(&mut self, world: &mut World, desk: &LoadControl, clocks: WrongClocks) {
        let machines = match clocks.scope {
            Scope::OneNode => vec![self.find_leader(world).unwrap_or_default()],
            Scope::AllNodes | Scope::SingleServer => self.voters(),
        };
        let gateways = Arc::new(network::gateways(self.plan.gateways));
        let client = Some(Deadlines::new(gateways, clock::time_of_day));

        match (Script { nemesis: self, world, desk, clocks, machines, client }).run() {
            Ok(()) => tracing::info!(situation = "corrected_clocks", ?clocks, "all deadlines were kept"),
            Err(violation) => world.add_violation(&format!("{clocks:?}: {violation}")),
        }
    }
}

impl Script<'_> {
    fn run(mut self) -> Result<(), String> {
        self.step(async |client| client.set_up().await)?;
        if self.clocks.is_ahead {
            self.correct_clocks_that_are_ahead()?;
        } else {
            self.correct_clocks_that_are_behind()?;
        }

        self.set_all(2 * SHORT)?;
        self.restart_leader();
        self.watch(2 * SHORT, SERVED_MAX)?;
        self.check_service()?;

        let is_ahead = self.clocks.is_ahead && self.clocks.scope != Scope::OneNode;
        self.check_health(is_ahead)
    }

    fn correct_clocks_that_are_ahead(&mut self) -> Result<(), String> {
        if self.clocks.is_stepped {
            self.step_clocks_into_the_future()?;
        }

        // The wrong clocks do not reach these deadlines. The time of the groups does, after the correction.
        self.set(&DeadlineKind::ABSOLUTE, YEAR + SERVED_MAX + SHORT)?;
        // Only a process that starts takes a time so far ahead at once.
        self.change_clocks(YEAR.as_millis() as i64, false);
        self.step(async |client| client.append().await)?;

        self.set_clocks(0);
        self.set_all(LONG)?;
        self.check_service()?;
        self.watch(LONG, self.late_max_beside_elections())
    }

    /// No deadline may pass early. One node follows its short step, but its groups must not. No process follows a long one.
    fn step_clocks_into_the_future(&mut self) -> Result<(), String> {
        let step = if self.clocks.scope == Scope::OneNode { FOLLOWED_STEP } else { YEAR };
        self.set_all(LONG)?;
        self.set_clocks(step.as_millis() as i64);
        self.watch(LONG, self.late_max_beside_elections())?;

        self.set_clocks(0);
        Ok(())
    }

    fn correct_clocks_that_are_behind(&mut self) -> Result<(), String> {
        self.set_clocks(-(YEAR.as_millis() as i64));
        self.let_processes_follow();
        self.set(&DeadlineKind::RELATIVE, SHORT)?;
        self.watch(SHORT, LATE_MAX)?;
        self.check_health(self.clocks.scope != Scope::OneNode)?;

        // The groups pass these deadlines before the clocks do. They must not wait for a year then.
        self.set(&DeadlineKind::ABSOLUTE, SHORT)?;
        self.step(async |client| client.append().await)?;
        self.nemesis.pass(self.world, 2 * SHORT);
        self.set_clocks(0);
        self.watch(SHORT, 2 * FOLLOWED)?;
        self.check_service()
    }

    /// Checks new deadlines, reads by time and the subscription.
    fn check_service(&mut self) -> Result<(), String> {
        self.set_all(SHORT)?;
        self.watch(SHORT, self.late_max_beside_elections())?;
        self.step(async |client| client.check_finding().await)
    }

    /// Leaders move after a restart or a correction, and each election restarts the idle time of timers.
    fn late_max_beside_elections(&self) -> Duration {
        if self.clocks.scope == Scope::SingleServer { LATE_MAX } else { LATE_MAX + 2 * SHORT }
    }

    fn check_health(&mut self, is_ahead: bool) -> Result<(), String> {
        if self.step(async |client| client.is_reported().await)? != is_ahead {
            return Err(format!("the health is wrong: that groups are ahead of the clocks is {is_ahead}"));
        }
        if is_ahead {
            tracing::info!(situation = "groups_reported_as_ahead", "the health names the clocks");
        }
        Ok(())
    }

    fn set_all(&mut self, time: Duration) -> Result<(), String> {
        self.set(&DeadlineKind::ABSOLUTE, time)?;
        // An election would restart a long idle time.
        let relative: &[DeadlineKind] =
            if time < LONG { &DeadlineKind::RELATIVE } else { &[DeadlineKind::Ttl, DeadlineKind::After] };
        self.set(relative, time)
    }

    fn set(&mut self, kinds: &[DeadlineKind], time: Duration) -> Result<(), String> {
        let kinds = kinds.to_vec();
        self.step(async move |client| client.set(&kinds, time).await)
    }

    fn watch(&mut self, horizon: Duration, late_max: Duration) -> Result<(), String> {
        self.step(async move |client| client.watch(horizon, late_max).await)
    }

    /// Gives the clocks an error, with a step or with a restart.
    fn set_clocks(&mut self, error_ms: i64) {
        self.change_clocks(error_ms, self.clocks.is_stepped);
    }

    fn change_clocks(&mut self, error_ms: i64, is_stepped: bool) {
        let Script { nemesis, world, clocks, machines, .. } = self;
        nemesis.note(world, format!("{clocks:?}: the clocks are wrong by {error_ms} ms"));
        for &index in &*machines {
            world.machines[index].clock.set_error_ms(error_ms);
            if !is_stepped {
                nemesis.stop(world, index, false);
                nemesis.run_action(world, Action::Start(index));
            }
        }

        let gateways = if clocks.scope == Scope::OneNode { 0 } else { nemesis.plan.gateways };
        for index in 0..gateways {
            world.gateway_clocks[index].set_error_ms(error_ms);
            if !is_stepped {
                world.gateway_clocks[index].start_process();
                world.sim.bounce(gateway::host(index));
            }
        }

        if !is_stepped {
            nemesis.wait_until_served(world, self.desk, SERVED_MAX, "after a restart with another time");
        }
    }

    fn let_processes_follow(&mut self) {
        if self.clocks.is_stepped {
            self.nemesis.pass(self.world, FOLLOWED);
        }
    }

    fn restart_leader(&mut self) {
        let Script { nemesis, world, .. } = self;
        let leader = nemesis.find_leader(world).unwrap_or_default();
        nemesis.note(world, format!("node {} is killed", leader + 1));
        nemesis.stop(world, leader, false);
        nemesis.later_by(world, SHORT, Action::Start(leader));
    }

    /// Runs a step of the client, while the simulation goes on.
    fn step<T: 'static>(
        &mut self,
        step: impl AsyncFnOnce(&mut Deadlines) -> Result<T, String> + 'static,
    ) -> Result<T, String> {
        let mut client = self.client.take().expect("the last step has ended");
        let ended = Rc::new(Cell::new(None));
        let report = ended.clone();
        let host = format!("client-{}", self.world.sim.elapsed().as_micros());
        self.world.sim.client(host, async move {
            let result = step(&mut client).await;
            report.set(Some((client, result)));
            Ok(())
        });

        self.world.step_until(STEP_MAX, |world, _| {
            self.nemesis.run_scheduled(world);
            Rc::strong_count(&ended) == 1
        });
        let (client, result) = ended.take().ok_or_else(|| format!("a client has waited for {STEP_MAX:?}"))?;
        self.client = Some(client);
        result
    }
}
