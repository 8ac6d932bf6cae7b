//! Clients that compete for the small quotas of a bucket: they create, fork, append, trim and delete, and ask for its usage.
//!
//! A request is never repeated. After an unknown outcome its stream is left alone, and the uncertainty stays in the model. So
//! the clients move to a new bucket from time to time.

use std::sync::{Arc, Mutex, PoisonError};

use rand::rngs::StdRng;
use rand::{RngExt as _, SeedableRng as _};
use tokio::task::JoinSet;
use tokio::time::sleep;

use super::round::{RETRY_PAUSE, expect, parse, pause};
use crate::answer::{Answer, Done};
use crate::client::{Client, Request};
use crate::load::{PATIENCE, Shared};
use crate::model::{Change, Decision, Quota, Reading, Usage};
use crate::record::offset;
use crate::violation::{Violation, ViolationKind};

const CLIENTS: usize = 2;
/// The decisions that a client gets in a bucket, and the least if the load stops.
const STEPS_MAX: usize = 200;
const STEPS_MIN: usize = 8;
/// The longest pause between two requests, in milliseconds.
const PAUSE_MS: u64 = 300;
const TEXT: (&str, &str) = ("Content-Type", "text/plain");

/// A stream of a client.
struct Stream {
    path: String,
    number: u64,
    /// Where its retained records begin, and its tail.
    boundaries: Vec<u64>,
    /// What a fork reads counts in its source, also after a trim or a delete. So a source stays as it is.
    is_source: bool,
}

impl Stream {
    fn tail(&self) -> u64 {
        self.boundaries.last().copied().unwrap_or_default()
    }
}

struct Competitor {
    shared: Arc<Shared>,
    quota: Arc<Mutex<Quota>>,
    bucket: String,
    index: usize,
    client: Client,
    random: StdRng,
    streams: Vec<Stream>,
    requests: usize,
    decisions: usize,
}

impl Shared {
    /// Fills one bucket after the other until the load stops.
    pub(super) async fn check_quotas(self: Arc<Self>) {
        let (mut random, mut client) = (StdRng::seed_from_u64(self.options.seed ^ (0x9007 << 32)), self.client(0));
        for number in 0.. {
            let bucket = format!("/quotas-{}-{number}", self.options.seed);
            let limit = Usage { streams: random.random_range(3..=7), bytes: random.random_range(80..=200) };
            let (streams, bytes) = (limit.streams.to_string(), limit.bytes.to_string());
            let headers = [("Bucket-Max-Streams", streams.as_str()), ("Bucket-Max-Bytes", &bytes)];
            let request = Request { headers: &headers, ..Request::new("PUT", &bucket) };
            while !self.is_overdue() && !matches!(Answer::of(client.request(&request, PATIENCE).await), Answer::Done(_))
            {
                client.turn();
                sleep(RETRY_PAUSE).await;
            }
            let (quota, mut competitors) = (Arc::new(Mutex::new(Quota::new(limit))), JoinSet::new());
            for index in 0..CLIENTS {
                let (shared, quota, bucket) = (self.clone(), quota.clone(), bucket.clone());
                let (client, random) = (self.client(index), StdRng::from_rng(&mut random));
                let streams = Vec::new();
                competitors.spawn(
                    Competitor { shared, quota, bucket, index, client, random, streams, requests: 0, decisions: 0 }
                        .run(),
                );
            }
            let left = competitors.join_all().await.concat();
            if self.stops() {
                return;
            }
            for path in left.iter().chain([&bucket]) {
                // What stays is small, and disturbs nothing.
                let _ = client.request(&Request::new("DELETE", path), PATIENCE).await;
            }
        }
    }
}

impl Competitor {
    /// Returns the paths of its remaining streams.
    async fn run(mut self) -> Vec<String> {
        while self.decisions < if self.shared.stops() { STEPS_MIN } else { STEPS_MAX } && !self.shared.is_overdue() {
            let result = self.step().await;
            if !self.shared.findings.check(&self.bucket, result) {
                break;
            }
            pause(&mut self.random, PAUSE_MS).await;
        }
        self.streams.into_iter().map(|stream| stream.path).collect()
    }

    async fn step(&mut self) -> Result<(), Violation> {
        if self.random.random_ratio(1, 5) {
            self.check_usage().await?;
        }

        let (choice, body) = (self.random.random_range(0..10), vec![b'x'; self.random.random_range(1..=30)]);
        let changeable: Vec<usize> = (0..self.streams.len()).filter(|index| !self.streams[*index].is_source).collect();
        if changeable.is_empty() || choice < 3 {
            return self.create(&body, choice == 0).await;
        }
        let mut stream = self.streams.swap_remove(changeable[self.random.random_range(0..changeable.len())]);
        let (first, mut path) = (stream.boundaries[0], stream.path.clone());
        let cut = self.random.random_range(0..stream.boundaries.len());
        let (method, change) = match choice {
            3 => {
                path += &format!("?before={}", offset(stream.number, stream.boundaries[cut]));
                ("DELETE", Change::Free(Usage { streams: 0, bytes: (stream.boundaries[cut] - first) as i64 }))
            }
            4 | 5 => ("DELETE", Change::Free(Usage { streams: 1, bytes: (stream.tail() - first) as i64 })),
            _ => ("POST", Change::Take(Usage { streams: 0, bytes: body.len() as i64 })),
        };
        let body = if method == "POST" { &body[..] } else { &[] };
        match (self.send(&Request { headers: &[TEXT], body, ..Request::new(method, &path) }, change).await?.0, change) {
            (Decision::Unknown, _) | (Decision::Applied, Change::Free(Usage { streams: 1, .. })) => return Ok(()),
            (Decision::Applied, Change::Free(_)) => _ = stream.boundaries.drain(..cut),
            (Decision::Applied, Change::Take(_)) => stream.boundaries.push(stream.tail() + body.len() as u64),
            (Decision::Exceeded | Decision::NotApplied, _) => {}
        }
        self.streams.push(stream);
        Ok(())
    }

    async fn check_usage(&mut self) -> Result<(), Violation> {
        // A gateway of the last release ignores the parameter.
        if self.shared.gateways.old().contains(&self.client.gateway()) {
            return Ok(());
        }

        self.quota.lock().unwrap_or_else(PoisonError::into_inner).asked(self.index);
        let response =
            self.client.request(&Request::new("GET", &format!("{}?usage=true", self.bucket)), PATIENCE).await;
        let Some(response) = response.ok().filter(|response| response.status < 429) else { return Ok(()) };
        expect(&response, &[200])?;

        let told = &parse(&response.text())?["usage"];
        let number = |name: &str| told[name].as_i64().unwrap_or(-1);
        let usage = Usage { streams: number("streams"), bytes: number("bytes") };
        let reading = Reading { usage, requests: number("requests") as u64 };

        self.shared.checked.count("usages");
        if reading.requests > 0 {
            self.shared.checked.count("totals_of_traffic");
        }
        self.quota.lock().unwrap_or_else(PoisonError::into_inner).told(self.index, reading)
    }

    /// Creates a stream with a first record. A client has at most one source of forks.
    async fn create(&mut self, body: &[u8], is_fork: bool) -> Result<(), Violation> {
        let path = format!("{}/{}-{}", self.bucket, self.index, self.requests);
        let source = self.streams.iter_mut().max_by_key(|stream| stream.is_source).filter(|_| is_fork).map(|source| {
            source.is_source = true;
            (source.path.clone(), source.tail())
        });
        let mut headers = vec![TEXT];
        headers.extend(source.iter().map(|(source, _)| ("Stream-Forked-From", source.as_str())));
        let change = Change::Take(Usage { streams: 1, bytes: body.len() as i64 });
        let request = Request { headers: &headers, body, ..Request::new("PUT", &path) };
        if let (Decision::Applied, number) = self.send(&request, change).await? {
            let first = source.map_or(0, |(_, tail)| tail);
            self.streams.push(Stream {
                path,
                number,
                boundaries: vec![first, first + body.len() as u64],
                is_source: false,
            });
        }
        Ok(())
    }

    /// Sends a request once, and checks the decision. Also returns the incarnation number in the response.
    async fn send(&mut self, request: &Request<'_>, change: Change) -> Result<(Decision, u64), Violation> {
        self.requests += 1;
        self.quota.lock().unwrap_or_else(PoisonError::into_inner).sent(self.index, change);
        let place = format!("{} {}", request.method, request.path);
        let (decision, number) = match Answer::of(self.client.request(request, PATIENCE).await) {
            Answer::Done(Done { number, .. }) | Answer::Begins { status: 204, number, .. } => {
                (Decision::Applied, number)
            }
            Answer::Refused(reason) if reason.contains("quota_exceeded") => (Decision::Exceeded, 0),
            Answer::Refused(_) => (Decision::NotApplied, 0),
            Answer::Unknown => (Decision::Unknown, 0),
            answer => return Err(answer.unexpected(ViolationKind::Unexpected).seen(place)),
        };
        match decision {
            Decision::Applied | Decision::Exceeded => {
                self.decisions += 1;
                self.shared.checked.count("quota_decisions");
            }
            Decision::NotApplied | Decision::Unknown => self.client.turn(),
        }
        if decision == Decision::Exceeded {
            self.shared.checked.count("quota_refusals");
        }
        let checked = self.quota.lock().unwrap_or_else(PoisonError::into_inner).decided(self.index, decision);
        checked.map(|()| (decision, number)).map_err(|violation| violation.seen(place))
    }
}
