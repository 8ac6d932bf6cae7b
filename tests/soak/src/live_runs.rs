//! Runs that write tokens on a schedule, with live readers at every gateway. Measures how long tokens freeze.
//!
//! These clients hide no fault of the server. A writer stays at its gateway while that has an address, as behind a load
//! balancer. A reader has no timer, like an `EventSource`: it reconnects only when its response ends.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, sleep_until};
use ursula_tests::EventParser;

use crate::client::{Client, Gateways, Request};

const BUCKET: &str = "/live-runs";
/// Enough for a run in each of a few groups.
const RUNS: usize = 6;
/// Interval between the tokens of a run.
const PERIOD: Duration = Duration::from_millis(100);
/// A request without a response is repeated after this time.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(2);
const NO_TIMEOUT: Duration = Duration::from_secs(3600);
const RETRY_PAUSE: Duration = Duration::from_millis(50);
const JSON: (&str, &str) = ("Content-Type", "application/json");
/// Precedes the number of a token.
const TOKEN: &str = "token-";

/// What the readers of the runs have seen. Clones share it.
#[derive(Clone, Default)]
pub struct LiveRuns(Arc<Mutex<Seen>>);

#[derive(Default)]
struct Seen {
    readers: Vec<Reader>,
    longest: Freeze,
    violation: Option<String>,
}

#[derive(Debug, Clone, Copy)]
struct Reader {
    run: usize,
    gateway: usize,
    /// Whether it uses the event stream of the bucket, which may repeat events after a reconnect.
    reads_many: bool,
    next_token: u32,
}

/// How long a reader has waited for a token since that was due.
#[derive(Debug, Clone, Default)]
pub struct Freeze {
    /// The wait, so far.
    pub time: Duration,
    /// Describes the reader.
    pub reader: String,
}

impl LiveRuns {
    /// Runs until it is dropped. The last gateway gets no writer, because ops tell a gateway about new leaders.
    pub async fn run(self, gateways: Arc<Gateways>) {
        succeed(&gateways, 0, &Request::new("PUT", BUCKET)).await;
        for run in 0..RUNS {
            succeed(&gateways, 0, &Request { headers: &[JSON], ..Request::new("PUT", &path(run)) }).await;
        }
        let began = Instant::now();
        let mut tasks = JoinSet::new();
        for run in 0..RUNS {
            tasks.spawn(write(gateways.clone(), run, began));
            for gateway in 0..gateways.count() {
                let reader = Reader { run, gateway, reads_many: run == gateway, next_token: 0 };
                tasks.spawn(self.clone().read(gateways.clone(), reader));
            }
        }
        loop {
            sleep(PERIOD / 5).await;
            self.lock().measure(began.elapsed());
        }
    }

    /// Whether every reader has had a token.
    pub fn have_begun(&self) -> bool {
        let seen = self.lock();
        !seen.readers.is_empty() && seen.readers.iter().all(|reader| reader.next_token > 0)
    }

    /// The longest freeze since the last call, including one that still lasts.
    ///
    /// # Errors
    /// If a token was lost or repeated.
    pub fn take_longest_freeze(&self) -> Result<Freeze, String> {
        let mut seen = self.lock();
        match seen.violation.take() {
            Some(violation) => Err(violation),
            None => Ok(std::mem::take(&mut seen.longest)),
        }
    }

    async fn read(self, gateways: Arc<Gateways>, reader: Reader) {
        let index = self.lock().add(reader);
        let path = match reader.reads_many {
            true => format!("{BUCKET}?live=sse&after=start&stream={}", reader.run),
            false => format!("{}?live=sse&offset=-1", path(reader.run)),
        };
        let mut last_id = String::new();
        loop {
            let mut client = client_at(&gateways, reader.gateway);
            let headers = [("Accept", "text/event-stream"), ("Last-Event-ID", last_id.as_str())];
            let head = client.open(&Request { headers: &headers, ..Request::new("GET", &path) }, NO_TIMEOUT).await;
            if head.is_ok_and(|head| head.status == 200) {
                self.read_events(index, &mut client, &mut last_id).await;
            }
            sleep(RETRY_PAUSE).await;
        }
    }

    async fn read_events(&self, reader: usize, client: &mut Client, last_id: &mut String) {
        let mut parser = EventParser::default();
        while let Ok(Some(part)) = client.part(NO_TIMEOUT).await {
            parser.push(&part);
            while let Some(event) = parser.next_event() {
                for token in tokens(&event.data) {
                    self.lock().receive(reader, token);
                }
                if let Some(id) = event.id {
                    *last_id = id;
                }
            }
        }
    }

    fn lock(&self) -> MutexGuard<'_, Seen> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Seen {
    fn add(&mut self, reader: Reader) -> usize {
        self.readers.push(reader);
        self.readers.len() - 1
    }

    fn receive(&mut self, reader: usize, token: u32) {
        let reader = &mut self.readers[reader];
        if token == reader.next_token {
            reader.next_token += 1;
        } else if token > reader.next_token || !reader.reads_many {
            self.violation.get_or_insert(format!("{reader:?} got token {token}"));
        }
    }

    fn measure(&mut self, elapsed: Duration) {
        let Some(last) = self.readers.iter().min_by_key(|reader| reader.next_token) else { return };
        let time = elapsed.saturating_sub(PERIOD * last.next_token);
        if time > self.longest.time {
            self.longest = Freeze { time, reader: format!("{last:?}") };
        }
    }
}

/// Appends all tokens that are due with one request, for ever.
async fn write(gateways: Arc<Gateways>, run: usize, began: Instant) {
    let gateway = run % (gateways.count() - 1);
    let mut next = 0;
    for seq in 0..u32::MAX {
        sleep_until(began + PERIOD * next).await;
        let last = (began.elapsed().as_millis() / PERIOD.as_millis()) as u32;
        let tokens: Vec<String> = (next..=last).map(|token| format!("\"{TOKEN}{token}\"")).collect();
        let body = format!("[{}]", tokens.join(","));
        let seq = seq.to_string();
        let headers = [JSON, ("Producer-Id", "run"), ("Producer-Epoch", "0"), ("Producer-Seq", &seq)];
        let request = Request { method: "POST", path: &path(run), headers: &headers, body: body.as_bytes() };
        succeed(&gateways, gateway, &request).await;
        next = last + 1;
    }
}

async fn succeed(gateways: &Arc<Gateways>, gateway: usize, request: &Request<'_>) {
    loop {
        let response = client_at(gateways, gateway).request(request, REQUEST_TIMEOUT).await;
        if response.is_ok_and(|response| response.status < 300) {
            return;
        }
        sleep(RETRY_PAUSE).await;
    }
}

/// A client of this gateway, or of the next one while this has no address.
fn client_at(gateways: &Arc<Gateways>, gateway: usize) -> Client {
    let at = if gateways.get(gateway).is_some() { gateway } else { gateway + 1 };
    Client::staying(gateways.clone(), at)
}

fn path(run: usize) -> String {
    format!("{BUCKET}/{run}")
}

fn tokens(data: &str) -> impl Iterator<Item = u32> {
    data.split(TOKEN).skip(1).filter_map(|rest| rest.split('"').next()?.parse().ok())
}
