//! Readers of many streams. Each chooses a selection and a beginning, reconnects at any event and at any gateway, and begins
//! anew when it is up to date. Sleepers begin with the present, and continue only when the round is written.

use std::sync::Arc;
use std::time::Duration;

use rand::RngExt as _;
use rand::rngs::StdRng;
use rand::seq::IndexedRandom as _;
use tokio::task::JoinSet;
use ursula_tests::Event;

use super::live::{Live, Next, Opened};
use super::round::{Round, parse, pause, record};
use super::worker::WAKES;
use crate::model::{Begin, Lifecycle, Position, Selection, Tick, View, fail};
use crate::violation::{Violation, ViolationKind};

/// How long an open response may lack an acknowledged change after the last fault.
pub(super) const STALL_MAX: Duration = Duration::from_secs(40);
const PREFIXES: [&str; 6] = ["s/", "s/stable/", "s/changing/", "s/stable/0/", "s/stable/1/", "s/stable/1/2"];
/// The sleepers that a round keeps.
const SLEEPERS_MAX: usize = 12;
/// How far the clock of a sleeper is ahead. A gateway takes a time in the future for its own present.
const AHEAD_MS: [u64; 4] = [0, 4000, 4000, 86_400_000];

/// When a reader leaves a response.
#[derive(Debug, Clone, Copy)]
enum Leave {
    AfterEvents(usize),
    /// With the first `upToDate`.
    AtOnce,
    /// This time after `upToDate`.
    UpToDate(Duration),
}

struct Reader {
    round: Arc<Round>,
    selection: Selection,
    begin: Begin,
    /// The last id, and what the reader had received with it.
    resume: Option<(String, View)>,
}

impl Round {
    pub(super) async fn read_many(self: Arc<Self>, index: usize) -> Result<(), Violation> {
        let mut tasks = JoinSet::new();
        tasks.spawn(self.clone().read_in_turn(index));
        if index == 0 {
            tasks.spawn(self.sleep_and_return());
        }
        tasks.join_all().await.into_iter().collect()
    }

    async fn read_in_turn(self: Arc<Self>, index: usize) -> Result<(), Violation> {
        let mut random = self.random(20 + index);
        while !self.is_written() {
            let reader = Reader {
                round: self.clone(),
                selection: self.select(&mut random),
                begin: self.begin(&mut random),
                resume: None,
            };
            reader.run(&mut random).await?;
        }
        if index > 0 {
            return Ok(());
        }
        Reader { round: self, selection: Selection::default(), begin: Begin::Start, resume: None }
            .run(&mut random)
            .await
    }

    /// Sleepers keep the id of their first `upToDate` through all later faults, so nodes have often forgotten what they have missed.
    async fn sleep_and_return(self: Arc<Self>) -> Result<(), Violation> {
        let (mut random, mut sleepers) = (self.random(100), Vec::new());
        while !self.is_written() {
            let now = ((self.shared.options.time_of_day)().unix_timestamp_nanos() / 1_000_000) as u64;
            let begin = Begin::Time(now + AHEAD_MS.choose(&mut random).expect("there are some"));
            let mut sleeper = Reader { round: self.clone(), selection: self.select(&mut random), begin, resume: None };
            sleeper.visit(&mut random, Leave::AtOnce).await?;

            if sleepers.len() == SLEEPERS_MAX {
                sleepers.swap_remove(random.random_range(0..SLEEPERS_MAX));
            }
            sleepers.push(sleeper);
            pause(&mut random, 400).await;
        }

        let mut returns = JoinSet::new();
        for (number, mut sleeper) in sleepers.into_iter().enumerate() {
            let mut random = self.random(101 + number);
            returns.spawn(async move {
                sleeper.visit(&mut random, Leave::AtOnce).await?;
                let has_searched = sleeper.resume.is_some_and(|(_, view)| view.has_skipped());
                sleeper.round.count(if has_searched { "searches_for_sleepers" } else { "remembered_sleepers" });
                Ok::<_, Violation>(())
            });
        }
        returns.join_all().await.into_iter().collect()
    }

    fn select(&self, random: &mut StdRng) -> Selection {
        let (prefixes, names) =
            *[(0, 0), (1, 0), (1, 0), (1, 0), (2, 0), (1, 2), (0, 3)].choose(random).expect("there are some");
        let streams = &self.models().history.streams;
        Selection {
            prefixes: PREFIXES.sample(random, prefixes).map(|prefix| (*prefix).to_owned()).collect(),
            names: streams.sample(random, names).map(|stream| stream.name.clone()).collect(),
        }
    }

    fn begin(&self, random: &mut StdRng) -> Begin {
        match random.random_range(0..4) {
            0 => Begin::Now(0),
            1 => self
                .existing()
                .choose(random)
                .and_then(|id| self.some_time(random, *id))
                .map_or(Begin::Start, Begin::Time),
            _ => Begin::Start,
        }
    }

    /// The commit time of a message of the stream, or a millisecond beside it.
    pub(super) fn some_time(&self, random: &mut StdRng, stream: usize) -> Option<u64> {
        let history = &self.models().history;
        let index = random.random_range(0..history.streams[stream].len().max(1));
        Some(history.time(stream, index)? + random.random_range(0..3) - 1)
    }
}

impl Reader {
    async fn run(mut self, random: &mut StdRng) -> Result<(), Violation> {
        for left in (0..random.random_range(1..=6)).rev() {
            let leave = match left > 0 && random.random_ratio(2, 3) {
                true => Leave::AfterEvents(random.random_range(1..=8)),
                false => Leave::UpToDate(Duration::from_millis(random.random_range(0..1000))),
            };
            self.visit(random, leave).await?;
            // Gateways drop a selection after a second without readers.
            let away = if random.random_ratio(1, 10) && !self.round.is_written() { 2000 } else { 50 };
            pause(random, away).await;
        }
        Ok(())
    }

    /// Reads responses until it leaves one as planned.
    async fn visit(&mut self, random: &mut StdRng, leave: Leave) -> Result<(), Violation> {
        let path = self.path();
        while !self.read(random, &path, leave).await.map_err(|violation| violation.seen(&path))? {
            self.round.retry(|| format!("{path} is not up to date")).await?;
        }
        Ok(())
    }

    fn path(&self) -> String {
        let mut path = format!("{}?live=sse", self.round.bucket);
        path.extend(self.selection.prefixes.iter().map(|prefix| format!("&prefix={prefix}")));
        path.extend(self.selection.names.iter().map(|name| format!("&stream={name}")));
        match self.begin {
            Begin::Start => path + "&after=start",
            Begin::Time(time) => format!("{path}&at={time}"),
            Begin::Now(_) => path,
        }
    }

    /// Reads one response. Returns whether the reader left it as planned.
    async fn read(&mut self, random: &mut StdRng, path: &str, leave: Leave) -> Result<bool, Violation> {
        let (round, since) = (self.round.clone(), self.round.tick());
        let mut live =
            match Live::open(round.connect(random), path, self.resume.as_ref().map(|(id, _)| id.as_str())).await {
                Opened::Live(live) => live,
                Opened::Refused(status, body) => return fail(ViolationKind::Unexpected, format!("{status} {body}")),
                Opened::Failed => return Ok(false),
            };
        let mut view = match (&self.resume, self.begin) {
            (Some((_, view)), _) => {
                round.count("selection_resumes");
                view.clone()
            }
            (None, Begin::Now(_)) => View::new(Begin::Now(round.tick())),
            (None, begin) => View::new(begin),
        };
        view.reconnect();
        // After `upToDate`: when the reader leaves, and from then on the changes that it waits for.
        let (mut events, mut leave_at, mut goal, mut stalled_since) = (0, None, None, None);
        loop {
            match live.next().await {
                Next::Event(event) => {
                    self.take(&mut view, &event, since)?;
                    events += 1;
                    if event.kind == "control" {
                        let stay = if let Leave::UpToDate(stay) = leave { stay } else { Duration::ZERO };
                        leave_at.get_or_insert(round.now() + if round.is_written() { Duration::ZERO } else { stay });
                    }
                    if let Some(id) = event.id {
                        self.resume = Some((id, view.clone()));
                    }
                }
                Next::Silent => {}
                Next::Ended => return Ok(false),
            }
            if matches!(leave, Leave::AfterEvents(count) if events >= count)
                || matches!((leave, leave_at), (Leave::AtOnce, Some(_)))
            {
                return Ok(true);
            }
            if leave_at.is_some_and(|at| round.now() >= at) {
                let goal = *goal.get_or_insert_with(|| round.tick());
                let Err(lack) = view.trimmed_away(&round.models().history, &self.selection, goal) else {
                    return Ok(true);
                };
                if round.shared.stops() && round.now() - *stalled_since.get_or_insert(round.now()) > STALL_MAX {
                    return Err(lack.seen("the response has stalled"));
                }
            }
            if round.shared.is_overdue() {
                return Ok(false);
            }
        }
    }

    /// Checks an event of a response that was requested at `since`.
    fn take(&self, view: &mut View, event: &Event, since: Tick) -> Result<(), Violation> {
        let (data, history) = (parse(&event.data)?, &mut self.round.models().history);
        let name = data["stream"].as_str().unwrap_or_default().to_owned();
        let lifecycle = match event.kind.as_str() {
            "control" if data["upToDate"] == true => {
                self.round.count("up_to_date");
                return view.up_to_date(history, &self.selection, since);
            }
            "skipped" if data["code"] == "old_position" => {
                self.round.count("skipped");
                view.skipped(history);
                return Ok(());
            }
            _ if !self.selection.contains(&name) => None,
            _ if name == WAKES => return Ok(()),
            "data" => {
                self.round.count("selection_events");
                return view.data(history, &name, &record(data)?, self.round.has_steady_clocks());
            }
            "created" => Some(Lifecycle::Created),
            "trimmed" => Some(Lifecycle::Trimmed),
            "closed" => Some(Lifecycle::Closed),
            "deleted" => Some(Lifecycle::Deleted),
            _ => None,
        };
        let Some(lifecycle) = lifecycle else { return fail(ViolationKind::Unexpected, format!("{event:?}")) };
        self.round.count("selection_events");
        view.lifecycle(history, lifecycle, &name, Position::parse(data["offset"].as_str())?)
    }
}
