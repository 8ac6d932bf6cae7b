//! What the tasks of a round share: its bucket, its models, and requests that are repeated until they have an answer.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use rand::rngs::StdRng;
use rand::{RngExt as _, SeedableRng as _};
use serde_json::Value;
use time::OffsetDateTime;
use time::format_description::well_known::Rfc3339;
use tokio::time::{Instant, sleep};
use ursula_tests::Response;

use super::worker::LEASE;
use crate::client::{Client, Failure, Request};
use crate::load::read::EARLIEST;
use crate::load::{PATIENCE, Shared};
use crate::model::{Fold, History, Leases, Position, Record, StreamId, Subscription, Tick, fail};
use crate::violation::{Violation, ViolationKind};

pub(crate) const JSON: (&str, &str) = ("Content-Type", "application/json");
/// The pause after a failed request.
pub(super) const RETRY_PAUSE: Duration = Duration::from_millis(100);

/// Gateways use a new fold within this time.
const FOLD_KNOWN_AFTER: Duration = Duration::from_secs(3);

/// One round.
pub(super) struct Round {
    pub(super) shared: Arc<Shared>,
    /// The path of its bucket.
    pub(super) bucket: String,
    number: u64,
    began: Instant,
    models: Mutex<Models>,
    /// Whether the owners have ended.
    pub(super) is_written: AtomicBool,
    pub(super) has_failed: AtomicBool,
}

/// The models of a round.
pub(super) struct Models {
    pub(super) history: History,
    /// The pushed versions of the stable fold, and of the one that gets new versions.
    pub(super) folds: [Vec<Fold>; 2],
    /// When the push of the stable fold was answered.
    pub(super) pushed: Duration,
    /// Whether a late copy of a push may replace the last version.
    pub(super) has_late_push: bool,
    /// The gateways that have shown that they know the folds.
    pub(super) know_folds: Vec<(usize, bool)>,
    /// By [`Kind`](super::worker::Kind).
    pub(super) work: [Subscription; 2],
    pub(super) leases: [Leases; 2],
}

/// The answer to a request.
pub(super) struct Asked {
    pub(super) response: Response,
    /// When the answered copy was sent.
    pub(super) since: Tick,
    pub(super) sent: Duration,
    /// Whether all earlier copies were certainly not applied. Otherwise one may still be.
    pub(super) is_clean: bool,
}

impl Round {
    pub(super) fn new(shared: Arc<Shared>, number: u64) -> Round {
        let models = Models {
            history: History::default(),
            folds: Default::default(),
            pushed: Duration::ZERO,
            has_late_push: false,
            know_folds: Vec::new(),
            work: Default::default(),
            leases: [Leases::new(LEASE), Leases::new(LEASE)],
        };
        Round {
            bucket: format!("/features-{}-{number}", shared.options.seed),
            shared,
            number,
            began: Instant::now(),
            models: Mutex::new(models),
            is_written: AtomicBool::new(false),
            has_failed: AtomicBool::new(false),
        }
    }

    pub(super) fn models(&self) -> MutexGuard<'_, Models> {
        self.models.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// The random choices of a task.
    pub(super) fn random(&self, task: usize) -> StdRng {
        StdRng::seed_from_u64(self.shared.options.seed ^ (0xfea7 << 48) ^ (self.number << 32) ^ ((task as u64) << 16))
    }

    pub(super) fn now(&self) -> Duration {
        self.began.elapsed()
    }

    /// Whether its subscriptions have a lease for each stream.
    pub(super) fn has_stream_leases(&self) -> bool {
        self.shared.options.parallel && self.number.is_multiple_of(2)
    }

    /// Whether no fault has begun so far.
    pub(super) fn is_calm(&self) -> bool {
        self.shared.options.features.is_some_and(|options| self.shared.began.elapsed() < options.calm)
    }

    /// Whether no clock can have jumped so far.
    pub(super) fn has_steady_clocks(&self) -> bool {
        self.is_calm() || self.shared.options.features.is_some_and(|options| options.steady_clocks)
    }

    /// Whether every gateway certainly uses the stable fold.
    pub(super) fn is_fold_known(&self) -> bool {
        let models = self.models();
        let has_shown = (0..self.shared.gateways.count()).all(|gateway| models.know_folds.contains(&(gateway, false)));
        has_shown && self.now() > models.pushed + FOLD_KNOWN_AFTER
    }

    pub(super) fn tick(&self) -> Tick {
        self.models().history.tick()
    }

    pub(super) fn count(&self, what: &'static str) {
        self.shared.checked.count(what);
    }

    pub(super) fn is_written(&self) -> bool {
        self.is_written.load(Ordering::SeqCst)
    }

    pub(super) fn path(&self, name: &str) -> String {
        format!("{}/{name}", self.bucket)
    }

    pub(super) fn name(&self, stream: StreamId) -> String {
        self.models().history.streams[stream].name.clone()
    }

    /// The streams without a delete request.
    pub(super) fn existing(&self) -> Vec<StreamId> {
        let streams = &self.models().history.streams;
        (0..streams.len()).filter(|id| !streams[*id].is_deleted()).collect()
    }

    /// A new connection to any gateway.
    pub(super) fn connect(&self, random: &mut StdRng) -> Client {
        self.shared.client(random.random_range(0..self.shared.gateways.count().max(1)))
    }

    /// Waits before the next attempt, unless the load should have ended long ago.
    pub(super) async fn retry(&self, what: impl FnOnce() -> String) -> Result<(), Violation> {
        if self.shared.is_overdue() {
            return fail(ViolationKind::Unexpected, format!("no end after the last fault: {}", what()));
        }
        sleep(RETRY_PAUSE).await;
        Ok(())
    }

    /// Repeats a request until it has an answer that is not temporary.
    pub(super) async fn ask(&self, client: &mut Client, request: &Request<'_>) -> Result<Asked, Violation> {
        let mut is_clean = true;
        loop {
            let (since, sent) = (self.tick(), self.now());
            let result = client.request(request, PATIENCE).await;
            match result.as_ref().map(|response| response.status) {
                Err(Failure::NotSent) => {}
                Err(Failure::Lost) => is_clean = false,
                Ok(status @ (408 | 429 | 503 | 504)) => {
                    is_clean &= status != 504;
                    client.turn();
                }
                Ok(_) => return Ok(Asked { response: result.expect("it is a response"), since, sent, is_clean }),
            }
            self.retry(|| format!("{} {}: {:?}", request.method, request.path, result.map(|response| response.text())))
                .await?;
        }
    }

    /// Asks where a stream begins that is not being deleted.
    pub(super) async fn read_beginning(&self, client: &mut Client, stream: StreamId) -> Result<usize, Violation> {
        let path = self.path(&self.name(stream));
        let response = self.ask(client, &Request::new("HEAD", &path)).await?.response;
        expect(&response, &[200]).map_err(|violation| violation.seen(&path))?;
        let earliest = response.header(EARLIEST).map_or(Ok(0), |at| Position::parse(Some(at)).map(|at| at.index))?;
        self.models().history.begins(stream, earliest).map_err(|violation| violation.seen(&path))?;
        Ok(earliest)
    }

    /// Checks that the messages were trimmed whose absence a model has accepted.
    pub(super) async fn check_excuses(&self, client: &mut Client, stream: StreamId) -> Result<(), Violation> {
        let (excused, earliest) = {
            let stream = &self.models().history.streams[stream];
            (stream.excused, stream.earliest)
        };
        if excused > earliest && excused > self.read_beginning(client, stream).await? {
            let place = self.models().history.describe(stream);
            let text =
                format!("a reader, a state or a worker lacks message {} of {place}, which is not trimmed", excused - 1);
            return fail(ViolationKind::Lost, text);
        }
        Ok(())
    }
}

/// Waits for a random time of up to `most` milliseconds.
pub(super) fn pause(random: &mut StdRng, most: u64) -> tokio::time::Sleep {
    sleep(Duration::from_millis(random.random_range(0..=most)))
}

/// Checks the status of a response.
pub(crate) fn expect(response: &Response, statuses: &[u16]) -> Result<(), Violation> {
    match statuses.contains(&response.status) {
        true => Ok(()),
        false => fail(ViolationKind::Unexpected, format!("{} {}", response.status, response.text())),
    }
}

pub(crate) fn parse(text: &str) -> Result<Value, Violation> {
    serde_json::from_str(text).or_else(|_| fail(ViolationKind::Damaged, format!("not JSON: {text}")))
}

/// Parses an object of `format=records`.
pub(super) fn record(mut object: Value) -> Result<Record, Violation> {
    let time = object["time"].as_str().and_then(|time| OffsetDateTime::parse(time, &Rfc3339).ok());
    Ok(Record {
        offset: Position::parse(object["offset"].as_str())?,
        next: Position::parse(object["next"].as_str())?,
        time: time.map(|time| (time.unix_timestamp_nanos() / 1_000_000) as u64),
        data: object["data"].take(),
    })
}
