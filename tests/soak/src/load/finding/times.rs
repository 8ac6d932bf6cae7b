//! Reads by time and by offset of records that are on their way from memory through the log to the object store.
//!
//! One writer appends short messages to a stream, and between them enough to another stream to fill segments of the log. Questions
//! about the newest messages do not wait for each other, so many are in flight while segments are removed.

use std::sync::Arc;
use std::time::Duration;

use rand::rngs::StdRng;
use rand::{RngExt as _, SeedableRng as _};
use serde_json::json;
use tokio::task::JoinSet;
use tokio::time::sleep;

use super::{entries, entry, header};
use crate::client::Request;
use crate::load::Shared;
use crate::load::caller::Caller;
use crate::load::features::{JSON, Live, Next, Opened, parse};
use crate::model::{Entry, compare, fail};
use crate::violation::{Violation, ViolationKind};

const BUCKET: &str = "/times";
const STREAM: &str = "/times/messages";
const FILLER: &str = "/times/filler";
const BYTES: (&str, &str) = ("Content-Type", "application/octet-stream");
/// More than the hot buffer of a simulated node with this load, and a sixth of a segment.
const FILLER_BYTES: usize = 40 << 10;
/// Questions begin with one of this many newest messages. About half of them are not offloaded.
const RECENT: usize = 24;
const IN_FLIGHT_MAX: usize = 64;
const PAUSE: Duration = Duration::from_millis(20);

/// The messages so far. Only their writer adds any.
#[derive(Default)]
struct Written {
    entries: Vec<Entry>,
    tail: Option<String>,
}

impl Shared {
    /// Runs until the load stops.
    pub(in crate::load) async fn run_times(self: Arc<Self>) {
        let (mut caller, mut written, mut asked) = (Caller::new(&self, 0), Written::default(), JoinSet::new());
        let mut random = StdRng::seed_from_u64(self.options.seed ^ (0x7153 << 32));
        let run = async {
            caller.send(&Request::new("PUT", BUCKET), &[200, 201]).await?;
            for (path, content_type) in [(STREAM, JSON), (FILLER, BYTES)] {
                caller.send(&Request { headers: &[content_type], ..Request::new("PUT", path) }, &[200, 201]).await?;
            }
            while !self.stops() {
                written.append(&mut caller).await?;
                while asked.try_join_next().is_some() {}
                if asked.len() < IN_FLIGHT_MAX {
                    let count = written.entries.len();
                    let first = random.random_range(count.saturating_sub(RECENT)..count);
                    asked.spawn(self.clone().ask_from(written.since(first), random.random_range(0..12)));
                }
                sleep(PAUSE).await;
            }
            Ok(())
        };
        self.findings.check("times", run.await);
        asked.join_all().await;
    }

    /// Reads from the first of these messages. `number` chooses how, and the gateway.
    async fn ask_from(self: Arc<Self>, mut expected: Vec<Entry>, number: usize) {
        let (Entry { offset, time, .. }, mut caller) = (&expected[0], Caller::new(&self, number));
        let (what, path) = match number / 2 {
            0 => ("reads_by_offset", format!("{STREAM}?format=records&offset={offset}")),
            1 => ("selections_by_time", format!("{BUCKET}?live=sse&stream=messages&at={time}")),
            _ => ("reads_by_time", format!("{STREAM}?format=records&at={time}")),
        };
        let ask = async {
            let found = match path.starts_with(STREAM) {
                true => {
                    let response = caller.get(&path, &[200]).await?;
                    let found = entries(&response.text())?;
                    // A replica that lags may answer in place of a slow leader.
                    if response.header("stream-up-to-date").is_none() {
                        expected.truncate(found.len().max(1));
                    }
                    Some(found)
                }
                false => self.catch_up(&path, number).await?,
            };
            let Some(mut found) = found else { return Ok(()) };
            // Later messages were appended meanwhile.
            found.retain(|entry| expected.last().is_some_and(|last| entry.offset <= last.offset));
            self.checked.count(what);
            compare(&expected, &found)
        };
        self.findings.check(&path, ask.await);
    }

    /// The messages that a reader of many streams gets until it is up to date. `None` if the response ends before.
    async fn catch_up(&self, path: &str, gateway: usize) -> Result<Option<Vec<Entry>>, Violation> {
        let mut live = match Live::open(self.client(gateway), path, None).await {
            Opened::Live(live) => live,
            Opened::Refused(status, body) => return fail(ViolationKind::Unexpected, format!("{status} {body}")),
            Opened::Failed => return Ok(None),
        };
        let (mut found, mut may_repeat) = (Vec::new(), false);
        while !self.is_overdue() {
            match live.next().await {
                Next::Event(event) if event.kind == "control" => return Ok(Some(found)),
                Next::Event(event) if event.kind == "data" => {
                    let entry = entry(&parse(&event.data)?)?;
                    if !(may_repeat && found.contains(&entry)) {
                        found.push(entry);
                    }
                }
                Next::Event(event) => may_repeat |= event.kind == "skipped",
                Next::Silent => {}
                Next::Ended => return Ok(None),
            }
        }
        fail(ViolationKind::Stale, "it never gets up to date")
    }
}

impl Written {
    /// Appends a message, reads its offset and its time, and pushes it out of memory.
    async fn append(&mut self, caller: &mut Caller) -> Result<(), Violation> {
        let (seq, message) = (self.entries.len().to_string(), json!({"number": self.entries.len()}));
        let headers = [JSON, ("Producer-Id", "times"), ("Producer-Epoch", "0"), ("Producer-Seq", &seq)];
        let body = message.to_string();
        let request = Request { headers: &headers, body: body.as_bytes(), ..Request::new("POST", STREAM) };
        caller.send(&request, &[200, 204]).await?;
        let path = format!("{STREAM}?format=records&offset={}", self.tail.as_deref().unwrap_or("-1"));
        let response = caller.get(&path, &[200]).await?;
        let new = entries(&response.text())?;
        compare(&[&message], &new.iter().map(|entry| &entry.data).collect::<Vec<_>>()).map_err(|it| it.seen(path))?;
        self.entries.extend(new);
        self.tail = Some(header(&response, "stream-next-offset")?);
        let filler = Request { headers: &[BYTES], body: &[1; FILLER_BYTES], ..Request::new("POST", FILLER) };
        // Nothing reads it, so its outcome may stay unknown.
        caller.send(&filler, &[204, 424]).await.map(drop)
    }

    /// The messages with the commit time of this one, or a later one.
    fn since(&self, index: usize) -> Vec<Entry> {
        self.entries.iter().filter(|entry| entry.time >= self.entries[index].time).cloned().collect()
    }
}
