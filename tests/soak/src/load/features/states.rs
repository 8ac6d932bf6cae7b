//! Readers of states: at the tail, at offsets, at times and live, at any gateway.

use std::sync::Arc;
use std::time::Duration;

use rand::RngExt as _;
use rand::rngs::StdRng;
use rand::seq::IndexedRandom as _;
use ursula_tests::Event;

use super::live::{Live, Next, Opened};
use super::owner::folder;
use super::reader::STALL_MAX;
use super::round::{Asked, Models, Round, parse, pause};
use crate::client::{Client, Request};
use crate::model::{Position, State, StreamId, Tick, Wanted, apply_patch, fail};
use crate::violation::{Violation, ViolationKind};

/// The longest pause between two reads, in milliseconds.
const PAUSE_MS: u64 = 100;

fn has_versions(name: &str) -> bool {
    name.contains(folder(true))
}

impl Models {
    /// Checks a state that a gateway has sent for a request from `since`.
    fn check_state(
        &mut self,
        state: &State,
        gateway: usize,
        asked: (&str, Wanted),
        since: Tick,
    ) -> Result<StreamId, Violation> {
        let has_versions = has_versions(asked.0);
        if !self.know_folds.contains(&(gateway, has_versions)) {
            self.know_folds.push((gateway, has_versions));
        }
        state.check(&mut self.history, &self.folds[usize::from(has_versions)], asked, since)
    }

    /// Checks an error. A gateway may use the folds that it knew before the first push, until it has shown the new ones.
    fn check_refusal(
        &mut self,
        (status, body): (u16, &str),
        gateway: usize,
        asked: (&str, Wanted),
        since: Tick,
    ) -> Result<(), Violation> {
        let is_unknown = body.contains("state_not_found");
        if is_unknown && !self.know_folds.contains(&(gateway, has_versions(asked.0))) {
            return Ok(());
        }
        if is_unknown || !matches!(status, 400 | 404 | 410) {
            return fail(ViolationKind::Unexpected, format!("{status} {body}"));
        }
        asked.1.check_refusal(&mut self.history, asked.0, since, status).map_err(|violation| violation.seen(body))
    }
}

impl Round {
    pub(super) async fn read_states(self: Arc<Self>) -> Result<(), Violation> {
        let (mut client, mut random) = (self.shared.client(0), self.random(30));
        while !self.is_written() {
            pause(&mut random, PAUSE_MS).await;
            let Some(stream) = self.existing().choose(&mut random).copied() else { continue };
            let wanted = match random.random_range(0..4) {
                0 => {
                    let stream = &self.models().history.streams[stream];
                    Wanted::At(stream.position(random.random_range(0..=stream.len())))
                }
                1 => self.some_time(&mut random, stream).map_or(Wanted::Tail, Wanted::Time),
                _ => Wanted::Tail,
            };
            self.read_state(&mut client, &self.name(stream), wanted, random.random()).await?;
            if random.random_ratio(1, 4) {
                client.turn();
            }
        }
        Ok(())
    }

    /// Reads the state of every stream at every gateway, until it is that of the last version of its fold.
    pub(super) async fn check_final_states(&self) -> Result<(), Violation> {
        for gateway in 0..self.shared.gateways.count() {
            let mut client = Client::staying(self.shared.gateways.clone(), gateway);
            for name in self.existing().into_iter().map(|stream| self.name(stream)) {
                let last = {
                    let models = self.models();
                    models.folds[usize::from(has_versions(&name))].last().copied().filter(|_| !models.has_late_push)
                };
                let is_last = |state: &State| {
                    state.has_stopped() || last.is_none_or(|last| state.version.as_deref() == Some(last.text))
                };
                loop {
                    let state = self.read_state(&mut client, &name, Wanted::Tail, false).await?;
                    if state.as_ref().is_some_and(is_last) {
                        break;
                    }
                    let pushed = || self.models().folds[usize::from(has_versions(&name))].clone();
                    self.retry(|| format!("gateway {gateway} has {state:?} of {name} after {:?}", pushed())).await?;
                }
            }
        }
        Ok(())
    }

    /// Reads and checks a state. `None` if it was rightly refused. A state that is refused as incomplete is checked as a partial one.
    pub(super) async fn read_state(
        &self,
        client: &mut Client,
        name: &str,
        wanted: Wanted,
        mut accepts_partial: bool,
    ) -> Result<Option<State>, Violation> {
        let (query, kind) = match wanted {
            Wanted::Tail => (String::new(), "states"),
            Wanted::At(at) => (format!("&offset={}", at.offset()), "states_at_offsets"),
            Wanted::Time(time) => (format!("&at={time}"), "states_at_times"),
        };
        let (path, Asked { response, since, .. }) = loop {
            let path = self.path(&format!("__ds/state/{name}?partial={accepts_partial}{query}"));
            let asked = self.ask(client, &Request::new("GET", &path)).await?;
            if accepts_partial || !asked.response.has_code("state_incomplete") {
                break (path, asked);
            }
            self.count("refused_partial_states");
            accepts_partial = true;
        };

        // The last release sends partial states to every client, and its snapshots can trim the base of an earlier state.
        let old = self.shared.gateways.old();
        accepts_partial |= old.contains(&client.gateway());
        self.models().history.has_met_old_gateway |= !old.is_empty();

        let check = || -> Result<_, Violation> {
            let (mut models, asked) = (self.models(), (name, wanted));
            if response.status != 200 {
                return models
                    .check_refusal((response.status, &response.text()), client.gateway(), asked, since)
                    .map(|()| None);
            }
            let text = |header| response.header(header).map(str::to_owned);
            let state = State {
                body: response.text(),
                next: Position::parse(response.header("stream-next-offset"))?,
                start: response.header("stream-fold-start").map(|at| Position::parse(Some(at))).transpose()?,
                version: text("stream-fold-version"),
                error: text("stream-fold-error"),
            };
            if state.error.is_some() && !accepts_partial {
                return fail(
                    ViolationKind::Unexpected,
                    format!("{state:?} is partial, but the client did not ask for that"),
                );
            }
            let stream = models.check_state(&state, client.gateway(), asked, since)?;
            self.count(kind);
            match state.start {
                Some(_) => self.count("partial_states"),
                None if models.history.streams[stream].earliest > 0 => self.count("whole_states_after_trims"),
                None => {}
            }
            let stream = &models.history.streams[stream];
            if stream.has_all_bases(since) && stream.earliest > 0 && state.next.index < stream.len() {
                self.count(if stream.is_fork() {
                    "earlier_states_of_trimmed_forks"
                } else {
                    "earlier_states_after_trims"
                });
            }
            Ok(Some(state))
        };
        check().map_err(|violation| violation.seen(&path))
    }

    pub(super) async fn follow_states(self: Arc<Self>) -> Result<(), Violation> {
        let (mut random, mut has_state) = (self.random(31), false);
        while !self.is_written() || !has_state {
            pause(&mut random, PAUSE_MS).await;
            let Some(stream) = self.existing().choose(&mut random).copied() else { continue };
            let (name, patch) = (self.name(stream), if random.random() { "&patch=true" } else { "" });
            let path = self.path(&format!("__ds/state/{name}?live=sse&partial=true{patch}"));
            let mut follower = Follower { round: &self, name, held: None };
            for _ in 0..random.random_range(1..=3) {
                while !follower.read(&mut random, &path).await.map_err(|violation| violation.seen(&path))? {
                    self.retry(|| format!("{path} does not reach the tail")).await?;
                }
                has_state |= follower.held.is_some();
                pause(&mut random, 3 * PAUSE_MS).await;
            }
            if !has_state {
                self.retry(|| format!("{path} has no state")).await?;
            }
        }
        Ok(())
    }
}

/// A live reader of the state of one name.
struct Follower<'a> {
    round: &'a Round,
    name: String,
    /// The last state, with its id.
    held: Option<(State, String)>,
}

impl Follower<'_> {
    /// Reads one response for a while, and then until the state has everything that was acknowledged by then. Returns whether
    /// that is done, or the stream is gone.
    async fn read(&mut self, random: &mut StdRng, path: &str) -> Result<bool, Violation> {
        let (round, client) = (self.round, self.round.connect(random));
        let (since, gateway) = (round.tick(), client.gateway());
        self.held = self.held.take().filter(|(_, id)| id != "end");
        let mut live = match Live::open(client, path, self.held.as_ref().map(|(_, id)| id.as_str())).await {
            Opened::Live(live) => live,
            Opened::Refused(status, body) => return self.refused((status, &body), gateway, since),
            Opened::Failed => return Ok(false),
        };
        let leave_at = round.now() + Duration::from_millis(random.random_range(0..1000));
        let (mut body, mut goal, mut stalled_since) = (None, None, None);
        // The last state of this response, and its incarnation.
        let mut last: Option<(State, StreamId)> = None;
        loop {
            match live.next().await {
                Next::Event(Event { kind, data, id }) => match (kind.as_str(), &self.held) {
                    ("data", _) => body = Some(data),
                    ("patch", Some((state, _))) => {
                        round.count("patches");
                        body = Some(apply_patch(&state.body, &data)?);
                    }
                    ("control", _) => {
                        let state = self.state(body.take(), &data)?;
                        let stream = round.models().check_state(&state, gateway, (&self.name, Wanted::Tail), since)?;
                        round.count("live_states");
                        let went_back =
                            |(last, of): (State, StreamId)| of == stream && last.next.index > state.next.index;
                        if last.replace((state.clone(), stream)).is_some_and(went_back) && !state.has_stopped() {
                            return fail(ViolationKind::RolledBack, format!("{state:?} follows a later state"));
                        }
                        self.held = Some((state, id.unwrap_or_default()));
                    }
                    ("error", _) => return self.refused((404, &data), gateway, since),
                    _ => return fail(ViolationKind::Unexpected, format!("an event {kind} with {data}")),
                },
                Next::Silent => {}
                Next::Ended => return Ok(self.held.as_ref().is_some_and(|(_, id)| id == "end")),
            }
            if round.now() >= leave_at || round.is_written() {
                let goal = *goal.get_or_insert_with(|| round.tick());
                let check = |(state, _): &(State, String)| {
                    round.models().check_state(state, gateway, (&self.name, Wanted::Tail), goal)
                };
                match self.held.as_ref().map(check) {
                    Some(Ok(_)) => return Ok(true),
                    Some(Err(lack))
                        if round.shared.stops()
                            && round.now() - *stalled_since.get_or_insert(round.now()) > STALL_MAX =>
                    {
                        return Err(lack.seen("the response has stalled"));
                    }
                    _ if round.shared.is_overdue() => return Ok(false),
                    _ => {}
                }
            }
        }
    }

    /// The state that a `control` event describes. Without a new body, the reader keeps its last one.
    fn state(&self, body: Option<String>, control: &str) -> Result<State, Violation> {
        let control = parse(control)?;
        let text = |member: &str| control[member].as_str().map(str::to_owned);
        Ok(State {
            body: body.or_else(|| self.held.as_ref().map(|(state, _)| state.body.clone())).unwrap_or_default(),
            next: Position::parse(control["streamNextOffset"].as_str())?,
            start: control["streamFoldStart"].as_str().map(|at| Position::parse(Some(at))).transpose()?,
            version: text("streamFoldVersion"),
            error: text("streamFoldError"),
        })
    }

    fn refused(&mut self, error: (u16, &str), gateway: usize, since: Tick) -> Result<bool, Violation> {
        // The reader may have resumed with the id of an earlier incarnation, which is an error as well.
        let was_replaced =
            self.held.take().is_some() && self.round.models().history.candidates(&self.name, 0).len() > 1;
        let since = if was_replaced { 0 } else { since };
        self.round.models().check_refusal(error, gateway, (&self.name, Wanted::Tail), since).map(|()| true)
    }
}
