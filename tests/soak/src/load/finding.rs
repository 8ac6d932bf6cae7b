//! The load of the last messages, `until`, filters, searches, lists and attributes, which `crate::model::Run` checks.
//!
//! Each seeker is the only writer of the streams with its prefix, so it knows every answer. It changes a stream, scans it, and asks
//! questions. After some steps it deletes its streams and takes another prefix, so memory is bounded here and in the server.

mod change;
mod chats;
mod lists;
mod reads;
mod times;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, PoisonError};
use std::time::Duration;

use rand::rngs::StdRng;
use rand::seq::{IndexedRandom as _, IteratorRandom as _};
use rand::{RngExt as _, SeedableRng as _};
use serde_json::Value;
use time::OffsetDateTime;
use time::format_description::well_known::Rfc3339;
use tokio::time::sleep;
use ursula_tests::Response;

use crate::client::Request;
use crate::load::Shared;
use crate::load::caller::Caller;
use crate::load::features::parse;
use crate::model::{Entry, Filter, Runs, fail};
use crate::violation::{Violation, ViolationKind};

const BUCKET: &str = "/finding";
/// The changes of the streams with one prefix.
const STEPS: usize = 80;
/// The kinds of questions; see [`Seeker::ask`].
const QUESTIONS: usize = 6;
const PAUSE: Duration = Duration::from_millis(10);
/// More than any question needs, so that pages that never end are a violation.
const PAGES_MAX: usize = 5000;

/// Writes streams and finds things in them.
struct Seeker {
    caller: Caller,
    random: StdRng,
    prefix: String,
    runs: Runs,
    /// The number of the streams and messages so far. No name is used twice, so a late copy of a request changes nothing.
    count: u64,
    /// The sequence number of the next append to each stream.
    seqs: BTreeMap<String, u64>,
    /// Streams that a late copy of their creation would bring back after a deletion.
    undeletable: BTreeSet<String>,
}

impl Shared {
    /// Runs until the load stops, and asks each kind of question at the end.
    pub(super) async fn run_finding(self: Arc<Self>, index: usize) {
        let run = async {
            for round in 0.. {
                let mut seeker =
                    Seeker::new(&self, format!("{}-{index}-{round}/", self.options.seed), index + (round << 8));
                seeker.caller.send(&Request::new("PUT", BUCKET), &[200, 201]).await?;
                for _ in 0..STEPS {
                    seeker.change().await?;
                    if self.stops() {
                        seeker.ask_all().await?;
                        self.sought.lock().unwrap_or_else(PoisonError::into_inner).push((seeker.prefix, seeker.runs));
                        return Ok(());
                    }
                    let question = seeker.random.random_range(0..QUESTIONS);
                    seeker.ask(question).await?;
                    sleep(PAUSE).await;
                }
                seeker.delete_all().await?;
            }
            Ok(())
        };
        self.findings.check("finding", run.await);
    }

    /// Checks a restored cluster that has lost nothing. Its offsets are new.
    pub(super) async fn judge_finding(self: &Arc<Self>) -> Result<(), Violation> {
        let sought = std::mem::take(&mut *self.sought.lock().unwrap_or_else(PoisonError::into_inner));
        for (index, (prefix, runs)) in sought.into_iter().enumerate() {
            let mut seeker = Seeker { runs, ..Seeker::new(self, prefix, index) };
            for name in seeker.runs.keys().cloned().collect::<Vec<_>>() {
                seeker.scan(&name).await?;
            }
            seeker.list(false).await?;
            seeker.search(false).await?;
            self.checked.count("restored_lists");
        }
        Ok(())
    }
}

impl Seeker {
    fn new(shared: &Arc<Shared>, prefix: String, number: usize) -> Seeker {
        let random = StdRng::seed_from_u64(shared.options.seed ^ (0xf17d << 32) ^ ((number as u64) << 16));
        let (runs, seqs, undeletable) = Default::default();
        Seeker { caller: Caller::new(shared, number), random, prefix, runs, count: 0, seqs, undeletable }
    }

    async fn ask_all(&mut self) -> Result<(), Violation> {
        for question in 0..QUESTIONS {
            self.ask(question).await?;
        }
        Ok(())
    }

    /// Asks another gateway than the one that got the last change.
    async fn ask(&mut self, question: usize) -> Result<(), Violation> {
        self.caller.turn();
        let name = self.some_name();
        let (what, result) = match question {
            0 => ("pages_backwards", self.read_backwards(&name).await),
            1 => ("ranges", self.read_forwards(&name).await),
            2 => ("live_filters", self.follow(&name).await),
            3 => ("searches", self.search(true).await),
            4 => ("lists", self.list(true).await),
            _ => ("folders", self.list_folders().await),
        };
        self.caller.shared.checked.count(what);
        result
    }

    /// Reads a whole stream without any of the features under test.
    async fn scan(&mut self, name: &str) -> Result<(), Violation> {
        let path = format!("{BUCKET}/{name}?format=records");
        let response = self.caller.get(&path, &[200]).await?;
        let (entries, tail) = (entries(&response.text())?, header(&response, "stream-next-offset")?);
        let run = self.runs.get_mut(name).expect("only known streams are scanned");
        run.scanned(entries, tail).map_err(|violation| violation.seen(path))
    }

    fn some_name(&mut self) -> String {
        self.runs.keys().choose(&mut self.random).expect("the last stream is never deleted").clone()
    }

    /// A filter that is not empty, and never matches [`change::FILLER`].
    fn some_filter(&mut self, allows_conditions: bool) -> Filter {
        use Filter::{CallsOf, City, Errors, NoTokens, SlowTools, Text, TextInAnyCase, Tools, ToolsOrFailures};
        let texts = [Text("Timeout"), Text("ü"), TextInAnyCase("ZÜRICH"), Text("none"), City("Köln")];
        let conditions = [Tools, NoTokens, Errors, SlowTools(500), ToolsOrFailures, CallsOf("search")];
        let filters = if allows_conditions && self.random.random() { &conditions[..] } else { &texts };
        self.pick(filters)
    }

    /// The same for a request without `live`, which can join messages.
    fn some_scan_filter(&mut self, allows_conditions: bool) -> Filter {
        match self.random.random_ratio(1, 3) {
            true => Filter::Streamed(self.pick(&["réfund", "dréf", "und"])),
            false => self.some_filter(allows_conditions),
        }
    }

    fn pick<T: Clone>(&mut self, all: &[T]) -> T {
        all.choose(&mut self.random).expect("there is something to choose from").clone()
    }
}

fn header(response: &Response, name: &str) -> Result<String, Violation> {
    let missing = || fail(ViolationKind::Unexpected, format!("no {name} in {:?}", response.head));
    response.header(name).map_or_else(missing, |value| Ok(value.to_owned()))
}

fn entries(lines: &str) -> Result<Vec<Entry>, Violation> {
    lines.lines().map(|line| entry(&parse(line)?)).collect()
}

fn entry(line: &Value) -> Result<Entry, Violation> {
    let time = line["time"].as_str().and_then(|time| OffsetDateTime::parse(time, &Rfc3339).ok());
    let (Some(offset), Some(next), Some(time)) = (line["offset"].as_str(), line["next"].as_str(), time) else {
        return fail(ViolationKind::Unexpected, format!("not a record: {line}"));
    };
    let time = (time.unix_timestamp_nanos() / 1_000_000) as u64;
    Ok(Entry { offset: offset.to_owned(), next: next.to_owned(), time, data: line["data"].clone() })
}

fn endless<T>(path: &str) -> Result<T, Violation> {
    fail(ViolationKind::Unexpected, format!("{path} has more than {PAGES_MAX} pages"))
}
