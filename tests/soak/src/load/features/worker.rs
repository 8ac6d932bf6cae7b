//! Workers of a subscription, and what they share with the receiver of webhooks. They are slow, late and forgetful at random.
//!
//! A worker claims only after a wake-up, so a lost wake-up leaves messages unhandled.

use std::sync::Arc;
use std::time::Duration;

use rand::RngExt as _;
use rand::rngs::StdRng;
use serde_json::{Value, json};
use tokio::time::sleep;

use super::round::{Asked, JSON, RETRY_PAUSE, Round, expect, parse, pause, record};
use crate::client::{Client, Request};
use crate::load::PATIENCE;
use crate::load::read::EARLIEST;
use crate::model::{Leases, Link, List, Position, StreamId, Subscription, Tick, fail};
use crate::violation::{Violation, ViolationKind};

/// The shortest lease that a subscription can have.
pub(super) const LEASE: Duration = Duration::from_secs(1);
/// The name of the wake stream.
pub(super) const WAKES: &str = "wakes";

/// The two subscriptions of a round.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Kind {
    Workers,
    Webhook,
}

impl Kind {
    /// The path of the subscription in its bucket.
    pub(super) fn path(self) -> String {
        format!("__ds/subscriptions/{}", if self == Kind::Workers { "workers" } else { "webhook" })
    }
}

/// A wake, from a claim or a webhook.
#[derive(Debug, Clone)]
pub(super) struct Wake {
    kind: Kind,
    id: String,
    pub(super) generation: u64,
    token: String,
    pub(super) links: Vec<Link>,
    /// The server read the links after this tick.
    since: Tick,
}

/// What a worker has read of a stream.
pub(super) struct Progress {
    name: String,
    pub(super) next: Position,
    pub(super) messages: Vec<(StreamId, usize)>,
}

impl Wake {
    pub(super) fn parse(kind: Kind, body: &Value, since: Tick) -> Result<Wake, Violation> {
        let token = &body[if kind == Kind::Workers { "token" } else { "callback_token" }];
        let (Some(id), Some(generation), Some(token), Some(links)) =
            (body["wake_id"].as_str(), body["generation"].as_u64(), token.as_str(), body["streams"].as_array())
        else {
            return fail(ViolationKind::Unexpected, format!("not a wake: {body}"));
        };
        let link = |link: &Value| {
            Ok(Link {
                name: link["path"].as_str().unwrap_or_default().to_owned(),
                acked: Position::parse(link["acked_offset"].as_str())?,
                tail: Position::parse(link["tail_offset"].as_str())?,
                has_pending: link["has_pending"] == true,
            })
        };
        let links = links.iter().map(link).collect::<Result<_, Violation>>()?;
        Ok(Wake { kind, id: id.to_owned(), generation, token: token.to_owned(), links, since })
    }
}

impl Round {
    /// Works until the task is aborted.
    pub(super) async fn work(self: Arc<Self>, index: usize) -> Result<(), Violation> {
        let (mut client, mut random) = (self.shared.client(index), self.random(40 + index));
        let (mut offset, mut earlier) = ("-1".to_owned(), None);
        loop {
            if !self.await_wake(&mut client, &mut offset).await? {
                client.turn();
                sleep(RETRY_PAUSE).await;
                continue;
            }
            for wake in self.claim(&mut client, &mut random, index).await? {
                if let Some(earlier) = earlier.replace(wake.clone()).filter(|_| random.random_ratio(1, 6)) {
                    // A request under an earlier lease must be fenced.
                    self.report(&mut client, &earlier, &[], false).await?;
                }
                self.handle(&mut client, &mut random, &wake).await?;
            }
        }
    }

    /// Returns whether a claim is due. All workers of a run wait in the same way, so that one way cannot hide a wake-up
    /// that the other has lost. `offset` is the position in the wake stream.
    async fn await_wake(&self, client: &mut Client, offset: &mut String) -> Result<bool, Violation> {
        let waits_in_line = self.shared.options.seed % 7 < 3;
        let (method, path) = match waits_in_line {
            true => ("POST", self.path(&Kind::Workers.path()) + "/wait"),
            false => ("GET", self.path(&format!("{WAKES}?live=long-poll&offset={offset}"))),
        };
        let Ok(response) = client.request(&Request::new(method, &path), PATIENCE).await else { return Ok(false) };
        if response.status != 200 {
            return expect(&response, &[204, 429, 503, 504]).map(|()| false);
        }
        if waits_in_line {
            return Ok(parse(&response.text())?["has_work"] == true);
        }
        response.header("stream-next-offset").unwrap_or_default().clone_into(offset);
        Ok(true)
    }

    async fn claim(&self, client: &mut Client, random: &mut StdRng, index: usize) -> Result<Vec<Wake>, Violation> {
        let (mut body, list) =
            (json!({"worker": format!("w{index}")}), if random.random() { List::Short } else { List::Whole });
        if list == List::Short {
            body["pending_only"] = true.into();
        }
        if self.has_stream_leases() {
            body["max_streams"] = random.random_range(1..=3).into();
        }
        let (path, body) = (self.path(&Kind::Workers.path()) + "/claim", body.to_string());
        let request = Request { headers: &[JSON], body: body.as_bytes(), ..Request::new("POST", &path) };
        let Asked { response, since, sent, .. } = self.ask(client, &request).await?;
        let models = &mut *self.models();
        let (work, leases) = (&models.work[Kind::Workers as usize], &mut models.leases[Kind::Workers as usize]);
        // Other workers may hold the streams with work.
        if response.has_code("ALREADY_CLAIMED") || response.has_code("NO_PENDING_WORK") && self.has_stream_leases() {
            return Ok(Vec::new());
        }
        if response.has_code("NO_PENDING_WORK") {
            return work.check_claim(&mut models.history, &[], List::Whole, since).map(|()| Vec::new());
        }
        expect(&response, &[200])?;
        let first = parse(&response.text())?;
        let list = match list {
            _ if self.has_stream_leases() => List::Short,
            List::Whole if self.shared.options.features.is_some_and(|options| options.small_windows) => List::Window,
            list => list,
        };
        let check = |claim: &Value| {
            let wake = Wake::parse(Kind::Workers, claim, since)?;
            self.note_stream(leases, &wake)?;
            leases.claimed(wake.generation, sent, self.now())?;
            work.check_claim(&mut models.history, &wake.links, list, since)?;
            self.count("claims");
            Ok(wake)
        };
        [&first].into_iter().chain(first["further"].as_array().into_iter().flatten()).map(check).collect()
    }

    /// Tells the model which stream a lease is for, if each has its own.
    pub(super) fn note_stream(&self, leases: &mut Leases, wake: &Wake) -> Result<(), Violation> {
        match &wake.links[..] {
            _ if !self.has_stream_leases() => return Ok(()),
            [link] => leases.limit_to(wake.generation, &link.name),
            // The stream of a repeated webhook was deleted.
            [] => leases.limit_to(wake.generation, &wake.id),
            _ => return fail(ViolationKind::Unexpected, format!("the lease of one stream has several: {wake:?}")),
        }
        self.count("stream_leases");
        Ok(())
    }

    /// Reads the streams of a wake and reports the progress, or fails to.
    pub(super) async fn handle(&self, client: &mut Client, random: &mut StdRng, wake: &Wake) -> Result<(), Violation> {
        // The end of a round does not wait for leases to expire.
        let choice = if self.is_written() { 99 } else { random.random_range(0..100) };
        match choice {
            0..3 => return Ok(()),
            3..8 => return self.release(client, wake).await,
            8..20 => pause(random, 500).await,
            _ => {}
        }
        let mut progress = Vec::new();
        for link in wake.links.iter().filter(|link| link.has_pending) {
            let limit = if random.random_ratio(1, 6) && choice < 99 { 1 } else { 1000 };
            progress.extend(self.read_link(client, link, limit).await?);
            if random.random_ratio(1, 3) && !self.report(client, wake, &std::mem::take(&mut progress), false).await? {
                return Ok(());
            }
        }
        match choice {
            20..24 => sleep(LEASE + RETRY_PAUSE).await,
            24..70 => pause(random, 600).await,
            _ => {}
        }
        self.report(client, wake, &progress, true).await.map(drop)
    }

    /// Reads up to `limit` messages of a link. `None` if there are none.
    pub(super) async fn read_link(
        &self,
        client: &mut Client,
        link: &Link,
        limit: usize,
    ) -> Result<Option<Progress>, Violation> {
        let mut from = link.acked;
        loop {
            let path = self.path(&format!("{}?format=records&limit={limit}&offset={}", link.name, from.offset()));
            let response = self.ask(client, &Request::new("GET", &path)).await?.response;
            expect(&response, &[200, 404, 410]).map_err(|violation| violation.seen(&path))?;
            if response.status != 200 {
                match Position::parse(response.header(EARLIEST)) {
                    Ok(earliest) if earliest.number == from.number && earliest.index > from.index => from = earliest,
                    // The stream was deleted.
                    _ => return Ok(None),
                }
                continue;
            }
            let mut progress = Progress { name: link.name.clone(), next: from, messages: Vec::new() };
            for line in response.text().lines() {
                let record = record(parse(line)?)?;
                progress.messages.push((self.models().history.identify(&record)?, record.offset.index));
                progress.next = record.next;
            }
            return Ok(Some(progress).filter(|progress| !progress.messages.is_empty()));
        }
    }

    /// Acknowledges progress, and renews or ends the lease. Returns whether the server has accepted that.
    async fn report(
        &self,
        client: &mut Client,
        wake: &Wake,
        progress: &[Progress],
        done: bool,
    ) -> Result<bool, Violation> {
        let kind = wake.kind as usize;
        let acks: Vec<_> =
            progress.iter().map(|read| json!({"stream": read.name, "offset": read.next.offset()})).collect();
        self.models().work[kind].handled(progress.iter().flat_map(|read| read.messages.iter().copied()));
        let route = if wake.kind == Kind::Workers { "ack" } else { "callback" };
        let Asked { response, since, sent, .. } =
            self.send(client, wake, route, json!({"acks": acks, "done": done}), done).await?;
        if response.has_code("FENCED") {
            self.count("fenced_acks");
            return self.models().leases[kind].fenced(wake.generation, self.now()).map(|()| false);
        }
        // A repeated webhook has two handlers, so one of them may be behind the other.
        let was_replaced = |read: &Progress| self.models().history.only(&read.name, wake.since).is_none();
        if response.has_code("INVALID_OFFSET") && (wake.kind == Kind::Webhook || progress.iter().any(was_replaced)) {
            self.count("refused_acks");
            return self.release(client, wake).await.map(|()| false);
        }
        expect(&response, &[200]).map_err(|violation| violation.seen(format!("{route} {acks:?} of {wake:?}")))?;
        for read in progress.iter().filter(|_| wake.kind == Kind::Workers) {
            let (stream, _) = read.messages[read.messages.len() - 1];
            Subscription::check_accepted(&self.models().history, &read.name, stream, since)?;
        }
        self.count("acks");
        self.models().leases[kind].accepted(wake.generation, sent).map(|()| true)
    }

    /// Ends the lease without progress.
    async fn release(&self, client: &mut Client, wake: &Wake) -> Result<(), Violation> {
        let (route, body) =
            if wake.kind == Kind::Workers { ("release", json!({})) } else { ("callback", json!({"done": true})) };
        let Asked { response, sent, .. } = self.send(client, wake, route, body, true).await?;
        if response.has_code("FENCED") {
            return Ok(());
        }
        expect(&response, &[200, 204])?;
        self.models().leases[wake.kind as usize].accepted(wake.generation, sent)
    }

    /// Sends a request of the holder of a lease.
    async fn send(
        &self,
        client: &mut Client,
        wake: &Wake,
        route: &str,
        mut body: Value,
        ends: bool,
    ) -> Result<Asked, Violation> {
        if ends {
            self.models().leases[wake.kind as usize].ending(wake.generation);
        }
        (body["wake_id"], body["generation"]) = (wake.id.as_str().into(), wake.generation.into());
        let (path, body) = (format!("{}/{route}", self.path(&wake.kind.path())), body.to_string());
        let authorization = format!("Bearer {}", wake.token);
        let headers = [JSON, ("Authorization", &authorization)];
        self.ask(client, &Request { headers: &headers, body: body.as_bytes(), ..Request::new("POST", &path) }).await
    }
}
