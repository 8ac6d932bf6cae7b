//! Requests with several lines for each of two streams. A producer writes one, and repeats lines until they are stored. The
//! other has no producer, and never gets a line twice.

use std::sync::Arc;
use std::time::Duration;

use rand::rngs::StdRng;
use rand::{RngExt as _, SeedableRng as _};
use serde_json::{Value, json};
use tokio::time::sleep;

use super::caller::Caller;
use super::{Shared, lines};
use crate::answer::Answer;
use crate::client::{Client, Request};
use crate::model::fail;
use crate::model::sequence::{Fate, Sequences};
use crate::violation::{Violation, ViolationKind};

const BUCKET: &str = "/v1/stream";
const TEXT: &str = "text/plain";
/// The requests after which the streams are checked and replaced.
const REQUESTS: usize = 30;
const LINES_MAX: u32 = 12;
const PAUSE: Duration = Duration::from_millis(100);
/// The shorter time limit often ends before a commit.
const WAITS_MS: [Option<u64>; 3] = [None, Some(100), Some(3)];

/// One of the streams.
struct Writer {
    name: String,
    is_producer: bool,
    next: u32,
    model: Sequences,
}

impl Shared {
    /// Runs until the load stops.
    pub(super) async fn run_sequences(self: Arc<Self>) {
        let mut random = StdRng::seed_from_u64(self.options.seed ^ (0x5e90 << 32));

        for round in 0.. {
            self.findings.check("sequences", self.write_sequences(round, &mut random).await);
            if self.stops() {
                return;
            }
        }
    }

    async fn write_sequences(self: &Arc<Self>, round: usize, random: &mut StdRng) -> Result<(), Violation> {
        let (mut caller, mut client) = (Caller::new(self, round), self.client(round));
        let mut writers = [false, true].map(|is_producer| {
            let name = format!("sequences-{}/{round}-{is_producer}", self.options.seed);
            Writer { name, is_producer, next: 0, model: Sequences::default() }
        });

        for writer in &writers {
            let path = writer.path();
            caller
                .send(&Request { headers: &[("Content-Type", TEXT)], ..Request::new("PUT", &path) }, &[200, 201])
                .await?;
        }

        for _ in (0..REQUESTS).take_while(|_| !self.stops()) {
            self.send_sequences(&mut client, &mut writers, random).await?;
            client.turn();
            sleep(PAUSE).await;
        }

        for writer in &writers {
            writer.check(&mut caller).await.map_err(|violation| violation.seen(&writer.name))?;
            caller.send(&Request::new("DELETE", &writer.path()), &[204, 404]).await?;
        }
        Ok(())
    }

    /// Sends the lines of both writers in turn.
    async fn send_sequences(
        &self,
        client: &mut Client,
        writers: &mut [Writer; 2],
        random: &mut StdRng,
    ) -> Result<(), Violation> {
        // A gateway of the last release knows neither several lines for a stream, nor text.
        if self.gateways.old().contains(&client.gateway()) {
            return Ok(());
        }

        let count = random.random_range(1..=LINES_MAX);
        let lines: Vec<Value> =
            (0..count).flat_map(|line| writers.each_ref().map(|writer| writer.line(line))).collect();
        let wait_ms = WAITS_MS[random.random_range(0..WAITS_MS.len())];
        let answers = lines::send(client, BUCKET, &lines, wait_ms).await;
        let fates = answers.iter().map(fate_of).collect::<Result<Vec<_>, _>>()?;

        for (first, writer) in writers.iter_mut().enumerate() {
            writer.note(fates[first..].iter().step_by(2).copied().collect());
        }
        self.checked.count("sequences");
        Ok(())
    }
}

impl Writer {
    fn path(&self) -> String {
        format!("{BUCKET}/{}", self.name)
    }

    fn line(&self, ahead: u32) -> Value {
        let number = self.next + ahead;
        let mut line = json!({ "stream": self.name, "content_type": TEXT, "data": format!("{number}\n") });

        if self.is_producer {
            line["producer"] = json!({ "id": "p", "epoch": 0, "seq": number });
        }
        line
    }

    fn note(&mut self, fates: Vec<Fate>) {
        let is_done = |fate: &&Fate| !self.is_producer || **fate == Fate::Stored;
        let done = fates.iter().take_while(is_done).count();

        self.model.add(&(self.next..).zip(fates).collect::<Vec<_>>());
        self.next += done as u32;
    }

    async fn check(&self, caller: &mut Caller) -> Result<(), Violation> {
        // A replica that lags may answer in place of a slow leader.
        let response = loop {
            let response = caller.get(&self.path(), &[200]).await?;
            if response.header("stream-up-to-date").is_some() {
                break response;
            }
            sleep(PAUSE).await;
        };

        match response.text().lines().map(str::parse).collect::<Result<Vec<u32>, _>>() {
            Ok(content) => self.model.check(&content),
            Err(_) => fail(ViolationKind::Damaged, response.text()),
        }
    }
}

fn fate_of(answer: &Option<Answer>) -> Result<Fate, Violation> {
    match answer {
        Some(Answer::Done(_)) => Ok(Fate::Stored),
        None | Some(Answer::Unknown) => Ok(Fate::Unknown),
        Some(Answer::Refused(_)) => Ok(Fate::Refused),
        Some(Answer::Other(text)) if text.contains("earlier_line_failed") => Ok(Fate::Refused),
        Some(other) => Err(other.unexpected(ViolationKind::Unexpected)),
    }
}
