//! What a seed of the scenario `formation` determines before it starts. Its last digit chooses the kind of story.

use std::time::Duration;

use rand::rngs::StdRng;
use rand::seq::IndexedRandom as _;
use rand::{RngExt as _, SeedableRng as _};
use ursula_soak::LoadOptions;

use super::model::Stage;
use crate::plan::Plan;

/// Most nodes of a cluster.
const NODES_MAX: u64 = 5;
/// Clients repeat their requests for longer than any simulation takes: the scenario decides whether the cluster must recover.
const OUTAGE: Duration = Duration::from_secs(3600);

/// The plan of a simulation.
#[derive(Debug, Clone)]
pub(crate) struct FormationPlan {
    /// Machines, network and load. Its `nodes` are the founders, and its `spares` are added by [`Change::Grow`].
    pub(super) base: Plan,
    /// The delay of each node's first start: for founders after the start of the simulation, for others after the growth.
    pub(super) starts: Vec<Duration>,
    pub(super) mistake: Option<Mistake>,
    /// Most crashes and partitions in the founding, and after each event.
    pub(super) faults_max: u32,
    /// One of this many steps of the nodes is followed by a fault.
    pub(super) fault_every: u32,
    /// They happen in this order.
    pub(super) events: Vec<Event>,
}

/// A wrong setting of one node, which is corrected later.
#[derive(Debug, Clone, Copy)]
pub(super) struct Mistake {
    pub(super) host: usize,
    pub(super) setting: WrongSetting,
    /// Time from the node's first start to the correction.
    pub(super) lasts: Duration,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum WrongSetting {
    ReversedList,
    /// The list lacks this host, which may be the node's own.
    ListWithout(usize),
    /// One group more. The correction empties the directory.
    Groups,
}

/// A change, some time after a moment.
#[derive(Debug, Clone, Copy)]
pub(super) struct Event {
    pub(super) after: Moment,
    pub(super) delay: Duration,
    pub(super) change: Change,
}

#[derive(Debug, Clone, Copy)]
pub(super) enum Moment {
    /// Some node has started.
    Started,
    /// Some directory belongs to a cluster, which may not exist yet.
    Claimed,
    /// The meta group has recorded the cluster.
    Formed,
    /// An append was acknowledged.
    Serving,
    /// The node that was last emptied or added has come this far.
    Newcomer(Stage),
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Change {
    /// New nodes start with a longer list. If `restarts`, the old nodes get that list one by one.
    Grow { restarts: bool },
    /// Nodes lose their disks at the same moment, and start again with empty ones.
    Lose(Victims),
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Victims {
    /// The node that was last emptied or added.
    Newcomer,
    /// This many other nodes. If `spare_quorums`, they are chosen so that every group keeps its quorum, if that is possible.
    Others {
        count: usize,
        spare_quorums: bool,
    },
    /// All nodes but one, which is down or cut off for a while. The others must not found a cluster meanwhile.
    AllButOne,
    All,
}

impl FormationPlan {
    /// The plan of a seed.
    pub(crate) fn of(seed: u64) -> FormationPlan {
        let mut draw = Draw(StdRng::seed_from_u64(seed ^ 0xf04d));
        let (founders, events) = draw.story(seed % 10);
        let grows = events.iter().any(|event| matches!(event.change, Change::Grow { .. }));
        let nodes = if grows { draw.0.random_range((founders + 1).max(3)..=NODES_MAX) } else { founders };
        let spread_ms = draw.one(&[0, 300, 300, 2000, 5000]);
        let starts = (0..nodes).map(|_| draw.time(spread_ms)).collect();
        let mistake = draw.mistake(founders as usize, nodes as usize).filter(|_| draw.0.random_ratio(1, 4));
        let usual = Plan::of(seed);
        let load = LoadOptions {
            seed,
            slots: 4,
            writers: 2,
            followers: 1,
            auditors: 0,
            probes: draw.one(&[0, 0, 1]),
            lives: 0,
            keepers: 0,
            time_of_day: usual.load.time_of_day,
            records_max: draw.one(&[20, 1000]),
            rate: Some(10.0),
            planned_outage: OUTAGE,
            ..LoadOptions::default()
        };
        let base = Plan {
            nodes: founders,
            spares: nodes - founders,
            has_zones: draw.one(&[false, true]),
            gateways: draw.one(&[1, 1, 2]),
            groups: draw.one(&[1, 2, 2, 3]),
            segment_bytes: 256 << 10,
            load,
            accident: None,
            packs: None,
            loss: None,
            erasures: None,
            ..usual
        };
        let faults_max = if events.is_empty() { draw.one(&[3, 6]) } else { draw.one(&[0, 1, 2, 3]) };
        FormationPlan { base, starts, mistake, faults_max, fault_every: draw.one(&[2, 5, 10]), events }
    }

    /// The number of nodes with the first list.
    pub(super) fn founders(&self) -> usize {
        self.base.nodes as usize
    }

    /// The moment from which all founders have started, and have the same settings.
    pub(super) fn founding_from(&self) -> Duration {
        let lasts = |host| self.mistake.filter(|mistake| mistake.host == host).map(|mistake| mistake.lasts);
        (0..self.founders()).map(|host| self.starts[host] + lasts(host).unwrap_or_default()).max().unwrap_or_default()
    }
}

struct Draw(StdRng);

impl Draw {
    fn one<T: Copy>(&mut self, from: &[T]) -> T {
        *from.choose(&mut self.0).expect("there is something to choose from")
    }

    fn time(&mut self, max_ms: u64) -> Duration {
        Duration::from_millis(self.0.random_range(0..=max_ms))
    }

    /// The number of founders, and the events.
    fn story(&mut self, digit: u64) -> (u64, Vec<Event>) {
        use Moment::{Claimed, Formed, Serving, Started};
        let spare_quorums = self.0.random_ratio(2, 3);
        let [one, two] = [1, 2].map(|count| Change::Lose(Victims::Others { count, spare_quorums }));
        let [again, most, all] = [Victims::Newcomer, Victims::AllButOne, Victims::All].map(Change::Lose);
        let grow = Change::Grow { restarts: self.one(&[false, true]) };
        let (founders, steps): (&[u64], Vec<(Moment, Change)>) = match digit {
            0 => (&[1, 3, 3, 4, 5], Vec::new()),
            1 => (&[1, 3, 3, 4, 5], vec![(self.one(&[Started, Claimed, Formed, Formed]), one)]),
            2 => (&[3, 3, 4, 5], vec![(Serving, one), (Moment::Newcomer(Stage::Done), self.one(&[one, again]))]),
            3 => (&[3, 3, 4, 5], vec![(Serving, one), (self.in_joining(), again)]),
            4 => (&[3, 4, 5, 5, 5], vec![(Serving, one), (self.in_joining(), one)]),
            5 => (&[4, 5, 5, 5], vec![(Serving, two)]),
            6 => (&[3, 3, 4, 5], vec![(self.one(&[Formed, Serving, Serving]), self.one(&[most, most, most, all]))]),
            7 => (&[1, 3, 3, 4], vec![(self.one(&[Started, Formed, Serving, Serving]), grow)]),
            8 => (&[1, 3, 3, 4], vec![(Serving, grow), (self.in_joining(), self.one(&[one, again]))]),
            _ => {
                let mut changes = [one, self.one(&[one, again, again]), self.one(&[one, again, two, most, all])];
                changes[self.0.random_range(0..changes.len())] = grow;
                let moments = [Serving, self.in_joining(), self.in_joining()];
                (&[1, 3, 3, 4], moments.into_iter().zip(changes).collect())
            }
        };
        let event = |(after, change)| {
            let max_ms = self.one(&[0, 50, 300, 1000]);
            Event { after, delay: self.time(max_ms), change }
        };
        let events = steps.into_iter().map(event).collect();
        (self.one(founders), events)
    }

    fn in_joining(&mut self) -> Moment {
        Moment::Newcomer(self.one(&[
            Stage::Waiting,
            Stage::AddressIsFree,
            Stage::Recorded,
            Stage::Joined,
            Stage::Placed,
        ]))
    }

    /// A single founder has no peer to differ from.
    fn mistake(&mut self, founders: usize, nodes: usize) -> Option<Mistake> {
        let host = self.0.random_range(0..nodes);
        let missing = self.0.random_range(0..if host < founders { founders } else { nodes });
        let setting = self.one(&[WrongSetting::ReversedList, WrongSetting::ListWithout(missing), WrongSetting::Groups]);
        (host > 0 || founders > 1).then_some(Mistake { host, setting, lasts: Duration::from_secs(1) + self.time(4000) })
    }
}
