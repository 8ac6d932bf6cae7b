//! Owners change their streams at random: they create, fork, append, trim, publish snapshots, close and delete.
//!
//! A request with an unknown outcome may be applied at any later time. So a name is used again only if all its requests were
//! answered, and a stream is not deleted if a late request could create it again.

mod rewinder;

use std::sync::Arc;
use std::time::Duration;

use rand::RngExt as _;
use rand::rngs::StdRng;
use rand::seq::IndexedRandom as _;

use super::round::{Asked, JSON, Round, expect, pause};
use crate::client::{Client, Request};
use crate::load::read::EARLIEST;
use crate::model::{Fold, History, MESSAGE_BYTES, NewStream, Position, Retention, StreamId};
use crate::violation::Violation;

/// The steps of an owner in a round, and the least if the load stops.
const STEPS_MAX: usize = 400;
const STEPS_MIN: usize = 12;
/// The longest pause between two steps, in milliseconds.
const PAUSE_MS: u64 = 120;
/// The places of an owner. The first one has its template, which stays and seldom changes.
const PLACES: usize = 4;
const TEMPLATE: usize = 0;
/// The stream in this place is seldom deleted, so that folds publish its states.
const LASTING: usize = 1;
/// The streams in this place are all forks of the template, so one often has the offsets of the one before.
const JOB: usize = 3;
/// The template of this owner is never trimmed, so every reader and worker gets some messages.
const PLAIN_OWNER: usize = 1;
/// This owner pushes new versions of the fold of its streams.
const PUSHING_OWNER: usize = 2;
/// The owners whose streams only snapshots trim. The second one has the fold that gets new versions.
pub(super) const REWINDERS: [usize; 2] = [3, 4];
/// A gateway that answers the creation of a fork within this time has not stopped waiting for the copy of its state.
const COPIED_WITHIN: Duration = Duration::from_millis(400);

/// The name of a fold, and of the folder of its streams.
pub(super) fn folder(has_versions: bool) -> &'static str {
    if has_versions { "changing" } else { "stable" }
}

/// A name for one stream after the other.
#[derive(Default)]
struct Place {
    /// Counts the names that were given up.
    renamed: usize,
    current: Option<Current>,
}

#[derive(Clone, Copy)]
struct Current {
    id: StreamId,
    /// The sequence number of the next append.
    seq: u64,
    is_closed: bool,
    may_delete: bool,
    may_reuse_name: bool,
}

struct Owner {
    round: Arc<Round>,
    index: usize,
    client: Client,
    random: StdRng,
    places: [Place; PLACES],
}

impl Round {
    pub(super) async fn own(self: Arc<Self>, index: usize) -> Result<(), Violation> {
        let mut owner = Owner::new(&self, index);
        owner.create(TEMPLATE).await?;
        owner.append(TEMPLATE, 3).await?;
        for step in 0..STEPS_MAX {
            if step >= STEPS_MIN && self.shared.stops() {
                break;
            }
            let place =
                *[TEMPLATE, LASTING, LASTING, 2, 2, JOB, JOB, JOB].choose(&mut owner.random).expect("there are places");
            owner.step(place).await.map_err(|violation| violation.seen(owner.name(place)))?;
            if owner.random.random_ratio(1, 8) {
                owner.client.turn();
            }
            pause(&mut owner.random, PAUSE_MS).await;
        }
        Ok(())
    }

    pub(super) async fn push_fold(&self, client: &mut Client, has_versions: bool, fold: Fold) -> Result<(), Violation> {
        let path = self.path(&format!("__ds/folds/{0}?prefix=s/{0}/", folder(has_versions)));
        self.models().folds[usize::from(has_versions)].push(fold);
        let asked = self.ask(client, &Request { body: fold.text.as_bytes(), ..Request::new("PUT", &path) }).await?;
        self.models().has_late_push |= !asked.is_clean;
        expect(&asked.response, &[200, 201]).map_err(|violation| violation.seen(path))
    }
}

impl Owner {
    fn new(round: &Arc<Round>, index: usize) -> Owner {
        let (client, random) = (round.shared.client(index), round.random(10 + index));
        Owner { round: round.clone(), index, client, random, places: Default::default() }
    }

    fn has_versions(&self) -> bool {
        [PUSHING_OWNER, REWINDERS[1]].contains(&self.index)
    }

    fn name(&self, place: usize) -> String {
        format!("s/{}/{}/{place}-{}", folder(self.has_versions()), self.index, self.places[place].renamed)
    }

    fn current(&mut self, place: usize) -> &mut Current {
        self.places[place].current.as_mut().expect("the place has a stream")
    }

    async fn step(&mut self, place: usize) -> Result<(), Violation> {
        let (choice, messages) = (self.random.random_range(0..100), self.random.random_range(1..=3));
        let deletes = match (place, self.places[place].current) {
            (_, None) => return self.replace(place, messages).await,
            (_, Some(Current { is_closed: true, .. })) => 50,
            (TEMPLATE, _) => 0,
            (LASTING, _) => 2,
            _ => 35,
        };
        match choice {
            _ if choice < deletes => {
                self.delete(place).await?;
                if self.random.random_ratio(1, 5) { Ok(()) } else { self.replace(place, messages).await }
            }
            _ if self.current(place).is_closed || place == TEMPLATE && choice < 70 => Ok(()),
            88..92 if self.index == PUSHING_OWNER => {
                let fold = *Fold::ALL.choose(&mut self.random).expect("there are folds");
                self.round.count("fold_versions");
                self.round.push_fold(&mut self.client, true, fold).await
            }
            92..95 if place != TEMPLATE || self.index != PLAIN_OWNER => self.trim(place).await,
            95..98 => self.publish(place).await,
            98.. if place != TEMPLATE => self.close(place).await,
            80..88 if place != TEMPLATE && place != LASTING => self.close(place).await,
            _ => self.append(place, messages).await,
        }
    }

    async fn replace(&mut self, place: usize, messages: usize) -> Result<(), Violation> {
        self.create(place).await?;
        if self.random.random_ratio(1, 5) { Ok(()) } else { self.append(place, messages).await }
    }

    /// Sends a change of the stream in a place until it is answered.
    async fn send(&mut self, place: usize, suffix: &str, request: Request<'_>) -> Result<Asked, Violation> {
        let path = self.round.path(&self.name(place)) + suffix;
        let asked = self.round.ask(&mut self.client, &Request { path: &path, ..request }).await?;
        self.current(place).may_reuse_name &= asked.is_clean;
        Ok(asked)
    }

    /// Sends a change whose response has the tail.
    async fn change(
        &mut self,
        place: usize,
        request: Request<'_>,
        status: u16,
        of_copy: u16,
    ) -> Result<bool, Violation> {
        let Asked { response, is_clean, .. } = self.send(place, "", request).await?;
        expect(&response, &[status, if is_clean { status } else { of_copy }])?;
        let (id, tail) = (self.current(place).id, Position::parse(response.header("stream-next-offset"))?);
        self.round.models().history.done(id, Some(tail)).map(|()| is_clean)
    }

    async fn create(&mut self, place: usize) -> Result<(), Violation> {
        let retention = match self.random.random_range(0..6) {
            _ if place == TEMPLATE && self.index == PLAIN_OWNER => Retention::None,
            _ if REWINDERS.contains(&self.index) => Retention::Snapshot,
            0..3 => Retention::Snapshot,
            3 => Retention::Messages(self.random.random_range(4..10)),
            _ => Retention::None,
        };
        let source = match self.random.random_range(0..6) {
            _ if place == JOB => Some(TEMPLATE),
            0..2 => Some(TEMPLATE),
            2 | 3 => Some(self.random.random_range(0..PLACES)),
            _ => None,
        };
        let source = source.and_then(|source| self.places[source].current.as_mut()).map(|source| {
            // A deleted source keeps its name for as long as it has forks.
            source.may_reuse_name = false;
            source.id
        });
        let (id, headers) = {
            let history = &mut self.round.models().history;
            let mut headers = vec![(JSON.0, JSON.1.to_owned())];
            let fork = source.map(|id| {
                let source = &history.streams[id];
                let first = if self.random.random_ratio(1, 4) { source.earliest_max() } else { source.len() };
                let inherited = self.random.random_range(first..=source.len());
                headers.push(("Stream-Forked-From", self.round.path(&source.name)));
                headers.push(("Stream-Fork-Offset", source.position(inherited).offset()));
                (id, inherited)
            });
            headers.extend(match retention {
                _ if fork.is_some() => None,
                Retention::None => None,
                Retention::Messages(kept) => {
                    Some(("Stream-Retention-Max-Bytes", (kept as u64 * MESSAGE_BYTES).to_string()))
                }
                Retention::Snapshot => Some(("Stream-Retention-Snapshot", "true".to_owned())),
            });
            let new = NewStream { name: self.name(place), retention, fork, has_versions: self.has_versions() };
            (history.create_sent(new), headers)
        };
        let headers: Vec<_> = headers.iter().map(|(name, value)| (*name, value.as_str())).collect();
        self.places[place].current =
            Some(Current { id, seq: 0, is_closed: false, may_delete: true, may_reuse_name: true });
        let sent = self.round.now();
        let is_clean = self.change(place, Request { headers: &headers, ..Request::new("PUT", "") }, 201, 200).await?;
        self.current(place).may_delete = is_clean;
        if self.round.models().history.streams[id].earliest_max() > 0 {
            let is_copied = is_clean && (self.round.is_calm() || self.round.now() - sent < COPIED_WITHIN);
            let earliest = self.round.read_beginning(&mut self.client, id).await?;
            self.round.models().history.forked(id, earliest, is_copied);
        }
        Ok(())
    }

    async fn append(&mut self, place: usize, messages: usize) -> Result<(), Violation> {
        let Current { id, seq, .. } = *self.current(place);
        self.current(place).seq += 1;
        let texts: Vec<_> = (0..messages).map(|_| History::text(self.round.models().history.append_sent(id))).collect();
        let (body, seq) = (format!("[{}]", texts.join(",")), seq.to_string());
        let headers = [JSON, ("Producer-Id", "owner"), ("Producer-Epoch", "0"), ("Producer-Seq", &seq)];
        let request = Request { headers: &headers, body: body.as_bytes(), ..Request::new("POST", "") };
        self.change(place, request, 200, 204).await.map(drop)
    }

    async fn close(&mut self, place: usize) -> Result<(), Violation> {
        let id = self.current(place).id;
        self.current(place).is_closed = true;
        self.round.models().history.close_sent(id);
        let request = Request { headers: &[("Stream-Closed", "true")], ..Request::new("POST", "") };
        self.change(place, request, 204, 204).await.map(drop)
    }

    async fn trim(&mut self, place: usize) -> Result<(), Violation> {
        let (id, is_fold_known) = (self.current(place).id, self.round.is_fold_known());
        let before = {
            let history = &mut self.round.models().history;
            let before = self.random.random_range(0..=history.streams[id].len());
            history.trim_sent(id, before, is_fold_known);
            history.streams[id].position(before)
        };
        let query = format!("?before={}", before.offset());
        let mut response = self.send(place, &query, Request::new("DELETE", "")).await?.response;
        if response.has_code("state_not_saved") {
            self.round.count("refused_trims");
            self.round.models().history.loses_base(id);
            response = self.send(place, &(query + "&lose-state=true"), Request::new("DELETE", "")).await?.response;
        }
        expect(&response, &[204])?;
        let earliest = response.header(EARLIEST).map_or(Ok(0), |at| Position::parse(Some(at)).map(|at| at.index))?;
        let history = &mut self.round.models().history;
        history.begins(id, earliest)?;
        history.done(id, None)
    }

    /// Publishes a snapshot at the tail, as a client library does. It must never be taken for a state of the fold.
    async fn publish(&mut self, place: usize) -> Result<(), Violation> {
        let id = self.current(place).id;
        let tail = {
            let history = &mut self.round.models().history;
            history.loses_base(id);
            history.streams[id].position(history.streams[id].len())
        };
        let headers = [("Content-Type", r#"application/json; fold="client""#)];
        let request = Request { headers: &headers, body: br#"{"k0":"of a client"}"#, ..Request::new("PUT", "") };
        let Asked { response, is_clean, .. } =
            self.send(place, &format!("/snapshot/{}", tail.offset()), request).await?;
        // The fold may have published its state at the same offset, or keep the effect of trimmed events in a snapshot.
        let is_refused = response.has_code("snapshot_differs") || response.has_code("state_not_saved");
        if is_refused || !is_clean && response.status == 409 {
            return Ok(());
        }
        expect(&response, &[200, 201])
    }

    /// Deletes the stream, or leaves it behind.
    async fn delete(&mut self, place: usize) -> Result<(), Violation> {
        let Current { id, may_delete, .. } = *self.current(place);
        if may_delete {
            self.round.check_excuses(&mut self.client, id).await?;
            self.round.models().history.delete_sent(id);
            let Asked { response, is_clean, .. } = self.send(place, "", Request::new("DELETE", "")).await?;
            expect(&response, if is_clean { &[204] } else { &[204, 404, 410] })?;
            self.round.models().history.done(id, None)?;
        }
        self.places[place].renamed += usize::from(!self.current(place).may_reuse_name);
        self.places[place].current = None;
        Ok(())
    }
}
