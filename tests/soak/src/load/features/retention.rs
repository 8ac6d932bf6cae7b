//! A client that appends to a stream, and previews and changes its retention.
//!
//! A change is never repeated. After an unknown outcome it may be applied at any time, so the client takes a new stream.

use std::ops::RangeInclusive;
use std::sync::Arc;

use rand::rngs::StdRng;
use rand::{RngExt as _, SeedableRng as _};

use super::round::{expect, parse, pause};
use crate::client::{Client, Failure, Request};
use crate::load::caller::Caller;
use crate::load::read::EARLIEST;
use crate::load::{PATIENCE, Shared};
use crate::model::{Trimmed, fail};
use crate::record::place;
use crate::violation::{Violation, ViolationKind};

const BUCKET: &str = "/v1/stream";
const STEPS_MAX: usize = 60;
/// The longest pause between two steps, in milliseconds.
const PAUSE_MS: u64 = 300;
const RECORD_BYTES: RangeInclusive<usize> = 10..=40;
const LIMIT_BYTES: RangeInclusive<u64> = 20..=200;
const TEXT: (&str, &str) = ("Content-Type", "text/plain");

struct Keeper {
    caller: Caller,
    client: Client,
    name: String,
    path: String,
    appends: u64,
    model: Trimmed,
}

impl Shared {
    /// Takes one stream after the other until the load stops.
    pub(super) async fn check_retentions(self: Arc<Self>) {
        let mut random = StdRng::seed_from_u64(self.options.seed ^ (0x4e7e << 32));

        for round in (0..).take_while(|_| !self.stops()) {
            let name = format!("retentions-{}/{round}", self.options.seed);
            let (caller, client) = (Caller::new(&self, round), self.client(round));
            let path = format!("{BUCKET}/{name}");

            let mut keeper = Keeper { caller, client, name, path, appends: 0, model: Trimmed::default() };
            let result = keeper.run(&mut random).await;
            if !self.findings.check(&keeper.path, result) {
                return;
            }
        }
    }
}

impl Keeper {
    async fn run(&mut self, random: &mut StdRng) -> Result<(), Violation> {
        let shared = self.caller.shared.clone();
        self.caller.send(&Request { headers: &[TEXT], ..Request::new("PUT", &self.path) }, &[200, 201]).await?;

        for _ in (0..STEPS_MAX).take_while(|_| !shared.stops()) {
            pause(random, PAUSE_MS).await;
            self.client.turn();

            // A gateway of the last release does not know the request.
            if random.random_ratio(2, 3) || shared.gateways.old().contains(&self.client.gateway()) {
                self.append(random.random_range(RECORD_BYTES)).await?;
                continue;
            }

            let max_bytes = random.random_ratio(3, 4).then(|| random.random_range(LIMIT_BYTES));
            if !self.change(max_bytes, random.random()).await? {
                break;
            }
            self.check().await?;
        }

        self.caller.send(&Request::new("DELETE", &self.path), &[204, 404]).await.map(drop)
    }

    async fn append(&mut self, bytes: usize) -> Result<(), Violation> {
        let seq = self.appends.to_string();
        let headers = [TEXT, ("Producer-Id", "p"), ("Producer-Epoch", "0"), ("Producer-Seq", &seq)];
        let request = Request { headers: &headers, body: &vec![b'x'; bytes], ..Request::new("POST", &self.path) };
        self.caller.send(&request, &[200, 204]).await?;

        self.appends += 1;
        self.model.append(bytes as u64);
        Ok(())
    }

    /// Returns whether the outcome is known.
    async fn change(&mut self, max_bytes: Option<u64>, is_confirmed: bool) -> Result<bool, Violation> {
        let limit = max_bytes.map_or("none".to_owned(), |bytes| bytes.to_string());
        let path = format!("{BUCKET}/__ds/retention?stream={}&max-bytes={limit}&confirm={is_confirmed}", self.name);
        let changed = self.model.changed(max_bytes);
        self.preview(&path, changed.earliest() - self.model.earliest()).await?;

        let response = match self.client.request(&Request::new("POST", &path), PATIENCE).await {
            Err(Failure::NotSent) => return Ok(true),
            Ok(response) if matches!(response.status, 429 | 503) => return Ok(true),
            Ok(response) if response.status != 504 => response,
            _ => return Ok(false),
        };

        if self.model.needs_confirmation(max_bytes) && !is_confirmed {
            expect(&response, &[409])?;
        } else {
            expect(&response, &[200])?;
            self.caller.shared.checked.count("retention_changes");
            self.model = changed;
        }
        Ok(true)
    }

    async fn preview(&mut self, path: &str, removed_bytes: u64) -> Result<(), Violation> {
        let response = self.client.request(&Request::new("GET", path), PATIENCE).await;
        let Some(response) = response.ok().filter(|response| response.status < 429) else { return Ok(()) };
        expect(&response, &[200])?;

        // A stream that has the limit already is not listed.
        if parse(&response.text())?["streams"][0]["removed_bytes"].as_u64().unwrap_or_default() != removed_bytes {
            return fail(ViolationKind::Unexpected, format!("{path} removes {removed_bytes}: {}", response.text()));
        }
        Ok(())
    }

    async fn check(&mut self) -> Result<(), Violation> {
        let (head, _) = self.caller.send(&Request::new("HEAD", &self.path), &[200]).await?;
        let earliest = head.header(EARLIEST).and_then(place).map_or(0, |(_, at)| at);
        let max_bytes = head.header("stream-retention-max-bytes").and_then(|bytes| bytes.parse().ok());

        self.model.check(earliest, max_bytes)
    }
}
